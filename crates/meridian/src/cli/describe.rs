//! One key for people: what it is, where it is, its materials, its rotation.

use crate::output;
use kms_client::HolderState;
use kms_client::keys::{Description, Material, Rotation};
use kms_client::text::time;

/// Prints a described key.
pub(super) fn print(described: &Description) {
    let (region, key) = (&described.answered_by, &described.key);
    let mut facts = vec![
        ("Key", key.key_id.clone()),
        ("ARN", described.arn.clone()),
        ("Description", described.description.clone()),
        ("State", format!("{} in {region}", key.key_state)),
        ("Spec", key.key_spec.clone()),
        ("Aliases", output::list(&key.aliases, ", ")),
    ];
    if key.multi_region {
        facts.push(("Primary", format!("{} (epoch {})", key.primary_region, key.epoch)));
    }
    if let Some(rotation) = &described.rotation {
        facts.push(("Rotation", rotation_words(rotation)));
        if !rotation.waits_for.is_empty() {
            facts.push(("In progress", rotation.waits_for.clone()));
        }
    }
    for (name, value) in facts.iter().filter(|(_, value)| !value.is_empty()) {
        output::line(format_args!("{name:<12} {value}"));
    }
    if !described.holders.is_empty() {
        output::line("");
        let rows = described.holders.iter().map(|holder| {
            let role = if holder.primary { "primary" } else { "replica" };
            let staged = match holder.has_staged_material {
                Some(true) => "installed",
                Some(false) => "not yet",
                None => "-",
            };
            // The control log has READY once a Region has reported the key; the Region itself reports its current
            // state.
            let status = match holder.has_current_material {
                Some(false) if holder.status == HolderState::Ready => "NO MATERIAL".to_owned(),
                None if holder.status == HolderState::Ready => "NO ANSWER".to_owned(),
                _ if holder.unopened_materials > 0 => {
                    format!("{}, {} materials do not open", holder.status, holder.unopened_materials)
                }
                _ => holder.status.to_string(),
            };
            let state = holder.key_state.as_deref().unwrap_or("unknown");
            vec![holder.region.clone(), role.to_owned(), status, staged.to_owned(), state.to_owned()]
        });
        output::line(output::table(&["REGION", "ROLE", "STATUS", "STAGED MATERIAL", "KEY STATE"], rows));
    }
    output::line("");
    let rows = described.materials.iter().map(material_row);
    let fit = output::Fit { optional: &["CREATED"], least: &[("WITHOUT", 14)] };
    output::line(fit.table(&["MATERIAL", "STATE", "CREATED", "ACTIVATED", "ROTATION", "WITHOUT"], rows));
}

fn rotation_words(rotation: &Rotation) -> String {
    let schedule = match (rotation.enabled, rotation.next_rotation_ms) {
        (true, Some(next)) => format!("every {} days, next {}", rotation.period_days, time(next)),
        (true, None) => format!("every {} days", rotation.period_days),
        (false, _) => "not scheduled".to_owned(),
    };
    format!("{schedule}; {} on demand", rotation.on_demand_rotations)
}

fn material_row(material: &Material) -> Vec<String> {
    let or_dash = |text: String| if text.is_empty() { "-".to_owned() } else { text };
    vec![
        // The first digits distinguish the materials of one key; JSON has all digits.
        material.material_id.chars().take(16).collect(),
        material.state.clone(),
        time(material.created_at_ms),
        material.activated_at_ms.map_or_else(|| "-".to_owned(), time),
        or_dash(material.rotation_type.clone()),
        or_dash(material.without_regions.join(",")),
    ]
}
