//! Explores every way in which a small cluster can continue, breadth first, to a given depth. Checks every state that it
//! meets, and for some of them that the cluster converges once the faults end.

use crate::world::{Event, Left, Start, World};
use std::collections::HashMap;
use std::collections::hash_map::Entry;

/// One in so many states is taken as the start of healing.
const HEALED: usize = 512;

/// What an exploration has met.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Explored {
    /// Different states.
    pub states: usize,
    /// Events that led to them, or to a state that was known.
    pub events: usize,
    /// States from which the cluster was healed.
    pub healed: usize,
    /// The greatest number of events from the start.
    pub depth: usize,
    /// Whether no state was left whose events were not tried.
    pub complete: bool,
}

/// Explores a cluster.
///
/// # Errors
/// The promise that is broken, with the shortest list of events that leads to it.
pub fn explore(start: Start, left: Left, depth_max: usize) -> Result<Explored, String> {
    let first = World::start(start, left);
    let mut seen: HashMap<u64, Option<(u64, Event)>> = HashMap::from([(first.fingerprint(), None)]);
    let mut edge = vec![(first.fingerprint(), first)];
    let mut explored = Explored { states: 1, ..Explored::default() };
    while !edge.is_empty() && explored.depth < depth_max {
        let mut next = Vec::new();
        for (from, world) in edge {
            for event in world.events() {
                let mut after = world.clone();
                let failed = |why: String| trace(start, &seen, from, event, &why);
                if !after.happen(event).map_err(failed)? {
                    continue;
                }
                explored.events += 1;
                let print = after.fingerprint();
                let Entry::Vacant(new) = seen.entry(print) else { continue };
                new.insert(Some((from, event)));
                after.check().map_err(|why| trace(start, &seen, from, event, &why))?;
                explored.states += 1;
                if explored.states.is_multiple_of(HEALED) {
                    explored.healed += 1;
                    after.clone().converge().map_err(|why| trace(start, &seen, from, event, &why))?;
                }
                next.push((print, after));
            }
        }
        edge = next;
        explored.depth += usize::from(!edge.is_empty());
    }
    explored.complete = edge.is_empty();
    Ok(explored)
}

/// Describes how the exploration came to a broken promise.
fn trace(start: Start, seen: &HashMap<u64, Option<(u64, Event)>>, from: u64, last: Event, why: &str) -> String {
    let mut events = vec![last];
    let mut at = from;
    while let Some(Some((before, event))) = seen.get(&at) {
        events.push(*event);
        at = *before;
    }
    let steps: Vec<String> = events.iter().rev().map(ToString::to_string).collect();
    format!("{why}\nfrom {start:?}:\n  {}", steps.join("\n  "))
}
