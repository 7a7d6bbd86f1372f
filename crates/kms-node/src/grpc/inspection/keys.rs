//! Searches and describes keys from the published state, in bounded steps.

use crate::grpc::cluster::{description, summary, summary_of_set};
use crate::grpc::copies::texts;
use crate::grpc::status::{check_count, invalid};
use crate::node::handles::Handles;
use kms_core::control::{ControlState, KeySet, Subject};
use kms_core::recovery::backup_folder::is_without_backup;
use kms_core::regional::{GrantPrincipal, GrantRecord, KeyRecord, RegionalState};
use kms_proto::cluster::v1 as pb;
use kms_service::FoundKey;
use kms_types::{KeyId, RegionName};
use std::collections::BTreeMap;
use std::sync::Arc;
use tonic::Status;

/// Keys that one call reads. Changes wait for the state's lock meanwhile.
const READ_MAX: usize = 20_000;
const KEYS_MAX: usize = 200;
/// A page of aliases ends with the key that reaches this number.
const ALIASES_MAX: usize = 2_000;
const GRANTS_MAX: usize = 100;
const ALIASES_SHOWN: usize = 3;
const DESCRIPTION_SHOWN: usize = 100;

/// A key of this Region, a multi-Region key, or both.
#[derive(Clone, Copy)]
struct Key<'a> {
    id: KeyId,
    record: Option<&'a KeyRecord>,
    set: Option<&'a KeySet>,
}

pub(super) fn find(handles: &Handles, request: &pb::FindKeysRequest) -> Result<pb::FindKeysResponse, Status> {
    check_count("keys", request.key_ids.len(), KEYS_MAX)?;
    let named: Vec<_> = request.key_ids.iter().map(|id| KeyId::parse(id).map_err(invalid)).collect::<Result<_, _>>()?;
    let (after, filter) = (cursor(&request.after_key_id)?, request.filter.clone().unwrap_or_default());
    let limit = usize::try_from(request.limit).unwrap_or(KEYS_MAX).clamp(1, KEYS_MAX);
    let (is_covered, backed_up) = (handles.backups.covers_all_keys(), handles.backups.last_backup());
    let mut page = pb::FindKeysResponse::default();
    handles.service.published().read(|regional, control| {
        if !named.is_empty() {
            let key = |id: &KeyId| Key::new(*id, regional.key(id), control.key_set(id));
            page.keys = named.iter().filter_map(|id| key(id).view(regional, control)).collect();
            return;
        }
        let lacks_backup = |record| !is_covered && is_without_backup(record, control, backed_up);
        for (read, key) in (1..).zip(all_after(regional, control, after.as_ref())) {
            if key.matches(&filter, handles.service.region())
                && (!filter.without_backup || key.record.is_some_and(lacks_backup))
            {
                page.keys.extend(key.view(regional, control));
            }
            if read == READ_MAX || page.keys.len() == limit {
                page.next_after = key.id.to_string();
                break;
            }
        }
    });
    Ok(page)
}

pub(super) fn inspect(handles: &Handles, found: &FoundKey) -> pb::InspectKeyResponse {
    let (id, record, applied) = (&found.key_id, found.record.as_deref(), handles.control.applied_index());
    let properties = handles.service.published().key(id).map(|entry| super::properties::of_key(handles, &entry, None));
    handles.service.published().read(|regional, control| {
        let mut described = description(found, texts(regional.aliases_of(id)), &BTreeMap::new(), applied);
        described.holders.iter_mut().for_each(|holder| holder.has_staged_material = None);
        described.rotation.iter_mut().for_each(|rotation| rotation.waits_for.clear());
        let present = record.iter().flat_map(|record| &record.materials).filter(|material| material.is_present());
        pb::InspectKeyResponse {
            described: Some(described),
            properties,
            view: Key::new(*id, found.record.as_ref(), found.set.as_ref()).view(regional, control),
            policy: record.map(|record| record.policy.to_string()).unwrap_or_default(),
            tags: record.map(|record| record.tags.clone()).unwrap_or_default(),
            grants: regional.grants_of(id, None).take(GRANTS_MAX).map(|it| grant(it)).collect(),
            grant_count: regional.grant_count_of(id) as u64,
            material_ids: texts(present.map(|material| material.material_id)),
            is_imported: found.set.as_ref().is_some_and(|set| set.is_external()),
            last_used_at_ms: regional.last_use(id).map(|used| used.at.millis()),
            last_operation: regional.last_use(id).map(|used| used.operation.to_string()).unwrap_or_default(),
        }
    })
}

pub(super) fn aliases(handles: &Handles, request: &pb::ListAliasesRequest) -> Result<pb::ListAliasesResponse, Status> {
    let (after, mut page) = (cursor(&request.after_key_id)?, pb::ListAliasesResponse::default());
    handles.service.published().read(|regional, _| {
        for (read, record) in (1..).zip(regional.keys_after(after.as_ref())) {
            let key_id = &record.key_id;
            let names = regional.aliases_of(key_id).map(ToString::to_string);
            page.aliases
                .extend(names.map(|name| pb::list_aliases_response::Alias { name, key_id: key_id.to_string() }));
            if read == READ_MAX || page.aliases.len() >= ALIASES_MAX {
                page.next_after = key_id.to_string();
                break;
            }
        }
    });
    Ok(page)
}

pub(super) fn cursor(after: &str) -> Result<Option<KeyId>, Status> {
    (!after.is_empty()).then(|| KeyId::parse(after)).transpose().map_err(invalid)
}

/// Merges the keys of this Region with the key sets, by key ID.
fn all_after<'a>(
    regional: &'a RegionalState,
    control: &'a ControlState,
    after: Option<&'a KeyId>,
) -> impl Iterator<Item = Key<'a>> {
    let (mut records, mut sets) = (regional.keys_after(after).peekable(), control.key_sets_after(after).peekable());
    std::iter::from_fn(move || {
        let id = records.peek().map(|it| it.key_id).into_iter().chain(sets.peek().map(|it| it.key_id)).min()?;
        Some(Key::new(id, records.next_if(|it| it.key_id == id), sets.next_if(|it| it.key_id == id)))
    })
}

impl<'a> Key<'a> {
    fn new(id: KeyId, record: Option<&'a Arc<KeyRecord>>, set: Option<&'a Arc<KeySet>>) -> Self {
        Self { id, record: record.map(AsRef::as_ref), set: set.map(AsRef::as_ref) }
    }

    fn matches(self, filter: &pb::KeyFilter, here: &RegionName) -> bool {
        let has_state = |record: &KeyRecord| match filter.state.as_str() {
            "Behind" => self.is_behind(),
            state => record.state().as_str() == state,
        };
        let has_tag = |record: &KeyRecord| {
            let value = record.tags.get(&filter.tag_key);
            value.is_some_and(|value| filter.tag_value.as_ref().is_none_or(|wanted| wanted == value))
        };
        let primary = self.set.map_or(here, |set| &set.primary);
        (filter.primary_region.is_empty() || primary.as_str() == filter.primary_region)
            && (!filter.one_holder || self.set.is_none_or(|set| set.holders.len() == 1))
            && (filter.state.is_empty() || self.record.is_some_and(has_state))
            && (filter.tag_key.is_empty() || self.record.is_some_and(has_tag))
    }

    fn is_behind(self) -> bool {
        let current = self.set.and_then(KeySet::current);
        self.record.zip(current).is_some_and(|(record, current)| !record.has_material(&current.material_id))
    }

    fn view(self, regional: &RegionalState, control: &ControlState) -> Option<pb::KeyView> {
        let Some(record) = self.record else {
            return self.set.map(|set| pb::KeyView { key: Some(summary_of_set(set)), ..Default::default() });
        };
        Some(pb::KeyView {
            key: Some(summary(record, self.set, texts(regional.aliases_of(&self.id).take(ALIASES_SHOWN)))),
            description: record.description.chars().take(DESCRIPTION_SHOWN).collect(),
            is_behind: self.is_behind(),
            forbidden: forbidden(record, control),
        })
    }
}

/// Returns the Regions in which a key is forbidden, each with the name of the residency rule.
pub(super) fn forbidden(record: &KeyRecord, control: &ControlState) -> BTreeMap<String, String> {
    let subject = Subject { account: &record.account, key_id: Some(&record.key_id), tags: &[&record.tags] };
    let forbidden = control.regions().filter_map(|entry| {
        let rule = control.forbidding(&subject, &entry.region)?;
        Some((entry.region.to_string(), rule.name.to_string()))
    });
    forbidden.collect()
}

fn grant(grant: &GrantRecord) -> pb::GrantView {
    let (GrantPrincipal::Arn(grantee) | GrantPrincipal::Service(grantee)) = &grant.grantee;
    let constraints = &grant.constraints;
    let contexts = [("equals", constraints.context_equals()), ("includes", constraints.context_subset())];
    let contexts = contexts.into_iter().filter_map(|(verb, pairs)| Some(format!("context {verb} {:?}", pairs?)));
    pb::GrantView {
        grantee: grantee.clone(),
        operations: texts(&grant.operations),
        constraints: contexts.chain(constraints.source_arn.iter().map(|arn| format!("source {arn}"))).collect(),
    }
}
