//! Differences between the Regions' wall clocks, as their status answers have them.

use super::{PeerStatus, RegionStatus};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Smaller differences are not worth a sentence.
const SHOWN_ABOVE: Duration = Duration::from_secs(1);

/// Returns a sentence for every Region whose clock is ahead of others by more than a second.
pub(super) fn sentences<'a>(statuses: impl Iterator<Item = &'a RegionStatus>) -> Vec<String> {
    let mut seen = BTreeSet::new();
    let mut ahead_of: BTreeMap<&str, Vec<(&str, u64)>> = BTreeMap::new();
    for status in statuses {
        for peer in status.peers.iter().filter(|peer| peer.reachable) {
            let Some(ahead) = peer.clock_ahead_ms.filter(|ahead| is_shown(peer, *ahead)) else { continue };
            let (this, other) = (status.region.as_str(), peer.region.as_str());
            let (first, second) = if ahead > 0 { (other, this) } else { (this, other) };
            // Both Regions of a pair see the difference.
            if seen.insert((this.min(other), this.max(other))) {
                ahead_of.entry(first).or_default().push((second, ahead.unsigned_abs()));
            }
        }
    }
    let sentence = |(first, others): (&str, Vec<(&str, u64)>)| {
        let others: Vec<String> = others
            .iter()
            .map(|(region, ms)| format!("{:.1} s ahead of {region}'s", Duration::from_millis(*ms).as_secs_f64()))
            .collect();
        format!("The clock of {first} is {}: check the time synchronisation of both.", others.join(" and "))
    };
    ahead_of.into_iter().map(sentence).collect()
}

/// Returns whether to report a difference. Up to half of the round trip can be an error of the measurement.
fn is_shown(peer: &PeerStatus, ahead_ms: i64) -> bool {
    let uncertain = Duration::from_micros(peer.round_trip_us / 2);
    Duration::from_millis(ahead_ms.unsigned_abs()) > SHOWN_ABOVE.saturating_add(uncertain)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status(region: &str, peers: &[(&str, i64)]) -> RegionStatus {
        let peer = |(region, ahead): &(&str, i64)| PeerStatus {
            region: (*region).to_owned(),
            reachable: true,
            round_trip_us: 200_000,
            clock_ahead_ms: Some(*ahead),
            ..PeerStatus::default()
        };
        RegionStatus { region: region.to_owned(), peers: peers.iter().map(peer).collect(), ..Default::default() }
    }

    #[test]
    fn each_pair_is_named_once_and_small_differences_not_at_all() {
        let statuses = [
            status("a", &[("b", 5_000), ("c", 1_050)]),
            status("b", &[("a", -5_010), ("c", -4_000)]),
            status("c", &[("a", -1_050), ("b", 4_000)]),
        ];
        let expected =
            "The clock of b is 5.0 s ahead of a's and 4.0 s ahead of c's: check the time synchronisation of both.";
        assert_eq!(sentences(statuses.iter()), [expected]);
        assert!(sentences([status("a", &[("b", -900)])].iter()).is_empty());
    }
}
