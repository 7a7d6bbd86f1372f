//! Requests that pass two Regions: those that this listener forwards, and those that another Region has forwarded.

use super::super::peers::forwarding::{Forwarded, Link, wire};
use super::{Client, Front, body};
use bytes::Bytes;
use futures::future::Either;
use http::request::Parts;
use http::{Request, Response};
use hyper::body::Incoming;
use kms_aws::{ApiOperation, Content, Outcome, RequestKind, WireError};
use kms_service::Origin;
use opentelemetry::trace::FutureExt as _;
use std::time::{Duration, Instant};

/// Answers a request that is signed for the Region of `link`. The Region that answers records and counts it. It takes no
/// slot among this Region's requests, so that a silent Region cannot delay local cryptography.
pub(super) async fn forward(
    client: &Client,
    link: &Link,
    kind: RequestKind,
    head: Parts,
    body: Incoming,
) -> Response<Bytes> {
    let started = Instant::now();
    let Client { api: front, limits, usage, room, origin, .. } = client;
    let screen = || front.api.screen_for(link.region(), &head);
    let error = match body::read(&screen, body, room, usage, limits.api_request_timeout).await {
        Ok(mut held) => {
            let body = held.take();
            let content = kind.content(&head, &body);
            if content == Content::WebIdentity {
                let request = Request::from_parts(head, body);
                let (response, outcome) = front.answer_here(request, origin.clone(), limits.api_request_timeout).await;
                usage.hold_back(outcome.delay).await;
                return response;
            }
            let is_verified = front.api.is_signed_for(link.region(), &head, &body);
            match front.forwarder.forward(link, wire::request_to_pb(&head, body, origin), content, is_verified).await {
                Ok(Forwarded { response, is_authenticated }) => {
                    if is_authenticated {
                        usage.trust();
                    }
                    return response;
                }
                Err(error) => error,
            }
        }
        Err(error) => error,
    };
    // The failure of another Region must not look like a server error of this one.
    let is_own = !matches!(error, WireError::RegionUnavailable(_));
    let (response, outcome) = front.api.refuse(front.api.request_id(), &head, origin.clone(), error).await;
    if is_own {
        front.metrics.record(None, outcome.code, started.elapsed());
        usage.hold_back(outcome.delay).await;
    }
    response
}

impl Front {
    /// Answers a request whose body has been read, within the limits of any other. Never forwards it.
    pub(crate) async fn answer_here(
        &self,
        request: Request<Bytes>,
        origin: Origin,
        timeout: Duration,
    ) -> (Response<Bytes>, Outcome) {
        let started = Instant::now();
        let (head, body) = request.into_parts();
        let (kind, request_id, span) = (RequestKind::of(&head), self.api.request_id(), self.span(&head));
        let handled = self.api.handle(request_id, kind, origin, Request::from_parts(head, body));
        let handled = match &span {
            Some(span) => Either::Left(handled.with_context(span.context().clone())),
            None => Either::Right(handled),
        };
        let answer = tokio::time::timeout(timeout, handled).await;
        let (response, outcome) = answer.unwrap_or_else(|_elapsed| self.api.given_up(request_id, kind.protocol));

        let operation = outcome.operation.map(ApiOperation::name);
        if let Some(span) = &span {
            span.answered(operation.unwrap_or("Unknown"), outcome.request_id, outcome.code);
        }
        self.metrics.record_outcome(&outcome, started.elapsed());
        (response, outcome)
    }
}
