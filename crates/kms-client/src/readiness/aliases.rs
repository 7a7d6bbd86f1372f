//! Finds the aliases of the keys in a forecast. A `Decrypt` names no key, and operators know keys by their aliases.

use super::Forecast;
use super::logs::Logs;
use crate::keys;
use std::collections::{BTreeMap, BTreeSet};

/// Aliases by key ID.
pub type KeyAliases = BTreeMap<String, BTreeSet<String>>;

/// Adds the aliases by which the uses of the same Region name their keys.
pub(super) fn add_used(forecast: &mut Forecast) {
    let mut by_local = BTreeMap::<String, KeyAliases>::new();
    for usage in &forecast.uses {
        let aliases = usage.key.split(" to ").zip(&usage.key_ids).filter(|(name, key_id)| name != key_id);
        for (alias, key_id) in aliases {
            by_local
                .entry(usage.local.clone())
                .or_default()
                .entry(key_id.clone())
                .or_default()
                .insert(alias.to_owned());
        }
    }

    for (local, aliases) in &by_local {
        add(forecast, local, aliases);
    }
}

/// Adds the aliases that each local Region lists. A silent one gets those that the other Regions have for the same keys.
pub(super) async fn add_listed(logs: &Logs<'_>, forecast: &mut Forecast) {
    let local_regions: BTreeSet<String> = forecast.named_keys().map(|(local, ..)| local.to_owned()).collect();
    for region in &logs.regions {
        let mut served: Vec<&str> = logs.silent.iter().chain([region]).map(|local| local.as_str()).collect();
        served.retain(|local| local_regions.contains(*local));
        if served.is_empty() || logs.silent.contains(region) {
            continue;
        }

        // Without the list, a key is shown by its ID, and no entry of `--expected` matches it by an alias.
        let Ok(listed) = keys::aliases::all_in(logs.client, region).await else { continue };
        let mut aliases = KeyAliases::new();
        let mut seen = BTreeSet::new();
        for (key_id, alias) in listed {
            if !seen.insert(alias.clone()) {
                forecast.shared_aliases.insert(alias.clone());
            }
            aliases.entry(key_id).or_default().insert(alias);
        }
        for local in served {
            add(forecast, local, &aliases);
        }
    }
}

fn add(forecast: &mut Forecast, local: &str, aliases: &KeyAliases) {
    for (_, key_ids, known) in forecast.named_keys().filter(|(own_local, ..)| *own_local == local) {
        for (key_id, names) in key_ids.iter().filter_map(|key_id| aliases.get_key_value(key_id)) {
            known.entry(key_id.clone()).or_default().extend(names.iter().cloned());
        }
    }
}

/// Returns the keys of a use for a table: each bare key ID with its first alias.
pub(super) fn label(key: &str, aliases: &KeyAliases) -> String {
    let labelled = |name: &str| match aliases.get(name).and_then(BTreeSet::first) {
        Some(alias) => format!("{name} ({alias})"),
        None => name.to_owned(),
    };
    key.split(" to ").map(labelled).collect::<Vec<_>>().join(" to ")
}
