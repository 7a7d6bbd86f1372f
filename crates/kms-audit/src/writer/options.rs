//! The writer's dependencies and options.

use crate::{Head, Retention, Signer, Uuid, Volume};
use kms_types::Timestamp;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

/// The writer's dependencies.
#[derive(Clone)]
pub struct WriterPorts {
    /// The directory of the log.
    pub volume: Arc<dyn Volume>,
    /// The clock for the writer's own records.
    pub clock: Arc<dyn Fn() -> Timestamp + Send + Sync>,
    /// Creates the IDs of the writer's own records.
    pub event_ids: Arc<dyn Fn() -> Uuid + Send + Sync>,
    /// Signs gap records, and the notes of removed segments.
    pub signer: Arc<dyn Signer>,
}

impl fmt::Debug for WriterPorts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("WriterPorts")
            .field("volume", &self.volume)
            .field("signer", &self.signer)
            .finish_non_exhaustive()
    }
}

/// The writer's options.
#[derive(Clone, Debug)]
pub struct WriterOptions {
    /// What happens to requests that cannot be recorded.
    pub unrecordable: Unrecordable,
    /// Space that is reserved for operators' actions on a full disk, in bytes; zero for none. After a full disk the
    /// writer accepts requests again when the whole reserve fits. Default 16 MiB.
    pub reserve_bytes: u64,
    /// Space that must stay free when the writer takes the reserve, for others that write to the disk, in bytes. Default 0.
    pub margin_bytes: u64,
    /// Size of the journal, which makes records durable faster, in bytes; zero disables it. It is used only
    /// while the disk has space for it. Default 4 MiB.
    pub journal_bytes: u64,
    /// Interval in which the writer tries again after a failure, and stores the head otherwise. A restart reads the log
    /// from the stored head. Default one second.
    pub interval: Duration,
    /// How long [`crate::AuditLog::append`] waits. If the device takes longer, requests are refused before any work.
    /// Default ten seconds.
    pub deadline: Duration,
    /// Records that are known to have existed, from checkpoints or the Region's own store. A log without one of them
    /// is damaged.
    pub known_heads: Vec<Head>,
    /// Compresses closed segments. Default `true`.
    pub compress_closed_days: bool,
    /// The limits for [`crate::AuditLog::remove_old`].
    pub retention: Retention,
    /// The length at which a segment is closed, in bytes. Default: by
    /// [`Retention::segment_bytes`].
    pub segment_bytes: Option<u64>,
    /// Continues a damaged log after the last known record, and records this in the log. Default `false`.
    pub danger_go_on_after_damage: bool,
}

/// What happens to requests that cannot be recorded.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Unrecordable {
    /// They are refused (fail closed).
    #[default]
    Refuse,
    /// They continue, and a gap record counts them as soon as one can be written (fail open).
    DangerGoOn,
}

impl Default for WriterOptions {
    fn default() -> Self {
        Self {
            unrecordable: Unrecordable::default(),
            reserve_bytes: 16 * 1024 * 1024,
            margin_bytes: 0,
            journal_bytes: 4 * 1024 * 1024,
            interval: Duration::from_secs(1),
            deadline: Duration::from_secs(10),
            known_heads: Vec::new(),
            compress_closed_days: true,
            retention: Retention::default(),
            segment_bytes: None,
            danger_go_on_after_damage: false,
        }
    }
}
