//! Counts the days of the keys that this Region has set aside, and destroys them afterwards; see `kms_core::recovery::quarantine`.

use crate::node::audit::RegionAudit;
use crate::node::process::beat;
use kms_audit::ServiceEvent;
use kms_core::recovery::quarantine::{DAYS, returns_automatically};
use kms_service::{AuditDetails, Clock, QuarantineError, Service};
use kms_store::{Keyspace, Store, WriteBatch, scan_prefix};
use kms_types::{KeyId, Timestamp};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::task::spawn_blocking;
use tokio_util::sync::CancellationToken;

/// Start of the rows of [`Keyspace::Node`]; the key ID follows. The value is the end of the days in milliseconds, 8 bytes,
/// big endian.
const PREFIX: &[u8] = b"set-aside/";
/// Time between two checks.
const INTERVAL: Duration = Duration::from_secs(1);
/// Pause before the control log is asked again to take back keys that it has refused, because each refusal is an entry.
const REFUSED_PAUSE: Duration = Duration::from_secs(600);

/// The keys that are set aside, each with the time of its destruction.
#[derive(Debug)]
pub(crate) struct Quarantine {
    store: Arc<dyn Store>,
    until: Mutex<BTreeMap<KeyId, Timestamp>>,
}

impl Quarantine {
    /// Reads the stored times. They do not count in a store that `is_copy`: the keys may have returned since.
    ///
    /// # Errors
    /// Fails when the store does.
    pub(crate) fn open(store: &Arc<dyn Store>, is_copy: bool) -> anyhow::Result<Self> {
        let (mut until, mut outdated) = (BTreeMap::new(), WriteBatch::new());
        for row in scan_prefix(store.as_ref(), Keyspace::Node, PREFIX) {
            let (key, value) = row?;
            match parse(&key, &value).filter(|_| !is_copy) {
                Some((key_id, time)) => drop(until.insert(key_id, time)),
                None => outdated.remove(key),
            }
        }
        if !outdated.is_empty() {
            store.write_durably(Keyspace::Node, outdated)?;
        }
        Ok(Self { store: Arc::clone(store), until: Mutex::new(until) })
    }

    pub(crate) fn count(&self) -> usize {
        self.until.lock().len()
    }

    /// Returns up to `limit` keys after `after`, each with the time of its destruction.
    pub(crate) fn list(&self, after: Option<KeyId>, limit: usize) -> Vec<(KeyId, Timestamp)> {
        let until = self.until.lock();
        until.iter().filter(|(key_id, _)| Some(**key_id) > after).take(limit).map(|(id, at)| (*id, *at)).collect()
    }

    /// Forgets keys that have returned or are destroyed.
    ///
    /// # Errors
    /// Fails when the store does.
    pub(crate) async fn forget(&self, keys: Vec<KeyId>) -> anyhow::Result<()> {
        self.change(keys, None).await
    }

    async fn change(&self, keys: Vec<KeyId>, until: Option<Timestamp>) -> anyhow::Result<()> {
        if keys.is_empty() {
            return Ok(());
        }
        let mut batch = WriteBatch::new();
        for key_id in keys {
            let row = [PREFIX, key_id.as_bytes()].concat();
            match until {
                Some(until) => {
                    self.until.lock().insert(key_id, until);
                    batch.put(row, until.millis().to_be_bytes());
                }
                None => {
                    self.until.lock().remove(&key_id);
                    batch.remove(row);
                }
            }
        }
        let store = Arc::clone(&self.store);
        Ok(spawn_blocking(move || store.write_durably(Keyspace::Node, batch)).await??)
    }
}

fn parse(key: &[u8], value: &[u8]) -> Option<(KeyId, Timestamp)> {
    let key_id = KeyId::parse(str::from_utf8(key.strip_prefix(PREFIX)?).ok()?).ok()?;
    Some((key_id, Timestamp::from_millis(u64::from_be_bytes(value.try_into().ok()?))))
}

/// What the task uses.
#[derive(Debug)]
pub(crate) struct QuarantineParts {
    pub(crate) set_aside: Arc<Quarantine>,
    pub(crate) service: Arc<Service>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) audit: Arc<RegionAudit>,
}

/// Follows the keys until shutdown.
pub(crate) async fn run(parts: QuarantineParts, stop: CancellationToken) {
    let mut refused = BTreeMap::new();
    let follow = async {
        loop {
            beat::next(INTERVAL).await;
            if !parts.service.published().may_be_behind()
                && let Err(error) = step(&parts, &mut refused).await
            {
                tracing::warn!(%error, "quarantined keys could not be checked; this will be retried");
            }
        }
    };
    stop.run_until_cancelled(follow).await;
}

/// Begins the days of new keys, returns those that the control log has lost, and destroys those whose days are over.
/// `refused` has the last refused return of each key.
async fn step(parts: &QuarantineParts, refused: &mut BTreeMap<KeyId, Instant>) -> anyhow::Result<()> {
    let (service, kept) = (&parts.service, &parts.set_aside);
    let mut new = Vec::from_iter(service.published().take_set_aside());
    new.retain(|key_id| !kept.until.lock().contains_key(key_id));
    begin(parts, new).await?;
    refused.retain(|_, at| at.elapsed() < REFUSED_PAUSE);
    let (mut ended, mut failure) = (Vec::new(), None);
    for (key_id, until) in kept.list(None, usize::MAX) {
        let Some(record) = service.set_aside(&key_id) else {
            ended.push(key_id);
            continue;
        };
        let is_lost = service.published().read(|_, control| returns_automatically(control, &record));
        let outcome = if is_lost && !refused.contains_key(&key_id) {
            let returned = service.return_set_aside(&AuditDetails::default(), &key_id).await;
            returned.inspect(|()| tracing::warn!(%key_id, "a key that the control log had lost has returned"))
        } else if until <= parts.clock.earliest() {
            let destroyed = service.destroy_set_aside(&key_id).await;
            destroyed.inspect(|()| tracing::warn!(%key_id, "a quarantined key is destroyed"))
        } else {
            continue;
        };
        match outcome {
            Ok(()) => ended.push(key_id),
            Err(QuarantineError::NotQuarantined) => {}
            Err(error @ QuarantineError::Refused(_)) => {
                tracing::error!(%key_id, %error, "a key that the control log has lost stays quarantined");
                refused.insert(key_id, Instant::now());
            }
            Err(QuarantineError::Kms(error)) => {
                failure = Some(error);
                break;
            }
        }
    }
    kept.forget(ended).await?;
    failure.map_or(Ok(()), |error| Err(error.into()))
}

async fn begin(parts: &QuarantineParts, keys: Vec<KeyId>) -> anyhow::Result<()> {
    let Some(first) = keys.first() else { return Ok(()) };
    let text = format!(
        "The control log no longer names this Region for {} of its multi-Region keys, such as {first}, although no \
         caller has deleted them. They are unusable, and are destroyed in {DAYS} days unless they return.",
        keys.len()
    );
    tracing::warn!("{text} See `meridian region set-aside {} --cluster FILE`", parts.service.region());
    let until = parts.clock.latest().plus(parts.service.config().day_length.days(DAYS));
    parts.set_aside.change(keys, Some(until)).await?;
    Ok(parts.audit.report(ServiceEvent::ReportFault { component: "Keys", text: &text }).await?)
}
