//! Principals with policies.

use kms_policy::{Decision, DocumentKind, NamedPolicy, PolicyDocument};
use kms_service::{Authenticated, Caller, Identity, Origin, RequestId};
use kms_types::{AccountId, Partition};
use std::sync::Arc;

/// A principal under construction.
#[derive(Clone)]
pub(crate) struct Person {
    identity: Identity,
    origin: fn(&mut Origin),
}

impl Person {
    /// Creates a user, session or root user with this ARN and without policies.
    pub(crate) fn new(arn: &str) -> Self {
        let account = AccountId::parse(arn.split(':').nth(4).unwrap()).unwrap();
        Self { identity: Identity::bootstrap(Partition::Aws, arn, account, false, None), origin: |_| {} }
    }

    /// Adds an identity policy that an earlier version may have accepted.
    pub(crate) fn with_stored(mut self, statements: &str) -> Self {
        let document = PolicyDocument::parse_stored(&document(statements), DocumentKind::Identity).unwrap();
        self.identity.policies.push(NamedPolicy { name: "stored".into(), document: Arc::new(document) });
        self
    }

    /// Adds an identity policy with these statements.
    pub(crate) fn with(mut self, statements: &str) -> Self {
        let name = format!("policy-{}", self.identity.policies.len());
        self.identity.policies.push(named(&name, statements));
        self
    }

    /// Sets the permissions boundary.
    pub(crate) fn bounded_by(mut self, statements: &str) -> Self {
        self.identity.boundary = Some(named("boundary", statements));
        self
    }

    /// Sets the session policy.
    pub(crate) fn in_session_with(mut self, statements: &str) -> Self {
        self.identity.session_policies = vec![named("session", statements)];
        self
    }

    pub(crate) fn tagged(mut self, key: &str, value: &str) -> Self {
        self.identity.tags.insert(key.to_owned(), value.to_owned());
        self
    }

    /// Changes where its requests come from.
    pub(crate) fn calling(mut self, change: fn(&mut Origin)) -> Self {
        self.origin = change;
        self
    }

    pub(crate) fn identity(&self) -> Arc<Identity> {
        Arc::new(self.identity.clone())
    }

    /// Creates a request of this principal.
    pub(crate) fn asks<T>(&self, request: T) -> Authenticated<T> {
        let mut origin = Origin::default();
        (self.origin)(&mut origin);
        let caller = super::authenticate(self.identity(), RequestId::from_random([7; 16]), origin);
        Authenticated { caller, request }
    }
}

fn named(name: &str, statements: &str) -> NamedPolicy {
    let text = document(statements);
    NamedPolicy { name: name.into(), document: Arc::new(PolicyDocument::parse(&text, DocumentKind::Identity).unwrap()) }
}

/// Returns a policy with these statements.
pub(crate) fn document(statements: &str) -> String {
    format!(r#"{{"Version":"2012-10-17","Statement":[{statements}]}}"#)
}

/// Returns the decision in the audit record of a request as text.
pub(crate) fn recorded_decision(caller: &Caller) -> String {
    caller.details().collected().decision.as_ref().map(Decision::to_string).unwrap_or_default()
}
