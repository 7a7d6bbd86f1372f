//! Settings that differ between the Regions that answer.

use super::{StatusAnswer, answered};
use crate::Role;
use std::collections::BTreeMap;

/// The Regions that have each value of each key that differs.
pub type Differences = BTreeMap<String, BTreeMap<String, Vec<String>>>;

/// Returns the keys that have several values.
pub(super) fn differences(answers: &[StatusAnswer]) -> Differences {
    let mut values = Differences::new();
    for (region, status) in answered(answers) {
        // A witness has no keys and no callers.
        for (key, value) in
            status.settings.iter().filter(|(key, _)| status.role != Role::Witness || key.starts_with("raft."))
        {
            values.entry(key.clone()).or_default().entry(value.clone()).or_default().push(region.to_string());
        }
    }
    values.retain(|_, values| values.len() > 1);
    values
}

/// Returns a sentence for each key that differs.
pub(super) fn sentences(answers: &[StatusAnswer]) -> Vec<String> {
    let sentence = |(key, values): (String, BTreeMap<String, Vec<String>>)| {
        let parts: Vec<String> = values.iter().map(|(value, at)| format!("{value} in {}", at.join(", "))).collect();
        format!("The setting {key} differs between Regions: {}.", parts.join("; "))
    };
    differences(answers).into_iter().map(sentence).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::status::RegionStatus;
    use kms_types::RegionName;

    fn answer(region: &str, role: &str, settings: &[(&str, &str)]) -> StatusAnswer {
        let settings = settings.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
        (
            RegionName::parse(region).unwrap(),
            Ok(RegionStatus { role: role.to_owned().into(), settings, ..Default::default() }),
        )
    }

    #[test]
    fn witnesses_and_earlier_versions_make_no_difference() {
        let answers = [
            answer("us-east-1", "full", &[("backup.recipients", "any"), ("day_length", "24h")]),
            answer("eu-west-1", "full", &[("backup.recipients", "none"), ("day_length", "24h")]),
            answer("eu-north-1", "witness", &[("day_length", "1s")]),
            answer("sa-east-1", "full", &[]),
        ];
        let expected = "The setting backup.recipients differs between Regions: any in us-east-1; none in eu-west-1.";
        assert_eq!(sentences(&answers), [expected]);
    }
}
