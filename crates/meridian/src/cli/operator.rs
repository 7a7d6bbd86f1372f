//! `meridian operator`: operators with names and a limited permission, and their revocation.

use super::cluster::ClusterArgs;
use super::confirm::confirm;
use crate::exit::Failure;
use crate::output::{self, Format};
use anyhow::Context as _;
use clap::{Args, Subcommand};
use kms_client::cluster::audit_mirror;
use kms_client::operators;
use kms_setup::operator::{FILE, write};
use kms_types::{OperatorName, Rights};
use std::path::PathBuf;

/// Give each operator a name and a limited permission, and revoke them.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  meridian operator create on-call --permission failover --out on-call --cluster prod/cluster.toml
  meridian operator list
  meridian operator revoke on-call

Permissions:
  read       status, keys, principals, audit logs and plans
  backup     backups and status
  failover   read, promote, rotation activate, and drills
  admin      everything

The certificate of `meridian init` is that of the administrator `operator`.")]
pub(crate) struct OperatorArgs {
    #[command(subcommand)]
    command: OperatorCommand,
    #[command(flatten)]
    cluster: ClusterArgs,
}

#[derive(Debug, Subcommand)]
enum OperatorCommand {
    /// Write a directory with a certificate and a cluster.toml. To renew the certificate, repeat the command
    /// with a new directory.
    #[command(after_help = "Examples:
  meridian operator create on-call --permission failover --out on-call --cluster prod")]
    Create {
        /// Name in certificates and audit records: a-z, 0-9, `.`, `_` and `-`.
        #[arg(value_parser = OperatorName::parse)]
        name: OperatorName,
        /// read, backup, failover or admin.
        ///
        /// --rights is another name of this option.
        #[arg(long = "permission", alias = "rights", value_name = "PERMISSION", value_parser = Rights::parse)]
        rights: Rights,
        /// Directory to write to; must not exist or be empty.
        #[arg(long, value_name = "DIR")]
        out: PathBuf,
        /// Directory with ca.pem and ca-key.pem [default: that of the cluster file's ca.pem].
        #[arg(long, value_name = "DIR")]
        authority: Option<PathBuf>,
    },
    /// List the operators, and the revoked certificates.
    #[command(after_help = "Examples:
  meridian operator list --cluster prod")]
    List {
        /// Output format.
        #[arg(long, value_enum, default_value_t)]
        output: Format,
    },
    /// Refuse every certificate of an operator from now on. The name cannot be used again.
    ///
    /// A name that is not listed is revoked too, but the exit code is 1, because it may be misspelt.
    #[command(after_help = "Examples:
  meridian operator revoke on-call --cluster prod")]
    Revoke {
        /// The operator.
        #[arg(value_parser = OperatorName::parse)]
        name: OperatorName,
        /// Do not ask for confirmation.
        #[arg(long)]
        yes: bool,
    },
}

pub(crate) fn run(args: OperatorArgs) -> anyhow::Result<()> {
    let runtime = super::runtime()?;
    match args.command {
        OperatorCommand::Create { name, rights, out, authority } => {
            let present = args.cluster.find()?;
            let mirror = args.cluster.file().map(audit_mirror).transpose()?.flatten();
            let mirror = mirror.map(std::path::absolute).transpose()?;
            let written = write(&present, &name, rights, &out, authority.as_deref(), mirror)?;
            let connect = |cluster| args.cluster.discover(args.cluster.connect_to(cluster)?);
            let create = |client| anyhow::Ok(runtime.block_on(operators::create(&client, &name, rights))?);
            let acting = connect(present);
            // Without a certificate that works, a new administrator lists itself: the CA's key is enough.
            let lists_itself = rights == Rights::Admin
                && !acting.as_ref().is_ok_and(|client| runtime.block_on(operators::is_administrator(client)));
            if let Err(error) = if lists_itself { connect(written) } else { acting }.and_then(create) {
                std::fs::remove_dir_all(&out).with_context(|| format!("{error}; remove {}", out.display()))?;
                return Err(error);
            }
            output::line(format_args!(
                "The operator {name} has the permission `{rights}`: --cluster {}",
                out.join(FILE).display()
            ));
        }
        OperatorCommand::List { output } => {
            show(&runtime.block_on(operators::list(&args.cluster.connect()?))?, output)?
        }
        OperatorCommand::Revoke { name, yes } => {
            confirm(&format!("Revoke the operator {name} permanently?"), yes)?;
            let was_listed = runtime.block_on(operators::revoke(&args.cluster.connect()?, &name))?;
            // A misspelt name must not look like the end of somebody's access.
            if !was_listed {
                return Err(Failure::failed(format!(
                    "there is no operator {name} in the list. That name is revoked now, in case other tools have issued a \
                     certificate for it. If you meant another operator, it still has access: see `meridian operator list`"
                ))
                .into());
            }
            output::line(format_args!("The operator {name} is revoked."));
        }
    }
    Ok(())
}

fn show(listing: &operators::Listing, format: Format) -> anyhow::Result<()> {
    if format == Format::Json {
        return output::json(listing);
    }
    let time = |time: &Option<String>| time.clone().unwrap_or_else(|| "-".to_owned());
    let rows = listing
        .operators
        .iter()
        .map(|it| vec![it.name.clone(), it.rights.clone(), time(&it.created_at), time(&it.revoked_at)]);
    output::line(output::table(&["OPERATOR", "RIGHTS", "CREATED", "REVOKED"], rows));
    if !listing.revoked_certificates.is_empty() {
        let rows = listing.revoked_certificates.iter().map(|revoked| {
            let issuer = revoked.issuer.as_deref().unwrap_or("any");
            vec![revoked.serial.clone(), revoked.revoked_at.clone(), issuer.to_owned()]
        });
        output::line(format_args!("\n{}", output::table(&["CERTIFICATE", "REVOKED", "ISSUER"], rows)));
    }
    Ok(())
}
