//! Regions that are down, and what stops with them.

use super::{StatusAnswer, answered};
use crate::Role;

/// Returns the Regions with keys that answer neither this client nor any Region that does.
pub(super) fn down(answers: &[StatusAnswer]) -> Vec<String> {
    let is_down = |name: &str| {
        let mut views = answered(answers).flat_map(|(_, it)| &it.peers).filter(|peer| peer.region == name).peekable();
        views.peek().is_some() && views.all(|peer| !peer.reachable && peer.role != Role::Witness)
    };
    silent(answers).filter(|name| is_down(name)).map(str::to_owned).collect()
}

/// Returns whether a Region that does not answer this client has answered the last probe of another Region.
pub(super) fn is_disputed(answers: &[StatusAnswer]) -> bool {
    let mut reached = answered(answers).flat_map(|(_, it)| &it.peers).filter(|peer| peer.reachable);
    reached.any(|peer| silent(answers).any(|name| name == peer.region))
}

/// Returns the Regions that have given this client no sign of life.
fn silent(answers: &[StatusAnswer]) -> impl Iterator<Item = &str> {
    let is_silent = |(_, it): &&StatusAnswer| it.as_ref().is_err_and(|it| !it.is_refusal() && !it.is_handshake());
    answers.iter().filter(is_silent).map(|(region, _)| region.as_str())
}

/// Returns a sentence about each of them. No other Region knows how many such keys and aliases they have.
pub(crate) fn sentences(down: &[String]) -> Vec<String> {
    down.iter()
        .map(|region| format!("Single-Region keys and aliases of {region} do not work until it is back."))
        .collect()
}
