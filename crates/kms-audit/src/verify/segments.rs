//! The work on single lines and segments, which needs no other segment: hashes and summaries. Each segment gets a thread, so
//! that verification uses all cores.

use crate::archive::have_same_records;
use crate::chain::SealedLine;
use crate::event::RawEvent;
use crate::log_files::content::Content;
use crate::log_files::{Line, LineKind, Lines, LogFiles, Segment};
use crate::summary::{Fingerprint, Stored, Summariser, Summary};
use crate::{Chain, Day, LogName, RecordHash};
use kms_types::RegionName;
use std::collections::VecDeque;
use std::io;
use std::num::NonZero;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread::{self, Scope};

/// Lines that a thread hands over at once.
const BATCH_LINES: usize = 1_024;
/// Batches that wait for their turn. They hold a segment of the usual length, so that its thread need not wait.
const BATCHES_WAITING: usize = 64;

/// The chain members of a line.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sealed {
    pub(super) day: Day,
    pub(super) sequence: u64,
    pub(super) previous: RecordHash,
    pub(super) hash: RecordHash,
}

/// The result of checking one line, without its neighbours.
#[derive(Clone, Debug)]
pub(super) enum Judged {
    /// An unaltered record.
    Genuine(Sealed),
    /// A record whose hash is wrong, with the right hash, and the Region in whose log it would be unaltered.
    Altered(Sealed, RecordHash, Option<RegionName>),
    /// The file ends within it. It may show its sequence number.
    Unfinished(Option<u64>),
    NotARecord,
}

impl Judged {
    pub(super) fn of(chain: &Chain, line: &Line<'_>) -> Self {
        let read = SealedLine::parse(line.bytes);
        if line.kind == LineKind::Unfinished {
            return Self::Unfinished(read.map(|read| read.sequence));
        }
        let Some(read) = read.filter(|_| line.kind == LineKind::Whole) else { return Self::NotARecord };

        let sealed = Sealed { day: read.day, sequence: read.sequence, previous: read.previous, hash: read.hash };
        let hash = chain.hash_of(&read);
        if hash == read.hash {
            Self::Genuine(sealed)
        } else {
            Self::Altered(sealed, hash, foreign(chain, line.bytes, &read))
        }
    }
}

/// Returns the Region whose record this is, if it is an unaltered one of another Region.
fn foreign(chain: &Chain, bytes: &[u8], sealed: &SealedLine<'_>) -> Option<RegionName> {
    let region = RegionName::parse(&RawEvent::parse(bytes)?.region).ok()?;
    let log = LogName::new(chain.log().cluster().clone(), region.clone());
    (log != *chain.log() && Chain::new(log).hash_of(sealed) == sealed.hash).then_some(region)
}

/// What a reader wants of each segment.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Wanted {
    /// Whether the summary is built again and compared.
    pub(crate) checks_summaries: bool,
    /// Selects the lines whose bytes the reader needs.
    pub(crate) needs_line: fn(&[u8]) -> bool,
}

/// The next result of a segment's thread.
#[derive(Debug)]
pub(super) enum Progress {
    /// Lines, with their bytes if the reader needs them.
    Lines(Vec<(Judged, Option<Box<[u8]>>)>),
    /// The segment has ended. `Ok(false)` means that its summary is not that of its unaltered records.
    Ended(io::Result<bool>),
}

/// Calls `take` for each segment in order, with the results of its thread, until that fails.
pub(super) fn read_in_parallel(
    files: &LogFiles,
    wanted: Wanted,
    mut take: impl FnMut(Segment, Receiver<Progress>) -> io::Result<()>,
) -> io::Result<()> {
    let cores = thread::available_parallelism().map_or(1, NonZero::get);
    thread::scope(|scope| {
        let mut running = VecDeque::new();
        for &segment in files.segments() {
            while running.len() >= cores.min(files.parallel_reads(segment))
                && let Some((earlier, results)) = running.pop_front()
            {
                take(earlier, results)?;
            }
            running.push_back((segment, start(scope, files, segment, wanted)?));
        }
        running.into_iter().try_for_each(|(segment, results)| take(segment, results))
    })
}

fn start<'scope>(
    scope: &'scope Scope<'scope, '_>,
    files: &'scope LogFiles,
    segment: Segment,
    wanted: Wanted,
) -> io::Result<Receiver<Progress>> {
    let (sender, results) = sync_channel(BATCHES_WAITING);
    // The segments are opened in their order, because that is the order in which a running Region removes them.
    let content = files.open(segment);
    thread::Builder::new().name("audit-verify".into()).spawn_scoped(scope, move || {
        let ended = content.and_then(|content| read(files, segment, content, wanted, &sender));
        // The reader has failed if it no longer listens.
        sender.send(Progress::Ended(ended)).unwrap_or_default();
    })?;
    Ok(results)
}

fn read(
    files: &LogFiles,
    segment: Segment,
    content: Content,
    wanted: Wanted,
    to: &SyncSender<Progress>,
) -> io::Result<bool> {
    let stored = if wanted.checks_summaries { Summary::stored(files, segment, content.length()?)? } else { None };
    let mut rebuilt = stored.map(|stored| Summariser::new(Fingerprint::default(), stored.version()));
    let chain = Chain::new(files.log().clone());
    let send =
        |batch| to.send(Progress::Lines(batch)).map_err(|_reader_gone| io::Error::from(io::ErrorKind::Interrupted));

    let mut lines = Lines::new(content, segment.start);
    let mut batch = Vec::new();
    let ended = loop {
        let line = match lines.next_line() {
            Ok(Some(line)) => line,
            other => break other.map(drop),
        };
        let judged = Judged::of(&chain, &line);
        if let (Judged::Genuine(_), Some(rebuilt)) = (&judged, &mut rebuilt) {
            rebuilt.add_line(line.bytes)?;
        }

        batch.push((judged, (wanted.needs_line)(line.bytes).then(|| line.bytes.into())));
        if batch.len() == BATCH_LINES {
            send(std::mem::take(&mut batch))?;
        }
    };
    send(batch)?;
    ended?;

    if !have_same_records(files, segment)? {
        return Err(io::Error::new(io::ErrorKind::InvalidData, "another file of this segment has other records"));
    }

    match stored.zip(rebuilt) {
        Some((stored, rebuilt)) => Ok(stored == Stored::Fingerprint(stored.version(), rebuilt.fingerprint()?)),
        None => Ok(true),
    }
}
