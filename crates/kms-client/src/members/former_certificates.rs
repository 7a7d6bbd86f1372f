//! Revokes the certificates of nodes that were replaced, removed or given up.
//!
//! Each node records its certificates in the control log, so a lost machine's are known, and a later call completes an
//! interrupted one. With a revoked certificate a node can still learn that it is a former member, but cannot vote.

use super::{Member, MemberList, Reader, fingerprints};
use crate::{Client, Result, Standing, operators};
use kms_core::control::{FileKind, NodeCertificate};
use kms_types::{CertificateId, RegionName};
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
    Done(BTreeSet<CertificateId>),
    /// These stay valid, because the cluster needs a former node's vote.
    AwaitsVote(BTreeSet<CertificateId>),
}

/// The certificates that former nodes may still use.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Unrevoked {
    /// Those on record that can be revoked now.
    pub serials: BTreeSet<CertificateId>,
    /// The Regions with a former node of which the cluster has no certificate on record.
    pub unrecorded: BTreeSet<String>,
}

/// Returns what [`revoke_former`] has left valid, for example after a removal that no command has waited for.
///
/// # Errors
/// Fails when no Region answers, or the operator is no administrator.
pub async fn unrevoked(client: &Client) -> Result<Unrevoked> {
    let members = super::list(client).await?;
    if !members.members.iter().any(has_left) {
        return Ok(Unrevoked::default());
    }

    let histories = histories(client, &members).await?;
    let is_recorded = |member: &Member| histories.iter().flatten().any(|it| it.node_id == member.node_id);
    let unrecorded = members.members.iter().filter(|member| has_left(member) && !is_recorded(member));
    let mut serials = BTreeSet::new();
    if !has_former_voter(&members, None) {
        serials = still_valid(client, to_revoke(&members.members, None, &histories, &serials)).await?;
    }
    Ok(Unrevoked { serials, unrecorded: unrecorded.map(|member| member.region.clone()).collect() })
}

/// Revokes the certificates on record for the former nodes of a Region, or of all Regions, and the `further` ones. It skips
/// any that a member uses.
///
/// # Errors
/// Fails when no majority answers, or the cluster refuses a revocation.
pub async fn revoke_former(
    client: &Client,
    region: Option<&RegionName>,
    further: &BTreeSet<CertificateId>,
) -> Result<Revocation> {
    let mut reader = Reader::new(client, region);
    let mut members = reader.ask_for_change().await?;
    let serials = to_revoke(&members.members, region, &histories(client, &members).await?, further);
    if serials.is_empty() {
        return Ok(Revocation::Unknown);
    }
    let serials = still_valid(client, serials).await?;
    if serials.is_empty() {
        return Ok(Revocation::Done(serials));
    }

    let deadline = Instant::now() + VOTE_TIMEOUT;
    while has_former_voter(&members, region) {
        if Instant::now() >= deadline || client.is_out_of_time() {
            return Ok(Revocation::AwaitsVote(serials));
        }
        tokio::time::sleep(PAUSE).await;
        members = reader.poll().await?;
    }
    for serial in &serials {
        operators::revoke_certificate(client, serial).await?;
    }
    Ok(Revocation::Done(serials))
}

/// Returns the certificates on record for each Region, with the one in use last.
async fn histories(client: &Client, members: &MemberList) -> Result<Vec<Vec<NodeCertificate>>> {
    let recorded = fingerprints::ask(client, &members.answered_by).await?;
    let histories = recorded.iter().filter(|history| history.kind == FileKind::Certificate.as_str());
    Ok(histories.map(|it| it.values.iter().filter_map(|text| NodeCertificate::parse(text)).collect()).collect())
}

async fn still_valid(client: &Client, mut serials: BTreeSet<CertificateId>) -> Result<BTreeSet<CertificateId>> {
    let revoked = operators::list(client).await?.revoked_ids();
    serials.retain(|certificate| !certificate.is_revoked(|id| revoked.contains(id)));
    Ok(serials)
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
    further: &BTreeSet<CertificateId>,
) -> BTreeSet<CertificateId> {
    let holder = |certificate: &NodeCertificate| members.iter().find(|member| member.node_id == certificate.node_id);
    let mut serials = further.clone();
    for certificate in histories.iter().flatten() {
        if holder(certificate).is_some_and(|member| is_former(member, region)) {
            serials.insert(certificate.id.clone());
        }
    }

    // A record from below format level 12 lacks the issuer, which a later record or the certificate's file has.
    let with_issuer = serials.iter().filter(|id| id.issuer.is_some());
    let superseded: BTreeSet<_> = with_issuer.map(CertificateId::without_issuer).collect();
    serials.retain(|id| !superseded.contains(id));

    for latest in histories.iter().filter_map(|history| history.last()) {
        if !holder(latest).is_some_and(has_left) {
            let may_be_in_use =
                |id: &CertificateId| latest.id.is_revoked(|own| own == id) || id.is_revoked(|own| *own == latest.id);
            serials.retain(|id| !may_be_in_use(id));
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
            let further = further.iter().map(|serial| CertificateId::parse(serial).unwrap()).collect();
            let serials = to_revoke(&members, region.as_ref(), &["1:a", of_eu, "3:f"].map(history), &further);
            serials.iter().map(ToString::to_string).collect::<String>()
        };

        let eu = Some("eu-west-1");
        assert_eq!(selected(eu, "2:b 2:c 4:d", &["e"]), "bce");
        assert_eq!(selected(eu, "2:b 2:c 4:c", &["a"]), "b");
        assert_eq!(selected(eu, "2:b 5:d", &["d"]), "b", "a node that has joined since the list of members");
        assert_eq!(selected(None, "2:b", &[]), "bf");

        let (ours, theirs) = ("b@0000000000000001", "b@0000000000000002");
        assert_eq!(selected(eu, &format!("2:b 2:{ours}"), &[]), ours);
        assert_eq!(selected(eu, "2:b", &[ours]), ours);
        assert_eq!(selected(eu, &format!("2:{ours} 4:{theirs}"), &[]), ours);
        assert_eq!(selected(eu, &format!("2:b 4:{theirs}"), &[]), "");
        assert_eq!(selected(eu, "4:b", &[ours]), "");
    }
}
