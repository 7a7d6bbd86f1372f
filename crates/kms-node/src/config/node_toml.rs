//! `node.toml`: the keys above its sections are here, and each section has a file with its keys as written, the parsed
//! values and the checks. `docs/configuration.md` describes each key; a test compares them.

mod api;
mod attestation;
mod audit;
mod backup;
mod identity;
mod limits;
mod log;
mod metrics;
mod peer;
mod quotas;
mod raft;
mod region_kek;
mod root_key;
mod sts;
mod telemetry;
mod tls;
mod xks;

use super::environment::cache_directory;
use super::{ConfigError, OidcIssuer, Problem, Settings, Variables};

use ipnet::IpNet;
use jiff::SpanRelativeTo;
use jiff::fmt::friendly::SpanParser;
use kms_files::text_file;
use kms_service::UnknownPrincipals;
use kms_types::{ClusterId, DayLength, Partition, RegionName};

use serde::Deserialize;
use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::time::Duration;

pub use api::{ApiTls, Forward, https_host_and_port};
pub(crate) use audit::OldSegments;
pub use audit::{AuditConfig, KEEP_BYTES, KEEP_DAYS};
pub use backup::{BackupFolderConfig, BackupRecipients};
pub use identity::IDENTITY_LEASE_MIN;
use kms_tls::TlsFiles;
pub use limits::Limits;
pub use log::{LogConfig, LogFormat};
pub use peer::Peer;
pub use quotas::{RateQuotas, parse_quota};
pub use raft::RaftConfig;
pub use root_key::{MemoryKey, RootKeyProvider, TokenKey};
pub use telemetry::{TelemetryConfig, is_otlp_endpoint};
pub use xks::XksConfig;

/// Everything a node needs to know before it starts.
#[derive(Clone, Debug)]
pub struct NodeConfig {
    /// Region that this node serves.
    pub region: RegionName,
    /// The partition that the cluster's ARNs name.
    pub partition: Partition,
    /// Name of the cluster; part of every certificate's identity.
    pub cluster_id: ClusterId,
    /// Number of this node in the control log's membership, 1 or more.
    pub node_id: u64,
    /// Directory of the store and the audit log; created when absent.
    pub data_dir: PathBuf,
    /// Address of the AWS KMS API.
    pub api_listen: SocketAddr,
    /// Addresses of proxies, which say by the PROXY protocol whom a connection to the AWS KMS API is from.
    pub api_proxies: Vec<IpNet>,
    /// Certificate of the AWS KMS API; without one, it listens on loopback only.
    pub api_tls: Option<ApiTls>,
    /// Which requests for other Regions the API forwards to them.
    pub api_forward: Forward,
    /// The URL under which clients reach the API, if it is configured.
    pub api_url: Option<String>,
    /// The external key store for AWS KMS; none unless configured.
    pub xks: Option<XksConfig>,
    /// Address of the gRPC services (mutual TLS).
    pub grpc_listen: SocketAddr,
    /// Address of `/metrics`, `/healthz` and `/readyz`.
    pub ops_listen: SocketAddr,
    /// All members of the cluster, this node included.
    pub peers: Vec<Peer>,
    /// Whether this node bootstraps the cluster when its store is empty. Exactly one node of a cluster does.
    pub bootstrap: bool,
    /// Where a bootstrap node keeps the present members, for the loss of its data directory.
    pub members_file: PathBuf,
    /// Where the root key comes from.
    pub root_key: RootKeyProvider,
    /// The root key that `root_key` replaces, while the change lasts.
    pub previous_root_key: Option<RootKeyProvider>,
    /// Certificates of the gRPC services.
    pub tls: TlsFiles,
    /// File with the principals that may call this Region.
    pub principals_file: PathBuf,
    /// What becomes of new policies and grants that name principals that do not exist.
    pub unknown_principals: UnknownPrincipals,
    /// PEM files with authorities whose attestation documents are accepted besides AWS's.
    pub attestation_roots: Vec<PathBuf>,
    /// Identity providers whose tokens become sessions of roles.
    pub oidc_issuers: Vec<OidcIssuer>,
    /// How long a "day" of waiting and rotation periods lasts.
    pub day_length: DayLength,
    /// Whether `meridian dev` has started the node. No key of the file sets it.
    pub is_development: bool,
    /// Whether the node opens a data directory from below the floor. No key of the file sets it.
    pub migrates: bool,
    /// How long principals of the directory are accepted without confirmation by a majority.
    pub identity_lease: Duration,
    /// Timing and sizes of the control log.
    pub raft: RaftConfig,
    /// Bounds on what clients may ask for at once.
    pub limits: Limits,
    /// How long an epoch of the Region KEK lasts, in days.
    pub kek_rotation_days: u32,
    /// Resource quotas.
    pub quotas: kms_service::Quotas,
    /// Rate quotas.
    pub request_rates: RateQuotas,
    /// Most keys with metrics of their own.
    pub key_series: usize,
    /// Settings of the audit log.
    pub audit: AuditConfig,
    /// The recipients for whom backups may be made.
    pub backup_recipients: BackupRecipients,
    /// The folder with a backup of every change; none unless configured.
    pub backup_folder: Option<BackupFolderConfig>,
    /// Whether a Region without a backup folder on another file system has a finding.
    pub(crate) is_backup_required: bool,
    /// Where traces go; nowhere unless configured.
    pub telemetry: Option<TelemetryConfig>,
    /// Form and detail of the log on standard error.
    pub log: LogConfig,
    /// What a new node takes over of this file.
    pub settings: Settings,
}

/// The file as written. Everything is optional here so that the check can report all that is missing at once.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct RawConfig {
    region: Option<String>,
    partition: Option<String>,
    cluster_id: Option<String>,
    node_id: Option<u64>,
    data_dir: Option<String>,
    bootstrap: Option<bool>,
    day_length: Option<String>,
    unknown_principals: Option<String>,
    #[serde(default)]
    identity: identity::RawIdentity,
    #[serde(default)]
    attestation: attestation::RawAttestation,
    #[serde(default)]
    sts: sts::RawSts,
    principals_file: Option<String>,
    api: Option<api::RawApi>,
    xks: Option<xks::RawXks>,
    grpc: Option<RawListen>,
    ops: Option<RawListen>,
    tls: Option<tls::RawTls>,
    root_key: Option<root_key::RawRootKey>,
    previous_root_key: Option<root_key::RawRootKey>,
    #[serde(default)]
    region_kek: region_kek::RawRegionKek,
    #[serde(default)]
    raft: raft::RawRaft,
    #[serde(default)]
    limits: limits::RawLimits,
    #[serde(default)]
    quotas: quotas::RawQuotas,
    #[serde(default)]
    metrics: metrics::RawMetrics,
    #[serde(default)]
    audit: audit::RawAudit,
    #[serde(default)]
    backup: backup::RawBackup,
    #[serde(default)]
    telemetry: telemetry::RawTelemetry,
    #[serde(default)]
    log: log::RawLog,
    #[serde(default, rename = "peer")]
    peers: Vec<peer::RawPeer>,
}

/// `[grpc]` and `[ops]`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct RawListen {
    listen: Option<String>,
}

impl NodeConfig {
    /// Reads and checks a configuration file, without variables. Relative paths start at the file's directory.
    ///
    /// # Errors
    /// [`ConfigError`] with every mistake that was found.
    pub fn load(path: &Path) -> Result<Self, ConfigError> {
        super::Written::read(Some(path), Variables::default())?.check()
    }

    /// Returns whether this node only votes.
    pub(crate) fn is_witness(&self) -> bool {
        self.peers
            .iter()
            .any(|peer| peer.node_id == self.node_id && peer.role == kms_core::control::RegionRole::Witness)
    }

    #[cfg(test)]
    pub(super) fn parse(text: &str, base: &Path) -> Result<Self, Vec<Problem>> {
        Self::parse_with(text, base, &Variables::default(), None)
    }

    /// Checks the text of a configuration file with the variables that change it; relative paths start at `base`.
    pub(super) fn parse_with(
        text: &str,
        base: &Path,
        variables: &Variables,
        unit: Option<&super::ServiceUnit>,
    ) -> Result<Self, Vec<Problem>> {
        // The file alone comes first, because only its text has the lines of mistakes.
        text_file::from_toml::<RawConfig>(text).map_err(|fault| vec![fault.into()])?;
        let mut table: toml::Table = text_file::from_toml(text).map_err(|fault| vec![fault.into()])?;
        let of_file = Settings::of(&table, base);
        let mut problems = variables.apply(&mut table);
        let settings = Settings::of(&table, base).with_variables_over(&of_file);
        let raw = table.try_into::<RawConfig>().map_err(|error| vec![Problem::new("file", error.message())])?;
        let mut check = Checker { base: base.to_owned(), problems: Vec::new(), unit: unit.cloned() };
        let config = check.config(raw, settings);
        problems.extend(check.problems.into_iter().map(|problem| problem.with_sources(variables)));
        config.filter(|_| problems.is_empty()).ok_or(problems)
    }
}

/// Reads a length of time such as `7d`, `1h30m`, `30s` or `250ms`. It must be a whole number of milliseconds.
pub fn parse_duration(text: &str) -> Option<Duration> {
    // jiff would read a time of day such as 17:00:00 as 17 hours.
    if text.contains(':') {
        return None;
    }

    let span = SpanParser::new().parse_span(text).ok()?;
    let duration = Duration::try_from(span.to_duration(SpanRelativeTo::days_are_24_hours()).ok()?).ok()?;
    duration.subsec_nanos().is_multiple_of(1_000_000).then_some(duration)
}

/// Collects mistakes while values are read, so that all are reported at once.
struct Checker {
    base: PathBuf,
    problems: Vec<Problem>,
    unit: Option<super::ServiceUnit>,
}

impl Checker {
    fn config(&mut self, mut raw: RawConfig, settings: Settings) -> Option<NodeConfig> {
        let region = self.region("region", raw.region);
        let partition = self.partition(raw.partition);
        let cluster_id = self.cluster_id(raw.cluster_id);
        let node_id = self.node_id("node_id", raw.node_id);
        let data_dir = self.path("data_dir", raw.data_dir);
        let principals_file = self.path("principals_file", raw.principals_file);
        let unknown_principals = self.unknown_principals(raw.unknown_principals.as_deref());
        let attestation_roots = self.paths("attestation.roots", raw.attestation.roots);
        let oidc_issuers = self.oidc_issuers(raw.sts.oidc_issuers);
        let day_length = self.day_length(raw.day_length);
        let identity_lease = self.identity_lease(raw.identity.lease);
        let proxies = raw.api.as_mut().and_then(|api| api.proxy_protocol_from.take());
        let api_proxies = self.networks("api.proxy_protocol_from", proxies);
        let api_forward = self.forward(raw.api.as_mut().and_then(|api| api.forward.take()));
        let api_url = self.api_url(raw.api.as_mut().and_then(|api| api.url.take()));
        let api = self.api(raw.api);
        let xks = raw.xks.and_then(|xks| self.xks(xks, api.as_ref().and_then(|(_, tls)| tls.as_ref())));
        let grpc_listen = self.address("grpc.listen", raw.grpc.and_then(|grpc| grpc.listen));
        let ops_listen = self.address("ops.listen", raw.ops.and_then(|ops| ops.listen));
        let tls = self.tls(raw.tls);
        let root_key = self.required("root_key", raw.root_key);
        let root_key = root_key.and_then(|raw| self.root_key("root_key", raw, data_dir.as_deref()));
        let previous =
            raw.previous_root_key.and_then(|raw| self.root_key("previous_root_key", raw, data_dir.as_deref()));
        let kek_rotation_days = self.number("region_kek.rotation_days", raw.region_kek.rotation_days, 90, 1..=3_650);
        let raft = self.raft(&raw.raft);
        let limits = self.limits(&raw.limits);
        let quotas = self.quotas(&raw.quotas);
        let request_rates = self.request_rates(&raw.quotas);
        let audit = self.audit(&raw.audit);
        if audit.danger_go_on && limits.disk_watch.is_some() {
            let reason =
                "cannot be combined with limits.disk_watch_ms: a machine that has lost its volume would still answer";
            self.problem("audit.danger_go_on", reason);
        }
        let backup_folder = self.backup_folder(&raw.backup, data_dir.as_deref());
        let is_backup_required = raw.backup.required.unwrap_or(true);
        let backup_recipients = self.backup_recipients(raw.backup);
        let key_series = self.count("metrics.key_series", raw.metrics.key_series, 100, 0..=1_000);
        let telemetry = self.telemetry(raw.telemetry);
        let log = self.log(raw.log);
        let peers = self.peers(raw.peers);
        if let (Some(region), Some(node_id), Some(peers)) = (&region, node_id, &peers) {
            self.own_entry(region, node_id, peers);
        }
        if let (Some(partition), Some(peers)) = (partition, &peers) {
            self.partition_of(partition, peers);
        }
        let (api_listen, api_tls) = api?;
        Some(NodeConfig {
            region: region?,
            partition: partition?,
            cluster_id: cluster_id?,
            node_id: node_id?,
            data_dir: data_dir?,
            api_listen,
            api_proxies,
            api_tls,
            api_forward,
            api_url,
            xks,
            grpc_listen: grpc_listen?,
            ops_listen: ops_listen?,
            peers: peers?,
            bootstrap: raw.bootstrap.unwrap_or(false),
            members_file: cache_directory()
                .unwrap_or_else(|| self.base.clone())
                .join(format!("members-of-node-{}", node_id?)),
            root_key: root_key?,
            previous_root_key: previous,
            tls: tls?,
            principals_file: principals_file?,
            unknown_principals: unknown_principals?,
            attestation_roots,
            oidc_issuers,
            day_length: day_length?,
            is_development: false,
            migrates: false,
            identity_lease: identity_lease?,
            kek_rotation_days: u32::try_from(kek_rotation_days).unwrap_or(u32::MAX),
            raft,
            limits,
            quotas,
            request_rates,
            key_series,
            audit,
            backup_recipients,
            backup_folder,
            is_backup_required,
            telemetry,
            log: log?,
            settings,
        })
    }

    fn problem(&mut self, key: impl Into<String>, message: impl Into<String>) {
        self.problems.push(Problem::new(key, message));
    }

    fn required<T>(&mut self, key: &str, value: Option<T>) -> Option<T> {
        if value.is_none() {
            self.problem(key, "is missing");
        }
        value
    }

    fn region(&mut self, key: &str, value: Option<String>) -> Option<RegionName> {
        let value = self.required(key, value)?;
        match RegionName::parse(&value) {
            Ok(region) => Some(region),
            Err(_) => {
                self.problem(key, format!("`{value}` is not a Region name such as eu-west-1"));
                None
            }
        }
    }

    /// Reads the partition. A cluster that is older than the key does not have it, and its ARNs have the default
    /// partition regardless of its Regions.
    fn partition(&mut self, value: Option<String>) -> Option<Partition> {
        let Some(value) = value else { return Some(Partition::default()) };
        let partition = Partition::parse(&value);
        if partition.is_none() {
            self.problem("partition", format!("`{value}` is not a partition such as aws, aws-us-gov or aws-cn"));
        }
        partition
    }

    fn partition_of(&mut self, partition: Partition, peers: &[Peer]) {
        let named = Partition::of_regions(peers.iter().map(|peer| &peer.region));
        if partition != Partition::default() && named != Some(partition) {
            self.problem("partition", format!("is {partition}, to which not all Regions in [[peer]] belong"));
        }
    }

    fn cluster_id(&mut self, value: Option<String>) -> Option<ClusterId> {
        let value = self.required("cluster_id", value)?;
        let parsed = ClusterId::parse(&value).ok();
        if parsed.is_none() {
            self.problem("cluster_id", "must be 1 to 64 characters of a-z, 0-9 and -");
        }
        parsed
    }

    fn node_id(&mut self, key: &str, value: Option<u64>) -> Option<u64> {
        let value = self.required(key, value)?;
        if value == 0 {
            self.problem(key, "must be 1 or more");
            return None;
        }
        Some(value)
    }

    fn path(&mut self, key: &str, value: Option<String>) -> Option<PathBuf> {
        let value = self.required(key, value)?;
        if value.is_empty() {
            self.problem(key, "must not be empty");
            return None;
        }
        Some(self.base.join(value))
    }

    fn paths(&mut self, key: &str, values: Option<Vec<String>>) -> Vec<PathBuf> {
        let values = (1..).zip(values.unwrap_or_default());
        values.filter_map(|(number, value): (usize, _)| self.path(&format!("{key}[{number}]"), Some(value))).collect()
    }

    fn address(&mut self, key: &str, value: Option<String>) -> Option<SocketAddr> {
        let value = self.required(key, value)?;
        match value.parse() {
            Ok(address) => Some(address),
            Err(_) => {
                self.problem(key, format!("`{value}` is not an address such as 127.0.0.1:8711"));
                None
            }
        }
    }

    fn day_length(&mut self, value: Option<String>) -> Option<DayLength> {
        let Some(value) = value else { return Some(DayLength::default()) };
        match parse_duration(&value) {
            Some(length) if length >= DayLength::MIN => Some(DayLength::new(length)),
            Some(_) => {
                self.problem("day_length", "must be 10ms or more");
                None
            }
            None => {
                self.problem("day_length", format!("`{value}` is not a length of time such as 24h, 1s or 250ms"));
                None
            }
        }
    }

    fn unknown_principals(&mut self, value: Option<&str>) -> Option<UnknownPrincipals> {
        match value {
            Some("accept") => Some(UnknownPrincipals::Accept),
            None | Some("refuse") => Some(UnknownPrincipals::Refuse),
            Some(other) => {
                self.problem("unknown_principals", format!("is `{other}`, must be accept or refuse"));
                None
            }
        }
    }

    fn number(&mut self, key: &str, value: Option<u64>, default: u64, range: RangeInclusive<u64>) -> u64 {
        let value = value.unwrap_or(default);
        if !range.contains(&value) {
            self.problem(key, format!("is {value}, must be {} to {}", range.start(), range.end()));
        }
        value
    }

    fn count(&mut self, key: &str, value: Option<u64>, default: u64, range: RangeInclusive<u64>) -> usize {
        usize::try_from(self.number(key, value, default, range)).unwrap_or(usize::MAX)
    }

    fn millis(&mut self, key: &str, value: Option<u64>, default: u64, range: RangeInclusive<u64>) -> Duration {
        Duration::from_millis(self.number(key, value, default, range))
    }
}
