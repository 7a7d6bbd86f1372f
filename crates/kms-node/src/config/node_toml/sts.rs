//! `[sts]`: temporary credentials.

use super::Checker;
use crate::config::environment::system_authorities;
use crate::config::token_issuers::{AUDIENCE_DEFAULT, KeyFetch, OidcIssuer};
use kms_service::IssuerError;
use serde::Deserialize;

#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct RawSts {
    #[serde(default)]
    pub(super) oidc_issuers: Vec<RawOidcIssuer>,
}

/// `[[sts.oidc_issuers]]`; `docs/iam.md#token-issuers` describes its keys.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct RawOidcIssuer {
    pub(super) url: Option<String>,
    pub(super) keys: Option<String>,
    pub(super) audiences: Option<Vec<String>>,
    #[serde(default)]
    pub(super) fetch: bool,
    pub(super) keys_url: Option<String>,
    pub(super) ca: Option<String>,
}

impl Checker {
    pub(super) fn oidc_issuers(&mut self, raw: Vec<RawOidcIssuer>) -> Vec<OidcIssuer> {
        let mut issuers: Vec<OidcIssuer> = Vec::with_capacity(raw.len());
        for (index, raw) in raw.into_iter().enumerate() {
            let key = |name: &str| format!("sts.oidc_issuers[{index}].{name}");
            let url = self.required(&key("url"), raw.url);
            if raw.keys.is_none() && !raw.fetch {
                self.problem(key("keys"), "is missing; name a file, or set fetch = true");
            }
            if !raw.fetch && (raw.keys_url.is_some() || raw.ca.is_some()) {
                self.problem(key("fetch"), "must be true for keys_url and ca");
            }
            let is_https = |url: &str| url.parse::<http::Uri>().is_ok_and(|url| url.scheme_str() == Some("https"));
            if raw.keys_url.as_deref().is_some_and(|url| !is_https(url)) {
                self.problem(key("keys_url"), "must be a URL that begins with https://");
            }
            let keys = raw.keys.and_then(|file| self.path(&key("keys"), Some(file)));
            let authorities = raw.ca.and_then(|file| self.path(&key("ca"), Some(file)));
            let fetch = raw.fetch.then(|| KeyFetch {
                keys_url: raw.keys_url,
                authorities: authorities.unwrap_or_else(system_authorities),
            });
            let audiences = raw.audiences.unwrap_or_else(|| vec![AUDIENCE_DEFAULT.to_owned()]);
            let Some(url) = url else { continue };
            if issuers.iter().any(|known| known.url == url) {
                self.problem(key("url"), IssuerError::DuplicateIssuer(url.clone()).to_string());
            }
            let issuer = OidcIssuer { url, keys, fetch, audiences };
            if let Err(error) = issuer.without_keys() {
                self.problem(key(if error == IssuerError::Audience { "audiences" } else { "url" }), error.to_string());
            }
            issuers.push(issuer);
        }
        issuers
    }
}
