//! Audit records of what no request does: rotations and their synchronisation, deletions at the end of their waiting
//! period, expired material, Regions that join and leave.
//!
//! A row for each key and Region holds what has been recorded. This task compares the rows with the published state,
//! records what is new, and then updates the row. After a crash in between it compares again: the ID of a record
//! follows from its event, and the task searches the end of the log for that ID first. So each event is recorded once.

mod changes;
mod members;
mod noted;
mod rotations;
mod settled;
mod shared;

use super::RegionAudit;
use super::deleted_keys::{DeletedKey, deleted_keys};
use crate::error::NodeError;
use crate::node::keys::reconciler::PendingKeys;
use crate::node::process::beat;
use changes::Changes;
use futures::future::join_all;
use kms_audit::{Acknowledgement, ServiceEvent, Uuid, derived_id};
use kms_control::ControlNode;
use kms_core::control::KeySet;
use kms_service::{Clock, KeyEntry, PublishedState, Service};
use kms_store::{Keyspace, Store, WriteBatch, scan_prefix};
use kms_types::{AccountId, ClusterId, KeyArn, KeyId, KeyMaterialId, RotationType, Timestamp};
use noted::Noted;
use parking_lot::Mutex;
use rotations::{between, versions};
use settled::Settled;
use shared::Shared;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::task::spawn_blocking;
use tokio_util::sync::CancellationToken;

pub(crate) use changes::RecordedTo;

/// Prefix of the row of a key; the key ID follows.
const KEY_PREFIX: &[u8] = b"audited/key/";
/// Prefix of the row of a multi-Region key's shared properties; the key ID follows.
const SHARED_PREFIX: &[u8] = b"audited/shared/";
/// Row with the time from which on this Region records events, in milliseconds.
const SINCE_KEY: &[u8] = b"audited/since";
/// Pause after a change. Changes of a key within it are recorded together, so it is shorter than two requests take.
const GATHERING: Duration = Duration::from_millis(10);
/// Pause before what could not be recorded is tried again.
const RETRY_PAUSE: Duration = Duration::from_millis(200);
/// Time between two polls. The control log also has entries that change nothing.
const POLL_INTERVAL: Duration = Duration::from_secs(5);

/// Rows that are made durable together.
const NOTES_AT_ONCE: usize = 1000;
/// Keys whose records share a sync.
const KEYS_AT_ONCE: usize = 100;

/// Updates of rows whose events are recorded.
#[derive(Debug, Default)]
struct Notes {
    keys: WriteBatch,
    /// Rows of deleted keys that are recorded, to be removed.
    deleted: WriteBatch,
}

/// What the recording of events uses.
#[derive(Debug)]
pub(crate) struct EventParts {
    pub(crate) cluster_id: ClusterId,
    pub(crate) service: Arc<Service>,
    pub(crate) control: ControlNode,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) audit: Arc<RegionAudit>,
    pub(crate) pending: Arc<PendingKeys>,
    /// Cancelled when the keys have been compared with their rows for the first time.
    pub(crate) compared: CancellationToken,
}

/// Records events until shutdown.
pub(crate) struct Events {
    parts: EventParts,
    store: Arc<dyn Store>,
    /// Earlier events are not recorded.
    since: Timestamp,
    recorded_to: RecordedTo,
    /// The IDs of the events in the log, for each name that was searched. Emptied when no more searches are expected.
    in_log: Mutex<BTreeMap<String, BTreeSet<Uuid>>>,
    /// Held during a search, so that concurrent keys share it.
    searching: tokio::sync::Mutex<()>,
    settled: Settled,
}

impl std::fmt::Debug for Events {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Events")
    }
}

impl Events {
    /// # Errors
    /// Fails when the store does.
    pub(crate) fn new(parts: EventParts, store: Arc<dyn Store>, recorded_to: RecordedTo) -> anyhow::Result<Self> {
        let since = since(store.as_ref(), parts.clock.now())?;
        let (settled, in_log, searching) = (Settled::read(&store)?, Mutex::default(), tokio::sync::Mutex::default());
        Ok(Self { parts, store, since, recorded_to, in_log, searching, settled })
    }

    pub(crate) async fn run(self, shutdown: CancellationToken) {
        let changes = Changes::new(self.store.as_ref(), self.recorded_to.clone());
        let (store, service) = (Arc::clone(&self.store), Arc::clone(&self.parts.service));
        let keys = spawn_blocking(move || keys_to_compare(store.as_ref(), service.published())).await;
        let (mut waiting, mut changes) =
            match keys.map_err(anyhow::Error::from).flatten().and_then(|keys| Ok((keys, changes?))) {
                Ok(both) => both,
                Err(error) => {
                    tracing::error!(%error, "events are not recorded: the rows of recorded events cannot be read");
                    return;
                }
            };
        // The first poll may find events that were recorded before a crash.
        let (mut ask_log, mut has_all_rows) = (true, true);
        let mut news = self.parts.pending.changes();
        loop {
            news.mark_unchanged();
            waiting.extend(self.parts.pending.take_changed());
            // A replay of the control log repeats events that the audit log may have although the store has no rows of
            // them. Those of the whole cluster wait for its end, and the log is searched until then.
            let may_be_behind = self.parts.service.published().may_be_behind();
            let mut is_complete = true;
            if !may_be_behind && let Err(error) = self.record_changes(&mut changes).await {
                tracing::debug!(%error, "a change of shared properties could not be recorded yet");
                is_complete = false;
            }
            if !may_be_behind && let Err(error) = self.record_members(ask_log).await {
                tracing::debug!(%error, "a change of the members could not be recorded yet");
                is_complete = false;
            }
            let is_kept;
            (waiting, is_kept) = self.record_keys(waiting, ask_log, &shutdown).await;
            self.parts.compared.cancel();
            is_complete &= waiting.is_empty();
            has_all_rows &= is_kept;
            ask_log &= may_be_behind || !is_complete;
            if !ask_log {
                self.in_log.lock().clear();
            }
            if !ask_log && is_complete && has_all_rows && !may_be_behind && !shutdown.is_cancelled() {
                self.settled.advance(self.parts.audit.status().head).await;
            }
            let next = async {
                if is_complete {
                    beat::next_or_news(POLL_INTERVAL, &mut news, GATHERING).await;
                } else {
                    tokio::time::sleep(RETRY_PAUSE).await;
                }
            };
            tokio::select! {
                () = shutdown.cancelled() => return,
                () = next => {}
            }
        }
    }

    /// Records the events of keys. Returns the keys that have to be tried again, and whether all rows are durable.
    async fn record_keys(
        &self,
        keys: BTreeSet<KeyId>,
        ask_log: bool,
        shutdown: &CancellationToken,
    ) -> (BTreeSet<KeyId>, bool) {
        let (mut left, mut is_kept) = (BTreeSet::new(), true);
        for many in Vec::from_iter(keys).chunks(NOTES_AT_ONCE) {
            let notes = Mutex::new(Notes::default());
            for some in many.chunks(KEYS_AT_ONCE).take_while(|_| !shutdown.is_cancelled()) {
                let outcomes = join_all(some.iter().map(|key_id| self.record_key(key_id, ask_log, &notes))).await;
                for (key_id, error) in some.iter().zip(outcomes).filter_map(|(id, outcome)| Some((id, outcome.err()?)))
                {
                    tracing::debug!(%key_id, %error, "an event could not be recorded yet");
                    left.insert(*key_id);
                }
            }
            is_kept &= self.keep(notes.into_inner()).await;
        }
        (left, is_kept)
    }

    /// Makes rows durable, and returns whether they are. After a failure the next start writes them again and searches the
    /// log first.
    async fn keep(&self, notes: Notes) -> bool {
        let batches = [(Keyspace::Node, notes.keys), (Keyspace::Regional, notes.deleted)];
        let batches = batches.into_iter().filter(|(_, batch)| !batch.is_empty()).collect::<Vec<_>>();
        if batches.is_empty() {
            return true;
        }
        let store = Arc::clone(&self.store);
        let kept = spawn_blocking(move || {
            batches.into_iter().try_for_each(|(keyspace, batch)| store.write(keyspace, batch))?;
            store.barrier()
        });
        let kept = kept.await.map_err(anyhow::Error::from).and_then(|kept| Ok(kept?));
        kept.inspect_err(|error| tracing::error!(%error, "the rows of recorded events could not be written")).is_ok()
    }

    async fn record_key(&self, key_id: &KeyId, ask_log: bool, notes: &Mutex<Notes>) -> anyhow::Result<()> {
        let row = [KEY_PREFIX, key_id.as_bytes()].concat();
        let before = self.store.get(Keyspace::Node, &row)?.map(|row| Noted::parse(&row)).transpose()?;
        let entry = self.parts.service.published().key(key_id);
        let after = entry.as_deref().map(Noted::of);
        // Read after the published state: a key that is deleted there has its row by now.
        let deletions = deleted_keys(self.store.as_ref(), Some(key_id))?;
        for deleted in &deletions {
            self.record_deletion(deleted, ask_log).await?;
            notes.lock().deleted.remove(deleted.row().0);
        }
        let shared = entry.as_deref().and_then(|entry| Some((entry, Shared::of(entry.set.as_ref()?))));
        self.record_shared(key_id, shared, before.is_none(), ask_log, notes).await?;
        if before == after {
            return Ok(());
        }
        let account = before.as_ref().or(after.as_ref()).map(|noted| noted.account);
        let key = account.map(|account| self.arn(account, key_id));
        match (&key, &entry) {
            (Some(key), Some(entry)) => {
                self.record_rotations(key, before.as_ref(), entry, ask_log).await?;
                if let Some(before) = &before {
                    self.record_expiries(key, before, entry, ask_log).await?;
                }
            }
            // Deleted by a version that wrote no such rows.
            (Some(key), None) if deletions.is_empty() => {
                self.record(&ServiceEvent::DeleteKey { key }, &[], ask_log).await?;
            }
            (Some(_) | None, None) | (None, Some(_)) => {}
        }
        match after {
            Some(after) => notes.lock().keys.put(row, after.to_bytes()),
            None => notes.lock().keys.remove(row),
        }
        Ok(())
    }

    /// Records the deletion of a key. Its time distinguishes it from that of an earlier or later replica of the key.
    async fn record_deletion(&self, deleted: &DeletedKey, ask_log: bool) -> anyhow::Result<()> {
        let key = self.arn(deleted.account, &deleted.key_id);
        let moment = deleted.at.millis().to_be_bytes();
        self.record(&ServiceEvent::DeleteKey { key: &key }, &[&moment], ask_log).await
    }

    fn arn(&self, account: AccountId, key_id: &KeyId) -> KeyArn {
        self.parts.service.key_arn(account, *key_id)
    }

    /// Records every rotation since the recorded version. For a key without a row, those since its creation here.
    async fn record_rotations(
        &self,
        key: &KeyArn,
        before: Option<&Noted>,
        entry: &KeyEntry,
        ask_log: bool,
    ) -> anyhow::Result<()> {
        let was = before.and_then(|noted| noted.current);
        let not_before = self.since.max(entry.record.created_at);
        // The rotations of material that was missing for a while are recorded already.
        let has_returned = before.is_some() && was.is_none();
        let ask_log = ask_log || has_returned;
        for rotation in between(&versions(entry), was, entry.current(), not_before) {
            if has_returned {
                self.search_all().await?;
            }
            let material = rotation.to.material;
            let event = ServiceEvent::RotateKey {
                key,
                rotation_type: rotation.to.rotation_type.unwrap_or(RotationType::OnDemand),
                origin: entry.record.origin,
                previous: Some(rotation.previous),
                current: material,
            };
            self.record(&event, &[material.as_bytes()], ask_log).await?;
            if let Some(set) = &entry.set {
                let acknowledgements = self.acknowledgements(key, &material, set);
                self.record_synchronisation(key, material.as_bytes(), &acknowledgements, ask_log).await?;
                self.parts.service.forget_acknowledgements(&key.key_id, &material);
            }
        }
        Ok(())
    }

    /// Records each change of a shared property other than key material that this Region has applied.
    async fn record_shared(
        &self,
        key_id: &KeyId,
        shared: Option<(&KeyEntry, Shared)>,
        is_new: bool,
        ask_log: bool,
        notes: &Mutex<Notes>,
    ) -> anyhow::Result<()> {
        let row = [SHARED_PREFIX, key_id.as_bytes()].concat();
        let stored = self.store.get(Keyspace::Node, &row)?.map(|row| Shared::parse(&row)).transpose()?;
        let Some((entry, now)) = shared else {
            if stored.is_some() {
                notes.lock().keys.remove(row);
            }
            return Ok(());
        };
        if stored.as_ref() == Some(&now) {
            return Ok(());
        }
        let key = self.arn(entry.record.account, key_id);
        let before = match stored {
            Some(stored) => stored,
            None if is_new && entry.record.created_at >= self.since => now.before_key_in(&key.region),
            // Earlier versions recorded none of these changes.
            None => now.clone(),
        };
        for change in now.changes_since(&before) {
            self.record_synchronisation(&key, change.as_bytes(), &[], ask_log).await?;
        }
        notes.lock().keys.put(row, now.to_row());
        Ok(())
    }

    /// Records that this Region has applied a change of a shared property. `change` identifies it in all Regions.
    async fn record_synchronisation(
        &self,
        key: &KeyArn,
        change: &[u8],
        acknowledgements: &[Acknowledgement],
        ask_log: bool,
    ) -> anyhow::Result<()> {
        let name = b"SynchronizeMultiRegionKey";
        let request_id = derived_id(&[self.parts.cluster_id.as_bytes(), name, key.key_id.as_bytes(), change]);
        let event = ServiceEvent::SynchronizeMultiRegionKey { key, request_id, acknowledgements };
        self.record(&event, &[change], ask_log).await
    }

    /// Returns when each Region of a key had the new material of a rotation. Only the Region that activated the material
    /// knows. The time is that of each Region's first report or, for a rotation before a restart, that of the activation.
    fn acknowledgements(&self, key: &KeyArn, material: &KeyMaterialId, set: &KeySet) -> Vec<Acknowledgement> {
        let activation = set.material(material).and_then(|version| version.activation.as_ref());
        // The primary may have moved since.
        let Some(activation) = activation.filter(|it| it.by.as_ref() == Some(&key.region)) else { return Vec::new() };
        let reported = self.parts.service.acknowledged(&key.key_id, material);
        let holders = set.holders.iter().filter(|(_, holder)| holder.added_at <= activation.at);
        let acknowledged = holders.map(|(region, _)| {
            let at = reported.get(region).copied().unwrap_or(activation.at);
            Acknowledgement { region: region.clone(), at: (!activation.without.contains(region)).then_some(at) }
        });
        acknowledged.collect()
    }

    /// Records the deletion of imported material that has expired.
    async fn record_expiries(
        &self,
        key: &KeyArn,
        before: &Noted,
        entry: &KeyEntry,
        ask_log: bool,
    ) -> anyhow::Result<()> {
        let now = self.parts.clock.now();
        for (material, expires_at) in before.expiring.iter().filter(|(_, expires_at)| *expires_at <= now) {
            if !entry.record.has_material(material) {
                let event = ServiceEvent::DeleteExpiredKeyMaterial { key, material: *material };
                let moment = expires_at.millis().to_be_bytes();
                self.record(&event, &[material.as_bytes(), &moment], ask_log).await?;
            }
        }
        Ok(())
    }

    /// Records an event, unless the log has it. `apart` distinguishes events of the same kind and key.
    async fn record(&self, event: &ServiceEvent<'_>, apart: &[&[u8]], ask_log: bool) -> anyhow::Result<()> {
        let audit = &self.parts.audit;
        let event_id = audit.event_id(event, apart);
        if ask_log && self.is_recorded(event, event_id).await? {
            return Ok(());
        }
        let recorded = audit.record_event(event_id, *event, None).await;
        let mut in_log = self.in_log.lock();
        if recorded.is_err() {
            // The record may have been written all the same.
            in_log.remove(event.name());
        } else if let Some(ids) = in_log.get_mut(event.name()) {
            ids.insert(event_id);
        }
        Ok(recorded?)
    }

    /// Makes the next searches read the whole log, for events that may have been recorded long ago.
    async fn search_all(&self) -> anyhow::Result<()> {
        let _alone = self.searching.lock().await;
        if self.settled.forget().await? {
            self.in_log.lock().clear();
        }
        Ok(())
    }

    /// Searches the log once for all events of a name. Another thread reads it, because it can be long.
    async fn is_recorded(&self, event: &ServiceEvent<'_>, event_id: Uuid) -> anyhow::Result<bool> {
        let (name, _alone) = (event.name(), self.searching.lock().await);
        if let Some(ids) = self.in_log.lock().get(name) {
            return Ok(ids.contains(&event_id));
        }
        let begin = self.settled.search(self.parts.audit.files()?, name);
        let search = move || -> anyhow::Result<BTreeSet<Uuid>> {
            begin()?.map(|found| Ok(found?.event.event_id.parse()?)).collect()
        };
        let ids = spawn_blocking(search).await??;
        Ok(self.in_log.lock().entry(name.to_owned()).or_insert(ids).contains(&event_id))
    }
}

/// Returns the keys that may have unrecorded events after a start: all but single-Region keys that match their rows.
fn keys_to_compare(store: &dyn Store, published: &PublishedState) -> anyhow::Result<BTreeSet<KeyId>> {
    let mut keys: BTreeSet<KeyId> = deleted_keys(store, None)?.into_iter().map(|deleted| deleted.key_id).collect();
    let existing: Vec<KeyId> = published.read(|regional, _| regional.keys_after(None).map(|key| key.key_id).collect());
    // Keys and rows have the same order.
    let mut existing = existing.into_iter().peekable();
    for row in scan_prefix(store, Keyspace::Node, KEY_PREFIX) {
        let (key, value) = row?;
        let id = key.get(KEY_PREFIX.len()..).and_then(|id| str::from_utf8(id).ok());
        let Some(key_id) = id.and_then(|id| KeyId::parse(id).ok()) else { continue };
        keys.extend(std::iter::from_fn(|| existing.next_if(|without_row| *without_row < key_id)));
        existing.next_if_eq(&key_id);
        if key_id.is_multi_region() || published.key(&key_id).is_none_or(|entry| Noted::of(&entry).to_bytes() != value)
        {
            keys.insert(key_id);
        }
    }
    keys.extend(existing);
    Ok(keys)
}

/// Returns since when this Region records events: its first start with a version that does.
fn since(store: &dyn Store, now: Timestamp) -> anyhow::Result<Timestamp> {
    if let Some(row) = store.get(Keyspace::Node, SINCE_KEY)? {
        let millis =
            row.try_into().map_err(|_row| NodeError::damaged("the time since when events are recorded is damaged"))?;
        return Ok(Timestamp::from_millis(u64::from_be_bytes(millis)));
    }
    store.put_durably(Keyspace::Node, SINCE_KEY, &now.millis().to_be_bytes())?;
    Ok(now)
}
