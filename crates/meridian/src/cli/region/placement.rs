//! The node that is to serve a Region: a directory to copy to its machine, or a process of a development cluster.

use super::members::present;
use crate::cli::client::Client;
use crate::cli::cluster::{ClusterArgs, from_file, none_running, set_endpoint};
use crate::cli::node_directory::{
    NodeDirectories, NodeSettings, PRINCIPALS, ROOT_KEY, host_name, node_id_in, region_name,
};
use crate::config::Peer;
use crate::dev::chaos_socket::{self, ChaosReply, ChaosRequest, RegionStatus};
use crate::dev::runtime_file;
use crate::exit::Failure;
use crate::output;
use crate::pki::Authority;
use anyhow::Context as _;
use clap::Args;
use kms_core::control::RegionRole;
use kms_proto::cluster::v1::{ListMembersResponse, MemberStatus};
use kms_types::{Partition, RegionName};
use std::path::{Path, PathBuf};
use std::time::Duration;
use zeroize::Zeroizing;

/// Longest time without progress: people copy files to real machines meanwhile.
const PATIENCE_ON_MACHINES: Duration = Duration::from_secs(60 * 60);
const PATIENCE_IN_DEVELOPMENT: Duration = Duration::from_secs(60);

/// Where and how the directory for a real machine is written.
#[derive(Debug, Args)]
pub(super) struct PlacementArgs {
    /// Write the Region's directory here [default: beside the cluster file].
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
    #[command(flatten)]
    settings: NodeSettings,
    /// End before the node has joined. Repeat the command to wait for it.
    #[arg(long)]
    pub(super) no_wait: bool,
}

/// A Region, and the host of its node on real machines.
pub(super) type Place = (RegionName, Option<String>);

/// Parses `REGION` or `REGION=HOST`.
pub(super) fn place(value: &str) -> Result<Place, String> {
    match value.split_once('=') {
        Some((region, host)) => Ok((region_name(region)?, Some(host_name(host)?))),
        None => Ok((region_name(value)?, None)),
    }
}

/// A node that is prepared.
#[derive(Debug)]
pub(super) struct Prepared {
    pub(super) node_id: u64,
    /// `host:port` at which the others reach it.
    pub(super) address: String,
    /// Its directory, to copy to its machine.
    directory: Option<PathBuf>,
    /// Whether the Region had no root key before.
    pub(super) root_key_is_new: bool,
}

/// Where the nodes of the cluster run.
#[derive(Clone, Copy, Debug)]
pub(super) enum Site<'a> {
    /// In a development cluster at this base port.
    Development(u16),
    /// On machines of their own, with this cluster file.
    Machines(&'a Path),
}

impl<'a> Site<'a> {
    pub(super) fn of(cluster: &'a ClusterArgs) -> Self {
        cluster.file().map_or(Site::Development(cluster.port()), Site::Machines)
    }

    /// Returns the longest time without progress of a change.
    pub(super) const fn patience(self) -> Duration {
        match self {
            Self::Development(_) => PATIENCE_IN_DEVELOPMENT,
            Self::Machines(_) => PATIENCE_ON_MACHINES,
        }
    }

    /// Checks whether a host is named where one is needed.
    ///
    /// # Errors
    /// A usage error.
    pub(super) fn check_host(self, (region, host): &Place, needs_host: bool) -> Result<(), Failure> {
        match (self, host) {
            (Self::Development(_), Some(_)) => {
                Err(Failure::usage(format!("a development cluster needs no host: name only {region}")))
            }
            (Self::Machines(_), None) if needs_host => {
                Err(Failure::usage(format!("name the host under which the others reach it, as in {region}=10.1.0.1")))
            }
            (Self::Development(_), None) | (Self::Machines(_), _) => Ok(()),
        }
    }

    /// Starts the node of a development cluster that serves a Region, unless it runs. On real machines people do that.
    ///
    /// # Errors
    /// Fails when the node cannot be started.
    pub(super) async fn start(
        self,
        region: &RegionName,
        node_id: u64,
        role: RegionRole,
    ) -> anyhow::Result<Option<Prepared>> {
        let Self::Development(port) = self else { return Ok(None) };
        let witness = role == RegionRole::Witness;
        match call(port, ChaosRequest::AddRegion { region: region.to_string(), node_id, witness }).await? {
            ChaosReply::Added { node_id, address } => {
                Ok(Some(Prepared { node_id, address, directory: None, root_key_is_new: false }))
            }
            other => Err(unexpected(other)),
        }
    }

    /// Returns a number for a new node of a Region, which neither the control log nor another Region here has used. After
    /// an interruption it is the same again.
    ///
    /// # Errors
    /// Fails when the development cluster does not answer.
    pub(super) async fn next_node_id(self, region: &RegionName, members: &ListMembersResponse) -> anyhow::Result<u64> {
        let Self::Development(port) = self else { return Ok(members.next_node_id) };
        match call(port, ChaosRequest::Status).await? {
            ChaosReply::Status { regions, .. } => {
                let is_prepared =
                    |node: &RegionStatus| node.region == region.as_str() && node.node_id >= members.next_node_id;
                if let Some(prepared) = regions.iter().find(|node| is_prepared(node)) {
                    return Ok(prepared.node_id);
                }
                let greatest = regions.iter().map(|node| node.node_id).max().unwrap_or_default();
                Ok(members.next_node_id.max(greatest.saturating_add(1)))
            }
            other => Err(unexpected(other)),
        }
    }

    /// Removes what only the present members have: the files of a development cluster, or the entry in the cluster file.
    ///
    /// # Errors
    /// Fails when something cannot be removed.
    pub(super) async fn forget(self, region: &RegionName) -> anyhow::Result<()> {
        match self {
            Self::Development(port) => {
                match call(port, ChaosRequest::RemoveRegion { region: region.to_string() }).await? {
                    ChaosReply::Done { message } => {
                        output::note(message);
                        Ok(())
                    }
                    other => Err(unexpected(other)),
                }
            }
            Self::Machines(file) => set_endpoint(file, region, None),
        }
    }
}

async fn call(port: u16, request: ChaosRequest) -> anyhow::Result<ChaosReply> {
    let cluster = runtime_file::read(port)?.ok_or_else(|| none_running(port))?;
    let reply = chaos_socket::call(&cluster.control_socket, &request).await;
    Ok(reply.map_err(|error| Failure::unavailable(format!("{error:#}")))?)
}

fn unexpected(reply: ChaosReply) -> anyhow::Error {
    match reply {
        ChaosReply::Refused { message } => Failure::failed(message).into(),
        ChaosReply::Done { .. } | ChaosReply::Status { .. } | ChaosReply::Added { .. } => {
            Failure::failed("the development cluster runs another version of meridian").into()
        }
    }
}

impl PlacementArgs {
    /// Writes the directory of a node for its machine, and its address into the cluster file. Files that an earlier run of
    /// this command wrote are used. `former` is the node that has served the Region.
    ///
    /// # Errors
    /// Fails when a file is missing or cannot be written.
    pub(super) fn write(
        &self,
        file: &Path,
        client: &Client,
        members: &ListMembersResponse,
        place: &Place,
        role: RegionRole,
        former: Option<&MemberStatus>,
    ) -> anyhow::Result<Prepared> {
        let (region, host) = place;
        let base = file.parent().unwrap_or(Path::new("."));
        let cluster = from_file(file)?;
        let authority = Authority::open(&cluster.cluster_id, &base.join("ca"))?;
        let directory = self.out.as_deref().unwrap_or(base).join(region.as_str());
        let (address, host) = match (host, former) {
            (Some(host), _) => (self.settings.address(host), host.clone()),
            (None, Some(former)) => (former.address.clone(), host_of(&former.address)?),
            (None, None) => return Err(Failure::usage(format!("the host of {region} is missing")).into()),
        };
        let written = node_id_in(&directory).filter(|node_id| *node_id >= members.next_node_id);
        let node = Peer { region: region.clone(), node_id: written.unwrap_or(members.next_node_id), address, role };
        let others = present(members).filter(|member| member.region != region.as_str());
        let mut peers = others.map(|member| peer(member, client)).collect::<anyhow::Result<Vec<Peer>>>()?;
        peers.push(node.clone());
        let root_key_is_new = !directory.join(ROOT_KEY).exists();
        let principals = principals(base, &directory, &cluster.endpoints)?;
        let directories = NodeDirectories {
            settings: &self.settings,
            cluster_id: &cluster.cluster_id,
            partition: Partition::parse(&members.partition).unwrap_or_default(),
            authority: &authority,
            principals: &principals,
            peers: &peers,
        };
        directories.write(&directory, &node, &host, false)?;
        set_endpoint(file, region, Some(&node.address))?;
        Ok(Prepared { node_id: node.node_id, address: node.address, directory: Some(directory), root_key_is_new })
    }

    /// Prints what to do with the directory of a node.
    pub(super) fn explain(&self, prepared: &Prepared) {
        if let Some(directory) = &prepared.directory {
            let host = prepared.address.rsplit_once(':').map_or(prepared.address.as_str(), |(host, _)| host);
            output::note(format_args!("Copy {} to {host}.{}", directory.display(), self.settings.installation()));
        }
    }
}

/// Returns a member as the new node is to reach it.
fn peer(member: &MemberStatus, client: &Client) -> anyhow::Result<Peer> {
    let region = RegionName::parse(&member.region)?;
    let recorded = Some(member.address.as_str()).filter(|address| !address.is_empty());
    let address = recorded.or_else(|| client.address_of(&region));
    let address = address.with_context(|| format!("the address of {region} is not known"))?.to_owned();
    let role = if member.role == "witness" { RegionRole::Witness } else { RegionRole::Full };
    Ok(Peer { region, node_id: member.node_id, address, role })
}

fn host_of(address: &str) -> anyhow::Result<String> {
    let host = address.rsplit_once(':').context("the address of the Region is not known; name its host")?.0;
    Ok(host.trim_start_matches('[').trim_end_matches(']').to_owned())
}

/// Reads the principals file, which is the same in every Region, from the directory of any of them.
fn principals(base: &Path, own: &Path, known: &[(RegionName, String)]) -> anyhow::Result<Zeroizing<String>> {
    let others = known.iter().map(|(region, _)| base.join(region.as_str()));
    for directory in [own.to_owned()].into_iter().chain(others) {
        let path = directory.join(PRINCIPALS);
        match std::fs::read_to_string(&path) {
            Ok(text) => return Ok(Zeroizing::new(text)),
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
            Err(error) => return Err(error).with_context(|| format!("cannot read {}", path.display())),
        }
    }
    let place = own.join(PRINCIPALS);
    Err(Failure::configuration(format!(
        "no Region's directory in {} has a {PRINCIPALS}; copy the one of a running Region to {} (mode 0600) and repeat the \
         command",
        base.display(),
        place.display()
    ))
    .into())
}
