//! The file with the public key of a recipient of backups.

use super::{ConfigError, Problem};
use kms_crypto::BackupRecipient;
use kms_files::text_file;
use std::path::Path;

/// Reads a file that `meridian backup keygen` has written.
///
/// # Errors
/// Fails when the file cannot be read, or has no public key.
pub fn read_recipient(path: &Path) -> Result<BackupRecipient, ConfigError> {
    let wrong = |reason: String| ConfigError::one(path, Problem::new("recipient", reason));
    let text = text_file::read(path).map_err(|fault| wrong(fault.to_string()))?;
    BackupRecipient::parse(&text)
        .map_err(|error| wrong(format!("{error}; use recipient.pub of `meridian backup keygen`")))
}
