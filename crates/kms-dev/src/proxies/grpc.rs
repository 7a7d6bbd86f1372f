//! A scenario's proxy to a Region's gRPC port. It strikes and records the calls of the data plane, and passes others on.
//!
//! The proxy ends TLS with the Region's certificate, and calls the node with the certificate that the client has shown. So the
//! node still authenticates and authorises that client. This works for the certificates in the cluster's directory.

use super::{FIRST_REQUEST_TIMEOUT, LIMITS, Routes, read};
use crate::record::{Arrival, Content, ErrorCode, Leg, Outcome, SdkMarks};
use crate::runtime_file::{RegionEndpoints, RuntimeFile};
use crate::supervisor::ProcessState;
use crate::traffic::{Effect, InjectedError, SILENCE_MAX, known_operation};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use futures::FutureExt as _;
use http::{Request, Response};
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper_util::rt::{TokioExecutor, TokioIo};
use kms_proto::kms::v1 as pb;
use kms_tls::{ClientTls, Credentials, PeerIdentity, TlsFiles};
use kms_types::RegionName;
use prost::Message as _;
use serde_json::{Value, json};
use std::net::SocketAddr;
use std::sync::Arc;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tonic::body::Body;
use tonic::metadata::MetadataValue;
use tonic::transport::Channel;
use tonic::{Code, Status};
use tower::ServiceExt as _;

const DATA_PLANE: &str = "/meridian.kms.v1.Kms/";
/// A node gives AWS's error code in this trailer.
const ERROR_TRAILER: &str = "x-meridian-error";
/// A flag and the length precede each message.
const PREFIX_BYTES: usize = 5;

struct GrpcProxy {
    routes: Arc<Routes>,
    region: RegionName,
    /// The node's own address.
    node: String,
    tls: TlsAcceptor,
    callers: Vec<Caller>,
}

/// A certificate whose key the proxy has, and a channel to the node that uses it.
#[derive(Clone)]
struct Caller {
    certificate: Vec<u8>,
    name: String,
    channel: Channel,
}

impl Routes {
    /// Serves a gRPC proxy of a Region among `tasks`, and returns its address.
    pub(crate) async fn open_grpc(
        self: &Arc<Self>,
        cluster: &RuntimeFile,
        endpoints: &RegionEndpoints,
        tasks: &mut JoinSet<()>,
    ) -> anyhow::Result<SocketAddr> {
        let region = RegionName::parse(&endpoints.region)?;
        let mut callers = Vec::new();
        for client in [cluster.for_principal()?, cluster.for_operator()?] {
            let credentials = Credentials::load(&client.tls)?;
            let config = Arc::new(ClientTls::new(credentials.client_config()?));
            callers.push(Caller {
                certificate: credentials.chain.first().map(|own| own.to_vec()).unwrap_or_default(),
                name: PeerIdentity::from_chain(Some(&credentials.chain), &client.cluster_id)?.to_string(),
                channel: kms_tls::patient_channel(&endpoints.grpc, &region, &client.cluster_id, &config)?,
            });
        }

        let [cert, key] = ["node.pem", "node-key.pem"].map(|name| cluster.data_dir.join(region.as_str()).join(name));
        let tls = Credentials::load(&TlsFiles { ca: cluster.ca.clone(), cert, key })?.server_config()?.into();
        let gate = self.traffic.gates.add(Some(&region));
        let proxy =
            Arc::new(GrpcProxy { routes: Arc::clone(self), region, node: endpoints.grpc.clone(), tls, callers });

        let listener = TcpListener::bind(crate::ports::loopback(0)).await?;
        let address = listener.local_addr()?;
        tasks.spawn(async move {
            let connections = gate.accept(listener, LIMITS, |socket, _, usage| {
                let in_use = usage.begin();
                Arc::clone(&proxy).serve(socket).map(move |()| drop(in_use)).boxed()
            });
            connections.await;
        });
        Ok(address)
    }
}

impl GrpcProxy {
    async fn serve(self: Arc<Self>, socket: TcpStream) {
        let Ok(Ok(stream)) = timeout(FIRST_REQUEST_TIMEOUT, self.tls.accept(socket)).await else { return };
        let shown = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
        let caller = shown.and_then(|shown| self.callers.iter().find(|known| known.certificate == **shown)).cloned();

        let service = hyper::service::service_fn(move |request| {
            let proxy = Arc::clone(&self);
            let caller = caller.clone();
            async move { proxy.answer(caller, request).await.unwrap_or_else(Status::into_http) }.boxed().never_error()
        });
        let server = hyper::server::conn::http2::Builder::new(TokioExecutor::new());
        // An error means that the client has disconnected, which is normal.
        drop(server.serve_connection(TokioIo::new(stream), service).await);
    }

    async fn answer(&self, caller: Option<Caller>, request: Request<Incoming>) -> Result<Response<Body>, Status> {
        let caller = caller.ok_or_else(|| {
            Status::unauthenticated(format!(
                "a scenario follows only MERIDIAN_PRINCIPAL_CERT and MERIDIAN_OPERATOR_CERT; the node itself is at {}",
                self.node
            ))
        })?;
        let Some(operation) = request.uri().path().strip_prefix(DATA_PLANE).and_then(known_operation) else {
            return self.forward(&caller, request.map(Body::new)).await;
        };
        let (head, body) = request.into_parts();
        let body = read(body)
            .await
            .map_err(|_unreadable| Status::invalid_argument("the request is incomplete or too large"))?;

        let traffic = &self.routes.traffic;
        let strikes = traffic.strike(&self.region, operation);
        let mut entry = traffic.record.begin(&self.region, !strikes.is_empty(), || {
            let content = members(operation, &body).map_or_else(|| Content::without_key(&body), Content::of_kms);
            let credential = caller.name.clone();
            Some(Arrival { leg: Leg::ToRegion, credential, operation, content, marks: SdkMarks::default() })
        });

        let exchange = self.exchange(&caller, Request::from_parts(head, Body::new(Full::new(body))));
        let answer = match strikes.wait().await {
            None | Some(Effect::Delay { .. }) => exchange.await,
            Some(Effect::Throttle) => Err(injected(Code::ResourceExhausted, "ThrottlingException")),
            Some(Effect::Fail { error: InjectedError::Internal }) => {
                Err(injected(Code::Internal, "KMSInternalException"))
            }
            Some(Effect::Fail { error: InjectedError::Code(aws_code, status) }) => {
                let code = if status.is_server_error() { Code::Unavailable } else { Code::FailedPrecondition };
                Err(injected(code, aws_code))
            }
            Some(Effect::Fail { error: InjectedError::Unavailable }) => {
                Err(injected(Code::Unavailable, "ServiceUnavailableException"))
            }
            Some(Effect::Silence) => Err(self.unreachable()),
            Some(Effect::LoseAnswers) => {
                drop(exchange.await);
                Err(self.unreachable())
            }
        };
        entry.end(answer.as_ref().map_or_else(outcome_of, |_| Outcome::Succeeded));
        answer
    }

    /// Sends a call with a single answer to the node, and reads that answer up to its status.
    async fn exchange(&self, caller: &Caller, request: Request<Body>) -> Result<Response<Body>, Status> {
        let (head, body) = self.forward(caller, request).await?.into_parts();
        let Ok(Ok(body)) = timeout(SILENCE_MAX, body.collect()).await else { return Err(self.unreachable()) };

        match Status::from_header_map(body.trailers().unwrap_or(&head.headers)) {
            Some(status) if status.code() == Code::Ok => Ok(Response::from_parts(head, Body::new(body))),
            Some(status) => Err(status),
            None => Err(self.unreachable()),
        }
    }

    async fn forward(&self, caller: &Caller, request: Request<Body>) -> Result<Response<Body>, Status> {
        let mut regions = self.routes.regions.clone();
        let answer = async {
            // The channel's own time limits must not rescue a program that would hang on a frozen Region.
            let is_frozen = |route: &super::Route| route.region == self.region && route.state == ProcessState::Paused;
            drop(regions.wait_for(|routes| !routes.iter().any(is_frozen)).await);
            caller.channel.clone().oneshot(request).await
        };
        timeout(SILENCE_MAX, answer).await.ok().and_then(Result::ok).ok_or_else(|| self.unreachable())
    }

    /// Returns what a gRPC library reports for a broken connection.
    fn unreachable(&self) -> Status {
        Status::unavailable(format!("Region {} cannot be reached.", self.region))
    }
}

fn injected(code: Code, aws_code: &'static str) -> Status {
    let mut status = Status::new(code, aws_code);
    status.metadata_mut().insert(ERROR_TRAILER, MetadataValue::from_static(aws_code));
    status
}

fn outcome_of(status: &Status) -> Outcome {
    let aws_code = status.metadata().get(ERROR_TRAILER).and_then(|code| code.to_str().ok());
    let error =
        ErrorCode { code: aws_code.map_or_else(|| format!("{:?}", status.code()), str::to_owned), status: None };
    match status.code() {
        Code::Unavailable | Code::Internal | Code::Unknown | Code::DeadlineExceeded | Code::Cancelled => {
            Outcome::Failed(error)
        }
        _ if error.is_throttling() => Outcome::Failed(error),
        _ => Outcome::Refused(error),
    }
}

/// Returns a request that names a key, with the members of the AWS API.
fn members(operation: &str, body: &[u8]) -> Option<Value> {
    let message = body.get(PREFIX_BYTES..)?;
    Some(match operation {
        "Encrypt" => {
            let request = pb::EncryptRequest::decode(message).ok()?;
            json!({
                "KeyId": request.key_id,
                "Plaintext": STANDARD.encode(&request.plaintext),
                "EncryptionContext": request.encryption_context,
            })
        }
        "Decrypt" => {
            let request = pb::DecryptRequest::decode(message).ok()?;
            json!({
                "KeyId": request.key_id,
                "CiphertextBlob": STANDARD.encode(&request.ciphertext_blob),
                "EncryptionContext": request.encryption_context,
            })
        }
        "ReEncrypt" => {
            let request = pb::ReEncryptRequest::decode(message).ok()?;
            json!({
                "SourceKeyId": request.source_key_id,
                "DestinationKeyId": request.destination_key_id,
                "CiphertextBlob": STANDARD.encode(&request.ciphertext_blob),
                "SourceEncryptionContext": request.source_encryption_context,
                "DestinationEncryptionContext": request.destination_encryption_context,
            })
        }
        "GenerateDataKey" => {
            let request = pb::GenerateDataKeyRequest::decode(message).ok()?;
            json!({
                "KeyId": request.key_id,
                "NumberOfBytes": request.number_of_bytes,
                "EncryptionContext": request.encryption_context,
            })
        }
        "RotateKeyOnDemand" => json!({ "KeyId": pb::RotateKeyOnDemandRequest::decode(message).ok()?.key_id }),
        _ => return None,
    })
}
