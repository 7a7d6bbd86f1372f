//! Runs the user's program after `--`, in the foreground.

use crate::output;
use kms_dev::environment::Environment;
use kms_dev::program::{Launch, exit_code};
use std::ffi::OsString;
use std::io::{ErrorKind, IsTerminal as _};
use std::process::Stdio;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// Time for a program at a terminal to end after Ctrl-C, which has reached it too, before it gets SIGTERM.
const INTERRUPT_GRACE: Duration = Duration::from_secs(3);

/// Runs a program to its end, and returns its exit code as a shell would. `grace` is its time after SIGTERM.
pub(super) async fn run(
    command: Vec<OsString>,
    environment: &Environment,
    shutdown: CancellationToken,
    grace: Duration,
) -> anyhow::Result<u8> {
    let is_interactive = std::io::stdin().is_terminal();
    let launch =
        Launch { command, input: Stdio::inherit(), output: Stdio::inherit(), errors: Stdio::inherit(), is_interactive };
    let mut program = match launch.start(environment) {
        Ok(program) => program,
        Err(error) => {
            output::note(format_args!("meridian: {error}"));
            return Ok(if error.kind() == ErrorKind::NotFound { 127 } else { 126 });
        }
    };
    if shutdown.run_until_cancelled(program.wait()).await.is_none() && is_interactive {
        drop(tokio::time::timeout(INTERRUPT_GRACE, program.wait()).await);
    }
    Ok(exit_code(program.stop_within(grace).await?))
}
