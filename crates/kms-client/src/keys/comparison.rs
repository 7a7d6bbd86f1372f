//! One key in all its Regions, and the properties in which they differ. A difference breaks applications after a
//! failover.

use super::matrix::Row;
use super::survey::Replica;
use super::{Description, diff, grant_terms, policy_text};
use crate::{Client, ClientError, ErrorKind, Result};
use futures::future::join_all;
use kms_proto::cluster::v1::{DescribeKeyRequest, InspectKeyResponse};
use kms_types::RegionName;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};

/// One key in all its Regions.
#[derive(Clone, Debug, PartialEq)]
pub struct Comparison {
    /// The shared properties, from the Region that has applied most of the control log.
    pub shared: Description,
    /// Its state in each Region.
    pub row: Row,
    /// Its properties in each Region that has it and answers.
    pub copies: BTreeMap<String, InspectKeyResponse>,
}

/// A property that each Region has on its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Property {
    /// The `KeyState`.
    State,
    /// The description.
    Description,
    /// The aliases.
    Aliases,
    /// The tags.
    Tags,
    /// The key policy.
    Policy,
    /// The grants, without their IDs and names.
    Grants,
}

/// Asks these Regions for a key, which is named by ID, alias or the ARN of either.
///
/// # Errors
/// Fails when none of them knows the key.
pub async fn read(client: &Client, regions: &[RegionName], key: &str) -> Result<Comparison> {
    let mut answers = inspect(client, regions, key).await;
    if super::is_alias(key) {
        // Each Region has its own aliases.
        let known = answers.iter().flatten().find_map(|answer| answer.described.as_ref()?.key.clone());
        if let Some(known) = known {
            answers = inspect(client, regions, &known.key_id).await;
        }
    }
    let (mut row, mut copies, mut described) = (Row::default(), BTreeMap::new(), Vec::new());
    let mut failure = ClientError::unavailable("no Region that holds keys answers");
    for (region, answer) in regions.iter().zip(answers) {
        match answer {
            Ok(copy) => {
                let description = Description::of(region, copy.described.clone().unwrap_or_default())?;
                row.views.insert(region.to_string(), copy.view.clone());
                copies.extend((!description.key.key_state.is_empty()).then(|| (region.to_string(), copy)));
                described.push(description);
            }
            Err(error) => {
                row.views.extend((error.kind() == ErrorKind::Failed).then(|| (region.to_string(), None)));
                failure = failure.or_more_telling(error);
            }
        }
    }
    let shared = described.into_iter().max_by_key(|it| (it.key.epoch, it.applied_index)).ok_or(failure)?;
    Ok(Comparison { shared, row, copies })
}

async fn inspect(client: &Client, regions: &[RegionName], key: &str) -> Vec<Result<InspectKeyResponse>> {
    let request = || DescribeKeyRequest { key_id: key.to_owned() };
    let ask = async |region| client.ask(region, client.inspection(region)?.inspect_key(request())).await;
    join_all(regions.iter().map(ask)).await
}

impl Comparison {
    /// Returns whether the Regions that answer differ in a property, by the rules of [`diff`]. Grants that do not fit
    /// into one answer are compared by their number.
    pub fn differs(&self, property: Property) -> bool {
        let exact = self.copies.iter().map(|(region, copy)| {
            let properties = copy.properties.clone()?;
            let is_complete = property != Property::Grants || !properties.has_more_grants;
            is_complete.then(|| diff::values(property, &Replica::new(region, properties)))
        });

        match exact.collect::<Option<BTreeSet<_>>>() {
            Some(distinct) => distinct.len() > 1,
            None => self.copies.values().map(|copy| property.lines(copy)).collect::<BTreeSet<_>>().len() > 1,
        }
    }

    /// Groups the Regions whose policies agree. Each group has the text of its first Region.
    pub fn policies(&self) -> Vec<(Vec<&str>, &str)> {
        let mut groups = BTreeMap::<_, (Vec<&str>, &str)>::new();
        for (region, copy) in &self.copies {
            let policy = copy.properties.as_ref().map_or(&copy.policy, |properties| &properties.policy);
            let (regions, _) = groups.entry(policy_text::comparable(policy, region)).or_insert((Vec::new(), policy));
            regions.push(region);
        }

        let mut groups = Vec::from_iter(groups.into_values());
        groups.sort();
        groups
    }

    /// Returns the holders that are not known to have the staged material.
    pub fn rotation_waits_for(&self) -> Vec<&str> {
        let staged = &self.shared.key.staged_material_id;
        let lacks = |region: &&str| self.copies.get(*region).is_none_or(|copy| !copy.material_ids.contains(staged));
        let holders = self.shared.holders.iter().map(|holder| holder.region.as_str());
        holders.filter(|region| !staged.is_empty() && lacks(region)).collect()
    }
}

impl Property {
    /// Returns the property of one Region's key as text, in an order that all Regions share.
    pub fn lines(self, copy: &InspectKeyResponse) -> Vec<String> {
        let described = copy.described.as_ref();
        let key = described.and_then(|described| described.key.as_ref());
        let mut lines: Vec<String> = match self {
            Self::State => key.map(|key| key.key_state.clone()).into_iter().collect(),
            Self::Description => described.map(|it| it.description.clone()).into_iter().collect(),
            Self::Aliases => key.map(|key| key.aliases.clone()).unwrap_or_default(),
            Self::Tags => copy.tags.iter().map(|(key, value)| format!("{key} = {value}")).collect(),
            Self::Policy => vec![copy.policy.clone()],
            // The first grants by ID are other ones in each Region.
            Self::Grants if copy.grant_count > copy.grants.len() as u64 => vec![format!("{} grants", copy.grant_count)],
            Self::Grants => {
                copy.properties.iter().flat_map(|properties| &properties.grants).map(grant_terms::text).collect()
            }
        };
        lines.retain(|line| !line.is_empty());
        lines.sort();
        lines
    }
}
