//! The node that is to serve a Region: a directory to copy to its machine, or a process of a development cluster.

use super::directory::{Directory, authority, base_of, peer};
use super::names;
use super::node_file::{NodeFile, NodeOptions};
use crate::cli::certificates::names::{hosts_in, hosts_of};
use crate::cli::cluster::{ClusterArgs, none_running};
use crate::cli::node_directory::api_names::ApiNameArgs;
use crate::cli::node_directory::{DEFAULTS, NodeSettings, ROOT_KEY, host_name, region_name};
use crate::exit::Failure;
use crate::output;
use clap::Args;
use kms_client::cluster::set_endpoint;
use kms_client::members::{Member, MemberList, Supervision};
use kms_client::{Client, Cluster};
use kms_core::control::RegionRole;
use kms_core::orders::{Asked, host_and_port};
use kms_dev::chaos_socket::{self, ChaosReply, ChaosRequest, RegionStatus};
use kms_dev::runtime_file;
use kms_node::config::Peer;
use kms_types::RegionName;
use std::path::{Path, PathBuf};

/// Where and how the directory for a real machine is written.
#[derive(Debug, Args)]
pub(super) struct PlacementArgs {
    /// Write the Region's directory here [default: beside the cluster file].
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
    #[command(flatten)]
    options: NodeOptions,
    #[command(flatten)]
    api_names: ApiNameArgs,
    /// End before the node has joined. Repeat the command to wait for it.
    #[arg(long)]
    pub(super) no_wait: bool,
}

/// What a repeated command may do to the directory of its node.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Repeat {
    /// The node's machine may be lost, so its directory must be complete.
    pub(super) needs_directory: bool,
    /// The operator wants a new root key if the Region's is not here.
    pub(super) new_root_key: bool,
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

    /// Returns who starts and ends the nodes.
    pub(super) const fn supervision(self) -> Supervision {
        match self {
            Self::Development(_) => Supervision::Automatic,
            Self::Machines(_) => Supervision::Manual,
        }
    }

    /// Checks that no host is named for a development cluster.
    ///
    /// # Errors
    /// A usage error.
    pub(super) fn check_host(self, (region, host): &Place) -> Result<(), Failure> {
        if matches!(self, Self::Development(_)) && host.is_some() {
            return Err(Failure::usage(format!("a development cluster needs no host: name only {region}")));
        }
        Ok(())
    }

    /// Starts the node of a development cluster that serves a Region, unless it runs, and returns its address. On real
    /// machines people do that.
    ///
    /// # Errors
    /// Fails when the node cannot be started.
    pub(super) async fn start(
        self,
        region: &RegionName,
        node_id: u64,
        role: RegionRole,
    ) -> anyhow::Result<Option<String>> {
        let Self::Development(port) = self else { return Ok(None) };
        let witness = role == RegionRole::Witness;
        match call(port, ChaosRequest::AddRegion { region: region.to_string(), node_id, witness }).await? {
            ChaosReply::Added { address, .. } => Ok(Some(address)),
            other => Err(unexpected(other)),
        }
    }

    /// Returns a number for a new node of a Region, which neither the control log nor another Region here has used. After
    /// an interruption it is the same again.
    ///
    /// # Errors
    /// Fails when the development cluster does not answer.
    pub(super) async fn next_node_id(self, region: &RegionName, members: &MemberList) -> anyhow::Result<u64> {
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
            Self::Machines(file) => Ok(set_endpoint(file, region, None)?),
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
    /// Checks that `--api-name` names no other Region.
    ///
    /// # Errors
    /// A usage error.
    pub(super) fn check_names(&self, region: &RegionName) -> Result<(), Failure> {
        match self.api_names.regions().find(|named| *named != region) {
            Some(other) => Err(Failure::usage(format!("--api-name names {other}, but the command is for {region}"))),
            None => Ok(()),
        }
    }

    /// Returns what the command asks for. A development cluster chooses ports and files itself.
    pub(super) fn asked<'a>(&self, site: Site<'_>, (_, host): &'a Place) -> Asked<'a> {
        let is_development = matches!(site, Site::Development(_));
        if is_development && self.has_options() {
            output::note("Options for ports, timing and files have no effect in a development cluster.");
        }
        Asked { host: host.as_deref(), port: self.options.grpc_port.filter(|_| !is_development), ..Asked::default() }
    }

    /// Returns the address of a new node on a real machine. What the command does not name stays as in `former`.
    ///
    /// # Errors
    /// A usage error if neither names a host.
    pub(super) fn address(&self, (region, host): &Place, former: Option<&str>) -> Result<String, Failure> {
        let (former_host, former_port) = former.and_then(host_and_port).unzip();
        let missing =
            || Failure::usage(format!("name the host under which the others reach it, as in {region}=10.1.0.1"));
        let grpc_port = self.options.grpc_port.or(former_port).unwrap_or(DEFAULTS.grpc_port);
        Ok(NodeSettings { grpc_port, ..DEFAULTS }.address(host.as_deref().or(former_host).ok_or_else(missing)?))
    }

    /// Puts together the directory of a node. `file` is the cluster file.
    ///
    /// # Errors
    /// Fails when a file or the cluster's settings cannot be read.
    pub(super) async fn directory(
        &self,
        file: &Path,
        client: &Client,
        members: &MemberList,
        node: Peer,
    ) -> anyhow::Result<Directory> {
        Directory::prepare(
            (file, self.path(file, &node.region)),
            client,
            members,
            node,
            (self.options, &self.api_names),
        )
        .await
    }

    /// Completes what an earlier run of the command has left undone for `member`, and applies other options.
    ///
    /// # Errors
    /// Fails when a file cannot be read or written.
    pub(super) async fn repeat(
        &self,
        (site, place): (Site<'_>, &Place),
        client: &Client,
        (members, member): (&MemberList, &Member),
        Repeat { needs_directory, new_root_key }: Repeat,
    ) -> anyhow::Result<()> {
        let (region, host) = place;
        let Site::Machines(file) = site else {
            // A crash may have prevented the start.
            return site.start(region, member.node_id, member.region_role()).await.map(drop);
        };
        let path = self.path(file, region);
        let found = NodeFile::read(&path)?;
        let is_asked_for = host.is_some() || self.has_options() || found.is_some();
        let is_complete = |found: &NodeFile| {
            let has_root_key = !found.names_root_key_file() || path.join(ROOT_KEY).exists();
            let has_secrets = has_root_key && path.join("node-key.pem").exists();
            found.is_for(member.node_id) && (has_secrets || !needs_directory)
        };
        if let Some(before) = found.filter(is_complete) {
            let mut after = before.clone();
            // The members have the node's gRPC port already, and a proxy may forward it to another one.
            after.apply(self.options.without_grpc_port());
            names::set_url(&mut after, &self.api_names, region, members, base_of(file));
            if self.add_names(file, client, region, &member.address)? || after != before {
                after.write(None)?;
                output::note(format_args!("{} has changed. Copy it again, and restart the node.", path.display()));
            }
        } else if needs_directory || is_asked_for && !member.reachable && !member.voter {
            let directory = self.directory(file, client, members, peer(member, client)?).await?;
            directory.check_root_key(new_root_key || !member.registered)?;
            // The directory of a node that has voted may have its own certificate.
            if !member.voter {
                directory.former_certificates().try_to_revoke(client).await;
            }
            directory.write()?;
            if directory.has_new_root_key() && member.registered {
                explain_new_root_key(region);
            }
            return Ok(());
        } else if self.has_options() {
            output::note(format_args!(
                "The options have no effect: node {} has started, and {} is not its directory. Change node.toml on its \
                 machine.",
                member.node_id,
                path.display()
            ));
        }
        if Cluster::from_file(file)?.endpoints.iter().all(|(known, _)| known != region) {
            set_endpoint(file, region, Some(&member.address))?;
        }
        Ok(())
    }

    /// Gives a complete directory a new certificate if its own lacks a name of `--api-name`. Returns whether it did.
    fn add_names(&self, file: &Path, client: &Client, region: &RegionName, address: &str) -> anyhow::Result<bool> {
        let path = self.path(file, region);
        let present = hosts_in(&path.join("node.pem"));
        let given = self.api_names.of(region);
        if given.iter().all(|name| present.contains(name)) {
            return Ok(false);
        }

        let names = [hosts_of(&path, address)?, given].concat();
        authority(client.cluster_id(), base_of(file))?.issue_region(region, &names)?.replace(&path, "node")?;
        Ok(true)
    }

    fn has_options(&self) -> bool {
        self.out.is_some()
            || !self.api_names.api_names.is_empty()
            || self.options.without_grpc_port() != NodeOptions::default()
    }

    fn path(&self, file: &Path, region: &RegionName) -> PathBuf {
        self.out.as_deref().unwrap_or(base_of(file)).join(region.as_str())
    }
}

/// Prints what a Region with a new root key needs.
pub(super) fn explain_new_root_key(region: &RegionName) {
    output::note(format_args!(
        "The root key is new, so the Region gets its keys after you confirm its new sealing key: meridian region trust \
         {region}"
    ));
}
