//! Exit codes: what a script can rely on.

use kms_client::{ClientError, ErrorKind};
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

impl From<ErrorKind> for Exit {
    fn from(kind: ErrorKind) -> Self {
        match kind {
            ErrorKind::Failed => Self::Failed,
            ErrorKind::InvalidArgument => Self::Usage,
            ErrorKind::Configuration => Self::Configuration,
            ErrorKind::Unavailable => Self::Unavailable,
            ErrorKind::Internal => Self::Internal,
        }
    }
}

/// An error whose exit code is known. Errors without one end in [`Exit::Failed`].
#[derive(Debug)]
pub(crate) struct Failure {
    exit: Exit,
    message: String,
}

impl Failure {
    /// Creates a failure with this exit code.
    pub(crate) fn new(exit: Exit, message: impl Into<String>) -> Self {
        Self { exit, message: message.into() }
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

impl From<ClientError> for Failure {
    fn from(error: ClientError) -> Self {
        Self::new(error.kind().into(), error.to_string())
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

/// The exit code of a user's program, which the command passes on.
#[derive(Debug, thiserror::Error)]
#[error("the program has ended with exit code {0}")]
pub(crate) struct ExitOfProgram(pub(crate) u8);

/// Returns the exit code for an error.
pub(crate) fn exit_of(error: &anyhow::Error) -> Exit {
    for cause in error.chain() {
        // The chain skips the error inside an `io::Error`.
        let inner = cause.downcast_ref::<std::io::Error>().and_then(std::io::Error::get_ref);
        let cause =
            inner.filter(|inner| inner.is::<Failure>() || inner.is::<ClientError>()).map_or(cause, |inner| inner);
        if let Some(failure) = cause.downcast_ref::<Failure>() {
            return failure.exit;
        }
        if let Some(error) = cause.downcast_ref::<ClientError>() {
            return error.kind().into();
        }
        if let Some(kind) = FaultKind::of_cause(cause) {
            return kind.into();
        }
    }
    Exit::Failed
}
