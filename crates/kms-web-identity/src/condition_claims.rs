//! The claims of a token as conditions compare them: names with lists of texts.

use serde_json::{Map, Value};
use std::collections::BTreeMap;

/// Claims that conditions get from the verification instead, in whatever case a token spells them.
const VERIFIED: [&str; 4] = ["amr", "aud", "oaud", "sub"];

/// Values by the name of their claim.
pub(crate) type ConditionClaims = BTreeMap<String, Vec<String>>;

/// Converts all other claims. The member of an object is named `CLAIM/MEMBER`, as AWS names Google's.
pub(crate) fn flatten(claims: Map<String, Value>) -> ConditionClaims {
    let mut flat = ConditionClaims::new();
    for (name, value) in claims {
        if !VERIFIED.contains(&name.to_lowercase().as_str()) {
            add(&mut flat, &name, value);
        }
    }
    flat
}

/// Adds a value. The JSON parser bounds the depth.
fn add(flat: &mut ConditionClaims, name: &str, value: Value) {
    let text = match value {
        Value::Null => return,
        Value::Array(values) => return values.into_iter().for_each(|value| add(flat, name, value)),
        Value::Object(members) => {
            return members.into_iter().for_each(|(member, value)| add(flat, &format!("{name}/{member}"), value));
        }
        Value::String(text) => text,
        Value::Bool(_) | Value::Number(_) => value.to_string(),
    };
    flat.entry(name.to_owned()).or_default().push(text);
}
