//! `meridian init`: everything that the nodes of a real cluster need, one directory per Region to copy to its machine.

mod options;

use crate::exit::Failure;
use crate::output;
use clap::Args;
use kms_client::advice::quoted;
use kms_core::control::RegionRole;
use kms_dev::partition_for;
use kms_setup::init::{self, AWS_CONFIG, Member, NewCluster, Written};
use kms_types::{AccountId, ClusterId, RegionName};
use options::{BackupArgs, MemberArgs, RetentionArgs, SettingsArgs};
use std::path::PathBuf;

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
    settings: SettingsArgs,
    #[command(flatten)]
    backups: BackupArgs,
    #[command(flatten)]
    retention: RetentionArgs,
}

pub(crate) fn run(args: InitArgs) -> anyhow::Result<()> {
    let cluster = args.cluster()?;
    let written = init::write(&cluster)?;
    report(&cluster, &written)
}

impl InitArgs {
    /// Returns the cluster that the arguments describe.
    pub(super) fn cluster(&self) -> anyhow::Result<NewCluster> {
        let settings = self.settings.settings();
        let members = self.members.members(&settings)?;
        let regions: Vec<RegionName> = members.iter().map(|member| member.node.region.clone()).collect();

        Ok(NewCluster {
            out: self.out.clone(),
            partition: partition_for(&regions)?,
            account: AccountId::parse(&self.account)
                .map_err(|_invalid| Failure::usage("--account must be 12 digits"))?,
            cluster_id: ClusterId::parse(&self.cluster_id)
                .map_err(|_invalid| Failure::usage("--cluster-id must be 1 to 64 characters of a-z, 0-9 and -"))?,
            members,
            settings,
            backups: self.backups.options(),
            retention: self.retention.retention(),
        })
    }
}

fn report(cluster: &NewCluster, written: &Written) -> anyhow::Result<()> {
    let members = &cluster.members;
    let out = cluster.out.display();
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

    output::line(format_args!("\n{}", written.instructions.join("\n")));
    output::line(format_args!(
        "From here         meridian status --cluster {out}/cluster.toml\n\
         AWS tools         export AWS_CONFIG_FILE={}\n\
         Credentials       {out}/REGION/principals.toml",
        quoted(&std::path::absolute(cluster.out.join(AWS_CONFIG))?.to_string_lossy()),
    ));
    output::line(format_args!("Take offline      {out}/ca/ca-key.pem, and each root.key and node-key.pem"));
    if let Some(identity) = &written.backup_identity {
        output::line(format_args!("                  {}, which opens every backup", identity.display()));
    }

    init::warnings(members).iter().for_each(|warning| output::note(format_args!("meridian: warning: {warning}")));
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::exit::Exit;
    use kms_setup::systemd::{BACKUP_UNITS, UNIT};

    #[test]
    fn the_unit_does_not_repeat_a_start_that_cannot_succeed() {
        let setting = UNIT.lines().find_map(|line| line.strip_prefix("RestartPreventExitStatus=")).unwrap();
        let codes: Vec<i32> = setting.split(' ').map(|code| code.parse().unwrap()).collect();
        // systemd.exec(5): the program cannot be run, and a credential is missing.
        assert!([Exit::Configuration as i32, 203, 243].iter().all(|code| codes.contains(code)), "{codes:?}");
    }

    #[test]
    fn the_backup_unit_runs_a_valid_command_with_the_files_of_the_manual() {
        let [(_, service), (_, timer)] = BACKUP_UNITS;
        let command = service.lines().find_map(|line| line.strip_prefix("ExecStart=/usr/bin/")).unwrap();
        let command = command.replace("%i", "us-east-1");
        assert!(crate::cli::tests::is_accepted(&command), "{command}");
        let manual = include_str!("../../../../docs/backups.md");
        for word in command.split(' ').filter(|word| word.starts_with('/')) {
            let (directory, name) = word.rsplit_once('/').unwrap();
            assert!(manual.contains(directory) && manual.contains(name), "{word}");
        }
        assert!(timer.contains("OnCalendar=daily"));
    }
}
