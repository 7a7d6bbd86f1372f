//! Advice for the person who runs the cluster, when a call shows that an option would help. The caller gets AWS's own error,
//! which cannot name an option, and test runners often hide it.

use crate::record::aws::{is_check, operation_of};
use crate::supervisor::Route;
use bytes::Bytes;
use http::Response;
use http::request::Parts;
use kms_agent::OWN_SERVICES;
use kms_aws::SignedRequest;
use kms_types::{Partition, RegionName};
use parking_lot::Mutex;
use std::collections::BTreeSet;

/// Most hints in the life of a cluster. Each is shown once.
const HINTS_MAX: usize = 32;
/// The codes for an unknown access key, in the JSON and in the query protocol.
const UNKNOWN_KEY: [&str; 2] = ["UnrecognizedClientException", "InvalidClientTokenId"];
/// Parts of AWS's messages for a date outside of the window, a scope with another Region, and a wrong signature.
const WRONG_DATE: [&str; 2] = ["Signature expired", "Signature not yet current"];
const WRONG_REGION: &str = "scoped to a valid region";
const WRONG_SIGNATURE: &str = "does not match the signature you provided";
/// Most characters of a caller's text in a hint.
const SHOWN_MAX: usize = 40;

/// The hints that have been shown.
#[derive(Debug)]
pub(crate) struct Hints {
    note: fn(String),
    has_tls: bool,
    shown: Mutex<BTreeSet<String>>,
}

impl Hints {
    pub(super) const fn new(note: fn(String), has_tls: bool) -> Self {
        Self { note, has_tls, shown: Mutex::new(BTreeSet::new()) }
    }

    /// Shows the hint for a call, if there is one.
    pub(super) fn look_at(&self, head: &Parts, body: &[u8], answer: &Response<Bytes>, routes: &[Route]) {
        if matches!(operation_of(head, body), "CreateKey" | "ReplicateKey" | "PutKeyPolicy") {
            self.look_at_policies(&String::from_utf8_lossy(body));
        }
        if answer.status().is_client_error()
            && !is_check(head)
            && let Some(signed) = SignedRequest::of(head)
        {
            let regions: Vec<&str> = routes.iter().map(|route| route.region.as_str()).collect();
            let call = Refused {
                service: &signed.service,
                region: &signed.region,
                access_key: &signed.access_key,
                has_token: head.headers.contains_key("x-amz-security-token"),
                is_presigned: signed.is_presigned,
            };
            call.hint(&String::from_utf8_lossy(answer.body()), &regions).into_iter().for_each(|hint| self.show(hint));
        }
    }

    /// Shows a hint if the policies in this text ask for TLS, and the cluster has none.
    pub(crate) fn look_at_policies(&self, text: &str) {
        if !self.has_tls && text.to_ascii_lowercase().contains("aws:securetransport") {
            self.show(
                "A policy tests aws:SecureTransport, and calls to this cluster have no TLS. Add --tls.".to_owned(),
            );
        }
    }

    fn show(&self, hint: String) {
        let mut shown = self.shown.lock();
        if shown.len() < HINTS_MAX && shown.insert(hint.clone()) {
            (self.note)(format!("meridian: {hint}"));
        }
    }
}

/// The signature of a call that a Region has refused.
struct Refused<'a> {
    service: &'a str,
    region: &'a str,
    access_key: &'a str,
    has_token: bool,
    is_presigned: bool,
}

impl Refused<'_> {
    fn hint(&self, answer: &str, regions: &[&str]) -> Option<String> {
        if !OWN_SERVICES.contains(&self.service) {
            return Some(format!(
                "A call for the service {} has reached Meridian. With --kms-only, the program's other services keep \
                 their endpoints.",
                shown(self.service)
            ));
        }

        // A presigned request expires also with a correct clock.
        if !self.is_presigned && WRONG_DATE.iter().any(|text| answer.contains(text)) {
            return Some(
                "A call was signed with another time than the cluster's. If a test freezes the clock, let the SDK sign with \
                 the real time. If the program runs on another machine, compare the clocks."
                    .to_owned(),
            );
        }
        if answer.contains(WRONG_REGION) && !regions.contains(&self.region) {
            return Some(self.lacking_region(regions));
        }

        let access_key = shown(self.access_key);
        if answer.contains(WRONG_SIGNATURE) {
            return Some(format!(
                "A call with the access key {access_key} had a wrong signature. Check that the program has the secret key \
                 that this cluster has for it."
            ));
        }
        if !UNKNOWN_KEY.iter().any(|code| answer.contains(code)) {
            return None;
        }
        Some(match (self.access_key.starts_with("ASIA"), self.has_token) {
            (true, true) => {
                "A call had a session that this cluster has not issued, or has ended. With --kms-only, sessions come \
                 from the program's own STS. To get them from this cluster, set AWS_ENDPOINT_URL_STS to its endpoint."
                    .to_owned()
            }
            (true, false) => format!("A call had the temporary access key {access_key} without its session token."),
            (false, _) => format!(
                "A call had the access key {access_key}, which is not active in this cluster. To accept it, put \
                 `access_key` and `secret_key` at the top of a --seed file, or use --principals."
            ),
        })
    }

    fn lacking_region(&self, regions: &[&str]) -> String {
        let region = shown(self.region);
        if RegionName::parse(self.region).is_err() {
            return format!(
                "A call was for {region}, which is no name of a Region. Use one of {}.",
                regions.join(", ")
            );
        }

        // The first Region stays the first, because it has the seed's single-Region keys.
        let all = [regions, &[self.region]].concat();
        let names: Vec<RegionName> = all.iter().filter_map(|name| RegionName::parse(name).ok()).collect();
        let wanted = if Partition::of_regions(&names).is_some() { all.join(",") } else { region.clone() };
        format!("A call was for {region}, which this cluster lacks. Start a new cluster with --regions {wanted}")
    }
}

/// Returns a caller's text so that it cannot control a terminal.
fn shown(text: &str) -> String {
    text.chars().take(SHOWN_MAX).map(|c| if c.is_ascii_graphic() { c } else { '?' }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const CALL: Refused<'_> =
        Refused { service: "kms", region: "us-east-1", access_key: "te\x1bst", has_token: true, is_presigned: false };

    fn hint(call: &Refused<'_>, answer: &str) -> String {
        call.hint(answer, &["us-east-1"]).unwrap_or_default()
    }

    #[test]
    fn each_mismatch_names_its_cause() {
        let elsewhere = Refused { region: "us-west-2", ..CALL };
        let session = Refused { access_key: "ASIA1", ..CALL };

        assert!(hint(&Refused { service: "s3", ..CALL }, "").contains("--kms-only"));
        assert!(hint(&elsewhere, WRONG_REGION).ends_with("--regions us-east-1,us-west-2"));
        assert!(hint(&Refused { region: "cn-north-1", ..CALL }, WRONG_REGION).ends_with("--regions cn-north-1"));
        assert!(hint(&Refused { region: "local", ..CALL }, WRONG_REGION).contains("no name of a Region"));
        assert!(hint(&Refused { service: "iam", ..elsewhere }, WRONG_SIGNATURE).contains("secret key"));
        assert!(hint(&CALL, WRONG_DATE[0]).contains("clock"));
        assert!(hint(&CALL, UNKNOWN_KEY[0]).contains("access key te?st,"));
        assert!(hint(&session, UNKNOWN_KEY[1]).contains("has not issued"));
        assert!(hint(&Refused { has_token: false, ..session }, UNKNOWN_KEY[0]).contains("without its session token"));
    }

    #[test]
    fn an_ordinary_refusal_gets_no_hint() {
        assert_eq!(hint(&CALL, "AccessDeniedException"), "");
        assert_eq!(hint(&Refused { service: "iam", region: "us-west-2", ..CALL }, "NoSuchEntity"), "");
        assert_eq!(hint(&Refused { is_presigned: true, ..CALL }, WRONG_DATE[0]), "");
    }
}
