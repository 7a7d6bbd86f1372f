//! Counts this Region's successful requests by key, for CloudWatch. The counts follow the audit log, off the path of
//! requests: a task takes what the log's writer has counted every few seconds, and each question takes the rest first.
//! After a start, the requests since the last saving are read from the files.

use crate::config::NodeConfig;
use crate::node::audit::RegionAudit;
use crate::node::process::beat;
use kms_audit::{Cursor, Day, ReadTo};
use kms_aws::{FiguresFault, KeyFigures, KnownMetrics};
use kms_figures::{Batch, Expiring, Figures, LogPosition, Metric, Operation, Points, Window};
use kms_files::files;
use kms_service::{Clock, PortFuture, Service};
use kms_types::{AccountId, KeyId, KeyRef, Timestamp};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::{Mutex, OwnedMutexGuard};
use tokio::task::spawn_blocking;
use tokio_util::sync::CancellationToken;

/// Time between two updates of the figures.
const READ_INTERVAL: Duration = Duration::from_secs(5);
/// Time between two savings: how much of the log is read again after a crash.
const SAVE_INTERVAL: Duration = Duration::from_secs(300);
/// Lines that are read at once. Questions get their turn in between.
const LINES_AT_ONCE: usize = 50_000;
/// A long log is counted with pauses of this multiple of the time that each part took, so that it takes a part of one
/// processor only.
const REST: u32 = 3;
/// Longest reading and saving at the end of the node.
const LAST_SAVE_TIMEOUT: Duration = Duration::from_secs(2);
/// Name of the file below the data directory.
const FILE: &str = "key-figures";

/// The counts of a Region.
#[derive(Clone, Debug)]
pub(crate) struct CountedRequests {
    audit: Arc<RegionAudit>,
    service: Arc<Service>,
    clock: Arc<dyn Clock>,
    path: PathBuf,
    /// Longest time for the answer to a question.
    timeout: Duration,
    figures: Arc<Mutex<Figures>>,
}

impl CountedRequests {
    /// Loads the figures of earlier runs. Without them, or with damaged ones, the days that the log has are counted again.
    pub(crate) fn open(
        config: &NodeConfig,
        audit: Arc<RegionAudit>,
        service: Arc<Service>,
        clock: Arc<dyn Clock>,
    ) -> Self {
        let path = config.data_dir.join(FILE);
        let figures = load(&path).unwrap_or_else(|error| {
            let path = path.display();
            tracing::warn!(%error, %path, "the requests of each key are counted again from the audit log");
            Figures::default()
        });
        let timeout = config.limits.api_request_timeout / 4;
        Self { audit, service, clock, path, timeout, figures: Arc::new(Mutex::new(figures)) }
    }

    /// Waits until there may be new records, or for a rest between two parts of a long log.
    async fn pause(rest: Option<Duration>) {
        match rest {
            Some(rest) => tokio::time::sleep(rest).await,
            None => beat::next(READ_INTERVAL).await,
        }
    }

    /// Follows the audit log until shutdown.
    pub(crate) async fn run(self, shutdown: CancellationToken) {
        let mut saved = Instant::now();
        let mut saved_to = self.position().await;
        loop {
            let began = Instant::now();
            let counted = tokio::select! {
                () = shutdown.cancelled() => return,
                counted = self.count() => counted,
            };
            let rest = match counted {
                Ok(false) => Some(began.elapsed() * REST),
                Ok(true) => None,
                Err(error) => {
                    tracing::warn!(%error, "the audit log could not be read to count the requests of each key");
                    None
                }
            };
            if saved.elapsed() >= SAVE_INTERVAL || self.log_begins_after(saved_to).await {
                saved_to = self.position().await;
                self.save().await;
                saved = Instant::now();
            }
            tokio::select! {
                () = shutdown.cancelled() => return,
                () = Self::pause(rest) => {}
            }
        }
    }

    /// Returns the position in the log up to which requests are counted.
    async fn position(&self) -> Option<Cursor> {
        self.figures.lock().await.position.as_ref().and_then(cursor)
    }

    /// Returns whether records after a position were archived or have expired, so that no start could count them again.
    async fn log_begins_after(&self, position: Option<Cursor>) -> bool {
        let audit = Arc::clone(&self.audit);
        let oldest = spawn_blocking(move || audit.files().ok()?.segments().first().copied()).await.ok().flatten();
        oldest.map(|segment| Cursor { day: segment.day, offset: segment.start }) > position
    }

    /// Counts and saves what the log has at the end of the node. What is left out is counted after the next start.
    pub(crate) async fn finish(&self) {
        let last = async {
            while matches!(self.count().await, Ok(false)) {}
            self.save().await;
        };
        if tokio::time::timeout(LAST_SAVE_TIMEOUT, last).await.is_err() {
            tracing::info!("the last requests of each key are counted after the next start");
        }
    }

    /// Counts the next requests of the log. Returns whether all are counted.
    async fn count(&self) -> io::Result<bool> {
        let figures = Arc::clone(&self.figures).lock_owned().await;
        let this = self.clone();
        let counted = spawn_blocking(move || this.count_next(figures).map(|(_, is_all)| is_all));
        counted.await.map_err(io::Error::other)?
    }

    /// Like [`Self::count`], with the figures. Blocks.
    fn count_next(&self, mut figures: OwnedMutexGuard<Figures>) -> io::Result<(OwnedMutexGuard<Figures>, bool)> {
        let now = self.clock.now();
        let expiring = self.service.expiring_keys().into_iter();
        figures.observe(now, expiring.map(|(account, key, valid_to)| Expiring { account, key, valid_to }));
        if figures.are_ahead_of(now) {
            let log_start = self.audit.files()?.segments().first().map(|it| Cursor { day: it.day, offset: it.start });
            tracing::warn!("the clock was far ahead: the requests of each key are counted again from the audit log");
            prepare_recount(&mut figures, log_start, now);
        }
        let mut batch = Batch::default();
        let from = figures.position.as_ref().and_then(cursor);
        let read = self.audit.key_requests(from, LINES_AT_ONCE, |request, count| {
            let Some(operation) = Operation::parse(request.operation()) else { return };
            let mut before = None;
            for (account, key) in request.resources().filter_map(key_of) {
                // ReEncrypt can name one key twice.
                if before.replace(key) != Some(key) {
                    batch.count(request.minute(), account, key, operation, count);
                }
            }
        })?;
        let (ReadTo::Limit(to) | ReadTo::End(to)) = read;
        figures.position = Some(position(to));
        figures.add(batch);
        // Dropping counts cannot be undone, so a wall clock that jumps ahead must not age them.
        figures.tidy(self.clock.earliest());
        Ok((figures, matches!(read, ReadTo::End(_))))
    }

    /// Saves the figures. They change without requests too: expiring key material has a sample in each minute.
    async fn save(&self) {
        let figures = Arc::clone(&self.figures).lock_owned().await;
        let path = self.path.clone();
        // Encoding many figures would delay the requests of an async thread.
        let written = spawn_blocking(move || {
            let bytes = figures.to_bytes();
            drop(figures);
            files::replace(&path, &bytes, 0o600)
        });
        if let Err(error) = written.await.map_err(io::Error::other).flatten() {
            tracing::warn!(%error, path = %self.path.display(), "the counted requests of each key could not be saved");
        }
    }

    /// Counts all requests of the log, and then answers a question.
    async fn ask<A: Send + 'static>(
        &self,
        answer: impl FnOnce(&Figures) -> A + Send + 'static,
    ) -> Result<A, FiguresFault> {
        let deadline = Instant::now() + self.timeout;
        let figures = tokio::time::timeout(self.timeout, Arc::clone(&self.figures).lock_owned());
        let mut figures = figures.await.map_err(|_elapsed| FiguresFault::Busy)?;
        let this = self.clone();
        let answered = spawn_blocking(move || -> io::Result<Option<A>> {
            loop {
                let (counted, is_all) = this.count_next(figures)?;
                if is_all {
                    return Ok(Some(answer(&counted)));
                }
                if Instant::now() > deadline {
                    return Ok(None);
                }
                figures = counted;
            }
        });
        match answered.await.map_err(io::Error::other).flatten() {
            Ok(answer) => answer.ok_or(FiguresFault::Busy),
            Err(error) => {
                tracing::warn!(%error, "the audit log could not be read to count the requests of each key");
                Err(FiguresFault::Unreadable)
            }
        }
    }
}

impl KeyFigures for CountedRequests {
    fn statistics(&self, metrics: Vec<(Metric, Window)>) -> PortFuture<'_, Result<Vec<Points>, FiguresFault>> {
        Box::pin(self.ask(move |figures| figures.statistics(&metrics)))
    }

    fn metrics(&self, account: AccountId, since: Timestamp) -> PortFuture<'_, Result<KnownMetrics, FiguresFault>> {
        Box::pin(self.ask(move |figures| KnownMetrics {
            counted: figures.counted(account, since),
            expiring: figures.expiring(account, since),
        }))
    }
}

/// Drops the counts that the log can give again, and sets the position from which it is read.
fn prepare_recount(figures: &mut Figures, log_start: Option<Cursor>, now: Timestamp) {
    // Even the oldest day can be in the future.
    let oldest = log_start.map_or(now, |start| start.day.start().min(now));
    let Some(start) = log_start.filter(|start| start.offset > 0 && figures.reach_back_to(oldest)) else {
        figures.forget_since(oldest);
        return;
    };

    // The first records of that day were archived or have expired, so its counts stay.
    let next_day = Cursor { day: start.day.next(), offset: 0 };
    let counted_to = figures.position.as_ref().and_then(cursor);
    figures.forget_since(next_day.day.start().min(now));
    figures.position = counted_to.map(|counted_to| position(counted_to.min(next_day)));
}

fn load(path: &Path) -> io::Result<Figures> {
    match std::fs::read(path) {
        Ok(bytes) => Figures::from_bytes(&bytes).map_err(io::Error::other),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Figures::default()),
        Err(error) => Err(error),
    }
}

fn key_of(arn: &str) -> Option<(AccountId, KeyId)> {
    match KeyRef::parse(arn) {
        Ok(KeyRef::Arn(arn)) => Some((arn.account, arn.key_id)),
        _ => None,
    }
}

fn cursor(position: &LogPosition) -> Option<Cursor> {
    Some(Cursor { day: Day::parse(&position.day)?, offset: position.offset })
}

fn position(cursor: Cursor) -> LogPosition {
    LogPosition { day: cursor.day.to_string(), offset: cursor.offset }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY_MILLIS: u64 = 86_400_000;

    fn noon(day: u64) -> Timestamp {
        Timestamp::from_millis((20_000 + day) * DAY_MILLIS + DAY_MILLIS / 2)
    }

    fn at(day: u64, offset: u64) -> Cursor {
        Cursor { day: Day::of(noon(day)), offset }
    }

    /// Counts one key on each day up to `today`, and lets the clock jump. Returns the keys that stay, and the position.
    fn after_jump(today: u64, days_ahead: u64, log_start: Cursor) -> (usize, Option<Cursor>) {
        let account = AccountId::parse("111122223333").unwrap();
        let mut batch = Batch::default();
        for day in 0..=today {
            let key = KeyId::single_region([u8::try_from(day).unwrap(); 16]);
            batch.count(noon(day), account, key, Operation::parse("Encrypt").unwrap(), 1);
        }
        let mut figures = Figures::default();
        figures.add(batch);
        figures.position = Some(position(at(today, 900)));
        figures.tidy(noon(today + days_ahead));

        let now = Timestamp::from_millis(noon(today).millis() + 60_000);
        assert!(figures.are_ahead_of(now));
        prepare_recount(&mut figures, Some(log_start), now);
        assert!(!figures.are_ahead_of(now));
        (figures.counted(account, at(0, 0).day.start()).len(), figures.position.as_ref().and_then(cursor))
    }

    #[test]
    fn a_recount_keeps_the_counts_of_a_day_that_the_log_has_only_in_part() {
        assert_eq!(after_jump(2, 30, at(0, 500)), (1, Some(at(1, 0))));
        assert_eq!(after_jump(0, 30, at(0, 500)), (1, Some(at(0, 900))));
    }

    #[test]
    fn a_recount_reads_the_whole_log_if_its_first_day_is_complete_or_has_no_counts_left() {
        assert_eq!(after_jump(2, 30, at(0, 0)), (0, None));
        assert_eq!(after_jump(2, 1_000, at(0, 500)), (0, None));
    }
}
