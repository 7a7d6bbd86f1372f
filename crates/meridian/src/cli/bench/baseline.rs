//! Servers for the floor and the empty handler. They listen on loopback, with the node's libraries and TLS settings.

use super::client::{Server, TIMEOUT};
use super::floor::Floor;
use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use http::{HeaderValue, Request, Response, StatusCode};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::body::Incoming;
use kms_aws_client::signature::Signer;
use kms_http::Socket;
use kms_node::config::NodeConfig;
use kms_node::grpc;
use kms_node::tls::{self, ServerTls};
use kms_proto::kms::v1::{self as pb, kms_server};
use kms_tls::Credentials;
use parking_lot::Mutex;
use rustix::time::{ClockId, clock_gettime};
use std::convert::Infallible;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Runtime;
use tokio_rustls::TlsAcceptor;
use tokio_util::sync::CancellationToken;
use tonic::body::Body;
use tonic::server::Grpc;
use uuid::Uuid;

/// Both servers. They end when this is dropped.
pub(super) struct Baselines {
    pub(super) floor: Server,
    pub(super) empty: Server,
    _runtime: Runtime,
}

impl Baselines {
    /// Starts servers that clients reach in the same way as `node`.
    pub(super) fn start(config: &NodeConfig, node: &Server) -> anyhow::Result<Self> {
        let runtime = Runtime::new()?;
        let entered = runtime.enter();
        let floor = Work::Floor(Arc::new(Floor::new()?)).serve(config, node)?;
        let empty = Work::Empty.serve(config, node)?;
        drop(entered);
        Ok(Self { floor, empty, _runtime: runtime })
    }

    /// Returns the CPU time of all threads but the calling one, which must be the only thread of the clients.
    pub(super) fn cpu_time() -> Duration {
        let time = |clock| Duration::try_from(clock_gettime(clock)).unwrap_or_default();
        time(ClockId::ProcessCPUTime).saturating_sub(time(ClockId::ThreadCPUTime))
    }
}

/// What a server does with a request.
#[derive(Clone)]
enum Work {
    Floor(Arc<Floor>),
    Empty,
}

impl Work {
    fn serve(self, config: &NodeConfig, node: &Server) -> anyhow::Result<Server> {
        let (api, grpc) = (bind()?, bind()?);
        let signer = Signer::new("bench", &Uuid::new_v4().to_string(), &config.region);
        let server =
            Server { api: api.local_addr()?, grpc: grpc.local_addr()?, signer: signer.clone(), ..node.clone() };

        let certificate = Arc::new(ServerTls::new(Credentials::load(&config.tls)?.server_config()?));
        let never = CancellationToken::new();
        let incoming = tls::incoming(grpc, certificate, grpc::incoming_settings(config), never.clone());
        let routes = grpc::Routes::default().with(kms_server::SERVICE_NAME, self.clone());
        // The clients report a server that has ended.
        drop(tokio::spawn(grpc::serve_routes(routes, incoming, never).map(drop).boxed()));

        let tls = config
            .api_tls
            .as_ref()
            .map(|api| kms_tls::api_server_config(&api.cert, &api.key, None))
            .transpose()?
            .map(TlsAcceptor::from);
        let accept = async move {
            while let Ok((socket, _)) = api.accept().await {
                drop(tokio::spawn(self.clone().connection(socket, tls.clone(), signer.clone()).map(drop).boxed()));
            }
        };
        drop(tokio::spawn(accept.boxed()));
        Ok(server)
    }

    async fn connection(self, socket: TcpStream, tls: Option<TlsAcceptor>, signer: Signer) -> Option<()> {
        socket.set_nodelay(true).ok()?;
        let socket: Box<dyn Socket> = match tls {
            Some(tls) => Box::new(tls.accept(socket).await.ok()?),
            None => Box::new(socket),
        };
        let shared = Arc::new((self, Mutex::new(signer)));
        let connection = kms_http::serve_http(&kms_http::plain_http_server(TIMEOUT), socket, None, move |request| {
            let shared = Arc::clone(&shared);
            Box::pin(async move { respond(shared.0.answer(&shared.1, request).await) })
        });
        connection.await.ok()
    }

    async fn answer(&self, signer: &Mutex<Signer>, request: Request<Incoming>) -> Option<Bytes> {
        let (head, body) = request.into_parts();
        let body = Limited::new(body, kms_aws::BODY_BYTES_MAX).collect().await.ok()?.to_bytes();
        match self {
            Self::Floor(floor) => floor.answer(&mut signer.lock(), &head.headers, &body).map(Bytes::from),
            Self::Empty => Some(Bytes::from_static(b"{}")),
        }
    }

    fn encrypt(&self, request: pb::EncryptRequest) -> Result<pb::EncryptResponse, tonic::Status> {
        let Self::Floor(floor) = self else { return Ok(pb::EncryptResponse::default()) };
        let blob = floor.encrypt(&request.key_id, &request.encryption_context, &request.plaintext);
        let ciphertext_blob = blob.ok_or_else(|| tonic::Status::internal("the floor could not encrypt"))?;
        Ok(pb::EncryptResponse { key_id: request.key_id, ciphertext_blob, key_material_version: 1 })
    }
}

/// Treats every gRPC call as Encrypt.
impl tower::Service<Request<Body>> for Work {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Response<Body>, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let work = self.clone();
        let encrypt = tower::service_fn(move |request: tonic::Request<pb::EncryptRequest>| {
            std::future::ready(work.encrypt(request.into_inner()).map(tonic::Response::new))
        });
        Box::pin(async move { Ok(Grpc::new(tonic_prost::ProstCodec::default()).unary(encrypt, request).await) })
    }
}

fn bind() -> std::io::Result<TcpListener> {
    let listener = std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    listener.set_nonblocking(true)?;
    TcpListener::from_std(listener)
}

fn respond(body: Option<Bytes>) -> Response<Full<Bytes>> {
    let status = if body.is_some() { StatusCode::OK } else { StatusCode::BAD_REQUEST };
    let mut response = Response::new(Full::new(body.unwrap_or_default()));
    *response.status_mut() = status;
    response.headers_mut().insert("content-type", HeaderValue::from_static("application/x-amz-json-1.1"));
    if let Ok(id) = HeaderValue::from_str(Uuid::new_v4().hyphenated().encode_lower(&mut Uuid::encode_buffer())) {
        response.headers_mut().insert("x-amzn-requestid", id);
    }
    response
}
