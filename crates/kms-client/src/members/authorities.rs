//! The certificate authorities that the members trust.

use super::MemberList;
use crate::{Client, Result};
use futures::future::join_all;
use kms_proto::cluster::v1::DescribeCertificatesRequest;
use kms_types::RegionName;

/// Returns the authorities that any answering member trusts, as DER.
///
/// # Errors
/// Fails when the Region that has listed the members does not answer.
pub async fn authorities(client: &Client, members: &MemberList) -> Result<Vec<Vec<u8>>> {
    let reachable = members.present().filter(|member| member.reachable);
    let others = reachable.filter_map(|member| RegionName::parse(&member.region).ok());
    let others = others.filter(|region| *region != members.answered_by);
    let of_others = join_all(others.map(|region| async move { ask(client, &region).await.unwrap_or_default() }));

    let (own, of_others) = futures::join!(ask(client, &members.answered_by), of_others);
    Ok([own?, of_others.concat()].concat())
}

async fn ask(client: &Client, region: &RegionName) -> Result<Vec<Vec<u8>>> {
    let mut service = client.operators(region)?;
    Ok(client.ask(region, service.describe_certificates(DescribeCertificatesRequest {})).await?.authorities)
}
