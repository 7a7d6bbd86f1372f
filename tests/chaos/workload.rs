//! Clients in every Region that use and rotate keys, and change and read their shared properties, while a test injects
//! faults.

use crate::history::{Change, CutOff, Ends, Event, Properties, judge};
use crate::register::Outcome;
use crate::{channel, operator, promote};
use kms_proto::cluster::v1::cluster_client::ClusterClient;
use kms_proto::cluster::v1::{DescribeKeyRequest, SyncRequest};
use meridian_tests::random::{Random, say};
use meridian_tests::{AP, Cluster, Kms, REGIONS, blob, eventually, keys, refused};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicI32, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use tokio::task::JoinSet;
use tonic::Code;

/// Longest rotation period in days (API reference of EnableKeyRotation).
const PERIOD_MAX: i32 = 2560;
/// The Region that does not hold the confined key.
const WITHOUT: &str = AP;
/// How long a linearisable read waits for a majority, in milliseconds.
const READ_TIMEOUT: u32 = 1_000;
const PLAINTEXT: &[u8] = b"local";

/// How much load the clients cause.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Pace {
    /// Pause of a client after each change.
    pub(crate) pause: Duration,
    /// Most ciphertexts that a client keeps for the check at the end. It keeps a random sample of more.
    pub(crate) ciphertexts: usize,
}

/// An acknowledged result of Encrypt.
#[derive(Clone, Debug)]
pub(crate) struct Ciphertext {
    blob: Vec<u8>,
    /// Whether its key is the one that [`WITHOUT`] does not hold.
    confined: bool,
}

impl Ciphertext {
    fn is_for(&self, region: &str) -> bool {
        !self.confined || region != WITHOUT
    }
}

/// Running clients, with keys of their own.
pub(crate) struct Workload {
    shared: Arc<Shared>,
    clients: JoinSet<Client>,
    ends: Ends,
}

struct Shared {
    cluster: Arc<Cluster>,
    pace: Pace,
    /// Keys in all Regions, whose primary is moved.
    key_ids: Vec<String>,
    /// A key that only some Regions hold.
    confined: String,
    periods: AtomicI32,
    /// The latest ciphertext of any client, which the next client decrypts at once.
    latest: Mutex<Option<Ciphertext>>,
    /// Counts the starts and ends of each Region's outages, so it is odd during one.
    outages: BTreeMap<&'static str, AtomicU64>,
    stop: AtomicBool,
}

impl Workload {
    /// Creates keys and starts a client in each Region.
    pub(crate) async fn start(cluster: &Arc<Cluster>, pace: Pace, random: &mut Random) -> Self {
        let kms = REGIONS.map(|region| cluster.direct(region));
        let mut ends = Ends::new();
        for primary in 0..kms.len() {
            let key_id = keys::create_primary(&kms[primary]).await;
            for replica in (0..kms.len()).filter(|replica| *replica != primary) {
                keys::replicate(&kms[primary], &kms[replica], &key_id).await;
            }
            let start = agreed(cluster, &key_id).await;
            ends.insert(key_id, (start.clone(), start));
        }
        let confined = keys::create_primary(&kms[0]).await;
        keys::replicate(&kms[0], &kms[1], &confined).await;
        let shared = Arc::new(Shared {
            cluster: Arc::clone(cluster),
            pace,
            key_ids: ends.keys().cloned().collect(),
            confined,
            periods: AtomicI32::new(90),
            latest: Mutex::default(),
            outages: REGIONS.map(|region| (region, AtomicU64::new(0))).into(),
            stop: AtomicBool::new(false),
        });
        let mut clients = JoinSet::new();
        for (region, kms) in REGIONS.into_iter().zip(kms) {
            let (shared, random) = (Arc::clone(&shared), random.split());
            clients.spawn(
                Client { region, kms, shared, random, ciphertexts: Vec::new(), events: Vec::new(), used: 0 }.run(),
            );
        }
        Self { shared, clients, ends }
    }

    /// Runs a fault during which cryptography may fail in one Region. It must not fail at any other time or place.
    pub(crate) async fn outage(&self, region: &str, fault: impl Future<Output = ()>) {
        self.shared.outages[region].fetch_add(1, Ordering::SeqCst);
        fault.await;
        self.shared.outages[region].fetch_add(1, Ordering::SeqCst);
    }

    /// Stops the clients of a healed cluster, and judges their history and their ciphertexts. Returns the latter.
    pub(crate) async fn judge(mut self, cuts: &[CutOff]) -> Vec<Ciphertext> {
        self.shared.stop.store(true, Ordering::Relaxed);
        let clients = self.clients.join_all().await;
        let events: Vec<Event> = clients.iter().flat_map(|client| client.events.clone()).collect();
        for (key_id, (_, end)) in &mut self.ends {
            *end = agreed(&self.shared.cluster, key_id).await;
        }
        let count = |outcome| events.iter().filter(|event| event.outcome == outcome).count();
        say(&format!(
            "{} changes and reads: {} acknowledged, {} refused, {} unknown; {} ciphertexts; {} isolations",
            events.len(),
            count(Outcome::Done),
            count(Outcome::Refused),
            count(Outcome::Unknown),
            clients.iter().map(|client| client.used).sum::<u64>(),
            cuts.len(),
        ));
        judge(&events, cuts, &self.ends).unwrap_or_else(|problem| panic!("{problem}"));
        assert!(count(Outcome::Done) > 50, "there was hardly any load");
        assert!(clients.iter().all(|client| client.used > 20), "a Region was hardly used");
        let ciphertexts: Vec<_> = clients.into_iter().flat_map(|client| client.ciphertexts).collect();
        let confined = ciphertexts.iter().filter(|ciphertext| ciphertext.confined).count();
        assert!(confined > 0 && confined < ciphertexts.len(), "{confined} of {} are confined", ciphertexts.len());
        check_ciphertexts(&self.shared.cluster, &ciphertexts).await;
        ciphertexts
    }
}

/// Decrypts in every Region. A Region that does not hold the key must refuse.
pub(crate) async fn check_ciphertexts(cluster: &Cluster, ciphertexts: &[Ciphertext]) {
    let in_region = async |region| {
        let kms = cluster.direct(region);
        for ciphertext in ciphertexts {
            if ciphertext.is_for(region) {
                assert_eq!(keys::decrypt(&kms, &ciphertext.blob).await, PLAINTEXT);
            } else {
                let answer = kms.decrypt().ciphertext_blob(blob(&ciphertext.blob)).send().await;
                refused(answer).is_code("AccessDeniedException");
            }
        }
    };
    futures::future::join_all(REGIONS.map(in_region)).await;
}

struct Client {
    region: &'static str,
    kms: Kms,
    shared: Arc<Shared>,
    random: Random,
    ciphertexts: Vec<Ciphertext>,
    events: Vec<Event>,
    used: u64,
}

impl Client {
    async fn run(mut self) -> Self {
        let shared = Arc::clone(&self.shared);
        while !shared.stop.load(Ordering::Relaxed) {
            let key_id = self.random.pick(&shared.key_ids).clone();
            self.use_key(&key_id).await;
            if self.region != WITHOUT && self.random.below(4) == 0 {
                self.use_key(&shared.confined).await;
            }
            if self.random.below(4) == 0 {
                self.read(&key_id).await;
            }
            if self.random.below(10) == 0 {
                // Only the primary Region accepts this. The decryptions show whether a rotation did harm.
                drop(self.kms.rotate_key_on_demand().key_id(&key_id).send().await);
            }
            let sent = Instant::now();
            // Every period is used once, so they can run out.
            let is_used_up = shared.periods.load(Ordering::Relaxed) > PERIOD_MAX;
            let (change, outcome) = if is_used_up || self.random.below(3) == 0 {
                self.promote(&key_id).await
            } else {
                self.set_period(&key_id).await
            };
            let answered = Instant::now();
            self.events.push(Event { region: self.region, key_id, change, sent, answered, outcome });
            tokio::time::sleep(shared.pace.pause).await;
        }
        self
    }

    /// Encrypts and decrypts. Only an outage of this Region excuses a failure, because cryptography needs no other one.
    async fn use_key(&mut self, key_id: &str) {
        let before = self.shared.outages[self.region].load(Ordering::SeqCst);
        if let Err(error) = self.encrypt_and_decrypt(key_id).await {
            let is_excused = before % 2 == 1 || before != self.shared.outages[self.region].load(Ordering::SeqCst);
            assert!(is_excused, "cryptography failed in {}: {error:?}", self.region);
        }
    }

    async fn encrypt_and_decrypt(&mut self, key_id: &str) -> anyhow::Result<()> {
        let answer = self.kms.encrypt().key_id(key_id).plaintext(blob(PLAINTEXT)).send().await?;
        let own =
            Ciphertext { blob: answer.ciphertext_blob.unwrap().into_inner(), confined: key_id == self.shared.confined };
        self.keep(own.clone());
        let former = self.shared.latest.lock().unwrap().replace(own.clone());
        for ciphertext in [Some(own), former].into_iter().flatten().filter(|one| one.is_for(self.region)) {
            let answer = self.kms.decrypt().ciphertext_blob(blob(ciphertext.blob)).send().await?;
            assert_eq!(answer.plaintext, Some(blob(PLAINTEXT)));
        }
        Ok(())
    }

    fn keep(&mut self, ciphertext: Ciphertext) {
        self.used += 1;
        let place = usize::try_from(self.random.below(self.used)).expect("fits");
        if self.ciphertexts.len() < self.shared.pace.ciphertexts {
            self.ciphertexts.push(ciphertext);
        } else if let Some(kept) = self.ciphertexts.get_mut(place) {
            *kept = ciphertext;
        }
    }

    /// Reads the shared properties of a key, with everything that was committed before.
    async fn read(&mut self, key_id: &str) {
        let sent = Instant::now();
        let Some(found) = described(&self.shared.cluster, self.region, key_id, READ_TIMEOUT).await else { return };
        let (change, answered) = (Change::Read(found), Instant::now());
        let (region, key_id, outcome) = (self.region, key_id.to_owned(), Outcome::Done);
        self.events.push(Event { region, key_id, change, sent, answered, outcome });
    }

    async fn promote(&mut self, key_id: &str) -> (Change, Outcome) {
        let to = (*self.random.pick(&REGIONS)).to_owned();
        let Some(mut operator) = operator(&self.shared.cluster, self.region).await else {
            return (Change::Promote { to, epoch: None }, Outcome::Refused);
        };
        match promote(&mut operator, key_id, &to).await {
            Ok(result) => (Change::Promote { to, epoch: Some(result.epoch) }, Outcome::Done),
            // The plan has obstacles, or is out of date.
            Err(status) if matches!(status.code(), Code::FailedPrecondition | Code::Aborted) => {
                (Change::Promote { to, epoch: None }, Outcome::Refused)
            }
            Err(_) => (Change::Promote { to, epoch: None }, Outcome::Unknown),
        }
    }

    async fn set_period(&mut self, key_id: &str) -> (Change, Outcome) {
        let period = self.shared.periods.fetch_add(1, Ordering::Relaxed);
        let answer = self.kms.enable_key_rotation().key_id(key_id).rotation_period_in_days(period).send().await;
        (Change::Period(period), Outcome::of(&answer))
    }
}

/// Waits until all Regions report the same properties of a key, and returns them.
async fn agreed(cluster: &Cluster, key_id: &str) -> Properties {
    eventually(&format!("all Regions agree on {key_id}"), || async {
        let mut answers = Vec::new();
        for region in REGIONS {
            answers.push(described(cluster, region, key_id, 5_000).await?);
        }
        let same = answers.iter().all(|answer| *answer == answers[0]);
        same.then(|| answers.swap_remove(0))
    })
    .await
}

/// Reads the properties of a key in a Region that has everything that was committed before.
async fn described(cluster: &Cluster, region: &str, key_id: &str, timeout_ms: u32) -> Option<Properties> {
    let mut client = ClusterClient::new(channel(cluster, region).await?);
    client.sync(SyncRequest { timeout_ms }).await.ok()?;
    let answer = client.describe_key(DescribeKeyRequest { key_id: key_id.to_owned() }).await.ok()?.into_inner();
    let key = answer.key?;
    let period = i32::try_from(answer.rotation.map_or(0, |rotation| rotation.period_days)).ok()?;
    Some(Properties { primary: key.primary_region, epoch: key.epoch, period })
}
