//! Configuration of one node: `node.toml` and its environment variables, turned into parsed types, all mistakes reported together.
//!
//! Secrets are named by file path, never by value. This is also the one place that reads the process environment.

mod attestation_roots;
mod backup_recipient;
mod environment;
mod node_toml;
mod principals;
mod private_file;
mod problems;
mod root_key;
mod settings;
mod template;
mod token_issuers;
mod unit;
mod variables;
mod written;

pub use attestation_roots::load_attestation_roots;
pub use backup_recipient::read_recipient;
pub use environment::{runtime_directory, system_authorities};
pub(crate) use node_toml::OldSegments;
pub use node_toml::{
    ApiTls, AuditConfig, BackupFolderConfig, BackupRecipients, Forward, IDENTITY_LEASE_MIN, KEEP_BYTES, KEEP_DAYS,
    Limits, LogConfig, LogFormat, MemoryKey, NodeConfig, Peer, RaftConfig, RateQuotas, RootKeyProvider,
    TelemetryConfig, TokenKey, XksConfig, https_host_and_port, is_otlp_endpoint, parse_duration, parse_quota,
};
pub use principals::{
    NO_PRINCIPALS, Principal, is_access_key, load_development_principals, load_principals, parse_principals,
    principals_fingerprint,
};
pub use private_file::read_private_text;
pub use problems::{ConfigError, Problem};
pub use root_key::{RootKeyError, create_root_key, root_key_file_fingerprint};
pub use settings::{Setting, Settings, file_names};
pub use template::{
    AcceptedRisks, BackupTemplate, NodeTemplate, RetentionTemplate, RootKeyPlace, quote, raft_timing_ms, with_peers,
};
pub use token_issuers::{KeyFetch, OidcIssuer, check_token_issuers};
pub use unit::ServiceUnit;
pub use variables::Variables;
pub use written::Written;

#[cfg(test)]
mod manual;
#[cfg(test)]
mod tests;
