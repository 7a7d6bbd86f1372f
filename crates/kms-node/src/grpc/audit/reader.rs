//! One read of the audit log: from files to pages, off the async threads.

use super::extent;
use crate::node::audit::RegionAudit;
use kms_audit::{
    CallGroup, Cursor, Filter, Followed, Follower, Found, Head, LogFiles, Page, PageBounds, Search, Sequences, Tail,
    pack_lines, tail_while,
};
use kms_proto::cluster::v1 as pb;
use std::collections::BTreeSet;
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
    pub(super) form: Form,
}

/// Which lines a follower gets, and how.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Form {
    /// The records that match its filter.
    Filtered,
    /// Every line, for a mirror.
    Mirrored,
    /// Every line, compressed.
    Packed,
}

/// A follower with the files that it reads. A long log has many files, so they are listed only when it needs another one.
struct Position {
    follower: Follower,
    files: LogFiles,
}

impl Position {
    /// Reads the next lines, up to the record with the sequence number `durable`. Blocks.
    fn read(&mut self, log: &RegionAudit, durable: u64, bounds: PageBounds) -> io::Result<Followed> {
        let page = self.follower.read(&self.files, durable, bounds)?;
        if !page.ended || self.follower.position().sequence >= durable {
            return Ok(page);
        }
        if !page.lines.is_empty() {
            return Ok(Followed { ended: false, ..page });
        }

        self.files = log.files()?;
        self.follower.read(&self.files, durable, bounds)
    }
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

    /// Sends at most `limit` records, from a place on if one is given. With `tested`, as in [`Search::with_groups`], also
    /// sends groups.
    pub(super) async fn search(
        self,
        range: Option<Sequences>,
        after: Option<Cursor>,
        limit: usize,
        tested: Option<BTreeSet<String>>,
    ) {
        let ended = self.send_found(range, after, limit, tested).await;
        self.close(ended).await;
    }

    /// Sends the last records and, if asked for, what comes afterwards.
    pub(super) async fn tail(self, range: Option<Sequences>, last: usize, following: Option<Following>) {
        let ended = match following {
            Some(following) => self.send_following(last, following).await,
            None => self.send_last(range, last, false).await.map(drop),
        };
        self.close(ended).await;
    }

    async fn send_found(
        &self,
        range: Option<Sequences>,
        after: Option<Cursor>,
        limit: usize,
        tested: Option<BTreeSet<String>>,
    ) -> Result<(), End> {
        let deadline = Instant::now() + DEADLINE;
        if after.is_none() && range.is_none() {
            self.send_removed().await?;
        }
        let mut search = self.open(range, after).await?;
        if let Some(tested) = tested {
            search = search.with_groups(tested);
        }

        let mut left = limit;
        loop {
            let bounds = PageBounds { records: PAGE.records.min(left), ..PAGE };
            let page;
            (search, page) = read(search, bounds).await?;
            left = left.saturating_sub(page.found.len());
            let last = page.ended || !search.has_waiting_groups() && (left == 0 || Instant::now() >= deadline);
            let can_resume = !page.ended && !search.has_waiting_groups();
            let next = search.cursor().filter(|_| can_resume && (last || range.is_some()));
            if last || !page.found.is_empty() || !page.groups.is_empty() || page.hole.is_some() {
                let ended = page.ended && range.is_some();
                self.send_page(pb::AuditPage { ended, ..message(page, next) }).await?;
            }
            if last {
                return Ok(());
            }
            if self.pages.is_closed() {
                return Err(Gone.into());
            }
        }
    }

    /// Sends an empty page if records of the searched period are no longer in the log.
    async fn send_removed(&self) -> Result<(), End> {
        let log = Arc::clone(&self.log);
        let from = self.filter.from;
        // Damage among the oldest files must not prevent a search of later ones.
        let removed = off_thread(move || log.files()?.removed_before(from)).await.unwrap_or_default();

        if let Some(time) = removed {
            self.send_page(pb::AuditPage { removed_before_ms: Some(time.millis()), ..Default::default() }).await?;
        }
        Ok(())
    }

    async fn send_following(
        &self,
        last: usize,
        Following { known, has_positions, form }: Following,
    ) -> Result<(), End> {
        let known = match known {
            Some(known) => known,
            None => vec![self.send_last(None, last, has_positions).await?],
        };
        let log = Arc::clone(&self.log);
        let filter = (form == Form::Filtered).then(|| self.filter.clone());
        let begin = move || {
            let files = log.files()?;
            Ok(Position { follower: Follower::after(&files, filter, &known)?, files })
        };
        self.follow(off_thread(begin).await?, has_positions, form).await
    }

    /// Sends the last matching records. Returns the record up to which the log was searched.
    async fn send_last(&self, range: Option<Sequences>, last: usize, has_positions: bool) -> Result<Head, End> {
        // Before the log is read, so that no record in between is missed.
        let seen = self.log.status().head;
        let (log, filter) = (Arc::clone(&self.log), self.filter.clone());
        let deadline = Instant::now() + DEADLINE;
        let in_time = move || Instant::now() < deadline;
        let Tail { found, holes } =
            off_thread(move || tail_while(&log.files()?, &filter, range, last, &in_time)).await?;
        for page in found.chunks(PAGE_OF_TAIL) {
            let position = page.last().filter(|_| has_positions).map(|found| position(found.event.head));
            self.send_page(pb::AuditPage { records: texts(page), position, ..Default::default() }).await?;
        }
        if !holes.is_empty() {
            self.send_page(pb::AuditPage {
                holes: holes.into_iter().map(extent::hole).collect(),
                ..Default::default()
            })
            .await?;
        }
        Ok(found.last().map_or(seen, |found| seen.max(found.event.head)))
    }

    /// Sends the durable records after a position, and new ones, until the caller disconnects.
    async fn follow(&self, mut at: Position, has_positions: bool, form: Form) -> Result<(), End> {
        let (bounds, pause) =
            if form == Form::Filtered { (PAGE, LOOK_INTERVAL) } else { (MIRROR_PAGE, MIRROR_INTERVAL) };
        let mut page = Followed::default();
        let mut heartbeat = Instant::now();
        let mut read_to = 0;
        loop {
            if !page.lines.is_empty() || has_positions && Instant::now() >= heartbeat {
                let mut message = self.page_of(std::mem::take(&mut page.lines), form).await?;
                message.position = has_positions.then(|| position(at.follower.position()));
                self.send_page(message).await?;
                heartbeat = Instant::now() + HEARTBEAT;
            }
            if self.pages.is_closed() || page.ended && tokio::time::timeout(pause, self.pages.closed()).await.is_ok() {
                return Err(Gone.into());
            }

            let log = Arc::clone(&self.log);
            let durable = self.log.status().head.sequence;
            if !page.ended || durable != read_to {
                (at, page) = off_thread(move || at.read(&log, durable, bounds).map(|page| (at, page))).await?;
                read_to = durable;
            }
        }
    }

    /// Returns a follower's page with these lines.
    async fn page_of(&self, lines: Vec<String>, form: Form) -> io::Result<pb::AuditPage> {
        let mut page = pb::AuditPage::default();
        if form != Form::Filtered {
            page.upkeep_time_ms = Some(self.log.upkeep_time().millis());
            page.allows_unique_names = true;
        }

        if form == Form::Packed && !lines.is_empty() {
            page.packed_records = off_thread(move || pack_lines(&lines)).await?;
        } else {
            page.records = lines;
        }
        Ok(page)
    }

    async fn open(&self, range: Option<Sequences>, after: Option<Cursor>) -> io::Result<Search> {
        let (log, filter) = (Arc::clone(&self.log), self.filter.clone());
        off_thread(move || match (range, after) {
            (Some(range), _) => Search::within(log.files()?, filter, range, after),
            (None, Some(after)) => Search::resume(log.files()?, filter, after),
            (None, None) => Ok(Search::new(log.files()?, filter)),
        })
        .await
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

fn message(page: Page, next: Option<Cursor>) -> pb::AuditPage {
    pb::AuditPage {
        records: page.found.into_iter().map(|found| found.text).collect(),
        next: next.map(|next| pb::AuditCursor { day: next.day.to_string(), offset: next.offset }),
        groups: page.groups.into_iter().map(group).collect(),
        emptied_context: page.emptied.into_iter().collect(),
        holes: page.hole.into_iter().map(extent::hole).collect(),
        ..Default::default()
    }
}

fn texts(found: &[Found]) -> Vec<String> {
    found.iter().map(|found| found.text.clone()).collect()
}

fn group(CallGroup { record, calls, first, last }: CallGroup) -> pb::AuditCallGroup {
    pb::AuditCallGroup { record, calls, first_ms: first.millis(), last_ms: last.millis() }
}

pub(super) fn position(head: Head) -> pb::AuditPosition {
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
