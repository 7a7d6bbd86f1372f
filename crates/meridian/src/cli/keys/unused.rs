//! `meridian keys list --unused-for`: the keys that no Region has used for a period.

use super::lines::require_all;
use crate::output::{self, Fit, Format};
use kms_client::keys::KEYS_MAX;
use kms_client::keys::unused::{UnusedKey, UnusedKeys};
use kms_client::text::{self, counted};

pub(super) fn print(list: &UnusedKeys, format: Format) -> anyhow::Result<()> {
    if format == Format::Json {
        output::streamed_json(list)?;
    } else {
        let fit = Fit { optional: &["REGIONS"], least: &[("ALIASES", 20)] };
        output::line(fit.table(&["KEY ID", "STATE", "LAST USE", "REGIONS", "ALIASES"], list.keys.iter().map(row)));
        output::note(counted(list.keys.len(), "unused key"));
        if list.keys.iter().any(|unused| !matches!(unused.key.key_spec.split('_').next(), Some("SYMMETRIC" | "HMAC"))) {
            output::note("Some are asymmetric. No Region sees the use of a public key that a program has fetched.");
        }
    }

    if list.is_truncated {
        output::note(format_args!("meridian: more than {KEYS_MAX} keys are unused; these are the first ones"));
    }
    if list.unknown > 0 {
        let keys = counted(list.unknown, "key");
        output::note(format_args!(
            "Left out: {keys} of a Region that is silent, or whose records begin within the period."
        ));
    }
    require_all(&list.silent_regions)
}

fn row(UnusedKey { key, regions, last_used_at_ms }: &UnusedKey) -> Vec<String> {
    let last_use = last_used_at_ms.map_or_else(|| "none recorded".to_owned(), text::time);
    let regions = output::list(&Vec::from_iter(regions.iter().cloned()), ",");
    let aliases = if key.aliases.is_empty() { "-".to_owned() } else { output::list(&key.aliases, ",") };
    vec![key.key_id.clone(), key.key_state.clone(), last_use, regions, aliases]
}
