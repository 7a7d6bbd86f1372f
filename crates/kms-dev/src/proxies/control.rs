//! The shared endpoint's own paths: `/readyz`, and below `/_meridian/` the faults for tests in any language.
//!
//! They need no credentials, so a web page must not reach them. A browser cannot send a POST with the type of JSON to another
//! origin without asking first, and it is never allowed to. It also marks each POST with `Origin`, which covers a page
//! whose name resolves to this machine.

use super::Routes;
use crate::chaos_socket::{self, ChaosReply, ChaosRequest};
use crate::scenario::single_fault;
use bytes::Bytes;
use http::header::{CONTENT_TYPE, HeaderValue, ORIGIN};
use http::request::Parts;
use http::{Method, Response, StatusCode};
use kms_drill::verdict::millis;
use kms_types::RegionName;

const READY: &str = "/readyz";
const PREFIX: &str = "/_meridian/";

/// Returns whether a request is for these paths instead of the AWS API.
pub(super) fn is_for_control(head: &Parts) -> bool {
    head.uri.path() == READY || head.uri.path().starts_with(PREFIX)
}

impl Routes {
    pub(super) async fn control(&self, head: &Parts, body: &[u8]) -> Response<Bytes> {
        let Some(owner) = self.control.get() else {
            return respond(StatusCode::SERVICE_UNAVAILABLE, "text/plain", "the cluster is starting\n".into());
        };
        let Some(action) = head.uri.path().strip_prefix(PREFIX) else {
            return respond(StatusCode::OK, "text/plain", "ready\n".into());
        };

        let regions: Vec<RegionName> = self.regions.borrow().iter().map(|route| route.region.clone()).collect();
        let (status, reply) = match admit(head).and_then(|()| request(action, body, &regions)) {
            Ok(request) => match chaos_socket::ask_owner(owner, request).await {
                Ok(reply @ ChaosReply::Refused { .. }) => (StatusCode::CONFLICT, reply),
                Ok(reply) => (StatusCode::OK, reply),
                Err(error) => (StatusCode::SERVICE_UNAVAILABLE, crate::refused(&error)),
            },
            Err((status, message)) => (status, ChaosReply::Refused { message }),
        };
        respond(status, "application/json", serde_json::to_string(&reply).unwrap_or_default() + "\n")
    }
}

/// Refuses whatever a web page could have sent.
fn admit(head: &Parts) -> Result<(), (StatusCode, String)> {
    if head.headers.contains_key(ORIGIN) || head.headers.contains_key("sec-fetch-site") {
        return Err((StatusCode::FORBIDDEN, "a web page may not control the cluster".to_owned()));
    }
    if head.method != Method::POST {
        return Err((StatusCode::METHOD_NOT_ALLOWED, "use POST".to_owned()));
    }

    let media_type = head.headers.get(CONTENT_TYPE).and_then(|value| value.to_str().ok()?.split(';').next());
    if !media_type.is_some_and(|media_type| media_type.trim().eq_ignore_ascii_case("application/json")) {
        return Err((StatusCode::UNSUPPORTED_MEDIA_TYPE, "send the header Content-Type: application/json".to_owned()));
    }
    Ok(())
}

fn request(action: &str, body: &[u8], regions: &[RegionName]) -> Result<ChaosRequest, (StatusCode, String)> {
    let fault = || single_fault(body, regions).map_err(|mistake| (StatusCode::BAD_REQUEST, mistake));
    Ok(match action {
        "begin" => match fault()? {
            (fault, Some(length)) => ChaosRequest::Timed { fault: Box::new(fault), ms: millis(length) },
            (fault, None) => fault,
        },
        "end" => ChaosRequest::End { fault: Box::new(fault()?.0) },
        "reset" => ChaosRequest::Reset,
        "status" => ChaosRequest::Status,
        _ => return Err((StatusCode::NOT_FOUND, format!("below {PREFIX} are begin, end, reset and status"))),
    })
}

fn respond(status: StatusCode, media_type: &'static str, body: String) -> Response<Bytes> {
    let mut response = Response::new(Bytes::from(body));
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(media_type));
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nothing_that_a_browser_can_send_is_admitted() {
        let status = |method: &str, headers: &[(&str, &str)]| {
            let request = headers
                .iter()
                .fold(http::Request::builder().method(method), |it, (name, value)| it.header(*name, *value));
            admit(&request.body(()).unwrap().into_parts().0).err().map(|(status, _)| status.as_u16())
        };
        let json = ("content-type", "application/json; charset=utf-8");

        assert_eq!(status("POST", &[json]), None);
        assert_eq!(status("POST", &[json, ("origin", "http://127.0.0.1:8700")]), Some(403));
        assert_eq!(status("POST", &[json, ("sec-fetch-site", "cross-site")]), Some(403));
        assert_eq!(status("POST", &[("content-type", "text/plain; application/json")]), Some(415));
        assert_eq!(status("POST", &[]), Some(415));
        assert_eq!(status("GET", &[json]), Some(405));
        assert_eq!(status("OPTIONS", &[]), Some(405));
    }

    #[test]
    fn a_fault_has_the_keys_of_a_step_in_a_scenario() {
        let regions = crate::DEFAULT_REGIONS.map(|name| RegionName::parse(name).unwrap());
        let begin = |body: &str| request("begin", body.as_bytes(), &regions).map_err(|(_, message)| message);
        let kill = ChaosRequest::Kill { region: "eu-west-1".to_owned() };

        assert_eq!(begin(r#"{"fault": "kill", "region": "eu-west-1"}"#), Ok(kill.clone()));
        let timed = begin(r#"{"fault": "kill", "region": "eu-west-1", "for": "2s"}"#);
        assert_eq!(timed, Ok(ChaosRequest::Timed { fault: Box::new(kill), ms: 2_000 }));
        let block = ChaosRequest::Block { region: "eu-west-1".to_owned(), from: Some("us-east-1".to_owned()) };
        assert_eq!(begin(r#"{"fault": "block", "region": "eu-west-1", "from": "us-east-1"}"#), Ok(block));
        for (body, expected) in [
            (r#"{"fault": "block", "region": "eu-west-1", "from": "eu-west-1"}"#, "eu-west-1 is named twice"),
            (r#"{"fault": "block", "from": "mars-1"}"#, "there is no Region mars-1"),
            (r#"{"fault": "isolate", "from": "eu-west-1"}"#, "`isolate` takes no `from`"),
            (r#"{"fault": "explode"}"#, "`explode` is none of"),
            (r#"{"fault": "kill", "ms": 3}"#, "`kill` takes no `ms`"),
            (r#"{"fault": "kill", "zone": "a"}"#, "unknown field `zone`"),
            (r#"{"fault": "kill", "region": "mars-1"}"#, "there is no Region mars-1"),
            (r#"{"fault": "fail", "error": "Oops"}"#, "must be `internal`"),
            ("[1]", "the body must be a JSON object"),
        ] {
            let message = begin(body).unwrap_err();
            assert!(message.starts_with(expected), "{body}: {message}");
        }
    }
}
