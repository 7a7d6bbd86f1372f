//! Records that one Region writes for the log of another. CloudTrail has `UpdatePrimaryRegion` in both Regions, and a `CreateKey`
//! in that of a new replica. Only the called Region knows the caller.
//!
//! Such a record is in the store before its call is answered, and until the other Region has it. Its row is
//! `"audited/outbox/" ‖ Region ‖ "/" ‖ event ID`, with its body as the value.
//!
//! Its draft is stored before the change is proposed, in the same form under `"audited/outbox-draft/"`. A start moves the
//! drafts that it finds to the outbox.

use crate::node::api::Front;
use futures::FutureExt as _;
use futures::future::join_all;
use kms_audit::{AuditError, Record, Uuid};
use kms_proto::peer::v1::RecordCallRequest;
use kms_service::PortFuture;
use kms_store::{Keyspace, Store, StoreError, WriteBatch, scan_prefix};
use kms_types::RegionName;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, oneshot};
use tokio::task::spawn_blocking;
use tokio_util::sync::CancellationToken;
use tonic::Code;

const PREFIX: &[u8] = b"audited/outbox/";
const DRAFT_PREFIX: &[u8] = b"audited/outbox-draft/";
/// Most records that are on their way to one Region at one time.
const SENT_AT_ONCE: usize = 128;
/// Pause after a delivery, so that the removals of the next records share a sync.
const GATHERING: Duration = Duration::from_millis(50);
/// Pause before records that did not arrive are sent again.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// The stored records for other Regions.
#[derive(Debug)]
pub(crate) struct Outbox {
    store: Arc<dyn Store>,
    /// The Regions that have got a row since the last round.
    with_new_rows: Mutex<BTreeSet<RegionName>>,
    has_new_rows: Notify,
}

#[derive(Debug)]
struct Outgoing {
    to: RegionName,
    record: RecordCallRequest,
}

impl Outbox {
    /// Opens the outbox of a store, which may have records and drafts of an earlier run.
    ///
    /// # Errors
    /// Fails when the store does.
    pub(super) fn open(store: Arc<dyn Store>) -> Result<Self, StoreError> {
        let mut moved = WriteBatch::new();
        for row in scan_prefix(store.as_ref(), Keyspace::Node, DRAFT_PREFIX) {
            let (key, body) = row?;
            moved.put([PREFIX, key.get(DRAFT_PREFIX.len()..).unwrap_or_default()].concat(), body);
            moved.remove(key);
        }
        if !moved.is_empty() {
            store.write_durably(Keyspace::Node, moved)?;
        }

        Ok(Self { store, with_new_rows: Mutex::default(), has_new_rows: Notify::new() })
    }

    /// Stores a record for another Region in place of its draft. The future ends when it is durable; dropping it only ends the
    /// wait.
    pub(super) fn add(&self, to: &RegionName, record: &Record) -> PortFuture<'static, Result<(), AuditError>> {
        let mut rows = WriteBatch::new();
        rows.put(row_key(PREFIX, to, record.event_id().as_bytes()), record.body());
        rows.remove(row_key(DRAFT_PREFIX, to, record.event_id().as_bytes()));
        let stored = self.store_rows(rows);

        self.with_new_rows.lock().insert(to.clone());
        self.has_new_rows.notify_one();
        stored
    }

    /// Like [`Self::add`], for a draft. This run does not send it.
    pub(super) fn keep_draft(&self, to: &RegionName, draft: &Record) -> PortFuture<'static, Result<(), AuditError>> {
        let mut row = WriteBatch::new();
        row.put(row_key(DRAFT_PREFIX, to, draft.event_id().as_bytes()), draft.body());
        self.store_rows(row)
    }

    /// Removes a draft whose change has not happened.
    pub(super) fn discard_draft(&self, to: &RegionName, event_id: Uuid) {
        let mut row = WriteBatch::new();
        row.remove(row_key(DRAFT_PREFIX, to, event_id.as_bytes()));
        drop(self.store_rows(row));
    }

    /// Writes rows at once. The future ends when they are durable.
    fn store_rows(&self, rows: WriteBatch) -> PortFuture<'static, Result<(), AuditError>> {
        // The store reports its own failure.
        if self.store.write(Keyspace::Node, rows).is_err() {
            return Box::pin(std::future::ready(Err(AuditError::Device)));
        }

        let (reply, stored) = oneshot::channel();
        // Sending fails when the request has been given up.
        self.store.on_durable(Box::new(move |durable| reply.send(durable.is_ok()).unwrap_or_default()));
        Box::pin(stored.map(|is_durable| if is_durable == Ok(true) { Ok(()) } else { Err(AuditError::Device) }))
    }

    /// Delivers records until shutdown.
    pub(crate) async fn run(self: Arc<Self>, api: Arc<Front>, shutdown: CancellationToken) {
        let mut behind = self.regions_with_rows().await.unwrap_or_else(|error| {
            tracing::error!(%error, "the records for other Regions cannot be read");
            BTreeSet::new()
        });

        loop {
            behind.append(&mut self.with_new_rows.lock());
            let deliveries = behind.iter().map(|region| self.deliver(&api, region, &shutdown));
            let outcomes = join_all(deliveries).await;
            for (region, outcome) in std::mem::take(&mut behind).into_iter().zip(outcomes) {
                let is_delivered = outcome.unwrap_or_else(|error| {
                    tracing::error!(%region, %error, "the records for another Region cannot be read or removed");
                    false
                });
                if !is_delivered {
                    behind.insert(region);
                }
            }

            let next_round = async {
                if behind.is_empty() {
                    tokio::time::sleep(GATHERING).await;
                    self.has_new_rows.notified().await;
                } else {
                    tokio::time::sleep(RETRY_PAUSE).await;
                }
            };
            if shutdown.run_until_cancelled(next_round).await.is_none() {
                return;
            }
        }
    }

    /// Sends the stored records of a Region, and removes those that arrive. Returns whether all have.
    async fn deliver(&self, api: &Front, region: &RegionName, shutdown: &CancellationToken) -> anyhow::Result<bool> {
        loop {
            let stored = self.stored_for(region).await?;
            let arrivals = join_all(stored.iter().map(|outgoing| outgoing.send(api, shutdown))).await;

            let mut delivered = WriteBatch::new();
            for (outgoing, has_arrived) in stored.iter().zip(arrivals) {
                if has_arrived {
                    delivered.remove(row_key(PREFIX, region, &outgoing.record.event_id));
                }
            }
            let count = delivered.len();
            if count > 0 {
                let store = Arc::clone(&self.store);
                spawn_blocking(move || store.write_durably(Keyspace::Node, delivered)).await??;
            }

            if count < SENT_AT_ONCE {
                return Ok(count == stored.len());
            }
        }
    }

    async fn regions_with_rows(&self) -> anyhow::Result<BTreeSet<RegionName>> {
        let store = Arc::clone(&self.store);
        let find = move || {
            let mut regions = BTreeSet::new();
            for row in scan_prefix(store.as_ref(), Keyspace::Node, PREFIX) {
                regions.extend(Outgoing::of_row(row?).map(|outgoing| outgoing.to));
            }
            Ok(regions)
        };
        spawn_blocking(find).await?
    }

    async fn stored_for(&self, region: &RegionName) -> anyhow::Result<Vec<Outgoing>> {
        let store = Arc::clone(&self.store);
        let prefix = row_key(PREFIX, region, &[]);
        let read = move || scan_prefix(store.as_ref(), Keyspace::Node, &prefix).take(SENT_AT_ONCE).collect();
        let rows: Result<Vec<_>, _> = spawn_blocking(read).await?;
        Ok(rows?.into_iter().filter_map(Outgoing::of_row).collect())
    }
}

impl Outgoing {
    fn of_row((key, body): (Vec<u8>, Vec<u8>)) -> Option<Self> {
        let (region, event_id) = key.strip_prefix(PREFIX)?.split_last_chunk::<16>()?;
        let to = RegionName::parse(str::from_utf8(region.strip_suffix(b"/")?).ok()?).ok()?;
        Some(Self { to, record: RecordCallRequest { event_id: event_id.to_vec().into(), body: body.into() } })
    }

    /// Returns whether the record needs no further attempt.
    async fn send(&self, api: &Front, shutdown: &CancellationToken) -> bool {
        let Some(link) = api.forwarder.link(&self.to) else { return false };
        match shutdown.run_until_cancelled(link.record_call(self.record.clone())).await {
            Some(Ok(())) => true,
            Some(Err(status)) if status.code() == Code::InvalidArgument => {
                tracing::error!(region = %self.to, error = status.message(), "a Region refuses the record of a call");
                true
            }
            Some(Err(_)) | None => false,
        }
    }
}

fn row_key(prefix: &[u8], region: &RegionName, event_id: &[u8]) -> Vec<u8> {
    [prefix, region.as_str().as_bytes(), b"/", event_id].concat()
}
