//! The backup folders of a development cluster, and the key pair of their recipient.
//!
//! They are beside the Regions' directories, so that they outlive a lost disk and a replaced node.

use kms_crypto::BackupIdentity;
use kms_files::files;
use kms_node::node::system::SystemEntropy;
use kms_types::RegionName;
use std::path::{Path, PathBuf};

const DIRECTORY: &str = "backups";

/// Returns the backup folder of a Region. `root` is the directory of the cluster.
pub fn folder(root: &Path, region: &RegionName) -> PathBuf {
    root.join(DIRECTORY).join(region.as_str())
}

/// Returns the file with the recipient's private key.
pub fn identity(root: &Path) -> PathBuf {
    root.join(DIRECTORY).join("identity.key")
}

/// Creates the folder of a Region, and the key pair if there is none. Returns the values of `backup.directory` and
/// `backup.recipient`.
pub(crate) fn prepare(root: &Path, region: &RegionName) -> anyhow::Result<[String; 2]> {
    files::create_private_directory(&folder(root, region))?;
    let recipient = root.join(DIRECTORY).join("recipient.pub");
    // The private key is written first, so one without a public key was never used.
    if !recipient.exists() {
        let generated = BackupIdentity::generate(&SystemEntropy)?;
        files::replace(&identity(root), generated.expose_for_file().as_bytes(), 0o600)?;
        files::replace(&recipient, format!("{}\n", generated.recipient().to_text()).as_bytes(), 0o644)?;
    }
    Ok([region.as_str(), "recipient.pub"].map(|name| format!("../{DIRECTORY}/{name}")))
}
