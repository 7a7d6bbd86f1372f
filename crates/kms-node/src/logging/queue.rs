//! The lines that wait for standard error. Lines beyond a bound, and lines that cannot be written, are dropped and
//! counted.

use crate::metric;
use parking_lot::{Condvar, Mutex};
use prometheus::IntCounter;
use std::collections::VecDeque;
use std::io::{self, ErrorKind, Write};
use std::sync::LazyLock;
use std::time::Duration;

/// Most bytes that wait: some thousand lines.
const BYTES_MAX: usize = 1 << 20;
/// Pause while a standard error in non-blocking mode is full.
const FULL_PAUSE: Duration = Duration::from_millis(20);

static DROPPED: LazyLock<IntCounter> = LazyLock::new(|| {
    let help = "Log lines that were dropped because standard error did not take them";
    metric::counters("meridian_log_lines_dropped_total", help, &[]).with_label_values::<&str>(&[])
});

pub(super) struct Queue {
    state: Mutex<State>,
    added: Condvar,
    emptied: Condvar,
}

#[derive(Default)]
struct State {
    lines: VecDeque<String>,
    /// Includes the line that is being written.
    bytes: usize,
    /// Dropped lines that the log does not mention yet.
    dropped: u64,
}

impl Default for Queue {
    fn default() -> Self {
        // The series exists before the first loss, so that `rate()` sees that one too.
        LazyLock::force(&DROPPED);
        Self { state: Mutex::default(), added: Condvar::new(), emptied: Condvar::new() }
    }
}

impl Queue {
    /// Queues a line or drops it. Never waits for the writer.
    pub(super) fn push(&self, line: String) {
        let mut state = self.state.lock();
        if state.bytes + line.len() > BYTES_MAX {
            return state.drop_line();
        }
        state.bytes += line.len();
        state.lines.push_back(line);
        self.added.notify_one();
    }

    /// Writes the next line, if there is one within `timeout`. Returns the number of lines that were dropped, as soon as
    /// `out` has taken all others.
    pub(super) fn write_next(&self, out: &mut dyn Write, timeout: Duration) -> u64 {
        let mut state = self.state.lock();
        self.added.wait_while_for(&mut state, |state| state.lines.is_empty(), timeout);
        let Some(line) = state.lines.pop_front() else { return 0 };
        drop(state);
        let is_written = write_whole(out, line.as_bytes()).is_ok();
        let mut state = self.state.lock();
        state.bytes -= line.len();
        if !is_written {
            state.drop_line();
        }
        if state.bytes > 0 {
            return 0;
        }
        self.emptied.notify_all();
        if is_written { std::mem::take(&mut state.dropped) } else { 0 }
    }

    /// Waits until no line is left, for at most `timeout`.
    pub(super) fn flush(&self, timeout: Duration) {
        self.emptied.wait_while_for(&mut self.state.lock(), |state| state.bytes > 0, timeout);
    }
}

impl State {
    fn drop_line(&mut self) {
        self.dropped += 1;
        DROPPED.inc();
    }
}

fn write_whole(out: &mut dyn Write, mut bytes: &[u8]) -> io::Result<()> {
    while !bytes.is_empty() {
        match out.write(bytes) {
            Ok(0) => return Err(ErrorKind::WriteZero.into()),
            Ok(written) => bytes = &bytes[written..],
            Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) => {
                std::thread::sleep(FULL_PAUSE);
            }
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_beyond_the_bound_are_dropped_and_reported_when_the_reader_is_back() {
        let (queue, mut out) = (Queue::default(), Vec::new());
        (0..1_030).for_each(|_| queue.push("x".repeat(1_024)));
        let reports: Vec<u64> = (0..1_025).map(|_| queue.write_next(&mut out, Duration::ZERO)).collect();
        assert_eq!(out.len(), BYTES_MAX);
        assert_eq!((reports[1_023], reports.iter().sum::<u64>()), (6, 6));
    }

    #[test]
    fn a_line_that_cannot_be_written_is_counted() {
        let queue = Queue::default();
        queue.push("lost\n".into());
        assert_eq!(queue.write_next(&mut [0_u8; 0].as_mut_slice(), Duration::ZERO), 0);
        queue.push("kept\n".into());
        let mut out = Vec::new();
        assert_eq!(queue.write_next(&mut out, Duration::ZERO), 1);
        assert_eq!(out, b"kept\n");
    }
}
