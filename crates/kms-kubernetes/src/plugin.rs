//! Status, Encrypt and Decrypt, as the API server calls them.

use crate::Config;
use crate::choice::{Age, Choice, Material};
use crate::failover::{self, Attempt};
use crate::key::{Key, MaterialName, ReportedId};
use crate::metrics::Metrics;
use crate::region::Region;
use crate::state_file::StateFile;
use futures::FutureExt as _;
use kms_proto::kubernetes::v2 as pb;
use kms_proto::kubernetes::v2::key_management_service_server::KeyManagementService;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout_at};
use tonic::{Request, Response, Status};
use zeroize::Zeroizing;

/// Kubernetes stores no longer ciphertext.
const CIPHERTEXT_BYTES_MAX: usize = 1024;
/// Leaves room for the header of a ciphertext. The API server sends 32 bytes.
const PLAINTEXT_BYTES_MAX: usize = 512;
/// Calls in progress on all connections.
const CALLS_MAX: usize = 256;
/// Characters of a request's `uid` in the log. The API server sends a UUID.
const UID_CHARS_MAX: usize = 64;
/// The plaintext of probes.
const PROBE: &[u8] = b"probe";
/// Time between the plugin's own probes, which keep health and metrics current without an API server.
const PROBE_PAUSE: Duration = Duration::from_secs(30);
/// The same while no Region is usable.
const RETRY_PAUSE: Duration = Duration::from_secs(5);

/// The plugin. Clones share their state.
#[derive(Clone, Debug)]
pub(crate) struct Plugin(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    config: Config,
    regions: Vec<Region>,
    choice: Mutex<Choice>,
    state: StateFile,
    /// Held while the state file is written.
    writing: Arc<tokio::sync::Mutex<()>>,
    permits: Arc<Semaphore>,
    metrics: Metrics,
}

/// A call that was admitted. It counts against [`CALLS_MAX`] until its last attempt has ended.
#[derive(Clone)]
struct Call {
    deadline: Instant,
    _permit: Arc<OwnedSemaphorePermit>,
}

impl Plugin {
    pub(crate) fn new(config: &Config, regions: Vec<Region>, state: StateFile) -> Self {
        Self(Arc::new(Shared {
            config: config.clone(),
            choice: Mutex::new(Choice::new(regions.len(), state.newest())),
            state,
            regions,
            writing: Arc::default(),
            permits: Arc::new(Semaphore::new(CALLS_MAX)),
            metrics: Metrics::new(),
        }))
    }

    pub(crate) fn regions(&self) -> &[Region] {
        &self.0.regions
    }

    /// Returns whether the last probe of any Region succeeded with the newest material.
    pub(crate) fn is_ready(&self) -> bool {
        self.0.choice.lock().is_ready()
    }

    /// Returns the metrics, with current values for the Regions and the key.
    pub(crate) fn metrics(&self) -> &Metrics {
        let Shared { regions, choice, metrics, .. } = &*self.0;
        let choice = choice.lock();
        for (index, region) in regions.iter().enumerate() {
            metrics.set_usable(&region.name, choice.is_usable(index));
        }
        metrics.set_material_version(choice.newest().map_or(0, |newest| newest.version));
        metrics
    }

    /// Probes the Regions periodically.
    pub(crate) async fn watch(&self) -> ! {
        loop {
            // Each failed Region is logged.
            let is_usable = async { self.probe(self.admit()?).await }.await.is_ok();
            tokio::time::sleep(if is_usable { PROBE_PAUSE } else { RETRY_PAUSE }).await;
        }
    }

    fn admit(&self) -> Result<Call, Status> {
        let permit = Arc::clone(&self.0.permits).try_acquire_owned().map_err(|_full| {
            Status::resource_exhausted(format!("the plugin has {CALLS_MAX} calls in progress, which is its limit"))
        })?;
        Ok(Call { deadline: Instant::now() + self.0.config.timeout, _permit: Arc::new(permit) })
    }

    /// Returns the time after which the next Region is asked too. The last Region gets at least twice as much.
    fn head_start(&self) -> Duration {
        let shares = u32::try_from(self.0.regions.len() + 1).unwrap_or(u32::MAX);
        self.0.config.timeout / shares.max(5)
    }

    /// Asks all Regions, because only some may have newer material. Returns the newest material.
    async fn probe(&self, call: Call) -> Result<Material, Status> {
        // As tasks, the probes of distant Regions finish after the answer, and so do their connections.
        let start = |index| {
            let task = tokio::spawn(self.clone().probe_region(index, call.clone()).boxed());
            task.map(|joined| joined.unwrap_or_else(|_failed| Err(Status::internal("a probe failed")))).boxed()
        };
        let probes = (0..self.0.regions.len()).map(start).collect();
        let first = failover::any_success(probes, self.head_start() * 2).await?;
        Ok(self.0.choice.lock().newest().unwrap_or(first))
    }

    async fn probe_region(self, index: usize, call: Call) -> Result<Material, Status> {
        let region = &self.0.regions[index];
        let outcome = self.attempt(region, &call, self.encrypt_in(region, PROBE).boxed()).await;
        let outcome = outcome.map(|(_, material)| material);
        let before = self.0.choice.lock().probed(index, outcome.as_ref().ok().map(|material| material.name));
        match &outcome {
            Ok(_) if before.is_some() => {}
            Ok(_) => tracing::info!(region = %region.name, "the Region is usable"),
            Err(error) => tracing::warn!(region = %region.name, error = error.message(), "the Region is not usable"),
        }
        outcome
    }

    /// Does the work in the first Region in which it succeeds.
    async fn in_any_region<'a, T: Send + 'a>(
        &'a self,
        call: &'a Call,
        work: impl Fn(&'a Region) -> Attempt<'a, T>,
    ) -> Result<T, Status> {
        let order = self.0.choice.lock().order();
        let regions = order.into_iter().map(|index| &self.0.regions[index]);
        let attempts = regions.map(|region| self.attempt(region, call, work(region)).boxed()).collect();
        failover::first_success(attempts, self.head_start()).await
    }

    /// Limits the work in one Region to the call's deadline, counts it, and puts the Region's name into its error.
    async fn attempt<T>(&self, region: &Region, call: &Call, work: Attempt<'_, T>) -> Result<T, Status> {
        let silent = |_elapsed| Err(Status::unavailable(format!("no answer within {:?}", self.0.config.timeout)));
        let outcome = timeout_at(call.deadline, work).await.unwrap_or_else(silent);
        self.0.metrics.count_attempt(&region.name, outcome.is_ok());
        outcome.map_err(|error| Status::new(error.code(), format!("{}: {}", region.name, error.message())))
    }

    /// Encrypts in one Region, unless that Region has only older material.
    async fn encrypt_in(&self, region: &Region, plaintext: &[u8]) -> Result<(Vec<u8>, Material), Status> {
        let (ciphertext, material) = region.encrypt(&self.0.config.key, plaintext).await?;
        if self.0.choice.lock().age_of(material) == Age::Newer {
            self.advance(material).await?;
        }
        let age = self.0.choice.lock().age_of(material);
        if let Age::Behind(newest) = age {
            return Err(Status::unavailable(format!(
                "it has not activated key material {} (version {}), which {} records as the newest",
                newest.name.material,
                newest.version,
                self.0.config.state.display()
            )));
        }
        Ok((ciphertext, material))
    }

    /// Records newer material in the state file, and only then lets the plugin report it.
    async fn advance(&self, material: Material) -> Result<(), Status> {
        let (writing, shared) = (Arc::clone(&self.0.writing).lock_owned().await, Arc::clone(&self.0));
        // The thread keeps the lock, because it continues after the call's deadline.
        let write = move || {
            let _writing = writing;
            if shared.choice.lock().age_of(material) == Age::Newer {
                shared.state.write(material)?;
                shared.choice.lock().advance(material);
                tracing::info!(key_id = %material.name, version = material.version, "the plugin has a new key_id");
            }
            std::io::Result::Ok(())
        };
        let written = tokio::task::spawn_blocking(write).await.unwrap_or_else(|failed| Err(failed.into()));
        written.map_err(|error| Status::internal(format!("cannot write {}: {error}", self.0.config.state.display())))
    }

    /// Returns the configured key that a `key_id` names.
    fn key_of(&self, name: MaterialName) -> Result<&Key, Status> {
        let Config { key, decrypt_keys, .. } = &self.0.config;
        let unknown = || format!("the key {} is neither the plugin's --key nor a --decrypt-key", name.key);
        let mut keys = decrypt_keys.iter().chain([key]);
        keys.find(|key| key.id() == name.key).ok_or_else(|| Status::failed_precondition(unknown()))
    }

    /// Counts a call of the API server, and logs its failure.
    async fn observed<T>(&self, method: &str, uid: &str, work: Attempt<'_, T>) -> Result<Response<T>, Status> {
        let started = Instant::now();
        let outcome = work.await;
        self.0.metrics.count_request(method, outcome.is_ok(), started.elapsed());
        if let Err(error) = &outcome {
            let uid: String = uid.chars().take(UID_CHARS_MAX).collect();
            tracing::warn!(method, uid, error = error.message(), "a call of the API server failed");
        }
        outcome.map(Response::new)
    }
}

impl KeyManagementService for Plugin {
    async fn status(&self, _: Request<pb::StatusRequest>) -> Result<Response<pb::StatusResponse>, Status> {
        let work = async {
            let key_id = self.0.state.key_id(self.probe(self.admit()?).await?.name).to_string();
            Ok(pb::StatusResponse { version: "v2".to_owned(), healthz: "ok".to_owned(), key_id })
        };
        self.observed("Status", "", work.boxed()).await
    }

    async fn encrypt(&self, request: Request<pb::EncryptRequest>) -> Result<Response<pb::EncryptResponse>, Status> {
        let pb::EncryptRequest { plaintext, uid } = request.into_inner();
        let plaintext = Zeroizing::new(plaintext);
        let work = async {
            check_length("plaintext", &plaintext, PLAINTEXT_BYTES_MAX)?;
            let call = self.admit()?;
            let (ciphertext, material) =
                self.in_any_region(&call, |region| self.encrypt_in(region, &plaintext).boxed()).await?;
            Ok(pb::EncryptResponse { ciphertext, key_id: self.0.state.key_id(material.name).to_string() })
        };
        self.observed("Encrypt", &uid, work.boxed()).await
    }

    async fn decrypt(&self, request: Request<pb::DecryptRequest>) -> Result<Response<pb::DecryptResponse>, Status> {
        let pb::DecryptRequest { ciphertext, uid, key_id } = request.into_inner();
        let work = async {
            check_length("ciphertext", &ciphertext, CIPHERTEXT_BYTES_MAX)?;
            let ReportedId { name: named, .. } = ReportedId::parse(&key_id)
                .ok_or_else(|| Status::invalid_argument("key_id does not have the form KEY-ID/KEY-MATERIAL-ID"))?;
            let (key, call) = (self.key_of(named)?, self.admit()?);
            let (mut plaintext, used) =
                self.in_any_region(&call, |region| region.decrypt(key, &ciphertext).boxed()).await?;
            // Otherwise an edited key_id could make a stale Secret look current.
            if used != named {
                return Err(Status::invalid_argument("the ciphertext has other key material than its key_id names"));
            }
            Ok(pb::DecryptResponse { plaintext: std::mem::take(&mut *plaintext) })
        };
        self.observed("Decrypt", &uid, work.boxed()).await
    }
}

fn check_length(what: &str, bytes: &[u8], max: usize) -> Result<(), Status> {
    if (1..=max).contains(&bytes.len()) {
        return Ok(());
    }
    Err(Status::invalid_argument(format!("the {what} has {} bytes, and must have 1 to {max}", bytes.len())))
}
