//! One Region in memory, with its audit log in a temporary directory.

use kms_audit::{
    AuditError, AuditLog, DiskVolume, HistoryPage, HistoryQuery, LogName, Priority, Record, Signature, Signer,
    SignerError, Uuid, WriterOptions, WriterPorts,
};
use kms_aws::{Api, EventHistory, FiguresFault, HistoryFault, KeyFigures, KnownMetrics, Principal, Principals};
use kms_core::control::{ControlBody, ControlChange, FormatLevel, ProposalId};
use kms_core::regional::{
    RegionalBody, RegionalChange, RegionalCommand, RegionalOutcome, RegionalState, Removal, Stamp,
};
use kms_crypto::{Entropy, EntropyError, KekEpoch, RegionKek, SealingKey};
use kms_figures::{Metric, Points, Window};
use kms_service::{
    AuditSink, CallerName, Clock, Committed, ControlLog, ControlLogError, Identity, Keyring, NotBegun, PeerError,
    Peers, PortFuture, Ports, PublishedState, RegionalLog, RegionalLogError, ReplicaReport, SecretAccessKey, Service,
    ServiceConfig, Work, WorkKind, Workers,
};
use kms_types::{AccountId, ClusterId, KeyId, KeyMaterialId, Partition, RegionName, Timestamp};
use std::collections::{BTreeMap, HashMap};
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tempfile::TempDir;
use tokio::sync::oneshot;

pub(crate) const REGION: &str = "us-east-1";
pub(crate) const ACCESS_KEY: &str = "AKIAIOSFODNN7EXAMPLE";
pub(crate) const SECRET_KEY: &str = "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY";
/// The time of all requests, and the same in milliseconds since the Unix epoch.
pub(crate) const TIME: &str = "20150830T123600Z";
const MILLIS: u64 = 1_440_938_160_000;

/// Creates the API of a new Region with one administrator.
pub(crate) fn api() -> Api {
    let region = RegionName::parse(REGION).unwrap();
    let published = Arc::new(PublishedState::new(Partition::Aws, region.clone()));
    published.absorb_control(&[ControlChange::PutFormatLevel(FormatLevel::LATEST)]);
    let entropy: Arc<dyn Entropy> = Arc::new(Counter::default());
    let regional = Arc::new(Memory { published: Arc::clone(&published), rows: Mutex::default() });
    let kek = RegionKek::generate(KekEpoch(1), entropy.as_ref()).unwrap();
    let keyring = Keyring::new(
        ClusterId::parse("bench").unwrap(),
        region.clone(),
        BTreeMap::from([(KekEpoch(1), Arc::new(kek))]),
        SealingKey::generate(entropy.as_ref()).unwrap(),
        Arc::clone(&entropy),
        Arc::<Memory>::clone(&regional),
        100,
    );
    let ports = Ports {
        control: Arc::new(Absent),
        regional,
        peers: Arc::new(Absent),
        clock: Arc::new(Still),
        entropy,
        workers: Arc::new(AtOnce),
    };
    let service = Service::new(ServiceConfig::new(region.clone()), published, Arc::new(keyring), ports);
    let audit = Arc::new(Audit::open(region));
    let ids: kms_aws::RequestIds = Arc::new(|| [7; 16]);
    let (history, figures) = (Arc::new(Absent), Arc::new(Absent));
    Api::new(Arc::new(service), Arc::new(principals()), Arc::new(Still), ids, audit, history, figures)
}

fn principals() -> Principals {
    let account = AccountId::parse("111122223333").unwrap();
    let identity = Identity::bootstrap(
        Partition::default(),
        "arn:aws:iam::111122223333:user/ada",
        account,
        true,
        Some(ACCESS_KEY),
    );
    let secret = SecretAccessKey::new(SECRET_KEY.into());
    Principals::new([Principal { access_key: ACCESS_KEY.into(), secret, identity: Arc::new(identity) }]).unwrap()
}

/// The real audit log. Its files are in memory where the system has such a directory.
#[derive(Debug)]
struct Audit {
    log: AuditLog,
    _directory: TempDir,
}

impl Audit {
    fn open(region: RegionName) -> Self {
        let directory = tempfile::tempdir_in("/dev/shm").or_else(|_absent| tempfile::tempdir()).unwrap();
        let ports = WriterPorts {
            volume: Arc::new(DiskVolume::new(PathBuf::from(directory.path()))),
            clock: Arc::new(|| Timestamp::from_millis(MILLIS)),
            event_ids: Arc::new(|| Uuid::from_bytes([7; 16])),
            signer: Arc::new(Absent),
        };
        let options = WriterOptions {
            reserve_bytes: 0,
            // No other work than that of the requests.
            interval: Duration::from_secs(3_600),
            compress_closed_days: false,
            ..WriterOptions::default()
        };
        let log = AuditLog::open(ports, LogName::new(ClusterId::parse("bench").unwrap(), region), &options).unwrap();
        Self { log, _directory: directory }
    }
}

impl AuditSink for Audit {
    fn check(&self, priority: Priority) -> Result<(), AuditError> {
        self.log.check(priority)
    }

    fn keep_draft(&self, _: Record) -> PortFuture<'_, Result<(), AuditError>> {
        Box::pin(std::future::ready(Ok(())))
    }

    fn record(&self, record: Record, priority: Priority) -> PortFuture<'_, Result<(), AuditError>> {
        let (done, recorded) = oneshot::channel();
        self.log.submit(
            record,
            priority,
            Box::new(move |result| {
                let _unheard = done.send(result);
            }),
        );
        Box::pin(async move { recorded.await.unwrap().map(drop) })
    }
}

#[derive(Debug)]
struct Still;

impl Clock for Still {
    fn now(&self) -> Timestamp {
        Timestamp::from_millis(MILLIS)
    }
}

/// Bytes that never repeat, and are the same in every run.
#[derive(Debug, Default)]
struct Counter(AtomicU64);

impl Entropy for Counter {
    fn fill(&self, dest: &mut [u8]) -> Result<(), EntropyError> {
        for chunk in dest.chunks_mut(8) {
            let count = self.0.fetch_add(1, Ordering::Relaxed).wrapping_mul(0x9e37_79b9_7f4a_7c15);
            chunk.copy_from_slice(&count.to_be_bytes()[..chunk.len()]);
        }
        Ok(())
    }
}

/// The rows of the regional log.
type Rows = (RegionalState, HashMap<(KeyId, KeyMaterialId), Vec<u8>>);

#[derive(Debug)]
struct Memory {
    published: Arc<PublishedState>,
    rows: Mutex<Rows>,
}

impl RegionalLog for Memory {
    fn submit(&self, body: RegionalBody) -> PortFuture<'_, Result<RegionalOutcome, RegionalLogError>> {
        let mut rows = self.rows.lock().unwrap();
        let applied = rows.0.apply(&RegionalCommand { at: Timestamp::from_millis(MILLIS), body });
        for change in &applied.changes {
            if let RegionalChange::PutMaterial(key_id, material) = change {
                rows.1.insert((*key_id, material.material_id), material.wrapped.clone());
            }
        }
        self.published.absorb_regional(&applied.changes);
        Box::pin(async move { Ok(applied.outcome) })
    }

    fn wrapped_material(&self, key_id: &KeyId, material: &KeyMaterialId) -> Result<Option<Vec<u8>>, RegionalLogError> {
        Ok(self.rows.lock().unwrap().1.get(&(*key_id, *material)).cloned())
    }

    fn revoked_grant(&self, grant: &Removal) -> Result<Option<Stamp>, RegionalLogError> {
        Ok(self.rows.lock().unwrap().0.removal(grant))
    }

    fn revoked_grants(&self, _: Option<&Removal>) -> Result<Vec<(Removal, Stamp)>, RegionalLogError> {
        Ok(Vec::new())
    }

    fn await_material<'a>(&'a self, _: &'a KeyId, _: &'a KeyMaterialId, _: Duration) -> PortFuture<'a, bool> {
        Box::pin(async { false })
    }

    fn await_key<'a>(&'a self, _: &'a KeyId, _: Duration) -> PortFuture<'a, bool> {
        Box::pin(async { false })
    }
}

/// What no request of the benchmark needs: the control log, other Regions, signatures, histories and figures.
#[derive(Debug)]
struct Absent;

impl ControlLog for Absent {
    fn propose(&self, _: ControlBody) -> PortFuture<'_, Result<Committed, ControlLogError>> {
        Box::pin(async { Err(ControlLogError::NoMajority { sent: false }) })
    }

    fn propose_as(&self, _: ProposalId, body: ControlBody) -> PortFuture<'_, Result<Committed, ControlLogError>> {
        self.propose(body)
    }

    fn read_barrier(&self, _: Duration) -> PortFuture<'_, Result<u64, ControlLogError>> {
        Box::pin(async { Err(ControlLogError::NoMajority { sent: false }) })
    }
}

impl Peers for Absent {
    fn replica_report<'a>(
        &'a self,
        region: &'a RegionName,
        _: &'a KeyId,
        _: Duration,
    ) -> PortFuture<'a, Result<ReplicaReport, PeerError>> {
        Box::pin(async { Err(PeerError::Unreachable(region.clone())) })
    }

    fn await_replica<'a>(&'a self, _: &'a RegionName, _: &'a KeyId, _: Duration) -> PortFuture<'a, ()> {
        Box::pin(async {})
    }
}

impl Signer for Absent {
    fn sign(&self, _: &[u8]) -> Result<Signature, SignerError> {
        Err(SignerError)
    }
}

impl EventHistory for Absent {
    fn look_up(&self, _: HistoryQuery) -> PortFuture<'_, Result<HistoryPage, HistoryFault>> {
        Box::pin(async { Err(HistoryFault::Busy) })
    }
}

impl KeyFigures for Absent {
    fn statistics(&self, _: Vec<(Metric, Window)>) -> PortFuture<'_, Result<Vec<Points>, FiguresFault>> {
        Box::pin(async { Ok(Vec::new()) })
    }

    fn metrics(&self, _: AccountId, _: Timestamp) -> PortFuture<'_, Result<KnownMetrics, FiguresFault>> {
        Box::pin(async { unreachable!("no request asks for metrics") })
    }
}

#[derive(Debug)]
struct AtOnce;

impl Workers for AtOnce {
    fn run(&self, _: CallerName, _: WorkKind, work: Work) -> PortFuture<'_, Result<(), NotBegun>> {
        Box::pin(async move {
            work();
            Ok(())
        })
    }
}
