//! `meridian backup keygen`.

use crate::output;
use kms_setup::backup_keys::{self, IDENTITY, RECIPIENT};
use std::path::Path;

/// Creates a key pair, and prints where it is.
pub(super) fn run(directory: &Path) -> anyhow::Result<()> {
    let recipient = backup_keys::write(directory)?;
    output::line(format_args!(
        "Private key  {}  opens every backup: keep it offline, and more than one copy\n\
         Public key   {}  for the machines that make backups\n\
         Fingerprint  {}",
        directory.join(IDENTITY).display(),
        directory.join(RECIPIENT).display(),
        hex::encode(recipient.fingerprint())
    ));
    Ok(())
}
