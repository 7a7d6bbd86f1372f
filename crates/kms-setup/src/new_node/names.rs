//! The names of a new node's API: those of the Region's former node, and those of `--api-name`.

use super::node_file::NodeFile;
use crate::Note;
use crate::api_names::ApiNames;
use crate::certificate_names::{hosts_in, names_in};
use kms_client::Client;
use kms_client::members::MemberList;
use kms_core::orders::host_and_port;
use kms_proto::cluster::v1::DescribeCertificatesRequest;
use kms_types::RegionName;
use rustls_pki_types::CertificateDer;
use std::path::{Path, PathBuf};

/// Returns the names of the Region's former certificates: those in `directories`, and that of its node if it answers. The hosts
/// of its former nodes are left out, because other machines may get them.
pub(super) async fn former(
    client: &Client,
    members: &MemberList,
    region: &RegionName,
    directories: &[PathBuf],
    note: Note,
) -> Vec<String> {
    let mut names: Vec<String> = directories.iter().flat_map(|place| hosts_in(&place.join("node.pem"))).collect();
    let serving = members.serving(region).ok();
    if serving.is_some_and(|member| member.reachable) {
        match of_node(client, region).await {
            Ok(in_use) => names.extend(in_use),
            Err(error) => note(format!("The certificate that {region} uses is unknown: {error}")),
        }
    }
    if names.is_empty() && serving.is_some() {
        note(format!(
            "The former node.pem of {region} is not here. The new one has only the host, api.url and the names of --api-name."
        ));
    }

    let nodes = members.members.iter().filter(|member| member.region == region.as_str());
    let hosts: Vec<&str> = nodes.filter_map(|member| host_and_port(&member.address)).map(|(host, _)| host).collect();
    names.retain(|name| !hosts.iter().any(|host| host.eq_ignore_ascii_case(name)));
    names
}

async fn of_node(client: &Client, region: &RegionName) -> kms_client::Result<Vec<String>> {
    let mut service = client.operators(region)?;
    let answer = client.ask(region, service.describe_certificates(DescribeCertificatesRequest {})).await?;
    let chain: Vec<CertificateDer<'static>> = answer.chain.into_iter().map(CertificateDer::from).collect();
    Ok(names_in(&chain))
}

/// Sets `api.url` to the Region's first own name. A name without a Region counts if there is no `api.url` yet, and no other
/// Region's certificate in `base` has it.
pub(super) fn set_url(file: &mut NodeFile, given: &ApiNames, region: &RegionName, members: &MemberList, base: &Path) {
    let mut own = given.given_for(Some(region));
    if file.api_url().is_none() {
        let others = members.present().filter(|member| member.region != region.as_str());
        let shared: Vec<String> =
            others.flat_map(|other| hosts_in(&base.join(&other.region).join("node.pem"))).collect();
        own.extend(given.given_for(None).into_iter().filter(|name| !shared.contains(name)));
    }
    if let Some(name) = own.first() {
        file.set_api_host(name);
    }
}
