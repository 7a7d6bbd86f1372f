//! Exit codes: what a script can rely on.

use crate::config::{ConfigError, RootKeyError};
use crate::tls::TlsError;
use kms_audit::OpenError;
use kms_control::ControlError;
use kms_proto::FormatError;
use kms_store::StoreError;
use std::fmt;
use std::io::ErrorKind;
use std::process::ExitCode;

/// How a command failed. The numbers are part of the interface and do not change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Exit {
    /// 1: the command was refused or did not succeed.
    Failed = 1,
    /// 2: the command line is wrong.
    Usage = 2,
    /// 64: a configuration file, a file that it names, or stored data is wrong or damaged; trying again does not help.
    Configuration = 64,
    /// 69: the cluster, a Region or a majority cannot be reached; trying again later may succeed.
    Unavailable = 69,
    /// 70: a defect or a failure of this machine.
    Internal = 70,
}

impl From<Exit> for ExitCode {
    fn from(exit: Exit) -> Self {
        Self::from(match exit {
            Exit::Failed => 1,
            Exit::Usage => 2,
            Exit::Configuration => 64,
            Exit::Unavailable => 69,
            Exit::Internal => 70,
        })
    }
}

/// An error whose exit code is known. Errors without one end in [`Exit::Failed`].
#[derive(Debug)]
pub(crate) struct Failure {
    exit: Exit,
    message: String,
    /// Whether the Region runs, but one side does not accept the other's certificate.
    is_handshake: bool,
}

impl Failure {
    /// Creates a failure with this exit code.
    pub(crate) fn new(exit: Exit, message: impl Into<String>) -> Self {
        Self { exit, message: message.into(), is_handshake: false }
    }

    /// Creates a failure for a Region that runs, but with which the TLS handshake fails.
    pub(crate) fn handshake(exit: Exit, message: impl Into<String>) -> Self {
        Self { is_handshake: true, ..Self::new(exit, message) }
    }

    /// Returns whether the Region runs, but the TLS handshake with it fails.
    pub(crate) const fn is_handshake(&self) -> bool {
        self.is_handshake
    }

    /// Returns the more useful of two failures: a refusal rather than a missing answer.
    pub(crate) fn or_more_telling(self, other: Self) -> Self {
        if other.exit == Exit::Unavailable && self.exit != Exit::Unavailable { self } else { other }
    }

    /// Returns the exit code.
    pub(crate) const fn exit(&self) -> Exit {
        self.exit
    }

    /// Returns whether the cluster could not be reached, rather than refusing the command.
    pub(crate) const fn is_unavailable(&self) -> bool {
        matches!(self.exit, Exit::Unavailable)
    }

    /// Creates a failure for a wrong command line.
    pub(crate) fn usage(message: impl Into<String>) -> Self {
        Self::new(Exit::Usage, message)
    }

    /// Creates a failure for a wrong file.
    pub(crate) fn configuration(message: impl Into<String>) -> Self {
        Self::new(Exit::Configuration, message)
    }

    /// Creates a failure for damaged data, which a restart does not repair.
    pub(crate) fn damaged(message: impl Into<String>) -> Self {
        Self::configuration(message)
    }

    /// Creates a failure for an unreachable cluster or Region.
    pub(crate) fn unavailable(message: impl Into<String>) -> Self {
        Self::new(Exit::Unavailable, message)
    }

    /// Creates a failure for a refused command.
    pub(crate) fn failed(message: impl Into<String>) -> Self {
        Self::new(Exit::Failed, message)
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for Failure {}

/// An error that is in the log already. It is not printed again: standard error may block, or be read as JSON.
#[derive(Debug, thiserror::Error)]
#[error("the log has the cause")]
pub(crate) struct Reported(pub(crate) Exit);

/// Returns the exit code for an error.
pub(crate) fn exit_of(error: &anyhow::Error) -> Exit {
    for cause in error.chain() {
        if let Some(failure) = cause.downcast_ref::<Failure>() {
            return failure.exit;
        }
        if cause.is::<ConfigError>() || cause.is::<TlsError>() || is_permanent(cause) {
            return Exit::Configuration;
        }
    }
    Exit::Failed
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

/// Describes an error with its causes, without repetitions.
pub(crate) fn with_causes(error: &anyhow::Error) -> String {
    let mut text = error.to_string();
    for cause in error.chain().skip(1) {
        let cause = cause.to_string();
        if !text.contains(&cause) {
            text.push_str(": ");
            text.push_str(&cause);
        }
    }
    text
}
