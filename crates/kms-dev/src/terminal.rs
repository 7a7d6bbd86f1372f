//! Lends the terminal to a program that has a process group of its own.
//!
//! The system stops such a group when one of its processes begins to read from the terminal, as for a password. The group needs
//! the foreground only to begin. It then continues in the background, so that Ctrl-C still interrupts the whole job.

use nix::sys::signal::{SigSet, SigmaskHow, Signal as MaskedSignal};
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, getpgrp, kill_process_group, waitid};
use rustix::termios::{OptionalActions, Termios, tcgetattr, tcgetpgrp, tcsetattr, tcsetpgrp};
use std::fs::File;
use std::time::{Duration, Instant};

/// How long a group stays in the foreground. One that needs longer is stopped again, and gets it again.
const LOAN: Duration = Duration::from_millis(200);

/// The terminal of this process. When this is dropped, it has its former group and its former modes.
#[derive(Debug)]
pub(crate) struct Terminal {
    file: File,
    borrower: Pid,
    lent_at: Option<Instant>,
    /// The modes before the first loan. A program that is ended at its prompt would leave the echo off.
    modes: Option<Termios>,
}

impl Terminal {
    /// Opens the terminal for the group that `borrower` leads; `None` if this process has none.
    pub(crate) fn for_group(borrower: Pid) -> Option<Self> {
        Some(Self { file: File::open("/dev/tty").ok()?, borrower, lent_at: None, modes: None })
    }

    /// Ends a loan that is over, and begins one if the group is stopped. A job in the background has no terminal to lend.
    pub(crate) fn poll(&mut self) {
        if self.lent_at.take_if(|at| at.elapsed() >= LOAN).is_some() {
            self.take_back();
        }

        let options = WaitIdOptions::STOPPED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
        let is_stopped = matches!(waitid(WaitId::Pid(self.borrower), options), Ok(Some(_)));
        if !is_stopped || !self.belongs_to(getpgrp()) {
            return;
        }

        if self.modes.is_none() {
            self.modes = tcgetattr(&self.file).ok();
        }
        self.hand_to(self.borrower);
        self.lent_at = Some(Instant::now());
        let _continued = kill_process_group(self.borrower, Signal::CONT);
    }

    /// Returns whether the group has the terminal, and with it the signals of the keyboard.
    pub(crate) fn is_lent(&self) -> bool {
        self.belongs_to(self.borrower)
    }

    fn belongs_to(&self, group: Pid) -> bool {
        tcgetpgrp(&self.file) == Ok(group)
    }

    fn take_back(&self) {
        if self.is_lent() {
            self.hand_to(getpgrp());
        }
    }

    /// Changes the foreground group. Unless SIGTTOU is blocked, the system stops a caller in the background.
    fn hand_to(&self, group: Pid) {
        if let Ok(former) = SigSet::from(MaskedSignal::SIGTTOU).thread_swap_mask(SigmaskHow::SIG_BLOCK) {
            // An error means that the terminal was closed, or that the group has ended.
            let _handed = tcsetpgrp(&self.file, group);
            let _restored = former.thread_set_mask();
        }
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        self.take_back();
        if let Some(modes) = &self.modes
            && self.belongs_to(getpgrp())
        {
            let _restored = tcsetattr(&self.file, OptionalActions::Now, modes);
        }
    }
}
