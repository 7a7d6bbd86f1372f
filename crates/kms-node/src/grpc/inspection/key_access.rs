//! Lists the principals that may use a key in this Region, in pages of bounded size and work.

use super::properties::PAGE_BYTES;
use crate::grpc::identity::CallerLookup;
use crate::grpc::status::{from_kms, invalid};
use crate::node::handles::Handles;
use kms_core::regional::GrantConstraints;
use kms_proto::cluster::v1 as pb;
use kms_service::{Identity, KeyAccess, ProposedGrant, ProposedKey, Service};
use kms_types::{GrantId, GrantOperation, KeyArn};
use prost::Message as _;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tonic::Status;

/// Principals that one call evaluates.
const PRINCIPALS_MAX: usize = 500;
const UNKNOWN_NAMES_MAX: usize = 1_000;

pub(super) fn list(
    handles: &Handles,
    callers: &CallerLookup,
    request: pb::ListKeyAccessRequest,
) -> Result<pb::ListKeyAccessResponse, Status> {
    let service = &handles.service;
    let found = service.find_published(&request.key_id).map_err(|error| from_kms(&error))?;
    let proposed = request.proposed.map(|key| proposed_key(key, &found.arn)).transpose()?;
    let only = proposed.as_ref().and_then(|proposed| service.changed_grants(&found, proposed));
    let is_compared = proposed.is_some();
    let snapshot = |proposed| {
        let key = service.key_access(&found, proposed, only.as_ref())?;
        let key = if request.without_grants { key.without_grants() } else { key };
        Ok(if is_compared { key.by_each_alias() } else { key })
    };
    let (before, after) = (snapshot(None), snapshot(proposed));
    let key = if request.before_proposal { &before } else { &after };
    let key = key.as_ref().map_err(from_kms)?;

    let mut page = pb::ListKeyAccessResponse::default();
    let now = handles.clock.now();
    let mut principals = callers.all(now);
    if is_compared {
        // A disabled principal has the changed access once it is enabled again.
        for (arn, identity) in handles.identity.known.identities.disabled(handles.control.state().identities(), now) {
            principals.entry(arn).or_default().push(identity);
        }
    }
    for name in before.iter().chain(&after).flat_map(KeyAccess::named_principals).collect::<BTreeSet<_>>() {
        if principals.contains_key(name) || name.ends_with(":root") {
            continue;
        }
        if let Some(session) = callers.named(name, now) {
            principals.insert(name.into(), vec![session]);
        } else if request.from.is_none() && page.unknown_principals.len() < UNKNOWN_NAMES_MAX {
            page.unknown_principals.push(name.to_owned());
        }
    }

    let from = request.from.unwrap_or_default();
    let mut bytes = 0;
    for (read, (arn, identities)) in principals.split_off(from.principal.as_str()).into_iter().enumerate() {
        let cursor = |skip| Some(pb::KeyAccessCursor { principal: arn.to_string(), skip });
        if read == PRINCIPALS_MAX {
            return Ok(pb::ListKeyAccessResponse { next: cursor(0), ..page });
        }

        let skip = if *arn == from.principal { from.skip } else { 0 };
        for (index, entry) in (0..).zip(entries(service, key, &arn, &identities)).filter(|(index, _)| *index >= skip) {
            if bytes >= PAGE_BYTES {
                return Ok(pb::ListKeyAccessResponse { next: cursor(index), ..page });
            }
            bytes += entry.encoded_len();
            page.entries.push(entry);
        }
    }
    Ok(page)
}

fn entries(service: &Service, key: &KeyAccess, arn: &str, identities: &[Arc<Identity>]) -> Vec<pb::KeyAccess> {
    let mut merged = BTreeMap::<_, BTreeSet<_>>::new();
    for (permission, actions) in identities.iter().flat_map(|identity| service.permissions(key, identity)) {
        merged.entry(permission).or_default().extend(actions);
    }

    let entries = merged.into_iter().map(|(permission, actions)| pb::KeyAccess {
        principal: arn.to_owned(),
        operations: actions.iter().map(|action| action.as_str().trim_start_matches("kms:").to_owned()).collect(),
        allowed_by: permission.allowed_by,
        conditions: permission.conditions,
    });
    entries.collect()
}

fn proposed_key(key: pb::ProposedKey, arn: &KeyArn) -> Result<ProposedKey, Status> {
    let policy =
        if key.default_policy { kms_policy::default_key_policy(arn.partition, &arn.account) } else { key.policy };
    let revoked = key.revoked_grant_ids.iter().map(|grant_id| GrantId::parse(grant_id).map_err(invalid));
    Ok(ProposedKey {
        revoked_grants: revoked.collect::<Result<_, _>>()?,
        new_grants: key.new_grants.into_iter().map(proposed_grant).collect::<Result<_, _>>()?,
        policy: Some(policy).filter(|policy| !policy.is_empty()),
        tags: key.tags,
        aliases: key.aliases,
    })
}

fn proposed_grant(grant: pb::KeyGrant) -> Result<ProposedGrant, Status> {
    let operations = grant.operations.iter().map(|operation| GrantOperation::parse(operation).map_err(invalid));
    Ok(ProposedGrant {
        grant_id: GrantId::parse(&grant.grant_id).map_err(invalid)?,
        operations: operations.collect::<Result<_, _>>()?,
        grantee: grant.grantee_principal,
        constraints: GrantConstraints {
            encryption_context_equals: Some(grant.context_equals),
            encryption_context_subset: Some(grant.context_subset),
            source_arn: Some(grant.source_arn).filter(|arn| !arn.is_empty()),
        },
    })
}
