//! Sends the content of a backup to its Region in batches, with all secrets sealed to that Region.

use super::file::{BackupFile, Next};
use super::plan::Plan;
use super::survey::Survey;
use crate::exit::Failure;
use crate::output;
use kms_client::Client;
use kms_core::backup::{KeyBackup, SharedBackup};
use kms_core::control::ControlChange;
use kms_core::control::identity::{IdentityChange, NameId};
use kms_core::restore::SharedItem;
use kms_crypto::{BackupIdentity, KeyMaterial, SealInfo, SealingPublicKey, SecretInfo, seal};
use kms_node::node::system::SystemEntropy;
use kms_proto::backup_codec::{encode_key, encode_shared};
use kms_proto::cluster::v1::{DescribeSealingKeyRequest, ItemFate, RestoreKeysRequest, SealedKey, SealedMaterial};
use kms_service::SecretName;
use kms_types::{KeyId, KeyMaterialId, NameEpoch, RegionName};
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Most keys, most shared parts, and about how many bytes, in one call. Shared parts return one after another.
const KEYS_PER_CALL: usize = 100;
const SHARED_PER_CALL: usize = 5;
const BYTES_PER_CALL: usize = 1 << 20;
/// Time between two lines of progress.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);

/// How the operator restores.
#[derive(Debug)]
pub(super) struct Terms {
    pub(super) new_cluster: bool,
    pub(super) keys_only: bool,
    /// Whether the backup has every change up to now.
    pub(super) is_current: bool,
    pub(super) brought_back: BTreeSet<KeyId>,
}

/// A restore to the Region from which the backup is.
pub(super) struct Sending<'a> {
    pub(super) client: &'a Client,
    pub(super) region: &'a RegionName,
    pub(super) identity: &'a BackupIdentity,
    /// Opens the backup at its beginning.
    pub(super) source: &'a dyn Fn() -> io::Result<Box<dyn Read + 'a>>,
    pub(super) survey: &'a Survey,
    pub(super) terms: &'a Terms,
}

/// The plan to which the operator has agreed, and the key to which secrets are sealed for it.
type Agreed<'a> = Option<(&'a Plan, &'a SealingPublicKey)>;

impl Sending<'_> {
    /// Asks what a restore would do.
    pub(super) async fn plan(&self) -> anyhow::Result<Plan> {
        let mut plan = Plan::default();
        self.send_shared(None, &mut plan).await?;
        self.send_keys(None, &mut plan).await?;
        for key_id in self.terms.brought_back.iter().map(KeyId::as_str) {
            if plan.is_destroyed(key_id) {
                plan.add_obstacle(
                    key_id.to_owned(),
                    "a multi-Region key that its owner deleted never returns".to_owned(),
                );
            } else if !plan.mentions(key_id) {
                plan.add_obstacle(key_id.to_owned(), "it is not among the keys of this restore".to_owned());
            }
        }
        Ok(plan)
    }

    /// Returns whether carrying out a plan has any effect, even if only on the Region's records.
    pub(super) fn has_steps(&self, plan: &Plan) -> bool {
        !plan.to_send.is_empty() || self.shared().is_some()
    }

    /// Carries out a plan, and returns the report.
    pub(super) async fn restore(&self, plan: &Plan) -> anyhow::Result<Plan> {
        let (key, mut report) = (self.sealing_key().await?, Plan::default());
        self.send_shared(Some((plan, &key)), &mut report).await?;
        self.send_keys(Some((plan, &key)), &mut report).await?;
        report.complete_from(plan);
        Ok(report)
    }

    /// Returns the users, roles and residency rules, if they return.
    fn shared(&self) -> Option<&SharedBackup> {
        Some(&self.survey.shared).filter(|shared| self.terms.new_cluster && !self.terms.keys_only && !shared.is_empty())
    }

    async fn send_shared(&self, agreed: Agreed<'_>, plan: &mut Plan) -> anyhow::Result<()> {
        let Some(shared) = self.shared() else { return Ok(()) };
        for stage in shared.stages() {
            let mut batch = Batch::default();
            for part in stage {
                let bytes = encode_shared(&self.with_secrets(&part, agreed)?);
                if !batch.has_room_for(bytes.len()) {
                    self.call(std::mem::take(&mut batch), agreed, plan).await?;
                }
                batch.epochs.extend(part.directory.roles().map(|role| role.trust_names));
                batch.bytes += bytes.len();
                batch.shared.push(bytes);
            }
            self.call(batch, agreed, plan).await?;
        }
        if agreed.is_some() && plan.is_complete() {
            self.call(Batch { ends_shared: true, ..Batch::default() }, agreed, plan).await?;
        }
        Ok(())
    }

    /// Sends every key for a plan, or the keys that an agreed plan needs with their material.
    async fn send_keys(&self, agreed: Agreed<'_>, plan: &mut Plan) -> anyhow::Result<()> {
        let mut file = BackupFile::open((self.source)()?, self.identity)?;
        let (taken, mut last_grant) = (self.taken_names(plan), None);
        let (mut batch, mut sent, mut shown) = (Batch::default(), 0_u64, Instant::now());
        loop {
            let (mut backup, materials) = match file.next()? {
                Next::Key(backup, materials) => (backup, materials),
                Next::Shared(_) => continue,
                Next::End(..) => return self.call(batch, agreed, plan).await,
            };
            let key_id = backup.record.key_id;
            let is_needed = agreed.is_none_or(|(plan, _)| plan.to_send.contains(key_id.as_str()));
            if !is_needed || (self.terms.keys_only && key_id.is_multi_region()) {
                continue;
            }
            if let Some(shared) = self.shared() {
                let all = backup.grants.len();
                backup.grants.retain(|grant| shared.keeps_grantee(grant, &taken));
                plan.grants_left_out += (all - backup.grants.len()) as u64;
            }
            let mut sealed = self.sealed(&backup, &materials, agreed)?;
            last_grant = last_grant.filter(|_| backup.part > 0);
            sealed.grants_after = last_grant.map(Vec::from);
            last_grant = backup.grants.last().map(|grant| *grant.grant_id.as_bytes()).or(last_grant);
            let size = sealed.key.len() + sealed.materials.iter().map(|material| material.sealed.len()).sum::<usize>();
            if !batch.has_room_for(size) || batch.ids.contains(&key_id) {
                self.call(std::mem::take(&mut batch), agreed, plan).await?;
            }
            batch.epochs.extend(backup.grants.iter().map(|grant| grant.names).chain([backup.record.policy_names]));
            batch.bytes += size;
            batch.ids.insert(key_id);
            batch.keys.push(sealed);
            sent += u64::from(backup.part == 0);
            if shown.elapsed() >= PROGRESS_INTERVAL {
                output::note(format_args!("{sent} of {} keys …", self.survey.end.keys));
                shown = Instant::now();
            }
        }
    }

    /// Returns the backup's users and roles whose names belong to other principals in the cluster, or may come to.
    fn taken_names(&self, plan: &Plan) -> BTreeSet<NameId> {
        let Some(SharedBackup { directory, .. }) = self.shared() else { return BTreeSet::new() };
        let users = directory.principals().map(|user| NameId::User(user.id.clone()));
        let all = users.chain(directory.roles().map(|role| NameId::Role(role.id.clone())));
        let own: BTreeSet<&String> = [ItemFate::Returns, ItemFate::Replaced, ItemFate::Unchanged]
            .into_iter()
            .flat_map(|fate| plan.items(fate))
            .collect();
        let taken: BTreeSet<&String> = plan.items(ItemFate::Taken).collect();
        let is_taken = |name: String| taken.contains(&name) || !own.contains(&name);
        all.filter(|id| is_taken(SharedItem::Principal(id.clone()).to_string())).collect()
    }

    async fn call(&self, batch: Batch, agreed: Agreed<'_>, plan: &mut Plan) -> anyhow::Result<()> {
        if batch.is_empty() && !batch.ends_shared {
            return Ok(());
        }
        let (survey, terms, has_shared) = (self.survey, self.terms, !batch.shared.is_empty());
        let agreed_items = agreed
            .iter()
            .filter(|_| has_shared)
            .flat_map(|(plan, _)| plan.items(ItemFate::Replaced).chain(plan.items(ItemFate::Deleted)));
        let request = RestoreKeysRequest {
            header: survey.header_bytes.clone(),
            digest: survey.digest.to_vec(),
            signing_key_id: survey.end.signing_key_id.to_vec(),
            signature: survey.end.signature.clone(),
            new_cluster: terms.new_cluster,
            keys_only: terms.keys_only,
            is_current: terms.is_current,
            destroyed_key_ids: terms.brought_back.intersection(&batch.ids).map(ToString::to_string).collect(),
            keys: batch.keys,
            shared: batch.shared,
            agreed_items: agreed_items.cloned().collect(),
            ends_shared: batch.ends_shared,
            landmarks: self.shared().map(|shared| encode_shared(&shared.landmarks(batch.epochs))),
        };
        let (region, mut service) = (self.region, self.client.backup(self.region)?);
        let answer = match agreed {
            Some(_) => self.client.change(region, service.restore_keys(request)).await?,
            None => self.client.change(region, service.plan_restore(request)).await?,
        };
        if has_shared && !answer.compares_material {
            return Err(Failure::failed(format!(
                "{region} runs an earlier version than the one that made this backup"
            ))
            .into());
        }
        plan.add(answer);
        Ok(())
    }

    fn sealed(
        &self,
        backup: &KeyBackup,
        materials: &BTreeMap<KeyMaterialId, KeyMaterial>,
        agreed: Agreed<'_>,
    ) -> anyhow::Result<SealedKey> {
        let key_id = &backup.record.key_id;
        let may_replace = Some(agreed.is_none_or(|(plan, _)| plan.replaced.contains(key_id.as_str())));
        let mut sealed = SealedKey { key: encode_key(backup), materials: Vec::new(), may_replace, grants_after: None };
        let Some((_, key)) = agreed else { return Ok(sealed) };
        for (material_id, material) in materials {
            let cluster_id = &self.survey.header.cluster_id;
            let info = SealInfo { cluster_id, key_id, material_id, source: self.region, destination: self.region };
            let bytes = seal(key, &info, material, &SystemEntropy)?;
            sealed.materials.push(SealedMaterial { material_id: material_id.as_bytes().to_vec(), sealed: bytes });
        }
        Ok(sealed)
    }

    /// Returns a part whose secrets are sealed to the Region instead of the recipient. A plan needs no secrets.
    fn with_secrets(&self, part: &SharedBackup, agreed: Agreed<'_>) -> anyhow::Result<SharedBackup> {
        let reseal = |mut row| {
            if let (ControlChange::Identity(IdentityChange::PutAccessKey(entry)), Some((_, key))) = (&mut row, agreed) {
                let (cluster_id, name) =
                    (&self.survey.header.cluster_id, SecretName::AccessKey(entry.id.clone()).to_string());
                let info = SecretInfo { cluster_id, name: &name, source: self.region, destination: self.region };
                for secret in Arc::make_mut(entry).boxes.values_mut() {
                    secret.sealed.bytes =
                        self.identity.reseal_access_key(&info, &secret.sealed.bytes, key, &SystemEntropy)?;
                }
            }
            Ok(row)
        };
        part.rows().map(reseal).collect()
    }

    /// Returns the key to which material for the Region is sealed, as another Region has it in the control log. So an
    /// attacker with the Region's certificate alone gets nothing.
    async fn sealing_key(&self) -> anyhow::Result<SealingPublicKey> {
        let others: Vec<_> = self.client.regions().filter(|other| *other != self.region).collect();
        let asked = if others.is_empty() { vec![self.region] } else { others };
        let mut failure = None;
        for through in asked {
            let mut keys = self.client.region_keys(through)?;
            let request =
                DescribeSealingKeyRequest { region: self.region.to_string(), is_current: true, with_loss: false };
            match self.client.change(through, keys.describe_sealing_key(request)).await {
                Ok(answer) if !answer.unconfirmed_fingerprint.is_empty() => {
                    let text = "has new keys that no operator has confirmed; see `meridian region trust --help`";
                    return Err(Failure::failed(format!("{} {text}", self.region)).into());
                }
                Ok(answer) => return Ok(SealingPublicKey::from_bytes(&answer.sealing_public_key)?),
                Err(error) => failure = Some(error),
            }
        }
        Err(failure.map_or_else(|| Failure::failed("the cluster has no Region"), Failure::from).into())
    }
}

/// The content of the next call.
#[derive(Default)]
struct Batch {
    ids: BTreeSet<KeyId>,
    keys: Vec<SealedKey>,
    shared: Vec<Vec<u8>>,
    ends_shared: bool,
    /// The epochs of its texts that name principals.
    epochs: BTreeSet<NameEpoch>,
    bytes: usize,
}

impl Batch {
    const fn is_empty(&self) -> bool {
        self.keys.is_empty() && self.shared.is_empty()
    }

    const fn has_room_for(&self, bytes: usize) -> bool {
        let fits = self.keys.len() < KEYS_PER_CALL && self.shared.len() < SHARED_PER_CALL;
        self.is_empty() || (fits && self.bytes.saturating_add(bytes) <= BYTES_PER_CALL)
    }
}
