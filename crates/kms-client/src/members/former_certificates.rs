//! Revokes the certificates of nodes that were replaced, removed or given up.
//!
//! Each node records its certificates in the control log, so a lost machine's are known, and a later call completes an
//! interrupted one. With a revoked certificate a node can still learn that it is a former member, but cannot vote.

use super::{Member, MemberList, Reader, fingerprints};
use crate::{Client, Result, Standing, operators};
use kms_core::control::{FileKind, FormatLevel, NodeCertificate};
use kms_types::{RegionName, SerialNumber};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::Instant;

/// Longest wait until a former node's vote no longer counts. The leader needs one change of the control log for that.
const VOTE_TIMEOUT: Duration = Duration::from_secs(10);
/// Pause between two polls.
const PAUSE: Duration = Duration::from_millis(100);

/// The result of [`revoke_former`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Revocation {
    /// No certificate of a former node is known.
    Unknown,
    /// All known ones are revoked, and these by this call.
    Done(BTreeSet<SerialNumber>),
    /// These stay valid, because the cluster needs a former node's vote.
    AwaitsVote(BTreeSet<SerialNumber>),
    /// These stay valid until the upgrade is finished. An earlier version would not stop a former node that has a revoked
    /// certificate.
    AwaitsUpgrade(BTreeSet<SerialNumber>),
}

/// Revokes the certificates on record for the former nodes of a Region, or of all Regions, and the `further` ones. It skips
/// any that a member uses.
///
/// # Errors
/// Fails when no majority answers, or the cluster refuses a revocation.
pub async fn revoke_former(
    client: &Client,
    region: Option<&RegionName>,
    further: &BTreeSet<SerialNumber>,
) -> Result<Revocation> {
    let mut reader = Reader::new(client, region);
    let mut members = reader.ask_for_change().await?;
    let through = members.answered_by.clone();
    let recorded = fingerprints::ask(client, &through).await?;
    let histories = recorded.iter().filter(|history| history.kind == FileKind::Certificate.as_str());
    let histories: Vec<Vec<NodeCertificate>> = histories
        .map(|history| history.values.iter().filter_map(|text| NodeCertificate::parse(text)).collect())
        .collect();

    let mut serials = to_revoke(&members.members, region, &histories, further);
    if serials.is_empty() {
        return Ok(Revocation::Unknown);
    }
    let revoked = operators::list(client).await?.revoked_certificates;
    serials.retain(|serial| revoked.iter().all(|revocation| revocation.serial != serial.as_str()));
    if serials.is_empty() {
        return Ok(Revocation::Done(serials));
    }
    if client.status_of(&through).await?.format_level < Some(FormatLevel::STABLE.0) {
        return Ok(Revocation::AwaitsUpgrade(serials));
    }

    let deadline = Instant::now() + VOTE_TIMEOUT;
    while has_former_voter(&members, region) {
        if Instant::now() >= deadline || client.is_out_of_time() {
            return Ok(Revocation::AwaitsVote(serials));
        }
        tokio::time::sleep(PAUSE).await;
        members = reader.ask().await?;
    }
    for serial in &serials {
        operators::revoke_certificate(client, serial).await?;
    }
    Ok(Revocation::Done(serials))
}

fn has_left(member: &Member) -> bool {
    matches!(member.standing, Standing::Removed | Standing::Lost)
}

fn is_former(member: &Member, region: Option<&RegionName>) -> bool {
    has_left(member) && region.is_none_or(|region| member.region == region.as_str())
}

fn has_former_voter(members: &MemberList, region: Option<&RegionName>) -> bool {
    members.members.iter().any(|member| member.voter && is_former(member, region))
}

/// Selects the certificates of former nodes. Each history is that of one Region, with the certificate in use last.
fn to_revoke(
    members: &[Member],
    region: Option<&RegionName>,
    histories: &[Vec<NodeCertificate>],
    further: &BTreeSet<SerialNumber>,
) -> BTreeSet<SerialNumber> {
    let holder = |certificate: &NodeCertificate| members.iter().find(|member| member.node_id == certificate.node_id);
    let mut serials = further.clone();
    for certificate in histories.iter().flatten() {
        if holder(certificate).is_some_and(|member| is_former(member, region)) {
            serials.insert(certificate.serial.clone());
        }
    }
    for latest in histories.iter().filter_map(|history| history.last()) {
        if !holder(latest).is_some_and(has_left) {
            serials.remove(&latest.serial);
        }
    }
    serials
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_certificate_of_a_former_node_is_selected_unless_a_member_uses_it() {
        let member =
            |node_id, region: &str, standing| Member { node_id, region: region.into(), standing, ..Member::default() };
        let members = [
            member(1, "us-east-1", Standing::Leaving),
            member(2, "eu-west-1", Standing::Removed),
            member(3, "sa-east-1", Standing::Lost),
            member(4, "eu-west-1", Standing::Present),
        ];
        let selected = |region: Option<&str>, of_eu: &str, further: &[&str]| {
            let history = |text: &str| text.split(' ').filter_map(NodeCertificate::parse).collect::<Vec<_>>();
            let region = region.map(|region| RegionName::parse(region).unwrap());
            let further = further.iter().map(|serial| SerialNumber::parse(serial).unwrap()).collect();
            let serials = to_revoke(&members, region.as_ref(), &["1:a", of_eu, "3:f"].map(history), &further);
            serials.iter().map(SerialNumber::as_str).collect::<String>()
        };

        let eu = Some("eu-west-1");
        assert_eq!(selected(eu, "2:b 2:c 4:d", &["e"]), "bce");
        assert_eq!(selected(eu, "2:b 2:c 4:c", &["a"]), "b");
        assert_eq!(selected(eu, "2:b 5:d", &["d"]), "b", "a node that has joined since the list of members");
        assert_eq!(selected(None, "2:b", &[]), "bf");
    }
}
