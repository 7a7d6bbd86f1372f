//! Base ports for development clusters that run at the same time.

use std::net::{Ipv4Addr, TcpListener};
use std::sync::atomic::{AtomicU16, Ordering};

/// Number of ports of a cluster, including the base port.
const SPAN: u16 = 40;
/// First port. The range is below the one that systems use for outgoing connections.
const FIRST: u16 = 10_000;
const SLOTS: u16 = 500;

/// Returns a base port whose whole block is free now. Never returns the same one twice in a process; different
/// processes begin at different ports.
pub fn free_base() -> u16 {
    static NEXT: AtomicU16 = AtomicU16::new(0);
    let offset = u16::try_from(std::process::id() * 7 % u32::from(SLOTS)).expect("below SLOTS");
    for _ in 0..SLOTS {
        let slot = (offset + NEXT.fetch_add(1, Ordering::Relaxed)) % SLOTS;
        let base = FIRST + slot * SPAN;
        if all_free(base) {
            return base;
        }
    }
    panic!("no free block of {SPAN} ports");
}

/// Returns whether every port of a cluster with this base port is free.
pub fn all_free(base: u16) -> bool {
    let mut offsets = [0_u16].into_iter().chain(11..=19).chain(21..=29).chain(31..=39);
    // Each node of an installed cluster has a loopback address of its own.
    let is_free = |host, offset| TcpListener::bind((Ipv4Addr::new(127, 0, 0, host), base + offset)).is_ok();
    offsets.all(|offset| (1..=4).all(|host| is_free(host, offset)))
}
