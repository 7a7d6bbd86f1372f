//! The end of all faults: the Regions work until nothing is left to do, and then agree.

use super::{Excuse, World};
use kms_core::control::{ControlOutcome, FormatLevel, HolderStatus, KeySet, MaterialVersion};
use kms_core::regional::{KeyRecord, Lifecycle, Property};
use kms_types::{KeyId, RegionName};

/// Most rounds until nothing is left to do. In each round every node does one task for every key.
const ROUNDS_MAX: usize = 100;

impl World {
    /// Lets all Regions work without faults until nothing is left to do, and checks that they agree.
    ///
    /// # Errors
    /// The promise that is broken, or what does not converge.
    pub fn converge(&mut self) -> Result<(), String> {
        self.connect_all();
        self.settle()?;
        self.living_members().into_iter().for_each(|at| self.tell_of_log(at));
        self.check()?;
        (0..self.sites.len()).try_for_each(|at| self.check_rows(at))?;
        self.check_snapshot()?;
        self.check_agreement().map_err(|why| format!("way back: {why}"))?;
        self.check_ciphertexts()
    }

    /// Checks that no key outlives its waiting period.
    pub(crate) fn check_deletions_ended(&self) -> Result<(), String> {
        let mut records = self.members().flat_map(|at| self.sites[at].disk.regional.keys_after(None));
        match records.find(|it| matches!(it.lifecycle, Lifecycle::PendingDeletion { .. })) {
            Some(record) => Err(format!("way back: {} is never deleted", record.key_id)),
            None => Ok(()),
        }
    }

    /// Starts and connects all nodes that belong to the cluster and have a machine.
    pub(crate) fn connect_all(&mut self) {
        for at in self.living_members() {
            self.sites[at].side = Some(0);
        }
    }

    /// Returns whether a proposal is on its way, or a key has changed since the last check.
    pub(crate) fn has_news(&self) -> bool {
        !(self.in_flight.is_empty() && self.touched.is_empty())
    }

    fn living_members(&self) -> Vec<usize> {
        self.members().filter(|at| !self.sites[*at].is_dead).collect()
    }

    /// Lets all Regions work until nothing is left to do.
    pub(crate) fn settle(&mut self) -> Result<(), String> {
        for _ in 0..ROUNDS_MAX {
            if !self.work_once()? {
                return Ok(());
            }
        }
        Err("way back: the work of the Regions does not end".to_owned())
    }

    /// Commits all proposals, and lets every member do one task for every key. An operator confirms new keys and decides
    /// about held dates. Returns whether there was any work.
    fn work_once(&mut self) -> Result<bool, String> {
        let mut busy = false;
        while !self.in_flight.is_empty() && self.with_majority().is_some() {
            let sent = self.in_flight.remove(0);
            busy |= self.commit(&sent)? == Some(ControlOutcome::Done);
            self.check_changes()?;
        }
        if self.with_majority().is_none() {
            return Ok(false);
        }
        let latest = self.latest.clone();
        for at in self.living_members() {
            self.now = self.now.plus(std::time::Duration::from_millis(1));
            self.follow(at, &latest);
            busy |= self.work(at) | self.trust(at) | (!self.is_unattended && self.resolve_held_dates(at));
            self.check_changes()?;
        }
        busy |= self.advance_removal();
        Ok(busy)
    }

    /// Notes that a Region has all its generated material back, as far as the cluster has it.
    pub(crate) fn recovered(&mut self, at: usize) {
        let site = &self.sites[at];
        if !site.hurt || !self.is_current(at) {
            return;
        }
        let has_all = |set: &KeySet| {
            let record = self.resource(at, &set.key_id);
            let has = |id| record.is_some_and(|record| record.has_material(id)) || !self.is_left(set, id);
            set.is_external() || set.materials.iter().all(|version| has(&version.material_id))
        };
        if self.latest.state.key_sets().filter(|set| set.is_held_by(&site.region)).all(|set| has_all(set)) {
            self.sites[at].hurt = false;
        }
    }

    fn check_agreement(&self) -> Result<(), String> {
        let state = &self.latest.state;
        if let Some(entry) = state.removals().next() {
            return Err(format!("{} is still being removed", entry.node.region));
        }
        for (at, site) in self.sites.iter().enumerate() {
            let region = &site.region;
            let held = state.key_sets().filter(|set| set.is_held_by(region)).map(|set| set.key_id);
            let held: Vec<KeyId> = held.collect();
            let stored = site.disk.regional.multi_region_keys().filter(|it| !site.disk.set_aside.contains_key(it));
            if !held.iter().eq(stored) {
                return Err(format!("{region} has other keys than it holds"));
            }
            if !self.takes_part(at) {
                continue;
            }
            if site.view.index != self.latest.index || site.hurt || site.baseline.is_some() {
                return Err(format!("{region} is behind"));
            }
            let line = state.region(region).ok_or_else(|| format!("{region} is not registered"))?;
            if line.recovery.unconfirmed.is_some() || site.unwrapped(line) != Some(site.disk.sealing) {
                return Err(format!("{region}: its entry has other keys"));
            }
            for key_id in held {
                let (set, record) = (state.key_set(&key_id), site.disk.regional.key(&key_id));
                let agree = set.zip(record).map_or(Err("missing"), |(set, record)| self.agree(region, set, record));
                agree.map_err(|wrong| format!("{key_id} in {region}: {wrong}"))?;
            }
        }
        Ok(())
    }

    fn agree(&self, region: &RegionName, set: &KeySet, record: &KeyRecord) -> Result<(), &'static str> {
        let holder = set.holders.get(region).ok_or("not held")?;
        if self.excuse(Excuse::KeyNotWhole, !set.is_external() && !self.is_whole(set)) {
            // `check_ciphertexts` checks the versions that are left.
            return Ok(());
        }
        let alone = set.replicas().next().is_none();
        if holder.status != HolderStatus::Ready || holder.added_at != record.created_at {
            return Err("not reported as ready");
        }
        let is_as_shared = |version: &MaterialVersion| {
            record
                .material(&version.material_id)
                .is_some_and(|local| local.is_present() == (!set.is_external() || version.imported_by.contains(region)))
        };
        if !holder.unopened.is_empty() || !set.materials.iter().all(is_as_shared) {
            return Err("a material is missing");
        }
        if set.is_external() {
            agree_on_imports(region, set, record)?;
        } else if set.staged().is_some() {
            return Err("a rotation is unfinished");
        }
        let stamps = self.sites[self.site(region).unwrap()].disk.regional.stamps(record);
        if !holder.kept.as_ref().is_some_and(|kept| kept.match_record(record, &stamps, FormatLevel::LATEST)) {
            return Err("the control log has other properties");
        }
        // No client switches rotation off.
        let was_scheduled = set.rotation_set_at.millis() > 0 || stamps.own.contains_key(&Property::Rotation);
        if was_scheduled && set.rotation.is_none() {
            return Err("its rotation schedule is lost");
        }
        match record.lifecycle {
            Lifecycle::Creating => Err("still being created"),
            Lifecycle::PendingReplicaDeletion { .. } if alone => Err("waits for replicas that are gone"),
            // The Region became the primary one after its deletion had begun. It waits for its replicas.
            Lifecycle::Deleting { .. } if set.primary != *region || alone => Err("its deletion does not end"),
            Lifecycle::Enabled
            | Lifecycle::Disabled
            | Lifecycle::PendingDeletion { .. }
            | Lifecycle::PendingReplicaDeletion { .. }
            | Lifecycle::Deleting { .. } => Ok(()),
        }
    }
}

/// Checks that a key with imported material has the versions of its key set, and waits for an import exactly if it lacks
/// one that was activated.
fn agree_on_imports(region: &RegionName, set: &KeySet, record: &KeyRecord) -> Result<(), &'static str> {
    let is_as_shared = |version: &MaterialVersion| {
        record.material(&version.material_id).is_some_and(|local| local.is_pending() == version.activation.is_none())
    };
    if record.materials.len() != set.materials.len() || !set.materials.iter().all(is_as_shared) {
        return Err("other versions than the key set has");
    }
    let mut activated = set.materials.iter().filter(|version| version.activation.is_some());
    let is_complete = set.current().is_some() && activated.all(|version| version.imported_by.contains(region));
    if is_complete == record.lacks_import() && !record.state().is_pending_deletion() {
        return Err("its state does not match its material");
    }
    Ok(())
}
