//! The options of `meridian init`, in groups.

use crate::cli::node_args::{ApiNameArgs, name, region_name};
use crate::cli::time;
use clap::{ArgGroup, Args, value_parser};
use kms_node::config::{KEEP_BYTES, KEEP_DAYS};
use kms_setup::init::{self, BackupOptions, Member, Place, Retention};
use kms_setup::node_directory::{DEFAULTS, NodeSettings};
use std::net::IpAddr;
use std::path::PathBuf;

/// The options that name members.
#[derive(Debug, Args)]
pub(super) struct MemberArgs {
    /// A Region and the host under which the others reach it; repeat per Region. The first one bootstraps the cluster. PORT
    /// takes the place of --grpc-port.
    #[arg(long = "region", value_name = "REGION=HOST[:PORT]", required = true, value_parser = place)]
    regions: Vec<Place>,
    /// A member that only votes and holds no keys, for two Regions.
    #[arg(long = "witness", value_name = "REGION=HOST[:PORT]", value_parser = place)]
    witnesses: Vec<Place>,
    #[command(flatten)]
    api_names: ApiNameArgs,
}

impl MemberArgs {
    /// Returns the Regions, and then the witnesses.
    pub(super) fn members(&self, common: &NodeSettings) -> kms_client::Result<Vec<Member>> {
        init::members(&self.regions, &self.witnesses, &self.api_names.names(), common)
    }
}

/// Ports and timing, which are usually the same in every Region.
#[derive(Debug, Args)]
pub(super) struct SettingsArgs {
    /// Port of the AWS KMS API (HTTPS).
    #[arg(long, value_name = "PORT", default_value_t = DEFAULTS.api_port)]
    api_port: u16,
    /// Port of the gRPC services.
    #[arg(long, value_name = "PORT", default_value_t = DEFAULTS.grpc_port)]
    grpc_port: u16,
    /// Port of metrics and health.
    #[arg(long, value_name = "PORT", default_value_t = DEFAULTS.ops_port)]
    ops_port: u16,
    /// Address of metrics and health, which have no authentication [default: loopback, or all with --containers].
    #[arg(long, value_name = "IP")]
    ops_address: Option<IpAddr>,
    /// One-way latency between the two most distant Regions, such as 50ms; it sets heartbeats and election timeouts.
    /// A lower value makes a failover faster. A bare number means milliseconds.
    #[arg(long, value_name = "DURATION", default_value_t = DEFAULTS.latency, value_parser = time::whole(time::MILLISECONDS, 0..=1_000_u64))]
    latency: u64,
    /// Write for machines with systemd: a unit beside each node.toml, data in /var/lib/meridian, the root key as a
    /// credential.
    #[arg(long)]
    systemd: bool,
    /// Write for the container image: data in the volume /var/lib/meridian, metrics and health on all addresses.
    #[arg(long, conflicts_with = "systemd")]
    containers: bool,
    /// Write for Regions that Pacemaker moves between machines with a replicated volume (examples/standby.md). Each host must
    /// be the IP address that moves with its Region.
    #[arg(long, requires = "systemd", conflicts_with = "backup_directory")]
    standby: bool,
}

impl SettingsArgs {
    pub(super) const fn settings(&self) -> NodeSettings {
        let Self { api_port, grpc_port, ops_port, ops_address, latency, systemd, containers, standby } = *self;
        NodeSettings { api_port, grpc_port, ops_port, ops_address, latency, systemd, containers, standby }
    }
}

/// The options for backups.
#[derive(Debug, Args)]
pub(super) struct BackupArgs {
    /// Encrypt backups to this public key, recipient.pub of `meridian backup keygen` [default: a new key pair in
    /// DIR/backup-keys].
    #[arg(long, value_name = "FILE")]
    backup_recipient: Option<PathBuf>,
    /// The backup folder on each machine; put it on another volume than the data [default: /var/backups/meridian with
    /// --systemd or --containers, otherwise `backups` beside node.toml].
    #[arg(long, value_name = "DIR", value_parser = absolute)]
    backup_directory: Option<String>,
    /// Set up no backups, and accept that a lost disk takes the Region's single-Region keys.
    #[arg(long, conflicts_with_all = ["backup_recipient", "backup_directory", "standby"])]
    no_backup: bool,
}

impl BackupArgs {
    /// Returns `None` for `--no-backup`.
    pub(super) fn options(&self) -> Option<BackupOptions> {
        if self.no_backup {
            return None;
        }
        Some(BackupOptions { recipient: self.backup_recipient.clone(), directory: self.backup_directory.clone() })
    }
}

/// The options for old audit records.
#[derive(Debug, Args)]
#[command(group(ArgGroup::new("old_audit_records").args(["audit_archive_to", "audit_expire"])))]
pub(super) struct RetentionArgs {
    /// Move old audit records to this folder on each machine. Put it on another volume than the data. Without this option
    /// or --audit-expire, the log grows until its volume is full.
    #[arg(long, value_name = "DIR", value_parser = absolute)]
    audit_archive_to: Option<String>,
    /// Delete old audit records.
    #[arg(long)]
    audit_expire: bool,
    /// Audit records are old beyond this size of the log [default: half of its volume, unless --audit-keep-days is given].
    #[arg(long, value_name = "BYTES", requires = "old_audit_records", value_parser = value_parser!(u64).range(KEEP_BYTES))]
    audit_keep_bytes: Option<u64>,
    /// Audit records are old after this many whole days, such as 400 or 400d.
    #[arg(long, value_name = "DURATION", requires = "old_audit_records", value_parser = time::whole(time::DAYS, KEEP_DAYS))]
    audit_keep_days: Option<u64>,
}

impl RetentionArgs {
    pub(super) fn retention(&self) -> Retention {
        Retention {
            archive_to: self.audit_archive_to.clone(),
            expire: self.audit_expire,
            keep_bytes: self.audit_keep_bytes,
            keep_days: self.audit_keep_days,
        }
    }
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

/// Accepts a path that a shell and a systemd unit read without quotes.
fn absolute(path: &str) -> Result<String, String> {
    let is_plain = path.chars().all(|c| c.is_alphanumeric() || "/._-".contains(c));
    if path.starts_with('/') && is_plain {
        return Ok(path.to_owned());
    }
    Err("must be an absolute path of letters, digits, `.`, `_` and `-`".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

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
}
