//! Links whose round trip is longer than a heartbeat.
//!
//! An answer that takes two heartbeats renews no lease of the leader. A faster link can hide this until the Region at
//! its other end fails.

use super::{RegionStatus, StatusAnswer, answered};

/// Returns a sentence for each such pair of Regions.
pub(super) fn sentences(answers: &[StatusAnswer]) -> Vec<String> {
    let statuses = || answered(answers).map(|(_, status)| status);
    let pairs = statuses().flat_map(|one| statuses().map(move |other| (one, other)));
    pairs.filter(|(one, other)| one.region < other.region).filter_map(|(one, other)| sentence(one, other)).collect()
}

fn sentence(one: &RegionStatus, other: &RegionStatus) -> Option<String> {
    // Each side reports its last probe, and one probe can be slow by chance.
    let round_trip = round_trip_ms(one, other)?.min(round_trip_ms(other, one)?);
    let heartbeat = heartbeat_ms(one).into_iter().chain(heartbeat_ms(other)).min()?;
    (round_trip >= heartbeat).then(|| {
        format!(
            "The round trip between {} and {} takes {round_trip} ms, and raft.heartbeat_ms is {heartbeat}. Shared \
             changes that need both Regions are delayed, and stop at twice the heartbeat. Raise the heartbeat and \
             election timeouts in every Region.",
            one.region, other.region
        )
    })
}

fn round_trip_ms(from: &RegionStatus, to: &RegionStatus) -> Option<u64> {
    let peer = from.peers.iter().find(|peer| peer.reachable && peer.region == to.region)?;
    Some(peer.round_trip_us / 1_000)
}

fn heartbeat_ms(status: &RegionStatus) -> Option<u64> {
    status.settings.get("raft.heartbeat_ms")?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::status::PeerStatus;
    use kms_types::RegionName;

    const US: &str = "us-east-1";
    const EU: &str = "eu-west-1";
    const AP: &str = "ap-south-1";

    fn answer(region: &str, heartbeat: &str, round_trips: [(&str, u64); 2]) -> StatusAnswer {
        let peer = |(region, millis): (&str, u64)| PeerStatus {
            region: region.to_owned(),
            reachable: true,
            round_trip_us: millis * 1_000,
            ..PeerStatus::default()
        };
        let status = RegionStatus {
            region: region.to_owned(),
            peers: round_trips.map(peer).into(),
            settings: [("raft.heartbeat_ms".to_owned(), heartbeat.to_owned())].into(),
            ..RegionStatus::default()
        };
        (RegionName::parse(region).unwrap(), Ok(status))
    }

    #[test]
    fn a_link_is_named_once_if_both_sides_find_it_slower_than_the_heartbeat() {
        let with = |heartbeat| {
            sentences(&[
                answer(US, heartbeat, [(EU, 400), (AP, 149)]),
                answer(EU, heartbeat, [(US, 70), (AP, 171)]),
                answer(AP, heartbeat, [(US, 149), (EU, 170)]),
            ])
        };
        let [sentence] = with("150").try_into().unwrap();
        let expected = "The round trip between ap-south-1 and eu-west-1 takes 170 ms, and raft.heartbeat_ms is 150.";
        assert!(sentence.starts_with(expected), "{sentence}");
        assert_eq!(with("250"), Vec::<String>::new());
    }
}
