//! A running Region as a source of the reader. The Region searches its own files, so that only matching records travel.

use super::{asked, head_of};
use crate::{Client, ClientError, Result};
use kms_audit::{
    CallGroup, Day, Event, Extent, Filter, Found, Holder, Hole, LostEnd, Page, Pages, RecordHash, Removed, Run,
    Sequences, Source, Tail,
};
use kms_proto::cluster::v1 as pb;
use kms_types::{RegionName, Timestamp};
use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use tokio::runtime::Handle;
use tonic::{Response, Streaming};

/// Most records that a Region sends for one request.
const RECORDS_PER_REQUEST: u32 = 10_000;

/// Asks a Region on behalf of a thread that may block.
#[derive(Clone, Debug)]
struct Running {
    client: Client,
    region: RegionName,
    runtime: Handle,
    /// The last record that the Region had when it was opened. A search would otherwise sometimes find its own record.
    end: u64,
}

/// Asks a Region which records it has from a time on.
pub(super) async fn describe(client: &Client, region: &RegionName, from: Option<Timestamp>) -> Result<Extent> {
    let request = pb::DescribeAuditLogRequest { from_ms: from.map(Timestamp::millis), hash_of: None };
    let answer = client.ask(region, client.audit(region)?.describe_audit_log(request)).await?;
    extent_of(answer).ok_or_else(|| invalid(region))
}

/// Returns a Region as a source, with the extent that it has described.
pub(super) fn source(client: &Client, region: &RegionName, runtime: &Handle, extent: Extent) -> Source {
    let end = extent.runs.iter().map(|run| run.last.sequence).max().unwrap_or_default();
    let running = Running { client: client.clone(), region: region.clone(), runtime: runtime.clone(), end };
    Source { is_own_log: true, extent, holder: Arc::new(running) }
}

/// Runs work on the runtime, and waits for it. Unlike `block_on`, this ends with an error when the runtime does.
pub(super) fn wait<T: Send + 'static>(
    runtime: &Handle,
    work: impl Future<Output = T> + Send + 'static,
) -> io::Result<T> {
    let (sender, outcome) = std::sync::mpsc::sync_channel(1);
    drop(runtime.spawn(async move { sender.send(work.await).unwrap_or_default() }));
    outcome.recv().map_err(|_ended| io::ErrorKind::Interrupted.into())
}

impl Holder for Running {
    fn hash_of(&self, sequence: u64) -> io::Result<Option<RecordHash>> {
        let Self { client, region, .. } = self.clone();
        let request = pb::DescribeAuditLogRequest { from_ms: None, hash_of: Some(sequence) };
        let answer = wait(&self.runtime, async move {
            client.ask(&region, client.audit(&region)?.describe_audit_log(request)).await
        });
        Ok(RecordHash::parse(&answer?.map_err(io::Error::other)?.hash))
    }

    fn search(&self, filter: &Filter, range: Sequences, tested: Option<&BTreeSet<String>>) -> io::Result<Pages> {
        let request = pb::SearchAuditRequest {
            filter: Some(asked(filter)),
            limit: RECORDS_PER_REQUEST,
            after: None,
            grouping: tested.map(|tested| pb::AuditGrouping { tested_context: tested.iter().cloned().collect() }),
            range: Some(pb::AuditRange { first: range.first, last: range.last.min(self.end) }),
        };
        let runtime = self.runtime.clone();
        let mut idle = Some(RemoteSearch { running: self.clone(), request, stream: None });

        Ok(Box::new(move || {
            let mut search = idle.take().ok_or(io::ErrorKind::Interrupted)?;
            let (page, search) = wait(&runtime, async move { (search.next().await, search) })?;
            idle = Some(search);
            page.map_err(io::Error::other)
        }))
    }

    fn tail(&self, filter: &Filter, range: Sequences, count: usize, _: &dyn Fn() -> bool) -> io::Result<Tail> {
        let request = pb::TailAuditRequest {
            filter: Some(asked(filter)),
            count: u32::try_from(count).unwrap_or(u32::MAX),
            range: Some(pb::AuditRange { first: range.first, last: range.last.min(self.end) }),
            ..Default::default()
        };
        let running = self.clone();
        wait(&self.runtime, async move { running.last(request).await })?.map_err(io::Error::other)
    }
}

impl Running {
    async fn last(&self, request: pb::TailAuditRequest) -> Result<Tail> {
        let Self { client, region, .. } = self;
        let mut stream = client.ask(region, client.audit(region)?.tail_audit(request)).await?;

        let mut tail = Tail::default();
        while let Some(page) = self.next_page(&mut stream).await? {
            tail.holes.extend(page.holes.iter().filter_map(hole_of));
            tail.found.extend(records_of(region, page.records)?);
        }
        Ok(tail)
    }

    /// Waits for a page. A Region ends each request within 20 seconds.
    async fn next_page(&self, stream: &mut Streaming<pb::AuditPage>) -> Result<Option<pb::AuditPage>> {
        self.client.change(&self.region, async { stream.message().await.map(Response::new) }).await
    }
}

/// A search in a Region. Each request reads a limited part.
struct RemoteSearch {
    running: Running,
    /// Its cursor is that of the last page.
    request: pb::SearchAuditRequest,
    stream: Option<Streaming<pb::AuditPage>>,
}

impl RemoteSearch {
    async fn next(&mut self) -> Result<Page> {
        let Running { client, region, .. } = &self.running;
        let mut stream = match self.stream.take() {
            Some(stream) => stream,
            None => {
                let request = pb::SearchAuditRequest { after: self.request.after.take(), ..self.request.clone() };
                client.ask(region, client.audit(region)?.search_audit(request)).await?
            }
        };

        let Some(mut page) = self.running.next_page(&mut stream).await? else {
            // A Region also ends a stream that is not read for a while, so only its word shows that the search is complete.
            if self.request.after.is_none() {
                return Err(ClientError::unavailable(format!("Region {region} has ended the search early")));
            }
            return Ok(Page::default());
        };
        self.stream = Some(stream);
        self.request.after = page.next.take();

        let group = |group: pb::AuditCallGroup| CallGroup {
            record: group.record,
            calls: group.calls,
            first: Timestamp::from_millis(group.first_ms),
            last: Timestamp::from_millis(group.last_ms),
        };
        Ok(Page {
            found: records_of(region, page.records)?,
            groups: page.groups.into_iter().map(group).collect(),
            emptied: page.emptied_context.into_iter().collect(),
            hole: page.holes.first().and_then(hole_of),
            ended: page.ended,
        })
    }
}

/// Parses records like those of a file. Their positions in the Region's files are unknown.
fn records_of(region: &RegionName, texts: Vec<String>) -> Result<Vec<Found>> {
    let parse =
        |text: String| Event::parse(&text).map(|event| Found { day: Day::of(event.time), offset: 0, text, event });
    texts.into_iter().map(|text| parse(text).ok_or_else(|| invalid(region))).collect()
}

fn hole_of(hole: &pb::AuditHole) -> Option<Hole> {
    Some(Hole {
        records: hole.records.map(|range| Sequences { first: range.first, last: range.last })?,
        after: hole.after_ms.map(Timestamp::from_millis),
        before: hole.before_ms.map(Timestamp::from_millis),
        is_damage: hole.is_damage,
    })
}

fn extent_of(answer: pb::DescribeAuditLogResponse) -> Option<Extent> {
    let stored = answer.stored.as_ref().and_then(head_of).zip(Day::parse(&answer.stored_day));
    let mut extent = Extent { stored, has_damage: answer.has_damage, ..Extent::default() };

    for run in answer.runs {
        let [first_time, last_time] = [run.first_time_ms, run.last_time_ms].map(Timestamp::from_millis);
        let run = Run { before: head_of(&run.before?)?, last: head_of(&run.last?)?, first_time, last_time };
        extent.runs.push(Some(run).filter(|run| run.before.sequence < run.last.sequence)?);
    }
    for removed in answer.removed {
        extent.removed.push(Removed {
            before: head_of(&removed.before?)?,
            last: head_of(&removed.last?)?,
            day: Day::parse(&removed.day)?,
            time: Timestamp::from_millis(removed.time_ms),
            archive: removed.archive,
        });
    }
    for loss in answer.losses {
        extent.losses.push(LostEnd { time: Timestamp::from_millis(loss.time_ms), sequence: loss.sequence });
    }
    Some(extent)
}

fn invalid(region: &RegionName) -> ClientError {
    ClientError::failed(format!("Region {region} sent an invalid record"))
}
