//! The rule file. Fields that are not known are refused: a misspelt selector would make a rule fit every key.

use crate::exit::Failure;
use kms_files::text_file;
use kms_proto::cluster::v1 as pb;
use serde::Deserialize;
use serde_json::{Value, json};
use std::path::Path;

/// Longest rule file, in bytes.
const FILE_BYTES_MAX: usize = 1 << 20;

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct RuleFile {
    #[serde(rename = "rule", default)]
    rules: Vec<RuleEntry>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct RuleEntry {
    name: String,
    #[serde(default)]
    accounts: Vec<String>,
    tag: Option<TagEntry>,
    #[serde(default)]
    keys: Vec<String>,
    allow: Vec<String>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct TagEntry {
    key: String,
    value: String,
}

/// Reads a rule file. What its texts mean is checked by the Region that gets them.
///
/// # Errors
/// A configuration [`Failure`] when the file cannot be read or has another form.
pub(super) fn read(path: &Path) -> Result<Vec<pb::Rule>, Failure> {
    let wrong = |reason: String| Failure::configuration(format!("{}: {reason}", path.display()));
    let text = text_file::read(path).map_err(|fault| wrong(fault.to_string()))?;
    if text.len() > FILE_BYTES_MAX {
        return Err(wrong(format!("has {} bytes, and the limit is {FILE_BYTES_MAX} bytes", text.len())));
    }
    parse(&text).map_err(wrong)
}

fn parse(text: &str) -> Result<Vec<pb::Rule>, String> {
    let file: RuleFile = text_file::from_toml(text).map_err(|fault| fault.to_string())?;
    let rule = |entry: RuleEntry| pb::Rule {
        name: entry.name,
        accounts: entry.accounts,
        tag: entry.tag.map(|tag| pb::RuleTag { key: tag.key, value: tag.value }),
        keys: entry.keys,
        allow: entry.allow,
    };
    Ok(file.rules.into_iter().map(rule).collect())
}

/// Returns a rule as JSON for programs.
pub(super) fn as_json(rule: &pb::Rule) -> Value {
    json!({
        "name": rule.name,
        "accounts": rule.accounts,
        "tag": rule.tag.as_ref().map(|tag| json!({ "key": tag.key, "value": tag.value })),
        "keys": rule.keys,
        "allow": rule.allow,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_misspelt_selector_is_refused() {
        let good = "[[rule]]\nname = \"eu\"\naccounts = [\"111122223333\"]\nallow = [\"eu-west-1\"]\n";
        assert_eq!(parse(good).unwrap().len(), 1);
        let misspelt = parse(&good.replace("accounts", "account")).unwrap_err();
        assert!(misspelt.starts_with("line 3: unknown field"), "{misspelt}");
        parse(&good.replace("allow", "allowed")).unwrap_err();
        parse("[[rules]]\n").unwrap_err();
        assert!(parse("").unwrap().is_empty());
    }
}
