//! Finds the program's connections that wait for a Region. No proxy sees them, so this polls Linux's table of sockets.

use super::observed::Observed;
use crate::record::Record;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::Ipv4Addr;
use std::ops::Range;
use std::time::Duration;

const POLL_PAUSE: Duration = Duration::from_millis(100);
/// The state of a socket whose first packet has no answer yet.
const SYN_SENT: &str = "02";
/// Most waits that are recorded.
const WAITS_MAX: usize = 100_000;

/// A connection that did not complete at once.
#[derive(Clone, Debug)]
pub(super) struct Wait {
    pub(super) region: String,
    /// From the first to the last poll that has found it.
    pub(super) during: Range<Duration>,
}

impl Wait {
    pub(super) const fn length(&self) -> Duration {
        self.during.end.saturating_sub(self.during.start)
    }
}

/// Records the waits for these ports, each of which has its Region. Returns only with an error, or if there is no port.
pub(super) async fn watch(ports: &BTreeMap<u16, String>, record: &Record, seen: &Mutex<Observed>) -> io::Result<()> {
    // By inode: when a waiting socket was first found, and its position in `seen.waits`.
    let mut found: BTreeMap<String, Duration> = BTreeMap::new();
    let mut recorded: BTreeMap<String, usize> = BTreeMap::new();

    while !ports.is_empty() {
        tokio::time::sleep(POLL_PAUSE).await;
        let waiting = tokio::task::spawn_blocking(waiting_sockets).await??;
        let now = record.now();
        found.retain(|inode, _| waiting.contains_key(inode));
        recorded.retain(|inode, _| waiting.contains_key(inode));

        let waits = &mut seen.lock().waits;
        for (inode, port) in waiting {
            let Some(region) = ports.get(&port) else { continue };
            // One poll is not enough: a socket of this process that is closed during a poll looks like the program's.
            let Some(since) = found.get(&inode).copied() else {
                found.insert(inode, now);
                continue;
            };

            if let Some(wait) = recorded.get(&inode).and_then(|position| waits.get_mut(*position)) {
                wait.during.end = now;
            } else if waits.len() < WAITS_MAX {
                recorded.insert(inode, waits.len());
                waits.push(Wait { region: region.clone(), during: since..now });
            }
        }
    }
    Ok(())
}

/// Returns the loopback port that each socket of another process waits for, by its inode. The agent is part of this process.
fn waiting_sockets() -> io::Result<BTreeMap<String, u16>> {
    // Java connects to IPv4 addresses from IPv6 sockets. A kernel without IPv6 lacks that table.
    let tables =
        std::fs::read_to_string("/proc/net/tcp")? + &std::fs::read_to_string("/proc/net/tcp6").unwrap_or_default();
    let mut waiting: BTreeMap<String, u16> = tables.lines().filter_map(waiting_socket).collect();
    if waiting.is_empty() {
        return Ok(waiting);
    }

    let descriptors = std::fs::read_dir("/proc/self/fd")?;
    let own: BTreeSet<_> = descriptors.filter_map(|entry| std::fs::read_link(entry.ok()?.path()).ok()).collect();
    waiting.retain(|inode, _| !own.contains(std::path::Path::new(&format!("socket:[{inode}]"))));
    Ok(waiting)
}

/// Reads the inode and the remote port from a line of the table, if that socket waits for 127.0.0.1.
fn waiting_socket(line: &str) -> Option<(String, u16)> {
    let mut columns = line.split_whitespace().skip(2);
    let (host, port) = columns.next()?.split_once(':')?;
    if columns.next()? != SYN_SENT
        || !host.ends_with(&format!("{:08X}", u32::from_ne_bytes(Ipv4Addr::LOCALHOST.octets())))
    {
        return None;
    }
    Some((columns.nth(5)?.to_owned(), u16::from_str_radix(port, 16).ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_socket_that_waits_for_loopback_is_found() {
        let find = |host: &str, state: &str| {
            waiting_socket(&format!(
                "1: {host}:CB84 {host}:2207 {state} 00000001:00000000 01:00000064 00000001 0 0 6335 2"
            ))
        };
        assert_eq!(find("0100007F", "02"), Some(("6335".to_owned(), 8711)));
        assert_eq!(find("0000000000000000FFFF00000100007F", "02"), Some(("6335".to_owned(), 8711)));
        assert_eq!([find("0100007F", "01"), find("020200C0", "02")], [None, None]);
    }
}
