//! Counts the usable copies of keys again when they may have changed. A count reads every key in every Region.

use super::{State, Watched, key_count, pause_after_reading, revision};
use crate::{Client, status};
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// Shortest pause after a count that failed or missed a Region.
const RETRY_PAUSE: Duration = Duration::from_secs(2);

/// Which Regions answer, and which peers each of them reaches.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Topology(Vec<Option<(bool, Vec<bool>)>>);

impl Topology {
    pub(super) fn of(regions: &[Watched]) -> Self {
        let seen = |region: &Watched| {
            let status = region.answer.as_ref().ok()?;
            Some((status.awaits_trust, status.peers.iter().map(|peer| peer.reachable).collect()))
        };
        Self(regions.iter().map(seen).collect())
    }
}

pub(super) async fn run(client: Client, state: Arc<Mutex<State>>) {
    loop {
        let (topology, counted, answers, keys) = {
            let regions = &state.lock().regions;
            let answers: Vec<_> = regions.iter().map(Watched::status_answer).collect();
            (Topology::of(regions), revision(regions), answers, key_count(regions))
        };
        let count_and_pause = async {
            let copies = status::count_copies(&client, &answers).await;
            let answers_here = |name: &str| status::answered(&answers).any(|(region, _)| region.as_str() == name);
            // A refusal is not repeated, because the Region records each one.
            let is_incomplete = match &copies {
                Ok(copies) => copies.silent.iter().any(|silent| answers_here(&silent.region)),
                Err(error) => error.is_unavailable(),
            };
            let is_refused = copies.is_err() && !is_incomplete;
            let (ended, pause) = (Instant::now(), pause_after_reading(keys));
            state.lock().copies = Some((topology.clone(), copies));
            until(&state, |state| {
                state.are_copies_outdated = revision(&state.regions) != counted;
                let is_due = state.are_copies_outdated || (is_incomplete && ended.elapsed() >= RETRY_PAUSE);
                is_due && !is_refused && ended.elapsed() >= pause
            })
            .await;
        };
        tokio::select! {
            () = count_and_pause => {}
            () = until(&state, |state| Topology::of(&state.regions) != topology) => {}
        }
    }
}

async fn until(state: &Mutex<State>, condition: impl Fn(&mut State) -> bool) {
    while !condition(&mut state.lock()) {
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}
