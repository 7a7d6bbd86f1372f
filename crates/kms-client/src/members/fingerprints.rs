//! The fingerprints of the Regions' root keys, principals files and recipients.

use super::MemberList;
use crate::{Client, Result};
use futures::future::join_all;
use kms_core::control::{ClusterFingerprints, FileKind};
use kms_proto::cluster::v1::{ListFingerprintsRequest, RegionFingerprints};
use kms_types::RegionName;

/// Asks every member that answers. A Region's own answer takes precedence over the control log, where a change arrives
/// later.
///
/// # Errors
/// Fails when the Region that has listed the members does not answer.
pub async fn fingerprints(client: &Client, members: &MemberList) -> Result<ClusterFingerprints> {
    let names = |only_reachable: bool| {
        let present = members.present().filter(move |member| member.reachable || !only_reachable);
        present.filter_map(|member| RegionName::parse(&member.region).ok())
    };
    let others = names(true).filter(|region| *region != members.answered_by);
    let others = join_all(others.map(|region| async move { (ask(client, &region).await.unwrap_or_default(), region) }));
    let (recorded, others) = futures::join!(ask(client, &members.answered_by), others);
    let (mut own, mut of_others) = (Vec::new(), Vec::new());
    for (answer, region) in others {
        for it in answer {
            if it.region == region.as_str() { own.push(it) } else { of_others.push(it) }
        }
    }
    let mut cluster = ClusterFingerprints { members: names(false).collect(), ..Default::default() };
    for RegionFingerprints { region, kind, values } in of_others.into_iter().chain(recorded?).chain(own) {
        if let (Ok(region), Some(kind)) = (RegionName::parse(&region), FileKind::parse(&kind)) {
            cluster.regions.entry(region).or_default().0.insert(kind, values);
        }
    }
    Ok(cluster)
}

pub(super) async fn ask(client: &Client, region: &RegionName) -> Result<Vec<RegionFingerprints>> {
    let answer = client.ask(region, client.members(region)?.list_fingerprints(ListFingerprintsRequest {})).await?;
    Ok(answer.fingerprints)
}
