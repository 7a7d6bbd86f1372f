//! Reads a period of a Region's audit log page by page: from the Region, and from a mirror what the Region lacks.

use crate::{Client, ClientError, Result};
use kms_audit::{CallGroup, Filter, LogFiles, MirrorDirectory, Page, PageBounds, ReadLine, Search};
use kms_proto::cluster::v1::{AuditCallGroup, AuditCursor, AuditFilter, AuditGrouping, AuditPage, SearchAuditRequest};
use kms_types::{RegionName, Timestamp};
use std::collections::{BTreeSet, VecDeque};
use std::ops::Range;
use std::path::Path;
use tokio::task::spawn_blocking;
use tonic::Streaming;

/// Most records that a Region sends for one request.
const RECORDS_PER_REQUEST: u32 = 10_000;
const MIRROR_PAGE: PageBounds = PageBounds { records: 1_000, bytes: 2 << 20, lines: 20_000 };

/// Where the logs of a cluster are.
pub(super) struct Logs<'a> {
    pub(super) client: &'a Client,
    /// The Regions that may hold keys.
    pub(super) regions: Vec<RegionName>,
    pub(super) silent: BTreeSet<RegionName>,
    pub(super) mirror: Option<&'a Path>,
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
pub(super) struct Log<'a> {
    client: &'a Client,
    region: &'a RegionName,
    period_ms: Range<u64>,
    source: Source,
    /// `None` reads every record by itself.
    tested: Option<BTreeSet<String>>,
    emptied: BTreeSet<String>,
    removed_before_ms: Option<u64>,
    has_read_lines: bool,
}

enum Source {
    Region {
        stream: Option<Box<Streaming<AuditPage>>>,
        after: Option<AuditCursor>,
    },
    /// A mirror has a further log for each lost disk.
    Mirror {
        search: Option<Box<Search>>,
        copies: VecDeque<LogFiles>,
        continues_in_region: bool,
    },
    Ended,
}

impl Logs<'_> {
    pub(super) fn open<'a>(&'a self, region: &'a RegionName, period_ms: Range<u64>) -> Result<Log<'a>> {
        let mirrored = self.mirror.map(|mirror| self.copies(mirror, region));
        let continues_in_region = !self.silent.contains(region);
        let copies = if continues_in_region {
            // The forecast states where the records begin.
            mirrored.and_then(Result::ok).unwrap_or_default()
        } else {
            mirrored.ok_or_else(|| {
                ClientError::unavailable(format!("{region} does not answer, and no --mirror is given"))
            })??
        };

        let source = Source::Mirror { search: None, copies, continues_in_region };
        Ok(Log {
            client: self.client,
            region,
            period_ms,
            source,
            tested: None,
            emptied: BTreeSet::new(),
            removed_before_ms: None,
            has_read_lines: false,
        })
    }

    fn copies(&self, mirror: &Path, region: &RegionName) -> Result<VecDeque<LogFiles>> {
        let wrong = |reason: String| {
            ClientError::unavailable(format!("{region} does not answer, and the mirror {} {reason}", mirror.display()))
        };
        let logs = MirrorDirectory::logs(mirror).map_err(|error| wrong(format!("cannot be read: {error}")))?;

        let name = kms_audit::LogName::new(self.client.cluster_id().clone(), region.clone());
        let copies: VecDeque<_> = logs.into_iter().map(|log| log.files).filter(|files| *files.log() == name).collect();
        if copies.is_empty() { Err(wrong(format!("has no log of this cluster's {region}"))) } else { Ok(copies) }
    }
}

impl Log<'_> {
    /// Reads groups of equal calls where the log has summaries. `tested` are the names in the encryption context whose values
    /// must be exact.
    pub(super) fn with_groups(self, tested: BTreeSet<String>) -> Self {
        Self { tested: Some(tested), ..self }
    }

    /// Returns the names in the encryption context whose values some of the lines so far lack.
    pub(super) const fn emptied(&self) -> &BTreeSet<String> {
        &self.emptied
    }

    /// Returns the time at which the lines begin, if earlier records of the period were archived or have expired.
    pub(super) const fn removed_before_ms(&self) -> Option<u64> {
        self.removed_before_ms
    }

    /// Returns the next lines, or `None` after the period.
    pub(super) async fn next(&mut self) -> Result<Option<Vec<Line>>> {
        let Some(page) = self.next_page().await? else { return Ok(None) };
        self.emptied.extend(page.emptied_context);
        // What a Region has removed does not matter if its mirror has had those records.
        if !self.has_read_lines {
            self.removed_before_ms = self.removed_before_ms.or(page.removed_before_ms);
        }
        self.has_read_lines |= !page.groups.is_empty() || !page.records.is_empty();

        let mut lines = Vec::new();
        for AuditCallGroup { record, calls, first_ms, last_ms } in page.groups {
            lines.push(Line {
                read: ReadLine::parse(&record).0,
                calls,
                first_ms,
                last_ms,
                bytes: record.len(),
                is_group: true,
            });
        }
        for text in page.records {
            let (read, time) = ReadLine::parse(&text);
            let time_ms = time.map_or(self.period_ms.start, Timestamp::millis);
            lines.push(Line {
                read,
                calls: 1,
                first_ms: time_ms,
                last_ms: time_ms,
                bytes: text.len(),
                is_group: false,
            });
        }

        // With a filter on the end, a Region before version 0.5 would read the rest of its log.
        if lines.last().is_some_and(|line| !line.is_group && line.last_ms >= self.period_ms.end) {
            self.source = Source::Ended;
        }
        Ok(Some(lines))
    }

    async fn next_page(&mut self) -> Result<Option<AuditPage>> {
        let Self { client, region, .. } = *self;
        match &mut self.source {
            Source::Region { stream: stream @ None, after } => {
                let request = SearchAuditRequest {
                    filter: Some(AuditFilter { from_ms: Some(self.period_ms.start), ..AuditFilter::default() }),
                    limit: RECORDS_PER_REQUEST,
                    after: after.take(),
                    grouping: self
                        .tested
                        .as_ref()
                        .map(|tested| AuditGrouping { tested_context: tested.iter().cloned().collect() }),
                };
                *stream = Some(Box::new(client.ask(region, client.audit(region)?.search_audit(request)).await?));
            }
            Source::Region { stream: Some(stream), after } => {
                if let Some(mut page) = next_page(client, region, stream).await? {
                    *after = page.next.take();
                    return Ok(Some(page));
                }
                self.source =
                    after.take().map_or(Source::Ended, |after| Source::Region { stream: None, after: Some(after) });
            }
            Source::Mirror { search: search @ None, copies, continues_in_region } => {
                let Some(files) = copies.pop_front() else {
                    self.source =
                        if *continues_in_region { Source::Region { stream: None, after: None } } else { Source::Ended };
                    return Ok(Some(AuditPage::default()));
                };

                let mut filter =
                    Filter { from: Some(Timestamp::from_millis(self.period_ms.start)), ..Filter::default() };
                // The mirror's latest log is the Region's present one, unless the disk was lost since the mirror last ran.
                if *continues_in_region && copies.is_empty() {
                    filter.to = first_time(client, region, self.period_ms.start).await?;
                }
                let files = files.with_noted_archives().map_err(ClientError::caused_by)?;
                let removed = files.removed_before(filter.from).map_err(ClientError::caused_by)?;
                let mut begun = Search::new(files, filter);
                if let Some(tested) = &self.tested {
                    begun = begun.with_groups(tested.clone());
                }
                *search = Some(Box::new(begun));
                return Ok(Some(AuditPage {
                    removed_before_ms: removed.map(Timestamp::millis),
                    ..AuditPage::default()
                }));
            }
            Source::Mirror { search: slot, .. } => {
                let Some(mut search) = slot.take() else { return Ok(None) };
                let read = spawn_blocking(move || search.page(MIRROR_PAGE).map(|page| (search, page))).await;
                let (search, page) = read.map_err(ClientError::caused_by)?.map_err(ClientError::caused_by)?;

                let has_ended = page.ended;
                let mut page = as_sent(page);
                if !has_ended {
                    *slot = Some(search);
                } else if search.unreadable() > 0 {
                    // An empty line is read as a missing record.
                    page.records.push(String::new());
                }
                return Ok(Some(page));
            }
            Source::Ended => return Ok(None),
        }
        Ok(Some(AuditPage::default()))
    }
}

/// Converts a page of the mirror into the form in which a Region sends one.
fn as_sent(page: Page) -> AuditPage {
    let group = |CallGroup { record, calls, first, last }| AuditCallGroup {
        record,
        calls,
        first_ms: first.millis(),
        last_ms: last.millis(),
    };
    AuditPage {
        records: page.found.into_iter().map(|found| found.text).collect(),
        groups: page.groups.into_iter().map(group).collect(),
        emptied_context: page.emptied.into_iter().collect(),
        ..AuditPage::default()
    }
}

/// Returns the time of the first record that a Region itself has from `from_ms` on.
async fn first_time(client: &Client, region: &RegionName, from_ms: u64) -> Result<Option<Timestamp>> {
    let filter = AuditFilter { from_ms: Some(from_ms), ..AuditFilter::default() };
    let request = SearchAuditRequest { filter: Some(filter), limit: 1, ..SearchAuditRequest::default() };
    let mut stream = client.ask(region, client.audit(region)?.search_audit(request)).await?;

    while let Some(page) = next_page(client, region, &mut stream).await? {
        if let Some(first) = page.records.first() {
            return Ok(ReadLine::parse(first).1);
        }
    }
    Ok(None)
}

async fn next_page(
    client: &Client,
    region: &RegionName,
    stream: &mut Streaming<AuditPage>,
) -> Result<Option<AuditPage>> {
    client.within(region, client.change_timeout(), async { stream.message().await.map(tonic::Response::new) }).await
}
