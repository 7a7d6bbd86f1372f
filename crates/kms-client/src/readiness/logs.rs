//! Reads a period of a Region's audit log page by page: from the Region, and from a mirror what the Region lacks.

use crate::{Client, ClientError, Result};
use kms_audit::{Filter, MirrorDirectory, PageBounds, ReadLine, Search};
use kms_proto::cluster::v1::{AuditCursor, AuditFilter, AuditPage, SearchAuditRequest};
use kms_types::{RegionName, Timestamp};
use std::collections::{BTreeSet, VecDeque};
use std::ops::Range;
use std::path::Path;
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

pub(super) struct Line {
    pub(super) read: ReadLine,
    pub(super) time_ms: u64,
    pub(super) bytes: usize,
}

/// A reading in progress.
pub(super) struct Log<'a> {
    client: &'a Client,
    region: &'a RegionName,
    period_ms: Range<u64>,
    source: Source,
    /// The time of the Region's own first record, at which the mirror's part ends.
    region_begins: Option<Timestamp>,
}

enum Source {
    Region {
        stream: Option<Box<Streaming<AuditPage>>>,
        after: Option<AuditCursor>,
    },
    /// A mirror has a further log for each lost disk.
    Mirror {
        searches: VecDeque<Search>,
        continues_in_region: bool,
    },
    Ended,
}

impl Logs<'_> {
    pub(super) fn open<'a>(&'a self, region: &'a RegionName, period_ms: Range<u64>) -> Result<Log<'a>> {
        let mirrored = self.mirror.map(|mirror| self.searches(mirror, region, period_ms.start));
        let continues_in_region = !self.silent.contains(region);
        let searches = if continues_in_region {
            // The forecast states where the records begin.
            mirrored.and_then(Result::ok).unwrap_or_default()
        } else {
            mirrored.ok_or_else(|| {
                ClientError::unavailable(format!("{region} does not answer, and no --mirror is given"))
            })??
        };

        let source = Source::Mirror { searches, continues_in_region };
        Ok(Log { client: self.client, region, period_ms, source, region_begins: None })
    }

    fn searches(&self, mirror: &Path, region: &RegionName, from_ms: u64) -> Result<VecDeque<Search>> {
        let wrong = |reason: String| {
            ClientError::unavailable(format!("{region} does not answer, and the mirror {} {reason}", mirror.display()))
        };
        let logs = MirrorDirectory::logs(mirror).map_err(|error| wrong(format!("cannot be read: {error}")))?;

        let name = kms_audit::LogName::new(self.client.cluster_id().clone(), region.clone());
        let filter = Filter { from: Some(Timestamp::from_millis(from_ms)), ..Filter::default() };
        let own = logs.into_iter().filter(|log| *log.files.log() == name);
        let searches: VecDeque<_> = own.map(|log| Search::new(log.files, filter.clone())).collect();
        if searches.is_empty() { Err(wrong(format!("has no log of this cluster's {region}"))) } else { Ok(searches) }
    }
}

impl Log<'_> {
    /// Returns the next lines, or `None` after the period.
    pub(super) async fn next(&mut self) -> Result<Option<Vec<Line>>> {
        let Some(texts) = self.next_texts().await? else { return Ok(None) };
        let line = |text: &String| {
            let (read, time) = ReadLine::parse(text);
            Line { read, time_ms: time.map_or(self.period_ms.start, Timestamp::millis), bytes: text.len() }
        };

        let lines: Vec<Line> = texts.iter().map(line).collect();
        // A filter on the end would make the Region read the rest of its log.
        if lines.last().is_some_and(|line| line.time_ms >= self.period_ms.end) {
            self.source = Source::Ended;
        }
        Ok(Some(lines))
    }

    async fn next_texts(&mut self) -> Result<Option<Vec<String>>> {
        let Self { client, region, .. } = *self;
        match &mut self.source {
            Source::Region { stream: stream @ None, after } => {
                let filter = AuditFilter { from_ms: Some(self.period_ms.start), ..AuditFilter::default() };
                let request =
                    SearchAuditRequest { filter: Some(filter), limit: RECORDS_PER_REQUEST, after: after.take() };
                *stream = Some(Box::new(client.ask(region, client.audit(region)?.search_audit(request)).await?));
            }
            Source::Region { stream: Some(stream), after } => {
                if let Some(page) = next_page(client, region, stream).await? {
                    *after = page.next;
                    return Ok(Some(page.records));
                }
                self.source =
                    after.take().map_or(Source::Ended, |after| Source::Region { stream: None, after: Some(after) });
            }
            Source::Mirror { searches, continues_in_region } => {
                let Some(mut search) = searches.pop_front() else {
                    self.source =
                        if *continues_in_region { Source::Region { stream: None, after: None } } else { Source::Ended };
                    return Ok(Some(Vec::new()));
                };
                let read =
                    tokio::task::spawn_blocking(move || search.page(MIRROR_PAGE).map(|page| (search, page))).await;
                let (search, page) = read.map_err(ClientError::caused_by)?.map_err(ClientError::caused_by)?;

                let mut texts: Vec<String> = page.found.into_iter().map(|found| found.text).collect();
                // The mirror's latest log is the Region's present one, unless the disk was lost since the mirror last ran.
                if *continues_in_region && searches.is_empty() && self.region_begins.is_none() {
                    self.region_begins = first_time(client, region, self.period_ms.start).await?;
                }
                if let Some(begins) = self.region_begins
                    && let Some(shared) = texts.iter().position(|text| ReadLine::parse(text).1 >= Some(begins))
                {
                    texts.truncate(shared);
                } else if !page.ended {
                    searches.push_front(search);
                } else if search.unreadable() > 0 {
                    // An empty line is read as a missing record.
                    texts.push(String::new());
                }
                return Ok(Some(texts));
            }
            Source::Ended => return Ok(None),
        }
        Ok(Some(Vec::new()))
    }
}

/// Returns the time of the first record that a Region itself has from `from_ms` on.
async fn first_time(client: &Client, region: &RegionName, from_ms: u64) -> Result<Option<Timestamp>> {
    let filter = AuditFilter { from_ms: Some(from_ms), ..AuditFilter::default() };
    let request = SearchAuditRequest { filter: Some(filter), limit: 1, after: None };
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
