//! Finds the grants that a target lacks because it has revoked an equal grant with another ID: a copy of version 0.5, or one
//! that Terraform has created there.
//!
//! A tombstone has no terms, so they come from the record of the grant's creation in the target's audit log.

use super::Options;
use super::known_grants::KnownGrants;
use crate::audit::{OwnLogs, Sources};
use crate::keys::grant_terms::{name_of_copy, original_id};
use crate::{Client, ClientError, Result, access};
use kms_audit::{Entry, Filter, WantedOutcome};
use kms_proto::cluster::v1::{FindGrantsRequest, KeyGrant};
use kms_types::{KeyId, RegionName, Timestamp};
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};
use tokio::runtime::Handle;
use tokio::task::spawn_blocking;

/// Longest search for the terms of one key's revoked grants.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(10);
/// The search begins this long before the newest grant, and reads older records only for the terms that it still lacks.
const RECENT_MS: u64 = 15 * 60 * 1000;

/// A grant's name and what it permits, in the form of its record.
#[derive(Debug, Default, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Terms {
    name: String,
    grantee_principal: String,
    grantee_service_principal: String,
    operations: BTreeSet<String>,
    constraints: Constraints,
}

#[derive(Debug, Default, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Constraints {
    encryption_context_equals: BTreeMap<String, String>,
    encryption_context_subset: BTreeMap<String, String>,
    source_arn: String,
}

/// Adds to `known` what the Region `to` has revoked since `from` created the grants that it lacks.
///
/// A run that merges by ID compares names too, because equal grants of two jobs must not withhold each other. Within one
/// Region, AWS also takes equal grants of the same name for one.
pub(super) async fn find(
    client: &Client,
    options: &Options,
    key_id: &str,
    (from, to): (&str, &str),
    known: &mut KnownGrants,
) -> Result<()> {
    let needs_same_name = options.merges_by_id();
    let compared = |terms: Terms| if needs_same_name { terms } else { Terms { name: String::new(), ..terms } };

    let mut lacking = lacking(known, from, to);
    if needs_same_name {
        // The target has given this access again, as Terraform does after a revocation by hand.
        let renewed: BTreeSet<Terms> = known.of(to).present.values().map(Terms::of).collect();
        lacking.retain(|(grant, _)| !renewed.contains(&Terms::of(grant)));
    }
    let times = || lacking.iter().map(|(_, created_at_ms)| *created_at_ms);
    let Some((oldest_ms, newest_ms)) = times().min().zip(times().max()) else { return Ok(()) };

    // If the source knows a revoked ID, the revocation concerns that grant and no other.
    let region = client.known(to)?;
    let mut unknown = revocations(client, &region, key_id, oldest_ms).await?;
    let ids = unknown.keys().cloned().collect();
    let shared = KnownGrants::read_all(client, key_id, &BTreeSet::from([from]), &ids).await?;
    unknown.retain(|id, _| !shared.of(from).present.contains_key(id) && !shared.of(from).revoked.contains(id));
    if unknown.is_empty() {
        return Ok(());
    }

    let user_created_ms = access::user_map(client, &region, |user| (user.arn, user.created_at_ms)).await?;
    let recent = Timestamp::from_millis(newest_ms.saturating_sub(RECENT_MS));
    let mut latest = BTreeMap::<Terms, (u64, String)>::new();
    for (id, terms) in recorded_terms(client, region, key_id, recent, unknown.keys().cloned().collect()).await? {
        let revocation = (unknown.remove(&id).unwrap_or_default(), id);

        // The record may have the former name of a renamed user, which a new user may have taken since.
        let has_name = user_created_ms.get(&terms.grantee_principal).is_some_and(|at_ms| *at_ms <= revocation.0);
        let is_former_name = terms.grantee_principal.contains(":user/") && !has_name;
        let terms = if is_former_name { terms.for_any_grantee() } else { terms };
        let other = latest.entry(compared(terms)).or_default();
        if revocation > *other {
            *other = revocation;
        }
    }

    let last_unknown_ms = unknown.into_values().max();
    let mut revoked_equals = BTreeMap::new();
    let mut maybe_revoked = BTreeSet::new();
    for (grant, created_at_ms) in lacking {
        // A grant that is younger than the revocation gives the access again on purpose.
        let revoked_later = |terms: Terms| latest.get(&compared(terms)).filter(|(at_ms, _)| *at_ms >= created_at_ms);
        if let Some((_, id)) = revoked_later(Terms::of(grant)) {
            revoked_equals.insert(grant.grant_id.clone(), id.clone());
        } else if last_unknown_ms >= Some(created_at_ms) || revoked_later(Terms::of(grant).for_any_grantee()).is_some()
        {
            maybe_revoked.insert(grant.grant_id.clone());
        }
    }

    let target = known.regions.entry(to.to_owned()).or_default();
    target.revoked_equals.append(&mut revoked_equals);
    target.maybe_revoked.append(&mut maybe_revoked);
    Ok(())
}

/// Returns the grants of `from` that could be copied to `to`, each with the time of its creation. That is zero if it is unknown.
fn lacking<'a>(known: &'a KnownGrants, from: &str, to: &str) -> Vec<(&'a KeyGrant, u64)> {
    let Some(target) = known.regions.get(to) else { return Vec::new() };
    let created_at_ms = |grant: &KeyGrant| {
        // A copy is younger than its original, which another Region may have.
        let id = original_id(grant).unwrap_or(&grant.grant_id);
        known.regions.values().filter_map(|region| region.created_at_ms.get(id).copied()).min().unwrap_or_default()
    };

    let grants = known.of(from).present.values();
    let lacking = grants.filter(|grant| !target.present.contains_key(&grant.grant_id) && !target.has_revoked(grant));
    lacking.map(|grant| (grant, created_at_ms(grant))).collect()
}

/// Returns the grants that a Region has revoked since a time, each with the time of its revocation.
async fn revocations(
    client: &Client,
    region: &RegionName,
    key_id: &str,
    since_ms: u64,
) -> Result<BTreeMap<String, u64>> {
    let mut all = BTreeMap::new();
    let mut request =
        FindGrantsRequest { key_id: key_id.to_owned(), revoked_since_ms: Some(since_ms), ..Default::default() };
    loop {
        let page = client.ask(region, client.inspection(region)?.find_grants(request.clone())).await?;
        all.extend(page.revoked_at_ms);

        if page.next_revoked_after_id <= request.revoked_after_id {
            return Ok(all);
        }
        request.revoked_after_id = page.next_revoked_after_id;
    }
}

/// Searches a Region's audit log for the terms of some grants, first from `recent` on. Leaves out those that it does not find in time.
async fn recorded_terms(
    client: &Client,
    region: RegionName,
    key_id: &str,
    recent: Timestamp,
    mut wanted: BTreeSet<String>,
) -> Result<Vec<(String, Terms)>> {
    let sources = Sources {
        own: OwnLogs::Running(client.clone(), Handle::current()),
        mirror: None,
        archives: Vec::new(),
        cluster: Some(client.cluster_id().clone()),
    };
    let filter = Filter {
        key: Some(KeyId::parse(key_id).map_err(ClientError::caused_by)?),
        operation: Some("CreateGrant".to_owned()),
        outcome: Some(WantedOutcome::Success),
        ..Filter::default()
    };

    let search = move || {
        let deadline = Instant::now() + SEARCH_TIMEOUT;
        let mut terms = Vec::new();

        for (from, to) in [(Some(recent), None), (None, Some(recent))] {
            let Some(history) = sources.histories(Some(region.as_str()), from)?.logs.pop() else { continue };
            let filter = Filter { from, to, ..filter.clone() };
            for entry in history.read(&filter, None) {
                if let Entry::Page(page) = entry? {
                    let created = page.found.iter().filter_map(|found| Terms::of_record(&found.text));
                    terms.extend(created.filter(|(id, _)| wanted.remove(id)));
                }
                if wanted.is_empty() || Instant::now() >= deadline {
                    return Ok(terms);
                }
            }
        }
        Ok(terms)
    };
    spawn_blocking(search).await.map_err(ClientError::caused_by)?
}

impl Terms {
    fn of(grant: &KeyGrant) -> Self {
        Self {
            name: name_of_copy(grant),
            grantee_principal: grant.grantee_principal.clone(),
            grantee_service_principal: grant.grantee_service_principal.clone(),
            operations: grant.operations.iter().cloned().collect(),
            constraints: Constraints {
                encryption_context_equals: grant.context_equals.clone(),
                encryption_context_subset: grant.context_subset.clone(),
                source_arn: grant.source_arn.clone(),
            },
        }
    }

    fn for_any_grantee(self) -> Self {
        Self { grantee_principal: String::new(), ..self }
    }

    /// Returns the ID and the terms in a record of `CreateGrant`; `None` if a value was too long for the record.
    fn of_record(text: &str) -> Option<(String, Self)> {
        let record: serde_json::Value = serde_json::from_str(text).ok()?;
        if record.pointer("/meridian/cutValues").is_some() {
            return None;
        }
        let id = record.pointer("/responseElements/grantId")?.as_str()?;
        Some((id.to_owned(), Self::deserialize(record.get("requestParameters")?).ok()?))
    }
}
