//! How many Regions a cluster may lose before changes of shared properties stop, now and during a change of its members.

use serde::Serialize;

/// The voters of the control log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Voters {
    /// All of them.
    pub all: usize,
    /// Those that answer and take part in elections.
    pub living: usize,
}

/// A change of the members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Change {
    /// A node joins, and votes once it has caught up.
    Join,
    Leave {
        /// Whether it answers.
        lives: bool,
    },
    /// A voter leaves, and then a new node joins.
    Replace {
        /// Whether the voter answers.
        lives: bool,
    },
}

/// How many Regions may be lost before, during and after a change; `None` where no majority is left.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct MayLose {
    /// Before the change.
    pub before: Option<usize>,
    /// At its weakest step.
    pub during: Option<usize>,
    /// When it is complete.
    pub after: Option<usize>,
}

impl Voters {
    /// Returns how many Regions may be lost before no majority is left; `None` when none is left now.
    pub const fn may_lose(self) -> Option<usize> {
        self.living.checked_sub(self.all / 2 + 1)
    }

    /// Returns how many Regions may be lost in the course of a change.
    pub(crate) fn through(self, change: Change) -> MayLose {
        let joined = |voters: Self| Self { all: voters.all.saturating_add(1), living: voters.living.saturating_add(1) };
        let silent = |lives: bool| Self { living: self.living.saturating_sub(usize::from(lives)), ..self };
        let left = |lives: bool| Self { all: self.all.saturating_sub(1), ..silent(lives) };
        // Each step needs a majority of the voters before it and of those after it.
        let steps = match change {
            Change::Join => vec![self, joined(self)],
            Change::Leave { lives } => vec![self, left(lives)],
            Change::Replace { lives } => vec![silent(lives), left(lives), joined(left(lives))],
        };
        let during = steps.iter().map(|voters| voters.may_lose()).min().flatten();
        let after = steps.last().and_then(|voters| voters.may_lose());
        MayLose { before: self.may_lose(), during, after }
    }
}

impl MayLose {
    /// Describes a cluster whose members stay as they are.
    pub(crate) const fn unchanged(voters: Voters) -> Self {
        let now = voters.may_lose();
        Self { before: now, during: now, after: now }
    }

    /// Returns a sentence for operators.
    pub fn sentence(self) -> String {
        let number = |may_lose: Option<usize>| match may_lose {
            Some(number) => number.to_string(),
            None => "none, as no majority answers".to_owned(),
        };
        let Self { before, during, after } = self;
        format!(
            "Regions that may be lost before shared changes stop: {} now, {} during this change, {} afterwards.",
            number(before),
            number(during),
            number(after)
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn through(all: usize, living: usize, change: Change) -> [Option<usize>; 3] {
        let MayLose { before, during, after } = Voters { all, living }.through(change);
        [before, during, after]
    }

    #[test]
    fn a_majority_of_all_voters_must_be_left() {
        let may_lose = |all, living| Voters { all, living }.may_lose();
        assert_eq!([1, 2, 3, 4, 5].map(|all| may_lose(all, all)), [Some(0), Some(0), Some(1), Some(1), Some(2)]);
        assert_eq!([may_lose(3, 2), may_lose(3, 1), may_lose(2, 1)], [Some(0), None, None]);
    }

    #[test]
    fn a_change_is_as_safe_as_its_weakest_step() {
        assert_eq!(through(2, 2, Change::Join), [Some(0), Some(0), Some(1)]);
        assert_eq!(through(3, 3, Change::Join), [Some(1), Some(1), Some(1)]);
        assert_eq!(through(3, 3, Change::Leave { lives: true }), [Some(1), Some(0), Some(0)]);
        assert_eq!(through(4, 4, Change::Leave { lives: true }), [Some(1), Some(1), Some(1)]);
        assert_eq!(through(3, 2, Change::Leave { lives: false }), [Some(0), Some(0), Some(0)]);
        assert_eq!(through(3, 3, Change::Replace { lives: true }), [Some(1), Some(0), Some(1)]);
        assert_eq!(through(3, 2, Change::Replace { lives: false }), [Some(0), Some(0), Some(1)]);
        assert_eq!(through(2, 1, Change::Leave { lives: false }), [None, None, Some(0)]);
        assert_eq!(through(2, 2, Change::Replace { lives: true }), [Some(0), None, Some(0)]);
    }
}
