//! The members of a new cluster, with their addresses and names.

use crate::api_names::{ApiNames, api_url};
use crate::node_directory::{NodeSettings, loopback_address};
use crate::usage_error;
use kms_client::ClientError;
use kms_core::control::RegionRole;
use kms_node::config::Peer;
use kms_types::RegionName;

/// Where a member of the new cluster runs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Place {
    /// Its Region.
    pub region: RegionName,
    /// The host under which the others reach it.
    pub host: String,
    /// Its gRPC port, if that is not the common one.
    pub port: Option<u16>,
}

/// A member of the new cluster.
#[derive(Debug)]
pub struct Member {
    /// Its node, as the others know it.
    pub node: Peer,
    pub(super) host: String,
    /// The names in its certificate.
    pub(super) names: Vec<String>,
    /// The URL of its AWS KMS API.
    pub endpoint: String,
    /// That URL, if it has another name than the host.
    pub(super) api_url: Option<String>,
    /// The common settings with its own ports.
    pub(super) settings: NodeSettings,
}

/// Where the members of a cluster run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Site {
    /// All have loopback addresses, as in a trial.
    OneMachine,
    Machines,
}

impl Site {
    pub(super) fn of(members: &[Member]) -> Self {
        let is_loopback = members.iter().all(|member| loopback_address(&member.node).is_some());
        if is_loopback { Self::OneMachine } else { Self::Machines }
    }
}

/// Returns the Regions, and then the witnesses.
///
/// # Errors
/// A usage error if the arguments contradict each other.
pub fn members(
    regions: &[Place],
    witnesses: &[Place],
    api_names: &ApiNames,
    common: &NodeSettings,
) -> Result<Vec<Member>, ClientError> {
    let full = regions.iter().map(|place| (place, RegionRole::Full));
    let witnesses = witnesses.iter().map(|place| (place, RegionRole::Witness));
    let mut members: Vec<Member> = Vec::new();
    for (node_id, (Place { region, host, port }, role)) in (1..).zip(full.chain(witnesses)) {
        if members.iter().any(|other| other.node.region == *region) {
            return Err(usage_error(format!("{region} is named twice")));
        }
        let mut settings = NodeSettings { grpc_port: port.unwrap_or(common.grpc_port), ..common.clone() };
        // Nodes on one host that have their own gRPC ports need their own other ports too.
        let neighbour = members.iter().rfind(|other| other.host.eq_ignore_ascii_case(host));
        if let Some(other) = neighbour.filter(|other| other.settings.grpc_port != settings.grpc_port) {
            settings.api_port = other.settings.api_port.saturating_add(1);
            settings.ops_port = other.settings.ops_port.saturating_add(1);
        }
        let own_url = api_names.given_for(Some(region)).first().map(|name| api_url(name, settings.api_port));
        members.push(Member {
            node: Peer { region: region.clone(), node_id, address: settings.address(host), role },
            host: host.clone(),
            endpoint: own_url.clone().unwrap_or_else(|| api_url(host, settings.api_port)),
            api_url: own_url,
            names: [vec![host.clone()], api_names.of(region)].concat(),
            settings,
        });
    }
    match api_names.regions().find(|region| !regions.iter().any(|place| place.region == **region)) {
        Some(unknown) => Err(usage_error(format!("--api-name names {unknown}, but no --region does"))),
        None => Ok(members),
    }
}

/// Returns what makes a cluster of these members fail sooner than its operator may expect.
pub fn warnings(members: &[Member]) -> Vec<String> {
    let mut warnings = Vec::new();
    for (index, Member { node, host, settings, .. }) in members.iter().enumerate() {
        let neighbours = || members.iter().take(index).filter(|other| other.host.eq_ignore_ascii_case(host));
        if let Some(other) = neighbours().find(|other| other.settings.grpc_port == settings.grpc_port) {
            warnings.push(format!(
                "{} and {} have the same address {}, and only one node can answer there. Give each its own host, or its \
                 own port as in {1}=HOST:PORT.",
                other.node.region, node.region, node.address
            ));
        } else if let Some(other) = neighbours().next() {
            warnings.push(format!("{} and {} are both on {host}, and fail with it.", other.node.region, node.region));
        }
    }
    if members.len() == 2 && members.iter().all(|member| member.node.role == RegionRole::Full) {
        warnings.push(
            "Two Regions have no majority when either fails: no key can be promoted then. Add a witness in a third \
             place with --witness."
                .to_owned(),
        );
    }
    warnings
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node_directory::DEFAULTS;
    use std::assert_matches;

    fn region(name: &str) -> RegionName {
        RegionName::parse(name).unwrap()
    }

    fn place(name: &str, host: &str, port: Option<u16>) -> Place {
        Place { region: region(name), host: host.to_owned(), port }
    }

    #[test]
    fn regions_on_one_host_get_their_own_ports_and_names() {
        let regions =
            [place("us-east-1", "a", None), place("eu-west-1", "A", Some(8721)), place("sa-east-1", "b", Some(9))];
        let names = ApiNames(vec![(None, "all".to_owned()), (Some(region("sa-east-1")), "::2".to_owned())]);
        let found = members(&regions, &[], &names, &DEFAULTS).unwrap();
        let endpoints: Vec<&str> = found.iter().map(|member| member.endpoint.as_str()).collect();
        assert_eq!(endpoints, ["https://a:8710", "https://A:8711", "https://[::2]:8710"]);
        assert_eq!((found[1].settings.ops_port, found[2].node.address.as_str()), (8731, "b:9"));
        assert_eq!((found[0].names.join(" "), found[2].names.join(" ")), ("a all".into(), "b ::2 all".into()));

        let unknown = ApiNames(vec![(Some(region("eu-north-1")), "c".to_owned())]);
        members(&regions, &[], &unknown, &DEFAULTS).unwrap_err();
    }

    #[test]
    fn fragile_clusters_get_a_warning() {
        let warned = |second_host, witness: Option<Place>| {
            let regions = [place("us-east-1", "a", None), place("eu-west-1", second_host, None)];
            warnings(&members(&regions, witness.as_slice(), &ApiNames::default(), &DEFAULTS).unwrap())
        };
        assert_eq!(warned("b", Some(place("eu-north-1", "c", None))), [""; 0]);
        for (second_host, witness, expected) in [
            ("b", None, "Add a witness"),
            ("a", Some(place("eu-north-1", "c", None)), "us-east-1 and eu-west-1 have the same address a:8720"),
            ("b", Some(place("eu-north-1", "a", Some(1))), "us-east-1 and eu-north-1 are both on a"),
        ] {
            let found = warned(second_host, witness);
            assert_matches!(&found[..], [one] if one.contains(expected), "{found:?}");
        }
    }
}
