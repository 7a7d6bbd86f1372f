//! The file of uses that are meant to stop, such as those of a key that must stay in one Region.

use super::{Forecast, UseForecast, Verdict};
use crate::{ClientError, ErrorKind, Result};
use kms_failover::caller_name;
use kms_files::text_file;
use serde::Deserialize;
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
    home: Option<String>,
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

    /// Marks the listed uses that stop. Returns the numbers of the entries that match none, from 1.
    pub fn mark(&self, forecast: &mut Forecast) -> Vec<usize> {
        let mut unused = Vec::new();
        for (number, entry) in (1..).zip(&self.uses) {
            let mut is_used = false;
            for usage in
                forecast.uses.iter_mut().filter(|usage| usage.verdict == Verdict::Stops && entry.matches(usage))
            {
                usage.is_expected = true;
                is_used = true;
            }
            if !is_used {
                unused.push(number);
            }
        }
        unused
    }
}

impl Entry {
    fn matches(&self, usage: &UseForecast) -> bool {
        let is_key = |key: &String| {
            *key == usage.key || usage.key_ids.iter().any(|id| key == id || key.ends_with(&format!(":key/{id}")))
        };
        self.principal.as_ref().is_none_or(|name| names_principal(name, &usage.principal))
            && self.key.as_ref().is_none_or(is_key)
            && self.operation.as_ref().is_none_or(|operation| operation.eq_ignore_ascii_case(usage.operation))
            && self.home.as_ref().is_none_or(|home| *home == usage.home)
    }
}

/// Returns whether `name` is a principal's ARN, its short name such as `role/billing`, or its bare name.
pub(super) fn names_principal(name: &str, arn: &str) -> bool {
    name == arn || name == caller_name(arn) || arn.rsplit('/').next() == Some(name)
}
