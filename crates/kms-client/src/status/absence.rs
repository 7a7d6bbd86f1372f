//! Regions that are down, and what stops with them.

use super::{StatusAnswer, answered};
use crate::Role;

/// Returns the Regions with keys that answer neither this client nor any Region that does.
pub(super) fn down(answers: &[StatusAnswer]) -> Vec<String> {
    let is_down = |name: &str| {
        let mut views = answered(answers).flat_map(|(_, it)| &it.peers).filter(|peer| peer.region == name).peekable();
        views.peek().is_some() && views.all(|peer| !peer.reachable && peer.role != Role::Witness)
    };
    let is_silent = |(_, it): &&StatusAnswer| it.as_ref().is_err_and(|it| !it.is_refusal() && !it.is_handshake());
    answers.iter().filter(is_silent).map(|(region, _)| region.to_string()).filter(|name| is_down(name)).collect()
}

/// Returns a sentence about each of them. No other Region knows how many such keys and aliases they have.
pub(crate) fn sentences(down: &[String]) -> Vec<String> {
    down.iter()
        .map(|region| format!("Single-Region keys and aliases of {region} do not work until it is back."))
        .collect()
}
