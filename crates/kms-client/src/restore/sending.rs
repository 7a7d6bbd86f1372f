//! Sends one source to its Region in batches, with all secrets sealed to that Region.

use super::{Findings, Options, Source};
use crate::{Client, ClientError, Event, Majority, Result};
use kms_core::control::ControlChange;
use kms_core::control::identity::{IdentityChange, NameId};
use kms_core::recovery::backup::{KeyBackup, SharedBackup};
use kms_core::recovery::restore::{Answer, Batch, Preference, ReplicaName, SharedItem};
use kms_core::regional::Removal;
use kms_crypto::{BackupIdentity, Entropy, SealInfo, SealingPublicKey, SecretInfo, seal};
use kms_proto::backup_codec::{encode_header, encode_key, encode_loss_record, encode_removals, encode_shared};
use kms_proto::cluster::v1::{
    ClusterRestoreStep, DescribeSealingKeyRequest, ItemFate, KeyFate, LostImport, RestoreKeysRequest,
    RestoreKeysResponse, RestoredKey, SealedKey, SealedMaterial,
};
use kms_types::{GrantId, NameEpoch, RegionName};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// About how many bytes of keys one call has.
const BYTES_PER_CALL: usize = 1 << 20;
/// Time between two reports of progress.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);

/// The plan to which the operator has agreed, and the means to seal secrets for it.
#[derive(Clone, Copy)]
pub(super) struct Agreement<'a> {
    pub(super) plan: &'a Findings,
    pub(super) key: &'a SealingPublicKey,
    pub(super) identity: &'a BackupIdentity,
    pub(super) entropy: &'a dyn Entropy,
}

/// A plan, or with an agreement the restore itself.
pub(super) struct Sending<'a> {
    pub(super) client: &'a Client,
    pub(super) region: &'a RegionName,
    pub(super) source: &'a Source,
    pub(super) options: &'a Options,
    pub(super) agreed: Option<Agreement<'a>>,
}

impl Sending<'_> {
    /// Sends every key for a plan, or the keys that an agreed plan needs with their material.
    pub(super) async fn send(&self, findings: &mut Findings) -> Result<()> {
        let (backup, keys_only) = (&self.source.backup, self.options.keys_only);
        let mut shared = Vec::new();
        // The first call also has the Region check the signature of a backup without keys.
        self.ask(RestoreKeysRequest::default(), false).await?;
        if self.agreed.is_some() {
            // The backup's own cluster finds skipped changes by comparing the states with its directory.
            let skipped = if self.source.is_foreign && !keys_only { backup.skipped_changes() } else { None };
            for record in backup.losses.iter().chain(&skipped) {
                let loss_record = Some(encode_loss_record(record));
                self.ask(RestoreKeysRequest { loss_record, ..Default::default() }, true).await?;
            }
        }

        let states = if self.source.is_foreign { backup.shared_for_new_cluster() } else { backup.shared_history() };
        for state in states.into_iter().filter(|state| !keys_only && !state.is_empty()) {
            let probe = RestoreKeysRequest { landmarks: landmarks(state, []), ..Default::default() };
            shared.push((state, self.ask(probe, false).await?.needs_shared));
        }
        // In a new cluster, the last directory decides whom the names in keys mean. An empty one does too, unless the file
        // is so old that it may only have left its directory out.
        let empty = backup.shared.last().filter(|_| !keys_only && backup.signed.header.signing_key_id.is_some());
        let directory = shared.first().map(|(state, _)| *state).or(empty).filter(|_| self.source.is_foreign);

        let mut batches = Vec::new();
        if keys_only && self.source.is_foreign {
            // A revoked administrator could otherwise use the restored keys.
            let operators = backup.shared.iter().filter_map(|state| Some((state, state.operators_part()?)));
            batches.extend(operators.map(|(state, part)| Batch::Shared(state, vec![part])));
        }
        batches.extend(backup.source.batches(shared, self.source.is_foreign, &self.options.brought_back));

        let (mut sent, mut shown, mut taken) = (0, Instant::now(), None);
        for batch in batches {
            let mut request = RestoreKeysRequest::default();
            match batch {
                Batch::Shared(state, parts) => {
                    let roles = parts.iter().flat_map(|part| part.directory.roles());
                    request.landmarks = landmarks(state, roles.map(|role| role.trust_names));
                    request.shared = parts.iter().map(|part| self.with_secrets(part)).collect::<Result<_>>()?;
                    let agreed = self
                        .agreed
                        .iter()
                        .flat_map(|it| [ItemFate::Replaced, ItemFate::Deleted].map(|fate| it.plan.items(fate)));
                    request.agreed_items = agreed.flatten().cloned().collect();
                }
                Batch::EndOfShared(state) if self.agreed.is_some() && findings.obstacles.is_empty() => {
                    (request.landmarks, request.ends_shared) = (landmarks(state, []), true);
                }
                Batch::Removals(mut removals) => {
                    removals.retain(|(removal, _)| !keys_only || removal.is_part_of_single_region_key());
                    if removals.is_empty() {
                        continue;
                    }
                    request.removals = Some(encode_removals(&removals));
                }
                Batch::EndOfShared(_) => continue,
                Batch::Keys(keys) => {
                    sent += keys.iter().filter(|(key, _)| key.part == 0).count();
                    let directory = directory.map(|it| (it, &*taken.get_or_insert_with(|| taken_names(it, findings))));
                    self.send_keys(keys, directory, findings).await?;
                    if shown.elapsed() >= PROGRESS_INTERVAL {
                        self.client.report(Event::Step(format!("{sent} of {} keys", backup.source.keys.len())));
                        shown = Instant::now();
                    }
                    continue;
                }
            }
            findings.add(self.ask(request, self.agreed.is_some()).await?);
        }
        Ok(())
    }

    /// Records the beginning or the end of the Region's restore of a lost cluster.
    pub(super) async fn record(&self, regions: &BTreeSet<RegionName>, is_done: bool) -> Result<()> {
        let step = ClusterRestoreStep { regions: regions.iter().map(ToString::to_string).collect(), is_done };
        self.ask(RestoreKeysRequest { cluster_restore: Some(step), ..Default::default() }, true).await.map(drop)
    }

    async fn send_keys(
        &self,
        mut keys: Vec<(KeyBackup, Option<GrantId>)>,
        directory: Option<(&SharedBackup, &BTreeSet<NameId>)>,
        findings: &mut Findings,
    ) -> Result<()> {
        keys.retain(|(key, _)| {
            let key_id = &key.record.key_id;
            let is_needed = self.agreed.is_none_or(|it| it.plan.to_send.contains(key_id.as_str()));
            is_needed && !(self.options.keys_only && key_id.is_multi_region())
        });
        let mut keys = keys.into_iter().peekable();
        while keys.peek().is_some() {
            let (mut request, mut epochs, mut bytes) = (RestoreKeysRequest::default(), BTreeSet::new(), 0);
            let mut destroyed = BTreeSet::new();
            let mut departures = Vec::new();
            while let Some((mut key, grants_after)) = keys.next_if(|_| bytes < BYTES_PER_CALL) {
                let (all, key_id) = (key.grants.len(), key.record.key_id);
                let source = &self.source.backup.source;
                let is_destroyed = source.has_destroyed(&key) && !self.options.brought_back.contains(&key_id);
                let is_succeeded = source.has_departed(&key) && findings.returning.contains(key_id.as_str());
                if is_destroyed || is_succeeded && key.part == 0 {
                    destroyed.insert(key_id.to_string());
                }
                let departure = source.removals.get_key_value(&Removal::Departure(key_id));
                departures.extend(departure.map(|(removal, stamp)| (removal.clone(), *stamp)));
                key.grants.retain(|grant| directory.is_none_or(|(it, taken)| it.keeps_grantee(grant, taken)));
                findings.grants_left_out += (all - key.grants.len()) as u64;
                epochs.extend(key.grants.iter().map(|grant| grant.names).chain([key.record.policy_names]));
                let sealed = SealedKey {
                    key: encode_key(&key),
                    materials: self.materials(&key)?,
                    may_replace: Some(true),
                    grants_after: grants_after.map(|grant_id| grant_id.as_bytes().to_vec()),
                };
                bytes += sealed.key.len() + sealed.materials.iter().map(|it| it.sealed.len()).sum::<usize>();
                request.keys.push(sealed);
                request.lost_imports.extend(self.lost_imports(&key));
                request.destroyed_key_ids.extend(self.options.brought_back.get(&key_id).map(ToString::to_string));
                match self.options.answers.get(&key_id).copied() {
                    Some(Answer::SameReplica) => request.same_replica_key_ids.push(key_id.to_string()),
                    Some(Answer::NewReplica(seen_at)) => {
                        request.new_replicas.push(ReplicaName { key_id, seen_at }.to_string())
                    }
                    None => {}
                }
            }
            for (generation, reach) in &self.source.backup.coverage.positions {
                let batch = request.reached_batches.entry(*generation).or_default();
                *batch = reach.batch.max(*batch);
            }
            request.landmarks = directory.and_then(|(it, _)| landmarks(it, epochs));
            if !departures.is_empty() {
                request.removals = Some(encode_removals(&departures));
            }
            let mut answer = self.ask(request, self.agreed.is_some()).await?;
            // A plan is made before the Region has the tombstones. A destroyed key matters only if the Region has it, and so
            // does a departed replica whose successor returns from a newer source.
            let is_there = |key: &RestoredKey| matches!(key.fate(), KeyFate::Exists | KeyFate::Completes);
            answer.keys.retain(|key| is_there(key) || !destroyed.contains(&key.key_id));
            findings.add(answer);
        }
        Ok(())
    }

    async fn ask(&self, content: RestoreKeysRequest, changes: bool) -> Result<RestoreKeysResponse> {
        let (signed, region) = (&self.source.backup.signed, self.region);
        let request = RestoreKeysRequest {
            header: encode_header(&signed.header),
            digest: signed.digest.to_vec(),
            signing_key_id: signed.end.signing_key_id.to_vec(),
            signature: signed.end.signature.clone(),
            new_cluster: self.source.is_foreign,
            second_cluster: self.options.second_cluster,
            is_unrelated: self.source.is_unrelated,
            keys_only: self.options.keys_only,
            is_current: self.source.is_current,
            is_folder: self.source.is_folder,
            prefers_backup: self.options.preference.map(|it| it == Preference::Backup),
            ..content
        };
        let mut service = self.client.backup(region)?;
        if changes {
            self.client.change(region, service.restore_keys(request)).await
        } else {
            self.client.change(region, service.plan_restore(request)).await
        }
    }

    fn lost_imports(&self, key: &KeyBackup) -> impl Iterator<Item = LostImport> {
        let all = &self.source.backup.source.lost_imports;
        let lost = key.record.materials.iter().filter_map(|version| all.get_key_value(&version.material_id));
        lost.map(|(id, at)| LostImport { material_id: id.as_bytes().to_vec(), at_ms: at.millis() })
    }

    /// Returns the material of a key, sealed to the Region. A plan needs none.
    fn materials(&self, key: &KeyBackup) -> Result<Vec<SealedMaterial>> {
        let Some(agreed) = self.agreed.filter(|_| key.part == 0) else { return Ok(Vec::new()) };
        let (backup, key_id) = (&self.source.backup, &key.record.key_id);
        let (cluster_id, region) = (&backup.signed.header.cluster_id, self.region);
        let present = key.record.materials.iter().filter(|version| version.is_present());
        let known = present.filter_map(|version| backup.materials.get_key_value(&(*key_id, version.material_id)));
        let sealed = known.map(|((_, material_id), material)| {
            let info = SealInfo { cluster_id, key_id, material_id, source: region, destination: region };
            let sealed = seal(agreed.key, &info, material, agreed.entropy).map_err(ClientError::caused_by)?;
            Ok(SealedMaterial { material_id: material_id.as_bytes().to_vec(), sealed })
        });
        sealed.collect()
    }

    /// Encodes a part whose secrets are sealed to the Region instead of the recipient. A plan needs no secrets.
    fn with_secrets(&self, part: &SharedBackup) -> Result<Vec<u8>> {
        let reseal = |mut row| {
            if let (ControlChange::Identity(IdentityChange::PutAccessKey(entry)), Some(agreed)) =
                (&mut row, self.agreed)
            {
                let (cluster_id, name) = (self.client.cluster_id(), SecretInfo::name_of_access_key(&entry.id));
                let info = SecretInfo { cluster_id, name: &name, source: self.region, destination: self.region };
                for secret in Arc::make_mut(entry).boxes.values_mut() {
                    let resealed =
                        agreed.identity.reseal_access_key(&info, &secret.sealed.bytes, agreed.key, agreed.entropy);
                    secret.sealed.bytes = resealed.map_err(ClientError::caused_by)?;
                }
            }
            Ok(row)
        };
        Ok(encode_shared(&part.rows().map(reseal).collect::<Result<_>>()?))
    }
}

fn landmarks(state: &SharedBackup, epochs: impl IntoIterator<Item = NameEpoch>) -> Option<Vec<u8>> {
    Some(encode_shared(&state.landmarks(epochs)))
}

/// Returns the backup's users and roles whose names belong to other principals in the cluster, or may come to.
fn taken_names(SharedBackup { directory, .. }: &SharedBackup, findings: &Findings) -> BTreeSet<NameId> {
    let users = directory.principals().map(|user| NameId::User(user.id.clone()));
    let all = users.chain(directory.roles().map(|role| NameId::Role(role.id.clone())));
    let own =
        [ItemFate::Returns, ItemFate::Replaced, ItemFate::Unchanged].into_iter().flat_map(|it| findings.items(it));
    let (own, taken): (BTreeSet<_>, BTreeSet<_>) = (own.collect(), findings.items(ItemFate::Taken).collect());
    let is_taken = |name: String| taken.contains(&name) || !own.contains(&name);
    all.filter(|id| is_taken(SharedItem::Principal(id.clone()).to_string())).collect()
}

/// Returns the key to which material for a Region is sealed, as another Region has it in the control log. So an
/// attacker with the Region's certificate alone gets nothing.
pub(super) async fn sealing_key(client: &Client, region: &RegionName) -> Result<SealingPublicKey> {
    let others = client.regions_except(Some(region));
    let candidates = if others.is_empty() { vec![region.clone()] } else { others };
    let through = Majority::find_among(client, candidates).await?.region();

    let request = DescribeSealingKeyRequest { region: region.to_string(), is_current: true, with_loss: false };
    let answer = client.change(&through, client.region_keys(&through)?.describe_sealing_key(request)).await?;
    if !answer.unconfirmed_fingerprint.is_empty() {
        let text = "has new keys that no operator has confirmed; see `meridian region trust --help`";
        return Err(ClientError::failed(format!("{region} {text}")));
    }
    SealingPublicKey::from_bytes(&answer.sealing_public_key).map_err(ClientError::caused_by)
}
