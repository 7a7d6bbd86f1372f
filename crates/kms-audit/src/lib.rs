//! The audit log: records in CloudTrail's form, their hash chain, the writer that makes them durable, and everything
//! that reads them: the reader of any sources, verification of one log, reconciliation of all Regions, search.
//!
//! The service creates a record of every request and every event. The binary owns the writer and answers a request only
//! after its record is on stable storage. The command line verifies, reconciles and searches. Records, chain and
//! verification are pure. Files are accessed through one trait, [`Volume`], and keys through two, [`Signer`] and
//! [`Verifier`].
//!
//! Invariants:
//! - No record can hold a plaintext, a ciphertext, a message, a signature, a MAC or a token: no member exists for it.
//! - An acknowledged record is on stable storage, exactly once in the chain.
//! - A request that cannot be recorded is refused, unless fail-open is configured. Then a signed gap record counts it.
//! - A log that lost an acknowledged record is not opened. Only an operator can continue it, and the log records that.
//! - The crate has no async code, no clock and no randomness. Callers pass times and IDs.

mod api_call;
mod archive;
mod calendar;
mod chain;
mod checkpoint;
mod checkpoint_copy;
mod compression;
mod decision;
mod elements;
mod event;
mod event_id;
mod excerpt;
mod fields;
mod follower;
mod gap;
mod history;
mod identity;
mod json;
mod key_requests;
mod log_files;
mod member;
mod mirror;
mod operation;
mod pulse;
mod reader;
mod reconcile;
mod record;
mod recorded_call;
mod search;
mod service_event;
mod signing;
mod space;
mod spelling;
mod summary;
mod verify;
mod volume;
mod writer;

pub use api_call::{ApiCall, Outcome, RequestOrigin};
pub use archive::{
    ArchiveError, ArchiveNote, ArchivePlace, ArchivedDay, ArchivedSegments, Destination, Moved, Retention,
    SignedArchiveNote, archive_notes, remember_mounts,
};
pub use calendar::Day;
pub use chain::{CHAIN_BYTES_MAX, Chain, Head, LogName, RecordHash};
pub use checkpoint::{
    COUNTERSIGNATURES_MAX, Checkpoint, CheckpointFault, CheckpointLineError, Countersignature, SignedCheckpoint,
};
pub use checkpoint_copy::{CheckpointCopy, Journal, RegionKeys};
pub use decision::{Decision, Statement};
pub use elements::Elements;
pub use event::Event;
pub use event_id::derived_id;
pub use excerpt::Excerpt;
pub use follower::{Followed, Follower};
pub use gap::Gap;
pub use history::{AttributeKey, HistoryPage, HistoryQuery, LookupAttribute, PastEvent, look_up};
pub use identity::{Identity, RoleIdentity, UserIdentity};
pub use key_requests::{KeyRequest, ReadTo, read_key_requests};
pub use log_files::{DamagedDays, LogFiles, Run, Segment, is_verified_file, reserve_file};
pub use member::Member;
pub use mirror::{
    LogCopy, Mirror, MirrorDirectory, MirrorError, MirrorRetention, MirrorUpkeep, MirroredLog, PlainLimits, pack_lines,
    unpack_lines,
};
pub use operation::{EventSource, Operation};
pub use pulse::Pulse;
pub use reader::{
    Catalogue, Check, CheckedCopy, Days, Ending, Entry, Extent, Folder, FolderKey, GapCause, History, Holder, Listed,
    LostEnd, Pages, Reading, RecordGap, Removed, Source, by_time,
};
pub use reconcile::{ClusterEvidence, ControlFacts, Discrepancy, Obligation, Reconciliation, RegionLog, reconcile};
pub use record::{PASSED_ON_OPERATIONS, RECORD_BYTES_MAX, Record, Resource, Tls};
pub use recorded_call::{CallOutcome, ReadLine, RecordedCall, RecordedKey, RegionalCall, SessionStart};
pub use search::{
    Cursor, Filter, Found, Hole, Page, PageBounds, Search, Sequences, TAIL_RECORDS_MAX, Tail, WantedOutcome, tail,
    tail_while,
};
pub use service_event::{
    APPLY_CONTROL_CHANGE, Acknowledgement, LogEvent, MembershipChange, Requester, ServiceEvent, ServiceRecord, Started,
};
pub use signing::{SIGNATURE_BYTES_MAX, Signature, Signer, SignerError, SigningKeyId, Verifier};
pub use space::{Space, SpaceForecast, SpaceHistory};
pub use spelling::{CallerName, SpellingError, event_name};
pub use summary::CallGroup;
pub use uuid::Uuid;
pub use verify::{
    BreakReason, DeclaredBreak, Evidence, Finding, Flaw, Loss, MERGE_COMPONENT, Report, Start, UnreadDays, ended_by,
    verify,
};
pub use volume::{DiskVolume, MemoryVolume, PowerCut, Tree, Volume, VolumeFile};
pub use writer::{
    Archive, AuditError, AuditLog, BeforeRemoval, Damage, LogState, OpenError, Priority, Receipt, RecordedCallback,
    TakenFiles, Unrecordable, WriterOptions, WriterPorts, WriterStatus,
};
