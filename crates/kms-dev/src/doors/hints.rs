//! Advice for the person who runs the cluster, when a call shows that an option would help. The caller gets AWS's own error,
//! which cannot name an option, and test runners often hide it.

use crate::record::aws::{is_check, operation_of};
use crate::supervisor::Route;
use bytes::Bytes;
use http::Response;
use http::request::Parts;
use kms_agent::OWN_SERVICES;
use kms_aws::SignedRequest;
use kms_types::RegionName;
use parking_lot::Mutex;
use std::collections::BTreeSet;

/// Most hints in the life of a cluster. Each is shown once.
const HINTS_MAX: usize = 32;
/// The codes for an unknown access key, in the JSON and in the query protocol.
const UNKNOWN_KEY: [&str; 2] = ["UnrecognizedClientException", "InvalidClientTokenId"];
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
            let call = Refused { service: &signed.service, region: &signed.region, access_key: &signed.access_key };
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

/// The credential scope of a call that a Region has refused.
struct Refused<'a> {
    service: &'a str,
    region: &'a str,
    access_key: &'a str,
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
        let is_regional = !["sts", "iam"].contains(&self.service) || answer.contains("SignatureDoesNotMatch");
        if is_regional && !regions.contains(&self.region) && RegionName::parse(self.region).is_ok() {
            let (region, others) = (self.region, regions.join(","));
            return Some(format!(
                "A call was for {region}, which this cluster lacks. Add it: --regions {region},{others}"
            ));
        }
        UNKNOWN_KEY.iter().any(|code| answer.contains(code)).then(|| {
            format!(
                "A call had the access key {}, which this cluster does not know. To accept it, put `access_key` and \
                 `secret_key` at the top of a --seed file, or use --principals.",
                shown(self.access_key)
            )
        })
    }
}

/// Returns a caller's text so that it cannot control a terminal.
fn shown(text: &str) -> String {
    text.chars().take(SHOWN_MAX).map(|c| if c.is_ascii_graphic() { c } else { '?' }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_mismatch_names_its_option_and_an_ordinary_refusal_names_none() {
        let hint =
            |service, region, answer| Refused { service, region, access_key: "te\x1bst" }.hint(answer, &["us-east-1"]);

        assert!(hint("s3", "us-east-1", "").unwrap().contains("--kms-only"));
        assert!(hint("kms", "us-west-2", "").unwrap().ends_with("--regions us-west-2,us-east-1"));
        assert!(hint("kms", "us-east-1", UNKNOWN_KEY[0]).unwrap().contains("access key te?st,"));
        assert_eq!(hint("kms", "us-east-1", "AccessDeniedException"), None);
        assert_eq!(hint("iam", "us-west-2", "NoSuchEntity"), None);
    }
}
