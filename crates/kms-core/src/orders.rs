//! Whether `region add` or `region replace` is a new order or repeats one that was carried out.
//!
//! The table of members decides, so the answer is the same on every operator's machine. Whether a node answers plays no
//! part in a replacement: a new node that is restarting must not be replaced by a repeated command.

use crate::control::{MemberEntry, MemberStanding};

/// The arguments of a command. Absent ones mean "as it is".
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Asked<'a> {
    /// Host of the new node, without the brackets of an IPv6 address.
    pub host: Option<&'a str>,
    /// Port of its gRPC services.
    pub port: Option<u16>,
    /// The node to replace.
    pub node_id: Option<u64>,
    /// Whether the Region to add is a witness.
    pub witness: bool,
}

/// What a command has to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Order {
    /// Give the Region a new node.
    New {
        /// The node that it replaces; `None` for a new Region.
        former: Option<u64>,
    },
    /// Change no member, and wait for this node.
    Repetition {
        /// The node of the earlier command.
        node_id: u64,
    },
}

/// Why a command is not carried out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Obstacle {
    /// The Region is no member.
    NoMember,
    /// The Region is being removed.
    Leaving,
    /// The Region was given up, so it needs a replacement.
    Lost,
    /// The Region is a member in another role.
    OtherRole,
    /// The Region's node has run at another address, so moving it is a replacement.
    OtherAddress,
    /// The named node does not serve the Region.
    OtherNode,
}

/// Decides about `region replace`. `nodes` are all that serve or served the Region; `votes` says whether the serving one
/// has its vote.
///
/// # Errors
/// The [`Obstacle`].
pub fn replacement(nodes: &[MemberEntry], votes: bool, asked: Asked<'_>) -> Result<Order, Obstacle> {
    let serving = serving(nodes).ok_or(Obstacle::NoMember)?;
    if serving.standing == MemberStanding::Leaving {
        return Err(Obstacle::Leaving);
    }
    let node_id = serving.node.node_id;
    let (new, repetition) = (Order::New { former: Some(node_id) }, Order::Repetition { node_id });
    // One entry of the log removes a node and adds its replacement, so both have the same time.
    let is_replaced =
        |former: &&MemberEntry| former.standing == MemberStanding::Removed && former.since == serving.since;
    let mut replaced = nodes.iter().filter(is_replaced).map(|former| former.node.node_id);
    let is_as_asked = serving.standing == MemberStanding::Present && is_at(&serving.node.address, asked);
    match asked.node_id {
        None if is_as_asked && (!votes || replaced.next().is_some()) => Ok(repetition),
        None => Ok(new),
        Some(named) if named == node_id => Ok(new),
        Some(named) if is_as_asked && replaced.any(|former| former == named) => Ok(repetition),
        Some(_) => Err(Obstacle::OtherNode),
    }
}

/// Decides about `region add`. `nodes` are all that serve or served the Region; `has_run` says whether the serving one
/// has ever been in contact with the cluster. One that has not holds nothing, so its address can be corrected.
///
/// # Errors
/// The [`Obstacle`].
pub fn addition(nodes: &[MemberEntry], has_run: bool, asked: Asked<'_>) -> Result<Order, Obstacle> {
    let Some(MemberEntry { node, standing, .. }) = serving(nodes) else { return Ok(Order::New { former: None }) };
    match standing {
        MemberStanding::Leaving | MemberStanding::Removed => Err(Obstacle::Leaving),
        MemberStanding::Lost => Err(Obstacle::Lost),
        MemberStanding::Present if node.witness != asked.witness => Err(Obstacle::OtherRole),
        MemberStanding::Present if is_at(&node.address, asked) => Ok(Order::Repetition { node_id: node.node_id }),
        MemberStanding::Present if has_run => Err(Obstacle::OtherAddress),
        MemberStanding::Present => Ok(Order::New { former: Some(node.node_id) }),
    }
}

/// Splits `HOST:PORT`. The host is without the brackets of an IPv6 address.
#[must_use]
pub fn host_and_port(address: &str) -> Option<(&str, u16)> {
    let (host, port) = address.rsplit_once(':')?;
    Some((host.trim_start_matches('[').trim_end_matches(']'), port.parse().ok()?))
}

fn serving(nodes: &[MemberEntry]) -> Option<&MemberEntry> {
    nodes.iter().find(|entry| entry.standing != MemberStanding::Removed)
}

fn is_at(address: &str, asked: Asked<'_>) -> bool {
    let (host, port) = host_and_port(address).unzip();
    asked.host.is_none_or(|asked| host.is_some_and(|host| host.eq_ignore_ascii_case(asked)))
        && asked.port.is_none_or(|asked| port == Some(asked))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::control::NewMember;
    use MemberStanding::{Leaving, Lost, Present, Removed};
    use kms_types::{RegionName, Timestamp};

    const SAME: Asked<'static> = Asked { host: None, port: None, node_id: None, witness: false };
    const MOVED: Asked<'static> = Asked { host: Some("two"), ..SAME };

    fn node(node_id: u64, standing: MemberStanding, since: u64) -> MemberEntry {
        let region = RegionName::parse("eu-west-1").unwrap();
        let node = NewMember { node_id, region, address: "one:1".to_owned(), witness: false };
        MemberEntry { node, standing, since: Timestamp::from_millis(since) }
    }

    #[test]
    fn a_replacement_is_replaced_only_by_its_number_or_at_another_address() {
        let nodes = [node(2, Removed, 7), node(4, Present, 7)];
        let (new, repetition) = (Ok(Order::New { former: Some(4) }), Ok(Order::Repetition { node_id: 4 }));
        for votes in [false, true] {
            let decided = |asked| replacement(&nodes, votes, asked);
            assert_eq!(decided(SAME), repetition);
            assert_eq!(decided(Asked { host: Some("ONE"), port: Some(1), ..SAME }), repetition);
            assert_eq!(decided(Asked { node_id: Some(2), ..SAME }), repetition);
            assert_eq!(decided(Asked { node_id: Some(4), ..SAME }), new);
            assert_eq!(decided(MOVED), new);
            assert_eq!(decided(Asked { port: Some(2), ..SAME }), new);
            assert_eq!(decided(Asked { node_id: Some(2), ..MOVED }), Err(Obstacle::OtherNode));
            assert_eq!(decided(Asked { node_id: Some(3), ..SAME }), Err(Obstacle::OtherNode));
        }
    }

    #[test]
    fn founders_added_nodes_and_lost_ones_are_replaced() {
        let new = Ok(Order::New { former: Some(4) });
        assert_eq!(replacement(&[node(4, Present, 1)], true, SAME), new);
        assert_eq!(replacement(&[node(2, Removed, 5), node(4, Present, 7)], true, SAME), new);
        assert_eq!(replacement(&[node(2, Removed, 7), node(4, Lost, 9)], false, SAME), new);
        assert_eq!(replacement(&[node(4, Present, 1)], false, SAME), Ok(Order::Repetition { node_id: 4 }));
        assert_eq!(replacement(&[node(4, Leaving, 1)], true, SAME), Err(Obstacle::Leaving));
        assert_eq!(replacement(&[node(4, Removed, 1)], false, SAME), Err(Obstacle::NoMember));
    }

    #[test]
    fn an_added_region_moves_only_before_its_node_has_run() {
        let nodes = [node(4, Present, 7)];
        assert_eq!(addition(&[node(2, Removed, 5)], false, MOVED), Ok(Order::New { former: None }));
        assert_eq!(addition(&nodes, true, SAME), Ok(Order::Repetition { node_id: 4 }));
        assert_eq!(addition(&nodes, false, MOVED), Ok(Order::New { former: Some(4) }));
        assert_eq!(addition(&nodes, true, MOVED), Err(Obstacle::OtherAddress));
        assert_eq!(addition(&nodes, false, Asked { witness: true, ..SAME }), Err(Obstacle::OtherRole));
        assert_eq!(addition(&[node(4, Lost, 7)], true, SAME), Err(Obstacle::Lost));
        assert_eq!(host_and_port("[::1]:8720"), Some(("::1", 8720)));
    }
}
