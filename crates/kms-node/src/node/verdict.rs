//! Collects the state of all parts of a node for [`kms_core::verdict`], which decides what is wrong with the Region.

use super::handles::Handles;
use super::process::clock_watch;
use kms_control::{CommitObstacle, ControlRole, ControlStatus, Doubt, StateFault};
use kms_core::control::FormatLevel;
use kms_core::recovery::legacy::presumed_expiries;
use kms_core::verdict::{
    self, Condition, DifferingStates, Distrust, Finding, Impact, Listener, Missing, Obstacle, Start, Trust,
};
use kms_types::Timestamp;

impl Handles {
    /// Returns what is wrong with this Region, worst first.
    pub(crate) fn findings(&self) -> Vec<Finding> {
        self.present_and_upcoming_findings().0
    }

    /// Returns the findings of this Region, and the further ones that it gets when the upgrade is finished.
    pub(crate) fn present_and_upcoming_findings(&self) -> (Vec<Finding>, Vec<Finding>) {
        let level = self.control.state().format_level().max(FormatLevel::FLOOR);
        verdict::findings(&self.condition()).into_iter().partition(|finding| finding.level <= level)
    }

    /// Returns whether this Region answers every caller about every key.
    pub(crate) fn serves_everyone(&self) -> bool {
        self.findings().iter().all(|finding| finding.impact == Impact::Unhealthy)
    }

    /// Returns whether this Region may not know all of its keys.
    pub(crate) fn may_lack_keys(&self) -> bool {
        self.findings().iter().any(|finding| [Finding::INCOMPLETE, Finding::NO_VOTE].contains(&finding.name))
    }

    /// Returns the period of the changes that the control log knows of, and that this store lacks.
    pub(crate) fn missing_changes(&self) -> Option<Missing> {
        let (from, until) =
            self.backups.reached.missing_period(&self.control.state().positions(self.service.region()))?;
        Some(Missing { from: time(from), until: time(until) })
    }

    fn condition(&self) -> Condition {
        let status = self.control.status();
        let folder = self.backups.folder.as_ref().map(|folder| folder.condition(status.is_unbootstrapped));
        let (folder, is_folder_read) = folder.unzip();
        let (principals, state) = (&self.identity.known, self.control.state());
        let (region, published) = (self.service.region(), self.service.published());
        Condition {
            region: region.to_string(),
            is_stopping: self.requests.stopping.is_announced(),
            is_log_stopped: status.role == ControlRole::Stopped,
            partition_fault: self.peers.partitions.disagreement(),
            of_other_bootstrap: status.of_other_bootstrap.iter().map(ToString::to_string).collect(),
            cloned_regions: status.cloned_regions.iter().map(ToString::to_string).collect(),
            // A new disk passes through the old levels while it catches up.
            migrates_from: (self.caught_up.is_done() && state.needs_migration()).then(|| state.format_level()),
            distrust: distrust(&status),
            commit_obstacle: self.control.commit_obstacle().map(obstacle),
            waits_for_space: self.start_reserve.is_waiting(),
            differing_states: status.state_fault.as_ref().map(differing_states),
            trust: self.trust(),
            start: self.start(&status, is_folder_read.unwrap_or(true)),
            audit_refusal: self.audit.refusal().map(str::to_owned),
            expired_certificates: self.expired_certificates(),
            // A witness has no callers.
            uncertified_api_host: if self.is_witness() {
                None
            } else {
                self.tls.uncertified_api_host().map(str::to_owned)
            },
            keys_without_material: u64::try_from(self.keys.missing.overdue()).unwrap_or(u64::MAX),
            has_too_little_material: self.keys.missing.serves_too_few(),
            presumed_expiries: published.read(|regional, control| presumed_expiries(region, regional, control)),
            wrong_clock: clock_watch::doubt(&status).map(|doubt| match doubt {
                clock_watch::Doubt::Outvoted(why) => (why, true),
                clock_watch::Doubt::Unclear(why) => (why, false),
            }),
            // A witness serves no principals.
            is_lease_over: !self.is_witness() && !principals.identities.lease().holds(),
            needs_directory: principals.file.load().all.is_empty() || self.process.config.lock().xks.is_some(),
            missing: self.missing_changes(),
            is_stale: published.is_stale(),
            awaits_restore: state.awaits_restore(region),
            lost_changes: self.backups.reached.lost.items(&state, region),
            open_roles: principals.identities.open_roles(),
            lacks_mirror: self.audit.mirror.is_overdue(),
            without_mirror_since: self.without_mirror_since().map(time),
            backup_gap: self.backups.placement.gap(),
            retention_failure: self.audit.retention.own(),
            mirror_retention_failure: self.audit.retention.of_mirror(),
            folder,
            has_former_root_key: self.member.fingerprints.has_former_root_key(),
            former_files: self.member.fingerprints.former_files(&state).into_keys().collect(),
            outdated_files: self.member.fingerprints.outdated_files(&state),
        }
    }

    /// Returns since when no mirror has this Region's records, if that is too long ago.
    fn without_mirror_since(&self) -> Option<Timestamp> {
        if !self.process.config.lock().audit.is_mirror_required {
            return None;
        }

        let service = self.service.config();
        let day = service.day_length.days(1);
        // After a long stop, a running mirror needs a moment to connect again. `upgrade finish` may come within that moment.
        let is_in_force = self.control.state().format_level() >= FormatLevel::SAFE_DEFAULTS;
        if is_in_force && self.audit.mirror.may_be_connecting(self.process.started.elapsed(), day) {
            return None;
        }

        let store_created = service.uses_tracked_since;
        let since = self.audit.mirror.complete_to().unwrap_or(store_created);
        (self.clock.now().since(since) > day).then_some(since)
    }

    fn expired_certificates(&self) -> Vec<Listener> {
        if self.is_witness() {
            return Vec::new();
        }
        let now = jiff::Timestamp::now().as_second();
        let ends = self.tls.certificate_ends();
        let has_expired = |name: &str| ends.iter().any(|end| end.certificate == name && end.ends_at < now);

        let listeners = [("api", Listener::Api), ("xks", Listener::ExternalKeyStore)];
        listeners.into_iter().filter(|(name, _)| has_expired(name)).map(|(_, listener)| listener).collect()
    }

    fn trust(&self) -> Trust {
        let (registration, state) = (&self.member.registration, self.control.state());
        if !state.region(self.service.region()).is_some_and(|entry| registration.is_unconfirmed(entry)) {
            Trust::Confirmed
        } else if registration.is_done(&self.control) {
            Trust::NewSigningKey
        } else {
            Trust::NewSealingKey
        }
    }

    fn start(&self, status: &ControlStatus, is_folder_read: bool) -> Option<Start> {
        let (registration, folder) = (&self.member.registration, self.backups.folder.as_ref());
        let merges = folder.is_some_and(|folder| folder.delays_start());
        let settling = self.settling.step();
        let is_unregistered = !registration.is_done(&self.control);
        let steps = [
            (merges && self.caught_up.is_reviewed() && registration.can_sign(&self.control), Start::Merging),
            (!self.caught_up.is_done(), Start::CatchingUp(status.receiving.map(|it| (it.received, it.total)))),
            (is_unregistered && self.control.state().needs_migration(), Start::AwaitingMigration),
            (is_unregistered, Start::Unregistered),
            (!self.audit.is_settled(), Start::CheckingAudit),
            (settling.is_some(), Start::Settling(settling.unwrap_or_default())),
            (self.service.published().may_be_behind(), Start::Unreviewed),
            (!is_folder_read, Start::FolderUnread),
        ];
        steps.into_iter().find(|(is_pending, _)| *is_pending).map(|(_, step)| step)
    }
}

fn obstacle(obstacle: CommitObstacle) -> Obstacle {
    Obstacle {
        leader: obstacle.leader.map(|region| region.to_string()),
        broken_links: obstacle.broken_links.iter().map(|(from, to)| (from.to_string(), to.to_string())).collect(),
        is_left_behind: obstacle.is_left_behind,
    }
}

fn differing_states(fault: &StateFault) -> DifferingStates {
    DifferingStates { regions: fault.regions.iter().map(ToString::to_string).collect(), has_majority: fault.decided }
}

fn distrust(status: &ControlStatus) -> Option<Distrust> {
    let Some(doubt) = status.doubt else { return status.joining.then_some(Distrust::Joining) };
    let kind = match doubt {
        Doubt::NewDisk => Distrust::NewDisk,
        Doubt::OlderStore => Distrust::OlderStore,
        Doubt::StateDiffers => Distrust::StateDiffers,
        Doubt::Diverged => Distrust::Diverged,
    };
    Some(kind(doubt.to_string()))
}

fn time(at: Timestamp) -> String {
    let instant = i64::try_from(at.millis()).ok().and_then(|millis| jiff::Timestamp::from_millisecond(millis).ok());
    instant.unwrap_or_default().strftime("%Y-%m-%dT%H:%M:%SZ").to_string()
}
