//! An audit log in memory, for the targets that read and write one.

use kms_audit::{
    ApiCall, AuditLog, Elements, Evidence, Identity, LogFiles, LogName, Member, MemoryVolume, Operation, Outcome,
    Priority, Report, RequestOrigin, Signature, Signer, SignerError, Start, UserIdentity, Uuid, Verifier,
    WriterOptions, WriterPorts, verify,
};
use kms_types::{AccountId, ClusterId, EncryptionContext, RegionName, Timestamp};
use std::sync::Arc;

/// The file of the day of the stored logs.
pub(crate) const DAY_FILE: &str = "audit-eu-west-1-2026-11-22.jsonl";
/// The start of that day.
pub(crate) const DAY_START: Timestamp = Timestamp::from_millis(1_795_305_600_000);

/// No target writes or reads a valid signature.
#[derive(Debug)]
struct NoKeys;

impl Signer for NoKeys {
    fn sign(&self, _: &[u8]) -> Result<Signature, SignerError> {
        Err(SignerError)
    }
}

impl Verifier for NoKeys {
    fn verify(&self, _: &RegionName, _: &[u8], _: &Signature) -> bool {
        false
    }
}

fn name() -> LogName {
    LogName::new(ClusterId::parse("dev-1").unwrap(), RegionName::parse("eu-west-1").unwrap())
}

pub(crate) fn account() -> AccountId {
    AccountId::parse("111122223333").unwrap()
}

pub(crate) fn files(volume: &MemoryVolume) -> LogFiles {
    LogFiles::of(Arc::new(volume.clone()), name()).unwrap()
}

pub(crate) fn verified(files: &LogFiles) -> std::io::Result<Report> {
    let (heads, checkpoints, breaks, archived) = (&[], &[], &[], &[]);
    let start = Start::Origin;
    verify(files, &Evidence { start, heads, checkpoints, breaks, ended_by: None, archived, verifier: &NoKeys })
}

pub(crate) fn open(volume: &MemoryVolume) -> AuditLog {
    let ports = WriterPorts {
        volume: Arc::new(volume.clone()),
        clock: Arc::new(|| DAY_START),
        event_ids: Arc::new(Uuid::nil),
        signer: Arc::new(NoKeys),
    };
    AuditLog::open(ports, name(), &WriterOptions { reserve_bytes: 0, ..WriterOptions::default() }).unwrap()
}

/// Records a refused request that has `text` wherever a caller chooses the text.
pub(crate) fn record(log: &AuditLog, time: Timestamp, text: &str) {
    let context: EncryptionContext = [(text.to_owned(), text.to_owned())].into_iter().collect();
    let parameters = Elements::new().text(Member::KEY_ID, text).context(Member::ENCRYPTION_CONTEXT, &context);
    let user = UserIdentity { arn: text, principal_id: text, account: account(), access_key_id: None, user_name: text };
    let call = ApiCall {
        event_id: Uuid::nil(),
        request_id: Uuid::nil(),
        time,
        operation: Operation::kms("Decrypt"),
        identity: Identity::User(user),
        origin: RequestOrigin { address: "192.0.2.7", user_agent: text, tls: None },
        outcome: Outcome::Failure { code: "NotFoundException", message: text },
        parameters: &parameters,
        response: &Elements::new(),
        additional: &Elements::new(),
        resources: &[],
        recipient: Some(account()),
        decision: None,
        control_log_index: None,
    };
    log.append(call.record(name().region()), Priority::Request).unwrap();
}
