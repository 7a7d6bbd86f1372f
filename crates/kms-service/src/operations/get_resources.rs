//! `GetResources` of the Resource Groups Tagging API: the tagged keys of the caller's account in this Region.

use crate::authorise::Resource;
use crate::{Caller, KmsError, Service};
use kms_core::recovery::quarantine;
use kms_core::regional::KeyRecord;
use kms_policy::Action;
use kms_types::{KeyArn, KeyId};
use std::sync::Arc;

/// Most keys read for one page, which may therefore be short or empty while more follow.
const SCAN_MAX: usize = 10_000;

/// Which keys a caller asks for.
#[derive(Clone, Debug, Default)]
pub struct TaggedKeysRequest {
    /// Only these keys, if there are any.
    pub only: Option<Vec<KeyArn>>,
    /// Tags that a key must all have, each with one of its values. Without values, any value matches.
    pub filters: Vec<(String, Vec<String>)>,
    /// The last key that the page before has read.
    pub after: Option<KeyId>,
    /// Most keys of the page.
    pub count: usize,
}

/// A page of keys.
#[derive(Clone, Debug, Default)]
pub struct TaggedKeys {
    /// The keys with their tags.
    pub keys: Vec<(KeyArn, Vec<(String, String)>)>,
    /// The last key that was read, if more follow.
    pub last: Option<KeyId>,
}

impl Service {
    /// Returns keys that have tags. As in AWS, `tag:GetResources` alone allows that, whatever the key policies say.
    ///
    /// # Errors
    /// [`KmsError::AccessDenied`] with AWS's text, or a retryable error while the Region may lack keys.
    pub fn tagged_keys(&self, caller: &Caller, request: &TaggedKeysRequest) -> Result<TaggedKeys, KmsError> {
        self.access(caller, Action::GetResources).authorise(Resource::Account)?;
        // A policy engine would take a missing key for one without tags.
        self.published().check_complete()?;
        let arn = |record: &KeyRecord| self.key_arn(record.account, record.key_id);
        Ok(self.published().read(|regional, control| {
            let matches = |record: &KeyRecord| {
                let set = control.key_set(&record.key_id).map(AsRef::as_ref);
                let has = |(name, values): &(String, Vec<String>)| {
                    record.tags.get(name).is_some_and(|value| values.is_empty() || values.contains(value))
                };
                record.account == caller.account()
                    && !record.tags.is_empty()
                    && request.filters.iter().all(has)
                    && quarantine::is_held(self.region(), set, record)
            };
            let listed = |record: &Arc<KeyRecord>| (arn(record), record.tags.clone().into_iter().collect());
            if let Some(only) = &request.only {
                let named = only.iter().filter_map(|it| regional.key(&it.key_id).filter(|record| arn(record) == *it));
                return TaggedKeys { keys: named.filter(|it| matches(it)).map(listed).collect(), last: None };
            }
            let mut page = TaggedKeys::default();
            for (scanned, record) in regional.keys_after(request.after.as_ref()).enumerate() {
                if page.keys.len() == request.count || scanned == SCAN_MAX {
                    return page;
                }
                page.last = Some(record.key_id);
                page.keys.extend(matches(record).then(|| listed(record)));
            }
            TaggedKeys { last: None, ..page }
        }))
    }
}
