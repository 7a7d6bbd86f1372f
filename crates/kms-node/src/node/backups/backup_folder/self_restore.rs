//! Merges the files of the folder that this store lacks, with the Region's own keys and without an operator.

use super::survey::Survey;
use crate::node::backups::backup_file::BackupSource;
use crate::node::backups::lost_changes::LostChanges;
use crate::signatures::region_keys;
use futures::future::try_join_all;
use kms_audit::{AuditError, MERGE_COMPONENT, ServiceEvent, Signature, SigningKeyId, Uuid, Verifier as _};
use kms_backup::{Backup, FolderReader, Generation, ReadError, RegionFiles, Signed};
use kms_core::recovery::backup::{Coverage, SharedBackup};
use kms_core::recovery::restore::{Batch, Consent, Fate, KeyReport, Obstacle, SharedFate, Stamping, Terms};
use kms_proto::backup_codec::{BackupHeader, signed_bytes};
use kms_service::{AuditDetails, Materials, OfferedKey, RestoredItem};
use kms_types::KeyId;
use std::collections::BTreeSet;
use tokio::runtime::Handle;

/// Most key IDs that fit into the text of one audit record.
const KEYS_PER_RECORD: usize = 100;
/// Most problems that are kept for `status`.
const PROBLEMS_MAX: usize = 20;

/// One pass over the folder.
pub(super) struct Pass<'a> {
    pub(super) source: &'a BackupSource,
    pub(super) files: &'a RegionFiles,
    pub(super) lost: &'a LostChanges,
    /// Whether the Region knows the present state of the cluster; see [`Terms::is_certain`].
    pub(super) is_certain: bool,
    /// Is called often, unless the volume hangs.
    pub(super) progress: &'a dyn Fn(),
}

/// What a pass has done.
#[derive(Debug, Default)]
pub(super) struct Outcome {
    /// The files whose whole contents the store has now.
    pub(super) merged: Coverage,
    /// See [`kms_backup::Folder::is_partial`].
    pub(super) is_partial: bool,
    /// Whether a key was skipped although nothing shows its destruction.
    pub(super) has_skipped_key: bool,
    /// What has not returned, as sentences.
    problems: Vec<String>,
    is_incomplete: bool,
    returned: BTreeSet<KeyId>,
    updated: BTreeSet<KeyId>,
    aliases: usize,
    grants: usize,
    removed: usize,
    held: usize,
    withdrawn: usize,
}

/// Returns whether the Region can open and trust a file. A former signing key may have been stolen with its root key.
pub(super) fn is_own(source: &BackupSource, header: &BackupHeader) -> bool {
    !header.region_data_key.is_empty() && header.signing_key_id == Some(source.registration.signer.public().id())
}

impl Pass<'_> {
    /// Reads generations and merges them. Blocks for as long as the volume does.
    ///
    /// # Errors
    /// Fails when the volume or a log does. Another pass continues.
    pub(super) fn run(
        &self,
        survey: &Survey,
        wanted: &BTreeSet<Generation>,
        runtime: &Handle,
    ) -> anyhow::Result<Outcome> {
        let (source, keys) = (self.source, region_keys(&self.source.control.state()));
        let opening = &|header: &BackupHeader, start: &[u8]| {
            let locked = |_opaque| ReadError::Locked("only the recipient's private key opens it".to_owned());
            source.registration.keyring.open_backup(&header.region_data_key, start).map_err(locked)
        };
        let is_own = &|Signed { header, digest, end }: &Signed| {
            let signature =
                Signature { key: SigningKeyId::from_bytes(end.signing_key_id), bytes: end.signature.clone() };
            let is_present_key = is_own(source, header) && header.signing_key_id == Some(end.signing_key_id);
            Some(is_present_key && keys.verify(&header.region, &signed_bytes(digest), &signature))
        };
        let reader = FolderReader { files: self.files, opening, is_own, progress: self.progress, reads_covered: false };
        let listed: Vec<_> = survey.0.iter().map(|entry| entry.file).collect();
        let folder = reader.read(&listed, |file| wanted.contains(&file.generation))?;

        let is_partial = folder.is_partial(|_| true);
        let problems = folder.damage.into_iter().chain(folder.locked.into_iter().map(|(_, why)| why)).collect();
        let mut outcome = Outcome { is_partial, problems, ..Outcome::default() };
        for backup in folder.backups {
            outcome.is_incomplete = !self.is_certain;
            runtime.block_on(self.merge(&backup, &mut outcome))?;
            if !outcome.is_incomplete {
                outcome.merged.add(backup.coverage);
            }
        }
        Ok(outcome)
    }

    async fn merge(&self, backup: &Backup, outcome: &mut Outcome) -> anyhow::Result<()> {
        let restore = |shared: Option<&SharedBackup>| {
            let terms = Terms::new(backup.signed.header.origin, Stamping::Recorded);
            let landmarks = shared.map(|state| state.landmarks([]));
            self.source.service.restore_from(Terms { is_certain: self.is_certain, landmarks, ..terms })
        };
        let mut shared = Vec::new();
        if self.is_certain {
            for state in backup.shared_history() {
                shared.push((state, restore(Some(state)).needs_shared()));
            }
        }

        let (keys, details) = (restore(None), AuditDetails::default());
        for batch in backup.source.batches(shared, false, &BTreeSet::new()) {
            (self.progress)();
            match batch {
                Batch::Shared(state, parts) => {
                    let restore = restore(Some(state));
                    for part in &parts {
                        let agreed = restore.plan_shared(part).iter().map(|it| it.item.to_string()).collect();
                        let items = restore.restore_shared(part, &agreed).await?;
                        let lost = items.iter().filter(|restored| restored.fate == SharedFate::Lost);
                        let names = lost.map(|restored| restored.item.to_string()).collect();
                        self.lost.add(&self.source.control, &self.files.region, names).await?;
                        items.iter().for_each(|item| outcome.add_item(item));
                    }
                }
                Batch::EndOfShared(state) if !outcome.is_incomplete => restore(Some(state)).finish_shared().await?,
                Batch::EndOfShared(_) => {}
                Batch::Removals(removals) => {
                    let drafts =
                        self.draft_changes(removals.iter().filter_map(|(removal, _)| removal.key_id())).await?;
                    let reports = keys.restore_removals(&removals).await?;
                    self.audit_changes(reports.iter(), drafts).await;
                    reports.iter().for_each(|report| outcome.add_key(report));
                }
                Batch::Keys(parts) => {
                    let offered = parts.into_iter().map(|(key, grants_after)| OfferedKey {
                        key,
                        materials: Materials::Opened(&backup.materials),
                        grants_after,
                        consent: Consent::Given,
                    });
                    let offered: Vec<_> = offered.collect();
                    let drafts = self.draft_changes(offered.iter().map(|offered| &offered.key.record.key_id)).await?;
                    // Together, so that the keys share the syncs of both logs.
                    let reports =
                        futures::future::join_all(offered.iter().map(|key| keys.restore(&details, key))).await;
                    self.audit_changes(reports.iter().flatten(), drafts).await;

                    for (offered, report) in offered.iter().zip(reports) {
                        let report = report?;
                        let is_alive = !backup.source.has_destroyed(&offered.key);
                        outcome.has_skipped_key |= is_alive && matches!(report.fate, Fate::Left | Fate::NoMaterial);
                        let is_unstored = matches!(report.obstacle, Some(Obstacle::NotStored(_)));
                        if report.fate != Fate::Left || is_alive || is_unstored {
                            outcome.add_key(&report);
                        }
                    }
                }
            }
        }

        if self.is_certain {
            for record in &backup.losses {
                self.lost.restore(&self.source.control, &self.files.region, record).await?;
            }
        }
        Ok(())
    }

    /// Stores drafts that name the keys of a batch, for the case that the node ends before [`Self::audit_changes`].
    async fn draft_changes<'k>(&self, key_ids: impl Iterator<Item = &'k KeyId>) -> Result<Vec<Uuid>, AuditError> {
        let key_ids: Vec<&str> = key_ids.map(KeyId::as_str).collect();
        let draft = async |key_ids: &[&str]| {
            let text = format!(
                "An interrupted merge of the backup folder may have changed these keys: {}.",
                key_ids.join(", ")
            );
            self.source.audit.draft(ServiceEvent::ReportRecovery { component: MERGE_COMPONENT, text: &text }).await
        };
        try_join_all(key_ids.chunks(KEYS_PER_RECORD).map(draft)).await
    }

    /// Names the keys that a batch has changed in the audit log, in place of its drafts.
    async fn audit_changes<'r>(&self, reports: impl Iterator<Item = &'r KeyReport>, drafts: Vec<Uuid>) {
        let changed: Vec<&str> =
            reports.filter(|report| report.is_changed).map(|report| report.key_id.as_str()).collect();
        let record = async |key_ids: &[&str]| {
            let text = format!("The merge of the backup folder has changed these keys: {}.", key_ids.join(", "));
            self.source.audit.report(ServiceEvent::ReportRecovery { component: MERGE_COMPONENT, text: &text }).await
        };
        match try_join_all(changed.chunks(KEYS_PER_RECORD).map(record)).await {
            Ok(_) => drafts.into_iter().for_each(|draft| self.source.audit.discard_draft(draft)),
            Err(error) => tracing::warn!(%error, keys = changed.join(","), "the keys of a merge could not be recorded"),
        }
    }
}

impl Outcome {
    fn add_key(&mut self, report: &KeyReport) {
        if let Some(obstacle) = &report.obstacle {
            self.is_incomplete = true;
            let extent = if report.is_changed { "restored only in part" } else { "not restored" };
            return self.problems.push(format!("the key {} was {extent}: {obstacle}", report.key_id));
        }
        match report.fate {
            Fate::Returns => drop(self.returned.insert(report.key_id)),
            Fate::Completes if !self.returned.contains(&report.key_id) => drop(self.updated.insert(report.key_id)),
            Fate::Completes | Fate::Exists | Fate::Destroyed | Fate::Left | Fate::NoMaterial => {}
        }
        self.aliases += report.aliases.len();
        self.grants += report.grants.len();
        self.removed += report.aliases_removed + report.grants_revoked;
        self.held += usize::from(report.was_pending_deletion);
        let notes = [
            (report.lacks_material, "has a version whose material no Region has"),
            (report.fate == Fate::Left, "is skipped, because the control log has no replica of it in this Region"),
            (report.is_outdated, "gets no aliases, grants or further tags, because its files are too old"),
        ];
        let notes = notes.into_iter().filter(|(applies, _)| *applies);
        self.problems.extend(notes.map(|(_, text)| format!("the key {} {text}", report.key_id)));
    }

    fn add_item(&mut self, RestoredItem { item, fate, obstacle }: &RestoredItem) {
        self.is_incomplete |= obstacle.is_some();
        match (obstacle, fate) {
            (Some(obstacle), _) => self.problems.push(format!("{item} is not as the folder has it: {obstacle}")),
            (None, SharedFate::Lost) => {
                self.problems.push(format!("{item} has a change that the control log has lost"))
            }
            (None, SharedFate::Replaced | SharedFate::Deleted) => self.withdrawn += 1,
            (None, _) => {}
        }
    }

    /// Returns what was merged, as a sentence without its full stop; `None` if nothing was.
    pub(super) fn summary(&self) -> Option<String> {
        let counts = [
            (self.returned.len(), "keys restored"),
            (self.updated.len(), "keys updated"),
            (self.aliases, "aliases restored"),
            (self.grants, "grants restored"),
            (self.removed, "aliases or grants removed"),
            (self.held, "scheduled deletions suspended"),
            (self.withdrawn, "revocations in the directory"),
        ];
        let counts: Vec<_> =
            counts.iter().filter(|(count, _)| *count > 0).map(|(count, what)| format!("{what}: {count}")).collect();
        (!counts.is_empty()).then(|| counts.join(", "))
    }

    /// Returns the first problems, and the number of the others.
    pub(super) fn problems(&self) -> Vec<String> {
        let more = self.problems.len().checked_sub(PROBLEMS_MAX).filter(|more| *more > 0);
        self.problems.iter().take(PROBLEMS_MAX).cloned().chain(more.map(|more| format!("and {more} more"))).collect()
    }
}
