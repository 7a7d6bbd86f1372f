//! Runs the user's program after `--` as a shell would: it has the terminal, and it gets the signals for this process.

use crate::output;
use futures::StreamExt as _;
use futures::stream::{BoxStream, SelectAll};
use kms_dev::environment::Environment;
use kms_dev::guard;
use kms_dev::program::{Launch, exit_code};
use rustix::process::Signal;
use std::ffi::OsString;
use std::fs::File;
use std::io::ErrorKind;
use std::process::Stdio;
use std::time::Duration;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// Time for the program to end after SIGTERM, as systemd gives it by default.
const TERMINATION_TIME: Duration = Duration::from_secs(90);
/// The exit code if a signal arrives before the program starts: that of a program which SIGTERM has ended.
const NOT_STARTED: u8 = 143;

/// Whom SIGHUP is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Hangup {
    /// The program gets it.
    Passed,
    /// It only makes this process read its files again.
    Kept,
}

/// Runs a program to its end, and returns its exit code as a shell would. `shutdown` only prevents its start: afterwards
/// the program decides what a signal means. `started` is for changes of this process that the program must not inherit.
pub(super) async fn run(
    command: Vec<OsString>,
    environment: &Environment,
    shutdown: &CancellationToken,
    hangup: Hangup,
    started: fn(),
) -> anyhow::Result<u8> {
    guard::start()?;
    let mut signals = listen(hangup)?;
    if shutdown.is_cancelled() {
        return Ok(NOT_STARTED);
    }

    // A password prompt opens the terminal even if the standard input is a pipe.
    let terminal = File::open("/dev/tty").ok();
    let is_interactive = terminal.is_some();
    let launch =
        Launch { command, input: Stdio::inherit(), output: Stdio::inherit(), errors: Stdio::inherit(), is_interactive };
    let mut program = match launch.start(environment) {
        Ok(program) => program,
        Err(error) => {
            output::note(format_args!("meridian: {error}"));
            return Ok(if error.kind() == ErrorKind::NotFound { 127 } else { 126 });
        }
    };

    started();

    let mut kill_at = None;
    loop {
        tokio::select! {
            _ended = program.wait() => break,
            Some(signal) = signals.next() => {
                if signal == Signal::TERM {
                    kill_at.get_or_insert_with(|| Instant::now() + TERMINATION_TIME);
                }
                if !is_from_keyboard(signal, terminal.as_ref()) {
                    program.signal(signal);
                }
            }
            () = tokio::time::sleep_until(kill_at.unwrap_or_else(Instant::now)), if kill_at.is_some() => {
                program.signal(Signal::KILL);
                kill_at = None;
            }
        }
    }
    Ok(exit_code(program.stop().await?))
}

fn listen(hangup: Hangup) -> std::io::Result<SelectAll<BoxStream<'static, Signal>>> {
    let mut passed = vec![Signal::INT, Signal::TERM, Signal::QUIT, Signal::USR1, Signal::USR2];
    if hangup == Hangup::Passed {
        passed.push(Signal::HUP);
    }

    let mut streams = SelectAll::new();
    for kind in passed {
        let mut arrivals = signal(SignalKind::from_raw(kind.as_raw()))?;
        let stream = futures::stream::poll_fn(move |context| arrivals.poll_recv(context));
        streams.push(stream.map(move |()| kind).boxed());
    }
    Ok(streams)
}

/// Returns whether the terminal has sent this signal to the whole job, so that the program has it already.
fn is_from_keyboard(signal: Signal, terminal: Option<&File>) -> bool {
    let foreground = terminal.and_then(|terminal| rustix::termios::tcgetpgrp(terminal).ok());
    [Signal::INT, Signal::QUIT].contains(&signal) && foreground == Some(rustix::process::getpgrp())
}
