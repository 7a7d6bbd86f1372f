//! The regional log: one thread that folds commands, persists the rows, waits for the barrier, publishes, and only then
//! answers.
//!
//! Commands that arrive while a barrier is under way are folded into the next batch, so throughput does not depend on
//! the latency of the disk. The thread's own state runs ahead of what is published; readers see durable rows only.
//!
//! With a backup folder, a batch is synced there first. So no key material is in use that the folder lacks.

use super::{regional_rows, revoked_grants};
use crate::error::NodeError;
use crate::node::audit::deleted_keys::DeletedKey;
use crate::node::backups::backup_folder::BackupFolder;
use crate::node::backups::backup_folder::recorder::Batch;
use crate::node::backups::positions::Reached;
use crate::node::keys::reconciler::PendingKeys;
use kms_core::recovery::merge::stamp_time;
use kms_core::regional::{
    RegionalBody, RegionalChange, RegionalCommand, RegionalOutcome, RegionalState, Removal, Stamp,
};
use kms_proto::regional_codec::{self, Row};
use kms_service::{Clock, Keyring, PortFuture, PublishedState, RegionalLog, RegionalLogError, Service};
use kms_store::{Keyspace, Store, StoreError, WriteBatch};
use kms_types::{KeyId, KeyMaterialId};
use std::collections::VecDeque;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::{mpsc, oneshot, watch};
use tokio_util::sync::CancellationToken;

/// Longest queue of commands: more than a disk can write in a second. Beyond it callers get a retryable refusal.
const QUEUE_MAX: usize = 4096;
/// Most commands in one atomic batch; bounds the memory of a batch.
const BATCH_MAX: usize = 256;
/// A batch with this many bytes accepts no further command. Well below what the store may have unsynced.
const BATCH_BYTES_MAX: usize = 256 * 1024;
/// Row of the last applied sequence number. Below every row kind of the regional codec, as are those of deleted keys.
pub(crate) const SEQUENCE_KEY: &[u8] = &[0x01];
/// Row of the last sequence number that a version with stamps has written.
pub(crate) const STAMPED_SEQUENCE_KEY: &[u8] = &[0x43];

/// The handle on the writer thread.
#[derive(Debug)]
pub(crate) struct RegionalWriter {
    queue: mpsc::Sender<Submission>,
    store: Arc<dyn Store>,
    published: Arc<PublishedState>,
    changed: watch::Sender<u64>,
    keyring: Arc<OnceLock<Arc<Keyring>>>,
    folder: Option<Arc<BackupFolder>>,
}

/// Where the writer records its changes besides the store.
#[derive(Debug)]
pub(crate) enum ChangeRecord {
    /// The backup folder gets them.
    Folder(Arc<BackupFolder>),
    /// They are only counted, so that a later store notices their loss.
    Count(Arc<Reached>),
}

impl ChangeRecord {
    /// Returns the backup folder, if the Region has one.
    pub(crate) const fn folder(&self) -> Option<&Arc<BackupFolder>> {
        match self {
            Self::Folder(folder) => Some(folder),
            Self::Count(_) => None,
        }
    }
}

struct Submission {
    body: RegionalBody,
    reply: oneshot::Sender<Result<RegionalOutcome, RegionalLogError>>,
}

/// Commands that the writer has applied to its own state only.
struct Folded {
    changes: Vec<RegionalChange>,
    /// Whether one of the changes advances the position of the Region.
    has_own_change: bool,
    rows: Vec<Row>,
    commands: Vec<(Submission, RegionalOutcome)>,
}

/// State of the writer thread.
struct Writer {
    state: RegionalState,
    sequence: u64,
    store: Arc<dyn Store>,
    published: Arc<PublishedState>,
    clock: Arc<dyn Clock>,
    changed: watch::Sender<u64>,
    keyring: Arc<OnceLock<Arc<Keyring>>>,
    pending: Arc<PendingKeys>,
}

impl RegionalWriter {
    /// Loads the regional state from the store, publishes it and starts the writer thread. `failed` is cancelled when
    /// the store fails: the node must stop then.
    ///
    /// # Errors
    /// Fails when a stored row cannot be read.
    pub(crate) fn start(
        store: Arc<dyn Store>,
        published: Arc<PublishedState>,
        clock: Arc<dyn Clock>,
        pending: Arc<PendingKeys>,
        record: ChangeRecord,
        failed: CancellationToken,
    ) -> anyhow::Result<Arc<Self>> {
        let (state, sequence) = (regional_rows::load(store.as_ref())?, last_sequence(store.as_ref())?);
        published.load_regional(&state);
        let (queue, submissions) = mpsc::channel(QUEUE_MAX);
        let changed = watch::Sender::new(0);
        let keyring = Arc::new(OnceLock::new());
        let writer = Writer {
            state,
            sequence,
            store: Arc::clone(&store),
            published: Arc::clone(&published),
            clock,
            changed: changed.clone(),
            keyring: Arc::clone(&keyring),
            pending,
        };
        let folder = record.folder().cloned();
        std::thread::Builder::new().name("regional-writer".into()).spawn(move || {
            if let Err(error) = writer.run(submissions, &record) {
                tracing::error!(%error, "the regional log stops: its store has failed");
                failed.cancel();
            }
        })?;
        Ok(Arc::new(Self { queue, store, published, changed, keyring, folder }))
    }

    /// Names the keyring whose cache is cleared when material is destroyed. Called once, before requests are served.
    pub(crate) fn attach(&self, keyring: Arc<Keyring>) {
        // Fails on a second call only.
        let _already_attached = self.keyring.set(keyring);
    }

    async fn enqueue(&self, body: RegionalBody) -> Result<RegionalOutcome, RegionalLogError> {
        if let Some(folder) = &self.folder {
            folder.opened(body.adds_material()).await;
        }
        let (reply, answer) = oneshot::channel();
        self.queue.try_send(Submission { body, reply }).map_err(|refused| match refused {
            mpsc::error::TrySendError::Full(_) => RegionalLogError::Busy,
            mpsc::error::TrySendError::Closed(_) => RegionalLogError::Storage,
        })?;
        // The writer always answers: the store's barrier has a deadline of its own.
        answer.await.unwrap_or(Err(RegionalLogError::Storage))
    }

    /// Waits until `published` is true; returns `false` when the deadline passes first.
    async fn until(&self, deadline: Duration, published: impl Fn() -> bool) -> bool {
        let mut changes = self.changed.subscribe();
        let published = async {
            while !published() {
                if changes.changed().await.is_err() {
                    return false;
                }
            }
            true
        };
        tokio::time::timeout(deadline, published).await.unwrap_or(false)
    }

    fn is_installed(&self, key_id: &KeyId, material: &KeyMaterialId) -> bool {
        self.published.key(key_id).is_some_and(|entry| entry.is_held && entry.record.has_material(material))
    }
}

impl RegionalLog for RegionalWriter {
    fn submit(&self, body: RegionalBody) -> PortFuture<'_, Result<RegionalOutcome, RegionalLogError>> {
        Box::pin(self.enqueue(body))
    }

    fn wrapped_material(&self, key_id: &KeyId, material: &KeyMaterialId) -> Result<Option<Vec<u8>>, RegionalLogError> {
        let key = regional_codec::material_key(key_id, material);
        let stored = self.store.get(Keyspace::Regional, &key).map_err(|_invalid| RegionalLogError::Storage)?;
        match stored {
            None => Ok(None),
            Some(value) => match regional_codec::row_to_change(&key, &value) {
                Ok(RegionalChange::PutMaterial(_, material)) => Ok(Some(material.wrapped)),
                Ok(_) | Err(_) => Err(RegionalLogError::Storage),
            },
        }
    }

    fn revoked_grant(&self, grant: &Removal) -> Result<Option<Stamp>, RegionalLogError> {
        revoked_grants::stamp(self.store.as_ref(), grant)
    }

    fn revoked_grants(&self, after: Option<&Removal>) -> Result<Vec<(Removal, Stamp)>, RegionalLogError> {
        revoked_grants::page(self.store.as_ref(), after)
    }

    fn await_material<'a>(
        &'a self,
        key_id: &'a KeyId,
        material: &'a KeyMaterialId,
        deadline: Duration,
    ) -> PortFuture<'a, bool> {
        Box::pin(self.until(deadline, move || self.is_installed(key_id, material)))
    }

    fn await_key<'a>(&'a self, key_id: &'a KeyId, deadline: Duration) -> PortFuture<'a, bool> {
        Box::pin(self.until(deadline, move || self.published.key(key_id).is_some_and(|entry| entry.is_held)))
    }
}

impl Writer {
    fn run(mut self, mut submissions: mpsc::Receiver<Submission>, record: &ChangeRecord) -> Result<(), StoreError> {
        while let Some(first) = submissions.blocking_recv() {
            let mut waiting = VecDeque::from([first]);
            while waiting.len() < BATCH_MAX
                && let Ok(next) = submissions.try_recv()
            {
                waiting.push_back(next);
            }
            while !waiting.is_empty() {
                self.commit(&mut waiting, record)?;
            }
        }
        Ok(())
    }

    /// Applies, persists, publishes and answers as many waiting commands as one batch can contain.
    fn commit(&mut self, waiting: &mut VecDeque<Submission>, record: &ChangeRecord) -> Result<(), StoreError> {
        let mut folder = record.folder().map(|folder| folder.batch());
        let refuses_material = folder.as_ref().is_some_and(|folder| !folder.is_open());
        let Folded { changes, has_own_change, mut rows, commands } = self.fold(waiting, refuses_material);
        if let Some(folder) = &mut folder {
            let adds_material = commands.iter().any(|(submission, _)| submission.body.adds_material());
            rows.extend(folder.record(self.clock.now(), &changes, &self.state, adds_material));
            if adds_material && !folder.is_open() {
                // The batch is folded again, and its new material is refused then.
                self.state = self.published.read(|regional, _| regional.clone());
                commands.into_iter().rev().for_each(|(submission, _)| waiting.push_front(submission));
                return Ok(());
            }
            if has_own_change {
                rows.extend(folder.note_own_change(self.clock.now()));
            }
        }
        let _batch_in_progress = match record {
            ChangeRecord::Count(reached) if has_own_change && changes.iter().any(RegionalChange::is_unshared) => {
                let held = reached.hold_batches();
                rows.extend(reached.note_missed(self.clock.now()));
                Some(held)
            }
            ChangeRecord::Count(_) | ChangeRecord::Folder(_) => None,
        };
        if !rows.is_empty()
            && let Err(error) = self.persist(rows)
        {
            for (submission, _) in commands {
                drop(submission.reply.send(Err(RegionalLogError::Storage)));
            }
            return Err(error);
        }
        self.state.forget_revoked_grants();
        folder.iter().for_each(Batch::stored);
        self.publish(&changes);
        for (submission, outcome) in commands {
            // Fails when the caller has given up; it learns the outcome by reading.
            drop(submission.reply.send(Ok(outcome)));
        }
        Ok(())
    }

    /// Applies waiting commands to the thread's own state, until a batch is full.
    fn fold(&mut self, waiting: &mut VecDeque<Submission>, refuses_material: bool) -> Folded {
        let (mut changes, mut rows) = (Vec::new(), Vec::new());
        let (mut commands, mut bytes, mut has_own_change) = (Vec::with_capacity(waiting.len()), 0, false);
        while bytes < BATCH_BYTES_MAX
            && let Some(Submission { mut body, reply }) = waiting.pop_front()
        {
            if refuses_material && body.adds_material() {
                drop(reply.send(Err(RegionalLogError::NoBackup)));
                continue;
            }
            if let Some(keyring) = self.keyring.get()
                && let Err(error) = keyring.bring_up_to_date(&mut body)
            {
                tracing::error!(%error, "material that arrived cannot be wrapped under the newest Region KEK");
                drop(reply.send(Err(RegionalLogError::Storage)));
                continue;
            }
            if let Err(error) = self.load_tombstones(&body) {
                drop(reply.send(Err(error)));
                continue;
            }
            let at = if body.needs_passed_date() { self.clock.earliest() } else { self.clock.now() };
            let now = if body.needs_early_stamp() { self.clock.earliest() } else { self.clock.now() };
            let command = RegionalCommand { at, body };
            let now = self.published.read(|_, control| stamp_time(now, self.published.region(), control));
            let deleted = self.key_to_delete(&command);
            let (applied, changed_rows) = match self.state.apply_checked(&command, now, regional_codec::readable_rows) {
                Ok(applied) => applied,
                Err(error) => {
                    tracing::error!(%error, "a change is refused, because this Region could not load it again");
                    drop(reply.send(Err(RegionalLogError::Storage)));
                    continue;
                }
            };
            let deleted = deleted.filter(|it| applied.changes.contains(&RegionalChange::DeleteKey(it.key_id)));
            let deleted = deleted.map(|it| it.row()).map(|(key, value)| Row { key, value: Some(value) });
            for row in changed_rows.into_iter().chain(deleted) {
                bytes += row.key.len() + row.value.as_ref().map_or(0, Vec::len);
                rows.push(row);
            }
            has_own_change |= command.body.is_own_change() && !applied.changes.is_empty();
            changes.extend(applied.changes);
            commands.push((Submission { body: command.body, reply }, applied.outcome));
        }
        Folded { changes, has_own_change, rows, commands }
    }

    /// Gives the state the stored tombstones that a command needs, until the end of the batch.
    fn load_tombstones(&mut self, body: &RegionalBody) -> Result<(), RegionalLogError> {
        for grant in body.needed_tombstones() {
            let stored = revoked_grants::stamp(self.store.as_ref(), &grant)?;
            if let Some(stamp) = stored.max(self.state.removal(&grant)) {
                self.state.absorb(&RegionalChange::PutRemoval(grant, stamp));
            }
        }
        Ok(())
    }

    fn publish(&self, changes: &[RegionalChange]) {
        match self.keyring.get() {
            Some(keyring) => Service::absorb_regional(&self.published, keyring, changes),
            None => self.published.absorb_regional(changes),
        }
        self.pending.note_changed(changes.iter().filter_map(|change| match change {
            RegionalChange::PutKey(record) => Some(record.key_id),
            RegionalChange::DeleteKey(key_id) => Some(*key_id),
            _ => None,
        }));
        // A changed key may have a step to take, such as the start of its waiting period.
        self.pending.add(changes.iter().filter_map(|change| match change {
            RegionalChange::PutKey(record) if record.is_multi_region() => Some(record.key_id),
            RegionalChange::PutStamps(key_id, _) if key_id.is_multi_region() => Some(*key_id),
            RegionalChange::DeleteSuspension(date) if date.key_id.is_multi_region() => Some(date.key_id),
            _ => None,
        }));
        self.changed.send_modify(|generation| *generation = generation.wrapping_add(1));
    }

    /// Returns the key that a command may delete, for its audit record.
    fn key_to_delete(&self, command: &RegionalCommand) -> Option<DeletedKey> {
        let (RegionalBody::DestroyKey(key_id)
        | RegionalBody::DestroyRecorded(key_id)
        | RegionalBody::DestroyReplica { key_id, .. }) = &command.body
        else {
            return None;
        };
        let record = self.state.key(key_id)?;
        Some(DeletedKey { key_id: *key_id, account: record.account, at: command.at })
    }

    fn persist(&mut self, rows: Vec<Row>) -> Result<(), StoreError> {
        let mut batch = WriteBatch::new();
        for row in rows {
            match row.value {
                Some(value) => batch.put(row.key, value),
                None => batch.remove(row.key),
            }
        }
        self.sequence = self.sequence.saturating_add(1);
        batch.put(SEQUENCE_KEY, self.sequence.to_be_bytes());
        batch.put(STAMPED_SEQUENCE_KEY, self.sequence.to_be_bytes());
        self.store.write_durably(Keyspace::Regional, batch)
    }
}

fn last_sequence(store: &dyn Store) -> anyhow::Result<u64> {
    let Some(bytes) = store.get(Keyspace::Regional, SEQUENCE_KEY)? else { return Ok(0) };
    let damaged = |_invalid| NodeError::damaged("the sequence number of the regional log is damaged");
    Ok(u64::from_be_bytes(bytes.try_into().map_err(damaged)?))
}
