//! Combines the copies that running Regions report, without trusting any one of them.

use super::{CheckpointCopy, Journal};
use kms_types::ClusterId;

impl CheckpointCopy {
    /// Combines the copies of several Regions. Checkpoints are signed, so those of every copy count. Keys, breaks and the
    /// range of the journal are not signed, so they need more than half of the copies. A Region with an empty disk has no
    /// keys, and no vote.
    pub fn of_majority(cluster_id: ClusterId, copies: &[Self]) -> Self {
        let copies: Vec<&Self> = copies.iter().filter(|copy| !copy.keys.is_empty()).collect();
        let is_agreed = |has: &dyn Fn(&Self) -> bool| copies.iter().filter(|copy| has(copy)).count() > copies.len() / 2;
        let mut agreed = Self::new(cluster_id);
        for copy in &copies {
            add_new(&mut agreed.keys, copy.keys.iter().filter(|key| is_agreed(&|other| other.keys.contains(key))));
            add_new(&mut agreed.checkpoints, &copy.checkpoints);
            for declared in &copy.breaks {
                let is_accepted = is_agreed(&|other| other.breaks.contains(declared));
                add_new(if is_accepted { &mut agreed.breaks } else { &mut agreed.disputed_breaks }, [declared]);
            }
        }
        let journals = || copies.iter().map(|copy| &copy.journal);
        let from = journals().map(|it| it.from).filter(|from| is_agreed(&|other| other.journal.from <= *from)).min();
        let to = journals().map(|it| it.to).filter(|to| is_agreed(&|other| other.journal.to >= *to)).max();
        let (from, to) = (from.unwrap_or_default(), to.unwrap_or_default());
        let changes = journals().flat_map(|it| &it.changes).filter(|(index, _)| (from..=to).contains(index));
        agreed.journal = Journal { from, to, changes: changes.cloned().collect() };
        agreed
    }
}

fn add_new<'a, T: Clone + PartialEq + 'a>(known: &mut Vec<T>, items: impl IntoIterator<Item = &'a T>) {
    for item in items {
        if !known.contains(item) {
            known.push(item.clone());
        }
    }
}
