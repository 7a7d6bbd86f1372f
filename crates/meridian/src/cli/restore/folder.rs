//! `meridian restore FOLDER`: the steps before and after the restore of an ordinary backup.
//!
//! The files add up to the last state of every key. What the Region lacks of it is restored like a backup file. Then the
//! rows that exist but are outdated are amended, and the Region records in the folder that it has been restored.

mod backup;
mod changes;
mod contents;
mod report;

pub(super) use backup::InMemory;
pub(super) use report::FolderReport;

use super::sending::Terms;
use crate::exit::Failure;
use crate::output::{self, Format};
use anyhow::Context as _;
use contents::Contents;
use kms_client::Client;
use kms_core::backup_folder::state_after_restore;
use kms_core::regional::{Amendment, Lifecycle, RegionalState};
use kms_core::restore::Fate;
use kms_crypto::BackupIdentity;
use kms_node::node::backup_folder::files::{Generation, RegionFiles, needed_generations};
use kms_proto::cluster::v1 as pb;
use kms_proto::folder_codec::encode_amendment;
use kms_types::{KeyId, RegionName};
use std::collections::BTreeSet;
use std::path::Path;
use std::time::{Duration, Instant};

/// Most items, and about how many bytes, in one call.
const ITEMS_PER_CALL: usize = 100;
const BYTES_PER_CALL: usize = 1 << 20;
/// Longest wait for a Region that has just started to write its first full backup.
const OPENING_PATIENCE: Duration = Duration::from_secs(120);
const POLL_PAUSE: Duration = Duration::from_millis(100);

/// Reads the files of every Region in a folder, and prints what they have.
///
/// # Errors
/// Fails when a file that a restore needs is missing or damaged.
pub(super) fn verify(directory: &Path, identity: &BackupIdentity, format: Format) -> anyhow::Result<()> {
    let mut damage = Vec::new();
    for files in regions_in(directory)? {
        let listed = files.list()?;
        let contents = Contents::read(&files, &listed, &needed_generations(&listed), identity)?;
        if let Some(origin) = contents.generations.last().filter(|_| contents.damage.is_empty()) {
            let survey = InMemory::of(&contents, origin, &RegionalState::default(), &BTreeSet::new(), identity)?.survey;
            let lines = FolderReport::new(&contents, false).file_lines();
            lines.iter().for_each(|line| output::note(format_args!("{line}.")));
            survey.print(format)?;
        }
        damage.extend(contents.damage);
    }
    if damage.is_empty() { Ok(()) } else { Err(Failure::damaged(damage.join("\nmeridian: ")).into()) }
}

fn regions_in(directory: &Path) -> anyhow::Result<Vec<RegionFiles>> {
    let all = RegionFiles::all(directory).with_context(|| directory.display().to_string())?;
    if all.is_empty() {
        let text = "is not a backup folder; for a directory with files of `meridian backup`, name one of them";
        return Err(Failure::failed(format!("{} {text}", directory.display())).into());
    }
    Ok(all)
}

/// A folder that has been read for a restore.
pub(super) struct Folder<'a> {
    client: &'a Client,
    identity: &'a BackupIdentity,
    files: RegionFiles,
    generations: Vec<Generation>,
    contents: Contents,
    /// The Region's own view of its folder, which may be another one.
    status: pb::BackupFolderStatus,
    /// Whether the last generation that was read is that of the Region's present store.
    has_present_store: bool,
    keys_only: bool,
    /// Keys that one store has destroyed and another one has kept, and that the operator has not named.
    disputed: BTreeSet<KeyId>,
}

impl<'a> Folder<'a> {
    /// Reads the Region's files and has the Region check their signatures.
    ///
    /// # Errors
    /// Fails when the folder has no readable file of the Region, or one that the Region has not signed.
    pub(super) async fn read(
        directory: &Path,
        identity: &'a BackupIdentity,
        client: &'a Client,
        region: &RegionName,
        terms: &mut Terms,
    ) -> anyhow::Result<Self> {
        let status = opened_status(client, region).await?;
        let all = regions_in(directory)?;
        let is_asked = |files: &&RegionFiles| files.region == *region && files.cluster_id == *client.cluster_id();
        let files = all.iter().find(is_asked).cloned().ok_or_else(|| {
            let found = all.iter().map(|files| format!("{} in the cluster {}", files.region, files.cluster_id));
            Failure::failed(format!("this is the backup folder of {}", found.collect::<Vec<_>>().join(", ")))
        })?;
        let listed = files.list()?;
        let mut generations = needed_generations(&listed);
        let mut has_present_store = generations.last().is_some_and(|last| last.to_string() == status.generation);
        if has_present_store && status.unrestored_generations.is_empty() {
            // A copy of the folder may lack the record of an earlier restore.
            generations.drain(..generations.len() - 1);
            terms.new_cluster = false;
        } else if has_present_store && terms.new_cluster && generations.len() > 1 {
            // Names mean other principals in the new cluster, so its rows cannot be merged with the earlier ones.
            generations.pop();
            has_present_store = false;
        }
        let contents = Contents::read(&files, &listed, &generations, identity)?;
        terms.is_current = has_present_store;
        let keys_only = terms.keys_only;
        let key_ids = contents.fold.last().keys_after(None).map(|record| record.key_id);
        let disputed = key_ids.filter(|it| contents.fold.is_disputed(it) && !terms.brought_back.contains(it)).collect();
        let folder =
            Self { client, identity, files, generations, contents, status, has_present_store, keys_only, disputed };
        if !terms.new_cluster {
            folder.check_signatures(&folder.contents).await?;
        }
        if let Some(key_id) = terms.brought_back.iter().find(|key_id| folder.contents.fold.last().key(key_id).is_none())
        {
            let text = "is not in the last state of the folder; restore it from one of the folder's .backup files";
            return Err(Failure::failed(format!("{key_id} {text}")).into());
        }
        Ok(folder)
    }

    /// Returns what the Region lacks, as a backup.
    ///
    /// # Errors
    /// Fails when no file could be read, or material is missing.
    pub(super) fn backup(&self) -> anyhow::Result<InMemory> {
        let (contents, empty) = (&self.contents, RegionalState::default());
        let mut newest = contents.generations.iter().rev();
        let lost = newest.clone().nth(usize::from(self.has_present_store));
        let origin = lost.or_else(|| newest.next()).ok_or_else(|| Failure::damaged(contents.damage.join("; ")))?;
        InMemory::of(
            contents,
            origin,
            if self.has_present_store { contents.fold.store() } else { &empty },
            &self.disputed,
            self.identity,
        )
    }

    /// Returns what the restore does besides returning the keys for which `returns` has a fate.
    pub(super) fn plan(&self, returns: impl Fn(&KeyId) -> Option<Fate>) -> FolderReport {
        self.report(&self.amendments(&self.contents, returns))
    }

    /// Amends the existing rows, after the keys have returned for which `has_returned` has a fate.
    ///
    /// # Errors
    /// Fails when the Region refuses. Repeating the restore continues.
    pub(super) async fn amend(&self, has_returned: impl Fn(&KeyId) -> Option<Fate>) -> anyhow::Result<FolderReport> {
        let fold = &self.contents.fold;
        let is_unseen = |key_id| fold.store().key(key_id).is_none_or(|record| record.lifecycle == Lifecycle::Creating);
        let mut recovered_since = fold.last().multi_region_keys().filter(|key_id| is_unseen(key_id));
        let amendments = if self.has_present_store && recovered_since.any(|key_id| has_returned(key_id).is_some()) {
            // The Region was still recovering multi-Region keys. The folder now has the properties that they came with.
            let contents = Contents::read(&self.files, &self.files.list()?, &self.generations, self.identity)?;
            self.check_signatures(&contents).await?;
            self.amendments(&contents, has_returned)
        } else {
            self.amendments(&self.contents, has_returned)
        };
        let (region, mut encoded) = (&self.files.region, amendments.iter().map(encode_amendment).peekable());
        while encoded.peek().is_some() {
            let (mut request, mut bytes) = (pb::AmendKeysRequest::default(), 0);
            while let Some(next) =
                encoded.next_if(|_| bytes < BYTES_PER_CALL && request.amendments.len() < ITEMS_PER_CALL)
            {
                bytes += next.len();
                request.amendments.push(next);
            }
            self.client.change(region, self.client.backup_folder(region)?.amend_keys(request)).await?;
        }
        Ok(self.report(&amendments))
    }

    /// Ends a restore from which everything has returned: the Region may remove the earlier generations.
    ///
    /// # Errors
    /// Fails when files were damaged, or the Region cannot write its folder.
    pub(super) async fn confirm(&self) -> anyhow::Result<()> {
        if !self.contents.damage.is_empty() {
            let damage = self.contents.damage.join("; ");
            return Err(Failure::damaged(format!("only the readable part of the folder was restored: {damage}")).into());
        }
        let generations: Vec<String> = self.generations.iter().map(ToString::to_string).collect();
        let unrestored = &self.status.unrestored_generations;
        if self.keys_only || unrestored.is_empty() || !unrestored.iter().all(|it| generations.contains(it)) {
            return Ok(());
        }
        let region = &self.files.region;
        opened_status(self.client, region).await?;
        let mut service = self.client.backup_folder(region)?;
        let confirming = service.confirm_restore(pb::ConfirmRestoreRequest { generations });
        let confirmed = self.client.change(region, confirming).await;
        confirmed.map(drop).context("everything has returned, but the Region did not record that; repeat the command")
    }

    fn amendments(&self, contents: &Contents, returns: impl Fn(&KeyId) -> Option<Fate>) -> Vec<Amendment> {
        let is_known = self.has_present_store && !self.keys_only;
        let mut amendments = if is_known { contents.fold.amendments() } else { Vec::new() };
        let present = |key_id| contents.fold.store().key(key_id).filter(|_| self.has_present_store);
        let returning = contents
            .fold
            .last()
            .keys_after(None)
            .filter(|record| present(&record.key_id).is_none_or(|it| it.lifecycle == Lifecycle::Creating));
        amendments.extend(returning.filter_map(|it| state_after_restore(it, returns(&it.key_id)? != Fate::Returns)));
        amendments
    }

    fn report(&self, amendments: &[Amendment]) -> FolderReport {
        FolderReport::new(&self.contents, self.has_present_store).with(amendments, &self.disputed)
    }

    /// The recipient's public key is no secret, so only the signatures show that the Region has written the files.
    async fn check_signatures(&self, contents: &Contents) -> anyhow::Result<()> {
        let region = &self.files.region;
        for files in contents.signatures.chunks(ITEMS_PER_CALL) {
            let signatures = files.iter().map(|(_, signed)| pb::FileSignature {
                digest: signed.digest.to_vec(),
                signing_key_id: signed.end.signing_key_id.to_vec(),
                signature: signed.end.signature.clone(),
            });
            let answer = describe(self.client, region, signatures.collect()).await?;
            if let Some((_, (name, _))) = files.iter().enumerate().find(|(at, _)| answer.is_own.get(*at) != Some(&true))
            {
                return Err(Failure::failed(format!(
                    "the control log does not have the key that signed {name}: either the whole cluster was lost and \
                     created again (--new-cluster), or {region} did not write this file"
                ))
                .into());
            }
        }
        Ok(())
    }
}

/// Returns the state of the Region's folder, once the Region has finished its full backup or has failed to.
async fn opened_status(client: &Client, region: &RegionName) -> anyhow::Result<pb::BackupFolderStatus> {
    let began = Instant::now();
    loop {
        let status = describe(client, region, Vec::new()).await?.status.unwrap_or_default();
        let is_faulty = !(status.refusal.is_empty() && status.full_backup_fault.is_empty());
        if is_faulty || matches!(status.state.as_str(), "" | "current") {
            return Ok(status);
        }
        if began.elapsed() > OPENING_PATIENCE || client.is_out_of_time() {
            let text = format!("{region} is still writing a full backup to its folder; repeat the command later");
            return Err(Failure::unavailable(text).into());
        }
        tokio::time::sleep(POLL_PAUSE).await;
    }
}

async fn describe(
    client: &Client,
    region: &RegionName,
    signatures: Vec<pb::FileSignature>,
) -> anyhow::Result<pb::DescribeBackupFolderResponse> {
    let mut service = client.backup_folder(region)?;
    let describing = service.describe_backup_folder(pb::DescribeBackupFolderRequest { signatures });
    Ok(client.ask(region, describing).await?)
}
