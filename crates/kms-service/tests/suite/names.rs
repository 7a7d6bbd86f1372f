//! The principals that names in key policies and grants mean, also in a Region that was disconnected.

use crate::support::principals::document;
use crate::support::{ACCOUNT, Cluster, Link, admin, authenticate};
use kms_core::control::ControlBody;
use kms_core::control::identity::{CreateRole, IdentityBody, IdentityChange, PrincipalEntry};
use kms_service::operations::create_grant::CreateGrantRequest;
use kms_service::operations::create_key::CreateKeyRequest;
use kms_service::operations::encrypt::EncryptRequest;
use kms_service::operations::get_key_policy::GetKeyPolicyRequest;
use kms_service::operations::list_grants::ListGrantsRequest;
use kms_service::operations::list_retirable_grants::ListRetirableGrantsRequest;
use kms_service::operations::put_key_policy::PutKeyPolicyRequest;
use kms_service::operations::replicate_key::ReplicateKeyRequest;
use kms_service::{
    Authenticated, Change, EntityKind, EntityName, IdentityError, KmsError, NewPrincipal, NewRole, Origin, RequestId,
    UnknownPrincipals,
};
use kms_types::{AccountId, GrantOperation, IamName, IamPath, Partition, PrincipalId, RoleId};
use std::assert_matches;
use std::collections::BTreeMap;
use std::sync::Arc;

const US: &str = "us-east-1";
const EU: &str = "eu-west-1";
const AP: &str = "ap-southeast-1";
const ZOE: &str = "arn:aws:iam::111122223333:user/zoe";
const ADMINISTRATOR: &str = "arn:aws:iam::111122223333:user/admin";

fn cluster() -> Cluster {
    Cluster::new(&[US, EU, AP])
}

fn zoe() -> PrincipalId {
    PrincipalId { account: AccountId::parse(ACCOUNT).unwrap(), name: IamName::parse("zoe").unwrap() }
}

async fn create_zoe(cluster: &Cluster) -> Arc<PrincipalEntry> {
    let new = NewPrincipal { id: zoe(), path: IamPath::default(), certificate: None, tags: BTreeMap::new() };
    cluster.at(US).create_principal(new).await.unwrap()
}

/// Deletes Zoe and creates another user of the same name. Returns the unique ID of the first one.
async fn replace_zoe(cluster: &Cluster) -> String {
    let before = cluster.at(US).principal(&zoe()).unwrap().unique_id.clone();
    cluster.at(US).delete_principal(zoe()).await.unwrap();
    create_zoe(cluster).await;
    before
}

/// Returns a request of the user Zoe that a Region knows.
fn by_zoe<T>(cluster: &Cluster, at: &str, request: T) -> Authenticated<T> {
    let identities = cluster.identities();
    let state = cluster.at(at).published().read(|_, control| control.identities().clone());
    identities.rebuild(&state, cluster.keyring(at));
    let identity = identities.named(ZOE, cluster.now()).unwrap();
    Authenticated { caller: authenticate(identity, RequestId::from_random([7; 16]), Origin::default()), request }
}

async fn may_encrypt(cluster: &Cluster, at: &str, key_id: &str) -> bool {
    let request = EncryptRequest {
        key_id: key_id.into(),
        plaintext: Default::default(),
        encryption_context: Default::default(),
        grant_tokens: Vec::new(),
        encryption_algorithm: None,
        dry_run: false,
    };
    match cluster.at(at).encrypt(by_zoe(cluster, at, request)).await {
        Ok(_) => true,
        Err(KmsError::AccessDenied(_)) => false,
        Err(other) => panic!("{other}"),
    }
}

fn policy_for(principal: &str) -> String {
    document(&format!(
        r#"{{"Effect":"Allow","Principal":{{"AWS":"{ADMINISTRATOR}"}},"Action":"kms:*","Resource":"*"}},
        {{"Effect":"Allow","Principal":{{"AWS":"{principal}"}},"Action":"kms:Encrypt","Resource":"*"}}"#
    ))
}

async fn put_policy(cluster: &Cluster, at: &str, key_id: &str, policy: &str) -> Result<(), KmsError> {
    let (key_id, policy) = (key_id.to_owned(), policy.to_owned());
    let request = PutKeyPolicyRequest { key_id, policy_name: None, policy, bypass_policy_lockout_safety_check: None };
    cluster.at(at).put_key_policy(admin(request)).await
}

async fn shown_policy(cluster: &Cluster, at: &str, key_id: &str) -> String {
    let request = GetKeyPolicyRequest { key_id: key_id.to_owned(), policy_name: None };
    cluster.at(at).get_key_policy(admin(request)).await.unwrap().policy
}

fn grant_for_zoe(key_id: &str) -> CreateGrantRequest {
    CreateGrantRequest {
        key_id: key_id.to_owned(),
        grantee_principal: Some(ZOE.to_owned()),
        retiring_principal: Some(ZOE.to_owned()),
        operations: [GrantOperation::Encrypt].into(),
        name: Some("for Zoe".to_owned()),
        ..Default::default()
    }
}

/// The Region receives the changes immediately, late, or when it asks for them.
#[tokio::test]
async fn another_user_of_the_same_name_gets_no_access_in_any_region() {
    for link in [Link::Up, Link::Lagging, Link::Away] {
        let cluster = cluster();
        create_zoe(&cluster).await;
        let (by_policy, by_grant) = (cluster.key(EU).await, cluster.key(EU).await);
        put_policy(&cluster, EU, &by_policy, &policy_for(ZOE)).await.unwrap();
        cluster.at(EU).create_grant(admin(grant_for_zoe(&by_grant))).await.unwrap();
        for key in [&by_policy, &by_grant] {
            assert!(may_encrypt(&cluster, EU, key).await, "{link:?}");
        }
        cluster.set_link(EU, link);
        let before = replace_zoe(&cluster).await;
        cluster.set_link(EU, Link::Up);
        for key in [&by_policy, &by_grant] {
            assert!(!may_encrypt(&cluster, EU, key).await, "{link:?}");
        }
        assert_eq!(shown_policy(&cluster, EU, &by_policy).await, policy_for(&before));
        put_policy(&cluster, EU, &by_policy, &policy_for(ZOE)).await.unwrap();
        assert!(may_encrypt(&cluster, EU, &by_policy).await, "{link:?}: named again");
        assert_eq!(shown_policy(&cluster, EU, &by_policy).await, policy_for(ZOE));
    }
}

/// A policy from a Region that does not know of the deletion yet means the deleted user.
#[tokio::test]
async fn a_policy_means_the_user_that_its_region_knew() {
    let cluster = cluster();
    create_zoe(&cluster).await;
    let key = cluster.key(EU).await;
    cluster.set_link(EU, Link::Lagging);
    replace_zoe(&cluster).await;
    put_policy(&cluster, EU, &key, &policy_for(ZOE)).await.unwrap();
    cluster.set_link(EU, Link::Up);
    assert!(!may_encrypt(&cluster, EU, &key).await);
}

#[tokio::test]
async fn a_name_without_a_principal_means_the_first_that_gets_it() {
    let cluster = cluster();
    let key = cluster.key(EU).await;
    put_policy(&cluster, EU, &key, &policy_for(ZOE)).await.unwrap();
    cluster.set_link(EU, Link::Away);
    create_zoe(&cluster).await;
    cluster.set_link(EU, Link::Up);
    assert!(may_encrypt(&cluster, EU, &key).await);
    cluster.set_link(EU, Link::Away);
    replace_zoe(&cluster).await;
    cluster.set_link(EU, Link::Up);
    assert!(!may_encrypt(&cluster, EU, &key).await);
}

/// The policy is in the control log, and the Region creates the replica later.
#[tokio::test]
async fn the_policy_of_a_new_replica_means_the_user_that_it_was_written_for() {
    let cluster = cluster();
    create_zoe(&cluster).await;
    replace_zoe(&cluster).await;
    let key_id = cluster.multi_region_key(US).await;
    let request = ReplicateKeyRequest {
        key_id: key_id.clone(),
        replica_region: crate::support::region(EU),
        policy: Some(policy_for(ZOE)),
        bypass_policy_lockout_safety_check: None,
        description: None,
        tags: Vec::new(),
    };
    cluster.at(US).replicate_key(admin(request)).await.unwrap();
    cluster.settle().await;
    assert!(may_encrypt(&cluster, EU, &key_id).await);
    replace_zoe(&cluster).await;
    assert!(!may_encrypt(&cluster, EU, &key_id).await);
}

/// AWS shows deleted principals by their unique IDs.
#[tokio::test]
async fn grants_to_different_users_of_one_name_are_different_grants() {
    let cluster = cluster();
    create_zoe(&cluster).await;
    let key_id = cluster.key(US).await;
    let create = async || cluster.at(US).create_grant(admin(grant_for_zoe(&key_id))).await.unwrap().grant_id;
    let first = create().await;
    assert_eq!(create().await, first, "the same name and parameters");
    let before = replace_zoe(&cluster).await;
    let second = create().await;
    assert_ne!(second, first);
    assert!(may_encrypt(&cluster, US, &key_id).await);

    let list = async |grantee: Option<&str>| {
        let grantee_principal = grantee.map(str::to_owned);
        let request = ListGrantsRequest { key_id: key_id.clone(), grantee_principal, ..Default::default() };
        let mut listed = cluster.at(US).list_grants(admin(request)).await.unwrap().grants;
        listed.sort_by_key(|grant| grant.grant_id != first);
        let who = |principal: Option<&str>| principal.unwrap().to_owned();
        let shown = listed.iter().map(|grant| (who(grant.grantee.arn()), who(grant.retiring.as_ref().unwrap().arn())));
        shown.collect::<Vec<_>>()
    };
    let (earlier, present) = ((before.clone(), before), (ZOE.to_owned(), ZOE.to_owned()));
    assert_eq!(list(None).await, [earlier, present.clone()]);
    assert_eq!(list(Some(ZOE)).await, [present]);
    let request = ListRetirableGrantsRequest { retiring_principal: Some(ZOE.to_owned()), ..Default::default() };
    let retirable = cluster.at(US).list_retirable_grants(admin(request)).await.unwrap().grants;
    assert_eq!(retirable.iter().map(|grant| grant.grant_id).collect::<Vec<_>>(), [second]);
}

#[tokio::test]
async fn unknown_principals_are_refused_only_where_the_configuration_says_so() {
    let strict = Cluster::with_config(&[US], |config| config.unknown_principals = UnknownPrincipals::Refuse);
    strict.at(US).published().set_file_principals(&[kms_service::Identity::bootstrap(
        Partition::Aws,
        ADMINISTRATOR,
        AccountId::parse(ACCOUNT).unwrap(),
        true,
        None,
    )]);
    let lenient = Cluster::new(&[US]);
    let malformed = KmsError::MalformedPolicy(kms_policy::PolicyError::UnknownPrincipal(ZOE.to_owned()).to_string());
    let trust = document(&format!(r#"{{"Effect":"Allow","Principal":{{"AWS":"{ZOE}"}},"Action":"sts:AssumeRole"}}"#));
    let role = NewRole {
        id: RoleId { account: AccountId::parse(ACCOUNT).unwrap(), name: IamName::parse("operator").unwrap() },
        path: IamPath::default(),
        trust,
        max_session_seconds: None,
        tags: BTreeMap::new(),
    };
    let all = async |cluster: &Cluster| {
        let key = cluster.key(US).await;
        let create = CreateKeyRequest { policy: Some(policy_for(ZOE)), ..Default::default() };
        (
            put_policy(cluster, US, &key, &policy_for(ZOE)).await.err(),
            cluster.at(US).create_key(admin(create)).await.err(),
            cluster.at(US).create_grant(admin(grant_for_zoe(&key))).await.err(),
            cluster.at(US).create_role(role.clone()).await.err(),
        )
    };
    assert_eq!(all(&lenient).await, (None, None, None, None));
    let (put, created, granted, assumed) = all(&strict).await;
    assert_eq!((put, created), (Some(malformed.clone()), Some(malformed)));
    assert_eq!(granted, Some(KmsError::InvalidPrincipal(ZOE.to_owned())));
    assert_matches!(assumed, Some(IdentityError::Policy(_)));
    create_zoe(&strict).await;
    assert_eq!(all(&strict).await, (None, None, None, None));
}

async fn rename(cluster: &Cluster, from: &str, to: &str) -> Result<(), IdentityError> {
    let name = EntityName { kind: EntityKind::User, name: from.to_owned() };
    let change = Change::Rename(IamName::parse(to).ok(), None);
    cluster.at(US).change_entity(zoe().account, &name, change).await.map(drop)
}

#[tokio::test]
async fn renames_have_a_limit() {
    let cluster = cluster();
    let first = create_zoe(&cluster).await;
    let key = cluster.key(US).await;
    put_policy(&cluster, US, &key, &policy_for(ZOE)).await.unwrap();
    for _ in 0..50 {
        rename(&cluster, "zoe", "eve").await.unwrap();
        rename(&cluster, "eve", "zoe").await.unwrap();
    }
    assert!(rename(&cluster, "zoe", "eve").await.unwrap_err().to_string().contains("renamed 100 times"));
    assert_eq!(cluster.at(US).principal(&zoe()).unwrap().user_id(), first.unique_id);
    assert!(may_encrypt(&cluster, US, &key).await);
    replace_zoe(&cluster).await;
    assert!(!may_encrypt(&cluster, US, &key).await);
}

#[tokio::test]
async fn credentials_follow_single_changes_and_whole_states() {
    const URI: &str = "spiffe://test/principal/shared";
    let cluster = cluster();
    let (us, identities) = (cluster.at(US), cluster.identities());
    let state = || us.published().read(|_, control| control.identities().clone());
    let update = |change| identities.update(&change, &state(), cluster.keyring(US));
    let create = |id| {
        us.create_principal(NewPrincipal {
            id,
            path: IamPath::default(),
            certificate: Some(URI.into()),
            tags: BTreeMap::new(),
        })
    };
    update(IdentityChange::PutPrincipal(create(zoe()).await.unwrap()));
    let (first, _) = us.create_access_key(zoe(), kms_service::AccessKeyKind::Api).await.unwrap();
    let (second, _) = us.create_access_key(zoe(), kms_service::AccessKeyKind::Api).await.unwrap();
    let accepted = || [&first, &second].map(|key| identities.access_key(key.id.as_str()).is_some());
    update(IdentityChange::PutAccessKey(Arc::clone(&second)));
    assert_eq!((accepted(), &*identities.by_certificate(URI).unwrap().arn), ([true, true], ZOE));

    us.delete_access_key(first.id.clone()).await.unwrap();
    update(IdentityChange::DeleteAccessKey(first.id.clone()));
    assert_eq!(accepted(), [false, true]);

    // As in a snapshot: the certificate moves to a user that is loaded before its former one.
    us.delete_principal(zoe()).await.unwrap();
    let ada = create(PrincipalId { name: IamName::parse("ada").unwrap(), ..zoe() }).await.unwrap();
    identities.rebuild(&state(), cluster.keyring(US));
    assert_eq!((accepted(), &*identities.by_certificate(URI).unwrap().principal_id), ([false, false], &*ada.unique_id));

    us.delete_principal(ada.id.clone()).await.unwrap();
    update(IdentityChange::DeletePrincipal(ada.id.clone()));
    assert!(identities.by_certificate(URI).is_none());
}

#[tokio::test]
async fn a_stored_role_that_trusts_every_repository_is_reported_until_its_trust_is_replaced() {
    let github = "token.actions.githubusercontent.com";
    let trust = |subject: &str| {
        document(&format!(
            r#"{{"Effect":"Allow","Principal":{{"Federated":"arn:aws:iam::{ACCOUNT}:oidc-provider/{github}"}},
                "Action":"sts:AssumeRoleWithWebIdentity","Condition":{{"StringLike":{{"{github}:sub":"{subject}"}}}}}}"#
        ))
    };
    let cluster = cluster();
    let open_roles = || {
        let identities = cluster.identities();
        let state = cluster.at(US).published().read(|_, control| control.identities().clone());
        identities.rebuild(&state, cluster.keyring(US));
        identities.open_roles()
    };

    let id = RoleId { account: AccountId::parse(ACCOUNT).unwrap(), name: IamName::parse("deploy").unwrap() };
    let stored = CreateRole {
        id: id.clone(),
        unique_id: "AROAEXAMPLEEXAMPLE001".to_owned(),
        path: IamPath::default(),
        trust: trust("*"),
        max_session_seconds: 3_600,
        tags: BTreeMap::new(),
    };
    assert!(cluster.propose(US, ControlBody::Identity(IdentityBody::CreateRole(Box::new(stored)))));
    assert_eq!(open_roles(), [(format!("arn:aws:iam::{ACCOUNT}:role/deploy"), format!("{github}:sub"))]);

    let replace = |subject| {
        cluster.at(US).change_role(id.clone(), kms_core::control::identity::RoleChange::Trust(trust(subject)))
    };
    assert_matches!(replace("repo:*").await, Err(IdentityError::Policy(_)));
    replace("repo:shop/*").await.unwrap();
    assert_eq!(open_roles(), []);
}

#[tokio::test]
async fn a_region_catches_up_before_it_refuses_a_name() {
    let cluster = Cluster::with_config(&[US, EU, AP], |config| config.unknown_principals = UnknownPrincipals::Refuse);
    let key = cluster.key(EU).await;
    let grant = async || cluster.at(EU).create_grant(admin(grant_for_zoe(&key))).await.err();

    cluster.set_link(EU, Link::Away);
    create_zoe(&cluster).await;
    assert_eq!(grant().await, Some(KmsError::DependencyTimeout));

    cluster.set_link(EU, Link::Lagging);
    assert_eq!(grant().await, None);
}
