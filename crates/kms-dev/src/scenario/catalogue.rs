//! Which Region has which keys and aliases. It shows when two names mean one key, and why a key did not fail over.

use crate::Running;
use crate::api::Api;
use kms_failover::Cause;
use kms_types::RegionName;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Longest time for the lists of one Region.
const READ_TIMEOUT: Duration = Duration::from_secs(3);

/// The keys and aliases that each Region had when it was asked.
#[derive(Clone, Debug, Default)]
pub(super) struct Catalogue(pub(super) BTreeMap<RegionName, Holdings>);

#[derive(Clone, Debug, Default)]
pub(super) struct Holdings {
    pub(super) keys: BTreeSet<String>,
    /// The key ID of each alias.
    pub(super) aliases: BTreeMap<String, String>,
}

impl Catalogue {
    /// Adds what the running Regions have now. For one that does not answer, its earlier lists stay.
    pub(super) async fn update(&mut self, running: &Running) -> anyhow::Result<()> {
        let nodes = running.routes.running();
        let api = Api::of_administrator(&running.cluster, "meridian-chaos")?.at_nodes(&nodes);
        for route in nodes {
            let region = route.region.as_str();
            let lists = async {
                tokio::try_join!(list(&api, region, "ListKeys", "Keys"), list(&api, region, "ListAliases", "Aliases"))
            };
            let Ok(Ok((keys, aliases))) = tokio::time::timeout(READ_TIMEOUT, Box::pin(lists)).await else { continue };

            let text = |item: &Value, member: &str| item[member].as_str().map(str::to_owned);
            let holdings = self.0.entry(route.region).or_default();
            holdings.keys.extend(keys.iter().filter_map(|key| text(key, "KeyId")));
            holdings
                .aliases
                .extend(aliases.iter().filter_map(|alias| text(alias, "AliasName").zip(text(alias, "TargetKeyId"))));
        }
        Ok(())
    }

    /// Returns the key ID of an alias that means one key wherever it exists, and otherwise the name itself.
    pub(super) fn resolve<'a>(&'a self, name: &'a str) -> &'a str {
        let mut targets = self.0.values().filter_map(|holdings| holdings.aliases.get(name));
        match targets.next() {
            Some(first) if targets.all(|other| other == first) => first,
            Some(_) | None => name,
        }
    }

    /// Returns a name for people: an alias of a key ID if there is one.
    pub(super) fn label<'a>(&'a self, name: &'a str) -> &'a str {
        let mut aliases = self.0.values().flat_map(|holdings| &holdings.aliases);
        aliases.find(|(_, key_id)| *key_id == name).map_or(name, |(alias, _)| alias)
    }

    /// Returns why no other Region finds the key that has this name at `local`.
    pub(super) fn obstacle(&self, name: &str, local: &RegionName) -> Option<Cause> {
        let local_answer = self.0.get(local)?;
        let key_id = local_answer.aliases.get(name).or_else(|| local_answer.keys.get(name))?;

        let replicas: Vec<_> =
            self.0.iter().filter(|(region, other)| *region != local && other.keys.contains(key_id)).collect();
        let Some((region, _)) = replicas.first() else {
            let key = self.label(name).to_owned();
            return Some(Cause::NoReplica {
                key,
                local: local.to_string(),
                is_multi_region: key_id.starts_with("mrk-"),
            });
        };

        let is_found = name == key_id || replicas.iter().any(|(_, other)| other.aliases.get(name) == Some(key_id));
        (!is_found).then(|| Cause::AliasDiffers {
            alias: name.to_owned(),
            local: local.to_string(),
            region: region.to_string(),
        })
    }
}

/// Returns the items of all pages.
async fn list(api: &Api, region: &str, operation: &str, member: &str) -> anyhow::Result<Vec<Value>> {
    let mut items = Vec::new();
    let mut request = json!({ "Limit": 100 });
    loop {
        let page = api.kms(region, operation, &request).await?;
        items.extend(page[member].as_array().into_iter().flatten().cloned());

        let Some(marker) = page["NextMarker"].as_str() else { return Ok(items) };
        request["Marker"] = marker.into();
    }
}
