//! The requests of the external key store's listener. It faces the internet, so it has the four calls, a health check for
//! load balancers, and nothing else.

use super::{Client, body};
use bytes::Bytes;
use http::request::Parts;
use http::{Method, Response, StatusCode};
use hyper::body::Incoming;
use kms_aws::{WireError, XKS_INVALID_CALL, Xks, XksCall, XksFault, XksOutcome};
use std::time::Instant;

/// The path that AWS's specification recommends for load balancers.
const PING: &str = "/ping";

pub(super) async fn answer(client: &Client, head: &Parts, body: Incoming) -> Response<Bytes> {
    let (front, started) = (&client.api, Instant::now());
    if head.uri.path() == PING && matches!(head.method, Method::GET | Method::HEAD) {
        let is_ready = front.serves_everyone();
        let mut response = Response::new(Bytes::from_static(if is_ready { b"ready\n" } else { b"not ready\n" }));
        *response.status_mut() = if is_ready { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
        return response;
    }
    let (operation, outcome) = match XksCall::at(&head.method, head.uri.path()) {
        // Scanners try other paths all day. They are counted, and leave no audit record.
        Err(fault) if !Xks::is_signed(head) => {
            kms_http::discard(body);
            (None, fault.into())
        }
        call => {
            let operation = call.as_ref().map_or(XKS_INVALID_CALL, |call| call.operation.name());
            (Some(operation), work(client, call, head, body).await)
        }
    };
    if outcome.is_authenticated {
        client.usage.trust();
    }
    front.xks_metrics.record(operation, outcome.code, started.elapsed());
    client.usage.hold_back(outcome.delay).await;
    outcome.response
}

async fn work(client: &Client, call: Result<XksCall, XksFault>, head: &Parts, body: Incoming) -> XksOutcome {
    let Client { api: front, limits, usage, room, origin, .. } = client;
    let mut body = body::read(&|| front.xks.screen(head), body, room, usage, limits.api_request_timeout).await;
    let body = body.as_mut().map(|body| body.take()).map_err(|error| error.clone());
    let is_healthy = || front.serves_everyone();
    let handled = front.xks.handle((front.api.request_id(), origin.clone()), (call, head), body, &is_healthy);
    let handled = tokio::time::timeout(limits.api_request_timeout, handled).await;
    handled.unwrap_or_else(|_elapsed| XksFault::from(WireError::ServiceUnavailable).into())
}
