//! The files of a new cluster: a directory for each Region's machine, the CA, and the operator's files.

mod administrator;
pub(crate) mod backups;
mod members;
mod mirror;
mod retention;

pub use backups::BackupOptions;
pub use members::{Member, Place, members, warnings};
pub use retention::Retention;

use crate::node_directory::{NodeDirectories, NodeSettings};
use crate::{standby, systemd};
use administrator::Administrator;
use anyhow::{Context as _, ensure};
use backups::Backups;
use kms_client::cluster::{ClusterEndpoint, ClusterFile};
use kms_files::files;
use kms_node::config::{AcceptedRisks, Peer};
use kms_tls::pki::{self, Authority};
use kms_types::{AccountId, ClusterId, Partition};
use members::Site;
use std::path::{Path, PathBuf};

/// File of the configuration for AWS's tools.
pub const AWS_CONFIG: &str = "aws.config";

/// A cluster whose files are to be written.
#[derive(Debug)]
pub struct NewCluster {
    /// The directory to write to. It must not exist, or be empty.
    pub out: PathBuf,
    /// The name of the cluster.
    pub cluster_id: ClusterId,
    /// The partition of its Regions.
    pub partition: Partition,
    /// The account of its first administrator.
    pub account: AccountId,
    /// Its Regions and witnesses. The first one bootstraps it.
    pub members: Vec<Member>,
    /// What the members have in common.
    pub settings: NodeSettings,
    /// `None` if the operator accepts the lack of backups.
    pub backups: Option<BackupOptions>,
    /// What happens to old audit records.
    pub retention: Retention,
}

/// What the operator has to do with the written files.
#[derive(Debug)]
pub struct Written {
    /// Paragraphs of instructions, in the order in which to follow them.
    pub instructions: Vec<String>,
    /// The file of the private key that opens backups, if it is new.
    pub backup_identity: Option<PathBuf>,
}

/// Writes all files of a cluster.
///
/// # Errors
/// Fails when the options contradict each other, the directory is not empty, or a file cannot be written.
pub fn write(cluster: &NewCluster) -> anyhow::Result<Written> {
    let NewCluster { out, cluster_id, members, settings: common, retention, .. } = cluster;
    let backups = cluster.backups.as_ref().map(|options| options.plan(common)).transpose()?;
    let audit_retention = retention.template(common)?;
    let moving = members.iter().filter(|_| common.standby).map(|it| Ok((&it.node.region, standby::address(&it.host)?)));
    let moving = moving.collect::<kms_client::Result<Vec<_>>>()?;
    files::create_private_directory(out).with_context(|| format!("cannot create {}", out.display()))?;
    ensure!(std::fs::read_dir(out)?.next().is_none(), "{} is not empty", out.display());

    let ca_directory = out.join("ca");
    files::create_private_directory(&ca_directory)?;
    let authority = Authority::create(cluster_id, &ca_directory)?;
    let backups = backups.map(|plan| plan.with_keys(out)).transpose()?;
    let accepted_risks = match Site::of(members) {
        Site::OneMachine => AcceptedRisks::ALL,
        Site::Machines => AcceptedRisks { no_backup: backups.is_none(), no_mirror: false },
    };

    let administrator = Administrator::generate()?;
    let principals = administrator.principals(cluster.partition, cluster.account);
    let peers: Vec<Peer> = members.iter().map(|member| member.node.clone()).collect();
    for Member { node, names, settings, api_url, .. } in members {
        // A witness ignores its backup folder, but the same commands install every member.
        let backups = backups.as_ref();
        let directories = NodeDirectories {
            settings,
            cluster_id,
            partition: cluster.partition,
            authority: &authority,
            principals: &principals,
            api_url: api_url.as_deref(),
            peers: &peers,
            backups: backups.map(|backups| &backups.section),
            audit_retention: audit_retention.as_ref(),
            accepted_risks,
        };
        let directory = out.join(node.region.as_str());
        directories.write(&directory, node, names, node.node_id == 1)?;
        backups.map_or(Ok(()), |backups| backups.write(&directory))?;
        retention.write(&directory, common)?;
    }
    moving.into_iter().try_for_each(|(region, address)| standby::write(&out.join(region.as_str()), address))?;
    authority.issue_operator()?.write(out, "operator")?;
    write_cluster_file(cluster)?;
    mirror::write(out, common)?;
    let aws_config = administrator.aws_config(members, &ca_directory.canonicalize()?.join(pki::CA_CERTIFICATE));
    files::create_private(&out.join(AWS_CONFIG), aws_config.as_bytes())?;
    for (name, unit) in systemd::BACKUP_UNITS.iter().filter(|_| common.systemd) {
        files::replace(&out.join(name), unit.as_bytes(), 0o644)?;
    }

    let instructions = instructions(cluster, backups.as_ref());
    Ok(Written { instructions, backup_identity: backups.and_then(|backups| backups.identity) })
}

fn write_cluster_file(cluster: &NewCluster) -> anyhow::Result<()> {
    let endpoint =
        |member: &Member| ClusterEndpoint { region: member.node.region.to_string(), grpc: member.node.address.clone() };
    let file = ClusterFile {
        cluster_id: cluster.cluster_id.to_string(),
        ca: Path::new("ca").join(pki::CA_CERTIFICATE),
        cert: "operator.pem".into(),
        key: "operator-key.pem".into(),
        audit_mirror: Some(mirror::records(&cluster.settings)),
        endpoints: cluster.members.iter().map(endpoint).collect(),
    };
    files::replace(&cluster.out.join("cluster.toml"), toml::to_string(&file)?.as_bytes(), 0o600)?;
    Ok(())
}

fn instructions(cluster: &NewCluster, backups: Option<&Backups>) -> Vec<String> {
    let settings = &cluster.settings;
    let site = Site::of(&cluster.members);
    let folder = backups.map_or_else(|| backups::DECLINED.to_owned(), |backups| backups.advice(settings, site));
    let installation = match backups {
        Some(backups) if settings.systemd => backups.added_to(&settings.installation()),
        Some(_) | None => settings.installation(),
    };

    // The mount comes before the installation, which creates the folder and starts the node.
    vec![folder, installation, mirror::advice(&cluster.out, settings, site), cluster.retention.advice(settings)]
}
