//! Writing a `node.toml`: for development clusters and for `meridian init`.

use super::{OidcIssuer, Peer};
use kms_core::control::RegionRole;
use kms_types::{Partition, RegionName};
use std::net::SocketAddr;

/// Values of a generated `node.toml`; all other keys keep their defaults.
#[derive(Debug)]
pub struct NodeTemplate<'a> {
    /// Region of the node.
    pub region: &'a RegionName,
    /// The partition that the cluster's ARNs name.
    pub partition: Partition,
    /// Name of the cluster.
    pub cluster_id: &'a str,
    /// Number of the node.
    pub node_id: u64,
    /// Whether this node bootstraps the cluster.
    pub bootstrap: bool,
    /// Whether it does so without listening for an existing cluster. Safe only if `peers` is kept up to date.
    pub bootstraps_at_once: bool,
    /// Directory of the store.
    pub data_dir: &'a str,
    /// Address of the AWS KMS API.
    pub api_listen: SocketAddr,
    /// Its URL for clients, if they use another address.
    pub api_url: Option<&'a str>,
    /// Certificate and key files of the AWS KMS API.
    pub api_tls: Option<(&'a str, &'a str)>,
    /// Address of the gRPC services.
    pub grpc_listen: SocketAddr,
    /// Address of metrics and health.
    pub ops_listen: SocketAddr,
    /// Files of authority, certificate and key.
    pub tls: [&'a str; 3],
    /// Where the root key is.
    pub root_key: RootKeyPlace<'a>,
    /// File of the principals.
    pub principals_file: &'a str,
    /// Files of authorities whose attestation documents are accepted besides AWS's.
    pub attestation_roots: &'a [String],
    /// Identity providers whose tokens become sessions of roles.
    pub oidc_issuers: &'a [OidcIssuer],
    /// Length of a day as written, for example `1s`; absent for real days.
    pub day_length: Option<&'a str>,
    /// Lease on the directory of principals as written, for example `10s`; absent for the default.
    pub identity_lease: Option<&'a str>,
    /// Quotas that differ from AWS's defaults, by name.
    pub quotas: &'a [(&'static str, u64)],
    /// Whether AWS's default rate quotas apply.
    pub aws_request_rates: bool,
    /// How often the audit log is signed, as written; absent for the default.
    pub checkpoint_interval: Option<&'a str>,
    /// What happens to old audit records; absent if they stay.
    pub audit_retention: Option<RetentionTemplate>,
    /// Settings for backups; absent for none.
    pub backups: Option<BackupTemplate>,
    /// The risks that cause no finding.
    pub accepted_risks: AcceptedRisks,
    /// Where traces go, as written; absent for nowhere.
    pub otlp_endpoint: Option<&'a str>,
    /// Heartbeat, shortest and longest election timeout in milliseconds.
    pub raft_ms: [u64; 3],
    /// `json` or `text`.
    pub log_format: &'a str,
    /// The other Regions.
    pub peers: &'a [Peer],
}

/// The keys of `[audit]` that remove old records.
#[derive(Clone, Debug)]
pub struct RetentionTemplate {
    /// The folder that gets them; absent if they are deleted.
    pub archive_to: Option<String>,
    /// Most bytes of the log.
    pub keep_bytes: Option<u64>,
    /// Number of days before today that stay.
    pub keep_days: Option<u64>,
}

/// What a `node.toml` says if its operator has not chosen yet.
const RETENTION_CHOICE: &str = "
# The audit log grows until its volume is full, and then every request fails. To bound it, set one of these keys in the
# section \"audit\" (docs/audit.md). The log then keeps half of its volume, or what keep_bytes and keep_days say.
#   archive_to = \"/mnt/archive\"    moves old records to a folder on another volume
#   expire = true                  deletes old records
";

/// The section `[backup]` of a generated `node.toml`.
#[derive(Clone, Debug)]
pub struct BackupTemplate {
    /// The backup folder.
    pub directory: String,
    /// File of the folder's recipient.
    pub recipient: String,
    /// Fingerprint of the recipient for whom operators may make backups, or `any`.
    pub allowed: String,
}

/// The risks that a generated `node.toml` accepts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AcceptedRisks {
    /// The Region has no backup folder, or one on the file system of its data.
    pub no_backup: bool,
    /// The cluster has no audit mirror.
    pub no_mirror: bool,
}

impl AcceptedRisks {
    /// The choice for a cluster whose data does not have to outlast its machine.
    pub const ALL: Self = Self { no_backup: true, no_mirror: true };
}

/// Where a generated `node.toml` has its root key.
#[derive(Clone, Copy, Debug)]
pub enum RootKeyPlace<'a> {
    /// A file at this path.
    File(&'a str),
    /// In the systemd credential of this name.
    Credential(&'a str),
}

impl NodeTemplate<'_> {
    /// Returns the text of the `node.toml`.
    #[must_use]
    pub fn render(&self) -> String {
        let mut text = String::from("# One Region's node. Relative paths start at this file's directory.\n");
        let mut line = |key: &str, value: String| text.extend([key, " = ", &value, "\n"]);
        line("region", quote(self.region.as_str()));
        if self.partition != Partition::default() {
            line("partition", quote(self.partition.as_str()));
        }
        line("cluster_id", quote(self.cluster_id));
        line("node_id", self.node_id.to_string());
        line("bootstrap", self.bootstrap.to_string());
        line("data_dir", quote(self.data_dir));
        line("principals_file", quote(self.principals_file));
        if let Some(length) = self.day_length {
            line("day_length", quote(length));
        }
        if let Some(lease) = self.identity_lease {
            line("\n[identity]\nlease", quote(lease));
        }
        if !self.attestation_roots.is_empty() {
            let roots: Vec<String> = self.attestation_roots.iter().map(|file| quote(file)).collect();
            line("\n[attestation]\nroots", format!("[{}]", roots.join(", ")));
        }
        for OidcIssuer { url, keys, audiences, .. } in self.oidc_issuers {
            line("\n[[sts.oidc_issuers]]\nurl", quote(url));
            keys.iter().for_each(|keys| line("keys", quote(&keys.display().to_string())));
            let audiences: Vec<String> = audiences.iter().map(|audience| quote(audience)).collect();
            line("audiences", format!("[{}]", audiences.join(", ")));
        }
        line("\n[api]\nlisten", quote(&self.api_listen.to_string()));
        if let Some(url) = self.api_url {
            line("url", quote(url));
        }
        if let Some((cert, key)) = self.api_tls {
            line("cert", quote(cert));
            line("key", quote(key));
        }
        line("\n[grpc]\nlisten", quote(&self.grpc_listen.to_string()));
        line("\n[ops]\nlisten", quote(&self.ops_listen.to_string()));
        let [ca, cert, key] = self.tls;
        line("\n[tls]\nca", quote(ca));
        line("cert", quote(cert));
        line("key", quote(key));
        match self.root_key {
            RootKeyPlace::File(file) => line("\n[root_key]\nfile", quote(file)),
            RootKeyPlace::Credential(name) => line("\n[root_key]\ncredential", quote(name)),
        }
        let [heartbeat, min, max] = self.raft_ms;
        line("\n[raft]\nheartbeat_ms", heartbeat.to_string());
        line("election_timeout_min_ms", min.to_string());
        line("election_timeout_max_ms", max.to_string());
        if self.bootstraps_at_once {
            line("founding_wait_ms", "0".to_owned());
        }
        for (section, keys) in [("audit", self.audit_keys()), ("backup", self.backup_keys())] {
            for (index, (name, value)) in keys.into_iter().enumerate() {
                let name = if index == 0 { format!("\n[{section}]\n{name}") } else { name.to_owned() };
                line(&name, value);
            }
        }
        if let Some(endpoint) = self.otlp_endpoint {
            line("\n[telemetry]\notlp_endpoint", quote(endpoint));
        }
        line("\n[log]\nformat", quote(self.log_format));
        let counts = self.quotas.iter().map(|(name, value)| (*name, value.to_string()));
        let rates = self.aws_request_rates.then(|| ("aws_request_rates", "true".to_owned()));
        for (index, (name, value)) in counts.chain(rates).enumerate() {
            let name = if index == 0 { format!("\n[quotas]\n{name}") } else { name.to_owned() };
            line(&name, value);
        }
        if self.audit_retention.is_none() {
            text += RETENTION_CHOICE;
        }
        text + &peer_sections(self.peers)
    }

    /// Returns the keys of `[audit]` with their values.
    fn audit_keys(&self) -> Vec<(&'static str, String)> {
        let mut keys =
            Vec::from_iter(self.checkpoint_interval.map(|interval| ("checkpoint_interval", quote(interval))));
        if self.accepted_risks.no_mirror {
            keys.push(("mirror_required", "false".to_owned()));
        }
        let Some(RetentionTemplate { archive_to, keep_bytes, keep_days }) = &self.audit_retention else { return keys };

        keys.push(archive_to.as_ref().map_or(("expire", "true".to_owned()), |folder| ("archive_to", quote(folder))));
        keys.extend(keep_bytes.map(|bytes| ("keep_bytes", bytes.to_string())));
        keys.extend(keep_days.map(|days| ("keep_days", days.to_string())));
        keys
    }

    /// Returns the keys of `[backup]` with their values.
    fn backup_keys(&self) -> Vec<(&'static str, String)> {
        let mut keys = Vec::new();
        if let Some(BackupTemplate { directory, recipient, allowed }) = &self.backups {
            keys.push(("recipients", format!("[{}]", quote(allowed))));
            keys.push(("directory", quote(directory)));
            keys.push(("recipient", quote(recipient)));
            keys.push(("self_restore", "true".to_owned()));
        }
        if self.accepted_risks.no_backup {
            keys.push(("required", "false".to_owned()));
        }
        keys
    }
}

fn peer_sections(peers: &[Peer]) -> String {
    let section = |Peer { region, node_id, address, role }: &Peer| {
        let role = match role {
            RegionRole::Full => "region",
            RegionRole::Witness => "witness",
        };
        format!(
            "\n[[peer]]\nregion = {}\nnode_id = {node_id}\naddress = {}\nrole = {}\n",
            quote(region.as_str()),
            quote(address),
            quote(role)
        )
    };
    peers.iter().map(section).collect()
}

/// Replaces the `[[peer]]` sections of a `node.toml` and keeps everything else, such as changes by its owner.
#[must_use]
pub fn with_peers(text: &str, peers: &[Peer]) -> String {
    let mut is_peer = false;
    let mut others = String::new();
    for line in text.lines() {
        if line.trim_start().starts_with('[') {
            is_peer = line.trim() == "[[peer]]";
        }
        if !is_peer {
            others.extend([line, "\n"]);
        }
    }
    format!("{}\n{}", others.trim_end(), peer_sections(peers))
}

/// Returns heartbeat, shortest and longest election timeout in milliseconds for a one-way latency between Regions. A
/// heartbeat is longer than the round trip with a sync of the disks. An election begins after four to five missing
/// heartbeats, so that a failed leader is replaced in about a second if the round trip takes 100 ms. The longest time
/// leaves calls between Regions enough time for a busy disk.
#[must_use]
pub fn raft_timing_ms(one_way_ms: u64) -> [u64; 3] {
    let round_trip = one_way_ms.saturating_mul(2).min(2_000);
    let heartbeat = (round_trip + DISK_SYNC_MS).max(150);
    [heartbeat, heartbeat * 4, heartbeat * 7]
}

/// Time for a sync of a disk that others use too.
const DISK_SYNC_MS: u64 = 50;

/// Returns a value as a TOML string.
pub fn quote(value: &str) -> String {
    toml::Value::String(value.to_owned()).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_peers_leave_the_rest_of_the_file_as_it_is() {
        let peer = |name: &str, node_id| Peer {
            region: RegionName::parse(name).unwrap(),
            node_id,
            address: format!("h:{node_id}"),
            role: RegionRole::Full,
        };
        let (one, two) = (peer("us-east-1", 1), peer("eu-west-1", 2));
        let head = "region = \"us-east-1\"\n\n[raft]\nheartbeat_ms = 7\n";
        let text = format!("{head}{}\n[limits]\ngrpc_connections_max = 9\n", peer_sections(std::slice::from_ref(&one)));
        let both = [one, two];
        let expected = format!("{head}\n[limits]\ngrpc_connections_max = 9\n{}", peer_sections(&both));
        assert_eq!(with_peers(&text, &both), expected);
        assert_eq!(with_peers(&expected, &both), expected);
    }
}
