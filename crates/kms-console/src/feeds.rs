//! The newest audit records for each filter that a page shows. Each Region records the opening of a stream once, so an
//! open page adds no further records.

use futures::FutureExt as _;
use futures::future::RemoteHandle;
use kms_audit::{Event, Filter};
use kms_client::audit::{OwnLogs, Sources};
use kms_client::watch::Watched;
use kms_client::{Client, audit};
use kms_types::RegionName;
use parking_lot::Mutex;
use std::collections::{BTreeMap, VecDeque};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::time::Instant;

/// Records of each Region that are kept, and records of all that are shown.
pub(crate) const RECORDS_MAX: u32 = 50;
/// A Region serves eight readers at a time.
const FEEDS_MAX: usize = 3;
/// A feed that no page has used for this long gives way to another one.
const IN_USE: Duration = Duration::from_millis(1_500);
const IDLE_MAX: Duration = Duration::from_secs(10);
/// Longest search in a mirror, as in a Region.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(20);

#[derive(Default)]
pub(crate) struct Feeds(Mutex<Vec<Feed>>);

struct Feed {
    filter: Filter,
    used: Instant,
    streams: BTreeMap<RegionName, Stream>,
    /// What the Region and the mirror had together when the Region last came or went.
    earlier: BTreeMap<RegionName, Stream>,
}

struct Stream {
    /// Since when the Region had answered. The stream is opened again only after the Region has been away.
    since_ms: u64,
    /// How many breaks the Region had declared when its history was read.
    breaks: usize,
    received: Arc<Mutex<Received>>,
    _task: RemoteHandle<()>,
}

#[derive(Default)]
struct Received {
    lines: VecDeque<String>,
    failure: Option<String>,
}

/// The records of several Regions, newest first.
#[derive(Default)]
pub(crate) struct Records {
    pub(crate) records: Vec<(Event, String)>,
    /// Why records may be missing.
    pub(crate) failures: Vec<String>,
}

impl Feeds {
    /// Returns what these Regions have sent so far, and opens the streams that are missing.
    pub(crate) fn read(
        &self,
        client: &Client,
        mirror: Option<&Path>,
        regions: &[&Watched],
        filter: &Filter,
    ) -> Records {
        let (mut feeds, mut read) = (self.0.lock(), Records::default());
        if !feeds.iter().any(|feed| feed.filter == *filter) {
            if feeds.len() >= FEEDS_MAX {
                feeds.retain(|feed| feed.used.elapsed() < IN_USE);
            }
            if feeds.len() < FEEDS_MAX {
                feeds.push(Feed {
                    filter: filter.clone(),
                    used: Instant::now(),
                    streams: BTreeMap::new(),
                    earlier: BTreeMap::new(),
                });
            }
        }
        let Some(feed) = feeds.iter_mut().find(|feed| feed.filter == *filter) else {
            read.failures.push(format!("Waiting: the console follows at most {FEEDS_MAX} filters at a time."));
            return read;
        };
        feed.used = Instant::now();
        for region in regions {
            let is_open = feed.streams.get(&region.name).is_some_and(|stream| stream.since_ms == region.since_ms);
            if region.detail.is_some() && !is_open {
                feed.streams.insert(region.name.clone(), Stream::open(client.clone(), region, filter.clone()));
            }
            let breaks = region.detail.as_ref().map_or(0, |detail| detail.audit_breaks.len());
            let is_read = |stream: &Stream| (stream.since_ms, stream.breaks) == (region.since_ms, breaks);
            if !feed.earlier.get(&region.name).is_some_and(is_read) {
                feed.earlier
                    .insert(region.name.clone(), Stream::of_history(client, mirror, region, breaks, filter.clone()));
            }
            for stream in [&feed.streams, &feed.earlier].into_iter().filter_map(|streams| streams.get(&region.name)) {
                let received = stream.received.lock();
                read.records.extend(received.lines.iter().filter_map(|line| Some((Event::parse(line)?, line.clone()))));
                read.failures.extend(received.failure.clone().filter(|_| region.answer.is_ok()));
            }
        }
        read.records.sort_by_key(|(event, _)| std::cmp::Reverse((event.time, event.head)));
        read.records.dedup_by_key(|(event, _)| event.head);
        read.records.truncate(RECORDS_MAX as usize);
        read
    }

    /// Ends the streams that no page uses.
    pub(crate) fn tidy(&self) {
        self.0.lock().retain(|feed| feed.used.elapsed() < IDLE_MAX);
    }
}

impl Stream {
    /// Reads the last records of a Region and its mirror, and the gaps among them. The mirror also has the records of lost
    /// disks and dead Regions.
    fn of_history(client: &Client, mirror: Option<&Path>, region: &Watched, breaks: usize, filter: Filter) -> Self {
        let (received, name) = (Arc::new(Mutex::new(Received::default())), region.name.clone());
        let sources = Sources {
            own: if region.detail.is_some() {
                OwnLogs::Running(client.clone(), Handle::current())
            } else {
                OwnLogs::None
            },
            mirror: mirror.map(Path::to_owned),
            archives: Vec::new(),
            cluster: Some(client.cluster_id().clone()),
        };

        let shared = Arc::clone(&received);
        let read = move || {
            *shared.lock() = last_records(&sources, &name, &filter).unwrap_or_else(|error| Received {
                lines: VecDeque::new(),
                failure: Some(format!("The earlier records of {name} were not read: {error}")),
            });
        };
        let (task, handle) = tokio::task::spawn_blocking(read).map(drop).boxed().remote_handle();
        drop(tokio::spawn(task));
        Self { since_ms: region.since_ms, breaks, received, _task: handle }
    }

    fn open(client: Client, region: &Watched, filter: Filter) -> Self {
        let (received, name) = (Arc::new(Mutex::new(Received::default())), region.name.clone());
        let shared = Arc::clone(&received);
        let follow = async move {
            let take = |lines: Vec<String>| {
                let kept = &mut shared.lock().lines;
                kept.extend(lines);
                let surplus = kept.len().saturating_sub(RECORDS_MAX as usize);
                kept.drain(..surplus);
            };
            let end = audit::follow(&client, &name, audit::asked(&filter), RECORDS_MAX, take).await;
            shared.lock().failure = Some(end.to_string());
        };
        let (task, handle) = follow.boxed().remote_handle();
        drop(tokio::spawn(task));
        Self { since_ms: region.since_ms, breaks: 0, received, _task: handle }
    }
}

/// Blocks.
fn last_records(sources: &Sources, region: &RegionName, filter: &Filter) -> kms_client::Result<Received> {
    let deadline = Instant::now() + SEARCH_TIMEOUT;
    let Some(history) = sources.histories(Some(region.as_str()), filter.from)?.logs.pop() else {
        return Ok(Received::default());
    };

    let (found, gaps) = history.tail(filter, RECORDS_MAX as usize, &|| Instant::now() < deadline)?;
    let sentences: Vec<String> = gaps.iter().map(|gap| format!("In {region}, {gap}.")).collect();
    let failure = Some(sentences.join(" ")).filter(|text| !text.is_empty());
    Ok(Received { lines: found.into_iter().map(|found| found.text).collect(), failure })
}
