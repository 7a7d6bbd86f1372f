//! The lines that the commands about a key in several Regions share.

use crate::exit::Failure;
use crate::output;
use kms_client::keys::Silent;
use kms_client::keys::who_can::Access;

/// Prints an indented value with its label. The value is never shortened, and cannot control the terminal.
pub(super) fn detail(label: &str, value: &str) {
    output::line(format_args!("  {label:<14} {}", value.replace(char::is_control, "\u{fffd}")));
}

/// Prints who gains and who loses access by a change.
pub(super) fn changed_access(gains: &[Access], losses: &[Access]) {
    for (label, entries) in [("Gains access", gains), ("Loses access", losses)] {
        for entry in entries {
            detail(label, &format!("{}: {}", entry.principal, output::list(&entry.operations, ", ")));
            entry.conditions.iter().for_each(|condition| detail("  if", condition));
        }
    }
}

/// Returns a key's ID with its aliases.
pub(super) fn key_name<'a>(key_id: &str, aliases: impl IntoIterator<Item = &'a String>) -> String {
    let aliases: Vec<&str> = aliases.into_iter().map(String::as_str).collect();
    if aliases.is_empty() { key_id.to_owned() } else { format!("{key_id} ({})", output::list(&aliases, ", ")) }
}

/// Fails with the exit code for an unavailable cluster if a Region was not read.
pub(super) fn require_all(silent: &Silent) -> anyhow::Result<()> {
    if silent.is_empty() {
        return Ok(());
    }

    let regions = Vec::from_iter(silent.keys().cloned()).join(", ");
    let reasons = Vec::from_iter(silent.values().cloned()).join("; ");
    Err(Failure::unavailable(format!("the result is incomplete without {regions} ({reasons})")).into())
}
