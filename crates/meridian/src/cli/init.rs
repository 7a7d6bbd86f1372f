//! `meridian init`: everything that the nodes of a real cluster need, one directory per Region to copy to its machine.

use super::cluster::{ClusterEndpoint, ClusterFile};
use super::node_directory::{NodeDirectories, NodeSettings, region_and_host, systemd};
use crate::exit::Failure;
use crate::output;
use crate::partition::partition_for;
use anyhow::{Context as _, ensure};
use base64::Engine as _;
use clap::Args;
use kms_core::control::RegionRole;
use kms_files::files;
use kms_node::config::{Peer, quote};
use kms_tls::pki::{self, Authority};
use kms_types::{AccountId, ClusterId, Partition, RegionName};
use std::path::{Path, PathBuf};
use zeroize::Zeroizing;

/// Make certificates, root keys and configuration for a cluster on real machines.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  meridian init --out prod --cluster-id prod --account 111122223333 \\
      --region us-east-1=kms-use1.example.net --region eu-west-1=kms-euw1.example.net \\
      --region ap-southeast-1=kms-apse1.example.net
  meridian init --out two --cluster-id two --account 111122223333 \\
      --region us-east-1=10.0.0.1 --region eu-west-1=10.1.0.1 --witness eu-north-1=10.2.0.1

Then copy DIR/<region> to each machine, run `meridian node --config node.toml` there, and operate the
cluster with `meridian status --cluster DIR/cluster.toml`. With --systemd, each directory has a unit too, and
the paths in node.toml are those of the unit. Keep DIR/ca offline: its key can issue
certificates for every operator. Back up each root.key separately from the data: without it, a Region's keys
cannot be decrypted.")]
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
    /// A Region and the host under which the others reach it; repeat per Region. The first one founds the cluster.
    #[arg(long = "region", value_name = "REGION=HOST", required = true, value_parser = region_and_host)]
    regions: Vec<(RegionName, String)>,
    /// A member that only votes and holds no keys, for two Regions.
    #[arg(long = "witness", value_name = "REGION=HOST", value_parser = region_and_host)]
    witnesses: Vec<(RegionName, String)>,
    #[command(flatten)]
    settings: NodeSettings,
}

pub(crate) fn run(args: InitArgs) -> anyhow::Result<()> {
    let members = write(&args)?;
    report(&args, &members);
    Ok(())
}

/// Writes everything and returns the members.
pub(super) fn write(args: &InitArgs) -> anyhow::Result<Vec<Member>> {
    let members = members(args)?;
    let regions: Vec<RegionName> = members.iter().map(|member| member.node.region.clone()).collect();
    let partition = partition_for(&regions)?;
    let account = AccountId::parse(&args.account).map_err(|_invalid| Failure::usage("--account must be 12 digits"))?;
    let cluster_id = ClusterId::parse(&args.cluster_id)
        .map_err(|_invalid| Failure::usage("--cluster-id must be 1 to 64 characters of a-z, 0-9 and -"))?;
    files::create_private_directory(&args.out).with_context(|| format!("cannot create {}", args.out.display()))?;
    ensure!(std::fs::read_dir(&args.out)?.next().is_none(), "{} is not empty", args.out.display());

    let ca_directory = args.out.join("ca");
    files::create_private_directory(&ca_directory)?;
    let authority = Authority::create(&cluster_id, &ca_directory)?;
    let principals = principals(partition, account)?;
    let peers: Vec<Peer> = members.iter().map(|member| member.node.clone()).collect();
    let directories = NodeDirectories {
        settings: &args.settings,
        cluster_id: &cluster_id,
        partition,
        authority: &authority,
        principals: &principals,
        peers: &peers,
    };
    for Member { node, host } in &members {
        directories.write(&args.out.join(node.region.as_str()), node, host, node.node_id == 1)?;
    }
    authority.issue_operator()?.write(&args.out, "operator")?;
    write_cluster_file(args, &members)?;
    for (name, unit) in systemd::BACKUP_UNITS.iter().filter(|_| args.settings.systemd) {
        files::replace(&args.out.join(name), unit.as_bytes(), 0o644)?;
    }
    Ok(members)
}

/// A member of the new cluster.
#[derive(Debug)]
pub(super) struct Member {
    node: Peer,
    host: String,
}

fn members(args: &InitArgs) -> anyhow::Result<Vec<Member>> {
    let regions = args.regions.iter().map(|named| (named, RegionRole::Full));
    let witnesses = args.witnesses.iter().map(|named| (named, RegionRole::Witness));
    let member = |(node_id, ((region, host), role)): (u64, (&(RegionName, String), RegionRole))| {
        let node = Peer { region: region.clone(), node_id, address: args.settings.address(host), role };
        Member { node, host: host.clone() }
    };
    let members: Vec<Member> = (1..).zip(regions.chain(witnesses)).map(member).collect();
    for (index, Member { node, .. }) in members.iter().enumerate() {
        if members.iter().take(index).any(|other| other.node.region == node.region) {
            return Err(Failure::usage(format!("{} is named twice", node.region)).into());
        }
    }
    Ok(members)
}

/// Creates the principals file with one administrator and random credentials. It is the same in every Region.
fn principals(partition: Partition, account: AccountId) -> anyhow::Result<Zeroizing<String>> {
    let mut secret = Zeroizing::new([0_u8; 30]);
    getrandom::fill(secret.as_mut_slice()).context("no random bytes")?;
    let mut id = [0_u8; 6];
    getrandom::fill(&mut id).context("no random bytes")?;
    let secret = Zeroizing::new(base64::engine::general_purpose::STANDARD.encode(secret.as_slice()));
    Ok(Zeroizing::new(format!(
        "# The principals of this Region. Use the same file in every Region.\n[[principal]]\n\
         access_key = {}\nsecret_key = {}\n\
         arn = {}\naccount = {}\nadministrator = true\n",
        quote(&format!("MERIDIAN{}", hex::encode_upper(id))),
        quote(&secret),
        quote(&format!("arn:{partition}:iam::{account}:user/administrator")),
        quote(account.as_str()),
    )))
}

fn write_cluster_file(args: &InitArgs, members: &[Member]) -> anyhow::Result<()> {
    let endpoint =
        |member: &Member| ClusterEndpoint { region: member.node.region.to_string(), grpc: member.node.address.clone() };
    let file = ClusterFile {
        cluster_id: args.cluster_id.clone(),
        ca: Path::new("ca").join(pki::CA_CERTIFICATE),
        cert: "operator.pem".into(),
        key: "operator-key.pem".into(),
        endpoints: members.iter().map(endpoint).collect(),
    };
    files::replace(&args.out.join("cluster.toml"), toml::to_string(&file)?.as_bytes(), 0o600)?;
    Ok(())
}

fn report(args: &InitArgs, members: &[Member]) {
    let out = args.out.display();
    let rows = members.iter().map(|Member { node, .. }| {
        let role = match node.role {
            RegionRole::Full => "Region",
            RegionRole::Witness => "witness",
        };
        let copy = format!("{out}/{}", node.region);
        vec![node.region.to_string(), role.to_owned(), node.address.clone(), copy]
    });
    output::line(output::table(&["REGION", "ROLE", "PEER ADDRESS", "COPY TO ITS MACHINE"], rows));
    output::line(args.settings.installation());
    output::line(format_args!(
        "From here         meridian status --cluster {out}/cluster.toml\n\
         AWS tools         AWS_CA_BUNDLE={out}/ca/ca.pem AWS_ENDPOINT_URL=https://HOST:{}\n\
         Credentials       {out}/REGION/principals.toml",
        args.settings.api_port,
    ));
}
