//! Translates a key policy for another Region, and compares policies of different Regions.
//!
//! Only ARNs in `Resource` and `NotResource` are translated. No condition key has the ARN of the key itself, and a value
//! of an encryption context must stay what the ciphertexts were made with.

use serde_json::{Map, Value, json};
use std::collections::BTreeSet;

/// Replaces a policy's own Region in its comparable form.
const OWN_REGION: &str = "<own Region>";
const RESOURCE_ELEMENTS: [&str; 2] = ["Resource", "NotResource"];

/// A policy for another Region.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Translated {
    pub(super) text: String,
    /// The unique IDs of the deleted principals that were left out.
    pub(super) deleted: BTreeSet<String>,
}

/// Returns whether a Region shows a principal by its unique ID, as it does after the principal's deletion.
pub(super) fn is_deleted(principal: &str) -> bool {
    principal.starts_with("AIDA") || principal.starts_with("AROA")
}

/// Translates a policy. One that needs no change keeps its text.
pub(super) fn translate(policy: &str, from: &str, to: &str) -> Translated {
    let mut translated = Translated { text: policy.to_owned(), deleted: BTreeSet::new() };
    let Some((mut document, original)) = parse(policy) else { return translated };

    let mut statements = original.clone();
    statements.retain_mut(|statement| drop_deleted(statement, &mut translated.deleted));
    statements.iter_mut().for_each(|statement| move_resources(statement, from, to));
    if statements != original {
        document.insert("Statement".to_owned(), statements.into());
        translated.text = Value::Object(document).to_string();
    }
    translated
}

/// Returns the statements and other members of a policy in a form that does not depend on its Region, on layout or on order.
pub(super) fn comparable(policy: &str, region: &str) -> BTreeSet<String> {
    let Some((document, statements)) = parse(policy) else { return BTreeSet::from([policy.to_owned()]) };

    let mut parts: BTreeSet<String> = document.iter().map(|(name, value)| format!("{name} {value}")).collect();
    for mut statement in statements {
        if drop_deleted(&mut statement, &mut BTreeSet::new()) {
            move_resources(&mut statement, region, OWN_REGION);
            drop_other_regions(&mut statement);
            normalise(&mut statement);
            parts.insert(statement.to_string());
        }
    }
    parts
}

/// Separates the statements from the other members.
fn parse(policy: &str) -> Option<(Map<String, Value>, Vec<Value>)> {
    let mut document: Map<String, Value> = serde_json::from_str(policy).ok()?;
    let statements = match document.remove("Statement")? {
        Value::Array(statements) => statements,
        statement => vec![statement],
    };
    Some((document, statements))
}

fn one_or_many(value: &mut Value) -> &mut [Value] {
    match value {
        Value::Array(values) => values,
        value => std::slice::from_mut(value),
    }
}

/// Returns the Region of a KMS ARN.
fn region_of(resource: &Value) -> Option<&str> {
    let (_partition, rest) = resource.as_str()?.strip_prefix("arn:")?.split_once(':')?;
    Some(rest.strip_prefix("kms:")?.split_once(':')?.0)
}

fn move_resources(statement: &mut Value, from: &str, to: &str) {
    for element in RESOURCE_ELEMENTS {
        for resource in statement.get_mut(element).into_iter().flat_map(one_or_many) {
            if region_of(resource) == Some(from)
                && let Value::String(arn) = resource
            {
                *arn = arn.replacen(&format!(":kms:{from}:"), &format!(":kms:{to}:"), 1);
            }
        }
    }
}

/// Removes the ARNs of other Regions from a list that also has the own Region. They never match the policy's key.
fn drop_other_regions(statement: &mut Value) {
    let may_match = |region: &str| region == OWN_REGION || region.contains(['*', '?', '$']);
    for element in RESOURCE_ELEMENTS {
        if let Some(Value::Array(resources)) = statement.get_mut(element)
            && resources.iter().any(|resource| region_of(resource) == Some(OWN_REGION))
        {
            resources.retain(|resource| region_of(resource).is_none_or(may_match));
        }
    }
}

/// Removes deleted principals, which match no caller. Returns whether the statement can still apply.
fn drop_deleted(statement: &mut Value, deleted: &mut BTreeSet<String>) -> bool {
    let Value::Object(statement) = statement else { return true };
    let is_negated = statement.contains_key("NotPrincipal");
    let element = if is_negated { "NotPrincipal" } else { "Principal" };
    let Some(Value::Object(kinds)) = statement.get_mut(element) else { return true };
    let Some(names) = kinds.get_mut("AWS") else { return true };

    let all = one_or_many(names).iter().filter_map(Value::as_str).map(str::to_owned);
    let (gone, present): (Vec<_>, Vec<_>) = all.partition(|name| is_deleted(name));
    if gone.is_empty() {
        return true;
    }
    deleted.extend(gone);
    if present.is_empty() {
        kinds.remove("AWS");
    } else {
        *names = present.into();
    }
    if !kinds.is_empty() {
        return true;
    }

    // With its last exception deleted, a NotPrincipal applies to every caller.
    if is_negated {
        statement.remove(element);
        statement.insert("Principal".to_owned(), json!("*"));
    }
    is_negated
}

/// Sorts lists, and gives one spelling to values that have several.
fn normalise(value: &mut Value) {
    match value {
        Value::Object(members) => {
            members.values_mut().for_each(normalise);
            if members.len() == 1 && members.get("AWS").is_some_and(|names| names == "*") {
                *value = json!("*");
            }
        }
        Value::Array(items) => {
            items.iter_mut().for_each(normalise);
            items.sort_by(|one, other| one.as_str().cmp(&other.as_str()));
            items.dedup();
            if let [only] = items.as_mut_slice() {
                *value = only.take();
            }
        }
        Value::Bool(_) | Value::Number(_) => *value = value.to_string().into(),
        Value::Null | Value::String(_) => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const US: &str = "arn:aws:kms:us:1:key/k";
    const EU: &str = "arn:aws:kms:eu:1:key/k";

    fn policy(statements: Value) -> String {
        json!({ "Statement": statements }).to_string()
    }

    #[test]
    fn resources_are_translated_and_conditions_are_not() {
        let condition = json!({ "StringEquals": { "kms:EncryptionContext:key": US, "aws:RequestedRegion": "us" } });
        let with = |arn| policy(json!([{ "NotResource": [arn, "arn:aws:sqs:us:1:q"], "Condition": condition }]));
        assert_eq!(translate(&with(US), "us", "eu").text, with(EU));
    }

    #[test]
    fn the_same_text_differs_if_it_names_the_key_of_one_region_only() {
        let naming = |resource: Value, region| comparable(&policy(json!({ "Resource": resource })), region);
        assert_ne!(naming(json!(US), "us"), naming(json!(US), "eu"));
        assert_eq!(naming(json!(US), "us"), naming(json!([EU]), "eu"));
        assert_eq!(naming(json!([US, EU]), "us"), naming(json!([US, EU]), "eu"));
        assert_ne!(naming(json!([US, EU]), "us"), naming(json!([US, EU]), "ap"));
    }

    #[test]
    fn order_and_spelling_are_no_difference() {
        let one = policy(json!([{ "Action": ["b", "a"], "Principal": "*" }, { "Sid": "x" }]));
        let other = policy(json!([{ "Sid": "x" }, { "Principal": { "AWS": ["*"] }, "Action": ["a", "b"] }]));
        assert_eq!(comparable(&one, "us"), comparable(&other, "eu"));
    }

    #[test]
    fn deleted_principals_are_left_out_and_a_deny_stays() {
        let original = policy(json!([
            { "Principal": { "AWS": "AIDA1" } },
            { "Principal": { "AWS": ["AROA2", "arn:ada"] } },
            { "Effect": "Deny", "NotPrincipal": { "AWS": "AIDA1" } },
        ]));
        let copy = translate(&original, "us", "eu");

        let expected = json!([{ "Principal": { "AWS": ["arn:ada"] } }, { "Effect": "Deny", "Principal": "*" }]);
        assert_eq!(copy.text, policy(expected));
        assert_eq!(Vec::from_iter(&copy.deleted), ["AIDA1", "AROA2"]);
        assert_eq!(comparable(&copy.text, "eu"), comparable(&original, "us"));
    }
}
