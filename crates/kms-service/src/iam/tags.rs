//! Tags of entities. Letter case distinguishes their keys, except on users and roles (IAM User Guide, "Tagging IAM
//! resources").

use super::{Entity, EntityKind};
use crate::IdentityError;
use kms_types::limits;
use std::collections::{BTreeMap, BTreeSet};

type Tags = BTreeMap<String, String>;

/// Returns a key in the form in which this kind of entity compares it.
fn compared(kind: EntityKind, key: &str) -> String {
    match kind {
        EntityKind::User | EntityKind::Role => key.to_lowercase(),
        EntityKind::Policy | EntityKind::Profile => key.to_owned(),
    }
}

/// Returns the keys of the entity's tags that a request with these keys replaces or removes, as the entity spells them.
pub(super) fn affected<'k>(entity: &Entity, keys: impl IntoIterator<Item = &'k String>) -> BTreeSet<String> {
    let keys: BTreeSet<String> = keys.into_iter().map(|key| compared(entity.kind(), key)).collect();
    entity.tags().keys().filter(|key| keys.contains(&compared(entity.kind(), key))).cloned().collect()
}

/// Returns the entity's tags without those of these keys.
pub(super) fn without<'k>(entity: &Entity, keys: impl IntoIterator<Item = &'k String>) -> Tags {
    let (affected, mut kept) = (affected(entity, keys), entity.tags().clone());
    kept.retain(|key, _| !affected.contains(key));
    kept
}

/// Returns the tags of an entity that keeps some and gets others.
pub(super) fn joined(kind: EntityKind, mut kept: Tags, new: &Tags) -> Result<Tags, IdentityError> {
    if new.keys().map(|key| compared(kind, key)).collect::<BTreeSet<_>>().len() < new.len() {
        return Err(IdentityError::Invalid("the keys of two tags differ only in letter case".to_owned()));
    }
    if new.contains_key("") {
        return Err(IdentityError::Limit("the key of a tag has 0 bytes, and needs at least 1".to_owned()));
    }
    kept.extend(new.clone());
    let longest = |texts: &mut dyn Iterator<Item = &String>| texts.map(String::len).max().unwrap_or_default();
    let sizes = [
        ("that would be", kept.len(), "tags", limits::TAGS_PER_PRINCIPAL_MAX),
        ("the key of a tag has", longest(&mut new.keys()), "bytes", limits::PRINCIPAL_TAG_KEY_BYTES_MAX),
        ("the value of a tag has", longest(&mut new.values()), "bytes", limits::PRINCIPAL_TAG_VALUE_BYTES_MAX),
    ];
    match sizes.into_iter().find(|(_, size, _, limit)| size > limit) {
        Some((start, size, what, limit)) => {
            Err(IdentityError::Limit(format!("{start} {size} {what}, and the limit is {limit}")))
        }
        None => Ok(kept),
    }
}
