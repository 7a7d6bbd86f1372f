//! The identity providers whose tokens become sessions of roles (`AssumeRoleWithWebIdentity`).

use super::{ConfigError, Problem};
use kms_files::text_file;
use kms_service::{IssuerError, TokenIssuer};
use std::path::{Path, PathBuf};

/// The audience of tokens for AWS's STS, which is the default of AWS's tools.
pub(super) const AUDIENCE_DEFAULT: &str = "sts.amazonaws.com";

/// One `[[sts.oidc_issuers]]`. It has a file of keys, or fetches them, or both.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OidcIssuer {
    /// The value of `iss` in its tokens.
    pub url: String,
    /// File with its public keys, a JWK set.
    pub keys: Option<PathBuf>,
    /// How the node fetches the keys. Fetched keys take the place of the file's.
    pub fetch: Option<KeyFetch>,
    /// Values of `azp`, or else of `aud`, one of which a token must have.
    pub audiences: Vec<String>,
}

/// Where a node fetches the keys of an issuer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyFetch {
    /// HTTPS address of the JWK set; `None` for the one in the issuer's discovery document.
    pub keys_url: Option<String>,
    /// PEM file with the authorities of the server's certificate.
    pub authorities: PathBuf,
}

impl OidcIssuer {
    /// Parses `URL=FILE`, an issuer of tokens for the default audience.
    ///
    /// # Errors
    /// Describes the expected form.
    pub fn parse(text: &str) -> Result<Self, String> {
        let named = text.split_once('=').filter(|(url, file)| url.starts_with("https://") && !file.is_empty());
        let (url, file) = named.ok_or("not an issuer with its keys such as https://ci.example.com=keys.json")?;
        let audiences = vec![AUDIENCE_DEFAULT.to_owned()];
        Ok(Self { url: url.to_owned(), keys: Some(file.into()), fetch: None, audiences })
    }

    /// Returns the issuer without keys.
    ///
    /// # Errors
    /// [`IssuerError`] for its URL or its audiences.
    pub fn without_keys(&self) -> Result<TokenIssuer, IssuerError> {
        TokenIssuer::without_keys(&self.url, self.audiences.iter().cloned())
    }

    /// Reads the file of keys. Returns the JWK set; `None` for an issuer without a file.
    ///
    /// # Errors
    /// [`ConfigError`] if the file cannot be read or has no usable key.
    pub fn read_keys(&self) -> Result<Option<String>, ConfigError> {
        let Some(path) = &self.keys else { return Ok(None) };
        let text = text_file::read(path).map_err(|fault| mistake(path, format!("cannot be read: {fault}")))?;
        let issuer = self.without_keys().and_then(|issuer| issuer.with_keys(&text));
        issuer.map(|_| Some(text)).map_err(|error| mistake(path, error.to_string()))
    }
}

/// Checks issuers from the command line, and their files.
///
/// # Errors
/// [`ConfigError`] for the first issuer that cannot be used.
pub fn check_token_issuers(issuers: &[OidcIssuer]) -> Result<(), ConfigError> {
    issuers.iter().try_for_each(|issuer| issuer.read_keys().map(drop))
}

fn mistake(path: &Path, message: String) -> ConfigError {
    ConfigError::one(path, Problem::new("sts.oidc_issuers", message))
}
