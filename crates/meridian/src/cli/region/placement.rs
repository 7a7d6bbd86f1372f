//! The node that is to serve a Region: a directory to copy to its machine, or a process of a development cluster.

use crate::cli::certificates::former::FormerCertificates;
use crate::cli::cluster::{ClusterArgs, none_running};
use crate::cli::node_args::{ApiNameArgs, host_name, region_name};
use crate::cli::time;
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
use kms_setup::new_node::{Directory, NodeOptions, Request, peer};
use kms_setup::node_directory::{DEFAULTS, NodeSettings};
use kms_types::RegionName;
use std::path::{Path, PathBuf};

/// Where and how the directory for a real machine is written.
#[derive(Debug, Args)]
pub(super) struct PlacementArgs {
    /// Write the Region's directory here [default: beside the cluster file].
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
    #[command(flatten)]
    options: NodeArgs,
    #[command(flatten)]
    api_names: ApiNameArgs,
    /// End before the node has joined. Repeat the command to wait for it.
    #[arg(long)]
    pub(super) no_wait: bool,
}

/// Options for a node on a real machine. Each takes precedence over the Region's former `node.toml`.
#[derive(Debug, Args)]
struct NodeArgs {
    /// Port of the AWS KMS API (HTTPS) [default: as before, or 8710].
    #[arg(long, value_name = "PORT")]
    api_port: Option<u16>,
    /// Port of the gRPC services [default: as before, or 8720].
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1..))]
    grpc_port: Option<u16>,
    /// Port of metrics and health [default: as before, or 8730].
    #[arg(long, value_name = "PORT")]
    ops_port: Option<u16>,
    /// One-way latency between Regions, such as 50ms; election timeouts are multiples of it. A bare number means
    /// milliseconds [default: the cluster's timeouts].
    #[arg(long, value_name = "DURATION", value_parser = time::whole(time::MILLISECONDS, 0..=1_000_u64))]
    latency: Option<u64>,
    /// Write for a machine with systemd: a unit beside node.toml, data in /var/lib/meridian, the root key as a credential.
    #[arg(long)]
    systemd: bool,
    /// Write for the container image: data in the volume /var/lib/meridian, metrics and health on all addresses.
    #[arg(long, conflicts_with = "systemd")]
    containers: bool,
    /// Write for a Region that Pacemaker moves between machines (examples/standby.md). The host must be its IP address.
    #[arg(long, requires = "systemd")]
    standby: bool,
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
        match self.api_names.names().regions().find(|named| *named != region) {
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
        Directory::prepare(self.request(file, &node.region), client, members, node).await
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
        let request = self.request(file, region);
        let is_asked_for = host.is_some() || self.has_options() || request.has_node_file();
        let is_complete = request.update(client.cluster_id(), members, member, needs_directory)?;
        if !is_complete && (needs_directory || is_asked_for && !member.reachable && !member.voter) {
            let directory = self.directory(file, client, members, peer(member, client)?).await?;
            directory.check_root_key(new_root_key || !member.registered)?;
            // The directory of a node that has voted may have its own certificate.
            if !member.voter {
                FormerCertificates::before(&directory).try_to_revoke(client).await;
            }
            directory.write()?;
            if directory.has_new_root_key() && member.registered {
                explain_new_root_key(region);
            }
            return Ok(());
        }

        if !is_complete && self.has_options() {
            output::note(format_args!(
                "The options have no effect: node {} has started, and {} is not its directory. Change node.toml on its \
                 machine.",
                member.node_id,
                request.path.display()
            ));
        }
        if Cluster::from_file(file)?.endpoints.iter().all(|(known, _)| known != region) {
            set_endpoint(file, region, Some(&member.address))?;
        }
        Ok(())
    }

    fn has_options(&self) -> bool {
        self.out.is_some()
            || !self.api_names.names().0.is_empty()
            || self.node_options().without_grpc_port() != NodeOptions::default()
    }

    const fn node_options(&self) -> NodeOptions {
        let NodeArgs { api_port, grpc_port, ops_port, latency, systemd, containers, standby } = self.options;
        NodeOptions { api_port, grpc_port, ops_port, latency, systemd, containers, standby }
    }

    fn request<'a>(&self, cluster_file: &'a Path, region: &RegionName) -> Request<'a> {
        let parent = self.out.as_deref().or(cluster_file.parent()).unwrap_or(Path::new("."));
        Request {
            cluster_file,
            path: parent.join(region.as_str()),
            options: self.node_options(),
            api_names: self.api_names.names(),
            note: output::note,
        }
    }
}

/// Prints what a Region with a new root key needs.
pub(super) fn explain_new_root_key(region: &RegionName) {
    output::note(format_args!(
        "The root key is new, so the Region gets its keys after you confirm its new sealing key: meridian region trust \
         {region}"
    ));
}
