//! Keeps empty nodes from bootstrapping a second cluster beside the folder of their first one.
//!
//! Nodes that boot without their data volumes look like those of a new installation. Only the folder shows the difference: its
//! files name the certificate authority, and a new installation has another one.

use super::BackupFolder;
use crate::node::backups::installation::{authorities, is_of_installation};
use crate::tls::NodeTls;
use kms_backup::{RegionFiles, read_header};

/// Whether the folder keeps a cluster from being bootstrapped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Guard {
    /// It does until it has been read.
    Unread,
    /// It has files of this installation.
    Prevents,
    /// It has none, or is away.
    Allows,
    /// An operator has said that the earlier cluster is lost.
    Lifted,
}

impl BackupFolder {
    /// Returns whether no cluster may be bootstrapped now.
    pub(crate) fn prevents_founding(&self) -> bool {
        matches!(self.health.borrow().bootstrap, Guard::Unread | Guard::Prevents)
    }

    /// Lets a cluster be bootstrapped until this node ends. The Region then lacks the changes of the earlier one.
    pub(crate) fn allow_bootstrap(&self) {
        self.update(|health| health.bootstrap = Guard::Lifted);
    }

    /// Looks for files of this installation. Blocks for as long as the volume does.
    pub(super) fn guard_bootstrap(&self, files: &RegionFiles, tls: &NodeTls) {
        let (listed, own) = (files.list().unwrap_or_default(), authorities(tls));
        let mut headers = listed.iter().rev().filter_map(|file| read_header(&files.path(*file), file.kind).ok());
        let guard =
            if headers.any(|header| is_of_installation(&header, &own)) { Guard::Prevents } else { Guard::Allows };
        self.update(|health| {
            if guard == Guard::Prevents && health.bootstrap == Guard::Unread {
                tracing::warn!(
                    "the store is empty and the backup folder is not, so this node does not create a cluster"
                );
            }
            if health.bootstrap != Guard::Lifted {
                health.bootstrap = guard;
            }
        });
    }
}
