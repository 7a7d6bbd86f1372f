//! The condition keys of a web identity token (IAM User Guide, "Available keys for AWS OIDC federation").

use super::{Fact, RequestContext};
use crate::condition_key::{Claim, lowercase};
use std::collections::BTreeMap;

/// Providers for which `aws:FederatedProvider` is the name and not an ARN, because they are built into AWS.
const BUILT_IN: [&str; 4] =
    ["accounts.google.com", "cognito-identity.amazonaws.com", "graph.facebook.com", "www.amazon.com"];

/// The provider of a token, and the claims that a request has as `PROVIDER:CLAIM`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TokenFacts {
    provider: String,
    federated_provider: String,
    claims: BTreeMap<String, Vec<String>>,
}

impl TokenFacts {
    /// Creates the facts without claims. `provider` is the issuer's URL without `https://`.
    #[must_use]
    pub fn new(provider: &str, provider_arn: &str) -> Self {
        let federated_provider = if BUILT_IN.contains(&provider) { provider } else { provider_arn }.to_owned();
        Self { provider: lowercase(provider), federated_provider, claims: BTreeMap::new() }
    }

    /// Adds values of a claim. Claims whose names differ only by case are one condition key with all their values.
    #[must_use]
    pub fn with(mut self, claim: &str, values: &[String]) -> Self {
        if !values.is_empty() {
            self.claims.entry(lowercase(claim)).or_default().extend_from_slice(values);
        }
        self
    }

    pub(super) fn federated_provider(&self) -> &str {
        &self.federated_provider
    }

    pub(super) fn visit(&self, claim: &Claim, see: &mut dyn FnMut(Fact<'_>)) -> bool {
        let values = self.claims.get(claim.name()).filter(|_| claim.provider() == self.provider);
        values.into_iter().flatten().for_each(|value| see(Fact::Text(value)));
        values.is_some()
    }
}

impl<'a> RequestContext<'a> {
    /// Sets `aws:FederatedProvider` and `PROVIDER:CLAIM`, for a caller with a token and for the session that it starts.
    #[must_use]
    pub const fn token(mut self, facts: &'a TokenFacts) -> Self {
        self.circumstances.token = Some(facts);
        self
    }
}
