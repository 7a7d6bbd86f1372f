//! The requests of the benchmark, and connections that send them in each protocol.

use crate::exit::Failure;
use anyhow::{Context as _, bail};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use clap::ValueEnum;
use futures::FutureExt as _;
use http::{Request, Response};
use http_body_util::{BodyExt as _, Full};
use hyper::client::conn::{http1, http2};
use hyper_util::rt::{TokioExecutor, TokioIo};
use kms_aws_client::signature::{Signer, amz_date};
use kms_http::Socket;
use kms_proto::kms::v1 as pb;
use kms_proto::kms::v1::kms_client::KmsClient;
use kms_tls::{ClientTls, patient_channel};
use kms_types::{ClusterId, RegionName};
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

/// Longest wait for a connection or an answer; longer than a node's own deadlines.
pub(super) const TIMEOUT: Duration = Duration::from_secs(40);

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Operation {
    Encrypt,
    Decrypt,
    GenerateDataKey,
}

impl Operation {
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Encrypt => "Encrypt",
            Self::Decrypt => "Decrypt",
            Self::GenerateDataKey => "GenerateDataKey",
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(in crate::cli) enum Protocol {
    Http1,
    Http2,
    Grpc,
}

impl Protocol {
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Http1 => "HTTP/1.1",
            Self::Http2 => "HTTP/2",
            Self::Grpc => "gRPC",
        }
    }
}

/// A request that is sent repeatedly.
#[derive(Clone)]
pub(super) enum Call {
    Encrypt(pb::EncryptRequest),
    Decrypt(pb::DecryptRequest),
    GenerateDataKey(pb::GenerateDataKeyRequest),
}

impl Call {
    pub(super) fn encrypt(key: &str, bytes: u16) -> Self {
        let plaintext = vec![7; bytes.into()];
        Self::Encrypt(pb::EncryptRequest { key_id: key.to_owned(), plaintext, encryption_context: context() })
    }

    pub(super) fn decrypt(ciphertext_blob: Vec<u8>) -> Self {
        Self::Decrypt(pb::DecryptRequest { ciphertext_blob, encryption_context: context(), key_id: String::new() })
    }

    pub(super) fn generate_data_key(key: &str, bytes: u16) -> Self {
        let (key_id, number_of_bytes) = (key.to_owned(), bytes.into());
        Self::GenerateDataKey(pb::GenerateDataKeyRequest { key_id, number_of_bytes, encryption_context: context() })
    }

    /// Returns the operation and the body in the AWS protocol.
    pub(super) fn in_json(&self) -> (&'static str, Value) {
        let (operation, mut body) = match self {
            Self::Encrypt(it) => {
                (Operation::Encrypt, json!({ "KeyId": it.key_id, "Plaintext": STANDARD.encode(&it.plaintext) }))
            }
            Self::Decrypt(it) => {
                (Operation::Decrypt, json!({ "CiphertextBlob": STANDARD.encode(&it.ciphertext_blob) }))
            }
            Self::GenerateDataKey(it) => {
                (Operation::GenerateDataKey, json!({ "KeyId": it.key_id, "NumberOfBytes": it.number_of_bytes }))
            }
        };
        body["EncryptionContext"] = json!(context());
        (operation.name(), body)
    }
}

fn context() -> BTreeMap<String, String> {
    [("purpose".to_owned(), "bench".to_owned())].into()
}

/// The addresses of a server, and the credentials that it accepts.
#[derive(Clone)]
pub(super) struct Server {
    pub(super) cluster_id: ClusterId,
    pub(super) region: RegionName,
    pub(super) api: SocketAddr,
    pub(super) api_tls: Option<(ClientConfig, ServerName<'static>)>,
    pub(super) signer: Signer,
    pub(super) grpc: SocketAddr,
    /// Only needed for gRPC.
    pub(super) certificate: Option<Arc<ClientTls>>,
}

/// How a server answered. Any other answer ends the benchmark, because it would not measure the operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Answer {
    Done,
    Throttled,
}

/// A connection that repeats one call.
pub(super) enum Client {
    Aws(Box<AwsClient>),
    Grpc(Box<KmsClient>, Call),
}

impl Client {
    pub(super) async fn connect(server: &Server, protocol: Protocol, call: &Call) -> anyhow::Result<Self> {
        if protocol != Protocol::Grpc {
            let (operation, body) = call.in_json();
            return Ok(Self::Aws(Box::new(AwsClient::connect(server, protocol, operation, &body).await?)));
        }
        let certificate = server.certificate.as_ref().context("gRPC needs a client certificate")?;
        let channel = patient_channel(&server.grpc.to_string(), &server.region, &server.cluster_id, certificate)?;
        Ok(Self::Grpc(Box::new(KmsClient::new(channel)), call.clone()))
    }

    pub(super) async fn call(&mut self) -> anyhow::Result<Answer> {
        let answer = match self {
            Self::Aws(client) => return Ok(client.call().await?.map_or(Answer::Throttled, |_| Answer::Done)),
            Self::Grpc(client, Call::Encrypt(it)) => client.encrypt(it.clone()).await.map(drop),
            Self::Grpc(client, Call::Decrypt(it)) => client.decrypt(it.clone()).await.map(drop),
            Self::Grpc(client, Call::GenerateDataKey(it)) => client.generate_data_key(it.clone()).await.map(drop),
        };
        match answer {
            Ok(()) => Ok(Answer::Done),
            Err(status) if status.code() == tonic::Code::ResourceExhausted => Ok(Answer::Throttled),
            Err(status) => bail!("the gRPC call failed with {:?}: {}", status.code(), status.message()),
        }
    }
}

/// A connection that repeats one request of the AWS protocol.
pub(super) struct AwsClient {
    http: Http,
    signer: Signer,
    operation: &'static str,
    request: Request<Bytes>,
    /// The second in the request's signature. Within it, a new signature would be the same.
    signed_at: i64,
}

impl AwsClient {
    pub(super) async fn connect(
        server: &Server,
        protocol: Protocol,
        operation: &'static str,
        body: &Value,
    ) -> anyhow::Result<Self> {
        let scheme = if server.api_tls.is_some() { "https" } else { "http" };
        let uri = if protocol == Protocol::Http2 { format!("{scheme}://{}/", server.api) } else { "/".to_owned() };
        let request = Request::post(uri)
            .header("content-type", "application/x-amz-json-1.1")
            .header("host", server.api.to_string())
            .header("user-agent", "meridian-bench")
            .header("x-amz-target", format!("TrentService.{operation}"))
            .body(body.to_string().into())?;
        let http = Http::connect(server.api, server.api_tls.clone(), protocol).boxed().await?;
        Ok(Self { http, signer: server.signer.clone(), operation, request, signed_at: 0 })
    }

    /// Returns the body of the answer, or `None` if the request was throttled.
    pub(super) async fn call(&mut self) -> anyhow::Result<Option<Bytes>> {
        let now = jiff::Timestamp::now();
        if now.as_second() != self.signed_at {
            self.signed_at = now.as_second();
            self.request.headers_mut().insert("x-amz-date", amz_date(now).try_into()?);
            let signed = self.signer.authorization(self.request.headers(), self.request.body());
            self.request.headers_mut().insert("authorization", signed.context("a header is missing")?.try_into()?);
        }
        let (head, body) = self.http.send(self.request.clone()).await?.into_parts();
        if head.status.is_success() {
            return Ok(Some(body));
        }
        if serde_json::from_slice::<Value>(&body).is_ok_and(|error| error["__type"] == "ThrottlingException") {
            return Ok(None);
        }
        bail!("{} was answered with {}: {}", self.operation, head.status, String::from_utf8_lossy(&body))
    }
}

pub(in crate::cli) enum Http {
    One(http1::SendRequest<Full<Bytes>>),
    Two(http2::SendRequest<Full<Bytes>>),
}

impl Http {
    pub(in crate::cli) async fn connect(
        address: SocketAddr,
        tls: Option<(ClientConfig, ServerName<'static>)>,
        protocol: Protocol,
    ) -> anyhow::Result<Self> {
        let socket = TcpStream::connect(address).await;
        let socket = socket.map_err(|error| Failure::unavailable(format!("cannot connect to {address}: {error}")))?;
        socket.set_nodelay(true)?;
        let socket: Box<dyn Socket> = match tls {
            Some((mut config, name)) => {
                config.alpn_protocols = vec![if protocol == Protocol::Http2 { "h2" } else { "http/1.1" }.into()];
                let stream = TlsConnector::from(Arc::new(config)).connect(name, socket).await;
                Box::new(stream.context("the TLS handshake failed; check --ca and --server-name")?)
            }
            None => Box::new(socket),
        };
        // An error of the connection is also the error of its next request.
        let (http, connection) = if protocol == Protocol::Http2 {
            let (sender, connection) = http2::handshake(TokioExecutor::new(), TokioIo::new(socket)).await?;
            (Self::Two(sender), connection.map(drop).boxed())
        } else {
            let (sender, connection) = http1::handshake(TokioIo::new(socket)).await?;
            (Self::One(sender), connection.map(drop).boxed())
        };
        drop(tokio::spawn(connection));
        Ok(http)
    }

    pub(in crate::cli) async fn send(&mut self, request: Request<Bytes>) -> hyper::Result<Response<Bytes>> {
        let response = match self {
            Self::One(sender) => {
                sender.ready().await?;
                sender.send_request(request.map(Full::new)).await?
            }
            Self::Two(sender) => sender.send_request(request.map(Full::new)).await?,
        };
        let (head, body) = response.into_parts();
        Ok(Response::from_parts(head, body.collect().await?.to_bytes()))
    }
}

/// Waits for an exchange with a server for at most this long.
pub(super) async fn within<T>(time: Duration, exchange: impl Future<Output = anyhow::Result<T>>) -> anyhow::Result<T> {
    let late = |_elapsed| Failure::unavailable(format!("the server did not answer within {time:.0?}"));
    tokio::time::timeout(time, exchange).await.map_err(late)?
}
