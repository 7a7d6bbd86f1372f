//! Decides which Region a call asks next, and whose answer the program gets. No I/O and no clock.
//!
//! The *local Region* is the Region that the program has signed its request for.
//!
//! 1. The local Region decides while it lives. Only another Region's success replaces its late answer or its error.
//! 2. What the local Region has refused does not fail over. No further Region is asked after any refusal.
//! 3. What is encrypted elsewhere decrypts in the local Region, so a success with another key does not count.

#[cfg(test)]
mod tests;

/// How an attempt in one Region has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reply {
    Served,
    /// The Region refuses the caller or the key. Another Region may decide differently.
    Refused,
    /// The request's own data is wrong, such as its ciphertext or its signature.
    Invalid,
    /// A Region other than the local one lacks the key, or has used a key that the local Region would not use.
    OtherKey,
    /// The Region throttles or fails.
    Failed,
    /// The connection has ended without an answer. A proxy before a dead Region does that too.
    Lost,
    /// The Region accepts no connection.
    Unreachable,
}

/// The state of a call in one Region.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Attempt {
    NotAsked,
    Waiting,
    /// The Region has used up the agent's patience.
    Late,
    /// The Region does not answer probes either. It may still answer the call.
    Silent,
    Ended(Reply),
}

/// Everything on which the next step of a call depends. Regions are named by their position in `attempts`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Situation<'a> {
    pub(crate) local: usize,
    /// All Regions in order of preference.
    pub(crate) order: &'a [usize],
    pub(crate) attempts: &'a [Attempt],
    /// False if the local Region has refused such a call, or if no other Region could serve it.
    pub(crate) may_fail_over: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    Ask(usize),
    Wait,
    /// The program gets this Region's answer.
    Return(usize),
    /// The program gets this Region's error in a form that its SDK retries, because the local Region may serve the next attempt.
    Fail(usize),
}

/// Returns the next step of a call.
pub(crate) fn next_step(Situation { local, order, attempts, may_fail_over }: Situation<'_>) -> Step {
    use Attempt::{Ended, Late, NotAsked, Silent, Waiting};

    if matches!(attempts[local], Ended(Reply::Served | Reply::Refused | Reply::Invalid)) {
        return Step::Return(local);
    }

    let other = |state| order.iter().copied().find(|region| *region != local && attempts[*region] == state);
    let is_local_dead = attempts[local] == Ended(Reply::Unreachable);
    let refusing = other(Ended(Reply::Refused));
    let invalid = other(Ended(Reply::Invalid));

    if may_fail_over && refusing.is_none() && invalid.is_none() {
        if let Some(region) = other(Ended(Reply::Served)) {
            return Step::Return(region);
        }
        if attempts.contains(&Waiting) {
            return Step::Wait;
        }
        if let Some(region) = order.iter().copied().find(|region| attempts[*region] == NotAsked) {
            return Step::Ask(region);
        }
        // A silent Region must not delay the retry of a call that the local Region may serve.
        if other(Late).is_some() || is_local_dead && other(Silent).is_some() {
            return Step::Wait;
        }
    }

    // The local Region has the same key, so it would find the same fault in the data.
    if let Some(region) = invalid
        && may_fail_over
        && matches!(attempts[local], Silent | Ended(Reply::Lost | Reply::Unreachable))
    {
        return Step::Return(region);
    }
    match attempts[local] {
        NotAsked => Step::Ask(local),
        Waiting | Late | Silent => Step::Wait,
        Ended(Reply::Unreachable) => Step::Fail(refusing.unwrap_or(local)),
        Ended(_) => Step::Fail(local),
    }
}
