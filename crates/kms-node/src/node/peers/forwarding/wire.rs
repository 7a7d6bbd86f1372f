//! HTTP requests and responses as messages between Regions. Everything that a signature can cover stays as it is.

use bytes::Bytes;
use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue, Request, Response, StatusCode};
use kms_proto::peer::v1 as pb;
use kms_service::{Origin, TlsConnection};
use std::sync::Arc;

/// Largest message: the largest body that a node can be configured to read, and a head.
pub(crate) const MESSAGE_BYTES_MAX: usize = 17 << 20;

/// Returns the message of a request. The link fills in its addressee.
pub(crate) fn request_to_pb(head: &Parts, body: Bytes, origin: &Origin) -> pb::ForwardRequest {
    let tls = |tls: &Arc<TlsConnection>| pb::ClientTls {
        version: tls.version.to_owned(),
        cipher_suite: tls.cipher_suite.to_string(),
    };
    pb::ForwardRequest {
        to_node_id: 0,
        method: head.method.to_string(),
        uri: head.uri.to_string(),
        headers: headers_to_pb(&head.headers),
        body,
        client_address: origin.source_ip.map(|address| address.to_string()).unwrap_or_default(),
        client_tls: origin.tls.as_ref().map(tls),
    }
}

/// Returns a request, and the client's connection to the forwarding Region; `None` if the message is malformed.
pub(crate) fn request_from_pb(message: pb::ForwardRequest) -> Option<(Request<Bytes>, Origin)> {
    let mut request = Request::builder().method(message.method.as_str()).uri(message.uri).body(message.body).ok()?;
    *request.headers_mut() = headers_from_pb(message.headers)?;
    let tls = message.client_tls.map(|tls| {
        let version = ["TLSv1.2", "TLSv1.3"].into_iter().find(|known| *known == tls.version).unwrap_or("unknown");
        Arc::new(TlsConnection { version, cipher_suite: tls.cipher_suite.into() })
    });
    let source_ip = Some(message.client_address.parse().ok()?);
    Some((request, Origin { source_ip, secure_transport: tls.is_some(), tls, ..Origin::default() }))
}

pub(crate) fn response_to_pb(response: Response<Bytes>, authenticated: bool) -> pb::ForwardResponse {
    let (head, body) = response.into_parts();
    pb::ForwardResponse {
        status: head.status.as_u16().into(),
        headers: headers_to_pb(&head.headers),
        body,
        authenticated,
    }
}

/// Returns a response; `None` if the message is malformed.
pub(super) fn response_from_pb(message: pb::ForwardResponse) -> Option<Response<Bytes>> {
    let mut response = Response::new(message.body);
    *response.status_mut() = StatusCode::from_u16(message.status.try_into().ok()?).ok()?;
    *response.headers_mut() = headers_from_pb(message.headers)?;
    Some(response)
}

fn headers_to_pb(headers: &HeaderMap) -> Vec<pb::HttpHeader> {
    let header = |(name, value): (&HeaderName, &HeaderValue)| pb::HttpHeader {
        name: name.to_string(),
        value: Bytes::copy_from_slice(value.as_bytes()),
    };
    headers.iter().map(header).collect()
}

fn headers_from_pb(messages: Vec<pb::HttpHeader>) -> Option<HeaderMap> {
    let mut headers = HeaderMap::new();
    for pb::HttpHeader { name, value } in messages {
        headers.try_append(HeaderName::try_from(name).ok()?, HeaderValue::from_maybe_shared(value).ok()?).ok()?;
    }
    Some(headers)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_arrives_with_its_authority_repeated_headers_and_origin() {
        let request =
            Request::post("https://kms.example:8710/?a=%2F").header("x-a", "1").header("x-a", b"\xff".as_slice());
        let (head, ()) = request.body(()).unwrap().into_parts();
        let tls = TlsConnection { version: "TLSv1.2", cipher_suite: "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256".into() };
        for tls in [Some(Arc::new(tls)), None] {
            let origin = Origin { source_ip: "2001:db8::7".parse().ok(), tls, ..Origin::default() };
            let (arrived, from) = request_from_pb(request_to_pb(&head, Bytes::from_static(b"{}"), &origin)).unwrap();
            assert_eq!((arrived.method(), arrived.uri(), arrived.headers()), (&head.method, &head.uri, &head.headers));
            assert_eq!(arrived.body().as_ref(), b"{}");
            assert_eq!((from.source_ip, from.secure_transport), (origin.source_ip, origin.tls.is_some()));
            assert_eq!(from.tls, origin.tls);
        }
    }
}
