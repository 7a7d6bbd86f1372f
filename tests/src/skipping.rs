//! Tests that cannot run on this machine. `tests/harness/checks.py` has the same rule for the client scripts.

use std::io::Write as _;

/// With this environment variable a skipped test fails. `.ci/run` sets it.
const NO_SKIPS: &str = "MERIDIAN_NO_SKIPS";

/// Reports that the current test, or a part of it, is skipped.
///
/// # Panics
/// Panics if `MERIDIAN_NO_SKIPS` is set.
pub fn skip(reason: &str) {
    let line = format!("SKIPPED {}: {reason}", std::thread::current().name().unwrap_or("a test"));
    assert!(std::env::var_os(NO_SKIPS).is_none(), "{line} ({NO_SKIPS} makes this a failure)");
    // The test runner hides what `eprintln!` prints in a test that passes.
    writeln!(std::io::stderr(), "{line}").expect("standard error is open");
}
