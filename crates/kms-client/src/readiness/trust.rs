//! Decides whether a Region would accept the secret, token and attestation document that the local Region has accepted.
//! No I/O and no clock.

use super::judgement::Reply;
use kms_audit::RecordedCall;
use kms_failover::Cause;
use kms_proto::cluster::v1::replay_trust::FileCaller;

/// Returns why a Region may fail to verify a call that its policies allow.
pub(super) fn difference(
    call: &RecordedCall,
    (local, local_answer): Reply<'_>,
    (region, reply): Reply<'_>,
) -> Option<Cause> {
    let there = reply?.trust.as_ref()?;
    let local_answer = local_answer.and_then(|reply| reply.trust.as_ref());
    let doubt = |files| Some(Cause::FilesMayDiffer { files, local: local.to_owned(), region: region.to_owned() });
    let includes = |all: &[Vec<u8>], some: &[Vec<u8>]| some.iter().all(|one| all.contains(one));

    if let Some(caller) = &there.file_caller {
        match has_same_credential(local_answer.and_then(|local_answer| local_answer.file_caller.as_ref()), caller) {
            Some(true) => {}
            Some(false) if !call.is_of_file() => return Some(Cause::NoRenewal { region: region.to_owned() }),
            Some(false) if call.access_key().is_some() => {
                return Some(Cause::OtherSecret { region: region.to_owned() });
            }
            // A principal can have several certificates, and the record does not name one.
            Some(false) | None => return doubt("credentials in principals.toml"),
        }
    }

    if call.is_attested()
        && local_answer.is_none_or(|local_answer| !includes(&there.attestation_roots, &local_answer.attestation_roots))
    {
        return doubt("attestation roots");
    }
    let uses_token = !there.issuer_keys.is_empty();
    if uses_token && local_answer.is_none_or(|local_answer| !includes(&there.issuer_keys, &local_answer.issuer_keys)) {
        return doubt("keys of the token issuer");
    }
    None
}

/// Returns `None` if the files differ and the Regions have no tags to compare.
fn has_same_credential(local_answer: Option<&FileCaller>, there: &FileCaller) -> Option<bool> {
    if let Some(local_answer) = local_answer
        && local_answer.epoch != 0
        && local_answer.epoch == there.epoch
    {
        return Some(local_answer.tag == there.tag);
    }

    // The local Region may have loaded a file that it has not reported yet.
    let is_reported = local_answer.is_none_or(|local_answer| local_answer.has_same_file);
    (is_reported && there.has_same_file).then_some(true)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn caller(has_same_file: bool, epoch: u64, tag: &str) -> FileCaller {
        FileCaller { has_same_file, epoch, tag: tag.into() }
    }

    #[test]
    fn tags_decide_only_within_one_epoch() {
        let compare = |epoch, tag| has_same_credential(Some(&caller(true, 1, "a")), &caller(false, epoch, tag));
        assert_eq!([compare(1, "a"), compare(1, "b"), compare(2, "b")], [Some(true), Some(false), None]);
    }

    #[test]
    fn without_tags_only_equal_files_count() {
        let [same, other] = [true, false].map(|has_same_file| caller(has_same_file, 0, ""));
        assert_eq!(has_same_credential(Some(&same), &same), Some(true));
        assert_eq!(has_same_credential(None, &same), Some(true));
        assert_eq!(has_same_credential(Some(&same), &other), None);
        assert_eq!(has_same_credential(Some(&other), &same), None);
    }
}
