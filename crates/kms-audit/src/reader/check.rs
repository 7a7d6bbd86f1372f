//! What `verify` and `reconcile` check: the Regions' own logs, every copy, the keys in the folders, and whether an archive
//! is complete.

use super::copies::Copies;
use super::{Catalogue, CheckedCopy, Folder, GapCause, History, RecordGap};
use crate::{
    CheckpointCopy, Day, DeclaredBreak, Evidence, Excerpt, Filter, Flaw, LogFiles, LogName, Report, Segment,
    SignedArchiveNote, SignedCheckpoint, SigningKeyId, Start, UnreadDays, ended_by, verify,
};
use kms_types::{ClusterId, RegionName};
use std::collections::BTreeSet;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

/// The days that are checked, in UTC.
#[derive(Clone, Copy, Debug, Default)]
pub struct Days {
    /// The first one.
    pub from: Option<Day>,
    /// The last one.
    pub to: Option<Day>,
}

/// A public key in a mirror or an archive.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct FolderKey {
    /// The Region that signs with it.
    pub region: RegionName,
    /// Its fingerprint.
    pub id: SigningKeyId,
    /// Whether the cluster has it too; `None` if no cluster was given.
    pub is_of_cluster: Option<bool>,
}

/// The logs that a command checks, and the results for their copies.
#[derive(Debug)]
pub struct Check {
    /// The asked days of the Regions' own logs. They are not verified yet.
    pub logs: Vec<Excerpt>,
    /// The keys, checkpoints and breaks that count: the cluster's, or else those in the folders.
    pub known: CheckpointCopy,
    /// The break that ended the log, if the files belong to a former log.
    pub ended_by: Option<DeclaredBreak>,
    /// The days that were asked for.
    pub days: Days,
    /// The results for the chains in mirrors and archives.
    pub copies: Vec<CheckedCopy>,
    /// The oldest folders of a mirror, whose files were all deleted.
    pub emptied: Vec<PathBuf>,
    /// The keys in the folders.
    pub keys: Vec<FolderKey>,
    /// The history of each log that has a copy or is compared with an archive.
    pub histories: Vec<Arc<History>>,
    /// Whether only some days or files of the logs were asked for.
    pub is_partial: bool,
    demands_all: bool,
    /// Findings about files other than segments.
    flaws: Vec<(LogName, Flaw)>,
}

impl Days {
    /// Returns whether any day is left out.
    #[must_use]
    pub const fn is_range(self) -> bool {
        self.from.is_some() || self.to.is_some()
    }

    /// Returns the filter for all records of the days.
    #[must_use]
    pub fn filter(self) -> Filter {
        Filter { from: self.from.map(Day::start), to: self.to.map(|to| to.next().start()), ..Filter::default() }
    }

    fn meet(self, unread: &UnreadDays) -> bool {
        let last_day = unread.days.1.min(Day::of(unread.time));
        self.from.is_none_or(|from| from <= last_day) && self.to.is_none_or(|to| unread.days.0 <= to)
    }
}

/// Returns a log from its origin on, with the checkpoints and breaks that `copy` has of it.
pub(super) fn whole(files: LogFiles, archived: Vec<SignedArchiveNote>, copy: &CheckpointCopy) -> Excerpt {
    let own = copy.checkpoints.iter().filter(|signed| signed.checkpoint.log == *files.log());
    let mut checkpoints: Vec<SignedCheckpoint> = own.cloned().collect();
    checkpoints.sort_by_key(|signed| (signed.checkpoint.head, signed.countersignatures.len()));
    // Keeps the copy of a checkpoint with the most countersignatures.
    checkpoints.reverse();
    checkpoints.dedup_by_key(|signed| signed.checkpoint.head);
    checkpoints.reverse();
    Excerpt { breaks: copy.breaks_of(files.log()), files, start: Start::Origin, end: None, checkpoints, archived }
}

impl Check {
    /// Verifies the copies in a catalogue. `of_cluster` is what the cluster itself knows, if it was given. With
    /// `demands_all`, a record of the days is a finding if it is missing and has not expired.
    ///
    /// # Errors
    /// When a file cannot be read.
    pub fn of(
        catalogue: &Catalogue,
        cluster: ClusterId,
        of_cluster: Option<CheckpointCopy>,
        days: Days,
        demands_all: bool,
    ) -> io::Result<Self> {
        let has_cluster = of_cluster.is_some();
        let mut check = Self::new(of_cluster.unwrap_or_else(|| of_folders(catalogue, cluster)), days);
        check.demands_all = demands_all;
        check.flaws.extend(catalogue.faults().map(|(log, fault)| (log.clone(), Flaw::File(fault))));
        check.compare_folders(catalogue, has_cluster);
        if demands_all {
            check.find_folders_of_lost_logs(catalogue)?;
        }

        for log in catalogue.names() {
            let folders: Vec<&Folder> = catalogue.copies.iter().filter(|copy| *copy.files.log() == log).collect();
            if folders.is_empty() && !demands_all {
                continue;
            }
            let history = catalogue.history(&log, None, days.filter().from)?;
            let own = catalogue.logs.iter().find(|own| *own.files.log() == log);
            let (copies, emptied) =
                Copies { history: &history, folders: &folders, own, known: &check.known, days }.check()?;

            check.copies.extend(copies);
            check.emptied.extend(emptied);
            check.histories.push(Arc::new(history));
        }

        for Folder { files, notes, .. } in &catalogue.logs {
            let mut log = whole(files.clone(), notes.clone(), &check.known);
            if days.is_range() {
                log.limit(days.from, days.to)?;
            }
            check.logs.push(log);
        }
        Ok(check)
    }

    /// Takes the segments from `first` to `last` of a folder, which has its archived segments already. Segments from
    /// the middle of a log are verified from their first record on. `own` are the segments in the directory itself.
    ///
    /// # Errors
    /// When a file cannot be read.
    pub fn of_segments(folder: &Folder, own: &[Segment], (first, last): (Segment, Segment)) -> io::Result<Self> {
        let log = folder.files.log();
        let mut known = folder.evidence.clone().unwrap_or_else(|| CheckpointCopy::new(log.cluster().clone()));
        let has_end = own.last() == Some(&last);
        if !has_end {
            // Evidence about later records must not count as missing records of these files.
            known.checkpoints.clear();
            known.breaks.clear();
        }

        let has_start = own.first() == Some(&first) && (has_end || folder.notes.is_empty());
        let (start, notes) =
            if has_start { (Start::Origin, folder.notes.clone()) } else { (Start::Anywhere, Vec::new()) };
        let files = folder.files.clone().only(|segment| (has_start || first <= segment) && segment <= last);

        let mut breaks = known.breaks_of(log);
        let end = ended_by(&files, &breaks, &known.checkpoints)?;
        let ended_by = end.and_then(|at| breaks.split_off(at).into_iter().next());
        if let Some(end) = &ended_by {
            known.checkpoints.retain(|signed| signed.checkpoint.control_log_index < end.index);
        }

        let logs = vec![Excerpt { start, breaks, ..whole(files, notes, &known) }];
        let flaws = folder.faults.iter().map(|fault| (log.clone(), Flaw::File(fault.clone()))).collect();
        Ok(Self { logs, ended_by, flaws, is_partial: !(has_start && has_end), ..Self::new(known, Days::default()) })
    }

    const fn new(known: CheckpointCopy, days: Days) -> Self {
        Self {
            logs: Vec::new(),
            known,
            ended_by: None,
            days,
            copies: Vec::new(),
            emptied: Vec::new(),
            keys: Vec::new(),
            histories: Vec::new(),
            is_partial: days.is_range(),
            demands_all: false,
            flaws: Vec::new(),
        }
    }

    /// Reports the deleted folders of logs that were lost within the days or later. Their notes were lost with them.
    fn find_folders_of_lost_logs(&mut self, catalogue: &Catalogue) -> io::Result<()> {
        let from = self.days.from;
        let breaks = self.known.breaks.iter().filter(|declared| from <= Some(Day::of(declared.time)));
        let logs: BTreeSet<&LogName> = breaks.map(|declared| &declared.log).collect();

        for log in logs {
            for folder in catalogue.missing_folders(log, from)? {
                let text = format!("{folder} is missing, and may have records of a lost log");
                self.flaws.push((log.clone(), Flaw::File(text)));
            }
        }
        Ok(())
    }

    /// Checks the keys and notes of every folder, also of one whose segments a later folder accounts for.
    fn compare_folders(&mut self, catalogue: &Catalogue, has_cluster: bool) {
        let verifier = self.known.verifier();
        let mut keys = BTreeSet::new();
        let mut compared: BTreeSet<String> = BTreeSet::new();
        compared.extend(
            catalogue.logs.iter().chain(&catalogue.copies).flat_map(|it| &it.notes).map(SignedArchiveNote::to_line),
        );

        for folder in &catalogue.found {
            let log = folder.files.log();
            let path = folder.path.display();
            let mut flaw = |text: String| self.flaws.push((log.clone(), Flaw::File(text)));

            for (region, key) in folder.evidence.iter().flat_map(|evidence| &evidence.keys) {
                let id = SigningKeyId::from_bytes(key.id());
                let is_of_cluster = has_cluster.then(|| verifier.has(region, id.as_bytes()));
                if keys.insert(FolderKey { region: region.clone(), id, is_of_cluster }) && is_of_cluster == Some(false)
                {
                    flaw(format!("{path} has the key {id:?} for {region}, which the cluster does not know"));
                }
            }

            // With a cluster, its notes show what is missing, and the segment may still be on its way.
            if !has_cluster && !folder.is_written {
                let has_note = |segment: &Segment| {
                    folder.notes.iter().flat_map(|signed| &signed.note.days).any(|day| day.has(*segment))
                };
                if let Some(segment) = folder.files.summaries_without_segment().find(|segment| !has_note(segment)) {
                    flaw(format!("{path} has the summary of {segment}, but neither its records nor a note"));
                }
            }

            let mut further = folder.notes.iter().filter(|signed| compared.insert(signed.to_line()));
            if further.any(|signed| signed.note.log != *log || !signed.is_genuine(&verifier)) {
                flaw(format!("{path} has a note that no Region has signed"));
            }
            if self.known.keys.is_empty() && !folder.notes.is_empty() {
                flaw(format!(
                    "{path} has no public keys, so its notes cannot be checked: give --cluster, or copy the keys of a Region's {}",
                    CheckpointCopy::FILE
                ));
            }
        }
        self.keys = keys.into_iter().collect();
    }

    /// Verifies the Regions' own logs. Pass the reports to [`Self::complete`].
    ///
    /// # Errors
    /// When a file cannot be read.
    pub fn verify_logs(&self) -> io::Result<Vec<Report>> {
        let verifier = self.known.verifier();
        let verify_log = |log: &Excerpt| {
            let evidence = Evidence {
                start: log.start,
                heads: log.end.as_slice(),
                checkpoints: &log.checkpoints,
                breaks: &log.breaks,
                ended_by: self.ended_by.as_ref(),
                archived: &log.archived,
                verifier: &verifier,
            };
            verify(&log.files, &evidence)
        };
        self.logs.iter().map(verify_log).collect()
    }

    /// Adds the findings that need all sources to the reports of the Regions' own logs, and to those of the copies.
    pub fn complete(&mut self, of_logs: &mut [Report]) {
        let of_copies = self.copies.iter_mut().rev().map(|copy| (Some(copy.source), &mut copy.report));
        let mut reports: Vec<(Option<usize>, &mut Report)> =
            of_logs.iter_mut().map(|it| (None, it)).chain(of_copies).collect();
        for (_, report) in &mut reports {
            report.archived.retain(|unread| self.days.meet(unread));
        }

        for (log, flaw) in std::mem::take(&mut self.flaws) {
            // A folder of a log without any report has no records, but its fault must count.
            let at = reports.iter().position(|(_, report)| report.log == log).unwrap_or_default();
            if let Some((_, report)) = reports.get_mut(at) {
                report.add(None, flaw);
            }
        }

        if !self.demands_all {
            return;
        }
        for history in &self.histories {
            let mut of_log: Vec<_> = reports.iter_mut().filter(|(_, report)| report.log == *history.log()).collect();
            let gaps = history.gaps(&self.days.filter());
            for (source, report) in &mut of_log {
                find_missing_in_folders(history, *source, &gaps, report);
            }

            for gap in gaps {
                let range = gap.records.first..=gap.records.last;
                let mut findings = of_log.iter().flat_map(|(_, report)| &report.findings);
                let is_named = findings.any(|finding| finding.sequence.is_some_and(|at| range.contains(&at)));
                if let (Some(why), false, Some((_, report))) = (why_missing(&gap), is_named, of_log.first_mut()) {
                    report.add(Some(gap.records.first), Flaw::NotInArchive { to: gap.records.last, why });
                }
            }
        }
    }
}

/// Returns the keys of all folders, and the breaks that any of them has.
fn of_folders(catalogue: &Catalogue, cluster: ClusterId) -> CheckpointCopy {
    let mut known = CheckpointCopy::new(cluster);
    for evidence in catalogue.found.iter().filter_map(|folder| folder.evidence.as_ref()) {
        known.add_keys(evidence);
        known.breaks.extend(evidence.breaks.iter().cloned());
    }
    known.breaks.sort();
    known.breaks.dedup();
    known
}

/// Reports the segments that a given folder lacks, although another copy has their records.
fn find_missing_in_folders(history: &History, source: Option<usize>, gaps: &[RecordGap], report: &mut Report) {
    let own = history.sources.iter().position(|source| source.is_own_log);
    let is_in_log = |(first, last): (u64, u64)| {
        let agrees =
            source.zip(own).is_some_and(|(source, own)| history.relations.between(source, own).agrees_to >= last);
        let mut runs = own.and_then(|own| history.sources.get(own)).into_iter().flat_map(|own| &own.extent.runs);
        agrees && runs.any(|run| run.before.sequence < first && last <= run.last.sequence)
    };
    let is_gap =
        |(first, last): (u64, u64)| gaps.iter().any(|gap| gap.records.first <= last && first <= gap.records.last);

    for unread in report.archived.clone() {
        if unread.is_missing_in_folder && !is_gap(unread.records) && !is_in_log(unread.records) {
            let why = format!("its note names {}", unread.place);
            report.add(Some(unread.records.0), Flaw::NotInArchive { to: unread.records.1, why });
        }
    }
}

/// Returns what is known about a gap that is a finding; `None` if a signed note or a declared break explains it.
fn why_missing(gap: &RecordGap) -> Option<String> {
    let period = gap.period();
    match &gap.cause {
        GapCause::Expired | GapCause::Lost => None,
        GapCause::Archived(archive) => Some(format!("they were moved to {archive}{period}")),
        GapCause::Damaged => Some(format!("their file is damaged{period}")),
        GapCause::Absent => Some(format!("no note explains that{period}")),
    }
}
