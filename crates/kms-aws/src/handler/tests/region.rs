//! A Region in memory without other Regions and without a control log, for tests with single-Region keys.

use super::Api;
use crate::sigv4::tests::{NOW, principals};
use crate::{EventHistory, FiguresFault, HistoryFault, KeyFigures, KnownMetrics};
use kms_audit::{AuditError, HistoryPage, HistoryQuery, Priority, Record};
use kms_core::control::{ControlBody, ControlChange, FormatLevel, ProposalId};
use kms_core::regional::{
    RegionalBody, RegionalChange, RegionalCommand, RegionalOutcome, RegionalState, Removal, Stamp,
};
use kms_crypto::{Entropy, EntropyError, KekEpoch, RegionKek, SealingKey};
use kms_figures::{Figures, Metric, Points, Window};
use kms_service::{
    AttestationVerifier, AuditSink, CallerName, Clock, Committed, ControlLog, ControlLogError, Keyring, NotBegun,
    PeerError, Peers, PortFuture, Ports, PublishedState, RegionalLog, RegionalLogError, ReplicaReport, Service,
    ServiceConfig, TrustRoots, Work, WorkKind, Workers,
};
use kms_types::{AccountId, ClusterId, KeyId, KeyMaterialId, Partition, RegionName, Timestamp};
use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// Creates the API of a new Region `us-east-1`.
pub(super) fn api() -> Api {
    audited_api(Arc::default())
}

/// Creates an API that also accepts attestation documents of an authority.
pub(super) fn attested_api(root_pem: &str, audit: Arc<MemoryAudit>) -> Api {
    let roots = TrustRoots::aws().unwrap().with_pem(root_pem.as_bytes()).unwrap();
    api_with(Arc::new(AttestationVerifier::new(roots)), audit)
}

/// Creates an API with the audit log of the test.
pub(super) fn audited_api(audit: Arc<MemoryAudit>) -> Api {
    api_with(Arc::new(AttestationVerifier::new(TrustRoots::default())), audit)
}

fn api_with(attestation: Arc<AttestationVerifier>, audit: Arc<MemoryAudit>) -> Api {
    let (service, _) = region_with(attestation);
    let (history, figures) = (Arc::<MemoryAudit>::clone(&audit), Arc::<MemoryAudit>::clone(&audit));
    let ids: crate::RequestIds = Arc::new(|| [7; 16]);
    Api::new(Arc::new(service), Arc::new(principals()), Arc::new(Still), ids, audit, history, figures)
}

/// Creates a new Region `us-east-1`.
pub(super) fn region() -> (Service, Arc<Keyring>) {
    region_with(Arc::new(AttestationVerifier::new(TrustRoots::default())))
}

fn region_with(attestation: Arc<AttestationVerifier>) -> (Service, Arc<Keyring>) {
    let region = RegionName::parse("us-east-1").unwrap();
    let published = Arc::new(PublishedState::new(Partition::Aws, region.clone()));
    published.absorb_control(&[ControlChange::PutFormatLevel(FormatLevel::LATEST)]);
    let entropy: Arc<dyn Entropy> = Arc::new(Counter::default());
    let regional = Arc::new(Memory { published: Arc::clone(&published), rows: Mutex::default() });
    let kek = RegionKek::generate(KekEpoch(1), entropy.as_ref()).unwrap();
    let keyring = Keyring::new(
        ClusterId::parse("cluster").unwrap(),
        region.clone(),
        BTreeMap::from([(KekEpoch(1), Arc::new(kek))]),
        SealingKey::generate(entropy.as_ref()).unwrap(),
        Arc::clone(&entropy),
        Arc::<Memory>::clone(&regional),
        100,
    );
    // The grantees of these tests are in no directory.
    let unknown_principals = kms_service::UnknownPrincipals::Accept;
    let config = ServiceConfig { attestation, unknown_principals, ..ServiceConfig::new(region.clone()) };
    let ports = Ports {
        control: Arc::new(Absent),
        regional,
        peers: Arc::new(Absent),
        clock: Arc::new(Still),
        entropy,
        workers: Arc::new(AtOnce),
    };
    let keyring = Arc::new(keyring);
    (Service::new(config, published, Arc::clone(&keyring), ports), keyring)
}

/// An audit log in memory, which can be full.
#[derive(Debug, Default)]
pub(super) struct MemoryAudit {
    pub(super) lines: Mutex<Vec<String>>,
    pub(super) drafts: Mutex<Vec<serde_json::Value>>,
    pub(super) refuses_drafts: std::sync::atomic::AtomicBool,
    pub(super) full: std::sync::atomic::AtomicBool,
    /// Answers to look-ups, in their order, and the questions.
    pub(super) pages: Mutex<VecDeque<Result<HistoryPage, HistoryFault>>>,
    pub(super) queries: Mutex<Vec<HistoryQuery>>,
    pub(super) figures: Mutex<Figures>,
}

impl KeyFigures for MemoryAudit {
    fn statistics(&self, metrics: Vec<(Metric, Window)>) -> PortFuture<'_, Result<Vec<Points>, FiguresFault>> {
        Box::pin(std::future::ready(Ok(self.figures.lock().unwrap().statistics(&metrics))))
    }

    fn metrics(&self, account: AccountId, since: Timestamp) -> PortFuture<'_, Result<KnownMetrics, FiguresFault>> {
        let figures = self.figures.lock().unwrap();
        let known =
            KnownMetrics { counted: figures.counted(account, since), expiring: figures.expiring(account, since) };
        Box::pin(std::future::ready(Ok(known)))
    }
}

impl EventHistory for MemoryAudit {
    fn look_up(&self, query: HistoryQuery) -> PortFuture<'_, Result<HistoryPage, HistoryFault>> {
        self.queries.lock().unwrap().push(query);
        let page = self.pages.lock().unwrap().pop_front();
        Box::pin(std::future::ready(page.unwrap_or_else(|| Ok(HistoryPage::default()))))
    }
}

impl AuditSink for MemoryAudit {
    fn check(&self, _priority: Priority) -> Result<(), AuditError> {
        if self.full.load(Ordering::Relaxed) { Err(AuditError::Full) } else { Ok(()) }
    }

    fn keep_draft(&self, draft: Record) -> PortFuture<'_, Result<(), AuditError>> {
        if self.refuses_drafts.load(Ordering::Relaxed) {
            return Box::pin(std::future::ready(Err(AuditError::Device)));
        }
        self.drafts.lock().unwrap().push(serde_json::from_slice(&[draft.body(), b"}}"].concat()).unwrap());
        Box::pin(std::future::ready(Ok(())))
    }

    fn record(&self, record: Record, priority: Priority) -> PortFuture<'_, Result<(), AuditError>> {
        let taken = self.check(priority);
        if taken.is_ok() {
            self.lines.lock().unwrap().push(format!("{record:?}"));
        }
        Box::pin(std::future::ready(taken))
    }
}

/// The time of the signed requests in tests.
#[derive(Debug)]
struct Still;

impl Clock for Still {
    fn now(&self) -> Timestamp {
        Timestamp::from_millis(NOW)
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

type Rows = (RegionalState, HashMap<(KeyId, KeyMaterialId), Vec<u8>>);

#[derive(Debug)]
struct Memory {
    published: Arc<PublishedState>,
    rows: Mutex<Rows>,
}

impl RegionalLog for Memory {
    fn submit(&self, body: RegionalBody) -> PortFuture<'_, Result<RegionalOutcome, RegionalLogError>> {
        let mut rows = self.rows.lock().unwrap();
        let applied = rows.0.apply(&RegionalCommand { at: Timestamp::from_millis(NOW), body });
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

/// The other Regions and the control log, which do not respond.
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

/// Executes the work of a worker thread on the calling thread.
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
