//! Judges whether a history of concurrent operations is linearisable: whether there is an order of the operations that
//! explains every answer, and in which each operation takes effect between its call and its answer.
//!
//! The search tries the orders one after the other (Wing and Gong: Testing and verifying concurrent objects, 1993) and
//! remembers what it has tried. An operation without an answer may take effect at any time after its call, or never.

use std::collections::HashSet;
use std::fmt::Debug;
use std::hash::Hash;

/// Most steps of a search. A linearisable history needs little more than one for each operation.
const STEPS_MAX: usize = 2_000_000;

/// An object on which clients operate.
pub trait Object: Clone + Eq + Hash {
    /// An operation, with its answer if there was one.
    type Action: PartialEq + Debug;

    /// Returns the object after an operation, or `None` if the object would have given another answer.
    fn after(&self, action: &Self::Action) -> Option<Self>;
}

/// One operation as its client saw it.
#[derive(Clone, Debug)]
pub struct Operation<A, T> {
    /// What the client did, and the answer.
    pub action: A,
    /// When the request was sent.
    pub called: T,
    /// When the answer arrived; `None` if the outcome is unknown.
    pub answered: Option<T>,
}

/// A part of an order: the operations that have taken effect, and the object after them.
#[derive(Clone, PartialEq, Eq, Hash)]
struct Part<O> {
    /// All answered operations before this one have taken effect.
    first: usize,
    /// Later ones that have, too.
    ahead: Vec<usize>,
    /// Unanswered operations that have.
    open: Vec<usize>,
    object: O,
}

/// Judges the history of one object.
///
/// # Errors
/// The operation that no order explains, or a history that is too long to judge.
pub fn linearise<O: Object, T: Ord + Copy + Debug>(
    start: O,
    history: &[Operation<O::Action, T>],
) -> Result<(), String> {
    let (mut answered, mut open): (Vec<_>, Vec<_>) = history.iter().partition(|done| done.answered.is_some());
    answered.sort_by_key(|done| done.called);
    open.sort_by_key(|done| done.called);
    let mut stack = vec![Part { first: 0, ahead: Vec::new(), open: Vec::new(), object: start }];
    let mut tried = HashSet::new();
    let mut furthest = 0;
    while let Some(part) = stack.pop() {
        if part.first == answered.len() {
            return Ok(());
        }
        if tried.len() == STEPS_MAX {
            return Err(format!("not judged after {STEPS_MAX} steps; {furthest} of {} are explained", answered.len()));
        }
        furthest = furthest.max(part.first);
        if tried.insert(part.clone()) {
            stack.extend(part.continued(&answered, &open));
        }
    }
    Err(format!("no order explains {:?}, the answers before it and those at the same time", answered[furthest]))
}

impl<O: Object> Part<O> {
    /// Returns every way to continue the order by one operation; the most promising one last.
    fn continued<T: Ord + Copy>(
        &self,
        answered: &[&Operation<O::Action, T>],
        open: &[&Operation<O::Action, T>],
    ) -> Vec<Self> {
        let waiting = (self.first..answered.len()).filter(|place| !self.ahead.contains(place));
        // An operation that was called after another one's answer takes effect after it.
        let mut next = Vec::new();
        let mut earliest = None;
        for place in waiting {
            let Operation { called, answered, .. } = answered[place];
            if earliest.is_some_and(|earliest| *called > earliest) {
                break;
            }
            earliest = earliest.min(*answered).or(*answered);
            next.push(place);
        }
        let mut parts = Vec::new();
        for (place, operation) in open.iter().enumerate() {
            let in_time = earliest.is_none_or(|earliest| operation.called <= earliest);
            // Of equal ones, the first may take effect whenever another may.
            let is_first = !open[..place]
                .iter()
                .enumerate()
                .any(|(other, earlier)| earlier.action == operation.action && !self.open.contains(&other));
            if in_time && is_first && !self.open.contains(&place) {
                parts.extend(self.object.after(&operation.action).map(|object| {
                    let mut part = Self { object, ..self.clone() };
                    part.open.push(place);
                    part.open.sort_unstable();
                    part
                }));
            }
        }
        next.sort_by_key(|place| std::cmp::Reverse(answered[*place].answered));
        for place in next {
            parts.extend(self.object.after(&answered[place].action).map(|object| self.with(place, object)));
        }
        parts
    }

    /// Returns the order with one more answered operation.
    fn with(&self, place: usize, object: O) -> Self {
        let mut part = Self { object, ..self.clone() };
        part.ahead.push(place);
        part.ahead.sort_unstable();
        while part.ahead.first() == Some(&part.first) {
            part.ahead.remove(0);
            part.first += 1;
        }
        part
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A number that clients write and read.
    #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
    struct Number(u8);

    #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
    enum Action {
        Write(u8),
        Read(u8),
    }

    impl Object for Number {
        type Action = Action;

        fn after(&self, action: &Action) -> Option<Self> {
            match action {
                Action::Write(value) => Some(Self(*value)),
                Action::Read(value) => (*value == self.0).then_some(*self),
            }
        }
    }

    use Action::{Read, Write};

    fn judge(history: &[(Action, u32, Option<u32>)]) -> Result<(), String> {
        let operation =
            |(action, called, answered): &_| Operation { action: *action, called: *called, answered: *answered };
        linearise(Number(0), &history.iter().map(operation).collect::<Vec<_>>())
    }

    #[test]
    fn answers_must_fit_an_order() {
        judge(&[]).unwrap();
        judge(&[(Write(1), 0, Some(10)), (Read(1), 11, Some(12))]).unwrap();
        assert!(judge(&[(Write(1), 0, Some(10)), (Read(0), 11, Some(12))]).is_err(), "a stale read");
        assert!(judge(&[(Write(1), 0, Some(10)), (Read(2), 11, Some(12))]).is_err(), "a value that no client wrote");
        let lost = [(Write(1), 0, Some(10)), (Write(2), 20, Some(30)), (Read(1), 40, Some(50))];
        assert!(judge(&lost).unwrap_err().contains("Read(1)"), "a lost write");
    }

    #[test]
    fn operations_at_the_same_time_have_any_order() {
        for seen in [1, 2] {
            judge(&[(Write(1), 0, Some(10)), (Write(2), 5, Some(15)), (Read(seen), 20, Some(21))]).unwrap();
        }
        judge(&[(Write(1), 0, Some(10)), (Read(0), 1, Some(9)), (Read(1), 2, Some(8))]).unwrap();
        let back = [(Write(1), 0, Some(10)), (Read(1), 1, Some(3)), (Read(0), 4, Some(8))];
        assert!(judge(&back).is_err(), "the write has taken effect before the second read is sent");
    }

    #[test]
    fn operations_without_an_answer_take_effect_at_most_once_and_never_before_their_call() {
        let unknown = (Write(1), 5, None);
        judge(&[unknown, (Read(0), 100, Some(101)), (Read(1), 200, Some(201))]).unwrap();
        judge(&[unknown, (Read(0), 100, Some(101))]).unwrap();
        assert!(judge(&[unknown, (Read(1), 1, Some(2))]).is_err());
        let twice = [unknown, (Read(1), 10, Some(11)), (Write(2), 20, Some(21)), (Read(1), 30, Some(31))];
        assert!(judge(&twice).is_err());
        judge(&[&twice[..], &[(Write(1), 6, None)]].concat()).unwrap();
    }

    #[test]
    fn long_histories_are_judged_quickly() {
        let mut history = Vec::new();
        for round in 0..2_000_u32 {
            let value = u8::try_from(round % 200).unwrap();
            let at = round * 10;
            history.extend([
                (Write(value), at, Some(at + 12)),
                (Write(201), at + 1, None),
                (Read(value), at + 9, Some(at + 15)),
            ]);
        }
        judge(&history).unwrap();
    }
}
