//! The file of uses that are meant to stop, such as those of a key that must stay in one Region.

use super::callers::account_of;
use super::{Forecast, KeyUseForecast, Verdict};
use crate::{ClientError, ErrorKind, Result};
use kms_audit::{CallerName, event_name};
use kms_files::text_file;
use kms_types::KeyRef;
use serde::Deserialize;
use std::collections::BTreeSet;
use std::path::Path;

/// Uses that are meant to stop.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Expected {
    #[serde(default, rename = "use")]
    uses: Vec<Entry>,
}

/// Each member narrows the entry.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Entry {
    principal: Option<String>,
    key: Option<String>,
    operation: Option<String>,
    #[serde(rename = "home")]
    local: Option<String>,
}

impl Expected {
    /// Reads the file.
    ///
    /// # Errors
    /// Names the file and its fault.
    pub fn from_file(path: &Path) -> Result<Self> {
        let wrong =
            |reason: String| ClientError::new(ErrorKind::Configuration, format!("{}: {reason}", path.display()));
        let text = text_file::read(path).map_err(|fault| wrong(fault.to_string()))?;
        let expected: Self = text_file::from_toml(&text).map_err(|fault| wrong(fault.to_string()))?;

        match expected.uses.iter().position(|entry| entry.principal.is_none() && entry.key.is_none()) {
            Some(index) => Err(wrong(format!("[[use]] number {} needs a principal or a key", index + 1))),
            None => Ok(expected),
        }
    }

    /// Marks the listed uses that stop. Returns a warning for each entry that marks none.
    pub fn mark(&self, forecast: &mut Forecast) -> Vec<String> {
        let mut warnings = Vec::new();
        for (number, entry) in (1..).zip(&self.uses) {
            if let Some(name) = entry.ambiguous_name(forecast) {
                warnings.push(format!(
                    "entry {number} of --expected is ignored: several accounts have {name}, so give its ARN"
                ));
                continue;
            }

            let mut is_used = false;
            for usage in
                forecast.uses.iter_mut().filter(|usage| usage.verdict == Verdict::Stops && entry.matches(usage))
            {
                usage.is_expected = true;
                is_used = true;
            }
            if !is_used {
                warnings.push(format!("entry {number} of --expected matches no caller that stops"));
            }
        }
        warnings
    }
}

impl Entry {
    /// Returns the name by which the entry could excuse another account's use.
    fn ambiguous_name(&self, forecast: &Forecast) -> Option<&String> {
        let shared_alias = self.key.as_ref().filter(|key| forecast.shared_aliases.contains(*key));
        let Some(principal) = &self.principal else { return shared_alias };

        let matching: Vec<&KeyUseForecast> = forecast.uses.iter().filter(|usage| self.matches(usage)).collect();
        let accounts: BTreeSet<&str> = matching.iter().map(|usage| account_of(&usage.principal)).collect();
        if accounts.len() > 1 {
            return Some(principal);
        }

        let mut key_accounts = matching.iter().flat_map(|usage| &usage.key_accounts);
        let has_foreign_key = key_accounts.any(|account| !accounts.contains(account.to_string().as_str()));
        shared_alias.filter(|_| has_foreign_key)
    }

    fn matches(&self, usage: &KeyUseForecast) -> bool {
        let is_operation =
            |text: &String| event_name(text).is_ok_and(|name| name.eq_ignore_ascii_case(usage.operation));
        self.principal.as_ref().is_none_or(|name| CallerName(name).means(&usage.principal))
            && self.key.as_ref().is_none_or(|key| *key == usage.key || names_key(key, usage))
            && self.operation.as_ref().is_none_or(is_operation)
            && self.local.as_ref().is_none_or(|local| *local == usage.local)
    }
}

/// Returns whether `name` means one of a use's keys, however its calls have named that key.
fn names_key(name: &str, usage: &KeyUseForecast) -> bool {
    let Ok(named) = KeyRef::parse(name) else { return false };
    usage.key_ids.iter().zip(&usage.key_accounts).any(|(key_id, account)| {
        let has_alias = |alias: &str| usage.key_aliases.get(key_id).is_some_and(|aliases| aliases.contains(alias));
        match &named {
            KeyRef::Id(id) => id.to_string() == *key_id,
            KeyRef::Arn(arn) => arn.key_id.to_string() == *key_id,
            KeyRef::Alias(alias) => has_alias(alias.as_str()),
            KeyRef::AliasArn(arn) => arn.account == *account && has_alias(arn.name.as_str()),
        }
    })
}
