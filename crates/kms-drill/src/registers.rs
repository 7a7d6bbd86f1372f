//! Shared changes whose result is checked later. Each caller overwrites one property with ascending numbers.

use std::collections::BTreeSet;

/// What a caller knows about its property.
#[derive(Clone, Debug, Default)]
pub(crate) struct Register {
    acknowledged: BTreeSet<u64>,
    /// Changes without an answer. Each of them may take effect at any time, or never.
    unknown: BTreeSet<u64>,
}

impl Register {
    /// Records the end of a change.
    pub(crate) fn ended(&mut self, number: u64, is_acknowledged: bool) {
        let known = if is_acknowledged { &mut self.acknowledged } else { &mut self.unknown };
        known.insert(number);
    }

    /// Returns the number of acknowledged changes.
    pub(crate) fn acknowledged(&self) -> u64 {
        u64::try_from(self.acknowledged.len()).unwrap_or(u64::MAX)
    }

    /// Returns how many acknowledged changes are missing if a Region has this number, or none.
    pub(crate) fn lost(&self, found: Option<u64>) -> u64 {
        let missing = match found {
            Some(found) if self.unknown.contains(&found) => 0,
            Some(found) => self.acknowledged.range(found.saturating_add(1)..).count(),
            None => self.acknowledged.len(),
        };
        u64::try_from(missing).unwrap_or(u64::MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_acknowledged_change_is_lost_and_one_without_an_answer_is_not() {
        let mut register = Register::default();
        assert_eq!(register.lost(None), 0);
        for (number, is_acknowledged) in [(1, true), (2, true), (3, false), (4, true), (5, false)] {
            register.ended(number, is_acknowledged);
        }
        assert_eq!(register.acknowledged(), 3);
        assert_eq!(register.lost(Some(4)), 0);
        assert_eq!(register.lost(Some(5)), 0, "it took effect without an answer");
        assert_eq!(register.lost(Some(3)), 0, "it took effect late");
        assert_eq!(register.lost(Some(2)), 1);
        assert_eq!(register.lost(None), 3);
    }
}
