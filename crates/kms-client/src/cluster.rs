//! Where a cluster is and which certificate reaches it, as `cluster.toml` has it.

use crate::{ClientError, ErrorKind, Result};
use kms_files::{files, text_file};
use kms_tls::TlsFiles;
use kms_types::{ClusterId, RegionName, with_causes};
use serde::{Deserialize, Serialize};
use std::path::{Path, PathBuf};

/// A cluster with the means to reach it as an operator.
#[derive(Clone, Debug)]
pub struct Cluster {
    /// The cluster's name.
    pub cluster_id: ClusterId,
    /// Regions and the `host:port` of their gRPC services.
    pub endpoints: Vec<(RegionName, String)>,
    /// The operator's certificate.
    pub tls: TlsFiles,
}

/// The cluster file. Relative paths start at its directory.
#[derive(Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct ClusterFile {
    /// The cluster's name.
    pub cluster_id: String,
    /// PEM file with the certificate of the cluster's authority.
    pub ca: PathBuf,
    /// PEM file with the operator's certificate.
    pub cert: PathBuf,
    /// PEM file with the operator's private key.
    pub key: PathBuf,
    /// The directory of `meridian audit mirror`.
    pub audit_mirror: Option<PathBuf>,
    /// The Regions, in the order in which they are asked and shown.
    #[serde(rename = "endpoint")]
    pub endpoints: Vec<ClusterEndpoint>,
}

/// A Region in the cluster file.
#[derive(Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct ClusterEndpoint {
    /// The Region's name.
    pub region: String,
    /// The `host:port` of its gRPC services.
    pub grpc: String,
}

impl Cluster {
    /// Reads a cluster file, or the one in a directory.
    ///
    /// # Errors
    /// Fails when it is missing or wrong.
    pub fn from_file(path: &Path) -> Result<Self> {
        let path = &file_at(path.to_owned());
        let wrong = |reason: String| wrong_file(path, &reason);
        let file = read_file(path)?;
        let base = path.parent().unwrap_or(Path::new("."));
        let parse = |ClusterEndpoint { region, grpc }| match RegionName::parse(&region) {
            Ok(name) => Ok((name, grpc)),
            Err(_invalid) => Err(wrong(format!("`{region}` is not a Region name"))),
        };
        let endpoints = file.endpoints.into_iter().map(parse).collect::<Result<Vec<_>>>()?;
        let cluster_id = ClusterId::parse(&file.cluster_id).map_err(|error| wrong(format!("cluster_id is {error}")))?;
        if endpoints.is_empty() {
            return Err(wrong("has no [[endpoint]] section".to_owned()));
        }
        let tls = TlsFiles { ca: base.join(file.ca), cert: base.join(file.cert), key: base.join(file.key) };
        Ok(Self { cluster_id, endpoints, tls })
    }
}

/// Returns the cluster file that a path names: `cluster.toml` in a directory, or else the path itself.
pub fn file_at(path: PathBuf) -> PathBuf {
    if path.is_dir() { path.join("cluster.toml") } else { path }
}

/// Returns the directory of the audit mirror that a cluster file names.
///
/// # Errors
/// Fails when the file is missing or wrong.
pub fn audit_mirror(path: &Path) -> Result<Option<PathBuf>> {
    let base = path.parent().unwrap_or(Path::new("."));
    Ok(read_file(path)?.audit_mirror.map(|directory| base.join(directory)))
}

/// Changes the address of a Region in a cluster file, or removes the Region.
///
/// # Errors
/// Fails when the file is missing or wrong, or cannot be written.
pub fn set_endpoint(path: &Path, region: &RegionName, grpc: Option<&str>) -> Result<()> {
    let mut file = read_file(path)?;
    let present = file.endpoints.iter_mut().find(|endpoint| endpoint.region == region.as_str());
    match (present, grpc) {
        (Some(endpoint), Some(grpc)) => grpc.clone_into(&mut endpoint.grpc),
        (None, Some(grpc)) => {
            file.endpoints.push(ClusterEndpoint { region: region.to_string(), grpc: grpc.to_owned() });
        }
        (_, None) => file.endpoints.retain(|endpoint| endpoint.region != region.as_str()),
    }
    let text = toml::to_string(&file).map_err(ClientError::caused_by)?;
    files::replace(path, text.as_bytes(), 0o600)
        .map_err(|error| ClientError::failed(format!("cannot write {}: {}", path.display(), with_causes(&error))))
}

fn read_file(path: &Path) -> Result<ClusterFile> {
    let text = text_file::read(path).map_err(|fault| wrong_file(path, &fault.to_string()))?;
    text_file::from_toml(&text).map_err(|fault| wrong_file(path, &fault.to_string()))
}

fn wrong_file(path: &Path, reason: &str) -> ClientError {
    ClientError::new(ErrorKind::Configuration, format!("{}: {reason}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn regions_are_added_to_a_cluster_file_moved_and_removed() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("cluster.toml");
        let text = "cluster_id = \"prod\"\nca = \"ca.pem\"\ncert = \"o.pem\"\nkey = \"k.pem\"\n\n\
                    [[endpoint]]\nregion = \"us-east-1\"\ngrpc = \"a:1\"\n";
        std::fs::write(&path, text).unwrap();
        let region = RegionName::parse("eu-west-1").unwrap();
        let endpoints = || -> Vec<String> {
            let cluster = Cluster::from_file(&path).unwrap();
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
