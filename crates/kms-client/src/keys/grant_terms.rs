//! Compares the grants of different Regions by their terms. Equal grants that were created separately have different IDs.

use super::policy_text::is_deleted;
use kms_proto::cluster::v1::KeyGrant;
use kms_types::GrantId;
use std::collections::BTreeMap;

/// Version 0.5 gave a copy a new ID, and named the copy of a grant without a name after its original.
const COPY_OF: &str = "copy-of-";

/// Returns what a grant permits, without its ID and name.
pub(super) fn text(grant: &KeyGrant) -> String {
    let KeyGrant { grantee_principal, grantee_service_principal, operations, .. } = grant;
    let mut parts = vec![format!("{grantee_principal}{grantee_service_principal}: {}", operations.join(", "))];

    for (verb, pairs) in [("equals", &grant.context_equals), ("includes", &grant.context_subset)] {
        if !pairs.is_empty() {
            parts.push(format!("context {verb} {pairs:?}"));
        }
    }
    if !grant.source_arn.is_empty() {
        parts.push(format!("source {}", grant.source_arn));
    }
    for retiring in [&grant.retiring_principal, &grant.retiring_service_principal] {
        if !retiring.is_empty() && !is_deleted(retiring) {
            parts.push(format!("retiring principal {retiring}"));
        }
    }
    parts.join("; ")
}

/// Groups grants by their terms. Grants to deleted principals permit nothing, and are left out.
pub(super) fn by_terms(grants: &[KeyGrant]) -> BTreeMap<String, Vec<&KeyGrant>> {
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    for grant in grants.iter().filter(|grant| !is_deleted(&grant.grantee_principal)) {
        groups.entry(text(grant)).or_default().push(grant);
    }
    groups
}

/// Returns the grant to create in another Region.
pub(super) fn copy_of(grant: &KeyGrant) -> KeyGrant {
    let mut copy = grant.clone();
    if is_deleted(&copy.retiring_principal) {
        copy.retiring_principal.clear();
    }
    copy
}

/// Returns the ID of the original, if the name of a grant shows that it is a copy with another ID.
pub(super) fn original_id(grant: &KeyGrant) -> Option<&str> {
    grant.name.strip_prefix(COPY_OF).filter(|grant_id| GrantId::parse(grant_id).is_ok())
}

/// Returns the grants of `own` that have no counterpart among `others`. Among equal terms, names decide.
pub(super) fn unmatched<'a>(own: &'a [KeyGrant], others: &[KeyGrant]) -> Vec<&'a KeyGrant> {
    let others = by_terms(others);
    let mut left = Vec::new();
    for (terms, mut grants) in by_terms(own) {
        let mut names: Vec<String> =
            others.get(&terms).into_iter().flatten().map(|grant| name_of_copy(grant)).collect();
        names.sort();
        grants.sort_by_cached_key(|grant| names.binary_search(&name_of_copy(grant)).is_err());
        left.extend(grants.into_iter().skip(names.len()));
    }
    left
}

/// Returns the name that version 0.5 gave to the copies of a grant.
pub(super) fn name_of_copy(grant: &KeyGrant) -> String {
    if grant.name.is_empty() { format!("{COPY_OF}{}", grant.grant_id) } else { grant.name.clone() }
}

/// Returns a grant without a name.
#[cfg(test)]
pub(super) fn example(grant_id: &str, grantee: &str) -> KeyGrant {
    let operations = vec!["Decrypt".to_owned()];
    KeyGrant { grant_id: grant_id.to_owned(), grantee_principal: grantee.to_owned(), operations, ..Default::default() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn of_two_equal_grants_the_one_without_a_copy_is_unmatched() {
        let own = [example("1", "ada"), example("2", "ada")];
        let copy = KeyGrant { name: "copy-of-2".to_owned(), ..example("9", "ada") };
        assert_eq!(unmatched(&own, &[copy]), [&own[0]]);
        assert!(unmatched(&own, &[example("8", "ada"), example("9", "ada")]).is_empty());
    }

    #[test]
    fn a_deleted_retiring_principal_is_neither_copied_nor_a_difference() {
        let retired_by = |name: &str| KeyGrant { retiring_principal: name.to_owned(), ..example("1", "ada") };
        let copy = copy_of(&retired_by("AIDA1"));
        assert_eq!(copy.retiring_principal, "");
        assert_eq!(text(&copy), text(&retired_by("AIDA1")));
        assert_ne!(text(&copy), text(&retired_by("bob")));
    }
}
