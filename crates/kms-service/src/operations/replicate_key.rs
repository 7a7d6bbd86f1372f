//! `ReplicateKey`: creates a replica of a multi-Region primary key in another Region of the cluster.
//!
//! The primary seals every material version to the replica's Region only, and commits the boxes together with the new
//! holder. The replica's Region opens them and reports that it is ready (`background/synchronise.rs`).

use super::create_key::bypass;
use super::initial_properties::ForNewKey;
use super::key_metadata::{KeyMetadata, MultiRegionConfiguration};
use super::key_set_size::check_size;
use super::refused::{control_refused, not_primary, unknown_region};
use crate::authorise::{Access, Resource};
use crate::caller::CallElsewhere;
use crate::names::with_account_arns;
use crate::unresolved::Asked;
use crate::{Authenticated, Caller, KeyEntry, KmsError, Service, resolve::Accept};
use kms_audit::{Elements, Member};
use kms_core::control::{AddReplica, ControlBody, InitialProperties, KeySet, Refusal, RegionRole, SealedBox};
use kms_policy::{Action, KeyFacts, MultiRegionKeyType, Pairs};
use kms_types::{KeyArn, KeyMaterialId, KeyState, KmsOperation, Partition, RegionName};
use std::collections::BTreeMap;

/// Most attempts to seal the materials while rotations are staged.
const ATTEMPTS: usize = 5;

/// The request.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the members are the API's own")]
pub struct ReplicateKeyRequest {
    pub key_id: String,
    pub replica_region: RegionName,
    pub policy: Option<String>,
    /// Conditions distinguish its absence from `false`.
    pub bypass_policy_lockout_safety_check: Option<bool>,
    pub description: Option<String>,
    pub tags: Vec<(String, String)>,
}

/// The response.
#[derive(Clone, Debug)]
#[expect(missing_docs, reason = "the members are the API's own")]
pub struct ReplicateKeyResponse {
    pub replica_key_metadata: KeyMetadata,
    pub replica_policy: String,
    /// Absent from AWS's response if there are none.
    pub replica_tags: Vec<(String, String)>,
}

impl Service {
    /// `ReplicateKey`. Returns when the replica exists in its Region. It is usable shortly after. A Region that cannot
    /// be reached creates the replica when it is back.
    ///
    /// # Errors
    /// [`KmsError`] with AWS's code and text.
    pub async fn replicate_key(
        &self,
        request: Authenticated<ReplicateKeyRequest>,
    ) -> Result<ReplicateKeyResponse, KmsError> {
        let Authenticated { caller, request } = request;
        let replica_region = request.replica_region.as_str();
        let access = self.access(&caller, Action::ReplicateKey).with(|r| r.replica_region(replica_region));
        let entry = self.resolve(&access, &request.key_id, Accept::KeyOnly).await?;
        let arn = KeyArn { region: request.replica_region.clone(), ..entry.arn() };
        let create = self.authorise_replica(&caller, &entry, &request, &arn)?;
        let asked = Asked::ReplicateKey(Box::new(request.clone()));
        let is_done =
            self.is_done_by_earlier_attempt(&caller, &asked, &entry).await? && !self.is_out_of_use(&arn).await;
        if !is_done {
            check_is_multi_region_primary(&entry)?;
            entry.check_state(KmsOperation::ReplicateKey)?;
            self.check_replica_region(&entry, &request.replica_region)?;
        }
        let initial = ForNewKey {
            primary: Some(&entry),
            policy: request.policy.as_deref(),
            bypass_lockout_check: request.bypass_policy_lockout_safety_check.unwrap_or_default(),
            description: request.description.as_deref(),
            tags: &request.tags,
        };
        let initial = initial.check(self, &create, &arn).await?;
        caller.details.show_elsewhere(creation_of_replica(&entry, arn, &initial));
        let (replica, key_id) = (&request.replica_region, &entry.record.key_id);
        let is_reachable = is_done || self.reserve_replica(replica, key_id, entry.record.account).await?;
        if !is_done {
            self.add_replica(&caller, &asked, &entry, replica, &initial).await?;
        }
        if is_reachable {
            self.peers().await_replica(replica, key_id, self.config().peer_deadline).await;
        }
        Ok(ReplicateKeyResponse {
            replica_key_metadata: self.new_replica(&entry, replica, &initial),
            replica_policy: with_account_arns(self.partition(), &initial.policy),
            replica_tags: request.tags,
        })
    }

    /// Returns whether a replica's Region reports it as disabled or pending deletion. The control log learns that later.
    async fn is_out_of_use(&self, replica: &KeyArn) -> bool {
        let report = self.peers().replica_report(&replica.region, &replica.key_id, self.config().peer_deadline).await;
        let state = report.ok().and_then(|report| report.state);
        matches!(state, Some(KeyState::Disabled | KeyState::PendingDeletion))
    }

    /// Authorises CreateKey in the replica's Region. Identity policies decide, because the replica has no key policy
    /// yet. Returns the access for the new key.
    fn authorise_replica<'a>(
        &'a self,
        caller: &'a Caller,
        entry: &KeyEntry,
        request: &'a ReplicateKeyRequest,
        arn: &KeyArn,
    ) -> Result<Access<'a>, KmsError> {
        let facts = KeyFacts { multi_region: Some(MultiRegionKeyType::Replica), ..entry.facts() };
        let to = |action| {
            self.access(caller, action)
                .with(|r| r.requested_region(request.replica_region.as_str()).key(facts))
                .with(|r| r.request_tags(Pairs::of(&request.tags)).resource_tags(Pairs::of(&request.tags)))
                .with(|r| bypass(r, request.bypass_policy_lockout_safety_check))
        };
        let create = to(Action::CreateKey);
        create.authorise(Resource::Account)?;
        if !request.tags.is_empty() {
            to(Action::TagResource).authorise(Resource::New(&arn.to_string()))?;
        }
        Ok(create)
    }

    /// Checks the replica's Region. AWS's codes for a wrong Region are not verified. Its texts are, except the one for
    /// an unknown Region.
    fn check_replica_region(&self, entry: &KeyEntry, replica: &RegionName) -> Result<(), KmsError> {
        if replica == self.region() {
            return Err(KmsError::service(format!("{replica} cannot have a replica because it contains the primary.")));
        }
        let key_id = &entry.record.key_id;
        let (role, is_holder) = self.published().read(|_, control| {
            let role = control.region(replica).map(|line| line.role);
            (role, control.key_set(key_id).is_some_and(|set| set.is_held_by(replica)))
        });
        if is_holder {
            return Err(control_refused(entry, replica, &Refusal::ReplicaExists));
        }
        match role {
            Some(RegionRole::Full) => Ok(()),
            Some(RegionRole::Witness) => Err(unknown_region(replica)),
            None if Partition::of_region(replica) != Partition::of_region(self.region()) => Err(KmsError::service(
                "The replica key Region must be in the same AWS partition as the primary key Region.",
            )),
            None => Err(unknown_region(replica)),
        }
    }

    /// Commits the replica with a box for every material version that exists at the commit.
    async fn add_replica(
        &self,
        caller: &Caller,
        asked: &Asked,
        entry: &KeyEntry,
        replica: &RegionName,
        initial: &InitialProperties,
    ) -> Result<(), KmsError> {
        let key_id = &entry.record.key_id;
        self.check_new_replica(entry, replica, &initial.tags).await?;
        if entry.set.as_ref().is_some_and(|set| set.lifted_order() < set.disable_order) {
            // The new replica starts disabled unless the control log knows that this key was enabled again.
            self.synchronise(key_id).await?;
        }
        for _ in 0..ATTEMPTS {
            let (set, line) = self
                .published()
                .read(|_, control| (control.key_set(key_id).cloned(), control.region(replica).cloned()));
            let set = set.ok_or_else(|| KmsError::KeyNotFound(entry.arn()))?;
            if set.primary != *self.region() {
                return Err(not_primary(entry));
            }
            let line = line.ok_or_else(|| unknown_region(replica))?;
            let body = AddReplica {
                key_id: *key_id,
                expected_epoch: set.epoch,
                replica: replica.clone(),
                boxes: self.boxes_for(&set, replica, &line.sealing_public_key).await?,
                initial: initial.clone(),
                primary_tags: self.tags_for_rules(entry),
            };
            match self.propose_asked(caller, asked.clone(), ControlBody::AddReplica(body)).await? {
                Ok(attempt) => {
                    attempt.settle();
                    return Ok(());
                }
                Err(Refusal::BoxesMismatch) => {}
                Err(refusal) => return Err(control_refused(entry, replica, &refusal)),
            }
        }
        Err(control_refused(entry, replica, &Refusal::BoxesMismatch))
    }

    /// Seals every material version of the key, including a staged one, to one Region.
    async fn boxes_for(
        &self,
        set: &KeySet,
        replica: &RegionName,
        public_key: &[u8],
    ) -> Result<BTreeMap<KeyMaterialId, SealedBox>, KmsError> {
        let mut boxes = BTreeMap::new();
        // Imported material is not copied: the caller imports it into each Region.
        if set.is_external() {
            return Ok(boxes);
        }
        check_size(set.materials.len(), set.holders.len() + 1)?;
        for version in &set.materials {
            let (key_id, material_id) = (&set.key_id, &version.material_id);
            // This Region may not have installed the material of a recent rotation or of a former primary yet.
            if !self.regional().await_material(key_id, material_id, self.config().catch_up_deadline).await {
                return Err(KmsError::DependencyTimeout);
            }
            let material = self.keyring().material(key_id, material_id)?;
            boxes.insert(*material_id, self.keyring().seal(key_id, &material, replica, public_key)?);
        }
        Ok(boxes)
    }

    /// Returns the metadata of the committed replica. Its state is Creating, as on AWS.
    fn new_replica(&self, entry: &KeyEntry, replica: &RegionName, initial: &InitialProperties) -> KeyMetadata {
        let set = self.published().read(|_, control| control.key_set(&entry.record.key_id).cloned());
        let added_at = set.as_ref().and_then(|set| set.holders.get(replica)).map(|holder| holder.added_at);
        let replicas = set.iter().flat_map(|set| set.replicas().cloned()).collect();
        let record = &entry.record;
        KeyMetadata {
            arn: KeyArn { region: replica.clone(), ..entry.arn() },
            account: record.account,
            creation_date: added_at.unwrap_or_else(|| self.now()),
            description: initial.description.clone(),
            key_usage: record.usage,
            key_state: KeyState::Creating,
            key_spec: record.spec,
            origin: record.origin,
            deletion_date: None,
            pending_deletion_window_in_days: None,
            current_key_material_id: None,
            expiration_model: None,
            valid_to: None,
            multi_region: Some(MultiRegionConfiguration {
                is_primary: false,
                primary: self.region().clone(),
                replicas,
            }),
        }
    }
}

/// Returns the `CreateKey` that CloudTrail shows in the Region of a new replica.
fn creation_of_replica(primary: &KeyEntry, replica: KeyArn, initial: &InitialProperties) -> CallElsewhere {
    let record = &primary.record;
    let properties = Elements::new()
        .text(Member::DESCRIPTION, initial.description.clone())
        .text(Member::KEY_SPEC, record.spec.to_string())
        .text(Member::KEY_USAGE, record.usage.to_string())
        .text(Member::ORIGIN, record.origin.as_str())
        .flag(Member::MULTI_REGION, true);

    let metadata =
        properties.clone().text(Member::KEY_ID, record.key_id.to_string()).text(Member::ARN, replica.to_string());
    CallElsewhere {
        key: replica,
        operation: KmsOperation::CreateKey,
        parameters: properties.text(Member::POLICY, initial.policy.to_string()),
        response: Elements::new().object(Member::KEY_METADATA, metadata),
    }
}

/// Checks that a key is a multi-Region primary. AWS's text for a single-Region key is verified, its code is not.
pub(crate) fn check_is_multi_region_primary(entry: &KeyEntry) -> Result<(), KmsError> {
    if !entry.record.is_multi_region() {
        return Err(KmsError::UnsupportedOperation(Some(format!("{} is not a multi-region key.", entry.arn()))));
    }
    if entry.is_primary() { Ok(()) } else { Err(not_primary(entry)) }
}
