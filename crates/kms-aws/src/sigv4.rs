//! AWS Signature Version 4: finds the principal that signed a request, or returns AWS's error.
//!
//! Verification never waits, and requests share no lock. All principals are replaced at once, and each one has its
//! derived signing keys.

mod canonical;
mod presented;
mod query;
pub(crate) mod relay;
mod signing_key;
mod time;

#[cfg(test)]
pub(crate) mod tests;

pub(crate) use query::encode as percent_encoded;
pub(crate) use signing_key::SigningKeys;
pub(crate) use time::AmzDate;

use crate::Principals;
use crate::principals::Entry;
use aws_lc_rs::constant_time::verify_slices_are_equal;
use http::header::{AUTHORIZATION, HOST};
use http::request::Parts;
use kms_service::{Identity, SessionFault};
use kms_types::{Partition, RegionName, Timestamp};
use presented::{ALGORITHM, Presented, SessionToken, X_AMZ_DATE};
use query::Query;
use signing_key::{SigningKey, TERMINATOR};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

/// Largest difference between the date of a request to KMS and this Region's time, and the lifetime of a request that
/// is not presigned.
pub const CLOCK_SKEW_MAX: Duration = Duration::from_secs(5 * 60);
/// The same for STS, where it is also the lifetime of every presigned request, independently of `X-Amz-Expires`.
const STS_CLOCK_SKEW_MAX: Duration = Duration::from_secs(15 * 60);
/// Room for the string to sign.
const TO_SIGN_BYTES: usize = 192;
const X_AMZ_TARGET: &str = "x-amz-target";
/// The name of the host in HTTP/2. A signer may use it in place of `host`.
const AUTHORITY: &str = ":authority";

/// Why a signature was not accepted. `Display` is AWS's text.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SignatureFault {
    /// The request is not signed.
    #[error("Missing Authentication Token")]
    MissingToken,
    /// Parts of the signature are missing or invalid. The text names them and repeats the received value.
    #[error("{0}")]
    Incomplete(String),
    /// An unknown access key, a session token of another access key, or temporary credentials without a token.
    #[error("The security token included in the request is invalid.")]
    UnrecognizedClient,
    /// The session has expired.
    #[error("The security token included in the request is expired")]
    ExpiredToken,
    /// The principal belongs to the directory, and this Region has not confirmed the directory with a majority within
    /// the lease.
    #[error(
        "This Region has not been able to confirm its directory of principals with the other Regions for longer than the \
         configured lease. Try again, or use another Region."
    )]
    Unconfirmed,
    /// A header that must be signed is not.
    #[error("'{0}' must be a 'SignedHeader' in the AWS Authorization.")]
    UnsignedHeader(&'static str),
    /// The signature does not fit the request.
    #[error(
        "The request signature we calculated does not match the signature you provided. Check your AWS Secret Access \
         Key and signing method. Consult the service documentation for details."
    )]
    Mismatch,
    /// The request's date is too old.
    #[error("Signature expired: {0}")]
    Expired(DateFault),
    /// The request's date is in the future.
    #[error("Signature not yet current: {0}")]
    NotYetCurrent(DateFault),
    /// The credential scope has another Region, service or date. The text names all wrong parts.
    #[error("{0}")]
    Scope(ScopeFault),
    /// The request is signed for another Region of the cluster, and is not forwarded. The text names the reason and that
    /// Region's endpoint.
    #[error("Credential should be scoped to a valid region. {0}")]
    OtherRegion(String),
}

/// The times in the error for a date outside of the window, in SigV4's form.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DateFault {
    stamp: AmzDate,
    limit: AmzDate,
    now: AmzDate,
    window: Duration,
    late: bool,
}

impl fmt::Display for DateFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { stamp, limit, now, window, late } = self;
        let (relation, sign) = if *late { ("now earlier", '-') } else { ("still later", '+') };
        let seconds = window.as_secs();
        let (count, unit) = if seconds % 60 == 0 { (seconds / 60, "min") } else { (seconds, "sec") };
        write!(f, "{stamp} is {relation} than {limit} ({now} {sign} {count} {unit}.)")
    }
}

/// The wrong parts of a credential scope.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScopeFault {
    region: bool,
    service: Option<&'static str>,
    terminator: bool,
    date: Option<(String, AmzDate)>,
}

impl fmt::Display for ScopeFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // AWS joins these sentences, each with a space at its end.
        if self.region {
            f.write_str("Credential should be scoped to a valid region. ")?;
        }
        if let Some(service) = self.service {
            write!(f, "Credential should be scoped to correct service: '{service}'. ")?;
        }
        if self.terminator {
            write!(f, "Credential should be scoped with a valid terminator: '{TERMINATOR}'. ")?;
        }
        if let Some((scope, stamp)) = &self.date {
            let date = stamp.date();
            write!(
                f,
                "Date in Credential scope does not match YYYYMMDD from ISO-8601 version of date from HTTP: \
                 '{scope}' != '{date}', from '{stamp}'. "
            )?;
        }
        Ok(())
    }
}

/// The service in the credential scope of requests to KMS.
pub(crate) const KMS: &str = "kms";
/// The service in the credential scope of requests to STS.
pub(crate) const STS: &str = "sts";

/// The service in the credential scope of the calls of an external key store. Their Region is AWS's, and may be any.
pub(crate) const XKS: &str = "kms-xks-proxy";

/// How long the requests of a service are valid.
#[derive(Clone, Copy, Debug)]
struct Window {
    /// Largest difference between a request's date and this Region's time.
    skew: Duration,
    /// Lifetime of every presigned request; `None` if `X-Amz-Expires` determines it.
    presigned: Option<Duration>,
}

/// Returns whether a request claims to be signed for a service, without checking the signature.
pub(crate) fn is_signed_for(parts: &Parts, service: &str) -> bool {
    let names = |text: &str| {
        let scope = text.strip_suffix(TERMINATOR).and_then(|scope| scope.strip_suffix('/'));
        scope.and_then(|scope| scope.rsplit('/').next()) == Some(service)
    };
    let authorization = parts.headers.get(AUTHORIZATION).and_then(|value| value.to_str().ok()).unwrap_or_default();
    let query = parts.uri.query().unwrap_or_default();
    authorization.split([',', ' ']).any(names)
        || form_urlencoded::parse(query.as_bytes()).any(|(name, value)| name == "X-Amz-Credential" && names(&value))
}

/// Returns the service for which a request claims to be signed.
pub(crate) fn signed_service(parts: &Parts) -> Option<String> {
    let query = Query::parse(parts.uri.query().unwrap_or_default());
    let presented = Presented::find(parts, &query, Some(CLOCK_SKEW_MAX)).ok()?;
    let [.., service, _] = presented.scope.parts();
    Some(service.to_owned())
}

/// Returns the Region for which a request claims to be signed, unless it is `own`.
pub(crate) fn other_region(parts: &Parts, own: &RegionName) -> Option<RegionName> {
    // Nearly every request is for this Region, which is the third part of its credential scope.
    let authorization = parts.headers.get(AUTHORIZATION).map_or(&[][..], http::HeaderValue::as_bytes);
    let rest = memchr::memchr_iter(b'/', authorization).nth(1).and_then(|slash| authorization.get(slash + 1..));
    if rest.and_then(|rest| rest.strip_prefix(own.as_str().as_bytes())).is_some_and(|rest| rest.starts_with(b"/")) {
        return None;
    }
    let query = Query::parse(parts.uri.query().unwrap_or_default());
    // With a given lifetime, `X-Amz-Expires` is left to the Region that verifies the request.
    let presented = Presented::find(parts, &query, Some(CLOCK_SKEW_MAX)).ok()?;
    let [_, _, region, ..] = presented.scope.parts();
    RegionName::parse(region).ok().filter(|region| region != own)
}

/// Verifies signatures for one Region and service.
#[derive(Clone, Debug)]
pub struct Verifier {
    region: RegionName,
    service: &'static str,
    /// For a global service, the partition whose global Region a signature may name too.
    global: Option<Partition>,
    caches_keys: bool,
}

impl Verifier {
    /// Creates a verifier for a service as it is named in the credential scope, such as `kms`.
    #[must_use]
    pub fn new(region: RegionName, service: &'static str) -> Self {
        Self { region, service, global: None, caches_keys: service == KMS || service == XKS }
    }

    /// Creates a verifier that also accepts signatures for the global Region of a partition.
    pub(crate) const fn of_global_service(region: RegionName, service: &'static str, partition: Partition) -> Self {
        Self { region, service, global: Some(partition), caches_keys: false }
    }

    /// Returns whether a request claims to be signed for the global Region, and this verifier accepts that.
    pub(crate) fn is_signed_globally(&self, parts: &Parts) -> bool {
        let Some(partition) = self.global else { return false };
        let query = Query::parse(parts.uri.query().unwrap_or_default());
        let presented = Presented::find(parts, &query, Some(CLOCK_SKEW_MAX));
        presented.is_ok_and(|presented| partition.is_global(presented.scope.parts()[2]))
    }

    /// Creates a verifier whose signing keys do not replace those of this Region in the principals' caches.
    pub(crate) const fn of_other_region(region: RegionName, service: &'static str) -> Self {
        Self { region, service, global: None, caches_keys: false }
    }

    /// Returns how long requests and presigned requests are valid.
    fn window(&self) -> Window {
        if self.service == STS {
            Window { skew: STS_CLOCK_SKEW_MAX, presigned: Some(STS_CLOCK_SKEW_MAX) }
        } else {
            Window { skew: CLOCK_SKEW_MAX, presigned: None }
        }
    }

    /// Returns the principal that signed the request. `body` is the body as read and `now` the time of its arrival.
    ///
    /// # Errors
    /// [`SignatureFault`]; with several faults, the one that is cheapest to detect.
    pub fn verify(
        &self,
        principals: &Principals,
        parts: &Parts,
        body: &[u8],
        now: Timestamp,
    ) -> Result<Arc<Identity>, SignatureFault> {
        let query = Query::parse(parts.uri.query().unwrap_or_default());
        let presented = Presented::find(parts, &query, self.window().presigned)?;
        let entry = self.check_head(principals, parts, &presented, now)?;
        let canonical = canonical::hash(parts, &query, &presented, body).ok_or(SignatureFault::Mismatch)?;
        let secret = &entry.principal.secret;
        // `check_head` has accepted the presented scope.
        let [_, _, region, ..] = presented.scope.parts();
        let scope = signing_key::Scope { date: &presented.stamp, region, service: self.service };
        let key = if self.caches_keys {
            entry.signing_keys.get_or_derive(secret, scope)
        } else {
            Arc::new(SigningKey::derive(secret, scope))
        };
        let expected = signature(&key, &presented, &canonical).ok_or(SignatureFault::Mismatch)?;
        if verify_slices_are_equal(&expected, presented.signature.as_bytes()).is_ok() {
            Ok(Arc::clone(&entry.principal.identity))
        } else {
            Err(SignatureFault::Mismatch)
        }
    }

    /// Returns whether the head of a request names a valid signer. The signature also covers the body, which has not
    /// been read yet.
    pub(crate) fn knows_signer(&self, principals: &Principals, parts: &Parts, now: Timestamp) -> bool {
        let query = Query::parse(parts.uri.query().unwrap_or_default());
        let signed = Presented::find(parts, &query, self.window().presigned)
            .and_then(|presented| self.check_head(principals, parts, &presented, now));
        signed.is_ok()
    }

    /// Checks everything about a signature that needs no body, and finds the signer.
    fn check_head(
        &self,
        principals: &Principals,
        parts: &Parts,
        presented: &Presented<'_>,
        now: Timestamp,
    ) -> Result<Arc<Entry>, SignatureFault> {
        check_signed_headers(parts, presented)?;
        check_date(presented, self.window().skew, now)?;
        self.check_scope(presented)?;
        if self.service == XKS { xks_signer(principals, presented) } else { signer(principals, presented, now) }
    }

    fn check_scope(&self, presented: &Presented<'_>) -> Result<(), SignatureFault> {
        let stamp = presented.stamp;
        let [_, date, region, service, terminator] = presented.scope.parts();
        let fault = ScopeFault {
            region: region != self.region.as_str()
                && self.service != XKS
                && !self.global.is_some_and(|it| it.is_global(region)),
            service: (service != self.service).then_some(self.service),
            terminator: terminator != TERMINATOR,
            date: (date != stamp.date()).then(|| (date.to_owned(), stamp)),
        };
        let ScopeFault { region, service, terminator, date } = &fault;
        if *region || service.is_some() || *terminator || date.is_some() {
            return Err(SignatureFault::Scope(fault));
        }
        Ok(())
    }
}

/// Returns the signature of a request whose canonical form has this hash.
fn signature(key: &SigningKey, presented: &Presented<'_>, canonical: &[u8]) -> Option<[u8; 64]> {
    let mut to_sign = Vec::with_capacity(TO_SIGN_BYTES);
    for line in [ALGORITHM, presented.stamp.as_str(), presented.scope.without_access_key()] {
        to_sign.extend_from_slice(line.as_bytes());
        to_sign.push(b'\n');
    }
    to_sign.extend_from_slice(canonical);
    canonical::hex(key.sign(&to_sign).as_ref())
}

/// Returns the principal of the access key. For temporary credentials, also checks that the session is valid.
fn signer(principals: &Principals, presented: &Presented<'_>, now: Timestamp) -> Result<Arc<Entry>, SignatureFault> {
    let [access_key, ..] = presented.scope.parts();
    let token = match &presented.session_token {
        SessionToken::Absent => {
            let found = principals.find(access_key).map_err(|_old| SignatureFault::Unconfirmed)?;
            return found.ok_or(SignatureFault::UnrecognizedClient);
        }
        SessionToken::Header(token) => token,
        SessionToken::Query(token) => token.as_ref(),
        SessionToken::Unreadable => return Err(SignatureFault::UnrecognizedClient),
    };
    principals.find_session(access_key, token, now).map_err(|fault| match fault {
        SessionFault::Invalid => SignatureFault::UnrecognizedClient,
        SessionFault::Expired => SignatureFault::ExpiredToken,
        SessionFault::Unconfirmed => SignatureFault::Unconfirmed,
    })
}

/// Returns the user of an external key store's access key. The protocol has neither sessions nor presigned requests.
fn xks_signer(principals: &Principals, presented: &Presented<'_>) -> Result<Arc<Entry>, SignatureFault> {
    let [access_key, ..] = presented.scope.parts();
    let is_plain = matches!(presented.session_token, SessionToken::Absent) && presented.expires.is_none();
    let found = principals.find_for_xks(access_key).map_err(|_old| SignatureFault::Unconfirmed)?;
    found.filter(|_| is_plain).ok_or(SignatureFault::UnrecognizedClient)
}

/// Checks that the headers that determine a request are signed: host, date and operation. Like AWS, it accepts an unsigned
/// session token. The token contains the access key and the secret that have signed, so no other token fits the signature.
fn check_signed_headers(parts: &Parts, presented: &Presented<'_>) -> Result<(), SignatureFault> {
    let (mut host, mut date, mut target) = (false, false, false);
    for name in presented.signed_headers.split(';') {
        host |= name == HOST.as_str() || name == AUTHORITY;
        date |= presented.date_header.as_ref().is_some_and(|date| name == date.as_str());
        target |= name == X_AMZ_TARGET;
    }
    let unsigned = match &presented.date_header {
        _ if !host => "Host' or ':authority",
        Some(name) if !date => {
            if *name == X_AMZ_DATE {
                "X-Amz-Date"
            } else {
                "Date"
            }
        }
        _ if !target && parts.headers.contains_key(X_AMZ_TARGET) => "X-Amz-Target",
        _ => return Ok(()),
    };
    Err(SignatureFault::UnsignedHeader(unsigned))
}

fn check_date(presented: &Presented<'_>, skew: Duration, now: Timestamp) -> Result<(), SignatureFault> {
    let stamp = presented.stamp;
    let fault = |limit: u64, window: Duration, late: bool| DateFault {
        stamp,
        limit: AmzDate::at(Timestamp::from_millis(limit)),
        now: AmzDate::at(now),
        window,
        late,
    };
    let millis = |window: Duration| u64::try_from(window.as_millis()).unwrap_or(u64::MAX);
    let validity = presented.expires.unwrap_or(skew);
    let oldest = now.millis().saturating_sub(millis(validity));
    let newest = now.millis().saturating_add(millis(skew));
    // The date has no milliseconds, so ours must not decide either.
    if stamp.timestamp().millis() < oldest / 1000 * 1000 {
        return Err(SignatureFault::Expired(fault(oldest, validity, true)));
    }
    if stamp.timestamp().millis() > newest {
        return Err(SignatureFault::NotYetCurrent(fault(newest, skew, false)));
    }
    Ok(())
}
