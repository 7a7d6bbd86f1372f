//! The form of policy documents.

use super::*;
use kms_types::AccountId;
use std::assert_matches;

fn parse(text: &str) -> Result<PolicyDocument, PolicyError> {
    PolicyDocument::parse(text, DocumentKind::Key)
}

#[test]
fn default_policy_is_a_policy() {
    let account = AccountId::parse("111122223333").unwrap();
    parse(&crate::default_key_policy(Partition::Aws, &account)).unwrap();
}

#[test]
fn documents_without_form_are_refused() {
    let statement = |members: &str| format!(r#"{{"Statement":[{{{members}}}]}}"#);
    let complete = r#""Effect":"Allow","Principal":"*","Action":"kms:*","Resource":"*""#;
    let with = |more: &str| statement(&format!("{complete},{more}"));
    let principal =
        |text: &str| statement(&format!(r#""Effect":"Allow","Action":"kms:*","Resource":"*","Principal":{text}"#));
    let action = |text: &str| statement(&format!(r#""Effect":"Allow","Principal":"*","Resource":"*","Action":{text}"#));
    let deny =
        |text: &str| statement(&format!(r#""Effect":"Deny","Principal":"*","Action":"kms:*","Resource":{text}"#));
    let cases = [
        ("[]".to_owned(), PolicyError::NotAnObject),
        ("{}".to_owned(), PolicyError::NoStatement),
        (r#"{"Statement":[]}"#.to_owned(), PolicyError::NoStatement),
        (r#"{"Version":"1999-01-01","Statement":[]}"#.to_owned(), PolicyError::Version),
        (r#"{"Statement":[],"Extra":1}"#.to_owned(), PolicyError::UnknownElement("Extra".into())),
        (r#"{"Sid":"x","Effect":"Allow"}"#.to_owned(), PolicyError::NoStatement),
        (statement(""), PolicyError::Effect),
        (statement(r#""Effect":"Maybe""#), PolicyError::Effect),
        (statement(r#""Effect":"Allow","Action":"kms:*","Resource":"*""#), PolicyError::NoPrincipal),
        (statement(r#""Effect":"Allow","Principal":"*","Resource":"*""#), PolicyError::NoAction),
        (statement(r#""Effect":"Deny","Principal":"*","Action":"kms:*""#), PolicyError::NoResource),
        (with(r#""NotAction":"kms:Encrypt""#), PolicyError::InvalidElement("Action")),
        (with(r#""Conditions":{}"#), PolicyError::UnknownElement("Conditions".into())),
        (with(r#""Condition":{"StringMatches":{"a":"b"}}"#), PolicyError::ConditionOperator("StringMatches".into())),
        (
            with(r#""Condition":{"IpAddress":{"aws:SourceIp":"10.0.0.0/33"}}"#),
            PolicyError::ConditionValue("10.0.0.0/33".into()),
        ),
        (
            with(r#""Condition":{"ForAllValues:StringEquals":{"kms:EncryptionContext:a":"b"}}"#),
            PolicyError::OverlyPermissiveContext,
        ),
        (
            with(r#""Condition":{"ForAllValues:StringEquals":{"AWS:RequestTag/a":"b"}}"#),
            PolicyError::OverlyPermissiveTag,
        ),
        (
            with(r#""Condition":{"StringEquals":{"aws:ResourceTag/a":"b"}}"#),
            PolicyError::IdentityConditionKey("aws:ResourceTag/a".into()),
        ),
        (
            with(r#""Condition":{"ForAnyValue:StringLike":{"kms:ResourceAliases":"alias/a"}}"#),
            PolicyError::IdentityConditionKey("kms:ResourceAliases".into()),
        ),
        (with(r#""Condition":{"StringLike":{"aws:UserAgent":"${aws:username}"}}"#), PolicyError::VariableVersion),
        (with(r#""Sid":7"#), PolicyError::InvalidElement("Sid")),
        (with(r#""sid":"x""#), PolicyError::UnknownElement("sid".into())),
        (action("7"), PolicyError::InvalidElement("Action")),
        (action("[]"), PolicyError::InvalidElement("Action")),
        (action(r#""Decrypt""#), PolicyError::NoVendor),
        (action(r#""kms:""#), PolicyError::NoVendor),
        (action(r#""kms:De crypt""#), PolicyError::NoVendor),
        (action(r#""kms:${aws:username}""#), PolicyError::NoVendor),
        (deny(r#""arn:aws:s3:::bucket/*""#), PolicyError::InvalidElement("Resource")),
        (deny(r#"["*x","*"]"#), PolicyError::InvalidElement("Resource")),
        (deny(r#""arn:aws:kms:us-east-1:111122223333:alias/a""#), PolicyError::InvalidElement("Resource")),
        (deny("[]"), PolicyError::InvalidElement("Resource")),
        (deny(r#""arn:aws:*:*:*:key/*""#), PolicyError::ResourceService),
        (
            deny(r#""arn:aws:kms:*:*:key/*","Condition":{"Bool":{"aws:Tomorrow":"true"}}"#),
            PolicyError::ConditionKey("aws:Tomorrow".into()),
        ),
        (principal("{}"), PolicyError::NoPrincipal),
        (principal(r#""ada""#), PolicyError::InvalidPrincipal),
        (principal(r#"{"AWS":"ada"}"#), PolicyError::InvalidPrincipal),
        (principal(r#"{"Group":"x"}"#), PolicyError::InvalidPrincipal),
        (principal("null"), PolicyError::NoPrincipal),
        (principal("[]"), PolicyError::InvalidPrincipal),
        (principal(r#"["*"]"#), PolicyError::InvalidPrincipal),
        (principal(r#"{"AWS":[]}"#), PolicyError::NoPrincipal),
        (principal(r#"{"AWS":null}"#), PolicyError::InvalidPrincipal),
        (principal(r#"{"AWS":[["*"]]}"#), PolicyError::InvalidPrincipal),
        (principal(r#"{"Service":"*"}"#), PolicyError::InvalidPrincipal),
        (principal(r#"{"AWS":"AIDAEXAMPLEEXAMPLE000"}"#), PolicyError::InvalidPrincipal),
        (principal(r#"{"AWS":"11112222333"}"#), PolicyError::InvalidPrincipal),
        (principal(r#"{"AWS":"arn:aws:iam::111122223333:root/x"}"#), PolicyError::InvalidArn),
        (principal(r#"{"AWS":"arn:aws:iam::111122223333:user/"}"#), PolicyError::InvalidArn),
        (principal(r#"{"AWS":"arn:aws:iam::111122223333:user//ada"}"#), PolicyError::InvalidArn),
        (principal(r#"{"AWS":"arn:aws:sts::111122223333:assumed-role/Builder"}"#), PolicyError::InvalidArn),
        (principal(r#"{"AWS":"arn:azure:iam::111122223333:user/ada"}"#), PolicyError::InvalidArn),
        (principal(r#"{"AWS":"arn:aws:iam::111122223333:group/x"}"#), PolicyError::InvalidArn),
        (principal(r#"{"AWS":"arn:aws:iam::111122223333:user/*"}"#), PolicyError::InvalidArn),
        (principal(r#"{"AWS":"arn:aws:iam::1:user/ada"}"#), PolicyError::InvalidArn),
    ];
    for (text, error) in cases {
        assert_eq!(parse(&text).err(), Some(error), "{text}");
    }
}

#[test]
fn a_document_is_of_the_partition_that_its_principals_are_of() {
    let names = [
        (r#""*""#, true, true),
        (r#"{"AWS":["111122223333","*"],"Service":"sns.amazonaws.com"}"#, true, true),
        (r#"{"AWS":"arn:aws:iam::111122223333:root"}"#, true, false),
        (r#"{"AWS":["444455556666","arn:aws-us-gov:iam::111122223333:root"]}"#, false, true),
        (r#"{"AWS":"arn:aws-us-gov:sts::111122223333:assumed-role/Builder/ci"}"#, false, true),
        (r#"{"AWS":["arn:aws:iam::111122223333:user/ada","arn:aws-us-gov:iam::111122223333:user/ada"]}"#, false, false),
        (r#"{"Federated":"arn:aws-us-gov:iam::111122223333:oidc-provider/example.com"}"#, false, true),
        (r#"{"Federated":"accounts.google.com"}"#, true, true),
    ];
    for (named, is_plain, is_gov) in names {
        for element in ["Principal", "NotPrincipal"] {
            let text =
                format!(r#"{{"Statement":{{"Effect":"Allow","Action":"kms:*","Resource":"*","{element}":{named}}}}}"#);
            let document = parse(&text).unwrap();
            assert_eq!(
                (document.is_of(Partition::Aws), document.is_of(Partition::UsGov)),
                (is_plain, is_gov),
                "{text}"
            );
        }
    }
}

#[test]
fn each_kind_of_document_has_its_own_elements() {
    let identity = r#"{"Version":"2012-10-17","Statement":{"Effect":"Allow","Action":"kms:*","Resource":"*"}}"#;
    let trust = r#"{"Version":"2012-10-17","Statement":{"Effect":"Allow","Action":"sts:AssumeRole",
        "Principal":{"AWS":"111122223333"}}}"#;
    PolicyDocument::parse(identity, DocumentKind::Identity).unwrap();
    assert_eq!(PolicyDocument::parse(identity, DocumentKind::Key), Err(PolicyError::NoPrincipal));
    PolicyDocument::parse(trust, DocumentKind::Trust).unwrap();
    PolicyDocument::parse(trust, DocumentKind::Identity).unwrap_err();
    assert_eq!(PolicyDocument::parse(trust, DocumentKind::Key), Err(PolicyError::NoResource));
    let alias_tag =
        identity.replace(r#""Resource""#, r#""Condition":{"StringEquals":{"aws:ResourceTag/a":"b"}},"Resource""#);
    PolicyDocument::parse(&alias_tag, DocumentKind::Identity).unwrap();
    let spaced = identity.replace(r#""Effect""#, r#""Sid":"a b","Effect""#);
    assert_eq!(PolicyDocument::parse(&spaced, DocumentKind::Identity), Err(PolicyError::InvalidElement("Sid")));
}

#[test]
fn size_is_bounded() {
    let refusal = |text: String| parse(&text).unwrap_err().to_string();
    assert!(refusal(" ".repeat(DOCUMENT_BYTES_MAX + 1)).ends_with("it has 262145 bytes, and the limit is 262144."));
    assert!(
        refusal("?".repeat(QUESTION_MARKS_MAX + 1)).ends_with("it has 1001 question marks, and the limit is 1000.")
    );
    assert_matches!(parse(&"?".repeat(QUESTION_MARKS_MAX)), Err(PolicyError::NotJson(_)));
    assert_matches!(parse(&"[".repeat(10_000)), Err(PolicyError::NotJson(_)));
}

#[test]
fn syntax_errors_name_line_and_column() {
    let complete = "{\"Statement\": [\n  {\"Effect\": \"Allow\",\r\n   \"Principal\": \"*\", \"Action\": \"kms:*\", \"Resource\": \"*\"}\n]}";
    parse(complete).unwrap();
    for (text, place) in [
        (String::new(), "line 1 column 0"),
        ("Version: 1".to_owned(), "line 1 column 1"),
        (complete.replace("\"Allow\",", "\"Allow\""), "line 3 column 4"),
        (complete.replace("\"Action\"", "\"Principal\""), "line 3 column 41"),
        (complete.replace("]}", "],}"), "line 4 column 3"),
    ] {
        let error = parse(&text).unwrap_err().to_string();
        assert!(error.starts_with("Policy document is not valid JSON: ") && error.contains(place), "{text}: {error}");
    }
}

#[test]
fn byte_order_marks_and_line_ends_of_windows_make_no_difference() {
    let plain =
        "{\"Statement\":\n{\"Effect\":\"Allow\",\"Principal\":\"*\",\"Action\":\"kms:*\",\"Resource\":\"*\"}}\n";
    let saved = format!("\u{feff}{}", plain.replace('\n', "\r\n"));
    assert_eq!(parse(&saved).unwrap(), parse(plain).unwrap());
    assert_eq!(PolicyDocument::text_to_store(&saved), plain.replace('\n', "\r\n"));
    assert_eq!(PolicyDocument::text_to_store(plain), plain);
}

fn identity(statements: &str) -> String {
    format!(r#"{{"Version":"2012-10-17","Statement":[{statements}]}}"#)
}

/// Terraform wrote an empty `Sid` into every statement until 2023.
#[test]
fn empty_sids_are_no_sids() {
    let with_sid = |sid: &str| {
        let statement = format!(r#"{{"Sid":"{sid}","Effect":"Allow","Action":"kms:Decrypt","Resource":"*"}}"#);
        PolicyDocument::parse(&identity(&[statement.as_str(), &statement].join(",")), DocumentKind::Identity)
    };
    assert_eq!(with_sid("").unwrap().statements.first().unwrap().sid, None);
    assert_eq!(with_sid("Read"), Err(PolicyError::DuplicateSid));
}

#[test]
fn new_documents_name_vendors_and_unique_sids_as_iam_requires() {
    let variable = |text: &str| Some(PolicyError::ResourceVariable(text.to_owned()));
    let cases = [
        ("*", None),
        ("arn:aws:kms:*", None),
        ("arn:*:kms:*:*:key/*", None),
        ("arn:aws:kms:*:*:key/${aws:username}", None),
        ("arn:aws:kms:*:*:key:${aws:username}", None),
        ("arn:aws:*:*:*:key/*", Some(PolicyError::ResourceService)),
        ("arn:aws:k?s:*:*:key/*", Some(PolicyError::ResourceService)),
        ("arn:aws::*:*:key/*", Some(PolicyError::ResourceService)),
        ("arn:aws:*", Some(PolicyError::ResourceService)),
        ("arn:*", Some(PolicyError::ResourceService)),
        ("arn:${aws:username}:kms:*:*:key/*", variable("arn:${aws:username}:kms:*:*:key/*")),
        ("arn:aws:${aws:username}:*:*:key/*", variable("arn:aws:${aws:username}:*:*:key/*")),
        ("arn:aws:kms:${aws:RequestedRegion}:*:key/*", variable("arn:aws:kms:${aws:RequestedRegion}:*:key/*")),
        ("arn:aws:kms:*:${aws:PrincipalAccount}:key/*", variable("arn:aws:kms:*:${aws:PrincipalAccount}:key/*")),
        ("arn:aws:kms:*:1${aws:userid, 'a:b'}:key/*", variable("arn:aws:kms:*:1${aws:userid, 'a:b'}:key/*")),
    ];
    for element in ["Resource", "NotResource"] {
        for (text, refused) in &cases {
            let document = identity(&format!(r#"{{"Effect":"Allow","Action":"kms:*","{element}":["{text}"]}}"#));
            let new = PolicyDocument::parse(&document, DocumentKind::Identity);
            assert_eq!(new.as_ref().err(), refused.as_ref(), "{element} {text}");
            // What is stored keeps its effect.
            let stored = PolicyDocument::stored(&document, DocumentKind::Identity);
            let warnings: Vec<String> = stored.warnings().iter().map(ToString::to_string).collect();
            match refused {
                None => assert_eq!(new, Ok(stored), "{element} {text}"),
                Some(error) => {
                    assert_eq!(warnings, [format!("statement 0: new documents with this are refused: {error}")]);
                    assert_ne!(stored.statements, [Statement::deny_all("The policy cannot be read")]);
                }
            }
        }
    }
}

#[test]
fn a_stored_document_that_cannot_be_read_denies_everything_and_says_why() {
    for (text, reason) in
        [("{", "line 1 column 1"), (&identity(r#"{"Effect":"Deny"}"#), "Missing required field Action")]
    {
        let stored = PolicyDocument::stored(text, DocumentKind::Identity);
        assert_eq!(stored.statements, [Statement::deny_all("The policy cannot be read")]);
        let warnings: Vec<String> = stored.warnings().iter().map(ToString::to_string).collect();
        assert_matches!(&warnings[..], [one] if one.contains("denies everything") && one.contains(reason),
            "{warnings:?}");
    }
}

#[test]
fn misspelt_actions_cause_warnings() {
    let cases = [
        ("kms:Encript", Some("no action is called kms:Encript; the nearest is kms:Encrypt")),
        ("KMS:decript*", Some("no action is called KMS:decript*; the nearest is kms:Decrypt")),
        ("kms:ReEncrypt", Some("no action is called kms:ReEncrypt; the nearest is kms:ReEncryptTo")),
        ("kms:GenerateDatakeyWithoutPlainText1", Some("the nearest is kms:GenerateDataKeyWithoutPlaintext")),
        ("kms:MakeCoffee", Some("no action is called kms:MakeCoffee")),
        ("sts:AssumRole", Some("no action is called sts:AssumRole; the nearest is sts:AssumeRole")),
        ("sts:AssumeRoleWithSAML", None),
        ("sts:GetSession*", None),
        ("kms:ReEncrypt*", None),
        ("kms:*", None),
        ("*", None),
        ("s3:GetObjekt", None),
    ];
    for (element, effect) in [("Action", "Allow"), ("Action", "Deny"), ("NotAction", "Deny")] {
        for (action, expected) in cases {
            let statement = format!(r#"{{"Effect":"{effect}","{element}":["{action}"],"Resource":"*","Sid":"Mine"}}"#);
            let document = PolicyDocument::parse(&identity(&statement), DocumentKind::Identity).unwrap();
            let warnings: Vec<String> = document.warnings().iter().map(ToString::to_string).collect();
            match expected {
                None => assert!(warnings.is_empty(), "{warnings:?}"),
                Some(text) => {
                    let is_expected = |one: &String| one.starts_with("statement 0 (Mine): ") && one.ends_with(text);
                    assert!(warnings.len() == 1 && warnings.iter().all(is_expected), "{action}: {warnings:?}");
                }
            }
        }
    }
}

#[test]
fn warnings_are_bounded() {
    let actions: Vec<String> = (0..5_000).map(|number| format!(r#""kms:Encript{number}""#)).collect();
    let statement = format!(r#"{{"Effect":"Allow","Action":[{}],"Resource":"*"}}"#, actions.join(","));
    let document = PolicyDocument::parse(&identity(&statement), DocumentKind::Identity).unwrap();
    assert_eq!(document.warnings().len(), 20);
}

#[test]
fn principals_can_be_listed() {
    let document = r#"{"Statement":[{"Effect":"Deny","Action":"kms:*","Resource":"*","NotPrincipal":{"AWS":[
        "111122223333","arn:aws:iam::111122223333:role/path/Builder"],"Service":"s3.amazonaws.com"}}]}"#;
    let document = parse(document).unwrap();
    assert_eq!(document.principal_arns().collect::<Vec<_>>(), ["arn:aws:iam::111122223333:role/path/Builder"]);
}

#[test]
fn one_statement_may_stand_without_a_list_and_texts_may_be_escaped() {
    let escaped = r#" {"Version":"2012-10-17","Id":"x","Statement":{"\u0045ffect":"Allow","Principal":{"AWS":"*"},
        "Action":"kms:\u0044ecrypt","Resource":"*","Condition":{}}} "#;
    let plain = r#"{"Statement":[{"Effect":"Allow","Principal":"*","Action":["KMS:decrypt"],"Resource":["*"]}]}"#;
    assert_eq!(parse(escaped).unwrap(), parse(plain).unwrap());
}
