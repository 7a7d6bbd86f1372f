//! What a restore from a folder does besides: it checks who has signed each file, and reports which ones it has merged.

use super::clusters::{Choice, clusters_in};
use super::{Findings, Names, Options, Source};
use crate::{Client, ClientError, Result};
use kms_backup::{Folder, FolderFile, Signed};
use kms_core::control::{ClusterKeys, ShortKeyId};
use kms_proto::cluster::v1 as pb;
use kms_proto::coverage_codec;
use kms_types::RegionName;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

/// Most signatures or files in one call.
const ITEMS_PER_CALL: usize = 500;
/// Longest wait for a Region that has just started to write its first full backup.
const OPENING_TIMEOUT: Duration = Duration::from_secs(120);
const POLL_PAUSE: Duration = Duration::from_millis(100);

/// What was read from a folder.
#[derive(Clone, Debug, Default)]
pub struct FolderFacts {
    /// The generations that are restored.
    pub generations: Names,
    /// Generations that another cluster has signed. They are skipped.
    pub foreign: Names,
    /// Generations that are restored although another node has written them beside the Region's own.
    pub of_second_writer: Names,
    /// Files that are missing or damaged, as sentences.
    pub damage: Vec<String>,
    /// Files that the Region lacks and that are sealed to another recipient, as sentences.
    pub locked: Vec<String>,
    /// Files that end in an incomplete write.
    pub torn: Vec<String>,
    /// Whether the Region's present store has written to the folder.
    pub has_present_store: bool,
    /// Keys whose destruction the folder has too.
    pub destroyed: Names,
    has_merged: bool,
    /// See [`Folder::is_partial`].
    pub(super) is_partial: bool,
    /// Whether a key is skipped although nothing shows its destruction.
    has_skipped_key: bool,
}

/// Returns the state of the Region's own folder, once the Region has finished its full backup or has failed to.
///
/// # Errors
/// Fails when the Region cannot be reached, or needs too long.
pub async fn folder_status(client: &Client, region: &RegionName) -> Result<pb::BackupFolderStatus> {
    let began = Instant::now();
    loop {
        let status = describe(client, region, Vec::new()).await?.status.unwrap_or_default();
        let is_faulty = !(status.refusal.is_empty() && status.full_backup_fault.is_empty());
        if is_faulty || matches!(status.state.as_str(), "" | "current") {
            return Ok(status);
        }
        if began.elapsed() > OPENING_TIMEOUT || client.is_out_of_time() {
            let text = format!("{region} is still writing a full backup to its folder; repeat the command later");
            return Err(ClientError::unavailable(text));
        }
        tokio::time::sleep(POLL_PAUSE).await;
    }
}

/// Lets a Region serve the keys that it has, and answer that others do not exist, although it lacks changes.
///
/// # Errors
/// Fails when the Region cannot be reached.
pub async fn stop_waiting(client: &Client, region: &RegionName) -> Result<()> {
    let (mut service, request) =
        (client.backup_folder(region)?, pb::ConfirmRestoreRequest { ends_wait: true, ..Default::default() });
    client.change(region, service.confirm_restore(request)).await.map(drop)
}

/// Returns the sources to restore, newest first. The recipient's public key is no secret, so only the signatures show
/// that the Region has written the files.
pub(super) async fn sources(
    client: &Client,
    region: &RegionName,
    folder: Folder,
    status: &pb::BackupFolderStatus,
    options: &Options,
) -> Result<(Vec<Source>, FolderFacts)> {
    let mut is_own = Vec::new();
    for files in folder.signatures.chunks(ITEMS_PER_CALL) {
        let signatures = files.iter().map(|(_, signed)| pb::FileSignature {
            digest: signed.digest.to_vec(),
            signing_key_id: signed.end.signing_key_id.to_vec(),
            signature: signed.end.signature.clone(),
        });
        is_own.extend(describe(client, region, signatures.collect()).await?.is_own);
    }
    let signed: Vec<(&(FolderFile, Signed), bool)> = folder.signatures.iter().zip(is_own).collect();
    let own_keys: BTreeSet<_> =
        signed.iter().filter(|(_, own)| *own).map(|((_, it), _)| it.end.signing_key_id).collect();
    if let Some(((file, _), _)) = signed.iter().find(|((_, it), own)| !own && own_keys.contains(&it.end.signing_key_id))
    {
        let (generation, number) = (file.generation, file.number);
        return Err(ClientError::failed(format!(
            "{region} did not write the file {number} of the generation {generation}"
        )));
    }

    let is_own = |signed: &Signed| own_keys.contains(&signed.end.signing_key_id);
    let clusters = clusters_in(&folder, |signed| options.new_cluster && !is_own(signed));
    let restored_from =
        if options.second_cluster { ClusterKeys::default() } else { restored_from(client, region).await? };
    let later_generations = &status.second_writer_generations;
    let choice = Choice { named: options.source_cluster, restored_from: &restored_from, later_generations };
    let chosen = choice.among(&clusters)?;
    let is_restored = |signed: &Signed| is_own(signed) || chosen.is_some_and(|cluster| cluster.has(signed));

    // The files of a new, empty cluster say nothing about the lost one.
    let is_partial = chosen.map_or_else(|| folder.is_partial(is_own), |cluster| cluster.is_partial);

    let Folder { backups, signatures, damage, locked, torn } = folder;
    let is_present = |file: &FolderFile| file.generation.to_string() == status.generation;
    let has_present_store = signatures.iter().any(|(file, _)| is_present(file));
    let is_lacking = |generation: String| {
        !has_present_store
            || status.unrestored_generations.contains(&generation)
            || options.new_cluster && status.foreign_generations.contains(&generation)
    };
    let locked = locked.into_iter().filter(|(generation, _)| backups.is_empty() || is_lacking(generation.to_string()));
    let mut facts = FolderFacts {
        locked: locked.map(|(_, why)| why).collect(),
        damage,
        torn,
        is_partial,
        has_present_store,
        has_merged: status.last_merge.is_some(),
        ..FolderFacts::default()
    };
    let mut sources = Vec::new();
    for backup in backups.into_iter().rev() {
        let kind = |signed: &Signed| (signed.end.signing_key_id, signed.header.signing_key_id.is_some());
        let files = || signatures.iter().filter(|(_, it)| kind(it) == kind(&backup.signed)).map(|(file, _)| file);
        let is_foreign = !is_own(&backup.signed);
        let is_skipped = !is_restored(&backup.signed);
        let generations = if is_skipped { &mut facts.foreign } else { &mut facts.generations };
        generations.extend(files().map(|file| file.generation.to_string()));
        let is_current = files().any(is_present);
        sources.extend((!is_skipped).then_some(Source {
            backup,
            is_foreign,
            is_unrelated: false,
            is_current,
            is_folder: true,
        }));
    }
    facts.of_second_writer = later_generations.iter().filter(|it| facts.generations.contains(*it)).cloned().collect();
    Ok((sources, facts))
}

impl FolderFacts {
    /// Completes the facts after the plan. Fails if only the files of another cluster can be what the operator means.
    pub(super) fn check(&mut self, region: &RegionName, sources: &[Source], findings: &Findings) -> Result<()> {
        for source in sources.iter().map(|it| &it.backup.source) {
            let destroyed =
                source.keys.iter().filter(|key| source.has_destroyed(key)).map(|key| key.record.key_id.to_string());
            self.destroyed.extend(destroyed.filter(|key_id| !findings.mentions(key_id)));
            let mut alive =
                source.keys.iter().filter(|key| !source.has_destroyed(key)).map(|key| key.record.key_id.as_str());
            self.has_skipped_key |=
                alive.any(|it| findings.left.contains(it) || findings.without_material.contains(it));
        }
        let has_chosen = sources.iter().any(|source| source.is_foreign);
        let is_meant = !has_chosen && (sources.is_empty() || !(self.has_merged || findings.has_work()));
        match self.foreign.first().filter(|_| is_meant) {
            Some(generation) => Err(ClientError::failed(format!(
                "the control log does not have the key that signed the generation {generation}: either the whole cluster \
                 was lost and created again (--new-cluster), or {region} did not write these files"
            ))),
            None => Ok(()),
        }
    }
}

/// Reports which files and positions the Region has now. It then no longer waits for them, and may remove the files.
pub(super) async fn confirm(
    client: &Client,
    region: &RegionName,
    sources: &[Source],
    facts: Option<&FolderFacts>,
) -> Result<()> {
    let status = describe(client, region, Vec::new()).await?;
    // A Region with a folder counts only the files of a folder.
    if status.status.is_some() && facts.is_none() {
        return Ok(());
    }

    let entries = sources.iter().flat_map(|source| coverage_codec::encode(&source.backup.coverage));
    let files: Vec<_> = entries.map(|(name, bytes)| pb::MergedFile { name, bytes }).collect();
    let mut service = client.backup_folder(region)?;
    for files in files.chunks(ITEMS_PER_CALL) {
        let request = pb::ConfirmRestoreRequest {
            files: files.to_vec(),
            is_partial: facts.is_some_and(|facts| facts.is_partial),
            keeps_files: facts.is_some_and(|facts| facts.has_skipped_key),
            ..Default::default()
        };
        client.change(region, service.confirm_restore(request)).await.map_err(|error| {
            let text = "everything is restored, but the Region did not record that; repeat the command";
            ClientError::new(error.kind(), format!("{text}: {error}"))
        })?;
    }
    Ok(())
}

/// Returns the lost cluster that the Region's cluster was restored from; without keys if there is none.
async fn restored_from(client: &Client, region: &RegionName) -> Result<ClusterKeys> {
    let keys = describe(client, region, Vec::new()).await?.restored_from.unwrap_or_default();
    Ok(ClusterKeys(keys.short_ids.into_iter().map(ShortKeyId).collect()))
}

async fn describe(
    client: &Client,
    region: &RegionName,
    signatures: Vec<pb::FileSignature>,
) -> Result<pb::DescribeBackupFolderResponse> {
    let mut service = client.backup_folder(region)?;
    client.ask(region, service.describe_backup_folder(pb::DescribeBackupFolderRequest { signatures })).await
}
