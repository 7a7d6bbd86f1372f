//! Samples and random values of managed policies, the switch of the IAM API, and guarded changes.

use super::{access_key, alice, any_time, at, document, name, path, principal_id, roles, tags};
use kms_core::control::FormatLevel;
use kms_core::control::identity::{
    DirectoryEdit, IdentityBody, IdentityChange, ManagedPolicies, PolicyEntry, PolicyId, PolicyVersion, PrincipalEntry,
    ProfileEntry, RoleEntry,
};
use kms_types::{IamName, IamPath, PrincipalId, RoleId};
use proptest::collection::btree_map;
use proptest::prelude::*;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

fn policy() -> PolicyEntry {
    let version = |number: u32| (number, PolicyVersion { document: document(), created_at: at(number.into()) });
    PolicyEntry {
        id: PolicyId { account: alice().account, name: IamName::parse("use-keys").unwrap() },
        unique_id: "ANPAIOSFODNN7EXAMPLE".to_owned(),
        path: IamPath::parse("/team/").unwrap(),
        created_at: at(1),
        description: "Uses the keys".to_owned(),
        versions: [version(1), version(3)].into(),
        default_version: 3,
        last_version: 4,
        tags: BTreeMap::from([("team".to_owned(), "orders".to_owned())]),
    }
}

fn profile() -> ProfileEntry {
    let PolicyEntry { id, path, created_at, tags, .. } = policy();
    let role_id = Some("AROAIOSFODNN7EXAMPLE".to_owned());
    ProfileEntry { id, unique_id: "AIPAIOSFODNN7EXAMPLE".to_owned(), path, created_at, role_id, tags }
}

pub(super) fn bodies() -> Vec<(&'static str, IdentityBody)> {
    let edit = |edit| IdentityBody::Edit { seen: 41, edit };
    let (name, path) = (IamName::parse("ada").unwrap(), IamPath::parse("/team/").unwrap());
    let role = RoleId { account: alice().account, name: name.clone() };
    let rename = DirectoryEdit::Rename { user: alice(), name, path, unique_id: "AIDAIOSFODNN7EXAMPL2".to_owned() };
    vec![
        ("begin-directory", IdentityBody::Begin(FormatLevel::COPIES)),
        ("edit-put", edit(DirectoryEdit::Put(IdentityChange::PutPolicy(Arc::new(policy()))))),
        ("edit-rename", edit(rename)),
        ("edit-delete-user", edit(DirectoryEdit::DeleteUser(alice()))),
        ("edit-delete-role", edit(DirectoryEdit::DeleteRole(role))),
        ("edit-delete-access-key", edit(DirectoryEdit::DeleteAccessKey(access_key("AKIAIOSFODNN7EXAMPLE")))),
        ("edit-delete-policy", edit(DirectoryEdit::DeletePolicy(policy().id))),
        ("edit-delete-instance-profile", edit(DirectoryEdit::DeleteProfile(policy().id))),
    ]
}

pub(super) fn rows() -> Vec<(&'static str, IdentityChange)> {
    let reference = policy().reference();
    let managed = ManagedPolicies { attached: BTreeSet::from([reference.clone()]), boundary: Some(reference) };
    let Some((_, IdentityChange::PutRole(role))) = roles::rows().into_iter().next() else { unreachable!() };
    let description = "Operates".to_owned();
    let role = RoleEntry { managed: managed.clone(), boundary: None, description, ..RoleEntry::clone(&role) };
    let user = PrincipalEntry {
        id: alice(),
        unique_id: "AIDAIOSFODNN7EXAMPLE".to_owned(),
        path: IamPath::default(),
        created_at: at(1),
        enabled: true,
        certificate: None,
        policies: BTreeMap::new(),
        boundary: None,
        managed,
        tags: BTreeMap::new(),
    };
    vec![
        ("managed-policy", IdentityChange::PutPolicy(Arc::new(policy()))),
        ("instance-profile", IdentityChange::PutProfile(Arc::new(profile()))),
        ("iam-api", IdentityChange::PutIamApi(true)),
        ("role-with-managed-policies", IdentityChange::PutRole(Arc::new(role))),
        ("user-with-managed-policies", IdentityChange::PutPrincipal(Arc::new(user))),
    ]
}

pub(super) fn body() -> impl Strategy<Value = IdentityBody> {
    let rename = (principal_id(), principal_id(), path(), "[A-Z]{0,8}")
        .prop_map(|(user, to, path, unique_id)| DirectoryEdit::Rename { user, name: to.name, path, unique_id });
    let edit = prop_oneof![
        row().prop_map(DirectoryEdit::Put),
        roles::row().prop_map(DirectoryEdit::Put),
        rename,
        principal_id().prop_map(DirectoryEdit::DeleteUser),
        policy_id().prop_map(DirectoryEdit::DeletePolicy),
    ];
    (any::<u64>(), edit).prop_map(|(seen, edit)| IdentityBody::Edit { seen, edit })
}

pub(super) fn row() -> impl Strategy<Value = IdentityChange> {
    let version = (".{0,12}", any_time()).prop_map(|(document, created_at)| PolicyVersion { document, created_at });
    let policy = (policy_id(), path(), btree_map(0_u32..4, version, 0..3), 0_u32..4, 0_u32..4, tags()).prop_map(
        |(id, path, versions, default_version, last_version, tags)| {
            let entry = PolicyEntry { id, path, versions, default_version, last_version, tags, ..policy() };
            IdentityChange::PutPolicy(Arc::new(entry))
        },
    );
    prop_oneof![policy, any::<bool>().prop_map(IdentityChange::PutIamApi)]
}

fn policy_id() -> impl Strategy<Value = PolicyId> {
    (principal_id(), name()).prop_map(|(PrincipalId { account, .. }, name)| PolicyId { account, name })
}
