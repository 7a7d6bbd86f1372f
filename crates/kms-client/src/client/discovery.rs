//! Learns the present members from the Regions, so that an outdated cluster file keeps working.

use super::{CHANGE_TIMEOUT, Endpoint};
use crate::{Client, ClientError, ErrorKind};
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use kms_proto::cluster::v1::{ListAddressesRequest, ListAddressesResponse, NodeAddress};
use kms_types::RegionName;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::{Instant, timeout, timeout_at};

/// Longest wait for the first answer.
const FIRST_TIMEOUT: Duration = Duration::from_secs(5);
/// Longest wait for further answers, if the first ones are too few or contradict the cluster file.
const FURTHER_TIMEOUT: Duration = Duration::from_millis(250);
/// The same if a minority reports that Regions were removed or replaced. Otherwise a near Region that an attacker
/// controls could hide the distant ones, also from the command that revokes its certificate.
const DOUBT_TIMEOUT: Duration = Duration::from_secs(3);

impl Client {
    /// Returns a clone that asks the present members. It has the Regions that were added and the addresses of new nodes,
    /// and lacks the Regions that were removed.
    ///
    /// Without an answer the Regions stay as they are, and the next call reports the reason. A program that runs for
    /// long repeats this call on its result.
    pub async fn with_present_members(&self) -> Self {
        let mut asking = FuturesUnordered::new();
        for region in self.regions().cloned() {
            let Ok(mut members) = self.members(&region) else { continue };
            // In a task, because a dropped call would suspend the handshake of a connection that later calls need.
            asking.push(tokio::spawn(async move {
                (region, timeout(CHANGE_TIMEOUT, members.list_addresses(ListAddressesRequest {})).await)
            }));
        }
        // Leaves half of the caller's time for its own calls.
        let latest = Instant::now() + FIRST_TIMEOUT.min(self.change_timeout() / 2);
        let (mut give_up, mut first) = (latest, None);
        let (mut answers, mut responded, mut present) = (Vec::new(), 0, self.endpoints.to_vec());
        while let Ok(Some(ended)) = timeout_at(give_up, asking.next()).await {
            match ended {
                Ok((region, Ok(Ok(answer)))) => answers.push((region, answer.into_inner())),
                // A revoked certificate is refused everywhere.
                Ok((region, Ok(Err(status)))) if is_refusal(&ClientError::from_status(&region, &status)) => {}
                Ok(_) | Err(_) => continue,
            }
            responded += 1;
            present = present_endpoints(&self.endpoints, &answers);
            let is_majority = responded > self.endpoints.len() / 2;
            if is_majority && *present == *self.endpoints {
                break;
            }
            let wait =
                if is_majority || present.starts_with(&self.endpoints) { FURTHER_TIMEOUT } else { DOUBT_TIMEOUT };
            give_up = latest.min(*first.get_or_insert_with(Instant::now) + wait);
        }
        Self { endpoints: present.into(), ..self.clone() }
    }
}

const fn is_refusal(error: &ClientError) -> bool {
    error.is_handshake() || matches!(error.kind(), ErrorKind::Failed)
}

/// Corrects `known` by what most answers say about each Region. After a tie it stays as it is.
fn present_endpoints(known: &[Endpoint], answers: &[(RegionName, ListAddressesResponse)]) -> Vec<Endpoint> {
    let nodes = answers.iter().flat_map(|(_, answer)| &answer.nodes);
    let mut others: BTreeSet<RegionName> = nodes.filter_map(|node| RegionName::parse(&node.region).ok()).collect();
    others.retain(|other| known.iter().all(|(region, _)| region != other));
    let regions = known.iter().map(|(region, address)| (region, Some(address.as_str())));
    let decided = regions.chain(others.iter().map(|region| (region, None))).filter_map(|(region, address)| {
        let answering = answers.iter().find(|(other, _)| other == region).map(|(_, answer)| answer.node_id);
        let votes: Vec<_> = answers.iter().filter_map(|(_, it)| vote(&it.nodes, region, address, answering)).collect();
        let support = |choice: &Option<&str>| (votes.iter().filter(|vote| *vote == choice).count(), *choice == address);
        let chosen = votes.iter().copied().max_by_key(support).unwrap_or(address)?;
        Some((region.clone(), chosen.to_owned()))
    });
    decided.collect()
}

/// Returns the address of a Region according to one answer, `Some(None)` if it was removed, and `None` if the answer
/// does not know it. `answering` is the node that has answered at the `known` address.
///
/// A known address stays unless it is that of a replaced node, because operators may reach a Region under another
/// address than its peers do.
fn vote<'a>(
    nodes: &'a [NodeAddress],
    region: &RegionName,
    known: Option<&'a str>,
    answering: Option<u64>,
) -> Option<Option<&'a str>> {
    let own = || nodes.iter().filter(|node| node.region == region.as_str());
    let Some(present) = own().find(|node| !node.removed) else { return own().next().map(|_| None) };
    let is_outdated = answering != Some(present.node_id)
        && known.is_none_or(|known| own().any(|node| node.removed && node.address == known));
    Some(if is_outdated && !present.address.is_empty() { Some(&present.address) } else { known })
}

#[cfg(test)]
mod tests {
    use super::*;

    const US: &str = "us-east-1";
    const EU: &str = "eu-west-1";
    const SA: &str = "sa-east-1";

    /// Returns the answer of a node. The nodes are numbered from 1, and an address that ends in `-` is of a removed one.
    fn answer(by: (&str, u64), nodes: &[(&str, &str)]) -> (RegionName, ListAddressesResponse) {
        let nodes = nodes.iter().zip(1..).map(|((region, address), node_id)| NodeAddress {
            region: (*region).to_owned(),
            node_id,
            address: address.trim_end_matches('-').to_owned(),
            removed: address.ends_with('-'),
        });
        let answer = ListAddressesResponse { nodes: nodes.collect(), node_id: by.1 };
        (RegionName::parse(by.0).unwrap(), answer)
    }

    /// Returns the addresses for a file with `a` for US and `b` for EU.
    fn addresses(answers: &[(RegionName, ListAddressesResponse)]) -> String {
        let known = [(US, "a"), (EU, "b")].map(|(region, it)| (RegionName::parse(region).unwrap(), it.to_owned()));
        present_endpoints(&known, answers).into_iter().map(|(_, address)| address).collect()
    }

    #[test]
    fn added_removed_and_replaced_regions_correct_the_file() {
        let of = |nodes| addresses(&[answer((US, 1), nodes)]);
        assert_eq!(addresses(&[]), "ab");
        assert_eq!(of(&[]), "ab");
        assert_eq!(of(&[(US, "a")]), "ab");
        assert_eq!(of(&[(US, "a"), (EU, "b"), (SA, "c")]), "abc");
        assert_eq!(of(&[(US, "a"), (EU, "b-"), (SA, "c-")]), "a");
        assert_eq!(of(&[(US, "a"), (EU, "b-"), (EU, "c-"), (EU, "d")]), "ad");
    }

    #[test]
    fn an_address_that_only_operators_use_stays() {
        assert_eq!(addresses(&[answer((US, 1), &[(US, "x"), (EU, "y-"), (EU, "z")])]), "ab");
    }

    #[test]
    fn the_present_node_keeps_the_address_at_which_it_answers_and_a_replaced_one_does_not() {
        let nodes = [(US, "a"), (EU, "b-"), (EU, "c")];
        let with_eu = |node_id| addresses(&[answer((US, 1), &nodes), answer((EU, node_id), &nodes[..1])]);
        assert_eq!((with_eu(3).as_str(), with_eu(2).as_str()), ("ab", "ac"));
    }

    #[test]
    fn a_region_that_is_behind_does_not_bring_a_removed_one_back() {
        let behind = answer((US, 1), &[(US, "a"), (EU, "b"), (SA, "c")]);
        assert_eq!(addresses(&[answer((EU, 2), &[(US, "a"), (EU, "b"), (SA, "c-")]), behind]), "ab");
    }

    #[test]
    fn one_region_cannot_hide_another_that_answers() {
        let honest = answer((EU, 2), &[(US, "a"), (EU, "b")]);
        for lie in [&[(US, "a"), (EU, "b-")][..], &[(US, "a"), (EU, "b-"), (EU, "x")]] {
            assert_eq!(addresses(&[honest.clone(), answer((US, 1), lie)]), "ab");
        }
    }
}
