//! Finding the cluster that a command is about: a development cluster by its port, or any other by its cluster file.

use crate::dev::ports::DEFAULT_BASE;
use crate::dev::runtime_file;
use crate::exit::Failure;
use anyhow::Context as _;
use clap::Args;
use kms_files::files;
use kms_files::text_file;
use kms_node::config::parse_duration;
use kms_tls::TlsFiles;
use kms_types::{ClusterId, RegionName};
use serde::{Deserialize, Serialize};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Which cluster.
#[derive(Clone, Debug, Args)]
pub(crate) struct ClusterArgs {
    /// Base port of a development cluster on this machine.
    #[arg(long, value_name = "BASE", default_value_t = DEFAULT_BASE, global = true)]
    port: u16,
    /// Cluster file written by `meridian init`, instead of a development cluster.
    #[arg(long, value_name = "FILE", global = true, conflicts_with = "port")]
    cluster: Option<PathBuf>,
    /// Longest time that the command waits for the cluster, such as 500ms, 30s or 2m [default: 10s for an answer, 30s
    /// for a change or for the first Region that answers].
    #[arg(long, value_name = "TIME", global = true, value_parser = length_of_time)]
    timeout: Option<Duration>,
}

/// Parses an option's length of time, which must not be zero.
pub(super) fn length_of_time(text: &str) -> Result<Duration, String> {
    let time = parse_duration(text).filter(|time| !time.is_zero());
    time.ok_or_else(|| "must be a length of time such as 500ms, 30s or 2m".to_owned())
}

/// A cluster with the means to reach it as an operator.
#[derive(Clone, Debug)]
pub(crate) struct Cluster {
    pub(crate) cluster_id: ClusterId,
    /// Regions and the `host:port` of their gRPC services.
    pub(crate) endpoints: Vec<(RegionName, String)>,
    /// The operator's certificate.
    pub(crate) tls: TlsFiles,
    /// Longest time that the command waits for it; `None` for the defaults.
    pub(crate) timeout: Option<Duration>,
}

/// The cluster file. Relative paths start at its directory.
#[derive(Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ClusterFile {
    pub(crate) cluster_id: String,
    pub(crate) ca: PathBuf,
    pub(crate) cert: PathBuf,
    pub(crate) key: PathBuf,
    #[serde(rename = "endpoint")]
    pub(crate) endpoints: Vec<ClusterEndpoint>,
}

/// A Region in the cluster file.
#[derive(Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ClusterEndpoint {
    pub(crate) region: String,
    pub(crate) grpc: String,
}

impl ClusterArgs {
    /// Returns the base port of the development cluster. It counts only without a cluster file.
    pub(crate) const fn port(&self) -> u16 {
        self.port
    }

    /// Returns whether the arguments name a cluster file.
    pub(crate) const fn names_file(&self) -> bool {
        self.cluster.is_some()
    }

    /// Returns the cluster file; `None` for a development cluster.
    pub(crate) fn file(&self) -> Option<&Path> {
        self.cluster.as_deref()
    }

    /// Finds the cluster of the arguments.
    ///
    /// # Errors
    /// Fails when no such development cluster runs, or the cluster file is wrong.
    pub(crate) fn find(&self) -> anyhow::Result<Cluster> {
        match &self.cluster {
            Some(path) => Ok(Cluster { timeout: self.timeout, ..from_file(path)? }),
            None => Ok(Cluster { timeout: self.timeout, ..Cluster::in_development(self.port)? }),
        }
    }
}

impl Cluster {
    /// Finds the development cluster at this base port.
    ///
    /// # Errors
    /// Fails when none runs there.
    pub(crate) fn in_development(port: u16) -> anyhow::Result<Self> {
        let running = runtime_file::read(port)?.ok_or_else(|| none_running(port))?;
        let endpoints = running.regions.iter().map(|region| (region.region.as_str(), region.grpc.as_str()));
        Ok(Self {
            endpoints: parse_endpoints(endpoints)?,
            cluster_id: ClusterId::parse(&running.cluster_id)?,
            tls: TlsFiles { ca: running.ca, cert: running.operator_cert, key: running.operator_key },
            timeout: None,
        })
    }
}

/// Returns the files of the certificate that `--principal` names, or else those of the development cluster's principal.
///
/// # Errors
/// Fails when there is neither, or the file has another name than `meridian certificates principal` gives it.
pub(super) fn principal_files(
    named: Option<&Path>,
    development: Option<&runtime_file::RuntimeFile>,
    ca: &Path,
) -> Result<TlsFiles, Failure> {
    let usual = development.map(|running| running.data_dir.join("principal-meridian.pem"));
    let cert = named.map(Path::to_owned).or(usual).ok_or_else(|| {
        Failure::usage("--principal is needed, a client certificate; see `meridian certificates principal --help`")
    })?;
    let name = cert.file_name().and_then(|name| name.to_str()).and_then(|name| name.strip_suffix(".pem"));
    let name =
        name.ok_or_else(|| Failure::usage("--principal must name a file NAME.pem, with NAME-key.pem beside it"))?;
    Ok(TlsFiles { key: cert.with_file_name(format!("{name}-key.pem")), cert, ca: ca.to_owned() })
}

/// Returns the error for a port without a development cluster.
pub(crate) fn none_running(port: u16) -> Failure {
    Failure::unavailable(format!("no development cluster is running at port {port}; start one with `meridian dev`"))
}

/// Reads a cluster file.
///
/// # Errors
/// Fails when it is missing or wrong.
pub(super) fn from_file(path: &Path) -> anyhow::Result<Cluster> {
    let wrong = |reason: String| wrong_file(path, &reason);
    let file = read_file(path)?;
    let base = path.parent().unwrap_or(Path::new("."));
    let endpoints = file.endpoints.iter().map(|endpoint| (endpoint.region.as_str(), endpoint.grpc.as_str()));
    let endpoints = parse_endpoints(endpoints).map_err(|error| wrong(error.to_string()))?;
    let cluster_id = ClusterId::parse(&file.cluster_id).map_err(|error| wrong(format!("cluster_id is {error}")))?;
    if endpoints.is_empty() {
        return Err(wrong("has no [[endpoint]] section".to_owned()).into());
    }
    let tls = TlsFiles { ca: base.join(file.ca), cert: base.join(file.cert), key: base.join(file.key) };
    Ok(Cluster { cluster_id, endpoints, tls, timeout: None })
}

/// Changes the address of a Region in a cluster file, or removes the Region.
///
/// # Errors
/// Fails when the file is missing or wrong, or cannot be written.
pub(super) fn set_endpoint(path: &Path, region: &RegionName, grpc: Option<&str>) -> anyhow::Result<()> {
    let mut file = read_file(path)?;
    let present = file.endpoints.iter_mut().find(|endpoint| endpoint.region == region.as_str());
    match (present, grpc) {
        (Some(endpoint), Some(grpc)) => grpc.clone_into(&mut endpoint.grpc),
        (None, Some(grpc)) => {
            file.endpoints.push(ClusterEndpoint { region: region.to_string(), grpc: grpc.to_owned() });
        }
        (_, None) => file.endpoints.retain(|endpoint| endpoint.region != region.as_str()),
    }
    files::replace(path, toml::to_string(&file)?.as_bytes(), 0o600)
        .with_context(|| format!("cannot write {}", path.display()))
}

fn read_file(path: &Path) -> Result<ClusterFile, Failure> {
    let text = text_file::read(path).map_err(|fault| wrong_file(path, &fault.to_string()))?;
    text_file::from_toml(&text).map_err(|fault| wrong_file(path, &fault.to_string()))
}

fn wrong_file(path: &Path, reason: &str) -> Failure {
    Failure::configuration(format!("{}: {reason}", path.display()))
}

fn parse_endpoints<'a>(pairs: impl Iterator<Item = (&'a str, &'a str)>) -> anyhow::Result<Vec<(RegionName, String)>> {
    pairs
        .map(|(region, address)| {
            let name =
                RegionName::parse(region).map_err(|_invalid| anyhow::anyhow!("`{region}` is not a Region name"))?;
            Ok((name, address.to_owned()))
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_key_of_a_principal_is_beside_its_certificate() {
        let files = |name| principal_files(Some(Path::new(name)), None, Path::new("ca.pem"));
        assert_eq!(files("prod/principal-a.pem").unwrap().key, Path::new("prod/principal-a-key.pem"));
        files("prod/principal-a.crt").unwrap_err();
    }

    #[test]
    fn regions_are_added_to_a_cluster_file_moved_and_removed() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("cluster.toml");
        let text = "cluster_id = \"prod\"\nca = \"ca.pem\"\ncert = \"o.pem\"\nkey = \"k.pem\"\n\n\
                    [[endpoint]]\nregion = \"us-east-1\"\ngrpc = \"a:1\"\n";
        std::fs::write(&path, text).unwrap();
        let region = RegionName::parse("eu-west-1").unwrap();
        let endpoints = || -> Vec<String> {
            let cluster = from_file(&path).unwrap();
            cluster.endpoints.iter().map(|(region, grpc)| format!("{region} {grpc}")).collect()
        };
        for (grpc, expected) in [(Some("b:1"), "eu-west-1 b:1"), (Some("c:1"), "eu-west-1 c:1")] {
            set_endpoint(&path, &region, grpc).unwrap();
            assert_eq!(endpoints(), ["us-east-1 a:1", expected]);
        }
        set_endpoint(&path, &region, None).unwrap();
        set_endpoint(&path, &region, None).unwrap();
        assert_eq!(std::fs::read_to_string(&path).unwrap(), text);
    }
}
