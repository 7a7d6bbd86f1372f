//! Checks the rules for every reply of three Regions, in every order and with every delay.

use super::Attempt::{Ended, Late, NotAsked, Silent, Waiting};
use super::Reply::{Failed, Invalid, Lost, OtherKey, Refused, Served, Unreachable};
use super::*;

const HOME: usize = 0;
const REPLIES: [Reply; 7] = [Served, Refused, Invalid, OtherKey, Failed, Lost, Unreachable];

/// A call, with the reply that each Region gives if the agent waits for it.
#[derive(Clone, Copy, Debug, PartialEq)]
struct Call {
    replies: [Reply; 3],
    order: [usize; 3],
    attempts: [Attempt; 3],
    may_fail_over: bool,
}

impl Call {
    fn step(&self) -> Step {
        next_step(Situation {
            local: HOME,
            order: &self.order,
            attempts: &self.attempts,
            may_fail_over: self.may_fail_over,
        })
    }

    fn with(mut self, region: usize, attempt: Attempt) -> Self {
        self.attempts[region] = attempt;
        self
    }

    fn successors(self) -> Vec<Self> {
        match self.step() {
            Step::Ask(region) => vec![self.with(region, Waiting)],
            Step::Wait => {
                // The local Region may refuse a concurrent call of the same kind.
                let mut next = vec![Self { may_fail_over: false, ..self }];
                for region in (0..3).filter(|region| is_pending(self.attempts[*region])) {
                    next.extend([Late, Silent, Ended(self.replies[region])].map(|attempt| self.with(region, attempt)));
                }
                next
            }
            Step::Return(_) | Step::Fail(_) => Vec::new(),
        }
    }
}

fn is_pending(attempt: Attempt) -> bool {
    matches!(attempt, Waiting | Late | Silent)
}

/// Returns every state that a call can reach.
fn reachable() -> Vec<Call> {
    let mut all = Vec::new();
    for number in 0..7 * 7 * 7 {
        let replies = [number % 7, number / 7 % 7, number / 49].map(|digit| REPLIES[digit]);
        if replies[HOME] == OtherKey {
            continue;
        }
        for order in [[0, 1, 2], [1, 0, 2], [1, 2, 0]] {
            let mut open = Vec::from([true, false].map(|may_fail_over| Call {
                replies,
                order,
                attempts: [NotAsked; 3],
                may_fail_over,
            }));
            let mut seen = Vec::new();
            while let Some(call) = open.pop() {
                if !seen.contains(&call) {
                    seen.push(call);
                    open.extend(call.successors());
                }
            }
            all.extend(seen);
        }
    }
    all
}

/// Checks that `holds` for every state to which a rule `applies`, and that there is such a state.
fn check(applies: impl Fn(&Call) -> bool, holds: impl Fn(&Call, Step) -> bool) {
    static REACHABLE: std::sync::LazyLock<Vec<Call>> = std::sync::LazyLock::new(reachable);

    let calls: Vec<&Call> = REACHABLE.iter().filter(|call| applies(call)).collect();
    assert!(!calls.is_empty());
    for call in calls {
        assert!(holds(call, call.step()), "{call:?} leads to {:?}", call.step());
    }
}

fn does_not_fail(call: &Call, step: Step) -> bool {
    match step {
        Step::Ask(_) | Step::Wait => true,
        Step::Return(region) => call.attempts[region] == Ended(Served),
        Step::Fail(_) => false,
    }
}

#[test]
fn a_call_that_the_local_region_would_serve_succeeds() {
    // Data that is valid in the local Region is valid wherever the same key is. A wrong report of it waits while the
    // local Region answers probes.
    check(|call| call.replies[HOME] == Served && !call.replies.contains(&Invalid), does_not_fail);
    check(|call| call.replies[HOME] == Served && call.attempts[HOME] != Silent, does_not_fail);
}

#[test]
fn only_a_success_replaces_an_error_of_the_local_region() {
    check(
        |call| call.attempts[HOME] == Ended(Failed),
        |call, step| step == Step::Fail(HOME) || does_not_fail(call, step),
    );
}

#[test]
fn a_wrong_ciphertext_keeps_its_error_if_the_local_region_gives_no_answer() {
    let is_unanswered = |call: &Call| matches!(call.attempts[HOME], Silent | Ended(Lost | Unreachable));
    check(
        |call| call.may_fail_over && is_unanswered(call) && call.attempts[1] == Ended(Invalid),
        |_, step| step == Step::Return(1),
    );
}

#[test]
fn the_refusal_of_another_region_is_never_final() {
    check(|call| call.replies[1] == Refused, |_, step| step != Step::Return(1));
}

#[test]
fn no_other_region_is_asked_or_serves_after_a_refusal() {
    check(
        |call| !call.may_fail_over || call.attempts.contains(&Ended(Refused)),
        |call, step| match step {
            Step::Ask(region) => region == HOME,
            Step::Return(region) => region == HOME || call.replies[region] != Served,
            Step::Wait | Step::Fail(_) => true,
        },
    );
}

#[test]
fn an_answer_with_another_key_never_reaches_the_program() {
    check(|call| call.replies[1] == OtherKey, |_, step| !matches!(step, Step::Return(1) | Step::Fail(1)));
}

#[test]
fn a_call_survives_a_dead_local_region_if_one_region_serves_and_none_refuses() {
    let is_refusal = |reply: &Reply| matches!(reply, Refused | Invalid);
    let can_survive = |call: &Call| call.replies.contains(&Served) && !call.replies.iter().any(is_refusal);
    check(|call| call.may_fail_over && call.replies[HOME] == Unreachable && can_survive(call), does_not_fail);
}

#[test]
fn each_region_is_asked_once_and_every_wait_has_a_pending_attempt() {
    check(
        |_| true,
        |call, step| match step {
            Step::Ask(region) => call.attempts[region] == NotAsked,
            Step::Wait => call.attempts.into_iter().any(is_pending),
            Step::Return(region) | Step::Fail(region) => matches!(call.attempts[region], Ended(_)),
        },
    );
}
