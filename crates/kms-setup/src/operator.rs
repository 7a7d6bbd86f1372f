//! The directory of an operator: a certificate and a cluster file.

use anyhow::{Context as _, bail};
use kms_client::Cluster;
use kms_client::cluster::{ClusterEndpoint, ClusterFile};
use kms_files::files;
use kms_tls::pki::{self, Authority};
use kms_types::{OperatorName, Rights};
use std::path::{Path, PathBuf};

/// The name of the cluster file.
pub const FILE: &str = "cluster.toml";

/// Writes the operator's directory, and returns the cluster as it names it.
///
/// # Errors
/// Fails when the directory is not empty, the CA cannot issue a certificate, or a file cannot be written.
pub fn write(
    cluster: &Cluster,
    name: &OperatorName,
    rights: Rights,
    out: &Path,
    authority: Option<&Path>,
    audit_mirror: Option<PathBuf>,
) -> anyhow::Result<Cluster> {
    // A refusal removes the directory again, so it must hold nothing else.
    if out.exists() && out.read_dir().with_context(|| format!("cannot read {}", out.display()))?.next().is_some() {
        bail!("{} is not empty", out.display());
    }
    let authority = authority.or_else(|| cluster.tls.ca.parent()).unwrap_or(Path::new("."));
    let authority = Authority::open(&cluster.cluster_id, authority)
        .context("is the CA's key still in offline storage? --authority names another directory")?;
    authority.check_dates()?;
    let issued = authority.issue_named_operator(name, rights)?;
    issued.verify_with(&cluster.tls.ca)?;
    files::create_private_directory(out).with_context(|| format!("cannot create {}", out.display()))?;
    issued.write(out, "operator")?;
    files::copy_private(&cluster.tls.ca, &out.join(pki::CA_CERTIFICATE))?;
    let endpoints = cluster.endpoints.iter();
    let file = ClusterFile {
        cluster_id: cluster.cluster_id.to_string(),
        ca: pki::CA_CERTIFICATE.into(),
        cert: "operator.pem".into(),
        key: "operator-key.pem".into(),
        audit_mirror,
        endpoints: endpoints
            .map(|(region, grpc)| ClusterEndpoint { region: region.to_string(), grpc: grpc.clone() })
            .collect(),
    };
    files::create_private(&out.join(FILE), toml::to_string(&file)?.as_bytes())?;
    Ok(Cluster::from_file(&out.join(FILE))?)
}
