//! Statements with global condition keys that this version does not know.

use super::*;
use crate::decision::{CallerPolicies, NamedPolicy, decide_on_account};
use crate::document::PolicyDocument;
use crate::request::RequestContext;
use crate::test_requests::ada;

/// Each operator with a value; every one of them holds for some request without the key, or for one with it.
const CONDITIONS: [(&str, &str); 17] = [
    ("StringEquals", r#""x""#),
    ("StringNotEquals", r#""x""#),
    ("StringLikeIfExists", r#""x*""#),
    ("StringNotLikeIfExists", r#""x*""#),
    ("StringNotEqualsIgnoreCase", r#""x""#),
    ("NumericLessThan", "7"),
    ("NumericNotEquals", "7"),
    ("DateLessThanIfExists", r#""2026-11-22""#),
    ("Bool", "true"),
    ("BoolIfExists", "false"),
    ("NotIpAddress", r#""10.0.0.0/8""#),
    ("ArnNotLike", r#""arn:aws:iam::*:user/x""#),
    ("Null", "true"),
    ("Null", "false"),
    ("ForAllValues:StringEquals", r#"["x"]"#),
    ("ForAllValues:StringNotEqualsIfExists", r#"["x"]"#),
    ("ForAnyValue:StringNotEqualsIfExists", r#"["x"]"#),
];

fn parse(statement: &str) -> Result<PolicyDocument, PolicyError> {
    let text = format!(r#"{{"Version":"2012-10-17","Statement":[{statement}]}}"#);
    PolicyDocument::parse(&text, DocumentKind::Identity)
}

fn lists_keys(document: PolicyDocument) -> bool {
    let identity = [NamedPolicy { name: "p".into(), document: Arc::new(document) }];
    let policies = CallerPolicies { identity: &identity, ..CallerPolicies::default() };
    let context = RequestContext::new(Action::ListKeys, ada());
    decide_on_account(&AccessRequest { context: &context, policies }, None).is_allowed()
}

#[test]
fn an_unknown_global_key_never_allows_and_is_refused_in_a_deny() {
    let with = |effect: &str, condition: &str| {
        format!(r#"{{"Effect":"{effect}","Action":"kms:ListKeys","Resource":"*","Condition":{{{condition}}}}}"#)
    };
    let warning = "statement 0: the condition key aws:Tomorrow is not known here, so the statement allows nothing";
    let variables = [
        r#""StringNotEquals":{"aws:username":"${aws:Tomorrow}"}"#,
        r#""StringLike":{"aws:username":["ada","${aws:Tomorrow, 'ada'}"]}"#,
    ];
    let of_keys = CONDITIONS.iter().map(|(operator, value)| format!(r#""{operator}":{{"aws:Tomorrow":{value}}}"#));
    for condition in of_keys.chain(variables.map(str::to_owned)) {
        let document = parse(&with("Allow", &condition)).unwrap();
        assert_eq!(document.warnings().iter().map(ToString::to_string).collect::<Vec<_>>(), [warning], "{condition}");
        assert!(!lists_keys(document), "{condition}");
        let refused = Err(PolicyError::ConditionKey("aws:Tomorrow".into()));
        assert_eq!(parse(&with("Deny", &condition)), refused, "{condition}");
        // The same conditions hold for a known key that is absent or present, so the result above is due to the unknown
        // key.
        let known = condition.replace("aws:Tomorrow", "aws:PrincipalOrgID");
        parse(&with("Deny", &known)).unwrap();
    }
    assert!(lists_keys(parse(&with("Allow", r#""Null":{"aws:PrincipalOrgID":"true"}"#)).unwrap()));
}

#[test]
fn an_unknown_global_key_in_a_resource_allows_nothing() {
    for element in [
        r#""Resource":"arn:aws:kms:*:*:key/${aws:Tomorrow}""#,
        r#""NotResource":"arn:aws:kms:*:*:key/${aws:Tomorrow}""#,
    ] {
        let document = parse(&format!(r#"{{"Effect":"Allow","Action":"kms:*",{element}}}"#)).unwrap();
        assert_eq!(document.warnings().len(), 1, "{element}");
        assert!(!lists_keys(document), "{element}");
        parse(&format!(r#"{{"Effect":"Deny","Action":"kms:*",{element}}}"#)).unwrap_err();
    }
}

#[test]
fn a_guard_with_a_claim_that_sessions_lack_is_refused_but_a_stored_one_keeps_its_effect() {
    let text = |effect: &str, action: &str, condition: &str| {
        let statement =
            format!(r#"{{"Effect":"{effect}","Action":"{action}","Resource":"*","Condition":{{{condition}}}}}"#);
        format!(r#"{{"Version":"2012-10-17","Statement":{statement}}}"#)
    };
    let new = |text: &str| PolicyDocument::parse(text, DocumentKind::Identity);
    let refused = Some(PolicyError::UnsuppliedClaim("ci.example.com:actor".into()));
    for (operator, value) in CONDITIONS {
        let condition = format!(r#""{operator}":{{"ci.example.com:actor":{value}}}"#);
        assert_eq!(new(&text("Deny", "kms:*", &condition)).err(), refused, "{condition}");
        assert_eq!(new(&text("Deny", "s3:*", &condition)).unwrap().warnings(), [], "{condition}");
        // An Allow is a guard if it applies without the key.
        let allow = text("Allow", "kms:*", &condition);
        let stored = PolicyDocument::parse_stored(&allow, DocumentKind::Identity).unwrap();
        assert_eq!(stored.warnings().len(), 1, "{condition}");
        assert_eq!(new(&allow).err(), refused.clone().filter(|_| lists_keys(stored)), "{condition}");
    }
}
