//! The part of `drill restore` that returns the Region's single-Region keys from its backup folder.

use crate::cli::bench::node::Node;
use crate::cli::cluster::ClusterArgs;
use crate::cli::drill::stage::Stage;
use crate::dev::backups;
use futures::TryStreamExt as _;
use kms_backup::RegionFiles;
use kms_client::FolderState;
use kms_client::keys::{self, KeySummary};
use kms_client::status::RegionStatus;
use kms_node::config::NodeConfig;
use kms_proto::kms::v1::{DecryptRequest, EncryptRequest};
use kms_types::RegionName;
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::Duration;
use tokio::task::spawn_blocking;
use tokio::time::Instant;

/// Most keys with which the drill tries to encrypt. It compares the state and material of all.
const SAMPLES_MAX: usize = 20;
const POLL_PAUSE: Duration = Duration::from_millis(100);

/// How the keys return from the backup folder.
#[derive(Clone, Debug)]
pub(in crate::cli::drill) enum Folder {
    /// The Region merges it automatically.
    Automatic,
    /// The drill runs `meridian restore`.
    Manual(Manual),
}

/// A backup folder, and the means to restore it.
#[derive(Clone, Debug)]
pub(in crate::cli::drill) struct Manual {
    directory: PathBuf,
    identity: PathBuf,
    /// The arguments that name the cluster.
    cluster: [OsString; 2],
}

impl Folder {
    /// Returns the folder that the operator has named, otherwise the Region's own way, or the folder of a development cluster.
    pub(in crate::cli::drill) fn find(
        stage: &Stage,
        (region, status): (&RegionName, &RegionStatus),
        named: Option<(PathBuf, PathBuf)>,
        cluster: &ClusterArgs,
    ) -> Option<Self> {
        if named.is_none() && status.backup_folder.as_ref().is_some_and(|folder| folder.self_restore) {
            return Some(Self::Automatic);
        }
        let usual = stage.development.as_ref().map(|running| &running.data_dir);
        let usual = usual.map(|root| (backups::folder(root, region), backups::identity(root)));
        let (directory, identity) = named.or(usual.filter(|(directory, _)| directory.is_dir()))?;
        let cluster = match cluster.file() {
            Some(file) => ["--cluster".into(), file.into()],
            None => ["--port".into(), cluster.port().to_string().into()],
        };
        Some(Self::Manual(Manual { directory, identity, cluster }))
    }

    /// Checks, before the disk is lost, that this is the Region's folder, that it is current, and that the private key
    /// opens it.
    pub(in crate::cli::drill) async fn check(&self, status: &RegionStatus) -> Result<(), String> {
        let region = &status.region;
        let own = status.backup_folder.as_ref().filter(|folder| folder.state == FolderState::Current);
        let own = own.ok_or_else(|| format!("{region} has no current backup folder; see `meridian status`"))?;
        let Self::Manual(manual) = self else { return Ok(()) };
        let directory = manual.directory.display();
        let all = RegionFiles::all(&manual.directory).map_err(|error| format!("{directory}: {error}"))?;
        let mut listed = all.iter().flat_map(|files| files.list().unwrap_or_default());
        if !listed.any(|file| Some(file.generation.to_string()) == own.generation) {
            return Err(format!("{directory} is not the folder to which {region} writes"));
        }
        manual.run(vec!["--verify".into()]).await
    }

    /// Follows the runbook: waits for the Region's own merge until `deadline`, or runs the command.
    pub(super) async fn restore(&self, stage: &Stage, region: &RegionName, deadline: Instant) -> Result<(), String> {
        if let Self::Manual(manual) = self {
            let arguments = ["--to".into(), region.as_str().into(), "--yes".into()];
            return manual.run(arguments.into_iter().chain(manual.cluster.clone()).collect()).await;
        }
        loop {
            let status = stage.operator.status_of(region).await.map_err(|error| error.to_string());
            let folder = status.map(|status| status.backup_folder.unwrap_or_default());
            match folder.map(|folder| (folder.last_merge, folder.waits)) {
                Ok((Some(_), false)) => return Ok(()),
                Ok((Some(merge), _)) if !merge.problems.is_empty() => return Err(merge.problems.join("; ")),
                _ if Instant::now() >= deadline => return Err(format!("{region} has not merged its backup folder")),
                _ => tokio::time::sleep(POLL_PAUSE).await,
            }
        }
    }
}

impl Manual {
    async fn run(&self, arguments: Vec<OsString>) -> Result<(), String> {
        let mut command = Command::new(std::env::current_exe().map_err(|error| error.to_string())?);
        command.arg("restore").arg(&self.directory).arg("--identity").arg(&self.identity).args(arguments);
        let ended = spawn_blocking(move || command.stdin(Stdio::null()).output()).await;
        let ended = ended.map_err(|error| error.to_string())?.map_err(|error| error.to_string())?;
        let errors = String::from_utf8_lossy(&ended.stderr);
        let reason = errors.lines().next_back().unwrap_or_default().trim_start_matches("meridian: ");
        if ended.status.success() { Ok(()) } else { Err(format!("`meridian restore` failed: {reason}")) }
    }
}

/// The single-Region keys of a Region immediately before it loses its disk.
pub(super) struct Keys {
    before: BTreeMap<String, KeySummary>,
    /// By key ID, which is also the plaintext.
    ciphertexts: BTreeMap<String, Vec<u8>>,
    /// The key that the drill has created, and the node through which it is deleted.
    own: Option<(Node, String)>,
}

impl Keys {
    /// Lists the keys, and encrypts with those that the principal may use. In a development cluster, creates one first.
    pub(super) async fn record(stage: &Stage, region: &RegionName) -> anyhow::Result<Self> {
        let own = create_own(stage, region).await.unwrap_or_else(|error| {
            stage.journal.say(&format!("The drill has no single-Region key of its own: {error:#}"));
            None
        });
        let before = list(stage, region).await?;
        anyhow::ensure!(
            !before.is_empty(),
            "{region} has no single-Region key that the drill could restore; create one"
        );
        let usable = before.values().filter(|key| key.key_state == "Enabled" && key.key_spec == "SYMMETRIC_DEFAULT");
        let samples = own.iter().map(|(_, key_id)| key_id).chain(usable.map(|key| &key.key_id)).take(SAMPLES_MAX);
        let (mut client, mut ciphertexts) = (stage.principal.keys(region)?, BTreeMap::new());
        for key_id in samples {
            let request =
                EncryptRequest { key_id: key_id.clone(), plaintext: key_id.clone().into(), ..Default::default() };
            // The principal need not have access to the keys of applications.
            if let Ok(answer) = stage.operator.ask(region, client.encrypt(request)).await {
                ciphertexts.insert(key_id.clone(), answer.ciphertext_blob);
            }
        }
        Ok(Self { before, ciphertexts, own })
    }

    /// Compares the keys after the restore. Returns what was checked, or the first difference.
    pub(super) async fn check(&self, stage: &Stage, region: &RegionName) -> anyhow::Result<String> {
        let after = list(stage, region).await?;
        if let Some((key_id, _)) = self.before.iter().find(|(key_id, key)| after.get(*key_id) != Some(key)) {
            anyhow::bail!("the key {key_id} is missing, or has another state, material or alias than before");
        }
        let mut client = stage.principal.keys(region)?;
        for (key_id, ciphertext) in &self.ciphertexts {
            let request = DecryptRequest { ciphertext_blob: ciphertext.clone(), ..Default::default() };
            let answer = stage.operator.ask(region, client.decrypt(request)).await?;
            anyhow::ensure!(answer.plaintext == key_id.as_bytes(), "the key {key_id} decrypts to another plaintext");
        }
        let (keys, decrypted) = (self.before.len(), self.ciphertexts.len());
        Ok(format!("{keys} single-Region keys of {region} are as before, and {decrypted} of them have decrypted."))
    }

    /// Schedules the deletion of the drill's own key.
    pub(super) async fn clean_up(&self, stage: &Stage) {
        if let Some((node, key_id)) = &self.own
            && let Err(error) = node.delete_key(key_id).await
        {
            stage.journal.say(&format!("The deletion of the drill's key {key_id} was not scheduled: {error:#}"));
        }
    }
}

async fn create_own(stage: &Stage, region: &RegionName) -> anyhow::Result<Option<(Node, String)>> {
    let Some(running) = &stage.development else { return Ok(None) };
    let config = NodeConfig::load(&running.data_dir.join(region.as_str()).join("node.toml"))?;
    let node = Node::new(&config, None, "localhost", None)?;
    let key_id = node.create_key("meridian drill").await?;
    Ok(Some((node, key_id)))
}

/// Returns the single-Region keys, except those whose deletion is scheduled: a short day may end during the drill.
async fn list(stage: &Stage, region: &RegionName) -> anyhow::Result<BTreeMap<String, KeySummary>> {
    let all = keys::pages(&stage.operator, region, false).try_concat().await?;
    let compared = all.into_iter().filter(|key| !key.multi_region && key.key_state != "PendingDeletion");
    Ok(compared.map(|key| (key.key_id.clone(), key)).collect())
}
