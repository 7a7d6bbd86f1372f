//! Keys of Regions that lost their disk, and material that other Regions seal for them again.

use super::{Step, put, signing_keys};
use crate::control::fingerprints::FINGERPRINT_BYTES_MAX;
use crate::control::positions::POSITIONS_MAX;
use crate::control::{
    ClusterRestore, ControlChange, ControlState, DestroyedKey, FileKind, KeptProperties, LossRecord, RecoveryBody,
    Refusal, RegionEntry, RegionRole, RegisterRegion, ReportPositions, ResealMaterial, Rule, SECRETS_MAX, SecretsInUse,
    UnconfirmedKeys,
};
use kms_types::{KeyId, KeyMaterialId, RegionName, Timestamp};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Longest wrapped keys, in bytes. Version 2 has at most 125.
const WRAPPED_KEY_BYTES_MAX: usize = 1024;
/// Most former wrapped keys of a Region.
const FORMER_KEYS_MAX: usize = 8;

impl ControlState {
    pub(super) fn recover(&self, region: &RegionName, at: Timestamp, body: &RecoveryBody) -> Step {
        match body {
            RecoveryBody::KeepKeys { sealing_public_key, wrapped, store_lost } => {
                self.keep_keys(region, sealing_public_key, wrapped, store_lost.then_some(at))
            }
            RecoveryBody::TrustKeys { region, sealing_public_key, signing_public_key } => {
                self.trust_keys(region, at, sealing_public_key, signing_public_key)
            }
            RecoveryBody::ReportDestructions(keys) => self.report_destroyed(region, keys),
            RecoveryBody::WithdrawDestruction { key_id, reported_at } => {
                let known =
                    self.destroyed.get(&DestroyedKey { at: *reported_at, key_id: *key_id, region: region.clone() });
                Ok((known.cloned().map(ControlChange::DeleteDestroyedKey).into_iter().collect(), Vec::new()))
            }
            RecoveryBody::ReportUnopened { key_id, added_at, materials, checksum } => {
                self.report_unopened(region, key_id, *added_at, materials, *checksum)
            }
            RecoveryBody::ResealMaterial(body) => self.reseal_material(region, body),
            RecoveryBody::RestoreMaterial(body) => self.restore_material(region, at, body),
            RecoveryBody::ReportFingerprints(report) => self.report_fingerprints(region, at, report),
            RecoveryBody::ReturnDisableOrder(key_id, order) => self.return_disable_order(region, key_id, *order),
            RecoveryBody::ReportPositions(report) => self.report_positions(region, report),
            RecoveryBody::ReportRestore(report) => self.report_restore(region, report),
            RecoveryBody::ReportMirror(is_mirrored) => self.report_mirror(region, *is_mirrored),
            RecoveryBody::ReportSecrets(report) => self.report_secrets(region, report),
            RecoveryBody::AcceptSecrets => self.accept_secrets(region, at),
            RecoveryBody::ReportLosses(record) => self.report_losses(region, record),
            RecoveryBody::AcceptLostItems => put_lines(self.after_acceptance(&self.full_line(region)?.region, at)),
            RecoveryBody::KeepProperties { key_id, added_at, kept } => {
                self.keep_properties(region, key_id, *added_at, kept)
            }
        }
    }

    /// Updates the entry of a Region that is already in the directory. Keys that differ from the entry's need an
    /// operator's confirmation: with a certificate alone, an attacker could otherwise have every key sealed to
    /// themselves, and sign a forged audit log.
    pub(super) fn renew_line(&self, old: &RegionEntry, at: Timestamp, body: &RegisterRegion) -> Step {
        let (sealing, signing) = (&body.sealing_public_key, &body.signing_public_key);
        let mut entry = old.clone();
        let is_new = !signing.is_empty() && *signing != old.signing_public_key;
        // An entry without a signing key is from a version that did not sign.
        let waits = is_new && !old.signing_public_key.is_empty() && self.follows(Rule::ConfirmedSigningKeys);
        if is_new && !waits {
            (entry.signing_public_key, entry.former_signing_keys) = signing_keys(Some(old), signing);
            // The signing key exists only in the store, so a new one means a new store.
            if !old.signing_public_key.is_empty() {
                entry.recovery.store_lost_at = Some(at);
            }
        }
        let signing = if waits { signing.as_slice() } else { &[] };
        entry.recovery.unconfirmed = (waits || *sealing != old.sealing_public_key).then(|| {
            let known = old.recovery.unconfirmed.as_ref().filter(|known| known.are(sealing, signing));
            known.cloned().unwrap_or_else(|| UnconfirmedKeys {
                sealing_public_key: sealing.clone(),
                signing_public_key: signing.to_vec(),
                since: at,
            })
        });
        put_line(old, entry)
    }

    fn keep_keys(&self, region: &RegionName, public: &[u8], wrapped: &[u8], lost_at: Option<Timestamp>) -> Step {
        let old = self.line(region)?;
        if old.sealing_public_key != public {
            return Err(Refusal::SealingKeyMismatch);
        }
        if !(1..=WRAPPED_KEY_BYTES_MAX).contains(&wrapped.len()) {
            return Err(Refusal::Malformed);
        }
        let mut entry = old.clone();
        entry.recovery.wrapped_keys = wrapped.to_vec();
        entry.recovery.store_lost_at = lost_at.or(old.recovery.store_lost_at);
        put_line(old, entry)
    }

    fn report_fingerprints(&self, region: &RegionName, at: Timestamp, report: &BTreeMap<FileKind, String>) -> Step {
        if report.values().any(|fingerprint| fingerprint.len() > FINGERPRINT_BYTES_MAX) {
            return Err(Refusal::Malformed);
        }
        let old = self.line(region)?;
        let mut entry = old.clone();
        entry.recovery.fingerprints = old.recovery.fingerprints.after(report);

        // A Region reports a former file only if an operator has chosen it.
        let goes_back = report
            .iter()
            .any(|(kind, file)| kind.grants_access() && old.recovery.fingerprints.has_withdrawn(*kind, file));
        if goes_back && self.follows(Rule::AcceptedFiles) {
            entry.recovery.secrets.note_acceptance(at);
        }
        put_line(old, entry)
    }

    fn report_secrets(&self, region: &RegionName, report: &SecretsInUse) -> Step {
        if report.principals.len() > SECRETS_MAX {
            return Err(Refusal::Malformed);
        }
        put_lines(self.after_secrets(self.full_line(region)?, report))
    }

    fn report_losses(&self, region: &RegionName, record: &LossRecord) -> Step {
        if !record.is_valid() {
            return Err(Refusal::Malformed);
        }
        put_lines(self.after_losses(self.line(region)?, record))
    }

    fn accept_secrets(&self, region: &RegionName, at: Timestamp) -> Step {
        let old = self.full_line(region)?;
        let mut entry = old.clone();
        entry.recovery.secrets.accept(at);
        put_line(old, entry)
    }

    fn report_positions(&self, region: &RegionName, report: &ReportPositions) -> Step {
        if report.reached.len().max(report.retired.len()) > POSITIONS_MAX {
            return Err(Refusal::Malformed);
        }
        let old = self.full_line(region)?;
        let mut entry = old.clone();
        entry.recovery.positions = old.recovery.positions.after(report);
        put_line(old, entry)
    }

    fn report_restore(&self, region: &RegionName, report: &ClusterRestore) -> Step {
        let old = self.full_line(region)?;
        let mut entry = old.clone();
        entry.recovery.cluster_restore = old.recovery.cluster_restore.after(report).ok_or(Refusal::Malformed)?;
        put_line(old, entry)
    }

    fn report_mirror(&self, region: &RegionName, is_mirrored: bool) -> Step {
        let old = self.line(region)?;
        let mut entry = old.clone();
        entry.recovery.is_mirrored = is_mirrored;
        put_line(old, entry)
    }

    fn trust_keys(&self, region: &RegionName, at: Timestamp, sealing: &[u8], signing: &[u8]) -> Step {
        let old = self.line(region)?;
        let mut entry = old.clone();
        let confirmed = entry.recovery.unconfirmed.take().filter(|keys| keys.are(sealing, signing));
        let confirmed = confirmed.ok_or(Refusal::SealingKeyMismatch)?;
        let replaced = std::mem::take(&mut entry.recovery.wrapped_keys);
        if self.follows(Rule::FormerSealingKeys) && old.sealing_public_key != sealing && !replaced.is_empty() {
            let former = &mut entry.recovery.former_wrapped_keys;
            former.push(replaced);
            former.drain(..former.len().saturating_sub(FORMER_KEYS_MAX));
        }
        if !signing.is_empty() {
            (entry.signing_public_key, entry.former_signing_keys) = signing_keys(Some(old), signing);
            entry.recovery.store_lost_at = Some(confirmed.since);
        }
        if old.sealing_public_key != sealing {
            entry.sealing_public_key = confirmed.sealing_public_key;
            // Boxes identify the sealing key by this time, so two keys must not share one.
            entry.registered_at = at.max(Timestamp::from_millis(old.registered_at.millis().saturating_add(1)));
        }
        put_line(old, entry)
    }

    fn report_unopened(
        &self,
        region: &RegionName,
        key_id: &KeyId,
        added_at: Timestamp,
        materials: &BTreeSet<KeyMaterialId>,
        checksum: Option<u64>,
    ) -> Step {
        let line = self.full_line(region)?;
        // A new signing key alone does not change what the Region can open.
        let new = line.recovery.unconfirmed.as_ref();
        if new.is_some_and(|new| new.sealing_public_key != line.sealing_public_key) {
            return Err(Refusal::SealingKeyMismatch);
        }
        let mut set = self.set(key_id)?;
        if set.is_external() || !materials.iter().all(|id| set.material(id).is_some()) {
            return Err(Refusal::MaterialNotFound);
        }
        if checksum.is_some_and(|reported| reported != set.checksum_of_boxes(region, materials)) {
            return Err(Refusal::BoxesMismatch);
        }
        let holder = set.holders.get_mut(region).filter(|h| h.added_at == added_at).ok_or(Refusal::NoReplica)?;
        holder.unopened.extend(materials);
        put(set)
    }

    fn reseal_material(&self, proposer: &RegionName, body: &ResealMaterial) -> Step {
        let mut set = self.set(&body.key_id)?;
        if !set.is_held_by(proposer) {
            return Err(Refusal::NoReplica);
        }
        if self.full_line(&body.region)?.registered_at != body.registered_at {
            return Err(Refusal::BoxesMismatch);
        }
        // A Region that seals to itself has the material already.
        if body.region != *proposer {
            self.check_holder(&set, &body.region)?;
        }
        let holder = set.holders.get_mut(&body.region).ok_or(Refusal::NoReplica)?;
        // Another holder may have been faster.
        if body.boxes.is_empty() || !body.boxes.keys().all(|id| holder.unopened.remove(id)) {
            return Err(Refusal::BoxesMismatch);
        }
        for material in &mut set.materials {
            if let Some(sealed) = body.boxes.get(&material.material_id) {
                material.boxes.insert(body.region.clone(), sealed.clone());
            }
        }
        put(set)
    }

    fn keep_properties(&self, region: &RegionName, key_id: &KeyId, added_at: Timestamp, kept: &KeptProperties) -> Step {
        let mut set = self.set(key_id)?;
        let holder = set.holders.get_mut(region).filter(|h| h.added_at == added_at).ok_or(Refusal::NoReplica)?;
        // Version 0.1 proposes the properties of an older copy before it stops at the format level.
        let drops_stamps = kept.stamps.is_none() && holder.kept.as_ref().is_some_and(|it| it.stamps.is_some());
        if drops_stamps && self.follows(Rule::LastingStamps) {
            return Ok(Default::default());
        }
        holder.kept = Some(kept.clone());
        put(set)
    }

    /// Returns the entry of a Region that has keys in it. A witness has a signing key, which was not kept at first.
    fn line(&self, region: &RegionName) -> Result<&RegionEntry, Refusal> {
        if !self.follows(Rule::KeysOfWitnesses) {
            return self.full_line(region);
        }
        self.region(region).map(AsRef::as_ref).ok_or(Refusal::RegionUnknown)
    }

    fn full_line(&self, region: &RegionName) -> Result<&RegionEntry, Refusal> {
        let line = self.region(region).filter(|line| line.role == RegionRole::Full);
        line.map(AsRef::as_ref).ok_or(Refusal::RegionUnknown)
    }
}

fn put_line(old: &RegionEntry, entry: RegionEntry) -> Step {
    let changes = if entry == *old { Vec::new() } else { vec![ControlChange::PutRegion(Arc::new(entry))] };
    Ok((changes, Vec::new()))
}

fn put_lines(entries: Vec<RegionEntry>) -> Step {
    Ok((entries.into_iter().map(Arc::new).map(ControlChange::PutRegion).collect(), Vec::new()))
}
