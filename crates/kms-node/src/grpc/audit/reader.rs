//! One read of the audit log: from files to pages, off the async threads.

use crate::node::audit::RegionAudit;
use kms_audit::{Cursor, Filter, Followed, Follower, Found, Head, Page, PageBounds, Search, tail_while};
use kms_proto::cluster::v1 as pb;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, mpsc};
use tokio::task::spawn_blocking;
use tokio::time::Instant;
use tonic::Status;

/// Time for one search, and for a caller to take a page.
pub(super) const DEADLINE: Duration = Duration::from_secs(20);
/// Time between two polls for new records.
const LOOK_INTERVAL: Duration = Duration::from_millis(100);
/// The same for a mirror, which syncs its disk for each page.
const MIRROR_INTERVAL: Duration = Duration::from_millis(250);
/// Longest time between two pages for a follower that asks for positions.
const HEARTBEAT: Duration = Duration::from_millis(2_500);
/// A page is far smaller than 4 MiB, the default limit of gRPC clients, even with one more record.
const PAGE: PageBounds = PageBounds { records: 200, bytes: 1024 * 1024, lines: 20_000 };
/// A mirror's pages are limited by their size alone.
const MIRROR_PAGE: PageBounds = PageBounds { records: PAGE.lines, bytes: 2 * PAGE.bytes, ..PAGE };

/// What a follower asks for.
#[derive(Debug)]
pub(super) struct Following {
    /// Records after which to continue; `None` begins with the last records.
    pub(super) known: Option<Vec<Head>>,
    pub(super) has_positions: bool,
    pub(super) is_mirror: bool,
}

/// See the module. Holds a permit among the readers until it ends.
pub(super) struct Reader {
    log: Arc<RegionAudit>,
    filter: Filter,
    pages: mpsc::Sender<Result<pb::AuditPage, Status>>,
    _permit: OwnedSemaphorePermit,
}

/// The caller has disconnected, or does not read the answer.
struct Gone;

/// Why a read ends early.
enum End {
    Caller(Gone),
    Failed(io::Error),
}

impl From<Gone> for End {
    fn from(gone: Gone) -> Self {
        Self::Caller(gone)
    }
}

impl From<io::Error> for End {
    fn from(error: io::Error) -> Self {
        Self::Failed(error)
    }
}

impl Reader {
    pub(super) fn new(
        log: Arc<RegionAudit>,
        filter: Filter,
        pages: mpsc::Sender<Result<pb::AuditPage, Status>>,
        permit: OwnedSemaphorePermit,
    ) -> Self {
        Self { log, filter, pages, _permit: permit }
    }

    /// Sends at most `limit` records, from a place on if one is given.
    pub(super) async fn search(self, after: Option<Cursor>, limit: usize) {
        let ended = self.send_found(after, limit).await;
        self.close(ended).await;
    }

    /// Sends the last records and, if asked for, what comes afterwards.
    pub(super) async fn tail(self, last: usize, following: Option<Following>) {
        let ended = self.send_tail(last, following).await;
        self.close(ended).await;
    }

    async fn send_found(&self, after: Option<Cursor>, limit: usize) -> Result<(), End> {
        let deadline = Instant::now() + DEADLINE;
        let mut search = self.open(after).await?;
        let mut left = limit;
        loop {
            let bounds = PageBounds { records: PAGE.records.min(left), ..PAGE };
            let page;
            (search, page) = read(search, bounds).await?;
            left = left.saturating_sub(page.found.len());
            let last = page.ended || left == 0 || Instant::now() >= deadline;
            let next = search.cursor().filter(|_| last && !page.ended);
            if last || !page.found.is_empty() {
                self.send(&page.found, next).await?;
            }
            if last {
                return Ok(());
            }
            if self.pages.is_closed() {
                return Err(Gone.into());
            }
        }
    }

    async fn send_tail(&self, last: usize, following: Option<Following>) -> Result<(), End> {
        let Some(Following { known, has_positions, is_mirror }) = following else {
            return self.send_last(last, false).await.map(drop);
        };
        let known = match known {
            Some(known) => known,
            None => vec![self.send_last(last, has_positions).await?],
        };
        let (log, filter) = (Arc::clone(&self.log), (!is_mirror).then(|| self.filter.clone()));
        let follower = off_thread(move || Follower::after(&log.files()?, filter, &known)).await?;
        self.follow(follower, has_positions, is_mirror).await
    }

    /// Sends the last matching records. Returns the record up to which the log was searched.
    async fn send_last(&self, last: usize, has_positions: bool) -> Result<Head, End> {
        // Before the log is read, so that no record in between is missed.
        let seen = self.log.status().head;
        let (log, filter) = (Arc::clone(&self.log), self.filter.clone());
        let deadline = Instant::now() + DEADLINE;
        let in_time = move || Instant::now() < deadline;
        let found = off_thread(move || tail_while(&log.files()?, &filter, last, &in_time)).await?;
        for page in found.chunks(PAGE_OF_TAIL) {
            let position = page.last().filter(|_| has_positions).map(|found| position(found.event.head));
            self.send_page(pb::AuditPage { records: texts(page), next: None, position }).await?;
        }
        Ok(found.last().map_or(seen, |found| seen.max(found.event.head)))
    }

    /// Sends the durable records after a position, and new ones, until the caller disconnects.
    async fn follow(&self, mut follower: Follower, has_positions: bool, is_mirror: bool) -> Result<(), End> {
        let (bounds, pause) = if is_mirror { (MIRROR_PAGE, MIRROR_INTERVAL) } else { (PAGE, LOOK_INTERVAL) };
        let (mut page, mut heartbeat, mut read_to) = (Followed::default(), Instant::now(), 0);
        loop {
            if !page.lines.is_empty() || has_positions && Instant::now() >= heartbeat {
                let (records, position) =
                    (std::mem::take(&mut page.lines), has_positions.then(|| position(follower.position())));
                self.send_page(pb::AuditPage { records, next: None, position }).await?;
                heartbeat = Instant::now() + HEARTBEAT;
            }
            if self.pages.is_closed() || page.ended && tokio::time::timeout(pause, self.pages.closed()).await.is_ok() {
                return Err(Gone.into());
            }
            let (log, durable) = (Arc::clone(&self.log), self.log.status().head.sequence);
            if !page.ended || durable != read_to {
                let read = move || follower.read(&log.files()?, durable, bounds).map(|page| (follower, page));
                ((follower, page), read_to) = (off_thread(read).await?, durable);
            }
        }
    }

    async fn open(&self, after: Option<Cursor>) -> io::Result<Search> {
        let (log, filter) = (Arc::clone(&self.log), self.filter.clone());
        off_thread(move || match after {
            Some(after) => Search::resume(log.files()?, filter, after),
            None => Ok(Search::new(log.files()?, filter)),
        })
        .await
    }

    async fn send(&self, found: &[Found], next: Option<Cursor>) -> Result<(), Gone> {
        let next = next.map(|next| pb::AuditCursor { day: next.day.to_string(), offset: next.offset });
        self.send_page(pb::AuditPage { records: texts(found), next, position: None }).await
    }

    async fn send_page(&self, page: pb::AuditPage) -> Result<(), Gone> {
        match tokio::time::timeout(DEADLINE, self.pages.send(Ok(page))).await {
            Ok(Ok(())) => Ok(()),
            Ok(Err(_)) | Err(_) => Err(Gone),
        }
    }

    async fn close(self, ended: Result<(), End>) {
        let Err(End::Failed(error)) = ended else { return };
        tracing::warn!(%error, "the audit log could not be read for an operator");
        let status = match error.kind() {
            io::ErrorKind::TimedOut => Status::deadline_exceeded("too little was found in time; name a --from time"),
            _ => Status::internal(format!("the audit log cannot be read: {error}")),
        };
        // The caller has disconnected and needs no reason.
        drop(tokio::time::timeout(DEADLINE, self.pages.send(Err(status))).await);
    }
}

/// Records of a tail in one page: as many as fit below the limit of a message, were all of the greatest size.
const PAGE_OF_TAIL: usize = 16;

fn texts(found: &[Found]) -> Vec<String> {
    found.iter().map(|found| found.text.clone()).collect()
}

fn position(head: Head) -> pb::AuditPosition {
    pb::AuditPosition { sequence: head.sequence, hash: head.hash.to_string() }
}

/// Reads one page on a thread that may wait for the disk.
async fn read(mut search: Search, bounds: PageBounds) -> io::Result<(Search, Page)> {
    off_thread(move || search.page(bounds).map(|page| (search, page))).await
}

/// Runs work that waits for the disk.
pub(super) async fn off_thread<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    spawn_blocking(work).await.map_err(io::Error::other)?
}
