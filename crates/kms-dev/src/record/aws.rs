//! Reads the requests and answers of the AWS APIs for the record.

use super::content::{digest, printable};
use super::{Arrival, Content, Entry, ErrorCode, Leg, Outcome, SdkMarks};
use crate::traffic::known_operation;
use bytes::Bytes;
use http::Response;
use http::request::Parts;
use kms_aws::SignedRequest;

/// The operation of a call that is neither of KMS nor of STS.
const OTHER: &str = "other operations";
/// Calls with this user agent only check whether a Region answers, and do not count as a program's.
const PROBE: &str = "meridian-probe";
/// The proxy of the agent adds the index of each call in this header, and the agent passes it on to the Regions.
pub(crate) const CALL_HEADER: &str = "x-meridian-dev-call";

/// Returns the operation that `X-Amz-Target` names, or `Action` in a form or a query.
pub(crate) fn operation_of(head: &Parts, body: &[u8]) -> &'static str {
    let name = match header(head, "x-amz-target") {
        Some(target) => target.strip_prefix("TrentService."),
        None => parameters(head, body).find_map(|pair| pair.strip_prefix("Action=")),
    };
    name.and_then(known_operation).unwrap_or(OTHER)
}

/// Returns whether a call is a probe or a check of the agent, and not the program's.
pub(crate) fn is_check(head: &Parts) -> bool {
    let is_probe = header(head, "user-agent").is_some_and(|agent| agent.starts_with(PROBE));
    is_probe || head.headers.contains_key(kms_aws::FAILOVER_CHECK)
}

/// Reads a request; `None` for one that is not the program's. `leg` applies unless the agent has sent it.
pub(crate) fn arrival(leg: Leg, head: &Parts, body: &[u8]) -> Option<Arrival> {
    if is_check(head) {
        return None;
    }

    let operation = operation_of(head, body);
    let content = if operation == OTHER {
        Content::without_key((header(head, "x-amz-target"), head.uri.path(), head.uri.query(), body))
    } else if let Ok(request) = serde_json::from_slice(body) {
        Content::of_kms(request)
    } else {
        // SDKs choose a new name for each session.
        let stable = parameters(head, body).filter(|pair| !pair.starts_with("RoleSessionName="));
        Content::without_key(stable.collect::<Vec<_>>())
    };

    // The SDKs send `amz-sdk-request: attempt=2; max=3`.
    let mut parts = header(head, "amz-sdk-request").unwrap_or_default().split(';');
    let attempt = parts.find_map(|part| part.trim().strip_prefix("attempt="));
    let marks = SdkMarks {
        invocation: header(head, "amz-sdk-invocation-id").map(digest),
        is_retry: attempt.is_some_and(|attempt| attempt != "1"),
    };

    let leg = header(head, CALL_HEADER).and_then(|index| index.parse().ok()).map_or(leg, Leg::FromAgent);
    let credential =
        SignedRequest::of(head).map_or_else(|| "anonymous".to_owned(), |signed| printable(&signed.access_key));
    Some(Arrival { leg, credential, operation, content, marks })
}

impl Entry<'_> {
    /// Records the answer that the client gets, if there is one, and the role of a session in it.
    pub(crate) fn answer(mut self, answer: Option<&Response<Bytes>>) {
        if self.index.is_none() {
            return;
        }
        let Some(answer) = answer else { return self.end(Outcome::Closed) };

        let body = String::from_utf8_lossy(answer.body());
        let between = |before, after| Some(body.split_once(before)?.1.split_once(after)?.0);
        let status = answer.status();
        if status.is_success() {
            if let Some((access_key, role)) = between("<AccessKeyId>", "<").zip(between(":assumed-role/", "/")) {
                self.record.name_caller(access_key.to_owned(), format!("role/{role}"));
            }
            return self.end(Outcome::Succeeded);
        }

        let code = between("\"__type\":\"", "\"").or_else(|| between("<Code>", "<")).unwrap_or("error");
        let error = ErrorCode { code: code.to_owned(), status: Some(status.as_u16()) };
        let is_failure = status.is_server_error() || error.is_throttling();
        self.end(if is_failure { Outcome::Failed(error) } else { Outcome::Refused(error) });
    }
}

fn header<'a>(head: &'a Parts, name: &str) -> Option<&'a str> {
    head.headers.get(name)?.to_str().ok()
}

/// Returns the `NAME=VALUE` pairs of a form and a query.
fn parameters<'a>(head: &'a Parts, body: &'a [u8]) -> impl Iterator<Item = &'a str> {
    [str::from_utf8(body).ok(), head.uri.query()].into_iter().flatten().flat_map(|form| form.split('&'))
}
