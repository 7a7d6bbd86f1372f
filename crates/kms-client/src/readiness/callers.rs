//! Decides which callers of a Region are applications, from all that they did in the period. No I/O and no clock.

use kms_audit::RegionalCall;
use kms_types::KmsOperation::{CreateGrant, RetireGrant, RevokeGrant};
use kms_types::{KeyId, KmsOperation};
use std::collections::{BTreeMap, BTreeSet};

/// Parts of the user agents of tools that manage keys. No application waits for their calls.
const TOOLS: [&str; 4] = [super::DRILL_AGENT, "meridian-keys/", "Terraform/", "OpenTofu/"];

/// What a principal's calls show about it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// It uses keys, and is assumed to need each of its calls.
    Application,
    /// It uses keys and also manages them, not behind the agent. Only its uses count.
    Administrator,
    /// It uses no key, and changes nothing but grants.
    Granter,
    /// It only lists, describes or manages keys, or it no longer exists.
    Other,
}

#[derive(Default)]
pub(super) struct Callers {
    using: BTreeSet<String>,
    behind_agent: BTreeSet<String>,
    managing: BTreeSet<String>,
    granting: BTreeSet<String>,
    gone: BTreeSet<String>,
    /// How many grants programs have created on each key, and how many they have ended.
    new_grants: BTreeMap<KeyId, u64>,
    ended_grants: BTreeMap<KeyId, u64>,
}

/// Returns the account in a principal's ARN.
pub(super) fn account_of(principal: &str) -> &str {
    principal.split(':').nth(4).unwrap_or(principal)
}

pub(super) fn is_of_tool(call: &RegionalCall) -> bool {
    TOOLS.iter().any(|tool| call.user_agent.contains(tool))
}

pub(super) const fn is_about_grant(operation: KmsOperation) -> bool {
    matches!(operation, CreateGrant | RetireGrant | RevokeGrant)
}

impl Callers {
    /// Adds a successful call that is no [`RegionalCall`].
    pub(super) fn add_use(&mut self, principal: &str, operation: Option<KmsOperation>) {
        if operation != Some(KmsOperation::DescribeKey) && !self.using.contains(principal) {
            self.using.insert(principal.to_owned());
        }
    }

    pub(super) fn add_agent_user(&mut self, principal: String) {
        self.behind_agent.insert(principal);
    }

    /// Records whether the principal of its latest replayed call still exists. A new one can have a former one's name.
    pub(super) fn set_gone(&mut self, principal: &str, is_gone: bool) {
        if is_gone {
            self.gone.insert(principal.to_owned());
        } else {
            self.gone.remove(principal);
        }
    }

    pub(super) fn add_regional(&mut self, call: &RegionalCall, calls: u64) {
        if call.operation.is_read_only() {
            return;
        }
        if is_of_tool(call) || !is_about_grant(call.operation) {
            self.managing.insert(call.principal.clone());
            return;
        }

        self.granting.insert(call.principal.clone());
        let counts = if call.operation == CreateGrant { &mut self.new_grants } else { &mut self.ended_grants };
        if let Some(key) = &call.key {
            *counts.entry(key.key_id).or_default() += calls;
        }
    }

    pub(super) fn is_behind_agent(&self, principal: &str) -> bool {
        self.behind_agent.contains(principal)
    }

    /// Returns how many grants programs have both created and ended on a key, as a scheduler does for each job.
    pub(super) fn short_lived_grants(&self, key_id: &str) -> u64 {
        let count = |counts: &BTreeMap<KeyId, u64>| counts.get(&KeyId::parse(key_id).ok()?).copied();
        count(&self.new_grants).min(count(&self.ended_grants)).unwrap_or_default()
    }

    pub(super) fn kind(&self, principal: &str) -> Kind {
        let is_managing = self.managing.contains(principal);
        if self.gone.contains(principal) {
            Kind::Other
        } else if self.using.contains(principal) {
            if is_managing && !self.is_behind_agent(principal) { Kind::Administrator } else { Kind::Application }
        } else if self.granting.contains(principal) && !is_managing {
            Kind::Granter
        } else {
            Kind::Other
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use KmsOperation::{CreateKey, DescribeKey, Encrypt, ListAliases};

    fn kind(operations: &[KmsOperation], user_agent: &str, is_behind_agent: bool) -> Kind {
        let mut callers = Callers::default();
        if is_behind_agent {
            callers.add_agent_user("ada".to_owned());
        }
        for &operation in operations {
            let (principal, user_agent) = ("ada".to_owned(), user_agent.to_owned());
            let call = RegionalCall { principal, user_id: String::new(), operation, key: None, user_agent };
            match operation {
                DescribeKey | Encrypt => callers.add_use("ada", Some(operation)),
                _ => callers.add_regional(&call, 1),
            }
        }
        callers.kind("ada")
    }

    #[test]
    fn only_a_caller_that_uses_keys_is_an_application() {
        assert_eq!(kind(&[ListAliases, DescribeKey], "", true), Kind::Other);
        assert_eq!(kind(&[ListAliases, CreateGrant, Encrypt], "", false), Kind::Application);
        assert_eq!(kind(&[CreateKey, Encrypt], "", false), Kind::Administrator);
        assert_eq!(kind(&[CreateKey, Encrypt], "", true), Kind::Application);
        assert_eq!(kind(&[CreateGrant], "", false), Kind::Granter);
        assert_eq!(kind(&[CreateGrant], "HashiCorp/1.0 Terraform/1.9.8", false), Kind::Other);
    }
}
