//! Witnesses that have secret keys, with which they can use the keys of the Regions.

use super::{StatusAnswer, answered};
use crate::Role;

/// Returns a sentence for each. A node reports the accounts in its principals file, and every principal has a secret key.
pub(super) fn sentences(answers: &[StatusAnswer]) -> Vec<String> {
    let with_secrets = answered(answers).filter(|(_, it)| it.role == Role::Witness && !it.accounts.is_empty());
    let sentence = |(region, _)| {
        format!(
            "The witness {region} has secret keys in its principals file. Empty that file, replace the secret keys in \
             the Regions' files, and reload the nodes."
        )
    };
    with_secrets.map(sentence).collect()
}
