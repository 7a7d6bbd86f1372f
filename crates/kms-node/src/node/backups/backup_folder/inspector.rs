//! Acts on the files in the folder that this store lacks: holds dates, merges what it can, and publishes the rest.

use super::self_restore::{self, Pass};
use super::survey::{Standing, Survey};
use super::writers::{History, Writer};
use super::{BackupFolder, Found, Health, Phase};
use crate::listen::Stopping;
use crate::node::backups::backup_file::BackupSource;
use crate::node::backups::installation;
use crate::node::backups::ledger::Reaction;
use crate::node::backups::staleness::UnmergedFiles;
use crate::node::membership::catch_up::CaughtUp;
use kms_audit::{MERGE_COMPONENT, ServiceEvent};
use kms_backup::{Generation, RegionFiles};
use kms_core::recovery::backup::Coverage;
use kms_core::recovery::backup_folder::FolderEvidence;
use kms_proto::backup_codec::BackupHeader;
use kms_proto::cluster::v1::FolderMerge;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::runtime::Handle;

/// First and longest pause before the same files are merged again, after something has not returned from them.
const RETRY_PAUSE: Duration = Duration::from_secs(2);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(3_600);
/// Time between two checks whether the Region has reviewed its store.
const REVIEW_PAUSE: Duration = Duration::from_millis(20);

pub(super) struct Inspector {
    folder: Arc<BackupFolder>,
    source: Arc<BackupSource>,
    caught_up: Arc<CaughtUp>,
    stopping: Arc<Stopping>,
    runtime: Handle,
    headers: BTreeMap<Generation, BackupHeader>,
    last_pass: Option<LastPass>,
    /// Whether this run has seen the Region's own folder, and lacked nothing of it. The files that showed it are pruned in time.
    has_seen_folder: bool,
}

/// A pass, by the generations that it has read and whether it was certain.
struct LastPass {
    input: (BTreeMap<Generation, u64>, bool),
    ended: Instant,
    pause: Duration,
    problems: Vec<String>,
    summary: Option<String>,
}

impl Inspector {
    pub(super) fn new(
        folder: Arc<BackupFolder>,
        source: Arc<BackupSource>,
        caught_up: Arc<CaughtUp>,
        stopping: Arc<Stopping>,
    ) -> Self {
        Self {
            folder,
            source,
            caught_up,
            stopping,
            runtime: Handle::current(),
            headers: BTreeMap::new(),
            last_pass: None,
            has_seen_folder: false,
        }
    }

    /// Surveys the folder, and returns the survey after any merge.
    ///
    /// # Errors
    /// Fails when the folder cannot be listed.
    pub(super) fn inspect(&mut self, files: &RegionFiles) -> anyhow::Result<Survey> {
        let (survey, mergeable) = self.survey(files)?;
        let survey =
            if !mergeable.is_empty() && !self.folder.is_below_floor() && self.merge(files, &survey, mergeable)? {
                let merged = self.survey(files)?.0;
                self.folder.staleness.note_merge()?;
                merged
            } else {
                survey
            };
        self.folder.update(|health| health.delays_start = false);
        Ok(survey)
    }

    /// Publishes what the store lacks. Also returns the generations that the Region can merge automatically.
    fn survey(&mut self, files: &RegionFiles) -> anyhow::Result<(Survey, BTreeMap<Generation, u64>)> {
        let (folder, source) = (Arc::clone(&self.folder), Arc::clone(&self.source));
        let before = folder.health.borrow().clone();
        let (ledger, authorities) = (folder.ledger(), installation::authorities(&source.tls));
        let survey = Survey::take(files, ledger, folder.open_file())?;

        let mut present = before.generation;
        if let Some(continued) = present.take_if(|present| self.was_continued(files, &survey, *present)) {
            folder.end_generation(continued.id);
        }

        let control = source.control.state();
        let history = History { region: &files.region, control: &control, ledger, present, authorities: &authorities };
        let (mut found, mut mergeable) =
            (Found { read_fault: survey.read_fault(files), ..Found::default() }, BTreeMap::new());
        for (generation, bytes) in survey.lacking() {
            let header = self.header(files, &survey, generation);
            let suspect = || ledger.react_once(Reaction::Wait, generation, bytes, || Ok(folder.suspect()?));
            match history.writer_of(generation, header)? {
                Writer::ThisRegion => {}
                other => {
                    if other == Writer::LostCluster {
                        suspect()?;
                        found.unmerged = found.unmerged.max(UnmergedFiles::OfEarlierStore);
                    }
                    found.add(generation, other);
                    continue;
                }
            }
            let is_mergeable = folder.config.self_restore && header.is_some_and(|it| self_restore::is_own(&source, it));
            let is_later = header.is_some_and(|header| header.origin.store_since >= folder.staleness.since)
                || ledger.batches(generation.id)?.is_some();
            // A generation without a readable header may be this Region's.
            if is_mergeable || header.is_none_or(|it| is_of_this_member(&source, it)) {
                suspect()?;
            }
            ledger.react_once(Reaction::SuspendDestructions, generation, bytes, || {
                tracing::warn!(%generation, is_mergeable, "the backup folder has changes that this store lacks");
                self.suspend_destructions()
            })?;
            if !self.has_applied(generation, bytes) {
                let unmerged = if is_later { UnmergedFiles::Later } else { UnmergedFiles::OfEarlierStore };
                found.unmerged = found.unmerged.max(unmerged);
            }
            mergeable.extend(is_mergeable.then_some((generation, bytes)));
            found.add(generation, Writer::ThisRegion);
        }
        drop(control);
        if before.surveys == 0 {
            self.check_same_folder(&survey)?;
            // The first folder of a new Region has no earlier files.
            self.has_seen_folder = !folder.health.borrow().evidence.is_suspect
                && ledger.last_written()?.is_none()
                && folder.published.read(|regional, _| regional.key_count() == 0);
        }
        if before.found.read_fault != found.read_fault {
            self.last_pass = None;
        }
        let seen = self.evidence(files, &survey, &found);
        folder.update(|health| {
            (health.found, health.evidence.folder) = (found, Some(seen));
            health.surveys += 1;
        });
        let evidence = folder.health.borrow().evidence;
        if evidence.is_suspect && !evidence.stays_suspect() {
            folder.clear_suspicion()?;
        }
        Ok((survey, mergeable))
    }

    /// Returns whether the last pass has applied a generation to the store's keys. Without a majority, that is all that it can do.
    fn has_applied(&self, generation: Generation, bytes: u64) -> bool {
        let Some(LastPass { input: (read, _), problems, .. }) = &self.last_pass else { return false };
        problems.is_empty() && read.get(&generation).is_some_and(|length| *length >= bytes)
    }

    /// Returns whether the folder shows that this node has returned to a snapshot with memory. Only the node itself adds to
    /// its `present` generation or ends it. A clone does neither.
    fn was_continued(&mut self, files: &RegionFiles, survey: &Survey, present: Generation) -> bool {
        survey.0.iter().filter(|entry| entry.standing != Standing::Written).any(|entry| {
            let generation = entry.file.generation;
            generation == present
                || generation > present
                    && self.header(files, survey, generation).is_some_and(|header| header.succeeds == present.id)
        })
    }

    fn evidence(&mut self, files: &RegionFiles, survey: &Survey, found: &Found) -> FolderEvidence {
        let Health { generation: present, has_merged, .. } = *self.folder.health.borrow();
        let all = survey.0.iter().map(|it| it.file.generation);
        let mut earlier = all
            .filter(|it| Some(*it) != present && !found.foreign.contains(it) && !found.of_later_cluster.contains(it));
        let has_earlier_files = self.has_seen_folder
            || has_merged
            || earlier.any(|it| self.header(files, survey, it).is_some_and(|it| !it.is_partial));
        let unmerged = [found.unrestored.as_slice(), &found.of_lost_cluster].concat();
        let has_unmerged_files = !self.are_given_up(files, survey, &unmerged);

        self.has_seen_folder = has_earlier_files && !has_unmerged_files;
        FolderEvidence { has_unmerged_files, has_earlier_files }
    }

    /// Returns whether an earlier store has gone on without these generations, at their present length or a greater one.
    /// That took an operator's decision, which must not be needed again after each lost disk.
    fn are_given_up(&mut self, files: &RegionFiles, survey: &Survey, generations: &[Generation]) -> bool {
        let (source, lacking, mut given_up) = (Arc::clone(&self.source), survey.lacking(), Vec::new());
        let others = survey.0.iter().filter(|it| matches!(it.standing, Standing::Merged(_)) && !generations.is_empty());
        for merged in others.map(|it| it.file.generation).filter(|it| !lacking.contains_key(it)) {
            let header = self.header(files, survey, merged).filter(|it| !it.is_partial);
            given_up.extend(
                header.filter(|it| self_restore::is_own(&source, it)).into_iter().flat_map(|it| it.lacking.clone()),
            );
        }
        let mut wanted = lacking.iter().filter(|(generation, _)| generations.contains(generation));
        wanted.all(|(generation, bytes)| given_up.iter().any(|(id, known)| *id == generation.id && known >= bytes))
    }

    /// Holds the dates if this is not the folder that the store wrote last, such as an empty mount point. The store may be a
    /// disk image, and only that folder could show it.
    fn check_same_folder(&self, survey: &Survey) -> anyhow::Result<()> {
        let is_absent = |id| !survey.0.iter().any(|it| it.file.generation.id == id);
        let has_dates = || self.folder.published.read(|regional, _| !regional.dates().is_empty());
        if self.folder.ledger().last_written()?.is_some_and(is_absent) && has_dates() {
            tracing::warn!(
                "the backup folder lacks this store's last files, so scheduled deletions and expiries are suspended"
            );
            self.suspend_destructions()?;
        }
        Ok(())
    }

    fn suspend_destructions(&self) -> anyhow::Result<()> {
        self.leave_opening();
        Ok(self.runtime.block_on(self.source.service.hold_all_dates())?)
    }

    fn header(&mut self, files: &RegionFiles, survey: &Survey, generation: Generation) -> Option<&BackupHeader> {
        Some(match self.headers.entry(generation) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(place) => place.insert(survey.header(files, generation)?),
        })
    }

    /// Lets commands pass that would wait for the folder to open.
    fn leave_opening(&self) {
        self.folder.progress();
        self.folder.leave(&Phase::Opening, Phase::Merging);
    }

    /// Merges generations, unless the last pass over the same files is too recent. Returns whether it has.
    fn merge(
        &mut self,
        files: &RegionFiles,
        survey: &Survey,
        mergeable: BTreeMap<Generation, u64>,
    ) -> anyhow::Result<bool> {
        self.leave_opening();
        let (folder, source) = (&self.folder, &self.source);
        while !self.caught_up.is_reviewed() {
            anyhow::ensure!(!self.stopping.is_announced(), "the node stops");
            folder.progress();
            std::thread::sleep(REVIEW_PAUSE);
        }
        let is_certain = !source.service.published().may_be_behind();
        let (input, began) = ((mergeable, is_certain), Instant::now());
        let last = self.last_pass.as_ref().filter(|last| last.input == input);
        if last.is_some_and(|last| !is_certain || last.ended.elapsed() < last.pause) {
            return Ok(false);
        }
        let pass = Pass { source, files, lost: &folder.reached.lost, is_certain, progress: &|| folder.progress() };
        let outcome = pass.run(survey, &input.0.keys().copied().collect(), &self.runtime);
        let (is_partial, keeps_files) =
            outcome.as_ref().map_or((true, false), |it| (it.is_partial, it.has_skipped_key));
        // A repeated pass finds nothing of what the one before has merged.
        let earlier = self.last_pass.as_ref().filter(|it| it.input.0 == input.0).and_then(|it| it.summary.clone());
        let found = match (earlier, outcome.as_ref().ok().and_then(|it| it.summary())) {
            (Some(earlier), Some(new)) if is_certain && last.is_none() => Some(format!("{earlier}; then {new}")),
            (earlier, new) => new.or(earlier),
        };
        let (summary, problems, merged) = match outcome {
            Ok(outcome) => {
                let problems = outcome.problems();
                let nothing = if problems.is_empty() { "nothing was missing" } else { "nothing was restored" };
                (found.as_deref().unwrap_or(nothing).to_owned(), problems, outcome.merged)
            }
            Err(error) => {
                ("it was interrupted and will continue".to_owned(), vec![format!("{error:#}")], Coverage::default())
            }
        };
        if last.is_none_or(|last| last.problems != problems) {
            let (elapsed_ms, all) = (began.elapsed().as_millis(), problems.join("; "));
            tracing::info!(summary, problems = all, elapsed_ms, "the backup folder was merged");
            let text = format!("The Region has merged its backup folder: {summary}.");
            self.audit(ServiceEvent::ReportRecovery { component: MERGE_COMPONENT, text: &text });
            problems.iter().for_each(|text| self.audit(ServiceEvent::ReportFault { component: MERGE_COMPONENT, text }));
        }
        if last.is_none_or(|last| last.problems != problems) || !merged.is_empty() {
            let merge =
                FolderMerge { at_ms: source.clock.now().millis(), summary, problems: problems.clone(), is_partial };
            folder.record_merge(&merged, merge, keeps_files)?;
        }
        let pause = last.map_or(RETRY_PAUSE, |last| (last.pause * 2).min(RETRY_PAUSE_MAX));
        self.last_pass = Some(LastPass { input, ended: Instant::now(), pause, problems, summary: found });
        Ok(true)
    }

    fn audit(&self, event: ServiceEvent<'_>) {
        if let Err(error) = self.runtime.block_on(self.source.audit.report(event)) {
            tracing::warn!(%error, "the merge of the backup folder could not be recorded");
        }
    }
}

impl Found {
    fn add(&mut self, generation: Generation, writer: Writer) {
        match writer {
            Writer::ThisRegion => self.unrestored.push(generation),
            Writer::SecondNode => self.of_second_writer.push(generation),
            Writer::LaterCluster => self.of_later_cluster.push(generation),
            Writer::EarlierCluster => self.foreign.push(generation),
            Writer::LostCluster => {
                self.foreign.push(generation);
                self.of_lost_cluster.push(generation);
            }
        }
    }
}

/// Returns whether the Region may have written a file since it joined this cluster. An earlier file has keys that an operator
/// has given up, or is another cluster's and too old to name its signer.
fn is_of_this_member(source: &BackupSource, header: &BackupHeader) -> bool {
    source.control.state().region(&header.region).is_some_and(|entry| {
        // The loss of a root key renews the registration.
        let has_new_keys = !entry.recovery.former_wrapped_keys.is_empty();
        header.origin.taken_at >= entry.registered_at || has_new_keys && header.signing_key_id.is_some()
    })
}
