//! A cache of compiled key policies. Most keys of an account have the same policy. A million such keys share one
//! compiled document, which a start compiles once.

use crate::entry::compile;
use crate::policy_warnings::log_warnings;
use kms_policy::PolicyDocument;
use kms_types::{KeyId, NameEpoch};
use std::collections::VecDeque;
use std::sync::Arc;

/// Most documents in the cache, each of at most 128 KiB. They hold the default policies of this many accounts.
const REMEMBERED_MAX: usize = 16;

/// The most recent documents, by their text and the epoch of the names in it.
#[derive(Debug, Default)]
pub(crate) struct CompiledPolicies(VecDeque<(Arc<str>, Arc<PolicyDocument>)>);

impl CompiledPolicies {
    /// Returns the compiled policy of a key, from the cache if possible.
    pub(crate) fn compiled(&mut self, text: &Arc<str>, names: NameEpoch, key_id: &KeyId) -> Arc<PolicyDocument> {
        let is_same = |(known, document): &&(Arc<str>, Arc<PolicyDocument>)| known == text && document.names() == names;
        if let Some((_, document)) = self.0.iter().find(is_same) {
            return Arc::clone(document);
        }
        if self.0.len() >= REMEMBERED_MAX {
            self.0.pop_front();
        }
        let document = Arc::new(compile(text, names));
        log_warnings(&document, key_id.as_str(), "key policy");
        self.0.push_back((Arc::clone(text), Arc::clone(&document)));
        document
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kms_policy::default_key_policy;
    use kms_types::{AccountId, Partition};

    fn key_id() -> KeyId {
        KeyId::parse("1234abcd-12ab-34cd-56ef-1234567890ab").unwrap()
    }

    fn policy_of(account: usize) -> Arc<str> {
        default_key_policy(Partition::Aws, &AccountId::parse(&format!("{account:012}")).unwrap()).into()
    }

    #[test]
    fn equal_texts_share_one_document_and_memory_is_bounded() {
        let mut policies = CompiledPolicies::default();
        let first = policies.compiled(&policy_of(1), NameEpoch::FIRST, &key_id());
        assert!(Arc::ptr_eq(&first, &policies.compiled(&policy_of(1), NameEpoch::FIRST, &key_id())));
        for account in 2..=REMEMBERED_MAX + 1 {
            assert_ne!(policies.compiled(&policy_of(account), NameEpoch::FIRST, &key_id()), first);
        }
        assert_eq!(policies.0.len(), REMEMBERED_MAX);
        let again = policies.compiled(&policy_of(1), NameEpoch::FIRST, &key_id());
        assert!(again == first && !Arc::ptr_eq(&first, &again));
    }

    #[test]
    fn equal_texts_with_names_of_different_principals_are_two_documents() {
        let mut policies = CompiledPolicies::default();
        let documents =
            [NameEpoch::FIRST, NameEpoch(7)].map(|names| policies.compiled(&policy_of(1), names, &key_id()));
        assert_eq!(documents.map(|document| document.names()), [NameEpoch::FIRST, NameEpoch(7)]);
    }
}
