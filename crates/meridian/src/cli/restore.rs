//! `meridian restore`: checks a backup without a cluster, and brings back what a Region has lost.

mod show;
mod trial;
mod verify;

use super::cluster::ClusterArgs;
use super::confirm::confirm;
use crate::exit::Failure;
use crate::output::{self, Format};
use anyhow::Context as _;
use clap::{Args, ValueEnum};
use kms_backup::{Backup, Folder, FolderReader, ReadError, RegionFiles, with_identity};
use kms_client::Client;
use kms_client::restore::{self, FolderFacts, Input, Options};
use kms_core::control::ShortKeyId;
use kms_core::recovery::restore::{Answer, Preference, ReplicaName};
use kms_crypto::{BackupIdentity, BackupRecipient};
use kms_node::config::read_private_text;
use kms_node::node::system::SystemEntropy;
use kms_types::{KeyId, RegionName};
use std::fs::File;
use std::io::BufReader;
use std::path::{Path, PathBuf};

/// What every command says about a partial backup, without the full stop.
pub(super) const PARTIAL: &str = "The backup is partial: its Region was incomplete, or files were not copied, so keys and revocations may be missing";
/// Most reads of a folder whose files are being replaced.
const READS_MAX: usize = 5;

/// Check a backup, or restore from it what its Region has lost.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  meridian restore us-east-1.backup --identity identity.key --verify        needs no cluster
  meridian restore /mnt/backup --identity identity.key --test               a safe restore test
  meridian restore us-east-1.backup --identity identity.key --to us-east-1  shows a plan, then asks
  meridian restore /mnt/backup --identity identity.key --to us-east-1       from a backup folder

A Region with backup.self_restore merges its own folder without this command.

First rebuild the Region with an empty disk and wait until it is ready: it recovers its multi-Region
keys from the other Regions. The restore then merges the backup into it. For each property, alias
and grant the later change wins, and key material only grows. Keys that were destroyed after the
backup are skipped. Files and folders can be restored in any order. The plan names what may have
been revoked since the backup. Repeat the command after an interruption: it continues. It exits with
code 0 only if everything in the backup is restored, and the Region is complete.")]
pub(crate) struct RestoreArgs {
    /// The backup: a file, or a backup folder.
    file: PathBuf,
    /// File with the recipient's private key.
    #[arg(long, value_name = "FILE")]
    identity: PathBuf,
    /// Read the whole file and report what it has, or the first damage. Changes nothing.
    #[arg(long, conflicts_with_all = ["to", "keys_only", "destroyed", "new_cluster", "yes"])]
    verify: bool,
    /// Restore into a throwaway cluster inside this process, use each key once, and report what came back. Only reads the
    /// backup, calls no cluster, and leaves nothing behind.
    #[arg(long, conflicts_with_all = ["verify", "keys_only", "destroyed", "new_cluster", "same_replica", "replicated_again", "prefer"])]
    test: bool,
    /// Region from which the backup is. With --test: test only this Region of a folder.
    #[arg(long, value_name = "REGION", required_unless_present_any = ["verify", "test"])]
    to: Option<String>,
    /// Restore single-Region keys only, without aliases and grants.
    #[arg(long)]
    keys_only: bool,
    /// Restore a single-Region key although it was destroyed after the backup, or a multi-Region key that an earlier
    /// version recorded as deleted when its Region was removed. Also restores imported material that the plan
    /// skips as deleted, and a lost key that waits for the backup of a Region that its residency rule allows. May be
    /// repeated.
    #[arg(long, value_name = "KEY-ID", value_parser = key_id)]
    destroyed: Vec<KeyId>,
    /// For a key that the restore asks about: the backup and the Region have the same replica, so the later change wins.
    /// May be repeated.
    #[arg(long, value_name = "KEY-ID", value_parser = key_id, conflicts_with_all = ["verify", "keys_only"])]
    same_replica: Vec<KeyId>,
    /// For a key that the restore asks about: it was deleted in this Region, and this is the new replica. Copy the value
    /// from the question. The policy, tags, grants and aliases of the other replica are dropped. May be repeated.
    #[arg(long, value_name = "KEY-ID@TIME", conflicts_with_all = ["verify", "keys_only"])]
    replicated_again: Vec<ReplicaName>,
    /// If the restore asks: what wins where a backup of an earlier version contradicts the control log.
    #[arg(long, value_enum, value_name = "SIDE", conflicts_with_all = ["verify", "keys_only", "new_cluster"])]
    prefer: Option<Side>,
    /// The whole cluster was lost and created again under its old name. Multi-Region keys, users, roles and
    /// residency rules are restored too.
    #[arg(long)]
    new_cluster: bool,
    /// If the folder has files of several clusters of this name: the one to restore. The command lists their IDs.
    #[arg(long, value_name = "ID", conflicts_with = "verify")]
    source_cluster: Option<ShortKeyId>,
    /// Merge this backup although the cluster has another history. Keys that this cluster has created stay as they are. For
    /// other keys the later change wins, and users and roles are added. A restored cluster also takes its withdrawals of access.
    #[arg(long, requires = "new_cluster")]
    second_cluster: bool,
    /// Do not ask for confirmation.
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    cluster: ClusterArgs,
    /// Output format.
    #[arg(long, value_enum, default_value_t)]
    output: Format,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Side {
    /// The backup has changes that were made without a majority.
    Backup,
    /// The backup is stale.
    Region,
}

pub(crate) fn run(args: RestoreArgs) -> anyhow::Result<()> {
    let options = options(&args)?;
    let identity = read_identity(&args.identity)?;
    if args.test {
        return trial::run(&args, &identity);
    }
    let Some(to) = &args.to else {
        return if args.file.is_dir() {
            verify_folder(&args, &identity)
        } else {
            let backup = read_file(&args.file, &identity)?;
            verify::print(&backup, backup.signed.header.is_partial, args.output)
        };
    };
    let file = (!args.file.is_dir()).then(|| read_file(&args.file, &identity)).transpose()?;
    let (client, runtime) = (args.cluster.connect()?, super::runtime()?);
    let region = client.known(to)?;
    if args.new_cluster {
        runtime.block_on(found_again(&client, args.yes))?;
    }
    let input = if let Some(backup) = file {
        Input::File(Box::new(backup))
    } else {
        let (status, all) = (runtime.block_on(restore::folder_status(&client, &region))?, regions_in(&args.file)?);
        let files = all.iter().find(|files| files.region == region && files.cluster_id == *client.cluster_id());
        let files = files.ok_or_else(|| {
            let found = all.iter().map(|files| format!("{} in the cluster {}", files.region, files.cluster_id));
            Failure::failed(format!("this is the backup folder of {}", found.collect::<Vec<_>>().join(", ")))
        })?;
        Input::Folder(Box::new(read_folder(files, &identity, !args.destroyed.is_empty())?), Box::new(status))
    };
    let plan = runtime.block_on(restore::plan(&client, &region, input, options))?;
    if plan.findings.has_work() {
        if !args.yes || args.output == Format::Table {
            show::print(&plan, None, args.output)?;
        }
        confirm(&format!("Restore this to {region}?"), args.yes)?;
    }
    let report = runtime.block_on(restore::apply(&client, &plan, &identity, &SystemEntropy))?;
    show::print(&plan, Some(&report), args.output)?;
    if let Some((name, reason)) = report.obstacles.first_key_value() {
        let others = Some(report.obstacles.len() - 1).filter(|more| *more > 0);
        let others = others.map(|more| format!(" (and {more} more)")).unwrap_or_default();
        return Err(Failure::failed(format!(
            "the restore is incomplete: {name} was {}: {reason}{others}",
            report.extent(name)
        ))
        .into());
    }
    if let Some(FolderFacts { damage, locked, .. }) = &plan.folder {
        unreadable("only the readable part of the folder was restored: ", damage, locked)?;
    }
    if plan.options.keys_only {
        return Ok(());
    }

    match runtime.block_on(restore::remaining_lack(&client, &region))? {
        None => {
            runtime.block_on(await_full_backup(&client, &region));
            Ok(())
        }
        Some(_) if plan.is_partial && plan.options.new_cluster => Err(Failure::failed(format!(
            "the backup is partial, so {region} is still incomplete. Restore a complete one too. If that is of an earlier \
             cluster, add --second-cluster. If there is none, give the rest up: meridian region stop-waiting {region}"
        ))
        .into()),
        Some(lack) => {
            Err(Failure::failed(format!("the backup is restored, but {region} is still incomplete. {}", lack.text()))
                .into())
        }
    }
}

/// Waits for the full backup that follows the end of a wait. Until then, the newest files of the Region's folder are partial.
pub(super) async fn await_full_backup(client: &Client, region: &RegionName) {
    if restore::folder_status(client, region).await.is_err() {
        output::note(format_args!(
            "{region} has not confirmed a new full backup in its folder yet; see `meridian status`."
        ));
    }
}

fn options(args: &RestoreArgs) -> Result<Options, Failure> {
    let answers = Answer::by_key(args.same_replica.iter().copied(), &args.replicated_again)
        .map_err(|key_id| Failure::usage(format!("name {key_id} once, with --same-replica or --replicated-again")))?;
    if args.source_cluster.is_some() && !args.new_cluster && !args.test {
        return Err(Failure::usage("--source-cluster needs --new-cluster or --test"));
    }
    let brought_back = args.destroyed.iter().copied().collect();
    let preference = args.prefer.map(|side| match side {
        Side::Backup => Preference::Backup,
        Side::Region => Preference::Region,
    });
    Ok(Options {
        new_cluster: args.new_cluster,
        source_cluster: args.source_cluster,
        second_cluster: args.second_cluster,
        keys_only: args.keys_only,
        brought_back,
        answers,
        preference,
    })
}

/// Asks the operator, and lets empty nodes found a cluster although they have the folders of a lost one.
pub(super) async fn found_again(client: &Client, yes: bool) -> anyhow::Result<()> {
    let regions = restore::unbootstrapped(client).await?;
    if !regions.is_empty() {
        confirm("All stores are empty. Found a new cluster? The former data volumes can never join it.", yes)?;
        restore::found_again(client, &regions).await?;
    }
    Ok(())
}

fn verify_folder(args: &RestoreArgs, identity: &BackupIdentity) -> anyhow::Result<()> {
    let (mut damage, mut locked) = (Vec::new(), Vec::new());
    for files in regions_in(&args.file)? {
        let folder = read_folder(&files, identity, false)?;
        if folder.damage.is_empty() {
            let generations = folder.signatures.iter().map(|(file, _)| file.generation.to_string()).collect();
            let written_at = folder.backups.iter().map(|it| it.signed.header.origin.taken_at).max().unwrap_or_default();
            show::file_lines(&generations, written_at, &folder.torn)
                .for_each(|line| output::note(format_args!("{line}.")));
            // The others are from an earlier format level, signing key or cluster.
            if let Some(backup) = folder.backups.last() {
                let clusters = restore::clusters_in(&folder, |_| true);
                let is_partial = clusters.iter().any(|cluster| cluster.has(&backup.signed) && cluster.is_partial);
                verify::print(backup, is_partial, args.output)?;
            }
        }
        damage.extend(folder.damage);
        locked.extend(folder.locked.into_iter().map(|(_, why)| why));
    }
    Ok(unreadable("", &damage, &locked)?)
}

fn unreadable(prefix: &str, damage: &[String], locked: &[String]) -> Result<(), Failure> {
    match locked.first() {
        _ if !damage.is_empty() => Err(Failure::damaged(format!("{prefix}{}", damage.join("\nmeridian: ")))),
        Some(why) => Err(Failure::failed(format!("{prefix}{why}"))),
        None => Ok(()),
    }
}

fn read_file(path: &Path, identity: &BackupIdentity) -> anyhow::Result<Backup> {
    let named = || path.display().to_string();
    let file = BufReader::new(File::open(path).with_context(named)?);
    Backup::read(file, &with_identity(identity)).map_err(failure).with_context(named)
}

/// Fails if no file can be read. With `reads_covered`, the result also has keys that were destroyed since.
fn read_folder(files: &RegionFiles, identity: &BackupIdentity, reads_covered: bool) -> anyhow::Result<Folder> {
    let opening = &with_identity(identity);
    let reader = FolderReader { files, opening, is_own: &|_| None, progress: &|| {}, reads_covered };
    let folder = read_listed(|| Ok(files.list()?), |listed| Ok(reader.read(listed, |_| true).map_err(failure)?))?;
    if folder.backups.is_empty() {
        unreadable("", &folder.damage, &folder.locked.iter().map(|(_, why)| why.clone()).collect::<Vec<_>>())?;
    }
    Ok(folder)
}

/// Lists files and reads them. A running node removes older files after a full backup, so a read that fails while a listed
/// file vanishes starts again. The next listing has that full backup.
fn read_listed<F: PartialEq, T>(
    list: impl Fn() -> anyhow::Result<Vec<F>>,
    read: impl Fn(&[F]) -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    let mut listed = list()?;
    for _ in 1..READS_MAX {
        let outcome = read(&listed);
        if outcome.is_ok() {
            return outcome;
        }
        let before = std::mem::replace(&mut listed, list()?);
        if before.iter().all(|file| listed.contains(file)) {
            return outcome;
        }
    }
    read(&listed)
}

fn regions_in(directory: &Path) -> anyhow::Result<Vec<RegionFiles>> {
    let all = RegionFiles::all(directory).with_context(|| directory.display().to_string())?;
    if all.is_empty() {
        let text = "is not a backup folder, or it is empty. If it has files of `meridian backup`, name one of them";
        return Err(Failure::failed(format!("{} {text}", directory.display())).into());
    }
    Ok(all)
}

fn failure(error: ReadError) -> Failure {
    match error {
        ReadError::Damaged(text) => Failure::damaged(text),
        ReadError::Locked(text) | ReadError::Failed(text) => Failure::failed(text),
    }
}

fn read_identity(path: &Path) -> anyhow::Result<BackupIdentity> {
    let wrong = |reason: String| Failure::configuration(format!("{}: {reason}", path.display()));
    let text = read_private_text(path).map_err(|problem| problem.message);

    match text.and_then(|text| BackupIdentity::parse(&text).map_err(|error| error.to_string())) {
        Ok(identity) => Ok(identity),
        Err(_) if kms_files::text_file::read(path).is_ok_and(|text| BackupRecipient::parse(&text).is_ok()) => {
            Err(wrong("this is the public key of the backups; give their identity, identity.key".to_owned()).into())
        }
        Err(reason) => Err(wrong(reason).into()),
    }
}

fn key_id(text: &str) -> Result<KeyId, String> {
    KeyId::parse(text).map_err(|_invalid| "must be a key ID".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::Cell;

    /// Reads a folder whose only file is replaced during the first `replaced` reads. Returns the file and the reads.
    fn read_while(replaced: usize, is_readable: bool) -> (Option<usize>, usize) {
        let reads = Cell::new(0);
        let file = || reads.get().min(replaced);
        let read = |listed: &[usize]| {
            reads.set(reads.get() + 1);
            (is_readable && listed == [file()]).then(file).context("the file cannot be opened")
        };
        (read_listed(|| Ok(vec![file()]), read).ok(), reads.get())
    }

    #[test]
    fn a_folder_is_read_again_only_if_a_listed_file_has_vanished() {
        assert_eq!(read_while(0, true), (Some(0), 1));
        assert_eq!(read_while(2, true), (Some(2), 3));
        assert_eq!(read_while(0, false), (None, 1));
        assert_eq!(read_while(usize::MAX, true), (None, READS_MAX));
    }
}
