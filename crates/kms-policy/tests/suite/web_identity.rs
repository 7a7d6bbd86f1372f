//! Trust policies and callers with the token of an identity provider (IAM User Guide, "Create a role for OpenID Connect
//! federation").

use kms_policy::{
    AccessRequest, Action, CallerPolicies, DocumentKind, Facts, PolicyDocument, Principal, PrincipalKind,
    RequestContext, decide_on_role,
};
use kms_types::AccountId;

const PROVIDER: &str = "arn:aws:iam::111122223333:oidc-provider/ci.example.com/group";
const ROLE: &str = "arn:aws:iam::111122223333:role/deploy";

/// Returns whether a role with these statements in its trust policy admits a job with a token of the provider.
fn is_trusted(statements: &str) -> bool {
    let account = AccountId::parse("111122223333").unwrap();
    let text = format!(r#"{{"Version":"2012-10-17","Statement":[{statements}]}}"#);
    let trust = PolicyDocument::parse(&text, DocumentKind::Trust).unwrap();
    let facts = Facts::default()
        .with("ci.example.com/group:sub", ["repo:shop:main"])
        .with("ci.example.com/group:aud", ["sts.amazonaws.com"])
        .with("ci.example.com/group:amr", ["job", "protected"]);
    let principal = Principal {
        arn: PROVIDER,
        account,
        kind: PrincipalKind::Federated,
        named_since: Default::default(),
        former_names: &[],
    };
    let context = RequestContext::new(Action::AssumeRoleWithWebIdentity, principal).other(&facts);
    let request = AccessRequest { context: &context, policies: CallerPolicies::default() };
    decide_on_role(&request, ROLE, &account, &trust).is_allowed()
}

fn statement(effect: &str, principal: &str, more: &str) -> String {
    format!(r#"{{"Effect":"{effect}",{principal},"Action":"sts:AssumeRoleWithWebIdentity"{more}}}"#)
}

fn trusting(more: &str) -> String {
    statement("Allow", &format!(r#""Principal":{{"Federated":"{PROVIDER}"}}"#), more)
}

#[test]
fn only_a_statement_that_names_the_provider_trusts_its_tokens() {
    assert!(is_trusted(&trusting("")));
    for principal in [
        r#""Principal":"*""#,
        r#""Principal":{"AWS":"*"}"#,
        r#""Principal":{"AWS":"111122223333"}"#,
        r#""Principal":{"Federated":"arn:aws:iam::111122223333:oidc-provider/ci.example.com"}"#,
        r#""Principal":{"Federated":"arn:aws:iam::444455556666:oidc-provider/ci.example.com/group"}"#,
        r#""NotPrincipal":{"AWS":"arn:aws:iam::111122223333:user/ada"}"#,
    ] {
        assert!(!is_trusted(&statement("Allow", principal, "")), "{principal}");
    }
    let assume_role = trusting("").replace("WithWebIdentity", "");
    assert!(!is_trusted(&assume_role), "another action");
    assert!(is_trusted(&trusting("").replace("sts:AssumeRoleWithWebIdentity", "sts:*")));
}

#[test]
fn a_deny_for_everybody_or_for_the_provider_counts() {
    let provider = format!(r#""Principal":{{"Federated":"{PROVIDER}"}}"#);
    let others = provider.replace("Principal", "NotPrincipal");
    for (principal, expected) in [
        (provider.as_str(), false),
        (r#""Principal":"*""#, false),
        (others.as_str(), true),
        (r#""NotPrincipal":{"AWS":"111122223333"}"#, false),
        (r#""Principal":{"AWS":"arn:aws:iam::111122223333:user/ada"}"#, true),
    ] {
        let statements = format!("{},{}", trusting(""), statement("Deny", principal, ""));
        assert_eq!(is_trusted(&statements), expected, "{principal}");
    }
}

#[test]
fn conditions_ask_for_subject_audience_and_methods() {
    for (operator, key, value, expected) in [
        ("StringEquals", "ci.example.com/group:sub", "repo:shop:main", true),
        ("StringLike", "CI.example.com/group:SUB", "repo:shop:*", true),
        ("StringEquals", "ci.example.com/group:sub", "repo:other:main", false),
        ("StringEquals", "ci.example.com/group:aud", "sts.amazonaws.com", true),
        ("StringEquals", "ci.example.com:sub", "repo:shop:main", false),
        ("ForAnyValue:StringEquals", "ci.example.com/group:amr", "protected", true),
        ("ForAnyValue:StringEquals", "ci.example.com/group:amr", "pwd", false),
        ("StringEquals", "aws:PrincipalAccount", "111122223333", false),
    ] {
        let condition = format!(r#","Condition":{{"{operator}":{{"{key}":"{value}"}}}}"#);
        assert_eq!(is_trusted(&trusting(&condition)), expected, "{condition}");
    }
}
