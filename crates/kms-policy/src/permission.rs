//! Finds every way in which a caller may do an action with a key, without a request.
//!
//! Conditions that only a request can decide are taken out of each statement and reported. [`decide_on_key`] then decides
//! each combination of one statement or grant of the key with one statement of the identity policies and of the boundary.

use crate::statement::{Effect, Statement};
use crate::{
    AccessRequest, Action, CallerPolicies, GrantConstraints, GrantTerms, KeyResource, NamedPolicy, PolicyDocument,
    PolicySource, StatementRef, decide_on_key,
};
use kms_types::{GrantId, NameEpoch};
use std::sync::Arc;

/// One way in which an action is allowed.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Permission {
    /// The statements and the grant that allow it together.
    pub allowed_by: Vec<String>,
    /// What a request must fulfil. The conditions of a Deny are written as `not (…)`.
    pub conditions: Vec<String>,
}

/// A statement or a grant that may apply, without its open conditions.
struct Candidate<'a> {
    /// Has only this statement, or none.
    policy: NamedPolicy,
    grant: Option<(GrantId, GrantTerms<'a>)>,
    permission: Permission,
}

/// Returns each way in which the action of `request` is allowed. Session policies are not considered.
pub fn permissions_on_key(
    request: &AccessRequest<'_>,
    key: &KeyResource<'_>,
    grants: &[(GrantId, GrantTerms<'_>)],
) -> Vec<Permission> {
    let context = request.context.on_resource_of(*key.account);
    let request = &AccessRequest { context: &context, ..*request };
    let mut denials = Vec::new();
    let mut read = |document: &PolicyDocument, source| allows(request, key.arn, document, &source, &mut denials);

    let mut of_key = read(key.policy, PolicySource::Key);
    of_key.extend(grants.iter().filter_map(|(id, terms)| Candidate::of_grant(*id, terms, context.action())));
    let mut of_identity = Vec::new();
    for policy in request.policies.identity {
        of_identity.extend(read(&policy.document, PolicySource::Identity(Arc::clone(&policy.name))));
    }
    let of_boundary = match request.policies.boundary {
        Some(policy) => read(&policy.document, PolicySource::Boundary(Arc::clone(&policy.name))),
        None => Vec::new(),
    };
    if denials.iter().any(Vec::is_empty) {
        return Vec::new();
    }

    // A statement of the caller is named only if the permission needs it.
    let none = &[Candidate::of_statement(None, NameEpoch::FIRST, Permission::default())][..];
    let stages = [(none, none), (none, &of_boundary), (&of_identity, none), (&of_identity, &of_boundary)];
    let mut permissions = Vec::new();
    for admitting in &of_key {
        let mut results =
            stages.iter().map(|(identity, boundary)| admitting.combined(request, key, identity, boundary));
        permissions.extend(results.find(|allowed| !allowed.is_empty()).unwrap_or_default());
    }

    for Permission { conditions, .. } in &mut permissions {
        conditions.extend(denials.iter().map(|open| format!("not ({})", open.join(" and "))));
        conditions.sort();
        conditions.dedup();
    }
    permissions
}

/// Returns the Allow statements that may apply. Adds the open conditions of each Deny that may apply to `denials`.
fn allows<'a>(
    request: &AccessRequest<'_>,
    key_arn: &str,
    document: &PolicyDocument,
    source: &PolicySource,
    denials: &mut Vec<Vec<String>>,
) -> Vec<Candidate<'a>> {
    let mut candidates = Vec::new();
    for (index, statement) in document.statements.iter().enumerate() {
        let Some((settled, conditions)) = statement.without_open_conditions(request.context) else { continue };
        if settled.applies(request, Some(key_arn), document.names).is_none() {
            continue;
        }

        if settled.effect == Effect::Deny {
            denials.push(conditions);
        } else {
            let place = StatementRef { source: source.clone(), index, sid: settled.sid.clone() };
            let permission = Permission { allowed_by: vec![place.to_string()], conditions };
            candidates.push(Candidate::of_statement(Some(settled), document.names, permission));
        }
    }
    candidates
}

impl<'a> Candidate<'a> {
    fn of_statement(statement: Option<Statement>, names: NameEpoch, permission: Permission) -> Self {
        let document = PolicyDocument { statements: Vec::from_iter(statement), warnings: Vec::new(), names };
        Self { policy: NamedPolicy { name: Arc::default(), document: Arc::new(document) }, grant: None, permission }
    }

    fn of_grant(id: GrantId, terms: &GrantTerms<'a>, action: Action) -> Option<Self> {
        if !terms.operations.contains(&action.grant_operation()?) {
            return None;
        }

        let GrantConstraints { encryption_context_equals, encryption_context_subset, source_arn } = terms.constraints;
        let mut conditions = Vec::from_iter(source_arn.map(|arn| format!("source {arn}")));
        if action != Action::DescribeKey {
            conditions.extend(encryption_context_equals.map(|pairs| format!("context equals {pairs:?}")));
            conditions.extend(encryption_context_subset.map(|pairs| format!("context includes {pairs:?}")));
        }
        if action == Action::CreateGrant {
            conditions.push("the new grant is no wider than this one".to_owned());
        }

        let permission = Permission { allowed_by: vec![format!("grant {id}")], conditions };
        let grant = Some((id, GrantTerms { constraints: GrantConstraints::default(), ..*terms }));
        Some(Self { grant, ..Self::of_statement(None, terms.names, permission) })
    }

    /// Returns the allowed combinations of this statement or grant of the key with the caller's statements.
    fn combined(
        &self,
        request: &AccessRequest<'_>,
        key: &KeyResource<'_>,
        of_identity: &[Self],
        of_boundary: &[Self],
    ) -> Vec<Permission> {
        let key = KeyResource { policy: &self.policy.document, ..*key };
        // A grant permits CreateGrant only for a known new grant, such as one with its own terms.
        let context = self.grant.as_ref().map_or(*request.context, |(_, terms)| request.context.new_grant(terms));

        let mut permissions = Vec::new();
        for identity in of_identity {
            for boundary in of_boundary {
                let policies = CallerPolicies {
                    identity: std::slice::from_ref(&identity.policy),
                    boundary: request.policies.boundary.and(Some(&boundary.policy)),
                    session: &[],
                };
                if decide_on_key(&AccessRequest { context: &context, policies }, &key, self.grant).is_allowed() {
                    let parts = [self, identity, boundary].map(|part| &part.permission);
                    permissions.push(Permission {
                        allowed_by: parts.iter().flat_map(|part| part.allowed_by.clone()).collect(),
                        conditions: parts.iter().flat_map(|part| part.conditions.clone()).collect(),
                    });
                }
            }
        }
        permissions
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_requests::ada;
    use crate::{DocumentKind, Pairs, RequestContext};
    use serde_json::{Value, json};
    use std::collections::BTreeMap;

    fn statement(effect: &str, principal: Option<&str>, condition: Value) -> Value {
        let mut statement =
            json!({ "Effect": effect, "Action": "kms:Decrypt", "Resource": "*", "Condition": condition });
        if let Some(principal) = principal {
            statement["Principal"] = json!({ "AWS": principal });
        }
        statement
    }

    fn policy(kind: DocumentKind, statements: &[Value]) -> NamedPolicy {
        let document =
            PolicyDocument::parse(&json!({ "Version": "2012-10-17", "Statement": statements }).to_string(), kind)
                .unwrap();
        NamedPolicy { name: "own".into(), document: Arc::new(document) }
    }

    fn of_ada(statements: &[Value], policies: CallerPolicies<'_>) -> Vec<Permission> {
        let context = RequestContext::new(Action::Decrypt, ada()).requested_region("eu-west-1");
        let document = policy(DocumentKind::Key, statements).document;
        let arn = "arn:aws:kms:eu-west-1:111122223333:key/k";
        let key = KeyResource { arn, account: &ada().account, policy: &document };
        permissions_on_key(&AccessRequest { context: &context, policies }, &key, &[])
    }

    #[test]
    fn the_statement_of_the_account_needs_an_identity_policy_within_the_boundary() {
        let key = [statement("Allow", Some("111122223333"), json!({}))];
        let in_region = |region| {
            let condition = json!({ "StringEquals": { "aws:RequestedRegion": region } });
            policy(DocumentKind::Identity, &[statement("Allow", None, condition)])
        };
        let policies = CallerPolicies { identity: &[in_region("eu-west-1")], ..CallerPolicies::default() };

        let allowed_by = vec!["key policy, statement 0".to_owned(), "identity policy own, statement 0".to_owned()];
        assert_eq!(of_ada(&key, policies), [Permission { allowed_by, conditions: Vec::new() }]);
        assert_eq!(of_ada(&key, CallerPolicies::default()), []);
        assert_eq!(of_ada(&key, CallerPolicies { boundary: Some(&in_region("us-east-1")), ..policies }), []);
    }

    #[test]
    fn an_open_condition_shows_the_tag_of_the_key_and_fails_without_it() {
        let condition = json!({ "StringEquals": { "kms:EncryptionContext:team": "${aws:ResourceTag/team}" } });
        let reverse = json!({ "StringEquals": { "aws:ResourceTag/team": "${kms:EncryptionContext:team}" } });
        for condition in [condition, reverse] {
            let own = [policy(DocumentKind::Identity, &[statement("Allow", None, condition)])];
            let policies = CallerPolicies { identity: &own, ..CallerPolicies::default() };
            let document = policy(DocumentKind::Key, &[statement("Allow", Some("111122223333"), json!({}))]).document;
            let arn = "arn:aws:kms:eu-west-1:111122223333:key/k";
            let key = KeyResource { arn, account: &ada().account, policy: &document };
            let with_tag = |name: &str| {
                let tags = BTreeMap::from([(name.to_owned(), "risk".to_owned())]);
                let context = RequestContext::new(Action::Decrypt, ada()).resource_tags(Pairs::of_map(&tags));
                permissions_on_key(&AccessRequest { context: &context, policies }, &key, &[])
            };

            assert!(with_tag("team")[0].conditions[0].ends_with(r#", where aws:resourcetag/team is "risk""#));
            assert_eq!(with_tag("other"), []);
        }
    }

    #[test]
    fn a_deny_removes_the_permission_or_becomes_a_condition() {
        let allow = statement("Allow", Some(ada().arn), json!({ "IpAddress": { "aws:SourceIp": "10.0.0.0/8" } }));
        let with_deny =
            |condition| of_ada(&[allow.clone(), statement("Deny", Some("*"), condition)], CallerPolicies::default());

        let found = with_deny(json!({ "Bool": { "aws:SecureTransport": "false" } }));
        assert_eq!(found[0].conditions, ["aws:sourceip IpAddress 10.0.0.0/8", "not (aws:securetransport Bool false)"]);
        assert_eq!(with_deny(json!({ "StringEquals": { "aws:username": "ada" } })), []);
        assert_eq!(with_deny(json!({ "StringEquals": { "aws:username": "bob" } }))[0].conditions.len(), 1);
    }
}
