//! `meridian certificates`: further certificates of a cluster that `meridian init` made.

pub(super) mod former;
mod replacement;
mod revocation;

use super::cluster::ClusterArgs;
use crate::exit::Failure;
use crate::output;
use anyhow::Context as _;
use clap::{Args, Subcommand};
use kms_client::Cluster;
use kms_setup::certificate_names::{hosts_in, hosts_of};
use kms_setup::node_directory::TAKE_OFFLINE;
use kms_tls::PeerIdentity;
use kms_tls::pki::{self, Authority, Issued, PkiError, principal_uri};
use kms_types::OperatorName;
use std::path::{Path, PathBuf};

/// Issue certificates with the key of a cluster's CA, and revoke them.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  meridian certificates renew prod                   for the node of every Region, and for operators
  meridian certificates renew prod eu-west-1         for the node of one Region
  meridian certificates principal prod app           a client certificate for the gRPC services
  meridian certificates revoke old.pem --cluster prod/cluster.toml
  meridian certificates replace-authority prod --begin

DIR is what `meridian init` wrote, with the CA's key in DIR/ca. The CA may be a
company's. If a new certificate would not verify, no file is changed. Copy the new node.pem and
node-key.pem to the Region's machine and send the node a SIGHUP (`systemctl reload meridian-node`):
it uses them for new connections. Certificates last five years. The metric
meridian_certificate_expires_seconds has the rest.")]
pub(crate) struct CertificatesArgs {
    #[command(subcommand)]
    command: CertificatesCommand,
}

#[derive(Debug, Subcommand)]
enum CertificatesCommand {
    /// Replace the certificates and keys of nodes in DIR; without a Region, those of all nodes and of operators.
    #[command(after_help = "Examples:
  meridian certificates renew prod eu-west-1")]
    Renew {
        /// Directory that `meridian init` wrote.
        #[arg(value_name = "DIR")]
        directory: PathBuf,
        /// Regions.
        #[arg(value_name = "REGION")]
        regions: Vec<String>,
    },
    /// Issue a client certificate for a principal. The principal's `certificate` in principals.toml, or `meridian
    /// identity user`, names its URI.
    #[command(after_help = "Examples:
  meridian certificates principal prod orders")]
    Principal {
        /// Directory that `meridian init` wrote.
        #[arg(value_name = "DIR")]
        directory: PathBuf,
        /// Name in the certificate: letters, digits, `-`, `_` and `.`.
        #[arg(value_name = "NAME")]
        name: String,
    },
    /// Make every Region refuse a certificate of a Region or a principal. Give its holder a new one first.
    #[command(after_help = "Examples:
  meridian certificates revoke old-node.pem --cluster prod")]
    Revoke {
        /// The certificate's PEM file, or its serial number in hexadecimal digits. A short number needs its issuer: SERIAL@ISSUER as
        /// `meridian status` prints it, or SERIAL@any for every certificate with that number.
        #[arg(value_name = "FILE|SERIAL")]
        certificate: String,
        /// Do not ask for confirmation.
        #[arg(long)]
        yes: bool,
        #[command(flatten)]
        cluster: ClusterArgs,
    },
    ReplaceAuthority(replacement::ReplacementArgs),
}

pub(crate) fn run(args: CertificatesArgs) -> anyhow::Result<()> {
    match args.command {
        CertificatesCommand::Renew { directory, regions } => renew(&directory, &regions),
        CertificatesCommand::Principal { directory, name } => principal(&directory, &name),
        CertificatesCommand::Revoke { certificate, yes, cluster } => revocation::run(&certificate, yes, &cluster),
        CertificatesCommand::ReplaceAuthority(args) => replacement::run(&args),
    }
}

fn open(directory: &Path) -> anyhow::Result<(Cluster, Authority)> {
    let cluster = Cluster::from_file(&directory.join("cluster.toml"))?;
    let authority = Authority::open(&cluster.cluster_id, &directory.join("ca"))?;
    authority.check_dates()?;
    Ok((cluster, authority))
}

fn renew(directory: &Path, regions: &[String]) -> anyhow::Result<()> {
    let (cluster, authority) = open(directory)?;
    if let Some(unknown) =
        regions.iter().find(|name| !cluster.endpoints.iter().any(|(known, _)| known.as_str() == *name))
    {
        return Err(Failure::failed(format!("the cluster has no Region {unknown}")).into());
    }
    let issued = issue(directory, &cluster, &authority, regions).context("no certificate was changed")?;
    for (certificate, place, name) in issued {
        certificate.replace(&place, name)?;
        output::line(format_args!("{0}/{name}.pem and {0}/{name}-key.pem are new.", place.display()));
    }
    replacement::warn_of_early_certificates(directory);
    output::note(TAKE_OFFLINE);
    Ok(())
}

/// Issues and verifies all new certificates, each with the directory and the name of its files.
fn issue(
    directory: &Path,
    cluster: &Cluster,
    authority: &Authority,
    regions: &[String],
) -> anyhow::Result<Vec<(Issued, PathBuf, &'static str)>> {
    let mut issued = Vec::new();
    for (region, address) in &cluster.endpoints {
        if !regions.is_empty() && !regions.iter().any(|wanted| wanted == region.as_str()) {
            continue;
        }
        let of_node = directory.join(region.as_str());
        anyhow::ensure!(of_node.is_dir(), "the directory {} is missing", of_node.display());
        let hosts = hosts_of(&of_node, address)?;
        if hosts_in(&of_node.join("node.pem")).is_empty() {
            output::note(format_args!(
                "meridian: warning: {} has no readable node.pem, so the new one is only for {}",
                of_node.display(),
                hosts.join(", ")
            ));
        }
        issued.push((authority.issue_region(region, &hosts)?, of_node, "node"));
    }
    if regions.is_empty() {
        issued.push((renew_operator(authority, cluster, directory)?, directory.to_owned(), "operator"));
    }
    // Operators and every node must accept every certificate.
    let of_nodes =
        cluster.endpoints.iter().map(|(region, _)| directory.join(region.as_str()).join(pki::CA_CERTIFICATE));
    for trusted in of_nodes.filter(|file| file.exists()).chain([cluster.tls.ca.clone()]) {
        issued.iter().try_for_each(|(certificate, ..)| certificate.verify_with(&trusted))?;
    }
    Ok(issued)
}

/// Issues a certificate for the operator of `operator.pem`; for the one of `meridian init` if that file names none.
fn renew_operator(authority: &Authority, cluster: &Cluster, directory: &Path) -> Result<Issued, PkiError> {
    let chain = kms_tls::certificates(&directory.join("operator.pem")).ok();
    match PeerIdentity::from_chain(chain.as_deref(), &cluster.cluster_id) {
        Ok(PeerIdentity::Operator(name, rights)) if name != OperatorName::founder() => {
            authority.issue_named_operator(&name, rights)
        }
        _ => authority.issue_operator(),
    }
}

fn principal(directory: &Path, name: &str) -> anyhow::Result<()> {
    let plain = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.');
    if name.is_empty() || !name.chars().all(plain) {
        return Err(Failure::usage("NAME must consist of letters, digits, `-`, `_` and `.`").into());
    }
    let (cluster, authority) = open(directory)?;
    let file = format!("principal-{name}");
    if directory.join(format!("{file}-key.pem")).exists() {
        let advice = format!("to renew it, move {file}.pem and {file}-key.pem out of {}", directory.display());
        return Err(Failure::failed(format!("the principal {name} has a certificate already; {advice}")).into());
    }
    authority.issue_principal(name)?.write(directory, &file)?;
    output::line(format_args!("{0}/{file}.pem and {0}/{file}-key.pem are new.", directory.display()));
    output::line(format_args!("They represent {}.", principal_uri(&cluster.cluster_id, name)));
    Ok(())
}

#[cfg(test)]
mod tests;
