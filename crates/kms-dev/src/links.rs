//! All links of a development cluster: a relay for each ordered pair of Regions, and the faults put on them.

use super::bandwidth::{Lane, Lanes};
use super::relay::Relay;
use kms_types::RegionName;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

pub(crate) const BYTES_PER_KIB: u64 = 1024;

/// The relays, by dialling Region and dialled Region.
#[derive(Debug)]
pub(crate) struct Links {
    /// The Regions with their gRPC addresses.
    targets: Vec<(RegionName, SocketAddr)>,
    /// Latency and bandwidth of new links.
    latency: Duration,
    bytes_per_second: Option<u64>,
    relays: BTreeMap<(RegionName, RegionName), Relay>,
    /// One for each direction, by sending and receiving Region.
    lanes: BTreeMap<(RegionName, RegionName), Arc<Lane>>,
}

/// State of the link between two Regions.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct LinkStatus {
    /// The two Regions.
    pub between: [String; 2],
    /// Whether the link loses everything.
    pub blocked: bool,
    /// The Region whose connections to the other are blocked, while those of the other work.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub blocked_from: Option<String>,
    /// One-way latency in milliseconds.
    pub latency_ms: u64,
    /// KiB per second in each direction; absent for no limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bandwidth_kib: Option<u64>,
}

/// A request about links that cannot be carried out.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum LinkError {
    /// No such Region in this cluster.
    #[error("there is no Region {region}; the cluster has {known}")]
    UnknownRegion {
        /// As asked for.
        region: String,
        /// The cluster's Regions.
        known: String,
    },
    /// A Region on both sides of a partition, or a pair of one.
    #[error("{0} is named twice")]
    NamedTwice(String),
    /// A partition has two sides or more.
    #[error("a partition needs at least two groups, such as us-east-1,eu-west-1|ap-southeast-1")]
    OneGroup,
}

impl Links {
    /// Starts a relay for every ordered pair; `targets` are the Regions with their gRPC addresses.
    ///
    /// # Errors
    /// Fails when a port cannot be had.
    pub(crate) async fn start(targets: &[(RegionName, SocketAddr)], latency: Duration) -> io::Result<Self> {
        let (relays, lanes) = (BTreeMap::new(), BTreeMap::new());
        let mut links = Self { targets: Vec::new(), latency, bytes_per_second: None, relays, lanes };
        for (region, address) in targets {
            links.add(region, *address).await?;
        }
        Ok(links)
    }

    /// Starts the relays between a Region and all others. Does nothing for a Region that is there.
    ///
    /// # Errors
    /// Fails when a port cannot be had.
    pub(crate) async fn add(&mut self, region: &RegionName, address: SocketAddr) -> io::Result<()> {
        if self.rank(region).is_some() {
            return Ok(());
        }
        for (other, at) in self.targets.clone() {
            self.connect(region, &other, at).await?;
            self.connect(&other, region, address).await?;
        }
        self.targets.push((region.clone(), address));
        Ok(())
    }

    /// Ends the relays from and to a Region.
    pub(crate) fn remove(&mut self, region: &RegionName) {
        self.targets.retain(|(known, _)| known != region);
        self.relays.retain(|(from, to), _| from != region && to != region);
        self.lanes.retain(|(from, to), _| from != region && to != region);
    }

    async fn connect(&mut self, from: &RegionName, to: &RegionName, address: SocketAddr) -> io::Result<()> {
        let lanes = Lanes { out: self.lane(from, to), back: self.lane(to, from) };
        let relay = Relay::start(address, self.latency, lanes).await?;
        self.relays.insert((from.clone(), to.clone()), relay);
        Ok(())
    }

    fn lane(&mut self, from: &RegionName, to: &RegionName) -> Arc<Lane> {
        let lane = self.lanes.entry((from.clone(), to.clone())).or_insert_with(|| {
            let lane = Lane::default();
            lane.limit(self.bytes_per_second);
            Arc::new(lane)
        });
        Arc::clone(lane)
    }

    /// Returns the address at which Region `from` reaches Region `to`.
    #[must_use]
    pub(crate) fn address(&self, from: &RegionName, to: &RegionName) -> Option<SocketAddr> {
        self.relays.get(&(from.clone(), to.clone())).map(Relay::address)
    }

    /// Cuts a Region off from all others.
    ///
    /// # Errors
    /// [`LinkError::UnknownRegion`].
    pub(crate) fn isolate(&self, region: &str) -> Result<(), LinkError> {
        let region = self.known(region)?;
        for ((from, to), relay) in &self.relays {
            if *from == region || *to == region {
                relay.set_blocked(true);
            }
        }
        Ok(())
    }

    /// Blocks the connections that `from`, or else every other Region, opens to a Region. Its own connections still work.
    ///
    /// # Errors
    /// [`LinkError`]; nothing is blocked then.
    pub(crate) fn block(&self, region: &str, from: Option<&str>) -> Result<(), LinkError> {
        let region = self.known(region)?;
        let from = from.map(|from| self.known(from)).transpose()?;
        if from.as_ref() == Some(&region) {
            return Err(LinkError::NamedTwice(region.to_string()));
        }

        for ((dialling, dialled), relay) in &self.relays {
            if *dialled == region && from.as_ref().is_none_or(|from| from == dialling) {
                relay.set_blocked(true);
            }
        }
        Ok(())
    }

    /// Blocks every link between Regions of different groups. Regions in no group keep their links.
    ///
    /// # Errors
    /// [`LinkError`]; nothing is blocked then.
    pub(crate) fn partition(&self, groups: &[Vec<String>]) -> Result<(), LinkError> {
        let mut group_of = BTreeMap::new();
        for (number, group) in groups.iter().enumerate() {
            for region in group {
                if group_of.insert(self.known(region)?, number).is_some() {
                    return Err(LinkError::NamedTwice(region.clone()));
                }
            }
        }
        if groups.iter().filter(|group| !group.is_empty()).count() < 2 {
            return Err(LinkError::OneGroup);
        }
        for ((from, to), relay) in &self.relays {
            if let (Some(left), Some(right)) = (group_of.get(from), group_of.get(to))
                && left != right
            {
                relay.set_blocked(true);
            }
        }
        Ok(())
    }

    /// Ends every partition, isolation and block. Latency and bandwidth stay.
    pub(crate) fn heal(&self) {
        for relay in self.relays.values() {
            relay.set_blocked(false);
        }
    }

    /// Sets the one-way latency of all links, or of the link between two Regions.
    ///
    /// # Errors
    /// [`LinkError`]; nothing is changed then.
    pub(crate) fn set_latency(&mut self, latency: Duration, between: Option<&[String; 2]>) -> Result<(), LinkError> {
        let pair = self.pair(between)?;
        if pair.is_none() {
            self.latency = latency;
        }
        let meant = self.relays.iter().filter(|(ends, _)| is_meant(ends, pair.as_ref()));
        meant.for_each(|(_, relay)| relay.set_latency(latency));
        Ok(())
    }

    /// Limits how many bytes each direction of all links, or of the link between two Regions, carries in a second.
    ///
    /// # Errors
    /// [`LinkError`]; nothing is changed then.
    pub(crate) fn set_bandwidth(
        &mut self,
        bytes_per_second: Option<u64>,
        between: Option<&[String; 2]>,
    ) -> Result<(), LinkError> {
        let pair = self.pair(between)?;
        if pair.is_none() {
            self.bytes_per_second = bytes_per_second;
        }
        let meant = self.lanes.iter().filter(|(ends, _)| is_meant(ends, pair.as_ref()));
        meant.for_each(|(_, lane)| lane.limit(bytes_per_second));
        Ok(())
    }

    fn pair(&self, between: Option<&[String; 2]>) -> Result<Option<(RegionName, RegionName)>, LinkError> {
        match between {
            Some([left, right]) if left == right => Err(LinkError::NamedTwice(left.clone())),
            Some([left, right]) => Ok(Some((self.known(left)?, self.known(right)?))),
            None => Ok(None),
        }
    }

    /// Returns one entry per pair of Regions.
    #[must_use]
    pub(crate) fn status(&self) -> Vec<LinkStatus> {
        let relays = self.relays.iter().filter(|((from, to), _)| self.rank(from) < self.rank(to));
        relays.map(|((left, right), relay)| self.status_of(left, right, relay)).collect()
    }

    /// `relay` carries the connections that `left` opens.
    fn status_of(&self, left: &RegionName, right: &RegionName, relay: &Relay) -> LinkStatus {
        let is_blocked_back = self.relays.get(&(right.clone(), left.clone())).is_some_and(Relay::is_blocked);
        let blocked_from = match (relay.is_blocked(), is_blocked_back) {
            (true, false) => Some(left.to_string()),
            (false, true) => Some(right.to_string()),
            (true, true) | (false, false) => None,
        };
        LinkStatus {
            between: [left.to_string(), right.to_string()],
            blocked: relay.is_blocked() && is_blocked_back,
            blocked_from,
            latency_ms: u64::try_from(relay.latency().as_millis()).unwrap_or(u64::MAX),
            bandwidth_kib: relay.bytes_per_second().map(|bytes| bytes / BYTES_PER_KIB),
        }
    }

    fn rank(&self, region: &RegionName) -> Option<usize> {
        self.targets.iter().position(|(known, _)| known == region)
    }

    /// Returns the Region with this name.
    pub(crate) fn known(&self, region: &str) -> Result<RegionName, LinkError> {
        let regions = self.targets.iter().map(|(region, _)| region);
        let found = regions.clone().find(|known| known.as_str() == region);
        found.cloned().ok_or_else(|| LinkError::UnknownRegion {
            region: region.to_owned(),
            known: regions.map(RegionName::as_str).collect::<Vec<_>>().join(", "),
        })
    }
}

/// Returns whether a link with these ends is the one between `pair`, or any link if there is no pair.
fn is_meant((from, to): &(RegionName, RegionName), pair: Option<&(RegionName, RegionName)>) -> bool {
    pair.is_none_or(|(left, right)| (from == left && to == right) || (from == right && to == left))
}
