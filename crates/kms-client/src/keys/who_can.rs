//! Asks the Regions which principals may use a key, and compares the answers before and after a change.

use super::diff::NOT_INSTALLED;
use super::survey::{Silent, Survey};
use crate::{Client, ClientError, Result};
use kms_proto::cluster::v1::{KeyAccess, ListKeyAccessRequest};
use kms_types::{GrantOperation, RegionName};
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};

/// The principals that may use one key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct WhoCan {
    /// The key's ID.
    pub key_id: String,
    /// The answer of each Region that holds it.
    pub regions: Vec<RegionAccess>,
    /// The Regions that hold it and could not be read.
    pub silent_regions: Silent,
}

/// The principals that may use a key in one Region.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct RegionAccess {
    /// The Region.
    pub region: String,
    /// The key's state there. The permissions do not depend on it.
    pub key_state: String,
    /// The permissions, by principal.
    pub access: Vec<Access>,
    /// Names in the policy and the grants that no enabled principal of the Region has.
    pub unknown_principals: Vec<String>,
}

/// One way in which a principal may use a key.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Access {
    /// The principal's ARN.
    pub principal: String,
    /// The operations, cryptographic ones first.
    pub operations: Vec<String>,
    /// The statements and the grant that allow them together. Empty in a plan.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub allowed_by: Vec<String>,
    /// What a request must fulfil.
    pub conditions: Vec<String>,
}

/// Lists who may use a key in each of its Regions, or only in `region`.
///
/// # Errors
/// Fails when no Region that answers has the key, or an alias points to several keys.
pub async fn list(client: &Client, key: &str, region: Option<&RegionName>) -> Result<WhoCan> {
    let mut survey = Survey::open(client).await?;
    let replicas = survey.only(key, region).await?;
    let mut silent = survey.silent_holders(&replicas);
    let mut holders = replicas.holders();
    if let Some(region) = region {
        holders.retain(|holder| *holder == region.as_str());
        if holders.is_empty() {
            return Err(ClientError::failed(format!("{region} does not hold {key}")));
        }
    }

    let mut answer = WhoCan { key_id: replicas.key.key_id.clone(), regions: Vec::new(), silent_regions: Silent::new() };
    let request = ListKeyAccessRequest { key_id: answer.key_id.clone(), ..Default::default() };
    for holder in holders {
        let region = holder.to_owned();
        let read = match (silent.remove(holder), replicas.get(holder)) {
            (Some(reason), _) => Err(reason),
            (None, None) => Ok(RegionAccess { region, key_state: NOT_INSTALLED.to_owned(), ..Default::default() }),
            (None, Some(replica)) => match read(client, &client.known(holder)?, request.clone()).await {
                Ok(read) => Ok(RegionAccess { key_state: replica.key.key_state.clone(), ..read }),
                Err(error) => Err(error.to_string()),
            },
        };
        match read {
            Ok(read) => answer.regions.push(read),
            Err(reason) => drop(answer.silent_regions.insert(holder.to_owned(), reason)),
        }
    }
    Ok(answer)
}

/// Reads all pages of one Region's answer, which has no key state.
pub(crate) async fn read(
    client: &Client,
    region: &RegionName,
    mut request: ListKeyAccessRequest,
) -> Result<RegionAccess> {
    let mut answer = RegionAccess { region: region.to_string(), ..Default::default() };
    loop {
        let page = client.ask(region, client.inspection(region)?.list_key_access(request.clone())).await?;
        answer.unknown_principals.extend(page.unknown_principals);
        answer.access.extend(page.entries.into_iter().map(
            |KeyAccess { principal, operations, allowed_by, conditions }| Access {
                principal,
                operations: uses_first(operations),
                allowed_by,
                conditions,
            },
        ));

        request.from = page.next;
        if request.from.is_none() {
            return Ok(answer);
        }
    }
}

/// Returns the permissions of `own` that `other` has neither under the same conditions nor under fewer.
pub(super) fn beyond(own: &[Access], other: &[Access]) -> Vec<Access> {
    let mut known = BTreeMap::<_, BTreeSet<_>>::new();
    for Access { principal, operations, conditions, .. } in other {
        for operation in operations {
            known.entry((principal, operation)).or_default().insert(conditions);
        }
    }

    let mut further = BTreeMap::<_, BTreeSet<_>>::new();
    for Access { principal, operations, conditions, .. } in own {
        let is_weaker = |other: &&Vec<String>| other.iter().all(|condition| conditions.contains(condition));
        for operation in operations {
            let ways = known.get(&(principal, operation));
            if !ways.is_some_and(|ways| ways.contains(conditions) || ways.iter().any(is_weaker)) {
                further.entry((principal, conditions)).or_default().insert(operation.clone());
            }
        }
    }

    let entries = further.into_iter().map(|((principal, conditions), operations)| Access {
        principal: principal.clone(),
        operations: uses_first(Vec::from_iter(operations)),
        allowed_by: Vec::new(),
        conditions: conditions.clone(),
    });
    entries.collect()
}

fn uses_first(mut operations: Vec<String>) -> Vec<String> {
    operations.sort_by_cached_key(|name| {
        matches!(GrantOperation::parse(name), Err(_) | Ok(GrantOperation::CreateGrant | GrantOperation::DescribeKey))
    });
    operations
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ada(operations: &[&str], conditions: &[&str]) -> [Access; 1] {
        let owned = |texts: &[&str]| texts.iter().map(ToString::to_string).collect();
        let principal = "ada".to_owned();
        [Access { principal, operations: owned(operations), allowed_by: Vec::new(), conditions: owned(conditions) }]
    }

    #[test]
    fn a_further_condition_is_a_loss_and_no_gain() {
        let before = ada(&["Decrypt"], &["a"]);
        let after = ada(&["Decrypt", "Encrypt"], &["a", "b"]);
        assert_eq!(beyond(&after, &before), ada(&["Encrypt"], &["a", "b"]));
        assert_eq!(beyond(&before, &after), before);
    }
}
