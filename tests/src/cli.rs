//! Runs the command line as a user or script would.

use crate::binary;
use serde_json::Value;
use std::io::Read;
use std::path::Path;
use std::process::{Command, Stdio};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// Longest run of a command other than `meridian dev`.
const DEADLINE: Duration = Duration::from_secs(60);

/// The result of a command.
#[derive(Debug)]
pub struct Answer {
    /// The exit code; -1 if a signal ended the command.
    pub code: i32,
    /// Standard output.
    pub stdout: String,
    /// Standard error.
    pub stderr: String,
}

impl Answer {
    /// Asserts that the command succeeded.
    #[must_use]
    pub fn done(self) -> Self {
        assert_eq!(self.code, 0, "the command failed: {}{}", self.stderr, self.stdout);
        self
    }

    /// Asserts that a restore succeeded, but left its Region incomplete.
    #[must_use]
    pub fn still_incomplete(self) -> Self {
        let is_reported = self.stderr.contains("the backup is restored, but");
        assert!(self.code == 1 && is_reported, "the Region is not reported as incomplete: {self:?}");
        self
    }

    /// Parses standard output as JSON.
    #[must_use]
    pub fn json(&self) -> Value {
        serde_json::from_str(&self.stdout).unwrap_or_else(|error| panic!("not JSON ({error}): {self:?}"))
    }
}

/// Runs `meridian` with these arguments.
///
/// # Panics
/// Panics if the command does not end within a minute.
#[must_use]
pub fn run(arguments: &[&str]) -> Answer {
    run_with(binary::meridian(), arguments)
}

/// Runs another version of `meridian` with these arguments.
///
/// # Panics
/// Panics if the command does not end within a minute.
#[must_use]
pub fn run_with(program: &Path, arguments: &[&str]) -> Answer {
    finish(Command::new(program), arguments)
}

/// Runs `meridian` with these arguments and additional environment variables.
///
/// # Panics
/// Panics if the command does not end within a minute.
#[must_use]
pub fn run_in(environment: &[(&str, &str)], arguments: &[&str]) -> Answer {
    let mut command = Command::new(binary::meridian());
    command.envs(environment.iter().copied());
    finish(command, arguments)
}

fn finish(mut command: Command, arguments: &[&str]) -> Answer {
    command.args(arguments).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().expect("the binary can be run");
    // Read while the command runs: it blocks once a pipe's buffer is full.
    let (stdout, stderr) = (read(child.stdout.take()), read(child.stderr.take()));
    let started = Instant::now();
    let status = loop {
        if let Some(status) = child.try_wait().expect("the child is ours") {
            break status;
        }
        if started.elapsed() > DEADLINE {
            drop(child.kill());
            // A process that the command started may keep the pipe open.
            std::thread::sleep(Duration::from_millis(200));
            let printed = stderr.is_finished().then(|| stderr.join().ok()).flatten().unwrap_or_default();
            panic!("meridian {} did not end: {printed}", arguments.join(" "));
        }
        std::thread::sleep(Duration::from_millis(5));
    };
    Answer {
        code: status.code().unwrap_or(-1),
        stdout: stdout.join().expect("the answer can be read"),
        stderr: stderr.join().expect("the answer can be read"),
    }
}

/// Reads a pipe to its end in a thread of its own.
fn read(pipe: Option<impl Read + Send + 'static>) -> JoinHandle<String> {
    let mut pipe = pipe.expect("the output is piped");
    std::thread::spawn(move || {
        let mut text = String::new();
        pipe.read_to_string(&mut text).expect("answers are UTF-8");
        text
    })
}
