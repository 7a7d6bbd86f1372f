//! `meridian init`: everything that the nodes of a real cluster need, one directory per Region to copy to its machine.

mod administrator;
pub(super) mod backups;
mod members;
mod mirror;
mod retention;
pub(super) mod standby;

use super::node_directory::{NodeDirectories, NodeSettings, systemd};
use crate::exit::Failure;
use crate::output;
use administrator::Administrator;
use anyhow::{Context as _, ensure};
use backups::{BackupArgs, Backups};
use clap::Args;
use kms_client::cluster::{ClusterEndpoint, ClusterFile};
use kms_core::control::RegionRole;
use kms_dev::partition_for;
use kms_files::files;
use kms_node::config::{AcceptedRisks, Peer};
use kms_tls::pki::{self, Authority};
use kms_types::{AccountId, ClusterId, RegionName};
use members::{Member, MemberArgs, Site};
use retention::RetentionArgs;
use std::path::{Path, PathBuf};

/// File of the configuration for AWS's tools.
const AWS_CONFIG: &str = "aws.config";

/// Make certificates, root keys and configuration for a cluster on real machines or in containers.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  meridian init --out prod --cluster-id prod --account 111122223333 \\
      --region us-east-1=kms-use1.example.net --region eu-west-1=kms-euw1.example.net \\
      --region ap-southeast-1=kms-apse1.example.net
  meridian init --out two --cluster-id two --account 111122223333 \\
      --region us-east-1=10.0.0.1 --region eu-west-1=10.1.0.1 --witness eu-north-1=10.2.0.1
  meridian init --containers --out prod --cluster-id prod --account 111122223333 \\
      --api-name kms.example.net --region us-east-1=10.0.0.1:9720 \\
      --region eu-west-1=10.1.0.1:9720 --region sa-east-1=10.2.0.1:9720
  meridian init --out trial --cluster-id trial --account 111122223333 \\
      --region us-east-1=127.0.0.1 --region eu-west-1=127.0.0.2 --region sa-east-1=127.0.0.3

Then copy DIR/<region> to each machine, run `meridian node --config node.toml` there, and operate
the cluster with `meridian status --cluster DIR/cluster.toml`. With --systemd, each directory has a
unit too, and the paths in node.toml are those of the unit. DIR/aws.config is for AWS_CONFIG_FILE.

Each Region needs its backup folder on another volume than its data, and the cluster needs an audit
mirror on another machine. A trial needs neither: if all addresses are loopback, the files accept
both risks.

Afterwards move DIR/ca/ca-key.pem, DIR/backup-keys/identity.key and each root.key and node-key.pem
to offline storage: they give access to key material. Without its root.key, a Region's keys cannot
be decrypted. Without identity.key, no backup can be opened.")]
pub(crate) struct InitArgs {
    /// Directory to write to; must not exist or be empty.
    #[arg(long, value_name = "DIR")]
    out: PathBuf,
    /// Name of the cluster: 1 to 64 characters of a-z, 0-9 and -.
    #[arg(long, value_name = "NAME")]
    cluster_id: String,
    /// Account of the first administrator: 12 digits.
    #[arg(long, value_name = "ACCOUNT")]
    account: String,
    #[command(flatten)]
    members: MemberArgs,
    #[command(flatten)]
    settings: NodeSettings,
    #[command(flatten)]
    backups: BackupArgs,
    #[command(flatten)]
    retention: RetentionArgs,
}

pub(crate) fn run(args: InitArgs) -> anyhow::Result<()> {
    let written = write(&args)?;
    report(&args, &written)
}

/// What `init` has written.
#[derive(Debug)]
pub(super) struct Written {
    pub(super) members: Vec<Member>,
    backups: Option<Backups>,
}

impl Written {
    /// Returns what to do on a Region's machine, in the copied directory.
    pub(super) fn installation(&self, settings: &NodeSettings) -> String {
        match &self.backups {
            Some(backups) if settings.systemd => backups.added_to(&settings.installation()),
            Some(_) | None => settings.installation(),
        }
    }
}

/// Writes all files of the cluster.
pub(super) fn write(args: &InitArgs) -> anyhow::Result<Written> {
    let members = args.members.members(&args.settings)?;
    let regions: Vec<RegionName> = members.iter().map(|member| member.node.region.clone()).collect();
    let partition = partition_for(&regions)?;
    let account = AccountId::parse(&args.account).map_err(|_invalid| Failure::usage("--account must be 12 digits"))?;
    let cluster_id = ClusterId::parse(&args.cluster_id)
        .map_err(|_invalid| Failure::usage("--cluster-id must be 1 to 64 characters of a-z, 0-9 and -"))?;
    let backups = args.backups.plan(&args.settings)?;
    let audit_retention = args.retention.template(&args.settings)?;
    let moving =
        members.iter().filter(|_| args.settings.standby).map(|it| Ok((&it.node.region, standby::address(&it.host)?)));
    let moving = moving.collect::<Result<Vec<_>, Failure>>()?;
    files::create_private_directory(&args.out).with_context(|| format!("cannot create {}", args.out.display()))?;
    ensure!(std::fs::read_dir(&args.out)?.next().is_none(), "{} is not empty", args.out.display());

    let ca_directory = args.out.join("ca");
    files::create_private_directory(&ca_directory)?;
    let authority = Authority::create(&cluster_id, &ca_directory)?;
    let backups = backups.map(|plan| plan.with_keys(&args.out)).transpose()?;
    let accepted_risks = match Site::of(&members) {
        Site::OneMachine => AcceptedRisks::ALL,
        Site::Machines => AcceptedRisks { no_backup: backups.is_none(), no_mirror: false },
    };

    let administrator = Administrator::generate()?;
    let principals = administrator.principals(partition, account);
    let peers: Vec<Peer> = members.iter().map(|member| member.node.clone()).collect();
    for Member { node, names, settings, api_url, .. } in &members {
        // A witness ignores its backup folder, but the same commands install every member.
        let backups = backups.as_ref();
        let directories = NodeDirectories {
            settings,
            cluster_id: &cluster_id,
            partition,
            authority: &authority,
            principals: &principals,
            api_url: api_url.as_deref(),
            peers: &peers,
            backups: backups.map(|backups| &backups.section),
            audit_retention: audit_retention.as_ref(),
            accepted_risks,
        };
        let directory = args.out.join(node.region.as_str());
        directories.write(&directory, node, names, node.node_id == 1)?;
        backups.map_or(Ok(()), |backups| backups.write(&directory))?;
        args.retention.write(&directory, &args.settings)?;
    }
    moving.into_iter().try_for_each(|(region, address)| standby::write(&args.out.join(region.as_str()), address))?;
    authority.issue_operator()?.write(&args.out, "operator")?;
    write_cluster_file(args, &members)?;
    mirror::write(&args.out, &args.settings)?;
    let aws_config = administrator.aws_config(&members, &ca_directory.canonicalize()?.join(pki::CA_CERTIFICATE));
    files::create_private(&args.out.join(AWS_CONFIG), aws_config.as_bytes())?;
    for (name, unit) in systemd::BACKUP_UNITS.iter().filter(|_| args.settings.systemd) {
        files::replace(&args.out.join(name), unit.as_bytes(), 0o644)?;
    }
    Ok(Written { members, backups })
}

fn write_cluster_file(args: &InitArgs, members: &[Member]) -> anyhow::Result<()> {
    let endpoint =
        |member: &Member| ClusterEndpoint { region: member.node.region.to_string(), grpc: member.node.address.clone() };
    let file = ClusterFile {
        cluster_id: args.cluster_id.clone(),
        ca: Path::new("ca").join(pki::CA_CERTIFICATE),
        cert: "operator.pem".into(),
        key: "operator-key.pem".into(),
        audit_mirror: Some(mirror::records(&args.settings)),
        endpoints: members.iter().map(endpoint).collect(),
    };
    files::replace(&args.out.join("cluster.toml"), toml::to_string(&file)?.as_bytes(), 0o600)?;
    Ok(())
}

fn report(args: &InitArgs, written: &Written) -> anyhow::Result<()> {
    let Written { members, backups } = written;
    let out = args.out.display();
    let rows = members.iter().map(|Member { node, endpoint, .. }| {
        let (role, endpoint) = match node.role {
            RegionRole::Full => ("Region", endpoint.as_str()),
            RegionRole::Witness => ("witness", "-"),
        };
        let copy = format!("{out}/{}", node.region);
        vec![node.region.to_string(), role.to_owned(), node.address.clone(), copy, endpoint.to_owned()]
    });
    let fit = output::Fit { optional: &["ROLE", "PEER ADDRESS"], least: &[("COPY TO ITS MACHINE", 24)] };
    output::line(fit.table(&["REGION", "ROLE", "PEER ADDRESS", "COPY TO ITS MACHINE", "ENDPOINT"], rows));

    // The mount comes before the installation, which creates the folder and starts the node.
    let site = Site::of(members);
    match backups {
        Some(backups) => output::line(format_args!("\n{}", backups.advice(&args.settings, site))),
        None => output::line(format_args!("\n{}", backups::DECLINED)),
    }
    output::line(written.installation(&args.settings));
    output::line(mirror::advice(&args.out, &args.settings, site));
    output::line(args.retention.advice(&args.settings));
    output::line(format_args!(
        "From here         meridian status --cluster {out}/cluster.toml\n\
         AWS tools         export AWS_CONFIG_FILE='{}'\n\
         Credentials       {out}/REGION/principals.toml",
        std::path::absolute(args.out.join(AWS_CONFIG))?.display().to_string().replace('\'', r"'\''"),
    ));
    output::line(format_args!("Take offline      {out}/ca/ca-key.pem, and each root.key and node-key.pem"));
    if let Some(identity) = backups.as_ref().and_then(|backups| backups.identity.as_ref()) {
        output::line(format_args!("                  {}, which opens every backup", identity.display()));
    }

    members::warnings(members).iter().for_each(|warning| output::note(format_args!("meridian: warning: {warning}")));
    Ok(())
}
