//! Declared breaks of audit logs.

use super::{Log, a, at, b};
use kms_core::LogPosition;
use kms_core::control::{
    AUDIT_BREAKS_MAX, AuditBreakReason, AuditCheckpoint, AuditHead, AuditSignature, ControlBody, ControlCommand,
    ControlOutcome, ControlState, DeclareAuditBreak, ProposalId, Refusal,
};

const REFUSED: ControlOutcome = ControlOutcome::Refused(Refusal::Malformed);

/// Applies commands of Region `a()`, each at an index that the test chooses.
struct Commands(ControlState);

impl Commands {
    fn new() -> Self {
        Self(Log::with_key(false).state)
    }

    fn apply(&mut self, index: u64, body: ControlBody) -> ControlOutcome {
        let proposal_id = ProposalId(u128::from(1_000_000 + index).to_be_bytes());
        let command = ControlCommand { proposal_id, region: a(), at: at(index), body };
        self.0.apply(LogPosition { term: 1, index }, &command).outcome
    }

    fn sign(&mut self, index: u64, head: AuditHead, control_log_index: u64) -> ControlOutcome {
        let signature = AuditSignature { at: at(1), key: [1; 32], bytes: vec![2; 64] };
        let AuditHead { sequence, hash } = head;
        let body =
            AuditCheckpoint { sequence, hash, control_log_index, signature, countersignatures: Default::default() };
        self.apply(index, ControlBody::SignCheckpoint(body))
    }

    fn declare(&mut self, index: u64, lost: AuditHead, present: AuditHead) -> ControlOutcome {
        let body = DeclareAuditBreak { lost, present, reason: AuditBreakReason::NewDirectory };
        self.apply(index, ControlBody::DeclareAuditBreak(body))
    }
}

const fn head(sequence: u64, hash: u8) -> AuditHead {
    AuditHead { sequence, hash: [hash; 32] }
}

#[test]
fn a_new_log_can_be_signed_only_after_the_loss_of_the_former_one_is_declared() {
    let mut log = Commands::new();
    assert_eq!(log.sign(20, head(90, 9), 19), ControlOutcome::Done);
    assert_eq!(log.sign(21, head(4, 4), 20), REFUSED);
    assert_eq!(log.declare(22, head(90, 9), head(4, 4)), ControlOutcome::Done);
    assert_eq!(log.0.checkpoints(&a()), []);
    let declared = log.0.audit_breaks(&a()).next().unwrap().clone();
    assert_eq!((declared.index, declared.lost(), declared.present), (22, Some(head(90, 9)), head(4, 4)));
    assert_eq!(log.sign(23, head(5, 5), 22), ControlOutcome::Done);
    assert_eq!(log.0.audit_breaks(&b()).count(), 0);

    let mut copy = ControlState::default();
    log.0.rows().for_each(|row| copy.absorb(&row));
    assert_eq!(copy, log.0);
}

#[test]
fn a_checkpoint_of_the_former_log_that_arrives_late_is_refused() {
    let mut log = Commands::new();
    log.sign(20, head(90, 9), 19);
    log.declare(22, head(90, 9), head(4, 4));
    assert_eq!(log.sign(23, head(91, 9), 20), REFUSED, "its index is from before the break");
    for other in [head(3, 3), head(4, 5)] {
        assert_eq!(log.sign(24, other, 22), REFUSED, "the new log has another record at this position");
    }
    assert_eq!(log.sign(25, head(4, 4), 22), ControlOutcome::Done);
}

#[test]
fn a_break_names_the_newest_checkpoint_and_counts_once() {
    let mut log = Commands::new();
    assert_eq!(log.declare(20, head(90, 9), head(4, 4)), REFUSED, "there is no checkpoint yet");
    log.sign(21, head(90, 9), 19);
    log.sign(22, head(95, 9), 19);
    assert_eq!(log.declare(23, head(90, 9), head(4, 4)), REFUSED, "a newer checkpoint is lost as well");
    assert_eq!(log.declare(24, head(95, 9), head(95, 9)), REFUSED, "the record is not lost");
    assert_eq!(log.declare(25, head(95, 9), head(4, 4)), ControlOutcome::Done);
    assert_eq!(log.declare(26, head(95, 9), head(4, 4)), ControlOutcome::Done);
    assert_eq!(log.0.audit_breaks(&a()).count(), 1);
}

#[test]
fn breaks_are_limited_and_never_removed() {
    let mut log = Commands::new();
    let most = u64::try_from(AUDIT_BREAKS_MAX).unwrap();
    for number in 0..=most {
        let index = 100 + 10 * number;
        assert_eq!(log.sign(index, head(50, 1), index), ControlOutcome::Done);
        let outcome = log.declare(index + 1, head(50, 1), head(2, 2));
        assert_eq!(outcome == ControlOutcome::Done, number < most, "{number}");
    }
    assert_eq!(log.0.audit_breaks(&a()).next().unwrap().index, 101);
    assert_eq!(log.0.checkpoints(&a()).len(), 1);
}
