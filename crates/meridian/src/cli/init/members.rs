//! The members of a new cluster, with their addresses and names.

use crate::cli::node_directory::api_names::{ApiNameArgs, api_url, name};
use crate::cli::node_directory::{NodeSettings, loopback_address, region_name};
use crate::exit::Failure;
use clap::Args;
use kms_core::control::RegionRole;
use kms_node::config::Peer;
use kms_types::RegionName;

/// The options that name members.
#[derive(Debug, Args)]
pub(super) struct MemberArgs {
    /// A Region and the host under which the others reach it; repeat per Region. The first one founds the cluster. PORT
    /// takes the place of --grpc-port.
    #[arg(long = "region", value_name = "REGION=HOST[:PORT]", required = true, value_parser = place)]
    regions: Vec<Place>,
    /// A member that only votes and holds no keys, for two Regions.
    #[arg(long = "witness", value_name = "REGION=HOST[:PORT]", value_parser = place)]
    witnesses: Vec<Place>,
    #[command(flatten)]
    api_names: ApiNameArgs,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Place {
    region: RegionName,
    host: String,
    port: Option<u16>,
}

/// A member of the new cluster.
#[derive(Debug)]
pub(in crate::cli) struct Member {
    pub(super) node: Peer,
    pub(super) host: String,
    /// The names in its certificate.
    pub(super) names: Vec<String>,
    /// The URL of its AWS KMS API.
    pub(super) endpoint: String,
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

impl MemberArgs {
    /// Returns the Regions, and then the witnesses.
    ///
    /// # Errors
    /// A usage error if the options contradict each other.
    pub(super) fn members(&self, common: &NodeSettings) -> Result<Vec<Member>, Failure> {
        let regions = self.regions.iter().map(|place| (place, RegionRole::Full));
        let witnesses = self.witnesses.iter().map(|place| (place, RegionRole::Witness));
        let mut members: Vec<Member> = Vec::new();
        for (node_id, (Place { region, host, port }, role)) in (1..).zip(regions.chain(witnesses)) {
            if members.iter().any(|other| other.node.region == *region) {
                return Err(Failure::usage(format!("{region} is named twice")));
            }
            let mut settings = NodeSettings { grpc_port: port.unwrap_or(common.grpc_port), ..common.clone() };
            // Nodes on one host that have their own gRPC ports need their own other ports too.
            let neighbour = members.iter().rfind(|other| other.host.eq_ignore_ascii_case(host));
            if let Some(other) = neighbour.filter(|other| other.settings.grpc_port != settings.grpc_port) {
                settings.api_port = other.settings.api_port.saturating_add(1);
                settings.ops_port = other.settings.ops_port.saturating_add(1);
            }
            let own_url = self.api_names.given_for(Some(region)).first().map(|name| api_url(name, settings.api_port));
            members.push(Member {
                node: Peer { region: region.clone(), node_id, address: settings.address(host), role },
                host: host.clone(),
                endpoint: own_url.clone().unwrap_or_else(|| api_url(host, settings.api_port)),
                api_url: own_url,
                names: [vec![host.clone()], self.api_names.of(region)].concat(),
                settings,
            });
        }
        match self.api_names.regions().find(|region| !self.regions.iter().any(|place| place.region == **region)) {
            Some(unknown) => Err(Failure::usage(format!("--api-name names {unknown}, but no --region does"))),
            None => Ok(members),
        }
    }
}

/// Returns what makes a cluster of these members fail sooner than its operator may expect.
pub(super) fn warnings(members: &[Member]) -> Vec<String> {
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

fn place(value: &str) -> Result<Place, String> {
    let (region, address) = value.split_once('=').ok_or("must be REGION=HOST, such as eu-west-1=10.1.0.1")?;
    let region = region_name(region)?;
    // An IPv6 address has colons of its own, so its port needs brackets.
    match address.rsplit_once(':').filter(|(host, _)| !host.contains(':') || host.ends_with(']')) {
        Some((host, port)) => {
            let number = port.parse().ok().filter(|port| *port != 0);
            let number = number.ok_or_else(|| format!("`{port}` is not a port from 1 to 65535"))?;
            Ok(Place { region, host: name(host)?, port: Some(number) })
        }
        None => Ok(Place { region, host: name(address)?, port: None }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::node_directory::DEFAULTS;
    use crate::cli::node_directory::api_names::api_name;

    fn members(regions: &[&str], witnesses: &[&str], names: &[&str]) -> Result<Vec<Member>, Failure> {
        let places = |texts: &[&str]| texts.iter().map(|text| place(text).unwrap()).collect();
        let api_names = ApiNameArgs { api_names: names.iter().map(|text| api_name(text).unwrap()).collect() };
        MemberArgs { regions: places(regions), witnesses: places(witnesses), api_names }.members(&DEFAULTS)
    }

    #[test]
    fn a_host_may_have_a_port() {
        for (address, host, port) in [
            ("a.example:1", "a.example", Some(1)),
            ("[fd00::1]:2", "fd00::1", Some(2)),
            ("[fd00::1]", "fd00::1", None),
            ("fd00::1:2", "fd00::1:2", None),
        ] {
            let found = place(&format!("eu-west-1={address}")).unwrap();
            assert_eq!((found.host.as_str(), found.port), (host, port));
        }
        for address in ["a:", "a:0", "a:65536", ":1", "https://a:1", "[a]:1"] {
            place(&format!("eu-west-1={address}")).unwrap_err();
        }
    }

    #[test]
    fn regions_on_one_host_get_their_own_ports_and_names() {
        let regions = ["us-east-1=a", "eu-west-1=A:8721", "sa-east-1=b:9"];
        let found = members(&regions, &[], &["all", "sa-east-1=::2"]).unwrap();
        let endpoints: Vec<&str> = found.iter().map(|member| member.endpoint.as_str()).collect();
        assert_eq!(endpoints, ["https://a:8710", "https://A:8711", "https://[::2]:8710"]);
        assert_eq!((found[1].settings.ops_port, found[2].node.address.as_str()), (8731, "b:9"));
        assert_eq!((found[0].names.join(" "), found[2].names.join(" ")), ("a all".into(), "b ::2 all".into()));
        members(&regions, &[], &["eu-north-1=c"]).unwrap_err();
    }

    #[test]
    fn fragile_clusters_get_a_warning() {
        let warned = |regions: [&str; 2], witnesses: &[&str]| warnings(&members(&regions, witnesses, &[]).unwrap());
        assert_eq!(warned(["us-east-1=a", "eu-west-1=b"], &["eu-north-1=c"]), [""; 0]);
        for (second, witnesses, expected) in [
            ("eu-west-1=b", &[][..], "Add a witness"),
            ("eu-west-1=a", &["eu-north-1=c"], "us-east-1 and eu-west-1 have the same address a:8720"),
            ("eu-west-1=b", &["eu-north-1=a:1"], "us-east-1 and eu-north-1 are both on a"),
        ] {
            let found = warned(["us-east-1=a", second], witnesses);
            assert!(matches!(&found[..], [one] if one.contains(expected)), "{found:?}");
        }
    }
}
