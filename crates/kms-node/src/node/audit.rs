//! This Region's audit log. It is opened before requests are served, and each request is answered after its record is
//! durable. The files of this folder write what belongs to no request: events, faults and checkpoints.

pub(crate) mod checkpoints;
pub(super) mod deleted_keys;
mod drafts;
pub(super) mod events;
pub(super) mod faults;
pub(super) mod history;
mod mirror_lag;
mod mirror_time;
mod other_logs;
mod received;
pub(super) mod retention;
pub(super) mod store_trouble;
mod volumes;
mod watched_store;

use crate::config::NodeConfig;
use crate::node::storage::start_reserve::audit_margin;
use crate::signatures::RegionSigner;
use drafts::Drafts;
use futures::FutureExt as _;
use kms_audit::{
    Archive, ArchiveError, ArchiveNote, ArchivePlace, AuditError, AuditLog, CheckpointCopy, Cursor, DamagedDays, Day,
    DiskVolume, Head, KeyRequest, LogFiles, LogName, LogState, Moved, OpenError, Priority, ReadTo, Receipt, Record,
    ServiceEvent, ServiceRecord, SignedArchiveNote, SignerError, Tree, Unrecordable, Uuid, WriterOptions, WriterPorts,
    WriterStatus, derived_id,
};
use kms_core::control::ControlState;
use kms_files::files;
use kms_service::{AuditSink, Clock, PortFuture};
use kms_store::Store;
use kms_types::{RegionName, Timestamp};
use mirror_lag::MirrorLag;
use other_logs::Outbox;
use received::Received;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::sync::oneshot;
use volumes::Volumes;

/// Longest wait for a record to be durable. The writer also refuses records when the device does not answer for this
/// long.
const DEADLINE: Duration = Duration::from_secs(10);

/// Time between two checks whether the writer has space again.
const SPACE_POLL: Duration = Duration::from_millis(100);

/// Answers that are handed over at once.
const ANSWERS_AT_ONCE: usize = 256;

/// What an operator can do about a damaged log.
const ADVICE: &str = ". Keep its files: they show what is left. If you have a copy of what is missing, put it back. Otherwise \
                      set danger_go_on_after_damage = true under [audit] in node.toml for one start: the Region continues, \
                      and the loss stays visible to `meridian audit verify` and `reconcile`";

/// Returns the directory of the audit log below a node's data directory.
pub(crate) fn directory(data_dir: &Path) -> PathBuf {
    data_dir.join("audit")
}

/// The audit log of this Region, open for writing.
#[derive(Debug)]
pub(crate) struct RegionAudit {
    /// How far the mirrors have stored this log.
    pub(crate) mirror: Arc<MirrorLag>,
    /// The space that is left for this log.
    pub(crate) volumes: Arc<Volumes>,
    /// Why old segments are not removed.
    pub(crate) retention: retention::Failures,
    /// Records for the logs of other Regions.
    pub(crate) outbox: Arc<Outbox>,
    /// Records from other Regions.
    pub(crate) received: Received,
    log: Arc<AuditLog>,
    drafts: Arc<Drafts>,
    answers: UnboundedSender<Answer>,
    /// For the records of callers' requests, which wait on another runtime.
    callers_answers: OnceLock<UnboundedSender<Answer>>,
    directory: PathBuf,
    name: LogName,
    clock: Arc<dyn Clock>,
    signer: Arc<RegionSigner>,
    goes_on_without: bool,
    lacks_known_records: bool,
    damaged_days: DamagedDays,
    is_settled: AtomicBool,
    is_accounted_for: AtomicBool,
}

/// The outcome of a record, and the request that waits for it.
struct Answer {
    waiting: oneshot::Sender<Result<Receipt, AuditError>>,
    result: Result<Receipt, AuditError>,
}

impl RegionAudit {
    /// Opens the log and starts its writer. `known` are records that must be in it.
    ///
    /// To be called within the runtime.
    ///
    /// # Errors
    /// Fails when the log is damaged, in use, or its directory cannot be made.
    pub(crate) fn open(
        config: &NodeConfig,
        store: &Arc<dyn Store>,
        signer: &Arc<RegionSigner>,
        clock: &Arc<dyn Clock>,
        known: Vec<Head>,
    ) -> anyhow::Result<Self> {
        let directory = directory(&config.data_dir);
        files::create_private_directory(&directory)?;
        let writer_clock = Arc::clone(clock);
        let ports = WriterPorts {
            volume: Arc::new(DiskVolume::new(directory.clone())),
            clock: Arc::new(move || writer_clock.now()),
            event_ids: Arc::new(new_event_id),
            signer: Arc::clone(signer) as Arc<dyn kms_audit::Signer>,
        };
        let options = WriterOptions {
            unrecordable: if config.audit.danger_go_on { Unrecordable::DangerGoOn } else { Unrecordable::Refuse },
            margin_bytes: audit_margin(&config.data_dir),
            deadline: DEADLINE,
            known_heads: known,
            compress_closed_days: config.audit.compress_closed_days,
            retention: config.audit.retention,
            danger_go_on_after_damage: config.audit.danger_go_on_after_damage,
            ..WriterOptions::default()
        };
        let name = LogName::new(config.cluster_id.clone(), config.region.clone());
        let (log, lacks_known_records) = open(&ports, &name, options).map_err(|error| {
            let place = directory.display();
            let advice = if matches!(error, OpenError::Damaged(_)) { ADVICE } else { "" };
            anyhow::Error::new(error).context(format!("the audit log in {place} cannot be opened{advice}"))
        })?;

        let mirror = Arc::new(MirrorLag::new(&directory));
        let awaited = Arc::clone(&mirror);
        log.set_before_removal(Box::new(move |sequence, continues| awaited.let_catch_up(sequence, continues)));

        let log = Arc::new(log);
        let files = LogFiles::of(Arc::clone(&ports.volume), name.clone())?;
        let received = Received::in_log(&files, log.status().head.sequence).unwrap_or_else(|error| {
            tracing::warn!(%error, "the audit log cannot be searched, so another Region's record may be repeated");
            Received::default()
        });
        let drafts = Drafts::open(Arc::clone(store), Arc::clone(&log), files, Arc::clone(clock))?;

        let (answers, to_hand_over) = unbounded_channel();
        tokio::spawn(hand_over(to_hand_over).boxed());
        Ok(Self {
            mirror,
            volumes: Arc::new(Volumes::new(config)),
            outbox: Arc::new(Outbox::open(Arc::clone(store))?),
            received,
            log,
            drafts,
            answers,
            callers_answers: OnceLock::new(),
            directory,
            name,
            clock: Arc::clone(clock),
            signer: Arc::clone(signer),
            retention: retention::Failures::default(),
            goes_on_without: config.audit.danger_go_on,
            lacks_known_records,
            damaged_days: DamagedDays::default(),
            is_settled: AtomicBool::new(false),
            is_accounted_for: AtomicBool::new(false),
        })
    }

    /// Names the runtime on which callers' requests wait for their records. Called once, before requests are served.
    pub(crate) fn wake_callers_on(&self, runtime: &tokio::runtime::Handle) {
        self.callers_answers.get_or_init(|| {
            let (answers, to_hand_over) = unbounded_channel();
            runtime.spawn(hand_over(to_hand_over).boxed());
            answers
        });
    }

    /// Returns whether the current control log has only checkpoints of this log, or the declaration of the former one's loss.
    pub(crate) fn is_accounted_for(&self) -> bool {
        self.is_accounted_for.load(Ordering::Acquire)
    }

    /// Returns whether this Region has compared its log with the checkpoints that it knows, and has tried to declare a loss.
    pub(crate) fn is_settled(&self) -> bool {
        self.is_settled.load(Ordering::Acquire)
    }

    /// Ends the log with the record of a clean stop. Dropping it would not do: a thread that outlives the node may hold it
    /// until the process ends.
    pub(crate) async fn close(self: Arc<Self>) {
        let closing = tokio::time::timeout(DEADLINE, tokio::task::spawn_blocking(move || self.close_now()));
        if !matches!(closing.await, Ok(Ok(()))) {
            tracing::warn!("the audit log could not be closed in time");
        }
    }

    /// Closes the log first, because its last records settle their drafts.
    fn close_now(&self) {
        self.log.close();
        self.drafts.close();
    }

    /// Records an event that this Region reports of itself, such as a fault. Nothing else can repeat such a record, so
    /// its ID is drawn.
    ///
    /// # Errors
    /// Fails when the record is not durable.
    pub(crate) async fn report(&self, event: ServiceEvent<'_>) -> Result<(), AuditError> {
        self.record_event(new_event_id(), event, None).await
    }

    /// Stores the draft of an event, and returns its ID. The log gets it at the next start, unless it is discarded before.
    ///
    /// # Errors
    /// Fails when the draft is not durable.
    pub(crate) async fn draft(&self, event: ServiceEvent<'_>) -> Result<Uuid, AuditError> {
        let event_id = new_event_id();
        let record = ServiceRecord { event_id, time: self.clock.now(), event, control_log_index: None };
        self.keep_draft(record.record(self.name.region())).await?;
        Ok(event_id)
    }

    /// Removes the draft of an event.
    pub(crate) fn discard_draft(&self, event_id: Uuid) {
        self.drafts.discard(event_id);
    }

    /// Returns the ID of an event's record. It follows from the event and from `apart`, which distinguishes events of the
    /// same kind and key. So an event that is recorded again after a crash is recognised.
    pub(crate) fn event_id(&self, event: &ServiceEvent<'_>, apart: &[&[u8]]) -> Uuid {
        event_id(&self.name, event, apart)
    }

    /// Records an event with this ID. `control_log_index` is that of the change that caused it, if any.
    ///
    /// # Errors
    /// Fails when the record is not durable.
    pub(crate) async fn record_event(
        &self,
        event_id: Uuid,
        event: ServiceEvent<'_>,
        control_log_index: Option<u64>,
    ) -> Result<(), AuditError> {
        let record = ServiceRecord { event_id, time: self.clock.now(), event, control_log_index };
        self.record(record.record(self.name.region()), Priority::Operator).await
    }

    /// Returns whether an operator let the Region start with an intact log that lacks signed records.
    pub(crate) const fn lacks_known_records(&self) -> bool {
        self.lacks_known_records
    }

    /// Returns the keys and breaks that an archive gets.
    pub(crate) fn archive_keys(&self, state: &ControlState) -> CheckpointCopy {
        let mut known = checkpoints::without_journal(state, self.name.cluster());
        // A new key signs notes before an operator has confirmed it.
        known.keys.push((self.name.region().clone(), self.signer.public()));
        known
    }

    /// Returns the day of the file that is being written; `None` before the first record.
    pub(crate) fn open_day(&self) -> Option<Day> {
        self.log.open_segment().map(|segment| segment.day)
    }

    /// Returns the state of the log.
    pub(crate) fn status(&self) -> WriterStatus {
        self.log.status()
    }

    /// Returns the present files of the log, for reading.
    ///
    /// # Errors
    /// When the directory cannot be listed.
    pub(crate) fn files(&self) -> std::io::Result<LogFiles> {
        let files = LogFiles::of(Arc::new(self.volume()), self.name.clone())?;
        Ok(files.remembering(&self.damaged_days))
    }

    /// Passes the successful requests with keys after a position to `see`: [`AuditLog::key_requests`]. Can block.
    ///
    /// # Errors
    /// When a file cannot be read.
    pub(crate) fn key_requests(
        &self,
        from: Option<Cursor>,
        lines_max: usize,
        see: impl FnMut(&KeyRequest, u64),
    ) -> std::io::Result<ReadTo> {
        self.log.key_requests(|| self.files(), from, lines_max, see)
    }

    /// Returns the directory of the log.
    pub(crate) fn volume(&self) -> DiskVolume {
        DiskVolume::new(self.directory.clone())
    }

    /// Returns the closed days that were found damaged since the start.
    pub(crate) fn damaged_days(&self) -> Vec<Day> {
        self.damaged_days.days()
    }

    /// Moves the records before a day to a directory. Returns `None` when there are none. Blocks: to be called off the
    /// async threads.
    ///
    /// # Errors
    /// [`ArchiveError`]; no record is lost then.
    pub(crate) fn archive(
        &self,
        directory: &str,
        keys: &CheckpointCopy,
        before: Day,
        continues: &dyn Fn() -> bool,
        copied: &dyn Fn(Day),
    ) -> Result<Option<Moved>, ArchiveError> {
        let to: Arc<dyn Tree> = Arc::new(DiskVolume::new(PathBuf::from(directory)));
        self.log.archive(Archive { to: ArchivePlace { to: &to, place: directory, keys }, before, continues, copied })
    }

    /// Waits until the writer has noticed that a full disk has space for an operator's record again, or for the deadline.
    pub(crate) async fn await_space(&self) {
        let deadline = tokio::time::Instant::now() + DEADLINE;
        while self.log.check(Priority::Operator) == Err(AuditError::Exhausted) && tokio::time::Instant::now() < deadline
        {
            tokio::time::sleep(SPACE_POLL).await;
        }
    }

    /// Returns the time by which records expire. No wall clock alone destroys anything, so it is the earlier time of both clocks.
    pub(crate) fn upkeep_time(&self) -> Timestamp {
        self.clock.earliest()
    }

    /// Signs the note of a mirror, as of now.
    ///
    /// # Errors
    /// Fails when the Region's key cannot be used.
    pub(crate) fn sign_for_mirror(&self, note: ArchiveNote) -> Result<SignedArchiveNote, SignerError> {
        let note = ArchiveNote { time: self.clock.now(), mirror_signer: Some(self.name.region().clone()), ..note };
        note.sign(&*self.signer)
    }

    /// Returns why requests are refused; `None` while they are recorded, or are answered unrecorded by configuration.
    pub(crate) fn refusal(&self) -> Option<&'static str> {
        if self.goes_on_without {
            return None;
        }
        match self.log.check(Priority::Request) {
            Ok(()) => None,
            Err(AuditError::Full) => {
                Some("the disk of the audit log is full: requests are refused, operators still work")
            }
            Err(AuditError::Exhausted) => {
                Some("the disk of the audit log is full, including the reserve for operators")
            }
            Err(AuditError::Device) => Some("the device of the audit log has failed: requests are refused"),
            Err(AuditError::Stalled | AuditError::Busy | AuditError::Deadline) => {
                Some("the device of the audit log does not answer: requests are refused")
            }
            Err(AuditError::Closed) => Some("the audit log is closed"),
        }
    }
}

impl Drop for RegionAudit {
    fn drop(&mut self) {
        self.close_now();
    }
}

/// Opens a log. When an operator accepts damage, a log that is whole and merely not the one that was signed continues
/// as it is; the Region declares the break then.
fn open(ports: &WriterPorts, name: &LogName, options: WriterOptions) -> Result<(AuditLog, bool), OpenError> {
    if !options.danger_go_on_after_damage {
        return Ok((AuditLog::open(ports.clone(), name.clone(), &options)?, false));
    }
    let strict = WriterOptions { danger_go_on_after_damage: false, ..options.clone() };
    match AuditLog::open(ports.clone(), name.clone(), &strict) {
        Err(OpenError::Damaged(_)) => {}
        other => return Ok((other?, false)),
    }
    match AuditLog::open(ports.clone(), name.clone(), &WriterOptions { known_heads: Vec::new(), ..strict }) {
        Err(OpenError::Damaged(_)) => Ok((AuditLog::open(ports.clone(), name.clone(), &options)?, false)),
        other => Ok((other?, true)),
    }
}

/// Returns the name of a state, for status and metrics.
pub(crate) const fn state_name(state: LogState) -> &'static str {
    match state {
        LogState::Writing => "writing",
        LogState::Full => "full",
        LogState::Exhausted => "exhausted",
        LogState::DeviceFailed => "device-failed",
    }
}

fn event_id(log: &LogName, event: &ServiceEvent<'_>, apart: &[&[u8]]) -> Uuid {
    let mut parts = vec![log.cluster().as_bytes(), log.region().as_str().as_bytes(), event.name().as_bytes()];
    parts.extend(event.key().map(|key| key.key_id.as_bytes().as_slice()));
    parts.extend_from_slice(apart);
    derived_id(&parts)
}

/// Draws the ID of a record that follows from no request.
fn new_event_id() -> Uuid {
    Uuid::new_v4()
}

/// Wakes those who wait for records, on the runtime itself. To wake a task from another thread costs a system call or
/// two, and the writer would pay them for each record; so it wakes this one, once for all the records of a sync. Never
/// holds more than the writer's queue does.
async fn hand_over(mut answers: UnboundedReceiver<Answer>) {
    let mut some = Vec::new();
    while answers.recv_many(&mut some, ANSWERS_AT_ONCE).await > 0 {
        for Answer { waiting, result } in some.drain(..) {
            // Fails when the request has been given up.
            if waiting.send(result).is_err() {
                tracing::trace!("a record finished after its request was given up");
            }
        }
    }
}

impl AuditSink for RegionAudit {
    fn check(&self, priority: Priority) -> Result<(), AuditError> {
        self.log.check(priority)
    }

    fn record(&self, record: Record, priority: Priority) -> PortFuture<'_, Result<(), AuditError>> {
        let (waiting, outcome) = oneshot::channel();
        let answers = match (priority, self.callers_answers.get()) {
            (Priority::Request, Some(of_callers)) => of_callers.clone(),
            _ => self.answers.clone(),
        };
        let draft = (!record.is_read_only()).then(|| (Arc::clone(&self.drafts), record.event_id()));
        let answer = move |result| {
            if let Some((drafts, event_id)) = draft {
                drafts.settle(event_id, &result);
            }
            // Fails only while the runtime ends; then no request waits either.
            answers.send(Answer { waiting, result }).unwrap_or_default();
        };
        self.log.submit(record, priority, Box::new(answer));
        Box::pin(async move {
            match tokio::time::timeout(DEADLINE, outcome).await {
                Ok(Ok(Ok(Receipt::Recorded(_) | Receipt::Unrecorded))) => Ok(()),
                Ok(Ok(Err(error))) => Err(error),
                Ok(Err(_writer_gone)) => Err(AuditError::Closed),
                Err(_elapsed) => Err(AuditError::Deadline),
            }
        })
    }

    fn keep_draft(&self, draft: Record) -> PortFuture<'_, Result<(), AuditError>> {
        with_deadline(self.drafts.keep(&draft))
    }

    fn pass_on(&self, region: &RegionName, record: &Record) -> PortFuture<'_, Result<(), AuditError>> {
        with_deadline(self.outbox.add(region, record))
    }

    fn keep_draft_for(&self, region: &RegionName, draft: &Record) -> PortFuture<'_, Result<(), AuditError>> {
        with_deadline(self.outbox.keep_draft(region, draft))
    }

    fn discard_draft_for(&self, region: &RegionName, event_id: Uuid) {
        self.outbox.discard_draft(region, event_id);
    }
}

/// Limits the wait for the store. The timer starts with the wait, so that the future can be dropped outside a runtime.
fn with_deadline(stored: PortFuture<'static, Result<(), AuditError>>) -> PortFuture<'static, Result<(), AuditError>> {
    Box::pin(async { tokio::time::timeout(DEADLINE, stored).await.unwrap_or(Err(AuditError::Deadline)) })
}

#[cfg(test)]
mod tests {
    use super::*;
    use kms_types::{AccountId, ClusterId, KeyArn, KeyId, Partition, RegionName};

    /// Frozen: logs in the field have records with these IDs.
    #[test]
    fn the_id_of_an_event_never_changes() {
        let region = RegionName::parse("eu-west-1").unwrap();
        let log = LogName::new(ClusterId::parse("test").unwrap(), region.clone());
        let account = AccountId::parse("111122223333").unwrap();
        let key = KeyArn { partition: Partition::Aws, region, account, key_id: KeyId::single_region([7; 16]) };
        let id = event_id(&log, &ServiceEvent::DeleteKey { key: &key }, &[&[1, 2]]);
        assert_eq!(id, derived_id(&[b"test", b"eu-west-1", b"DeleteKey", key.key_id.as_bytes(), &[1, 2]]));
        let id = event_id(&log, &ServiceEvent::ApplyControlChange { change: "AddReplica" }, &[&5_u64.to_be_bytes()]);
        assert_eq!(id, derived_id(&[b"test", b"eu-west-1", b"ApplyControlChange", &[0, 0, 0, 0, 0, 0, 0, 5]]));
    }
}
