//! What stops if one Region fails.

use crate::text::{counted, grouped};
use crate::watch::{Snapshot, Watched};

/// Most aliases that [`LoneAliases`] names.
const NAMED_MAX: usize = 10;

/// The consequences of a Region's failure. For a silent Region they are the last known ones, and `None` if it has
/// never answered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Impact {
    /// Whether the other Regions can commit changes without it.
    pub majority_remains: Option<bool>,
    /// Keys with a replica that need a new primary Region.
    pub need_primary: Option<u64>,
    /// Multi-Region keys that no other Region holds.
    pub without_replica: Option<u64>,
    /// Multi-Region keys that are disabled in all their other Regions.
    pub disabled_elsewhere: Option<u64>,
    /// Its single-Region keys.
    pub single_region: Option<u64>,
    /// Keys with material that is on its disk only, and in no backup.
    pub without_backup: Option<u64>,
}

/// The aliases of a Region that no other Region has for the same key.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LoneAliases {
    /// Their number.
    pub count: usize,
    /// The first ten, each with the ID of its key.
    pub first: Vec<(String, String)>,
}

/// Returns the consequences of the failure of `region`, which may have happened already.
pub fn of(snapshot: &Snapshot, region: &str) -> Impact {
    let (status, census) = (&snapshot.status, snapshot.census(region));
    let own = snapshot.region(region).and_then(|region| region.last_known.as_ref());
    let leader = status.leader.as_deref().and_then(|leader| snapshot.region(leader)?.answer.as_ref().ok());
    let seen = leader.and_then(|leader| leader.peers.iter().find(|peer| peer.region == region));
    let has_vote = seen.is_none_or(|peer| peer.voter && peer.reachable && !peer.joining);
    let remains = status.control_changes_work && (!has_vote || status.can_lose_before_control_changes_stop > 0);
    Impact {
        majority_remains: (status.regions_up > 0).then_some(remains),
        need_primary: census.map(|census| census.primary.saturating_sub(census.alone)),
        without_replica: census.map(|census| census.alone),
        disabled_elsewhere: status.keys_enabled_only_in.as_ref().map(|keys| keys.get(region).copied().unwrap_or(0)),
        single_region: own.map(|own| own.single_region_key_count),
        without_backup: own.and_then(|own| own.keys_without_backup),
    }
}

/// Returns the aliases of a Region that no other Region which answers has; `None` until those of all have been read.
pub fn lone_aliases(snapshot: &Snapshot, region: &Watched) -> Option<LoneAliases> {
    let holds_keys = |it: &&Watched| it.detail.is_some() && !snapshot.is_witness(it.name.as_str());
    if snapshot.is_witness(region.name.as_str()) {
        return Some(LoneAliases::default());
    }
    let others = snapshot.regions.iter().filter(|it| it.name != region.name).filter(holds_keys);
    let others: Vec<_> = others.map(Watched::inventory).collect::<Option<_>>()?;
    let aliases = region.inventory()?.aliases.iter();
    let lone: Vec<_> = aliases.filter(|alias| !others.iter().any(|other| other.aliases.contains(*alias))).collect();
    let first = lone.iter().take(NAMED_MAX).map(|(key_id, name)| (name.clone(), key_id.clone())).collect();
    Some(LoneAliases { count: lone.len(), first })
}

/// What only a silent Region can serve.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outage {
    /// The Region.
    pub region: String,
    /// Whether no Region reaches it either. Otherwise it may still serve applications.
    pub is_down: bool,
    /// Its single-Region keys, and its multi-Region keys without an enabled replica.
    pub keys: u64,
    /// Its aliases that no Region which answers has.
    pub aliases: u64,
    /// Whether its single-Region keys and aliases were read before it fell silent.
    pub is_known: bool,
    /// The same for operators, with the age of the values.
    pub sentence: String,
}

/// Returns an outage for each silent Region that may have keys or aliases of its own.
pub fn outages(snapshot: &Snapshot, now_ms: u64) -> Vec<Outage> {
    let has_cluster = snapshot.status.regions_up > 0 && !snapshot.status.is_starting;
    let silent = snapshot.silent().filter(|region| has_cluster && region.polled_at_ms.is_some());
    let all = silent.map(|region| outage(snapshot, region, now_ms));
    all.filter(|it| it.keys > 0 || it.aliases > 0 || !it.is_known).collect()
}

fn outage(snapshot: &Snapshot, region: &Watched, now_ms: u64) -> Outage {
    let (name, lone) = (region.name.as_str(), lone_aliases(snapshot, region));
    let (impact, is_down, is_known) = (of(snapshot, name), snapshot.is_down(name), lone.is_some());
    let (single, alone) = (impact.single_region.unwrap_or_default(), impact.without_replica.unwrap_or_default());
    let disabled = impact.disabled_elsewhere.unwrap_or_default();
    let lone = lone.unwrap_or_default();
    let aliases = lone.count as u64;
    let names: Vec<&str> = lone.first.iter().map(|(name, _)| name.as_str()).collect();
    let more = if lone.count > names.len() { ", …" } else { "" };
    let kinds = [
        (single, "single-Region key", String::new()),
        (alone, "multi-Region key", " without a replica".to_owned()),
        (disabled, "multi-Region key", " whose replicas are disabled".to_owned()),
        (aliases, "alias", format!(" ({}{more})", names.join(", "))),
    ];
    let present = kinds.iter().filter(|(count, ..)| *count > 0);
    let mut parts: Vec<String> = present.map(|(count, noun, rest)| counted(grouped(*count), noun) + rest).collect();
    if !is_known {
        parts.push("whatever else it alone has, which could not be read".to_owned());
    }
    let age = region.last_known.as_ref().map(|known| crate::text::span(now_ms.saturating_sub(known.at_ms)));
    let age = age.map(|age| format!(" It last answered {age} ago.")).unwrap_or_default();
    let verb = if is_down { "Stopped with" } else { "Unknown in" };
    let sentence = format!("{verb} {name}: {}.{age}", parts.join("; "));
    Outage { region: name.to_owned(), is_down, keys: single + alone + disabled, aliases, is_known, sentence }
}
