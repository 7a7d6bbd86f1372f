//! The condition keys of requests for an alias, a role, a list, or a key that does not exist yet.

use super::support::principals::Person;
use super::support::{ACCOUNT, Cluster, admin};
use kms_service::operations::create_alias::CreateAliasRequest;
use kms_service::operations::create_key::CreateKeyRequest;
use kms_service::operations::delete_alias::DeleteAliasRequest;
use kms_service::operations::disable_key::DisableKeyRequest;
use kms_service::operations::enable_key::EnableKeyRequest;
use kms_service::operations::generate_random::GenerateRandomRequest;
use kms_service::operations::list_aliases::ListAliasesRequest;
use kms_service::operations::list_keys::ListKeysRequest;
use kms_service::operations::list_retirable_grants::ListRetirableGrantsRequest;
use kms_service::operations::update_alias::UpdateAliasRequest;
use kms_service::{AssumeRoleError, AssumeRoleRequest, KmsError, NewRole, Sessions};
use kms_types::{AccountId, IamName, IamPath, RoleId};
use std::collections::BTreeMap;
use std::sync::Arc;

const HERE: &str = "us-east-1";
const ADA: &str = "arn:aws:iam::111122223333:user/ada";
const ROLE: &str = "arn:aws:iam::111122223333:role/builder";

/// Each operation with the tested resource. For an operation on an alias that is the alias, not its key.
const OPERATIONS: [(&str, &str); 9] = [
    ("kms:CreateAlias", "arn:aws:kms:*:*:alias/*"),
    ("kms:UpdateAlias", "arn:aws:kms:*:*:alias/*"),
    ("kms:DeleteAlias", "arn:aws:kms:*:*:alias/*"),
    ("kms:ListAliases", "*"),
    ("kms:ListKeys", "*"),
    ("kms:ListRetirableGrants", "*"),
    ("kms:GenerateRandom", "*"),
    ("kms:CreateKey", "*"),
    ("sts:AssumeRole", "*"),
];

const ALL: &str = "CreateAlias UpdateAlias DeleteAlias ListAliases ListKeys ListRetirableGrants GenerateRandom CreateKey \
                   AssumeRole";

/// The condition keys and the operations that have them.
const TABLE: [(&str, &str); 32] = [
    ("aws:ResourceAccount", ALL),
    ("aws:PrincipalAccount", ALL),
    ("aws:PrincipalArn", ALL),
    ("aws:PrincipalType", ALL),
    ("aws:PrincipalIsAWSService", ALL),
    ("aws:PrincipalTag/team", ALL),
    ("aws:username", ALL),
    ("aws:CurrentTime", ALL),
    ("aws:EpochTime", ALL),
    ("aws:RequestedRegion", ALL),
    ("aws:SecureTransport", ALL),
    ("aws:ViaAWSService", ALL),
    ("aws:ViaAWSMCPService", ALL),
    ("aws:IsMcpServiceAction", ALL),
    ("aws:PrincipalOrgID", ""),
    ("aws:PrincipalOrgMasterAccountId", ""),
    ("aws:ResourceOrgID", ""),
    ("aws:SourceVpc", ""),
    ("aws:ResourceTag/team", "CreateKey AssumeRole"),
    ("iam:ResourceTag/team", "AssumeRole"),
    ("aws:RequestTag/team", "CreateKey AssumeRole"),
    ("aws:TagKeys", "CreateKey AssumeRole"),
    ("sts:RoleSessionName", "AssumeRole"),
    ("sts:ExternalId", "AssumeRole"),
    ("kms:CallerAccount", "CreateAlias UpdateAlias DeleteAlias CreateKey"),
    ("kms:KeySpec", "CreateKey"),
    ("kms:KeyUsage", "CreateKey"),
    ("kms:KeyOrigin", "CreateKey"),
    ("kms:MultiRegion", "CreateKey"),
    ("kms:RequestAlias", ""),
    ("kms:ResourceAliases", ""),
    ("kms:ViaService", ""),
];

struct Stage {
    cluster: Cluster,
    sessions: Sessions,
    key_id: String,
}

impl Stage {
    async fn new() -> Self {
        let cluster = Cluster::new(&[HERE]);
        let key_id = cluster.key(HERE).await;
        let role = NewRole {
            id: RoleId { account: AccountId::parse(ACCOUNT).unwrap(), name: IamName::parse("builder").unwrap() },
            path: IamPath::default(),
            trust: r#"{"Statement":{"Effect":"Allow","Principal":{"AWS":"111122223333"},"Action":"sts:*"}}"#.to_owned(),
            max_session_seconds: None,
            tags: BTreeMap::from([("team".to_owned(), "blue".to_owned())]),
        };
        cluster.at(HERE).create_role(role).await.unwrap();
        let identities = cluster.identities();
        let state = cluster.at(HERE).published().read(|_, control| control.identities().clone());
        identities.rebuild(&state, cluster.keyring(HERE));
        identities.lease().confirm(identities.lease().moment());
        let sessions = Sessions::new(Arc::new(identities), Arc::clone(cluster.keyring(HERE)));
        Self { cluster, sessions, key_id }
    }

    /// Returns whether an operation is allowed. Errors other than a denial come after the decision.
    async fn allows(&self, who: &Person, operation: &str) -> bool {
        let service = self.cluster.at(HERE);
        let target_key_id = self.key_id.clone();
        let alias_name = "alias/app".to_owned();
        let tags = vec![("team".to_owned(), "blue".to_owned())];
        let result = match operation {
            "kms:CreateAlias" => service.create_alias(who.asks(CreateAliasRequest { alias_name, target_key_id })).await,
            "kms:UpdateAlias" => service.update_alias(who.asks(UpdateAliasRequest { alias_name, target_key_id })).await,
            "kms:DeleteAlias" => {
                let request = CreateAliasRequest { alias_name: alias_name.clone(), target_key_id };
                drop(service.create_alias(admin(request)).await);
                service.delete_alias(who.asks(DeleteAliasRequest { alias_name })).await
            }
            "kms:ListAliases" => service.list_aliases(who.asks(ListAliasesRequest::default())).await.map(drop),
            "kms:ListKeys" => service.list_keys(who.asks(ListKeysRequest::default())).await.map(drop),
            "kms:ListRetirableGrants" => {
                service.list_retirable_grants(who.asks(ListRetirableGrantsRequest::default())).await.map(drop)
            }
            "kms:GenerateRandom" => service.generate_random(who.asks(GenerateRandomRequest::default())).await.map(drop),
            "kms:CreateKey" => {
                service.create_key(who.asks(CreateKeyRequest { tags, ..Default::default() })).await.map(drop)
            }
            _ => {
                let request = AssumeRoleRequest {
                    role_arn: ROLE.to_owned(),
                    role_session_name: "ci".to_owned(),
                    external_id: Some("x".to_owned()),
                    tags: tags.into_iter().collect(),
                    ..Default::default()
                };
                let assumed = service.assume_role(&self.sessions, who.asks(request));
                return !matches!(assumed, Err(AssumeRoleError::AccessDenied(_)));
            }
        };
        !matches!(result, Err(KmsError::AccessDenied(_)))
    }
}

/// Returns a user with a Deny. It is a stored one, because a new one is refused for an action without its key.
fn ada(condition: &str, action: &str, resource: &str) -> Person {
    Person::new(ADA).tagged("team", "blue").with(r#"{"Effect":"Allow","Action":"*","Resource":"*"}"#).with_stored(
        &format!(r#"{{"Effect":"Deny","Action":"{action}","Resource":"{resource}","Condition":{{{condition}}}}}"#),
    )
}

#[tokio::test]
async fn each_operation_has_the_condition_keys_of_the_table() {
    let stage = Stage::new().await;
    for (key, operations) in TABLE {
        for (operation, resource) in OPERATIONS {
            let has_key = operations.split(' ').any(|name| operation.ends_with(&format!(":{name}")));
            for (is_missing, expected) in [("false", !has_key), ("true", has_key)] {
                let who = ada(&format!(r#""Null":{{"{key}":"{is_missing}"}}"#), operation, resource);
                assert_eq!(stage.allows(&who, operation).await, expected, "{operation} {key}, missing: {is_missing}");
            }
        }
    }
}

/// AWS's own example of a guardrail: "Deny access to resources outside your account".
#[tokio::test]
async fn a_guardrail_for_the_own_account_stops_nothing_in_it() {
    let stage = Stage::new().await;
    for (operation, _) in OPERATIONS {
        for (account, expected) in [(ACCOUNT, true), ("444455556666", false)] {
            let condition = format!(r#""StringNotEquals":{{"aws:ResourceAccount":"{account}"}}"#);
            assert_eq!(stage.allows(&ada(&condition, "*", "*"), operation).await, expected, "{operation} {account}");
        }
    }
}

#[tokio::test]
async fn a_key_in_use_can_be_kept_from_being_disabled() {
    let cluster = Cluster::new(&[HERE]);
    let key_id = cluster.key(HERE).await;
    let ada = ada(r#""NumericLessThan":{"kms:TrailingDaysWithoutKeyUsage":"30"}"#, "kms:DisableKey", "*");
    let disables = async || {
        let disabled = cluster.at(HERE).disable_key(ada.asks(DisableKeyRequest { key_id: key_id.clone() })).await;
        !matches!(disabled, Err(KmsError::AccessDenied(_)))
    };
    cluster.advance_days(29);
    assert!(!disables().await, "a key that was never used counts from its creation");
    cluster.encrypt(HERE, &key_id, "x").await.unwrap();
    cluster.advance_days(29);
    assert!(!disables().await);
    cluster.advance_days(1);
    assert!(disables().await);
    cluster.at(HERE).enable_key(admin(EnableKeyRequest { key_id: key_id.clone() })).await.unwrap();
}
