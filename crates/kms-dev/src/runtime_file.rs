//! How other commands find a running development cluster: a small file per base port, and the control socket beside.

use anyhow::{Context as _, bail, ensure};
use kms_client::Cluster;
use kms_files::files;
use kms_node::config::{Principal, load_development_principals, runtime_directory};
use kms_tls::TlsFiles;
use kms_types::{ClusterId, RegionName};
use serde::{Deserialize, Serialize};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

/// The file by which other commands find a running `meridian dev`. It names files and holds no secret.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct RuntimeFile {
    /// Version of this format.
    pub format: u32,
    /// The process that owns the cluster.
    pub pid: i32,
    /// Name of the cluster.
    pub cluster_id: String,
    /// Directory of the cluster.
    pub data_dir: PathBuf,
    /// Unix socket of `meridian chaos`.
    pub control_socket: PathBuf,
    /// URL of the shared endpoint.
    #[serde(rename = "front_door")]
    pub shared_endpoint: String,
    /// Certificate of the authority.
    pub ca: PathBuf,
    /// Certificate of the operator.
    pub operator_cert: PathBuf,
    /// Private key of the operator.
    pub operator_key: PathBuf,
    /// File of the principals.
    pub principals_file: PathBuf,
    /// The Regions in the order of their ports.
    pub regions: Vec<RegionEndpoints>,
}

impl RuntimeFile {
    /// Returns the cluster as its operator calls it.
    ///
    /// # Errors
    /// Fails when a name in the file is invalid.
    pub fn for_operator(&self) -> anyhow::Result<Cluster> {
        let endpoints = self.regions.iter().map(|it| anyhow::Ok((RegionName::parse(&it.region)?, it.grpc.clone())));
        Ok(Cluster {
            endpoints: endpoints.collect::<anyhow::Result<_>>()?,
            cluster_id: ClusterId::parse(&self.cluster_id)?,
            tls: TlsFiles { ca: self.ca.clone(), cert: self.operator_cert.clone(), key: self.operator_key.clone() },
        })
    }

    /// Returns the cluster with the administrator's certificate for the data plane.
    pub(crate) fn for_principal(&self) -> anyhow::Result<Cluster> {
        Ok(Cluster { tls: self.principal_files(), ..self.for_operator()? })
    }

    pub(crate) fn principal_files(&self) -> TlsFiles {
        let [cert, key] = ["principal-meridian.pem", "principal-meridian-key.pem"].map(|name| self.data_dir.join(name));
        TlsFiles { ca: self.ca.clone(), cert, key }
    }

    /// Returns whether the cluster's APIs are served with TLS.
    #[must_use]
    pub fn has_tls(&self) -> bool {
        self.shared_endpoint.starts_with("https:")
    }

    /// Returns the URL of an API of this cluster at `ip:port`.
    #[must_use]
    pub fn url(&self, address: impl std::fmt::Display) -> String {
        format!("{}://{address}", if self.has_tls() { "https" } else { "http" })
    }

    /// Returns the users of the seed and of the principals file, each with its name, its access key ID and its secret.
    ///
    /// # Errors
    /// Fails when their files cannot be read.
    pub fn users(&self) -> anyhow::Result<Vec<[String; 3]>> {
        let mut users = crate::seed::credentials::all(&self.data_dir)?;
        for principal in load_development_principals(&self.principals_file, None)? {
            if users.iter().all(|[_, access_key, _]| *access_key != principal.access_key) {
                let name = principal.arn.rsplit('/').next().unwrap_or_default().to_owned();
                users.push([name, principal.access_key, principal.secret_key.expose().to_owned()]);
            }
        }
        Ok(users)
    }

    /// Returns the first principal of the principals file, which is the administrator by default.
    ///
    /// # Errors
    /// Fails when the file cannot be read.
    pub fn first_principal(&self) -> anyhow::Result<Principal> {
        load_development_principals(&self.principals_file, None)?
            .into_iter()
            .next()
            .context("the principals file is empty")
    }

    /// Returns the wanted Region, or the first one if none is wanted.
    ///
    /// # Errors
    /// Fails when the cluster has no such Region.
    pub fn region_or_first(&self, wanted: Option<&str>) -> anyhow::Result<&str> {
        let mut regions = self.regions.iter().map(|known| known.region.as_str());
        let found = regions.find(|known| wanted.is_none_or(|wanted| wanted == *known));
        found.with_context(|| format!("there is no Region {} in the cluster", wanted.unwrap_or_default()))
    }
}

/// Addresses of one Region.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct RegionEndpoints {
    /// Name of the Region.
    pub region: String,
    /// `ip:port` of the AWS KMS API.
    pub api: String,
    /// `ip:port` of the gRPC services.
    pub grpc: String,
    /// `ip:port` of metrics and health.
    pub ops: String,
}

/// Version of the file's format.
pub(crate) const FORMAT: u32 = 1;

/// Returns the control socket of the cluster at `base`.
pub fn socket_path(base: u16) -> PathBuf {
    runtime_directory().join(format!("dev-{base}.sock"))
}

fn file_path(base: u16) -> PathBuf {
    runtime_directory().join(format!("dev-{base}.json"))
}

/// Makes the runtime directory, or checks that the one that is there is safe to use.
///
/// # Errors
/// Fails when the directory is not ours alone.
pub(crate) fn prepare_directory() -> anyhow::Result<()> {
    let directory = runtime_directory();
    files::create_private_directory(&directory).with_context(|| format!("cannot create {}", directory.display()))?;
    check_directory(&directory)
}

/// Writes the file of the cluster at `base`.
///
/// # Errors
/// Fails when the file cannot be written.
pub(crate) fn write(base: u16, contents: &RuntimeFile) -> anyhow::Result<()> {
    let path = file_path(base);
    files::replace(&path, &serde_json::to_vec_pretty(contents)?, 0o600)
        .with_context(|| format!("cannot write {}", path.display()))
}

/// Removes the file and the socket of a cluster when dropped, however the cluster ended.
#[derive(Debug)]
pub(crate) struct RemovedAtEnd {
    base: u16,
}

impl RemovedAtEnd {
    /// Creates the file of the cluster at `base`. This process must already listen on its ports.
    pub(crate) const fn new(base: u16) -> Self {
        Self { base }
    }
}

impl Drop for RemovedAtEnd {
    fn drop(&mut self) {
        for path in [file_path(self.base), socket_path(self.base)] {
            if let Err(error) = std::fs::remove_file(&path)
                && error.kind() != std::io::ErrorKind::NotFound
            {
                tracing::warn!(path = %path.display(), %error, "cannot remove a runtime file");
            }
        }
    }
}

/// Reads the file of the cluster at `base`; `None` when none is running.
///
/// # Errors
/// Fails when another user could have written the file, or it cannot be read.
pub fn read(base: u16) -> anyhow::Result<Option<RuntimeFile>> {
    let directory = runtime_directory();
    if !directory.exists() {
        return Ok(None);
    }
    check_directory(&directory)?;
    let path = file_path(base);
    let text = match std::fs::read_to_string(&path) {
        Ok(text) => text,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error).with_context(|| format!("cannot read {}", path.display())),
    };
    check_private(&path)?;
    let contents: RuntimeFile =
        serde_json::from_str(&text).with_context(|| format!("{} is not a runtime file", path.display()))?;
    ensure!(contents.format == FORMAT, "the running cluster is of another version of meridian");
    let alive =
        rustix::process::Pid::from_raw(contents.pid).is_some_and(|pid| rustix::process::test_kill_process(pid).is_ok());
    Ok(alive.then_some(contents))
}

/// Returns the base ports of this user's running clusters.
#[must_use]
pub fn running() -> Vec<u16> {
    let entries = std::fs::read_dir(runtime_directory()).into_iter().flatten().flatten();
    let base_of = |name: &str| name.strip_circumfix("dev-", ".json")?.parse().ok();
    let bases = entries.filter_map(|entry| base_of(entry.file_name().to_str()?));
    bases.filter(|base| matches!(read(*base), Ok(Some(_)))).collect()
}

/// Checks that the directory belongs to this user. Another user's directory could direct commands to another cluster.
fn check_directory(directory: &Path) -> anyhow::Result<()> {
    let metadata = std::fs::symlink_metadata(directory)?;
    ensure!(metadata.is_dir(), "{} is not a directory", directory.display());
    check_private(directory)
}

fn check_private(path: &Path) -> anyhow::Result<()> {
    let metadata = std::fs::symlink_metadata(path)?;
    let own = rustix::process::getuid().as_raw();
    if metadata.uid() != own || metadata.mode() & 0o077 != 0 {
        let mode = metadata.mode() & 0o7777;
        bail!("{} is not private to you (owner {}, mode {mode:04o})", path.display(), metadata.uid());
    }
    Ok(())
}
