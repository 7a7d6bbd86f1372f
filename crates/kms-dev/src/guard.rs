//! A second process that kills this one's children if this one is killed itself.
//!
//! It reads their IDs from a pipe. The system closes the pipe however this process ends, and the guard then kills what is
//! still on its list. It has a process group of its own, so a signal for the whole job does not reach it.

use parking_lot::Mutex;
use rustix::process::{Pid, Signal};
use std::collections::BTreeSet;
use std::io::{self, BufRead, Write as _};
use std::os::unix::process::CommandExt as _;
use std::process::{Child, Command, Stdio};

/// The only argument with which this program calls [`serve`].
pub const COMMAND: &str = "--guard-of-child-processes";

static GUARD: Mutex<Option<Child>> = Mutex::new(None);

/// Starts the guard of this process, unless it has one.
///
/// # Errors
/// Fails when this program cannot be started again.
pub fn start() -> io::Result<()> {
    let mut guard = GUARD.lock();
    if guard.is_none() {
        let mut command = Command::new(std::env::current_exe()?);
        command.arg(COMMAND).process_group(0).current_dir("/");
        *guard = Some(command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()).spawn()?);
    }
    Ok(())
}

/// Does the work of the guard. Returns when the process that started it has ended.
pub fn serve() {
    for id in left_on(io::stdin().lock()) {
        // An error means that the processes have ended already.
        let _sent = Pid::from_raw(id.abs()).map(|pid| {
            if id < 0 {
                rustix::process::kill_process_group(pid, Signal::KILL)
            } else {
                rustix::process::kill_process(pid, Signal::KILL)
            }
        });
    }
}

/// Reads the messages to their end, and returns the IDs that are still watched.
fn left_on(messages: impl BufRead) -> BTreeSet<i32> {
    let mut watched = BTreeSet::new();
    for line in messages.lines().map_while(Result::ok) {
        let Some((verb, id)) = line.split_once(' ') else { continue };
        // The system reads -1 as all processes.
        let Some(id) = id.parse::<i32>().ok().filter(|id| id.checked_abs() > Some(1)) else { continue };
        if verb == "watch" {
            watched.insert(id);
        } else {
            watched.remove(&id);
        }
    }
    watched
}

/// An entry on the guard's list. Drop it when the process has been reaped, because the system may then reuse its ID.
#[derive(Debug)]
pub(crate) struct Watched(i32);

impl Watched {
    pub(crate) fn process(pid: Pid) -> Self {
        Self::new(pid.as_raw_nonzero().get())
    }

    pub(crate) fn group(group: Pid) -> Self {
        Self::new(-group.as_raw_nonzero().get())
    }

    fn new(id: i32) -> Self {
        tell("watch", id);
        Self(id)
    }
}

impl Drop for Watched {
    fn drop(&mut self) {
        tell("forget", self.0);
    }
}

fn tell(verb: &str, id: i32) {
    if let Some(pipe) = GUARD.lock().as_mut().and_then(|guard| guard.stdin.as_mut())
        && let Err(error) = pipe.write_all(format!("{verb} {id}\n").as_bytes())
    {
        tracing::warn!(%error, "the guard has ended, so child processes would outlive a SIGKILL of this one");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_processes_that_are_still_watched_are_left() {
        let messages = "watch 70\nwatch -71\nwatch 72\nforget 70\nwatch -1\nwatch 0\nwatch x\n";
        assert_eq!(left_on(messages.as_bytes()), BTreeSet::from([-71, 72]));
    }
}
