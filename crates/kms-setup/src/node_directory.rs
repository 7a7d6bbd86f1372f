//! The directory that is copied to a Region's machine: configuration, certificate, root key and principals.

use crate::{standby, systemd};
use kms_core::control::RegionRole;
use kms_core::orders::host_and_port;
use kms_files::files;
use kms_node::config::{
    self, AcceptedRisks, BackupTemplate, NodeTemplate, Peer, RetentionTemplate, RootKeyPlace, raft_timing_ms,
};
use kms_tls::pki::{self, Authority};
use kms_types::{ClusterId, Partition};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::Path;

/// File of a Region's root key.
pub(crate) const ROOT_KEY: &str = "root.key";
/// File of the principals, the same in every Region.
pub(crate) const PRINCIPALS: &str = "principals.toml";
/// File of a node's configuration.
pub(crate) const NODE_TOML: &str = "node.toml";
/// The advice of every command that leaves a node's secrets in the operator's directory.
pub const TAKE_OFFLINE: &str = "After the installation, move each root.key and node-key.pem to offline storage, with ca-key.pem (docs/install.md).";
/// Data directory of a node with systemd.
pub(crate) const SYSTEMD_DATA_DIR: &str = systemd::DATA_DIR;
/// Data directory of a node in a container. It is below its volume, whose top directory may belong to root.
pub(crate) const CONTAINER_DATA_DIR: &str = "/var/lib/meridian/data";
/// The settings of a node without options.
pub const DEFAULTS: NodeSettings = NodeSettings {
    api_port: 8710,
    grpc_port: 8720,
    ops_port: 8730,
    ops_address: None,
    // A round trip of 350 ms, which is enough between any two continents.
    latency: 175,
    systemd: false,
    containers: false,
    standby: false,
};

/// Ports and timing, which are usually the same in every Region.
#[derive(Clone, Debug)]
pub struct NodeSettings {
    /// Port of the AWS KMS API.
    pub api_port: u16,
    /// Port of the gRPC services.
    pub grpc_port: u16,
    /// Port of metrics and health.
    pub ops_port: u16,
    /// Address of metrics and health; by default loopback, or all addresses in a container.
    pub ops_address: Option<IpAddr>,
    /// One-way latency between the two most distant Regions, in milliseconds.
    pub latency: u64,
    /// Whether the node runs as a systemd service.
    pub systemd: bool,
    /// Whether the node runs in the container image.
    pub containers: bool,
    /// Whether Pacemaker moves the node between machines.
    pub standby: bool,
}

impl NodeSettings {
    /// Returns the `host:port` at which other Regions reach a node.
    pub fn address(&self, host: &str) -> String {
        with_port(host, self.grpc_port)
    }

    /// Returns the data directory of a node.
    pub(crate) const fn data_dir(&self) -> &'static str {
        match (self.systemd, self.containers) {
            (true, _) if self.standby => standby::DATA_DIR,
            (true, _) => systemd::DATA_DIR,
            (false, true) => CONTAINER_DATA_DIR,
            (false, false) => "data",
        }
    }

    /// Returns what to do on a Region's machine, in the copied directory.
    pub(crate) fn installation(&self) -> String {
        if self.standby {
            standby::INSTALL.to_owned()
        } else if self.systemd {
            format!("\nOn each machine, as root, in the copied directory:\n{}", systemd::INSTALL)
        } else if self.containers {
            "\nIn each container mount the directory at /etc/meridian, a volume at /var/lib/meridian, and\n\
             another one for the backup folder (docs/install.md#run-the-container-image)"
                .to_owned()
        } else {
            "\nOn each machine   meridian node --config node.toml".to_owned()
        }
    }
}

/// What the directories of all nodes have in common.
pub(crate) struct NodeDirectories<'a> {
    pub(crate) settings: &'a NodeSettings,
    pub(crate) cluster_id: &'a ClusterId,
    pub(crate) partition: Partition,
    pub(crate) authority: &'a Authority,
    pub(crate) principals: &'a str,
    /// The URL of the node's API, if clients use another name than its host.
    pub(crate) api_url: Option<&'a str>,
    /// The members of the cluster.
    pub(crate) peers: &'a [Peer],
    /// The section for backups, if the nodes get one.
    pub(crate) backups: Option<&'a BackupTemplate>,
    /// What happens to old audit records, if the operator has chosen it.
    pub(crate) audit_retention: Option<&'a RetentionTemplate>,
    /// The risks that cause no finding.
    pub(crate) accepted_risks: AcceptedRisks,
}

impl NodeDirectories<'_> {
    /// Writes the directory of a bootstrapping node, whose certificate has these names.
    ///
    /// # Errors
    /// Fails when a file cannot be written.
    pub(crate) fn write(
        &self,
        directory: &Path,
        node: &Peer,
        names: &[String],
        bootstraps: bool,
    ) -> anyhow::Result<()> {
        self.write_credentials(directory, node, names)?;
        config::create_root_key(&directory.join(ROOT_KEY))?;
        if self.settings.systemd {
            write_unit(directory)?;
        }
        Ok(files::replace(&directory.join(NODE_TOML), self.node_toml(node, bootstraps).as_bytes(), 0o600)?)
    }

    /// Writes new certificates, and the principals unless the directory has some. A witness gets none.
    ///
    /// # Errors
    /// Fails when a file cannot be written.
    pub(crate) fn write_credentials(&self, directory: &Path, node: &Peer, names: &[String]) -> anyhow::Result<()> {
        let authority = self.authority;
        let principals = if node.role == RegionRole::Witness { config::NO_PRINCIPALS } else { self.principals };
        files::create_private_directory(directory)?;
        files::replace(&directory.join(pki::CA_CERTIFICATE), authority.certificate_pem().as_bytes(), 0o644)?;
        authority.issue_region(&node.region, names)?.replace(directory, "node")?;
        if !directory.join(PRINCIPALS).exists() {
            files::create_private(&directory.join(PRINCIPALS), principals.as_bytes())?;
        }
        Ok(())
    }

    /// Returns the `node.toml` of a node with default settings.
    pub(crate) fn node_toml(&self, node: &Peer, bootstraps: bool) -> String {
        let &Self { settings, partition, peers, .. } = self;
        // On Linux, `[::]` accepts IPv4 clients too. It is not the default, because a machine may lack IPv6.
        let is_ipv6 = node.address.starts_with('[');
        let any: IpAddr = if is_ipv6 { Ipv6Addr::UNSPECIFIED.into() } else { Ipv4Addr::UNSPECIFIED.into() };
        let usual_ops = if settings.containers { any } else { Ipv4Addr::LOCALHOST.into() };
        let own = self.only_address(node);
        let listener = |port| SocketAddr::new(own.unwrap_or(any), port);

        let template = NodeTemplate {
            region: &node.region,
            partition,
            cluster_id: self.cluster_id.as_str(),
            node_id: node.node_id,
            bootstrap: bootstraps,
            bootstraps_at_once: false,
            data_dir: settings.data_dir(),
            api_listen: listener(settings.api_port),
            api_url: self.api_url,
            api_tls: Some(("node.pem", "node-key.pem")),
            grpc_listen: listener(settings.grpc_port),
            ops_listen: SocketAddr::new(settings.ops_address.or(own).unwrap_or(usual_ops), settings.ops_port),
            tls: [pki::CA_CERTIFICATE, "node.pem", "node-key.pem"],
            root_key: if settings.systemd { RootKeyPlace::Credential(ROOT_KEY) } else { RootKeyPlace::File(ROOT_KEY) },
            principals_file: PRINCIPALS,
            attestation_roots: &[],
            oidc_issuers: &[],
            day_length: None,
            identity_lease: None,
            quotas: &[],
            aws_request_rates: false,
            checkpoint_interval: None,
            audit_retention: self.audit_retention.cloned(),
            backups: self.backups.cloned(),
            accepted_risks: self.accepted_risks,
            otlp_endpoint: None,
            raft_ms: raft_timing_ms(settings.latency),
            log_format: "json",
            peers,
        };
        let watch = settings.standby.then(|| format!("\n[limits]\ndisk_watch_ms = {}\n", standby::WATCH_MS));
        template.render() + &watch.unwrap_or_default()
    }

    /// Returns the address to which a node is restricted, if the whole cluster is on one machine. A container has a loopback
    /// interface of its own, which its published ports do not reach.
    fn only_address(&self, node: &Peer) -> Option<IpAddr> {
        if self.settings.containers || self.peers.iter().any(|peer| loopback_address(peer).is_none()) {
            return None;
        }
        loopback_address(node)
    }
}

/// Returns the address of a node, if only its own machine can reach it.
pub(crate) fn loopback_address(node: &Peer) -> Option<IpAddr> {
    let (host, _port) = host_and_port(&node.address)?;
    if host.eq_ignore_ascii_case("localhost") {
        return Some(Ipv4Addr::LOCALHOST.into());
    }
    host.parse().ok().filter(IpAddr::is_loopback)
}

/// Writes the unit for systemd.
///
/// # Errors
/// Fails when it cannot be written.
pub(crate) fn write_unit(directory: &Path) -> std::io::Result<()> {
    files::replace(&directory.join(systemd::UNIT_NAME), systemd::UNIT.as_bytes(), 0o644)
}

/// Returns `host:port`, with an IPv6 address in brackets.
pub(crate) fn with_port(host: &str, port: u16) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}
