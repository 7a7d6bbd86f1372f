//! The source of the keys of token issuers, which may have newer keys than those in force.

use kms_service::{PortFuture, TokenKey};
use std::fmt;

/// Learns of tokens that no key in force verifies. A provider may sign with a new key at any time (OpenID Connect Core
/// 1.0 §10.1.1).
pub trait IssuerKeys: fmt::Debug + Send + Sync {
    /// Reports a token whose key is unknown.
    fn report_unknown(&self, key: &TokenKey);

    /// Asks for the newest keys of an issuer. Returns, within seconds, whether other keys may be in force now.
    fn refresh<'a>(&'a self, issuer: &'a str) -> PortFuture<'a, bool>;
}
