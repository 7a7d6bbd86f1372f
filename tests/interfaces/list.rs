//! Compares an interface with its committed list. The tests of two crates include this file.
//!
//! Nothing writes the lists, so a line can only leave one by a person's edit.

use std::collections::BTreeSet;

/// Returns the items of a list: its lines, without comments.
pub(crate) fn items(list: &str) -> BTreeSet<&str> {
    list.lines().filter(|line| !line.is_empty() && !line.starts_with('#')).collect()
}

/// Fails unless the product has exactly the items that `file` in tests/interfaces lists.
pub(crate) fn compare(file: &str, listed: &BTreeSet<&str>, present: &BTreeSet<String>) {
    let present: BTreeSet<&str> = present.iter().map(String::as_str).collect();
    let gone = Vec::from_iter(listed.difference(&present).copied()).join("\n");
    let new = Vec::from_iter(present.difference(listed).copied()).join("\n");

    assert!(
        gone.is_empty(),
        "A stable interface is broken (docs/compatibility.md). Give the product these items again, or name their \
         successors in CHANGELOG.md and remove them from tests/interfaces/{file}:\n{gone}\n"
    );
    assert!(new.is_empty(), "These items are new, and will be stable. Add them to tests/interfaces/{file}:\n{new}\n");
}
