//! `meridian backup keygen`.

use crate::output;
use anyhow::Context as _;
use kms_crypto::BackupIdentity;
use kms_files::files;
use kms_node::node::system::SystemEntropy;
use std::path::Path;

/// File of the private key.
const IDENTITY: &str = "identity.key";
/// File of the public key.
const RECIPIENT: &str = "recipient.pub";

/// Writes the files of a new key pair. Never overwrites a private key.
pub(super) fn run(directory: &Path) -> anyhow::Result<()> {
    files::create_private_directory(directory).with_context(|| format!("cannot create {}", directory.display()))?;
    let identity = BackupIdentity::generate(&SystemEntropy)?;
    let recipient = identity.recipient();
    let (private, public) = (directory.join(IDENTITY), directory.join(RECIPIENT));
    files::create_private(&private, identity.expose_for_file().as_bytes())
        .with_context(|| format!("cannot write {}", private.display()))?;
    files::replace(&public, format!("{}\n", recipient.to_text()).as_bytes(), 0o644)
        .with_context(|| format!("cannot write {}", public.display()))?;
    output::line(format_args!(
        "Private key  {}  opens every backup: keep it offline, and more than one copy\n\
         Public key   {}  for the machines that make backups\n\
         Fingerprint  {}",
        private.display(),
        public.display(),
        hex::encode(recipient.fingerprint())
    ));
    Ok(())
}
