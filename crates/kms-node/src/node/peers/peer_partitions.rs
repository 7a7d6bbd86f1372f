//! Compares this node's `partition` with that of the other Regions.
//!
//! The partition is part of every ARN, so a Region with another one would answer with ARNs that the others refuse. Each
//! Region names its partition in the `user-agent` of its calls to the others. A node that is alone with its partition
//! does not become ready.

use kms_types::{Partition, RegionName};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};

/// Precedes the partition in the `user-agent`.
const PRODUCT: &str = "partition/";

/// The partitions that other Regions have named since the start.
#[derive(Debug)]
pub(crate) struct PeerPartitions {
    own: Partition,
    others: Mutex<BTreeMap<RegionName, Partition>>,
    /// Whether this node has been ready. Then an equal number of others does not take it out of service.
    has_been_ready: AtomicBool,
}

/// Returns the `user-agent` of calls to other Regions.
pub(crate) fn user_agent(partition: Partition) -> String {
    format!("meridian/{} {PRODUCT}{partition}", env!("CARGO_PKG_VERSION"))
}

impl PeerPartitions {
    /// Compares with the partition of this node.
    pub(crate) fn new(own: Partition) -> Self {
        Self { own, others: Mutex::default(), has_been_ready: AtomicBool::new(false) }
    }

    /// Records the partition in a Region's `user-agent`. Earlier versions name none.
    pub(crate) fn heard(&self, region: &RegionName, agent: &str) {
        let named = agent.split(' ').find_map(|product| Partition::parse(product.strip_prefix(PRODUCT)?));
        let Some(partition) = named else { return };
        let mut others = self.others.lock();
        if others.get(region) == Some(&partition) {
            return;
        }
        others.insert(region.clone(), partition);
        if partition != self.own {
            tracing::error!(
                %region,
                "this node has partition {} in node.toml, and {region} has {partition}: correct the wrong one, and start \
                 that node again",
                self.own
            );
        }
    }

    /// Returns why this node is not ready: more Regions have another partition than have this node's. Before it has been
    /// ready, as many are enough.
    pub(crate) fn disagreement(&self) -> Option<String> {
        let others = self.others.lock();
        let differing: Vec<String> = others
            .iter()
            .filter(|(_, partition)| **partition != self.own)
            .map(|(region, partition)| format!("{region} has {partition}"))
            .collect();
        let agreeing = others.len().saturating_sub(differing.len()).saturating_add(1);
        let is_outvoted = differing.len() > agreeing;
        let is_doubtful = differing.len() == agreeing && !self.has_been_ready.load(Ordering::Acquire);
        (is_outvoted || is_doubtful).then(|| {
            format!("this node has partition {} in node.toml, but {}; correct it", self.own, differing.join(", "))
        })
    }

    /// Records that this node is ready.
    pub(crate) fn note_ready(&self) {
        self.has_been_ready.store(true, Ordering::Release);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn heard(partitions: &PeerPartitions, region: &str, partition: Partition) {
        partitions.heard(&RegionName::parse(region).unwrap(), &format!("{} tonic/0.14", user_agent(partition)));
    }

    #[test]
    fn a_node_alone_with_its_partition_is_not_ready_and_the_others_are() {
        let wrong = PeerPartitions::new(Partition::UsGov);
        assert_eq!(wrong.disagreement(), None, "nothing is known yet");
        heard(&wrong, "us-east-1", Partition::Aws);
        heard(&wrong, "eu-west-1", Partition::Aws);
        let reason = wrong.disagreement().unwrap();
        assert!(reason.contains("aws-us-gov in node.toml, but eu-west-1 has aws, us-east-1 has aws"), "{reason}");

        let right = PeerPartitions::new(Partition::Aws);
        heard(&right, "us-east-1", Partition::Aws);
        heard(&right, "ap-southeast-1", Partition::UsGov);
        assert_eq!(right.disagreement(), None);
    }

    #[test]
    fn of_two_regions_the_one_that_was_ready_first_continues() {
        let running = PeerPartitions::new(Partition::Aws);
        running.note_ready();
        heard(&running, "us-east-1", Partition::UsGov);
        assert_eq!(running.disagreement(), None);
        let starting = PeerPartitions::new(Partition::UsGov);
        heard(&starting, "eu-west-1", Partition::Aws);
        assert!(starting.disagreement().is_some());
        heard(&starting, "eu-west-1", Partition::UsGov);
        assert_eq!(starting.disagreement(), None, "the other one was corrected");
    }

    #[test]
    fn earlier_versions_name_no_partition() {
        let partitions = PeerPartitions::new(Partition::Aws);
        partitions.heard(&RegionName::parse("us-east-1").unwrap(), "tonic/0.14.9");
        assert!(partitions.others.lock().is_empty());
    }
}
