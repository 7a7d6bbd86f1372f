//! The verdict on one Region: does it serve, is it complete, are its files the present ones, and is it the only writer of
//! its backup folder?
//!
//! `meridian status`, the console, `/readyz`, the health of the external key store and the alerts show the [`findings`],
//! and have no rules of their own. A Region is healthy if it has none.

mod condition;
mod control_log;
mod folder;
mod second_copy;

pub use condition::{
    BackupGap, Condition, DifferingStates, Distrust, Folder, Listener, Missing, Obstacle, Start, Trust,
};

use crate::control::{FileKind, FormatLevel};

/// What a finding means for callers, from the least to the most.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Impact {
    /// The Region serves, but is not healthy.
    Unhealthy,
    /// It refuses some callers or keys. `/readyz` stays 200, because no other Region can serve its single-Region keys.
    /// The external key store fails, so that AWS calls another Region.
    Degraded,
    /// It should get no requests.
    Unready,
}

/// One reason why a Region is not healthy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// The name in JSON and in metrics. It never changes.
    pub name: &'static str,
    /// What it means for callers.
    pub impact: Impact,
    /// Whether every start has it for a moment.
    pub is_part_of_start: bool,
    /// The format level from which it counts. Until then the Region can be rolled back, so the upgrade must not wait for it.
    pub level: FormatLevel,
    /// What is wrong, as sentences that name the Region.
    pub cause: String,
    /// What an operator does about it.
    pub next_step: String,
}

impl Finding {
    /// The name of the finding of a Region that can make no shared change.
    pub const CANNOT_COMMIT: &str = "cannot-commit";
    /// The name of the finding of a Region below the floor, which `meridian upgrade finish` ends.
    pub const MIGRATING: &str = "migrating";
    /// The name of the finding that an expired lease causes.
    pub const LEASE_EXPIRED: &str = "lease-expired";
    /// The name of the finding of an empty node that bootstraps no cluster beside its installation's folder.
    pub const NOT_FOUNDED: &str = "not-founded";
    /// The name of the finding of a Region that refuses members of another bootstrap.
    pub const OTHER_FOUNDING: &str = "other-founding";
    /// The name of the finding that `meridian region stop-waiting` ends.
    pub const INCOMPLETE: &str = "incomplete";
    /// The name of the finding that `meridian region trust` ends.
    pub const NEW_KEYS: &str = "new-keys";
    /// The name of the finding of a store that is new or a copy, until a leader has filled it.
    pub const NO_VOTE: &str = "no-vote";
    /// The name of the finding of shared changes that only a backup has. `meridian region stop-waiting` ends it too.
    pub const LOST_CHANGES: &str = "lost-changes";
    /// The name of the finding that `meridian region accept-files` ends.
    pub const FORMER_FILE: &str = "former-file";
    /// The name of the finding of a secret that was withdrawn. `meridian region accept-files` ends it too.
    pub const OUTDATED_FILE: &str = "outdated-file";

    fn new(name: &'static str, impact: Impact, cause: String, next_step: impl Into<String>) -> Self {
        Self { name, impact, is_part_of_start: false, level: FormatLevel::FLOOR, cause, next_step: next_step.into() }
    }

    fn of_start(self) -> Self {
        Self { is_part_of_start: true, ..self }
    }

    fn since(self, level: FormatLevel) -> Self {
        Self { level, ..self }
    }
}

/// The next step of what passes without an operator.
const WAIT: &str = "If this lasts, read the node's log.";
/// Most keys or roles that a finding names.
const KEYS_NAMED: usize = 5;

/// Returns everything that is wrong with a Region, worst first. That includes findings whose level is not in force yet.
#[must_use]
pub fn findings(condition: &Condition) -> Vec<Finding> {
    let mut all: Vec<Finding> = [
        of_process,
        of_bootstrap,
        of_clones,
        of_migration,
        of_membership,
        control_log::findings,
        of_start,
        of_requests,
        of_certificates,
        folder::findings,
        of_files,
        of_roles,
        second_copy::findings,
        of_retention,
    ]
    .iter()
    .flat_map(|part| part(condition))
    .collect();
    all.sort_by_key(|finding| std::cmp::Reverse(finding.impact));
    all
}

fn of_process(it: &Condition) -> Vec<Finding> {
    let region = &it.region;
    let unready = |name, cause, step: &str| Finding::new(name, Impact::Unready, cause, step);
    let all = [
        it.is_stopping.then(|| unready("stopping", format!("{region} is stopping."), "Start its node again.")),
        it.is_log_stopped.then(|| {
            unready("log-stopped", format!("The control log of {region} has stopped."), "Read the node's log.")
        }),
        it.partition_fault.as_ref().map(|fault| {
            let step = "Give every node.toml the same partition.";
            unready("other-partition", format!("{region} is not ready: {fault}."), step)
        }),
    ];
    all.into_iter().flatten().collect()
}

fn of_bootstrap(it: &Condition) -> Vec<Finding> {
    let region = &it.region;
    let held = it.folder.as_ref().filter(|folder| folder.prevents_founding).map(|Folder { directory, .. }| {
        let cause = format!(
            "{region} has an empty store, but its backup folder has files of this installation. So it does not create a new cluster."
        );
        let step = format!(
            "Mount the data volumes, and restart the nodes. If those of all Regions are lost, restore the cluster: \
             meridian restore {directory} --identity FILE --to {region} --new-cluster"
        );
        Finding::new(Finding::NOT_FOUNDED, Impact::Unready, cause, step)
    });
    let other = (!it.of_other_bootstrap.is_empty()).then(|| {
        let others = it.of_other_bootstrap.join(", ");
        let cause =
            format!("{region} refuses {others}, whose cluster has the same name but was bootstrapped separately.");
        let step =
            "Stop the nodes that have started without their data volumes, mount the volumes, and start them again.";
        Finding::new(Finding::OTHER_FOUNDING, Impact::Unhealthy, cause, step)
    });
    held.into_iter().chain(other).collect()
}

fn of_clones(condition: &Condition) -> Vec<Finding> {
    let region = &condition.region;
    let finding = |cloned: &String| {
        let cause = format!(
            "{region} refuses a second node of {cloned}, such as a clone of its machine. That node has the Region's keys, \
             and may serve its own callers."
        );
        let step = format!("Stop the node that does not have the address of {cloned}.");
        Finding::new("second-node", Impact::Unhealthy, cause, step)
    };
    condition.cloned_regions.iter().map(finding).collect()
}

fn of_migration(condition: &Condition) -> Vec<Finding> {
    let Some(FormatLevel(level)) = condition.migrates_from else { return Vec::new() };
    let cause = format!(
        "{} has data of format level {level}, which is being migrated. It accepts no change.",
        condition.region
    );
    let step = "When every Region runs this version, run `meridian upgrade finish`.";
    vec![Finding::new(Finding::MIGRATING, Impact::Unhealthy, cause, step)]
}

fn of_membership(it: &Condition) -> Vec<Finding> {
    let region = &it.region;
    let joining = it.distrust.as_ref().map(|distrust| {
        let finding = |impact, reason: &str, step: &str| {
            Finding::new(Finding::NO_VOTE, impact, format!("{region} takes no part in elections{reason}."), step)
        };
        match distrust {
            Distrust::Joining => {
                finding(Impact::Unhealthy, " until it has caught up with the control log", WAIT).of_start()
            }
            Distrust::NewDisk(why) => finding(Impact::Unhealthy, &format!(": {why}"), WAIT).of_start(),
            Distrust::OlderStore(why) => {
                let step = "If the cluster was restored as a whole, run `meridian region accept-restored`.";
                finding(Impact::Unhealthy, &format!(": {why}"), step)
            }
            Distrust::StateDiffers(why) => finding(Impact::Unhealthy, &format!(": {why}"), WAIT),
            Distrust::Diverged(why) => finding(Impact::Unready, &format!(": {why}"), WAIT),
        }
    });
    new_keys(it).into_iter().chain(joining).collect()
}

fn new_keys(it: &Condition) -> Option<Finding> {
    let region = &it.region;
    let (impact, cause, step) = match it.trust {
        Trust::Confirmed => return None,
        Trust::NewSigningKey => (
            Impact::Unhealthy,
            format!("{region} has new keys."),
            format!("Confirm them with `meridian region trust {region}`."),
        ),
        Trust::NewSealingKey => (
            Impact::Unready,
            format!("{region} has new keys, because it has started with an empty disk and a different root key."),
            format!(
                "Stop its node, put the former root key back, move the new store out of the data directory, and start the \
                 node. Only if that root key is lost, confirm the new keys with `meridian region trust {region}`."
            ),
        ),
    };
    Some(Finding::new(Finding::NEW_KEYS, impact, cause, step))
}

fn of_start(it: &Condition) -> Vec<Finding> {
    let finding = |start: &Start| {
        let (impact, text) = match start {
            Start::Merging => (Impact::Unready, "is merging its backup folder".to_owned()),
            Start::CatchingUp(None) => (Impact::Unready, "catches up with the control log".to_owned()),
            Start::CatchingUp(Some((received, total))) => (
                Impact::Unready,
                format!(
                    "catches up with the control log: {received} of {total} bytes of the shared state have arrived"
                ),
            ),
            Start::Unregistered => {
                (Impact::Unready, "is not in the list of Regions yet: it waits for a majority of Regions".to_owned())
            }
            Start::AwaitingMigration => {
                (Impact::Unready, "has a new disk, and waits for `meridian upgrade finish`".to_owned())
            }
            Start::CheckingAudit => {
                (Impact::Unready, "compares its audit log with the checkpoints in the control log".to_owned())
            }
            Start::Settling(step) => (Impact::Unready, (*step).to_owned()),
            Start::Unreviewed => (Impact::Unhealthy, "has not compared its store with the control log yet".to_owned()),
            Start::FolderUnread => (Impact::Unhealthy, "has not read its backup folder yet".to_owned()),
        };
        Finding::new("starting", impact, format!("{} {text}.", it.region), WAIT).of_start()
    };
    it.start.iter().map(finding).collect()
}

fn of_requests(it: &Condition) -> Vec<Finding> {
    let region = &it.region;
    let audit = it.audit_refusal.as_ref().map(|why| {
        let step = "Free space on its data volume, or repair the disk.";
        Finding::new("audit-log", Impact::Unready, format!("{region} refuses every request: {why}."), step)
    });
    let material = (it.keys_without_material > 0).then(|| {
        let cause = format!(
            "{region} lacks the newest material of {} of its multi-Region keys: it cannot encrypt with that material, \
             nor decrypt what was encrypted with it.",
            it.keys_without_material
        );
        let impact = if it.has_too_little_material { Impact::Unready } else { Impact::Unhealthy };
        Finding::new("missing-material", impact, cause, WAIT)
    });
    let expiry = (!it.presumed_expiries.is_empty()).then(|| {
        let keys: Vec<String> = it.presumed_expiries.iter().take(KEYS_NAMED).map(ToString::to_string).collect();
        let more = if it.presumed_expiries.len() > KEYS_NAMED { " and further keys" } else { "" };
        let cause = format!(
            "{region} holds imported material of {}{more} as expired. Data of an earlier version does not show whether a \
             caller has deleted it.",
            keys.join(", ")
        );
        let step = format!(
            "Restore the Region's backup folder. If that does not decide, run `meridian region held-dates {region} --key \
             KEY-ID` with `--discard` to keep the material or `--apply` to delete it."
        );
        Finding::new("presumed-expiry", Impact::Unhealthy, cause, step)
    });
    let clock = it.wrong_clock.as_ref().map(|(why, is_outvoted)| {
        let impact = if *is_outvoted { Impact::Unready } else { Impact::Unhealthy };
        Finding::new("clock", impact, format!("In {region}, {why}."), "Check the time synchronisation of the machines.")
    });
    // A Region without any state has no lease to extend.
    let lease = (it.is_lease_over && it.start != Some(Start::Unregistered)).then(|| {
        let cause = format!(
            "In {region}, users of the directory are refused: the lease has expired, because no majority of Regions has \
             confirmed the directory."
        );
        let impact = if it.needs_directory { Impact::Unready } else { Impact::Degraded };
        let step = "Start or reconnect a majority of Regions, or see `meridian region extend-lease --help`.";
        Finding::new(Finding::LEASE_EXPIRED, impact, cause, step).of_start()
    });
    [audit, material, expiry, clock, lease].into_iter().flatten().collect()
}

fn of_certificates(condition: &Condition) -> Vec<Finding> {
    let finding = |listener: &Listener| {
        let (name, setting) = match listener {
            Listener::Api => ("AWS API", "api.cert"),
            Listener::ExternalKeyStore => ("external key store", "xks.cert"),
        };
        let cause = format!("The certificate of the {name} of {} has expired, so clients refuse it.", condition.region);
        let step = format!("Renew the file that {setting} names, and reload the node.");
        // The Region stays ready, because a proxy in front of it may not check the certificate.
        Finding::new("certificate-expired", Impact::Unhealthy, cause, step)
    };
    let name = condition.uncertified_api_host.as_ref().map(|host| {
        let region = &condition.region;
        let cause =
            format!("The certificate of the AWS API of {region} lacks the name {host} of api.url, so clients refuse it.");
        let step = "Give the file that api.cert names a certificate with that name and reload the node, or correct api.url \
                    and restart it.";
        Finding::new("certificate-name", Impact::Unhealthy, cause, step)
    });
    condition.expired_certificates.iter().map(finding).chain(name).collect()
}

fn of_roles(condition: &Condition) -> Vec<Finding> {
    let Condition { region, open_roles, .. } = condition;
    if open_roles.is_empty() {
        return Vec::new();
    }

    let named: Vec<String> = open_roles.iter().take(KEYS_NAMED).map(|(arn, key)| format!("{arn} ({key})")).collect();
    let more = if open_roles.len() > KEYS_NAMED { " and further roles" } else { "" };
    let cause = format!(
        "In {region}, every customer of a shared issuer can assume a role whose trust policy does not test the claim that \
         names the customer: {}{more}.",
        named.join(", ")
    );
    let step = "Add a condition on that claim with `meridian identity role trust`, or disable the role.";
    vec![Finding::new("open-trust", Impact::Unhealthy, cause, step).since(FormatLevel::SAFE_DEFAULTS)]
}

fn of_retention(condition: &Condition) -> Vec<Finding> {
    let region = &condition.region;
    let own = condition.retention_failure.as_ref().map(|why| {
        let cause = format!("{region} does not remove its old audit records, so its volume will fill up: {why}.");
        let step = "Repair the archive. Until then, `meridian audit archive` with another folder frees the volume.";
        Finding::new("audit-retention", Impact::Unhealthy, cause, step)
    });
    let of_mirror = condition.mirror_retention_failure.as_ref().map(|why| {
        let cause =
            format!("The audit mirror of {region} does not remove old records, so its volume will fill up: {why}.");
        Finding::new("audit-retention", Impact::Unhealthy, cause, "Repair the archive of `meridian audit mirror`.")
    });
    own.into_iter().chain(of_mirror).collect()
}

fn of_files(it: &Condition) -> Vec<Finding> {
    let region = &it.region;
    let root_key = it.has_former_root_key.then(|| {
        let cause = format!("{region} uses a root key that it has replaced since, as after a rollback of its machine.");
        let step = "Name the latest one in [root_key] and this one in [previous_root_key], and reload.";
        Finding::new("former-root-key", Impact::Unhealthy, cause, step)
    });

    let former = it.former_files.iter().map(|kind| {
        let (file, action) = file_and_action(*kind);
        let cause = format!("{region} has gone back to a {file} that it had replaced, so withdrawn access may work.");
        let step = format!(
            "If you went back on purpose, as by removing a principal, run `meridian region accept-files {region}`. If a \
             snapshot or an old copy has brought the file back, put the later one in place again, and {action} the node."
        );
        Finding::new(Finding::FORMER_FILE, Impact::Unhealthy, cause, step)
    });

    let outdated = it.outdated_files.iter().filter(|kind| !it.former_files.contains(kind)).map(|kind| {
        let (file, action) = file_and_action(*kind);
        let cause =
            format!("The {file} of {region} still admits a secret that was withdrawn in this or another Region.");
        let step = format!(
            "If that change was meant for this machine, repeat it here, and {action} the node. If the secret is safe \
             and should stay, run: meridian region accept-files {region}"
        );
        Finding::new(Finding::OUTDATED_FILE, Impact::Unhealthy, cause, step)
    });
    root_key.into_iter().chain(former).chain(outdated).collect()
}

/// Returns the name of a file in sentences, and what makes a node read it again.
const fn file_and_action(kind: FileKind) -> (&'static str, &'static str) {
    match kind {
        FileKind::Principals => ("principals file", "reload"),
        FileKind::Recipient => ("backup recipient", "restart"),
        FileKind::RootKey => ("root key", "reload"),
        FileKind::Certificate => ("certificate", "reload"),
    }
}
