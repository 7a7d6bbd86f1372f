//! Condition keys of the form `PROVIDER:CLAIM` (IAM User Guide, "Available keys for AWS OIDC federation").

/// A claim of the tokens of one identity provider, in lower case.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Claim {
    key: Box<str>,
    /// Length of the provider's name, which may contain colons, and so may the claim's.
    provider_bytes: usize,
}

impl Claim {
    /// Splits a key in lower case at the first colon after host, port and path.
    pub(super) fn parse(key: &str) -> Option<Self> {
        let is_part = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.' | '/');
        let after_host = match key.strip_prefix('[') {
            Some(address) => address.split_once(']')?.1,
            None => key.trim_start_matches(|c| is_part(c) && c != '/'),
        };
        let after_port = after_host.strip_prefix(':').and_then(|port| {
            let rest = port.trim_start_matches(|c: char| c.is_ascii_digit());
            let is_port = rest.len() < port.len() && rest.starts_with([':', '/']) && rest.contains(':');
            is_port.then_some(rest)
        });
        let rest = after_port.unwrap_or(after_host).trim_start_matches(is_part);
        let provider_bytes = key.len() - rest.len();
        let is_whole = provider_bytes > 0 && !rest.strip_prefix(':')?.is_empty();
        is_whole.then(|| Self { key: key.into(), provider_bytes })
    }

    /// Returns the whole condition key.
    pub(crate) fn key(&self) -> &str {
        &self.key
    }

    /// Returns the issuer's URL without `https://`.
    pub(crate) fn provider(&self) -> &str {
        self.key.get(..self.provider_bytes).unwrap_or_default()
    }

    /// Returns the name of the claim.
    pub(crate) fn name(&self) -> &str {
        self.key.get(self.provider_bytes + 1..).unwrap_or_default()
    }

    /// Returns whether the key cannot be one of an AWS service, such as `s3:prefix`.
    pub(super) fn is_of_provider(&self) -> bool {
        self.provider().contains(['.', '/', ':']) || matches!(self.name(), "email" | "oaud")
    }

    /// Returns whether the requests of a session have the claim of the token that started it.
    pub(super) fn stays_with_session(&self) -> bool {
        matches!(self.name(), "sub" | "aud" | "amr")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_provider_ends_after_its_port_and_path() {
        for (provider, name) in [
            ("ci.example.com", "sub"),
            ("ci.example.com/group/", "sub"),
            ("ci.example.com:8443", "sub"),
            ("keycloak:8443/realms/shop", "custom:team"),
            ("[fd00::1]:6443", "sub"),
            ("oidc.circleci.com/org/7", "oidc.circleci.com/project-id"),
            ("ci.example.com", "8443"),
            ("ci.example.com", "https://example.com/team"),
        ] {
            let claim = Claim::parse(&format!("{provider}:{name}")).unwrap();
            assert_eq!((claim.provider(), claim.name()), (provider, name));
        }
        for key in ["", ":sub", "host:", "host", "ho st:sub", "[::1:sub"] {
            assert_eq!(Claim::parse(key), None, "{key}");
        }
    }
}
