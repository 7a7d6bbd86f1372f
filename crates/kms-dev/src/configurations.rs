//! The `node.toml` of every Region of a development cluster, and what other commands need to know about the cluster.

use super::DevOptions;
use super::data_dir::{DataDir, DevMember};
use super::links::Links;
use super::ports::{self, RegionPorts};
use super::runtime_file::{self, RegionEndpoints, RuntimeFile};
use super::supervisor::Plan;
use anyhow::Context as _;
use kms_files::files;
use kms_node::config::{
    AcceptedRisks, BackupTemplate, NodeTemplate, OidcIssuer, Peer, RetentionTemplate, RootKeyPlace,
    check_token_issuers, load_attestation_roots, load_development_principals, raft_timing_ms, with_peers,
};
use kms_types::RegionName;
use std::path::{Path, PathBuf};

/// Size beyond which the oldest audit records of a Region expire, and those of its mirror: about two million records. A
/// load test on a laptop must not fill its disk.
pub const AUDIT_KEEP_BYTES: u64 = 256 * 1024 * 1024;

/// What all nodes of the cluster have in common.
#[derive(Debug)]
pub(crate) struct Configurations {
    options: DevOptions,
    principals: PathBuf,
    attestation_roots: Vec<String>,
    oidc_issuers: Vec<OidcIssuer>,
}

impl Configurations {
    /// Checks the files that all nodes read. `base_port` takes the place of that in `options`, which can be 0.
    ///
    /// # Errors
    /// Fails when a file cannot be used.
    pub(crate) fn new(options: &DevOptions, base_port: u16, data: &DataDir) -> anyhow::Result<Self> {
        let principals = match &options.principals {
            Some(path) => std::path::absolute(path)?,
            None => data.file("principals.toml"),
        };
        load_development_principals(&principals, Some(data.partition()))?;
        load_attestation_roots(&options.attestation_roots)?;
        let roots = options.attestation_roots.iter().map(|file| text(&std::path::absolute(file)?));
        let attestation_roots = roots.collect::<anyhow::Result<Vec<String>>>()?;
        check_token_issuers(&options.oidc_issuers)?;
        let absolute = |issuer: &OidcIssuer| {
            let keys = issuer.keys.as_ref().map(std::path::absolute).transpose()?;
            keys.as_deref().map(text).transpose()?;
            Ok(OidcIssuer { keys, ..issuer.clone() })
        };
        let oidc_issuers = options.oidc_issuers.iter().map(absolute).collect::<anyhow::Result<Vec<OidcIssuer>>>()?;
        Ok(Self { options: DevOptions { base_port, ..options.clone() }, principals, attestation_roots, oidc_issuers })
    }

    /// Returns the address at which the proxies listen besides loopback.
    pub(crate) const fn listen(&self) -> Option<std::net::IpAddr> {
        self.options.listen
    }

    fn url(&self, address: std::net::SocketAddr) -> String {
        format!("{}://{address}", if self.options.tls { "https" } else { "http" })
    }

    /// Writes every `node.toml`. Returns how the nodes are run.
    ///
    /// # Errors
    /// Fails when a file cannot be written.
    pub(crate) fn write_all(&self, data: &DataDir, links: &Links) -> anyhow::Result<Vec<Plan>> {
        data.members().iter().map(|member| self.write(member, data, links)).collect()
    }

    /// Writes the `node.toml` of one Region. Returns how its node is run.
    ///
    /// # Errors
    /// Fails when the file cannot be written.
    pub(crate) fn write(&self, member: &DevMember, data: &DataDir, links: &Links) -> anyhow::Result<Plan> {
        let (region, ports) = (&member.region, ports_of(self.options.base_port, member)?);
        let [directory, recipient] = super::backups::prepare(data.path(), region)?;
        let config = data.write_node_config(&NodeTemplate {
            region,
            partition: data.partition(),
            cluster_id: data.cluster_id().as_str(),
            node_id: member.node_id,
            bootstrap: member.node_id == 1,
            bootstraps_at_once: true,
            data_dir: "data",
            api_listen: ports.node_api,
            api_url: Some(&self.url(ports.api)),
            api_tls: self.options.tls.then_some(("../api.pem", "../api-key.pem")),
            grpc_listen: ports.grpc,
            ops_listen: ports.ops,
            tls: ["../ca/ca.pem", "node.pem", "node-key.pem"],
            root_key: RootKeyPlace::File("root.key"),
            // A witness has none.
            principals_file: &if member.role == kms_core::control::RegionRole::Witness {
                "none".to_owned()
            } else {
                text(&self.principals)?
            },
            attestation_roots: &self.attestation_roots,
            oidc_issuers: &self.oidc_issuers,
            day_length: self.options.day_length.as_deref(),
            identity_lease: self.options.identity_lease.as_deref(),
            quotas: &self.options.quotas,
            aws_request_rates: self.options.aws_request_rates,
            checkpoint_interval: Some("2s"),
            accepted_risks: AcceptedRisks::ALL,
            audit_retention: Some(RetentionTemplate {
                archive_to: None,
                keep_bytes: Some(AUDIT_KEEP_BYTES),
                keep_days: None,
            }),
            backups: Some(BackupTemplate { directory, recipient, allowed: "any".to_owned() }),
            otlp_endpoint: self.options.otlp_endpoint.as_deref(),
            raft_ms: raft_timing_ms(self.options.latency_ms),
            log_format: "text",
            peers: &self.peers_of(region, data, links)?,
        })?;
        Ok(Plan { region: region.clone(), node_id: member.node_id, config, ports })
    }

    /// Writes the present members into every other Region's `node.toml`, and changes nothing else there.
    ///
    /// # Errors
    /// Fails when a file cannot be read or written.
    pub(crate) fn renew_peers(&self, except: &RegionName, data: &DataDir, links: &Links) -> anyhow::Result<()> {
        for region in data.members().iter().map(|member| &member.region).filter(|region| *region != except) {
            let path = data.region_file(region, "node.toml");
            let former = std::fs::read_to_string(&path).with_context(|| format!("cannot read {}", path.display()))?;
            let renewed = with_peers(&former, &self.peers_of(region, data, links)?);
            files::replace(&path, renewed.as_bytes(), 0o600)
                .with_context(|| format!("cannot write {}", path.display()))?;
        }
        Ok(())
    }

    /// Returns the members as a Region reaches them: the others through its own relays, and itself directly.
    fn peers_of(&self, region: &RegionName, data: &DataDir, links: &Links) -> anyhow::Result<Vec<Peer>> {
        let peer = |member: &DevMember| {
            let direct = ports_of(self.options.base_port, member)?.grpc;
            let address = links.address(region, &member.region).unwrap_or(direct).to_string();
            Ok(Peer { region: member.region.clone(), node_id: member.node_id, address, role: member.role })
        };
        data.members().iter().map(peer).collect()
    }

    /// Returns what other commands need to know about the cluster.
    ///
    /// # Errors
    /// Fails when a Region has no ports.
    pub(crate) fn describe(&self, data: &DataDir) -> anyhow::Result<RuntimeFile> {
        let base = self.options.base_port;
        let regions = ports_of_all(base, data)?.into_iter().map(|(region, ports)| RegionEndpoints {
            region: region.to_string(),
            api: ports.api.to_string(),
            grpc: ports.grpc.to_string(),
            ops: ports.ops.to_string(),
        });
        Ok(RuntimeFile {
            format: runtime_file::FORMAT,
            pid: i32::try_from(std::process::id()).unwrap_or_default(),
            cluster_id: data.cluster_id().to_string(),
            data_dir: data.path().to_owned(),
            control_socket: runtime_file::socket_path(base),
            shared_endpoint: self.url(ports::loopback(base)),
            ca: data.authority(),
            operator_cert: data.file("operator.pem"),
            operator_key: data.file("operator-key.pem"),
            principals_file: self.principals.clone(),
            regions: regions.collect(),
        })
    }
}

/// Returns the ports of every Region.
///
/// # Errors
/// Fails when there are not enough ports above the base.
pub(crate) fn ports_of_all(base_port: u16, data: &DataDir) -> anyhow::Result<Vec<(RegionName, RegionPorts)>> {
    data.members().iter().map(|member| Ok((member.region.clone(), ports_of(base_port, member)?))).collect()
}

/// Returns the ports of a Region.
///
/// # Errors
/// Fails when there are not enough ports above the base.
pub(crate) fn ports_of(base_port: u16, member: &DevMember) -> anyhow::Result<RegionPorts> {
    let ports = ports::region_ports(base_port, member.slot);
    ports.with_context(|| format!("there is no room for all ports above {base_port}"))
}

fn text(path: &Path) -> anyhow::Result<String> {
    let text = path.to_str().with_context(|| format!("{} is not a UTF-8 path", path.display()))?;
    Ok(text.to_owned())
}
