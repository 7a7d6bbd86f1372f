//! The logs of a cluster on simulated volumes, with a repeatable clock, IDs and signatures.

use kms_audit::{
    ApiCall, AuditLog, Checkpoint, CheckpointCopy, Elements, Event, Evidence, Head, Identity, LogFiles, LogName,
    Member, MemoryVolume, Operation, Outcome, Priority, Receipt, Record, Report, RequestOrigin, Resource, Signature,
    SignedCheckpoint, Signer, SignerError, SigningKeyId, Start, UserIdentity, Uuid, Verifier, WriterOptions,
    WriterPorts, verify,
};
use kms_crypto::{Entropy, EntropyError, SigningKey};
use kms_types::{AccountId, ClusterId, KeyArn, KeyId, Partition, RegionName, Timestamp};
use sha2::{Digest as _, Sha256};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// 2026-11-22T00:00:00Z.
pub(crate) const DAY_ONE: u64 = 1_795_305_600_000;
pub(crate) const DAY: u64 = 86_400_000;
/// Longest wait for periodic work of the writer.
const TIMEOUT: Duration = Duration::from_secs(30);

pub(crate) fn region(name: &str) -> RegionName {
    RegionName::parse(name).unwrap()
}

pub(crate) fn log_of(name: &str) -> LogName {
    LogName::new(ClusterId::parse("dev-1").unwrap(), region(name))
}

pub(crate) fn log() -> LogName {
    log_of("eu-west-1")
}

pub(crate) fn account() -> AccountId {
    AccountId::parse("111122223333").unwrap()
}

pub(crate) fn key_arn(region_name: &str) -> KeyArn {
    let key_id = KeyId::parse("mrk-1234abcd12ab34cd56ef1234567890ab").unwrap();
    KeyArn { partition: Partition::Aws, region: region(region_name), account: account(), key_id }
}

pub(crate) fn uuid(number: u64) -> Uuid {
    let mut bytes = [0; 16];
    bytes[8..].copy_from_slice(&number.to_be_bytes());
    Uuid::from_bytes(bytes)
}

/// Returns the record of a Decrypt. The number identifies it.
pub(crate) fn decrypt(number: u64, time: u64) -> Record {
    decrypt_in(&region("eu-west-1"), number, time, None)
}

pub(crate) fn decrypt_in(region: &RegionName, number: u64, time: u64, control_log_index: Option<u64>) -> Record {
    let key = key_arn(region.as_str());
    let parameters = Elements::new()
        .text(Member::KEY_ID, key.key_id.as_str())
        .text(Member::ENCRYPTION_ALGORITHM, "SYMMETRIC_DEFAULT");
    let none = Elements::new();
    let call = ApiCall {
        event_id: uuid(number),
        request_id: uuid(number | 1 << 63),
        time: Timestamp::from_millis(time),
        operation: Operation::kms("Decrypt"),
        identity: Identity::User(alice()),
        origin: RequestOrigin { address: "192.0.2.7", user_agent: "aws-cli/2.31", tls: None },
        outcome: Outcome::Success,
        parameters: &parameters,
        response: &none,
        additional: &none,
        resources: &[Resource { arn: &key.to_string(), account: key.account }],
        recipient: Some(account()),
        decision: None,
        control_log_index,
    };
    call.record(region)
}

pub(crate) fn alice() -> UserIdentity<'static> {
    UserIdentity {
        arn: "arn:aws:iam::111122223333:user/alice",
        principal_id: "AIDAEXAMPLE",
        account: account(),
        access_key_id: Some("AKIAEXAMPLE"),
        user_name: "alice",
    }
}

/// Returns the number of a record made by [`decrypt`].
pub(crate) fn number(event: &Event) -> u64 {
    u64::from_str_radix(&event.event_id.replace('-', ""), 16).unwrap()
}

/// Simulated signatures of all Regions. They are no real scheme, because the verifier could sign too.
#[derive(Clone, Debug)]
pub(crate) struct Keys {
    region: RegionName,
}

impl Keys {
    pub(crate) fn of(region: &RegionName) -> Self {
        Self { region: region.clone() }
    }
}

fn toy_signature(region: &RegionName, bytes: &[u8]) -> Signature {
    let key: [u8; 32] = Sha256::digest(region.as_str()).into();
    let bytes = Sha256::new_with_prefix(key).chain_update(bytes).finalize().to_vec();
    Signature { key: SigningKeyId::from_bytes(key), bytes }
}

impl Signer for Keys {
    fn sign(&self, bytes: &[u8]) -> Result<Signature, SignerError> {
        Ok(toy_signature(&self.region, bytes))
    }
}

impl Verifier for Keys {
    fn verify(&self, region: &RegionName, bytes: &[u8], signature: &Signature) -> bool {
        *signature == toy_signature(region, bytes)
    }
}

/// A real signing key, made from a seed.
#[derive(Debug)]
pub(crate) struct RealKey(SigningKey);

struct Seed(u8);

impl Entropy for Seed {
    fn fill(&self, dest: &mut [u8]) -> Result<(), EntropyError> {
        dest.fill(self.0);
        Ok(())
    }
}

impl RealKey {
    pub(crate) fn of(seed: u8) -> Self {
        Self(SigningKey::generate(&Seed(seed)).unwrap())
    }

    /// Returns what a cluster knows whose only Region has this key.
    pub(crate) fn known(&self) -> CheckpointCopy {
        let mut known = CheckpointCopy::new(log().cluster().clone());
        known.keys.push((log().region().clone(), self.0.public()));
        known
    }
}

impl Signer for RealKey {
    fn sign(&self, bytes: &[u8]) -> Result<Signature, SignerError> {
        Ok(Signature { key: SigningKeyId::from_bytes(self.0.public().id()), bytes: self.0.sign(bytes).unwrap() })
    }
}

/// The dependencies of one Region's writer.
#[derive(Clone, Debug)]
pub(crate) struct Node {
    pub(crate) log: LogName,
    pub(crate) volume: MemoryVolume,
    pub(crate) clock: Arc<AtomicU64>,
    pub(crate) options: WriterOptions,
    /// Replaces the simulated signatures, for tests that check notes with the keys in a folder.
    pub(crate) real_key: Option<Arc<RealKey>>,
}

impl Node {
    pub(crate) fn new() -> Self {
        Self::of("eu-west-1", MemoryVolume::new())
    }

    /// Returns the dependencies of a writer without a reserve and without periodic work.
    pub(crate) fn of(region_name: &str, volume: MemoryVolume) -> Self {
        let options = WriterOptions {
            reserve_bytes: 0,
            interval: Duration::from_secs(3600),
            deadline: TIMEOUT,
            compress_closed_days: false,
            ..WriterOptions::default()
        };
        Self { log: log_of(region_name), volume, clock: Arc::new(AtomicU64::new(DAY_ONE)), options, real_key: None }
    }

    /// Returns the same node with another volume, such as one after a power cut.
    pub(crate) fn on(&self, volume: MemoryVolume) -> Self {
        Self { volume, ..self.clone() }
    }

    pub(crate) fn ports(&self) -> WriterPorts {
        let (clock, ids) = (Arc::clone(&self.clock), Arc::new(AtomicU64::new(1 << 40)));
        WriterPorts {
            volume: Arc::new(self.volume.clone()),
            clock: Arc::new(move || Timestamp::from_millis(clock.load(Ordering::SeqCst))),
            event_ids: Arc::new(move || uuid(ids.fetch_add(1, Ordering::SeqCst))),
            signer: match &self.real_key {
                Some(key) => Arc::clone(key) as Arc<dyn Signer>,
                None => Arc::new(Keys::of(self.log.region())),
            },
        }
    }

    /// Opens the log. Closed days are compressed if the options have it.
    pub(crate) fn open(&self) -> AuditLog {
        AuditLog::open(self.ports(), self.log.clone(), &self.options).unwrap()
    }

    pub(crate) fn files(&self) -> LogFiles {
        LogFiles::of(Arc::new(self.volume.clone()), self.log.clone()).unwrap()
    }

    /// Returns every record in the log, by the order of files and lines.
    pub(crate) fn events(&self) -> Vec<Event> {
        let files = self.files();
        let contents = files.segments().iter().map(|segment| self.volume.read(&files.name(*segment)).unwrap());
        let text = String::from_utf8(contents.collect::<Vec<_>>().concat()).unwrap();
        text.lines().map(|line| Event::parse(line).unwrap()).collect()
    }

    /// Returns the numbers of the records of requests.
    pub(crate) fn numbers(&self) -> Vec<u64> {
        self.events().iter().filter(|event| event.name == "Decrypt").map(number).collect()
    }

    pub(crate) fn names(&self) -> Vec<String> {
        self.events().into_iter().map(|event| event.name).collect()
    }

    pub(crate) fn verify(&self) -> Report {
        self.verify_with(&[], &[])
    }

    pub(crate) fn verify_with(&self, heads: &[Head], checkpoints: &[SignedCheckpoint]) -> Report {
        let verifier = Keys::of(self.log.region());
        let evidence = Evidence {
            start: Start::Origin,
            heads,
            checkpoints,
            breaks: &[],
            ended_by: None,
            archived: &[],
            verifier: &verifier,
        };
        verify(&self.files(), &evidence).unwrap()
    }

    /// Returns a log with this number of records, half of them on the second day, closed normally.
    pub(crate) fn written(region_name: &str, records: u64) -> Self {
        let node = Self::of(region_name, MemoryVolume::new());
        let log = node.open();
        for number in 0..records {
            let time = DAY_ONE + DAY * (2 * number / records.max(1)) + number;
            node.clock.store(time, Ordering::SeqCst);
            append(&log, decrypt_in(node.log.region(), number, time, None));
        }
        drop(log);
        node
    }

    /// Returns a signed checkpoint of the log as it is, countersigned by these Regions.
    pub(crate) fn checkpoint(&self, head: Head, countersigners: &[&str]) -> SignedCheckpoint {
        let checkpoint = Checkpoint {
            log: self.log.clone(),
            head,
            time: Timestamp::from_millis(DAY_ONE),
            control_log_index: head.sequence / 2,
        };
        let mut signed = checkpoint.sign(&Keys::of(self.log.region())).unwrap();
        for countersigner in countersigners.iter().map(|name| region(name)) {
            let keys = Keys::of(&countersigner);
            signed.countersign(countersigner, Timestamp::from_millis(DAY_ONE + 1), &keys).unwrap();
        }
        signed
    }
}

/// Appends a request's record and returns its head.
pub(crate) fn append(log: &AuditLog, record: Record) -> Head {
    match log.append(record, Priority::Request).unwrap() {
        Receipt::Recorded(head) => head,
        Receipt::Unrecorded => panic!("the record was not written"),
    }
}

/// Waits until periodic work of the writer has a result.
pub(crate) fn wait_until(what: &str, mut holds: impl FnMut() -> bool) {
    let end = Instant::now() + TIMEOUT;
    while !holds() {
        assert!(Instant::now() < end, "not within the deadline: {what}");
        std::thread::yield_now();
    }
}
