//! Reads a period of a Region's audit log page by page, with the reader of [`crate::audit`].

use crate::audit::{OwnLogs, Sources, evidence};
use crate::text::time;
use crate::{Client, ClientError, Result, access};
use kms_audit::{CallGroup, Day, Entry, Event, Filter, History, Page, ReadLine, Reading, RecordGap};
use kms_proto::cluster::v1::{ReplayCallsRequest, ReplayedCall};
use kms_types::{RegionName, Timestamp};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::task::spawn_blocking;

/// How far a running mirror may be behind a Region that is lost.
const MIRROR_LAG: Duration = Duration::from_secs(10);

/// The present ARN of each user, by its unique ID.
type UserArns = BTreeMap<String, String>;

/// Where the logs of a cluster are.
pub(super) struct Logs<'a> {
    pub(super) client: &'a Client,
    /// The Regions that may hold keys.
    pub(super) regions: Vec<RegionName>,
    pub(super) silent: BTreeSet<RegionName>,
    mirror: Option<&'a Path>,
    users: Arc<UserArns>,
    /// The history of each Region that was read, with its first day. The search for a session may need an earlier one.
    histories: Mutex<BTreeMap<RegionName, (Day, Arc<History>)>>,
}

/// A record, or a group of records that mean the same.
pub(super) struct Line {
    pub(super) read: ReadLine,
    pub(super) calls: u64,
    pub(super) first_ms: u64,
    pub(super) last_ms: u64,
    pub(super) bytes: usize,
    pub(super) is_group: bool,
}

/// A reading in progress.
pub(super) struct Log {
    /// `None` after the end.
    reading: Option<Reading>,
    users: Arc<UserArns>,
    emptied: BTreeSet<String>,
    gaps: Vec<RecordGap>,
}

impl<'a> Logs<'a> {
    pub(super) fn new(client: &'a Client, mirror: Option<&'a Path>) -> Self {
        let (regions, silent) = (Vec::new(), BTreeSet::new());
        Self { client, regions, silent, mirror, users: Arc::default(), histories: Mutex::default() }
    }

    pub(super) fn answering(&self) -> impl Iterator<Item = &RegionName> {
        self.regions.iter().filter(|region| !self.silent.contains(*region))
    }

    /// Lets all further lines have the present names of their users.
    pub(super) async fn find_users(&mut self) -> Result<()> {
        let Some(region) = self.answering().next() else { return Ok(()) };
        self.users = Arc::new(access::user_arns(self.client, region).await?);
        Ok(())
    }

    /// Asks a Region what it would do with some calls.
    pub(super) async fn replay(&self, region: &RegionName, request: &ReplayCallsRequest) -> Result<Vec<ReplayedCall>> {
        Ok(self.client.ask(region, self.client.access(region)?.replay_calls(request.clone())).await?.calls)
    }

    /// Begins to read a period. With `tested`, reads groups of equal calls where the log has summaries: these are the names
    /// in the encryption context whose values must be exact.
    pub(super) async fn open(
        &self,
        region: &RegionName,
        period_ms: Range<u64>,
        tested: Option<BTreeSet<String>>,
    ) -> Result<Log> {
        let from = Timestamp::from_millis(period_ms.start);
        let filter = Filter { from: Some(from), to: Some(Timestamp::from_millis(period_ms.end)), ..Filter::default() };
        let reading = self.history(region, Day::of(from)).await?.read(&filter, tested);
        Ok(Log { reading: Some(reading), users: Arc::clone(&self.users), emptied: BTreeSet::new(), gaps: Vec::new() })
    }

    /// Returns a log's last record. The reading of its calls reports any error.
    pub(super) async fn last_record(&self, region: &RegionName) -> Option<Event> {
        let history = self.history(region, Day::of(Timestamp::default())).await.ok()?;
        let (mut last, _gaps) =
            spawn_blocking(move || history.tail(&Filter::default(), 1, &|| true)).await.ok()?.ok()?;
        Some(last.pop()?.event)
    }

    /// Returns a sentence if the other Regions know that a silent Region's log continued after the mirror's last record.
    pub(super) async fn gap_after_mirror(&self, region: &RegionName) -> Option<String> {
        let last = self.last_record(region).await?;
        let known = match evidence::copy_of(self.client, self.answering().next()?).await {
            Ok(known) => known,
            Err(error) => {
                return Some(format!("It is unknown whether the mirror has the last records of {region}: {error}."));
            }
        };

        // A log that has begun again has lower numbers.
        let has_begun_again =
            known.breaks.iter().any(|declared| declared.log.region() == region && declared.time > last.time);
        let checkpoints = known.checkpoints.iter().map(|signed| &signed.checkpoint);
        let later = checkpoints.filter(|checkpoint| {
            checkpoint.log.region() == region && (has_begun_again || checkpoint.head.sequence > last.head.sequence)
        });
        let signed =
            later.map(|checkpoint| checkpoint.time).max().filter(|signed| signed.since(last.time) > MIRROR_LAG)?;
        Some(format!(
            "The mirror's records of {region} end at {}, but that Region has signed later ones at {}. Check the mirror.",
            time(last.time.millis()),
            time(signed.millis())
        ))
    }

    async fn history(&self, region: &RegionName, first_day: Day) -> Result<Arc<History>> {
        if let Some((_, history)) = self.histories.lock().get(region).filter(|(known, _)| *known <= first_day) {
            return Ok(Arc::clone(history));
        }

        let is_silent = self.silent.contains(region);
        if is_silent && self.mirror.is_none() {
            return Err(ClientError::unavailable(format!(
                "{region} does not answer, and there is no audit mirror to read; name one with --mirror"
            )));
        }
        let sources = Sources {
            own: if is_silent { OwnLogs::None } else { OwnLogs::Running(self.client.clone(), Handle::current()) },
            mirror: self.mirror.map(Path::to_owned),
            archives: Vec::new(),
            cluster: Some(self.client.cluster_id().clone()),
        };

        let name = region.clone();
        let history =
            spawn_blocking(move || history_of(&sources, &name, first_day)).await.map_err(ClientError::caused_by)??;
        self.histories.lock().insert(region.clone(), (first_day, Arc::clone(&history)));
        Ok(history)
    }
}

fn history_of(sources: &Sources, region: &RegionName, first_day: Day) -> Result<Arc<History>> {
    let open = |sources: &Sources| sources.histories(Some(region.as_str()), Some(first_day.start()));
    let mut opened = match (open(sources), &sources.own) {
        (Ok(opened), _) => opened,
        // The gaps show whether the mirror was needed.
        (Err(_), OwnLogs::Running(..)) if sources.mirror.is_some() => {
            open(&Sources { mirror: None, ..sources.clone() })?
        }
        (Err(error), OwnLogs::Running(..)) => return Err(error),
        (Err(error), _) => return Err(ClientError::unavailable(format!("{region} does not answer, and {error}"))),
    };

    if let Some((_, error)) = opened.unanswered.pop() {
        return Err(error);
    }
    let no_log = || ClientError::unavailable(format!("{region} does not answer, and the mirror has no log of it"));
    opened.logs.pop().ok_or_else(no_log)
}

impl Log {
    /// Returns the names in the encryption context whose values some of the lines so far lack.
    pub(super) const fn emptied(&self) -> &BTreeSet<String> {
        &self.emptied
    }

    /// Takes the gaps that the reading has passed since the last call.
    pub(super) fn take_gaps(&mut self) -> Vec<RecordGap> {
        std::mem::take(&mut self.gaps)
    }

    /// Returns the next lines, or `None` after the period.
    pub(super) async fn next(&mut self) -> Result<Option<Vec<Line>>> {
        let Some(mut reading) = self.reading.take() else { return Ok(None) };
        let (entry, reading) =
            spawn_blocking(move || (reading.next(), reading)).await.map_err(ClientError::caused_by)?;
        let Some(entry) = entry.transpose()? else { return Ok(None) };
        self.reading = Some(reading);

        let Page { found, groups, emptied, .. } = match entry {
            Entry::Page(page) => page,
            Entry::Gap(gap) => {
                self.gaps.push(gap);
                Page::default()
            }
        };
        self.emptied.extend(emptied);

        let of_groups =
            groups.iter().map(|CallGroup { record, calls, first, last }| line(record, *calls, (*first, *last), true));
        let of_records = found.iter().map(|found| line(&found.text, 1, (found.event.time, found.event.time), false));
        let mut lines: Vec<Line> = of_groups.chain(of_records).collect();
        for line in &mut lines {
            line.read.rename_user(&self.users);
        }
        Ok(Some(lines))
    }
}

fn line(text: &str, calls: u64, (first, last): (Timestamp, Timestamp), is_group: bool) -> Line {
    Line {
        read: ReadLine::parse(text).0,
        calls,
        first_ms: first.millis(),
        last_ms: last.millis(),
        bytes: text.len(),
        is_group,
    }
}
