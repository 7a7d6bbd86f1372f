//! The table of condition keys.

use super::*;
use crate::condition_key::ConditionKey;
use std::assert_matches;

const TAGGING_IN_IAM: &str = "iam:CreateInstanceProfile iam:TagInstanceProfile iam:CreatePolicy \
                              iam:CreateRole iam:CreateUser iam:TagPolicy iam:TagRole iam:TagUser";

#[test]
fn table_is_in_the_order_of_the_enum() {
    for (place, (key, name, actions)) in TABLE.iter().enumerate() {
        assert_eq!((*key as usize, key.name(), key.actions()), (place, *name, *actions));
        assert_eq!(NamedKey::find(name), Some(*key));
    }
    let mut elsewhere = AWS_ELSEWHERE.to_vec();
    elsewhere.dedup();
    assert!(elsewhere.is_sorted() && elsewhere.len() == AWS_ELSEWHERE.len());
}

/// The actions that have a key, as the AWS KMS Developer Guide lists them.
#[test]
fn each_key_exists_for_its_actions_only() {
    let data =
        "GenerateDataKey GenerateDataKeyPair GenerateDataKeyPairWithoutPlaintext GenerateDataKeyWithoutPlaintext";
    let symmetric = format!("Decrypt Encrypt {data} ReEncryptFrom ReEncryptTo");
    let aliased = format!(
        "{symmetric} Decapsulate DeriveSharedSecret DescribeKey Encapsulate GenerateMac GetPublicKey Sign Verify VerifyMac"
    );
    let cases = [
        ("kms:BypassPolicyLockoutSafetyCheck", "CreateKey PutKeyPolicy".to_owned()),
        ("kms:DataKeyPairSpec", "GenerateDataKeyPair GenerateDataKeyPairWithoutPlaintext".to_owned()),
        ("kms:EncapsulationAlgorithm", "Decapsulate Encapsulate".to_owned()),
        ("kms:EncryptionAlgorithm", symmetric.clone()),
        ("kms:EncryptionContext:a", format!("{symmetric} CreateGrant RetireGrant")),
        ("kms:EncryptionContextKeys", format!("{symmetric} CreateGrant RetireGrant")),
        ("kms:ExpirationModel", "ImportKeyMaterial".to_owned()),
        ("kms:GrantConstraintSourceArn", "CreateGrant".to_owned()),
        ("kms:GrantConstraintType", "CreateGrant RetireGrant".to_owned()),
        ("kms:GrantIsForAWSResource", "CreateGrant ListGrants RevokeGrant".to_owned()),
        ("kms:GrantOperations", "CreateGrant".to_owned()),
        ("kms:GranteePrincipal", "CreateGrant".to_owned()),
        ("kms:GranteeServicePrincipal", "CreateGrant".to_owned()),
        ("kms:KeyAgreementAlgorithm", "DeriveSharedSecret".to_owned()),
        ("kms:MacAlgorithm", "GenerateMac VerifyMac".to_owned()),
        ("kms:MessageType", "Sign Verify".to_owned()),
        ("kms:PolicyName", "GetKeyPolicy PutKeyPolicy".to_owned()),
        ("kms:PrimaryRegion", "UpdatePrimaryRegion".to_owned()),
        ("kms:ReEncryptOnSameKey", "ReEncryptFrom ReEncryptTo".to_owned()),
        ("kms:ReplicaRegion", "ReplicateKey".to_owned()),
        ("kms:RequestAlias", aliased),
        ("kms:RetiringPrincipal", "CreateGrant".to_owned()),
        ("kms:RetiringServicePrincipal", "CreateGrant".to_owned()),
        ("kms:RotationPeriodInDays", "EnableKeyRotation".to_owned()),
        ("kms:ScheduleKeyDeletionPendingWindowInDays", "ScheduleKeyDeletion".to_owned()),
        ("kms:SigningAlgorithm", "Sign Verify".to_owned()),
        ("kms:TrailingDaysWithoutKeyUsage", "DisableKey ScheduleKeyDeletion".to_owned()),
        ("kms:ValidTo", "ImportKeyMaterial".to_owned()),
        ("kms:WrappingAlgorithm", "GetParametersForImport".to_owned()),
        ("kms:WrappingKeySpec", "GetParametersForImport".to_owned()),
        ("iam:AWSServiceName", "iam:CreateServiceLinkedRole".to_owned()),
        (
            "aws:RequestTag/a",
            format!(
                "CreateKey TagResource sts:AssumeRole sts:AssumeRoleWithWebIdentity sts:TagSession {TAGGING_IN_IAM}"
            ),
        ),
        (
            "aws:TagKeys",
            format!(
                "CreateKey TagResource UntagResource sts:AssumeRole sts:AssumeRoleWithWebIdentity sts:TagSession \
                 {TAGGING_IN_IAM} iam:UntagInstanceProfile iam:UntagPolicy iam:UntagRole iam:UntagUser"
            ),
        ),
    ];
    for (key, actions) in cases {
        let key = ConditionKey::parse(key).unwrap();
        let mut expected: Vec<Action> =
            actions.split(' ').map(|name| Action::kms(name).or_else(|| Action::parse(name)).unwrap()).collect();
        expected.sort_unstable();
        let found: Vec<Action> = Action::all().filter(|action| key.actions().contains(*action)).collect();
        assert_eq!(found, expected, "{key:?}");
    }
}

#[test]
fn keys_of_iam_exist_for_the_actions_of_the_service_authorization_reference() {
    let table = include_str!("../../../../../tests/vectors/policy/iam-condition-keys.txt");
    for action in Action::all().filter(|action| *action != Action::CreateServiceLinkedRole) {
        let mut rows = table.lines().map(|line| line.split_whitespace().collect::<Vec<_>>());
        let row = rows.find(|row| action.as_str().strip_prefix("iam:") == Some(row[0]));
        assert_eq!(row.is_some(), action.is_of_iam_api(), "{action}");
        for key in ["iam:PermissionsBoundary", "iam:PolicyARN", "iam:ResourceTag/x", "iam:PassedToService"] {
            let is_listed = row.as_ref().is_some_and(|row| row.contains(&key));
            let expected = is_listed || (action.is_on_role() && key == "iam:ResourceTag/x");
            assert_eq!(ConditionKey::parse(key).unwrap().actions().contains(action), expected, "{action} {key}");
        }
    }
}

#[test]
fn properties_of_the_key_exist_for_actions_on_a_key() {
    for name in ["kms:KeySpec", "kms:KeyUsage", "kms:KeyOrigin", "kms:MultiRegion", "kms:MultiRegionKeyType"] {
        let actions = ConditionKey::parse(name).unwrap().actions();
        let expected = |action: &Action| action.is_on_key() || *action == Action::CreateKey;
        assert!(Action::all().all(|action| actions.contains(action) == expected(&action)), "{name}");
    }
    let has = |name: &str, action| ConditionKey::parse(name).unwrap().actions().contains(action);
    assert!(has("kms:KeySpec", Action::CreateKey) && has("kms:KeySpec", Action::CreateAlias));
    assert!(!has("kms:KeySpec", Action::ListKeys));
    assert!(has("kms:CallerAccount", Action::DeleteCustomKeyStore) && has("kms:CallerAccount", Action::CreateKey));
    assert!(!has("kms:CallerAccount", Action::ListKeys) && !has("kms:CallerAccount", Action::GenerateRandom));
    assert!(has("kms:ViaService", Action::Decrypt) && !has("kms:ViaService", Action::GenerateRandom));
    assert!(has("kms:ResourceAliases", Action::EnableKey) && !has("kms:ResourceAliases", Action::CreateKey));
    assert!(has("aws:ResourceTag/a", Action::EnableKey) && !has("aws:ResourceTag/a", Action::ListAliases));
    assert!(has("aws:ResourceTag/a", Action::CreateKey));
    assert!(has("aws:ResourceTag/a", Action::AssumeRole) && !has("kms:ResourceAliases", Action::AssumeRole));
    assert!(has("aws:SourceIp", Action::GenerateRandom) && has("aws:ResourceAccount", Action::ListKeys));
}

#[test]
fn aliases_and_tags_of_a_key_are_for_identity_policies() {
    let cases = [
        ("kms:ResourceAliases", true),
        ("aws:ResourceTag/a", true),
        ("kms:RequestAlias", false),
        ("aws:RequestTag/a", false),
        ("aws:TagKeys", false),
        ("aws:PrincipalTag/a", false),
        ("aws:ResourceAccount", false),
    ];
    for (name, expected) in cases {
        assert_eq!(ConditionKey::parse(name).unwrap().is_for_identity_policies(), expected, "{name}");
    }
}

#[test]
fn every_key_is_supplied_or_never_present_or_refused_in_a_guard() {
    let table = include_str!("../../../../../tests/vectors/policy/condition-keys.txt");
    let rows: Vec<_> =
        table.lines().filter(|line| !line.starts_with('#')).filter_map(|it| it.split_once(' ')).collect();
    let known = NamedKey::all().map(|key| key.name().to_owned()).chain(AWS_ELSEWHERE.map(|name| format!("aws:{name}")));
    for name in known {
        assert!(rows.iter().any(|(key, _)| key.eq_ignore_ascii_case(&name)), "{name} is not in the table");
    }
    for (key, fate) in rows {
        let (kind, scope) = match fate.trim() {
            "AssumeRoleWithWebIdentity" => (crate::DocumentKind::Trust, r#""Principal":"*""#),
            _ => (crate::DocumentKind::Identity, r#""Resource":"*""#),
        };
        let condition = format!(r#""Condition":{{"StringEquals":{{"{key}":"x"}}}}"#);
        let text = format!(r#"{{"Statement":{{"Effect":"Deny","Action":"*",{scope},{condition}}}}}"#);
        assert_eq!(crate::PolicyDocument::parse(&text, kind).is_err(), fate.trim() == "refused", "{key}");
    }
}

fn guard(effect: &str, actions: &str, condition: &str) -> Result<crate::PolicyDocument, crate::PolicyError> {
    let statement = format!(r#"{{"Effect":"{effect}","Action":{actions},"Resource":"*","Condition":{{{condition}}}}}"#);
    crate::PolicyDocument::parse(&format!(r#"{{"Statement":{statement}}}"#), crate::DocumentKind::Identity)
}

#[test]
fn a_guard_is_accepted_exactly_for_the_actions_that_can_have_its_key() {
    let table = include_str!("../../../../../tests/vectors/policy/condition-keys.txt");
    let rows = table.lines().filter(|line| !line.starts_with('#')).filter_map(|it| it.split_once(' '));
    let supplied = rows.filter(|(key, fate)| !["never", "refused"].contains(&fate.trim()) && !key.starts_with("ci."));
    let others = ["iam:PermissionsBoundary", "iam:PolicyARN", "kms:RecipientAttestation:PCR0"].map(str::to_owned);
    let of_xks = crate::XKS_METADATA.map(|name| format!("xks:{name}"));
    let names: std::collections::BTreeSet<_> =
        supplied.map(|(key, _)| key.to_owned()).chain(others).chain(of_xks).collect();
    for name in names {
        let key = ConditionKey::parse(&name).unwrap();
        let actions =
            name.to_lowercase().strip_prefix("sts:").and_then(actions_with_key_of_sts).unwrap_or(key.actions());
        assert!(name.starts_with("aws:") || actions != EVERY_ACTION, "{name} has no list of actions");
        for action in Action::all() {
            for (effect, is_null) in [("Deny", false), ("Allow", true)] {
                let parsed = guard(effect, &format!(r#""{action}""#), &format!(r#""Null":{{"{name}":"{is_null}"}}"#));
                assert_eq!(parsed.is_ok(), actions.contains(action), "{effect} {action} with {name}");
            }
        }
    }
}

#[test]
fn a_deny_needs_an_action_with_all_its_keys_and_the_actions_as_which_aws_calls() {
    let both = r#""StringEquals":{"kms:SigningAlgorithm":"x","kms:EncryptionContext:a":"x"}"#;
    guard("Deny", r#""kms:*""#, both).unwrap_err();
    let always = guard("Deny", r#""kms:Sign""#, r#""StringNotEquals":{"kms:EncryptionContext:a":"x"}"#).unwrap();
    assert_eq!(always.warnings().len(), 1);
    for operator in ["StringEquals", "StringNotEquals"] {
        let deny = |actions| guard("Deny", actions, &format!(r#""{operator}":{{"xks:kmsViaService":"s3"}}"#));
        for actions in [
            r#""kms:GenerateDataKey*""#,
            r#"["kms:GenerateDataKey","kms:Decrypt"]"#,
            r#"["kms:ReEncrypt*","kms:Encrypt"]"#,
        ] {
            assert_matches!(deny(actions), Err(crate::PolicyError::UnsuppliedXksKey(_)), "{actions}");
        }
        for actions in [r#""kms:*""#, r#""kms:Decrypt""#, r#"["kms:GenerateDataKey","kms:Encrypt"]"#] {
            deny(actions).unwrap();
        }
    }
}
