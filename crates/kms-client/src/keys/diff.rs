//! Finds where the Regions of a multi-Region key differ in state, policy, grants, aliases and tags.

use super::comparison::Property;
use super::survey::{Replica, Replicas, Silent, Survey};
use super::{grant_terms, policy_text};
use crate::{Client, ClientError, Result};
use kms_proto::cluster::v1::ListKeyPropertiesRequest;
use kms_types::RegionName;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};

const COMPARED: [Property; 5] =
    [Property::State, Property::Policy, Property::Grants, Property::Aliases, Property::Tags];
/// The state of a key in a Region that should hold it, and answers without it.
pub(super) const NOT_INSTALLED: &str = "NotInstalled";

/// The differences of one key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct KeyDiff {
    /// The key's ID.
    pub key_id: String,
    /// Its aliases in any Region.
    pub aliases: BTreeSet<String>,
    /// The differences between the Regions that answer.
    pub differences: Vec<Difference>,
    /// The Regions that hold it and could not be compared.
    pub silent_regions: Silent,
}

/// A state, statement, grant, alias or tag that only some Regions have.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Difference {
    /// The kind of the value.
    pub property: Property,
    /// The value as text.
    pub value: String,
    /// The Regions that have it.
    pub present_in: Vec<String>,
    /// The Regions that lack it.
    pub missing_in: Vec<String>,
    /// For a grant, the IDs of the grants with these terms in each Region.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub grant_ids: BTreeMap<String, Vec<String>>,
}

/// The counts of a comparison.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Totals {
    /// The keys that were read.
    pub keys: u64,
    /// Those with a difference.
    pub different: u64,
    /// Those with a silent Region.
    pub incomplete: u64,
    /// The Regions that could not be compared.
    pub silent_regions: Silent,
}

/// Compares one key, or all multi-Region keys. `report` gets each key that differs or has a silent Region. An alias is
/// resolved in `region`; without one, every key to which it points somewhere is compared.
///
/// # Errors
/// Fails when no Region answers or has the key, and with the error of `report`.
pub async fn compare<E: From<ClientError>>(
    client: &Client,
    key: Option<&str>,
    region: Option<&RegionName>,
    mut report: impl FnMut(&KeyDiff) -> Result<(), E>,
) -> Result<Totals, E> {
    let mut survey = Survey::open(client).await?;
    match key {
        Some(key) => drop(survey.select_named(key, region).await?),
        None => survey.select(&ListKeyPropertiesRequest { multi_region_only: true, ..Default::default() }),
    }

    let mut totals = Totals::default();
    let mut has_multi_region_key = false;
    while let Some(replicas) = survey.next().await? {
        let diff = KeyDiff::of(&replicas, survey.silent_holders(&replicas));
        has_multi_region_key |= replicas.key.multi_region;
        totals.keys += 1;
        totals.different += u64::from(!diff.differences.is_empty());
        totals.incomplete += u64::from(!diff.silent_regions.is_empty());
        if !diff.differences.is_empty() || !diff.silent_regions.is_empty() {
            report(&diff)?;
        }
        totals.silent_regions.extend(diff.silent_regions);
    }

    match key {
        Some(key) if totals.keys == 0 => return Err(survey.not_found(key).into()),
        Some(key) if !has_multi_region_key => {
            return Err(
                ClientError::failed(format!("{key} is a single-Region key, so it has no replica to compare")).into()
            );
        }
        Some(_) => {}
        None => totals.silent_regions.extend(survey.silent),
    }
    Ok(totals)
}

/// Returns the values of a property, in a form that is equal in Regions that agree.
pub(super) fn values(property: Property, replica: &Replica) -> BTreeSet<String> {
    let Replica { region, key, properties } = replica;
    match property {
        Property::State => BTreeSet::from([key.key_state.clone()]),
        Property::Description => BTreeSet::from([properties.description.clone()]),
        Property::Aliases => key.aliases.iter().cloned().collect(),
        Property::Tags => properties.tags.iter().map(|(name, value)| format!("{name} = {value}")).collect(),
        Property::Policy => policy_text::comparable(&properties.policy, region),
        Property::Grants => grant_ids(replica).into_keys().collect(),
    }
}

/// Returns the IDs of the grants by their terms. The number of equal grants is part of the terms.
fn grant_ids(replica: &Replica) -> BTreeMap<String, Vec<String>> {
    let groups = grant_terms::by_terms(&replica.properties.grants).into_iter().map(|(terms, grants)| {
        let value = if grants.len() == 1 { terms } else { format!("{terms} ({} times)", grants.len()) };
        (value, grants.iter().map(|grant| grant.grant_id.clone()).collect())
    });
    groups.collect()
}

impl KeyDiff {
    fn of(replicas: &Replicas, silent_regions: Silent) -> Self {
        let mut differences = Vec::new();
        for property in COMPARED {
            let mut by_region = BTreeMap::new();
            if property == Property::State {
                let answering = replicas.holders().into_iter().filter(|holder| !silent_regions.contains_key(*holder));
                by_region.extend(answering.map(|holder| (holder, BTreeSet::from([NOT_INSTALLED.to_owned()]))));
            }
            by_region.extend(replicas.all.iter().map(|replica| (replica.region.as_str(), values(property, replica))));
            differences.extend(not_everywhere(property, &by_region));
        }

        for replica in &replicas.all {
            let mut ids = grant_ids(replica);
            for difference in differences.iter_mut().filter(|difference| difference.property == Property::Grants) {
                difference.grant_ids.extend(ids.remove(&difference.value).map(|ids| (replica.region.clone(), ids)));
            }
        }
        Self { key_id: replicas.key.key_id.clone(), aliases: replicas.aliases(), differences, silent_regions }
    }
}

fn not_everywhere(property: Property, by_region: &BTreeMap<&str, BTreeSet<String>>) -> Vec<Difference> {
    let regions = |value: &String, is_present: bool| {
        let matching = by_region.iter().filter(|(_, values)| values.contains(value) == is_present);
        matching.map(|(region, _)| (*region).to_owned()).collect::<Vec<_>>()
    };

    let mut differences = Vec::new();
    for value in by_region.values().flatten().collect::<BTreeSet<_>>() {
        let missing_in = regions(value, false);
        if !missing_in.is_empty() {
            let present_in = regions(value, true);
            differences.push(Difference {
                property,
                value: value.clone(),
                present_in,
                missing_in,
                grant_ids: BTreeMap::new(),
            });
        }
    }
    differences
}

#[cfg(test)]
mod tests {
    use super::super::survey::example;
    use super::*;

    fn differences(all: Vec<Replica>, silent: Silent) -> Vec<Difference> {
        KeyDiff::of(&Replicas::of(all).unwrap(), silent).differences
    }

    #[test]
    fn a_copy_differs_only_after_its_original_is_revoked() {
        let granted = |region| {
            let mut replica = example(region);
            replica.properties.grants.push(grant_terms::example(&format!("of-{region}"), "ada"));
            replica
        };
        assert_eq!(differences(vec![granted("us"), granted("eu")], Silent::new()), []);

        let [left] = differences(vec![example("us"), granted("eu")], Silent::new()).try_into().unwrap();
        assert_eq!(left.missing_in, ["us"]);
        assert_eq!(left.grant_ids["eu"], ["of-eu"]);
    }

    #[test]
    fn a_holder_that_answers_without_the_key_differs_and_a_silent_one_is_unknown() {
        let states = differences(vec![example("us")], Silent::new());
        assert_eq!(Vec::from_iter(states.iter().map(|state| &state.value)), ["Enabled", NOT_INSTALLED]);
        assert_eq!(differences(vec![example("us")], Silent::from([("eu".to_owned(), String::new())])), []);
    }
}
