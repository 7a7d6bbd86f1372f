//! The files of the key pair for backups.

use anyhow::Context as _;
use kms_crypto::{BackupIdentity, BackupRecipient};
use kms_files::files;
use kms_node::node::system::SystemEntropy;
use std::path::Path;

/// File of the private key.
pub const IDENTITY: &str = "identity.key";
/// File of the public key.
pub const RECIPIENT: &str = "recipient.pub";

/// Writes the files of a new key pair, and returns the public key. Never overwrites a private key.
///
/// # Errors
/// Fails when a file cannot be written.
pub fn write(directory: &Path) -> anyhow::Result<BackupRecipient> {
    files::create_private_directory(directory).with_context(|| format!("cannot create {}", directory.display()))?;
    let identity = BackupIdentity::generate(&SystemEntropy)?;
    let recipient = identity.recipient();

    let private = directory.join(IDENTITY);
    files::create_private(&private, identity.expose_for_file().as_bytes())
        .with_context(|| format!("cannot write {}", private.display()))?;
    let public = directory.join(RECIPIENT);
    files::replace(&public, format!("{}\n", recipient.to_text()).as_bytes(), 0o644)
        .with_context(|| format!("cannot write {}", public.display()))?;
    Ok(recipient)
}
