//! Validation of tags, shared by CreateKey, ReplicateKey, TagResource and UntagResource.

use crate::KmsError;
use kms_types::limits;
use std::collections::BTreeSet;

/// Returns whether no caller can set a tag with this key.
pub(crate) fn is_reserved(tag_key: &str) -> bool {
    tag_key.get(..4).is_some_and(|prefix| prefix.eq_ignore_ascii_case("aws:"))
}

/// Checks the tags of one request, with the texts of AWS's `TagException`.
pub(crate) fn check_tags(tags: &[(String, String)]) -> Result<(), KmsError> {
    if tags.iter().any(|(key, _)| is_reserved(key)) {
        return Err(KmsError::Tag("Tags beginning with aws: are reserved"));
    }
    if tags.iter().map(|(key, _)| key).collect::<BTreeSet<_>>().len() != tags.len() {
        return Err(KmsError::Tag("Duplicate tag keys"));
    }
    if tags.len() > limits::TAGS_PER_KEY_MAX {
        return Err(KmsError::Tag("Too many tags"));
    }
    Ok(())
}
