//! Exit codes: what a script can rely on.

use kms_node::error::FaultKind;
use std::fmt;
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

impl From<FaultKind> for Exit {
    fn from(kind: FaultKind) -> Self {
        match kind {
            FaultKind::Configuration | FaultKind::Damaged => Self::Configuration,
            FaultKind::Unavailable => Self::Unavailable,
            FaultKind::Internal => Self::Internal,
            FaultKind::Other => Self::Failed,
        }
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
        if let Some(kind) = FaultKind::of_cause(cause) {
            return kind.into();
        }
    }
    Exit::Failed
}
