//! Reports fingerprints of the secrets, keys and roots that this Region would use to verify a recorded call.

use crate::node::handles::Handles;
use crate::node::identity::identities::KnownPrincipals;
use kms_audit::RecordedCall;
use kms_core::control::{ClusterFingerprints, FileKind};
use kms_proto::cluster::v1::ReplayTrust;
use kms_proto::cluster::v1::replay_trust::FileCaller;
use kms_service::Replay;
use kms_types::RegionName;

/// Returns the Regions that have last reported the principals file that this Region has now.
pub(super) fn regions_with_same_file(handles: &Handles, reported: &ClusterFingerprints) -> Vec<RegionName> {
    let own = &handles.identity.known.file.load().fingerprint;
    let same = reported.regions.iter().filter(|(_, theirs)| theirs.present(FileKind::Principals) == Some(own));
    same.map(|(region, _)| RegionName::clone(region)).collect()
}

pub(super) fn of(handles: &Handles, reported: &ClusterFingerprints, replay: &Replay) -> ReplayTrust {
    let known = &handles.identity.known;
    let mut first = replay;
    while let Some(earlier) = &first.session_start {
        first = earlier;
    }

    let mut trust = ReplayTrust::default();
    if let Some([provider, ..]) = first.call.session_start().token {
        trust.issuer_keys = known.principals.token_issuers().key_fingerprints(provider);
    } else if first.call.is_of_file() {
        let has_same_file =
            regions_with_same_file(handles, reported).iter().any(|region| region.as_str() == replay.call.region());
        let (epoch, tag) = credential_tag(known, &first.call).unwrap_or_default();
        trust.file_caller = Some(FileCaller { has_same_file, epoch, tag });
    }
    if replay.call.is_attested() {
        trust.attestation_roots = handles.service.config().attestation.root_fingerprints();
    }
    trust
}

/// Returns the tag with the epoch of its key. The tag covers the access key, so it hides that two callers share a secret.
fn credential_tag(known: &KnownPrincipals, call: &RecordedCall) -> Option<(u64, Vec<u8>)> {
    let session_keys = known.identities.session_keys();
    let (epoch, key) = session_keys.last_key_value()?;

    let tag = if let Some(access_key) = call.access_key() {
        let secret = known.principals.bootstrap_secret(access_key)?;
        kms_crypto::credential_tag(key, &[access_key.as_bytes(), secret.expose().as_bytes()])
    } else {
        let file = known.file.load();
        let of_caller = file.by_certificate.iter().filter(|(_, identity)| *identity.arn == *call.caller().0);
        kms_crypto::credential_tag(key, &of_caller.map(|(uri, _)| uri.as_bytes()).collect::<Vec<_>>())
    };
    Some((*epoch, tag.to_vec()))
}
