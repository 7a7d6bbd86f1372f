//! Residency rules at creation, at replication, for later tags, and in a Region that is asked to install a forbidden
//! key.

use super::support::{ACCOUNT, Cluster, Link, admin, region, unprivileged};
use kms_core::control::{AddReplica, ControlBody, InitialProperties, PutResidencyRules, RecoveryBody, ResidencyRule};
use kms_service::KmsError;
use kms_service::operations::create_key::CreateKeyRequest;
use kms_service::operations::replicate_key::ReplicateKeyRequest;
use kms_service::operations::rotate_key_on_demand::RotateKeyOnDemandRequest;
use kms_service::operations::tag_resource::TagResourceRequest;
use kms_service::operations::untag_resource::UntagResourceRequest;
use kms_service::operations::update_primary_region::UpdatePrimaryRegionRequest;
use kms_types::{AccountId, KeyId};
use std::assert_matches;
use std::collections::{BTreeMap, BTreeSet};

const A: &str = "us-east-1";
const B: &str = "eu-west-1";

fn rule(name: &str, allow: &[&str]) -> ResidencyRule {
    ResidencyRule {
        name: name.to_owned(),
        accounts: BTreeSet::new(),
        tag: None,
        keys: BTreeSet::new(),
        allow: allow.iter().map(|name| region(name)).collect(),
    }
}

fn tagged(allow: &[&str]) -> ResidencyRule {
    ResidencyRule { tag: Some(("data".to_owned(), "home".to_owned())), ..rule("home-data", allow) }
}

fn home() -> Vec<(String, String)> {
    vec![("data".to_owned(), "home".to_owned())]
}

fn put(cluster: &Cluster, rules: Vec<ResidencyRule>) {
    let version = cluster.at(A).published().read(|_, control| control.residency().map_or(0, |rules| rules.version));
    let body = PutResidencyRules { expected_version: version, rules, accepted: BTreeSet::new() };
    assert!(cluster.propose(A, ControlBody::PutResidencyRules(body)));
}

fn denied(result: Result<impl std::fmt::Debug, KmsError>, rule: &str) {
    let KmsError::AccessDenied(text) = result.unwrap_err() else { unreachable!("another error") };
    assert!(text.ends_with(&format!("explicit deny in the residency rule {rule}")), "{text}");
}

#[tokio::test]
async fn a_key_cannot_be_created_where_a_rule_forbids_it() {
    let cluster = Cluster::new(&[A, B]);
    let owner = ResidencyRule { accounts: BTreeSet::from([AccountId::parse(ACCOUNT).unwrap()]), ..rule("eu", &[B]) };
    put(&cluster, vec![owner]);
    for multi_region in [false, true] {
        let request = CreateKeyRequest { multi_region, ..Default::default() };
        denied(cluster.at(A).create_key(admin(request.clone())).await, "eu");
        assert_eq!(cluster.at(B).create_key(admin(request.clone())).await.map(|_| ()), Ok(()));
        // A caller without permission to create keys does not learn the rule.
        let KmsError::AccessDenied(text) = cluster.at(A).create_key(unprivileged(request)).await.unwrap_err() else {
            unreachable!("another error")
        };
        assert!(!text.contains("residency"), "{text}");
    }
}

#[tokio::test]
async fn a_region_that_lags_refuses_nothing_by_a_removed_rule() {
    let cluster = Cluster::new(&[A, B]);
    let key_id = cluster.key(B).await;
    let put_and_remove = || {
        cluster.set_link(B, Link::Up);
        put(&cluster, vec![tagged(&[A])]);
        cluster.set_link(B, Link::Lagging);
        put(&cluster, Vec::new());
    };
    put_and_remove();
    cluster.at(B).create_key(admin(CreateKeyRequest { tags: home(), ..Default::default() })).await.unwrap();
    put_and_remove();
    cluster.at(B).tag_resource(admin(TagResourceRequest { key_id, tags: home() })).await.unwrap();
}

#[tokio::test]
async fn a_replica_is_refused_for_the_tags_of_either_key() {
    let cluster = Cluster::new(&[A, B]);
    put(&cluster, vec![tagged(&[A])]);
    let plain = cluster.multi_region_key(A).await;
    let request = ReplicateKeyRequest {
        key_id: plain.clone(),
        replica_region: region(B),
        policy: None,
        bypass_policy_lockout_safety_check: None,
        description: None,
        tags: home(),
    };
    denied(cluster.at(A).replicate_key(admin(request)).await, "home-data");
    let request = CreateKeyRequest { multi_region: true, tags: home(), ..Default::default() };
    let secret = cluster.create(A, request).await.arn.key_id.to_string();
    cluster.settle().await;
    // The request has no tag, but the primary has one.
    denied(cluster.replicate(A, &secret, B).await, "home-data");
    assert_eq!(cluster.replicate(A, &plain, B).await.map(|_| ()), Ok(()));
}

#[tokio::test]
async fn a_tag_that_forbids_a_holder_is_refused_in_every_region() {
    let cluster = Cluster::new(&[A, B]);
    let key_id = cluster.key_in(&[A, B]).await;
    let single = cluster.key(B).await;
    put(&cluster, vec![tagged(&[A])]);
    let tag = |key_id: &str| TagResourceRequest { key_id: key_id.to_owned(), tags: home() };
    for at in [A, B] {
        denied(cluster.at(at).tag_resource(admin(tag(&key_id))).await, "home-data");
    }
    denied(cluster.at(B).tag_resource(admin(tag(&single))).await, "home-data");
    let elsewhere = cluster.key(A).await;
    assert_eq!(cluster.at(A).tag_resource(admin(tag(&elsewhere))).await, Ok(()));
}

#[tokio::test]
async fn a_region_installs_no_material_that_the_rules_forbid_there() {
    let cluster = Cluster::new(&[A, B]);
    let key_id = cluster.multi_region_key(A).await;
    let parsed = KeyId::parse(&key_id).unwrap();
    // The control log knows the tag of a replica that is being created only from the command. So the replica is
    // committed with the tag before there are rules.
    let set = cluster.at(A).published().read(|_, control| control.key_set(&parsed).cloned().unwrap());
    let public = cluster.keyring(B).sealing_public_key();
    let material_id = set.materials[0].material_id;
    let material = cluster.keyring(A).material(&parsed, &material_id).unwrap();
    let sealed = cluster.keyring(A).seal(&parsed, &material, &region(B), public.as_bytes()).unwrap();
    let initial = InitialProperties { tags: home().into_iter().collect(), ..InitialProperties::default() };
    let body = AddReplica {
        key_id: parsed,
        expected_epoch: 1,
        replica: region(B),
        boxes: BTreeMap::from([(material_id, sealed)]),
        initial,
        primary_tags: BTreeMap::new(),
    };
    assert!(cluster.propose(A, ControlBody::AddReplica(body)));
    // The control log would refuse rules that an existing key violates, so they are published directly.
    cluster.publish_rules(B, vec![tagged(&[A])]);
    cluster.at(B).synchronise(&parsed).await.unwrap();
    let here = cluster.at(B).published();
    assert_eq!(here.refused_residency(), [(parsed, "home-data".to_owned())]);
    assert!(here.key(&parsed).is_none(), "the Region created the resource");
    // Without the rule the Region continues automatically.
    cluster.publish_rules(B, Vec::new());
    cluster.settle().await;
    assert!(here.refused_residency().is_empty());
    assert!(here.key(&parsed).is_some());
}

#[tokio::test]
async fn a_replicas_tag_binds_the_key_until_it_is_removed_and_nothing_is_sealed_meanwhile() {
    const C: &str = "ap-southeast-1";
    let cluster = Cluster::new(&[A, B, C]);
    let key_id = cluster.key_in(&[A, B]).await;
    put(&cluster, vec![tagged(&[A, B])]);
    cluster.at(B).tag_resource(admin(TagResourceRequest { key_id: key_id.clone(), tags: home() })).await.unwrap();
    let entries = cluster.control_commands().len();
    denied(cluster.replicate(A, &key_id, C).await, "home-data");
    assert_eq!(cluster.control_commands().len(), entries, "a refused command has boxes that the Region can open");
    let untag = UntagResourceRequest { key_id: key_id.clone(), tag_keys: vec!["data".to_owned()] };
    cluster.at(B).untag_resource(admin(untag)).await.unwrap();
    cluster.replicate(A, &key_id, C).await.unwrap();
}

#[tokio::test]
async fn a_holder_that_a_rule_forbids_is_listed_and_gets_no_material() {
    let cluster = Cluster::new(&[A, B]);
    let key_id = cluster.key_in(&[A, B]).await;
    cluster.at(A).tag_resource(admin(TagResourceRequest { key_id: key_id.clone(), tags: home() })).await.unwrap();
    cluster.settle().await;
    // An earlier version accepted this rule.
    [A, B].into_iter().for_each(|at| cluster.publish_rules(at, vec![tagged(&[A])]));
    let set = cluster.at(B).published().read(|_, control| control.key_sets().next().cloned().unwrap());
    let rules = cluster.at(B).published().read(|_, control| control.residency().cloned().unwrap());
    for (at, all_holders) in [(B, false), (A, true)] {
        let found = cluster.at(at).residency_violations(&rules, all_holders, None, 10);
        assert_eq!(Vec::from_iter(found.into_iter().map(|it| (it.key_id, it.region))), [(set.key_id, region(B))]);
    }
    let (added_at, materials) = (set.holders[&region(B)].added_at, BTreeSet::from([set.materials[0].material_id]));
    let report = RecoveryBody::ReportUnopened { key_id: set.key_id, added_at, materials, checksum: None };
    assert!(cluster.propose(B, ControlBody::Recovery(report)));

    let entries = cluster.control_commands().len();
    let rotation = RotateKeyOnDemandRequest { key_id: key_id.clone() };
    denied(cluster.at(A).rotate_key_on_demand(admin(rotation)).await, "home-data");
    let promotion = UpdatePrimaryRegionRequest { key_id, primary_region: region(B) };
    denied(cluster.at(A).update_primary_region(admin(promotion)).await, "home-data");
    cluster.at(A).synchronise(&set.key_id).await.unwrap();
    assert_eq!(cluster.control_commands().len(), entries);
    cluster.publish_rules(A, Vec::new());
    cluster.at(A).synchronise(&set.key_id).await.unwrap();
    assert_matches!(cluster.control_commands()[entries].body, ControlBody::Recovery(RecoveryBody::ResealMaterial(_)));
}

#[tokio::test]
async fn a_replica_is_refused_before_anything_is_sealed_if_its_tag_forbids_the_primary() {
    let cluster = Cluster::new(&[A, B]);
    put(&cluster, vec![tagged(&[B])]);
    let request = ReplicateKeyRequest {
        key_id: cluster.multi_region_key(A).await,
        replica_region: region(B),
        policy: None,
        bypass_policy_lockout_safety_check: None,
        description: None,
        tags: home(),
    };
    let entries = cluster.control_commands().len();
    denied(cluster.at(A).replicate_key(admin(request)).await, "home-data");
    assert_eq!(cluster.control_commands().len(), entries);
}
