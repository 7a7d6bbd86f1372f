//! Tokens for the next page of the services beside KMS. They hold a position, and a digest of the parameters for which
//! they are valid. They are not secret: a changed token only skips or repeats what its caller may see.

use aws_lc_rs::digest::{Context, SHA256};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;

/// Length of the digest in a token, in bytes.
const DIGEST_BYTES: usize = 12;

/// The pages of one request, identified by a digest of the parameters that they share.
#[derive(Debug)]
pub(crate) struct Pages(String);

impl Pages {
    pub(crate) fn new(parameters: &[&str]) -> Self {
        let mut hash = Context::new(&SHA256);
        for parameter in parameters {
            hash.update(&u64::try_from(parameter.len()).unwrap_or(u64::MAX).to_be_bytes());
            hash.update(parameter.as_bytes());
        }
        Self(hex::encode(hash.finish().as_ref().get(..DIGEST_BYTES).unwrap_or_default()))
    }

    /// Returns the token of the page that begins at a position.
    pub(crate) fn token(&self, position: &str) -> String {
        URL_SAFE_NO_PAD.encode(format!("{} {position}", self.0))
    }

    /// Returns the position at which a page begins. Returns `None` unless the token is of a request with the same
    /// parameters.
    pub(crate) fn position(&self, token: &str) -> Option<String> {
        let text = String::from_utf8(URL_SAFE_NO_PAD.decode(token).ok()?).ok()?;
        text.strip_prefix(&self.0)?.strip_prefix(' ').map(str::to_owned)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_leads_back_to_its_position_with_the_same_parameters_only() {
        let pages = Pages::new(&["111122223333", "EventName", "Decrypt"]);
        let token = pages.token("2026-11-23 123456");
        assert_eq!(pages.position(&token).as_deref(), Some("2026-11-23 123456"));
        for others in [&["111122223333", "EventName", "Encrypt"][..], &["111122223333", "EventNameDecrypt"], &[]] {
            assert_eq!(Pages::new(others).position(&token), None, "{others:?}");
        }
        for changed in ["", "x", "!", &token[1..]] {
            assert_eq!(pages.position(changed), None, "{changed}");
        }
    }
}
