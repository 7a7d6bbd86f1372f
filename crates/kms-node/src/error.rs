//! Why a node does not start or has ended, in kinds that tell its supervisor whether a restart can help.

use crate::config::{ConfigError, RootKeyError};
use kms_audit::OpenError;
use kms_control::ControlError;
use kms_proto::FormatError;
use kms_store::StoreError;
use kms_tls::TlsError;
use kms_types::with_causes;
use std::io::ErrorKind;

/// The kind of a [`NodeError`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FaultKind {
    /// `node.toml` or a file that it names is wrong. A restart does not help.
    Configuration,
    /// Stored data is damaged or unreadable, or belongs to another node or version. A restart does not help.
    Damaged,
    /// Something that the node needs is taken, such as its address. A later start may succeed.
    Unavailable,
    /// A task or thread of the node has died.
    Internal,
    /// Any other cause. A restart shows whether it lasts.
    Other,
}

impl FaultKind {
    /// Returns the kind that this error determines by itself, without its sources.
    pub fn of_cause(cause: &(dyn std::error::Error + 'static)) -> Option<Self> {
        if let Some(error) = cause.downcast_ref::<NodeError>() {
            return Some(error.kind());
        }
        if cause.is::<ConfigError>() || cause.is::<TlsError>() {
            return Some(Self::Configuration);
        }
        if let Some(RootKeyError::Token { is_permanent, .. }) = cause.downcast_ref() {
            return Some(if *is_permanent { Self::Configuration } else { Self::Unavailable });
        }
        is_permanent(cause).then_some(Self::Damaged)
    }
}

/// Why a node does not start or has ended. The message includes the causes.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub struct NodeError {
    kind: FaultKind,
    message: String,
}

impl NodeError {
    /// Returns the kind of the error.
    pub const fn kind(&self) -> FaultKind {
        self.kind
    }

    pub(crate) fn new(kind: FaultKind, message: impl Into<String>) -> Self {
        Self { kind, message: message.into() }
    }

    pub(crate) fn configuration(message: impl Into<String>) -> Self {
        Self::new(FaultKind::Configuration, message)
    }

    pub(crate) fn damaged(message: impl Into<String>) -> Self {
        Self::new(FaultKind::Damaged, message)
    }

    /// Sums up an error of the node's parts. The outermost cause of a known kind decides.
    pub(crate) fn of(error: anyhow::Error) -> Self {
        let kind = error.chain().find_map(FaultKind::of_cause).unwrap_or(FaultKind::Other);
        Self::new(kind, with_causes(error.as_ref()))
    }
}

/// Returns whether a node that does not start for this cause would fail again after every restart, until an operator
/// corrects a file, restores a backup or installs another version. The systemd unit does not restart it then.
fn is_permanent(cause: &(dyn std::error::Error + 'static)) -> bool {
    if let Some(error) = cause.downcast_ref::<ControlError>() {
        return match error {
            ControlError::Configuration(_)
            | ControlError::ForeignStore { .. }
            | ControlError::NoLongerMember { .. }
            | ControlError::UnknownCommand { .. }
            | ControlError::UnknownRow { .. }
            | ControlError::DamagedLog { .. }
            | ControlError::DamagedSnapshot(_)
            | ControlError::Invariant { .. } => true,
            ControlError::NothingToAccept | ControlError::Storage(_) | ControlError::Raft(_) => false,
        };
    }
    if let Some(error) = cause.downcast_ref::<StoreError>() {
        return match error {
            StoreError::UnknownFormat { .. } | StoreError::Corrupt { .. } => true,
            StoreError::Io { source, .. } => {
                matches!(source.kind(), ErrorKind::PermissionDenied | ErrorKind::ReadOnlyFilesystem)
            }
            _ => false,
        };
    }
    matches!(cause.downcast_ref::<RootKeyError>(), Some(RootKeyError::File { .. }))
        || matches!(cause.downcast_ref::<OpenError>(), Some(OpenError::Damaged(_)))
        || cause.is::<FormatError>()
}
