//! Decides which grants of one key are copied to one Region, and which are revoked there. It does no I/O.

use super::known_grants::KnownGrants;
use super::planner::Draft;
use super::step::describe;
use super::{Options, Step};
use crate::keys::grant_terms::{copy_of, original_id, unmatched};
use crate::keys::policy_text::is_deleted;
use crate::text::counted;
use kms_proto::cluster::v1::KeyGrant;
use std::collections::BTreeSet;

/// The grants of one key, and what may be changed.
#[derive(Clone, Copy)]
pub(super) struct GrantPlanner<'a> {
    pub(super) options: &'a Options,
    pub(super) known: &'a KnownGrants,
    /// The Regions whose grants are copied.
    pub(super) sources: &'a BTreeSet<&'a str>,
    /// The Regions whose revocations are repeated.
    pub(super) revoking: &'a BTreeSet<&'a str>,
}

impl GrantPlanner<'_> {
    /// Returns the steps that repeat the other Regions' revocations in a Region.
    pub(super) fn revocations(&self, region: &str) -> Vec<Step> {
        let repeat = |grant: &KeyGrant| {
            let revoked_in = self.repeated_from(grant, region)?.to_owned();
            Some(Step::RepeatRevocation { grant: Box::new(grant.clone()), revoked_in })
        };
        self.known.of(region).present.values().filter_map(repeat).collect()
    }

    /// Adds the steps that copy the grants of `from` to a replica in the key state `state`. Removals come last, so that
    /// a grantee keeps its access while its grant is replaced.
    pub(super) fn copy(&self, from: &str, to: &str, state: &str, draft: &mut Draft) {
        let (mut wanted, mut uncopied) = self.missing(from, to, draft);
        let mut extra = self.only_in(to, from);
        extra.retain(|grant| !is_deleted(&grant.grantee_principal) && self.repeated_from(grant, to).is_none());

        // A second equal grant would outlive the first one's revocation, unless revocations are repeated.
        if !self.options.needs_same_ids() {
            let (revoked, valid): (Vec<_>, Vec<_>) =
                extra.into_iter().partition(|grant| self.revoked_in(grant).is_some());
            let lacking = without_equals(&wanted, &valid);
            if lacking.len() < wanted.len() {
                let count = counted(wanted.len() - lacking.len(), "grant");
                draft.notes.push(format!("Not copied: {count} of {from}, because {to} has equal ones with other IDs."));
            }
            extra = [revoked, without_equals(&valid, &wanted)].concat();
            wanted = lacking;
        }

        uncopied.append(&mut self.withhold_doubtful(to, &mut wanted, draft));

        let count = counted(wanted.len(), "grant");
        if !wanted.is_empty() && !matches!(state, "Enabled" | "Updating") {
            self.add_gap(format!("{count} cannot be created while the replica is {state}."), draft);
            uncopied.append(&mut wanted);
        }
        draft.steps.extend(wanted.iter().map(|grant| Step::CreateGrant(Box::new(copy_of(grant)))));

        // With several sources, a grant that one of them lacks is no surplus.
        if self.options.further_sources.is_empty() {
            self.remove(from, without_equals(&extra, &uncopied), draft);
        }
    }

    /// Returns the grants of `from` that `to` lacks: those to copy, and the valid ones that cannot be copied.
    fn missing(&self, from: &str, to: &str, draft: &mut Draft) -> (Vec<KeyGrant>, Vec<KeyGrant>) {
        let mut wanted = Vec::new();
        let mut dropped = Vec::new();
        let mut older_copies = Vec::new();
        let mut orphans = 0;
        for grant in self.only_in(from, to) {
            if let Some(region) = self.revoked_in(&grant) {
                let is_repeated = self.repeated_from(&grant, from).is_some();
                let hint = if is_repeated || self.options.revocations {
                    ""
                } else {
                    " --revocations ends it in the other Regions."
                };
                draft
                    .notes
                    .push(format!("Not copied: the grant to {}, which {region} has revoked.{hint}", describe(&grant)));
            } else if is_deleted(&grant.grantee_principal) {
                orphans += 1;
            } else if self.known.of(to).dropped.contains(&grant.grant_id) {
                let reason =
                    "It has ended there without a revocation, as with a former replica. Replace it by a new grant.";
                self.add_gap(format!("Not copied: the grant to {}. {reason}", describe(&grant)), draft);
                dropped.push(grant);
            } else if self.gets_original(to, &grant) {
                older_copies.push(grant);
            } else if let Some(equal) = self.known.of(to).revoked_equals.get(&grant.grant_id) {
                let reason =
                    format!("{to} has revoked the equal grant {equal}. Revoke it in {from} too, or create a new one.");
                self.add_gap(format!("Not copied: the grant to {}. {reason}", describe(&grant)), draft);
                dropped.push(grant);
            } else {
                wanted.push(grant);
            }
        }

        if orphans > 0 {
            draft.notes.push(format!("Not copied: {} whose grantee was deleted.", counted(orphans, "grant")));
        }
        if !older_copies.is_empty() {
            let count = counted(older_copies.len(), "grant");
            draft
                .notes
                .push(format!("Not copied: {count} that {from} has as copies with other IDs than their originals."));
        }
        (wanted, [dropped, older_copies].concat())
    }

    /// Takes those grants from `wanted` that are older than a revocation with unknown terms, and returns them.
    fn withhold_doubtful(&self, to: &str, wanted: &mut Vec<KeyGrant>, draft: &mut Draft) -> Vec<KeyGrant> {
        let is_doubtful = |grant: &mut KeyGrant| self.known.of(to).maybe_revoked.contains(&grant.grant_id);
        let doubtful: Vec<KeyGrant> = wanted.extract_if(.., is_doubtful).collect();

        let reason = format!("{to} has revoked a grant whose terms are unknown, and may be equal.");
        let remedy = "If the access is intended, create a new grant in its place, and then revoke this one.";
        for grant in &doubtful {
            draft.failures.push(format!("Not copied: the grant to {}. {reason} {remedy}", describe(grant)));
        }
        doubtful
    }

    fn remove(&self, from: &str, extra: Vec<KeyGrant>, draft: &mut Draft) {
        for grant in extra {
            if self.options.remove {
                draft.steps.push(Step::RevokeGrant(Box::new(grant)));
                continue;
            }

            let reason = match self.revoked_in(&grant) {
                Some(region) => format!("{region} has revoked. --revocations with {region}, or --remove, removes it"),
                None => format!("{from} lacks. --remove removes it"),
            };
            draft.notes.push(format!("Kept: the grant to {}, which {reason}.", describe(&grant)));
        }
    }

    /// Reports valid grants that the target does not get. A run with revocations promises that it has all of them.
    fn add_gap(&self, sentence: String, draft: &mut Draft) {
        if self.options.revocations {
            draft.failures.push(sentence);
        } else {
            draft.notes.push(sentence);
        }
    }

    fn only_in(&self, region: &str, other: &str) -> Vec<KeyGrant> {
        let others = &self.known.of(other).present;
        self.known.of(region).present.values().filter(|grant| !others.contains_key(&grant.grant_id)).cloned().collect()
    }

    /// Returns whether a grant is an older copy, and the target has its original or gets it from a source.
    fn gets_original(&self, to: &str, grant: &KeyGrant) -> bool {
        let Some(original) = original_id(grant) else { return false };
        self.sources.iter().copied().chain([to]).any(|region| self.known.of(region).present.contains_key(original))
    }

    /// Returns a Region that has revoked a grant. It need not be one that the request names.
    fn revoked_in(&self, grant: &KeyGrant) -> Option<&str> {
        self.known.regions.iter().find(|(_, known)| known.has_revoked(grant)).map(|(region, _)| region.as_str())
    }

    /// Returns a Region whose revocation of a grant the plan repeats in `to`. A Region can have revoked the original of its
    /// own older copy; without `revocations`, that must not change a source.
    fn repeated_from(&self, grant: &KeyGrant, to: &str) -> Option<&str> {
        let mut regions = self.revoking.iter().copied().filter(|region| self.options.revocations || *region != to);
        regions.find(|region| self.known.of(region).has_revoked(grant))
    }
}

fn without_equals(own: &[KeyGrant], others: &[KeyGrant]) -> Vec<KeyGrant> {
    unmatched(own, others).into_iter().cloned().collect()
}

#[cfg(test)]
mod tests;
