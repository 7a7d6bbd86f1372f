//! The names that a node's next certificate must keep, because clients use them.

use crate::node_directory::NODE_TOML;
use anyhow::Context as _;
use kms_core::orders::host_and_port;
use kms_files::text_file;
use kms_node::config::https_host_and_port;
use kms_tls::{pem_file, pki};
use rustls_pki_types::CertificateDer;
use std::net::IpAddr;
use std::path::Path;
use x509_parser::extensions::GeneralName;

/// Returns the names for a new certificate of a node: those of the one in its directory, the host of its `api.url`, and the
/// host of its address.
pub fn hosts_of(directory: &Path, address: &str) -> anyhow::Result<Vec<String>> {
    let (host, _) = host_and_port(address).context("an endpoint has no port")?;
    let mut hosts = hosts_in(&directory.join("node.pem"));
    hosts.extend(api_host(directory));
    hosts.push(host.to_owned());
    Ok(hosts)
}

/// Returns the host of `api.url` in a directory's `node.toml`; `None` if the file is unreadable.
fn api_host(directory: &Path) -> Option<String> {
    let text = text_file::read(&directory.join(NODE_TOML)).ok()?;
    let table: toml::Table = text_file::from_toml(&text).ok()?;
    Some(https_host_and_port(table.get("api")?.get("url")?.as_str()?)?.0)
}

/// Returns [`names_in`] of the certificate in a file; none if it is unreadable.
pub fn hosts_in(file: &Path) -> Vec<String> {
    names_in(&pem_file::certificates(file).map(|found| found.der).unwrap_or_default())
}

/// Returns the DNS names and addresses of a certificate, by which clients may reach its node.
pub fn names_in(chain: &[CertificateDer<'_>]) -> Vec<String> {
    let Some(own) = pki::chain::parsed(chain).next() else { return Vec::new() };
    let Ok(Some(names)) = own.subject_alternative_name() else { return Vec::new() };
    let host = |name: &GeneralName<'_>| match *name {
        GeneralName::DNSName(name) => Some(name.to_owned()),
        GeneralName::IPAddress(bytes) => {
            let address = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
            Some(address.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from)).ok()?.to_string())
        }
        _ => None,
    };
    names.value.general_names.iter().filter_map(host).collect()
}
