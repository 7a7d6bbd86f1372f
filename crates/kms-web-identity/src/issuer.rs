//! The issuers whose tokens are accepted, each with its keys and audiences.

use crate::keys::VerificationKeys;
use std::collections::BTreeSet;
use std::net::Ipv6Addr;

/// Longest URL of an issuer (`CreateOpenIDConnectProvider` in the IAM API Reference).
const URL_BYTES_MAX: usize = 255;
const SCHEME: &str = "https://";

/// Why an issuer cannot be configured like this. The texts name no key.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum IssuerError {
    /// Policies could not name the provider.
    #[error(
        "`{0}` is not the URL of an issuer: https://host, with an optional port and path, without query or fragment"
    )]
    Url(String),
    /// Every token names whom it is for.
    #[error("needs at least one audience, and none that is empty")]
    Audience,
    /// The text is no JWK set.
    #[error("is not a JWK set: {0}")]
    KeySet(String),
    /// No key of the set can verify a signature.
    #[error("has no key for signatures: RSA with 2,048 bits or more, or EC on P-256, P-384 or P-521")]
    NoKey,
    /// Two issuers have the same URL.
    #[error("`{0}` is there twice")]
    DuplicateIssuer(String),
}

/// An OpenID Connect provider.
#[derive(Clone, Debug)]
pub struct TokenIssuer {
    url: String,
    audiences: BTreeSet<String>,
    keys: VerificationKeys,
}

impl TokenIssuer {
    /// Creates an issuer with this URL. Its tokens for these audiences are verified with the keys of a JWK set (RFC
    /// 7517).
    ///
    /// # Errors
    /// [`IssuerError`].
    pub fn new(url: &str, audiences: impl IntoIterator<Item = String>, jwk_set: &str) -> Result<Self, IssuerError> {
        Self::without_keys(url, audiences)?.with_keys(jwk_set)
    }

    /// Creates an issuer whose tokens are refused until it has keys.
    ///
    /// # Errors
    /// [`IssuerError::Url`] or [`IssuerError::Audience`].
    pub fn without_keys(url: &str, audiences: impl IntoIterator<Item = String>) -> Result<Self, IssuerError> {
        if !is_issuer_url(url) {
            return Err(IssuerError::Url(url.to_owned()));
        }
        let audiences: BTreeSet<String> = audiences.into_iter().collect();
        if audiences.is_empty() || audiences.contains("") {
            return Err(IssuerError::Audience);
        }
        Ok(Self { url: url.to_owned(), audiences, keys: VerificationKeys::default() })
    }

    /// Returns the issuer with the keys of a JWK set in place of its own.
    ///
    /// # Errors
    /// [`IssuerError::KeySet`] or [`IssuerError::NoKey`].
    pub fn with_keys(&self, jwk_set: &str) -> Result<Self, IssuerError> {
        Ok(Self { url: self.url.clone(), audiences: self.audiences.clone(), keys: VerificationKeys::parse(jwk_set)? })
    }

    /// Returns the number of keys that can verify a signature.
    #[must_use]
    pub fn key_count(&self) -> usize {
        self.keys.len()
    }

    /// Returns the provider's name in ARNs and condition keys: its URL without `https://`.
    pub(crate) fn provider(&self) -> &str {
        self.url.strip_prefix(SCHEME).unwrap_or(&self.url)
    }

    pub(crate) const fn audiences(&self) -> &BTreeSet<String> {
        &self.audiences
    }

    pub(crate) const fn keys(&self) -> &VerificationKeys {
        &self.keys
    }
}

/// Returns whether condition keys can contain the URL, as in `host:port/path:sub`.
fn is_issuer_url(url: &str) -> bool {
    let Some(provider) = url.strip_prefix(SCHEME) else { return false };
    let (authority, path) = provider.split_once('/').unwrap_or((provider, ""));
    let is_port = |port: &str| port.parse::<u16>().is_ok() && !port.starts_with('+');
    let host = authority.rsplit_once(':').filter(|(_, port)| is_port(port)).map_or(authority, |(host, _)| host);
    let is_plain = |text: &str| text.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.' | '/'));
    let is_host = match host.strip_circumfix('[', ']') {
        Some(address) => address.parse::<Ipv6Addr>().is_ok(),
        None => !host.is_empty() && is_plain(host),
    };
    url.len() <= URL_BYTES_MAX && is_host && !host.chars().any(|c| c.is_ascii_uppercase()) && is_plain(path)
}

/// All issuers whose tokens are accepted. The default has none, so that every token is refused.
#[derive(Clone, Debug, Default)]
pub struct TokenIssuers(Vec<TokenIssuer>);

impl TokenIssuers {
    /// Creates the set of these issuers.
    ///
    /// # Errors
    /// [`IssuerError::DuplicateIssuer`].
    pub fn new(issuers: Vec<TokenIssuer>) -> Result<Self, IssuerError> {
        let mut urls = BTreeSet::new();
        match issuers.iter().find(|issuer| !urls.insert(issuer.url.as_str())) {
            Some(twice) => Err(IssuerError::DuplicateIssuer(twice.url.clone())),
            None => Ok(Self(issuers)),
        }
    }

    pub(crate) fn find(&self, url: &str) -> Option<&TokenIssuer> {
        self.0.iter().find(|issuer| issuer.url == url)
    }

    /// Returns a SHA-256 of each key of a provider, together with the key's ID.
    #[must_use]
    pub fn key_fingerprints(&self, provider: &str) -> Vec<Vec<u8>> {
        let issuers = self.0.iter().filter(|issuer| issuer.provider() == provider);
        issuers.flat_map(|issuer| issuer.keys.fingerprints()).collect()
    }

    /// Returns whether tokens of a provider for this audience can be verified.
    #[must_use]
    pub fn trusts(&self, provider: &str, audience: &str) -> bool {
        self.0.iter().any(|issuer| {
            issuer.provider() == provider && issuer.audiences().contains(audience) && issuer.key_count() > 0
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_that_policies_can_name() {
        for url in [
            "https://kubernetes.default.svc",
            "https://gitlab.example.com/group/",
            "https://h/id/0-9_AZ",
            "https://h:8443",
            "https://h:1/p",
            "https://[fd00::1]:6443",
        ] {
            assert!(is_issuer_url(url), "{url}");
        }
        let long = format!("https://h/{}", "x".repeat(URL_BYTES_MAX));
        for url in [
            "",
            "h",
            "http://h",
            "https://",
            "https:///p",
            "https://h:",
            "https://h:+1",
            "https://h:65536",
            "https://h/p:1",
            "https://[h]",
            "https://h/?q",
            "https://H/p",
            "https://a b",
            &long,
        ] {
            assert!(!is_issuer_url(url), "{url}");
        }
    }
}
