//! Compares `docs/configuration.md` with what the node accepts.

use super::tests::template;
use super::*;
use std::collections::BTreeSet;
use std::path::Path;
use toml::{Table, Value};

/// A row of the page's tables.
struct Row {
    /// Table in the file, empty for none, and key.
    key: (&'static str, &'static str),
    default: &'static str,
    bounds: &'static str,
}

fn rows() -> Vec<Row> {
    let page = include_str!("../../../../docs/configuration.md");
    // tests/acceptance/principals_file.py checks the rest of the page.
    let (node_toml, _) = page.split_once("\n## principals.toml\n").expect("the page has a section on principals.toml");
    let rows = node_toml.lines().filter_map(|line| {
        let cells: Vec<&str> = line.strip_prefix("| `")?.split(" | ").collect();
        let [key, default, bounds, _meaning] = cells.as_slice() else { panic!("not four cells: {line}") };
        let key = key.trim_end_matches('`');
        Some(Row { key: key.split_once('.').unwrap_or(("", key)), default: default.trim_matches('`'), bounds })
    });
    rows.collect()
}

/// Returns the keys that a table accepts, taken from the error for an unknown key; `None` if the table does not exist.
fn accepted(header: &str) -> Option<BTreeSet<String>> {
    let refusal = toml::from_str::<node_toml::RawConfig>(&format!("{header}\nunknown-key = 1")).unwrap_err();
    let (_, expected) = refusal.message().split_once("unknown field `unknown-key`, expected ")?;
    Some(expected.split('`').skip(1).step_by(2).map(str::to_owned).collect())
}

fn parse(table: &Table) -> Result<NodeConfig, Vec<Problem>> {
    NodeConfig::parse(&toml::to_string(table).unwrap(), Path::new("/etc/meridian"))
}

/// Returns a complete configuration in which one key has this value, or is missing.
fn with((section, key): (&str, &str), value: Option<Value>) -> Table {
    let mut whole: Table = toml::from_str(&template(None, "127.0.0.1:8711", None)).unwrap();
    let table = match section {
        "" => &mut whole,
        // Every section of the template has the same keys.
        "peer" => whole["peer"][0].as_table_mut().unwrap(),
        _ => whole.entry(section).or_insert_with(|| Value::Table(Table::new())).as_table_mut().unwrap(),
    };
    match value {
        Some(value) => drop(table.insert(key.to_owned(), value)),
        None => drop(table.remove(key)),
    }
    whole
}

fn number(text: &str) -> Option<i64> {
    text.replace(',', "").parse().ok()
}

#[test]
fn the_page_has_every_key_and_no_other() {
    let mut keys = BTreeSet::new();
    for key in accepted("").unwrap() {
        let tables = [format!("[{key}]"), format!("[[{key}]]")];
        match tables.iter().find_map(|header| accepted(header)) {
            Some(inner) => keys.extend(inner.iter().map(|inner| format!("{key}.{inner}"))),
            None => drop(keys.insert(key)),
        }
    }
    assert!(keys.len() > 50, "{keys:?}");
    let page =
        rows().iter().map(|row| format!("{}.{}", row.key.0, row.key.1).trim_start_matches('.').to_owned()).collect();
    assert_eq!(keys, page);
}

#[test]
fn a_variable_sets_every_key_on_the_page() {
    let samples = ["7", "true", "text", "['text']", "[{ url = 'text' }]", "{ text = 7 }"];
    for Row { key: (section, key), .. } in rows().into_iter().filter(|row| row.key.0 != "peer") {
        let path = if section.is_empty() { vec![key] } else { vec![section, key] };
        let name = format!("MERIDIAN__{}", path.join("__").to_uppercase());
        let is_set = |sample: &&str| {
            let mut table = Table::new();
            let problems = Variables::of(&[(&name, sample)]).apply(&mut table);
            problems.is_empty() && path.iter().try_fold(&Value::Table(table), |value, name| value.get(*name)).is_some()
        };
        assert!(samples.iter().any(is_set), "{name}");
    }
}

#[test]
fn a_value_out_of_the_bounds_on_the_page_is_refused_with_them() {
    let mut checked = 0;
    for Row { key, bounds, .. } in rows() {
        let Some((least, most)) = bounds.split_once(" to ").and_then(|(a, b)| Some((number(a)?, number(b)?))) else {
            continue;
        };
        for (value, is_refused) in [(most + 1, true), (most, false), (least - 1, true), (least, false)] {
            if value < 0 {
                continue;
            }
            let problems = parse(&with(key, Some(Value::Integer(value)))).err().unwrap_or_default();
            let message = format!("is {value}, must be {least} to {most}");
            assert_eq!(problems.iter().any(|problem| problem.message == message), is_refused, "{key:?} = {value}");
        }
        checked += 1;
    }
    assert!(checked > 20, "{checked}");
}

#[test]
fn a_key_that_is_left_out_has_the_default_on_the_page() {
    let mut checked = 0;
    for Row { key, default, .. } in rows() {
        let absent = parse(&with(key, None));
        if default == "required" {
            assert!(absent.is_err(), "{key:?}");
            continue;
        }
        if default == "none" {
            continue;
        }
        let value = match (number(default), default.parse::<f64>(), default.parse::<bool>()) {
            (Some(number), ..) => Value::Integer(number),
            (_, Ok(ratio), _) => Value::Float(ratio),
            (.., Ok(flag)) => Value::Boolean(flag),
            _ => Value::String(default.to_owned()),
        };
        let given = parse(&with(key, Some(value))).unwrap();
        assert_eq!(format!("{:?}", absent.unwrap()), format!("{given:?}"), "{key:?} = {default}");
        checked += 1;
    }
    assert!(checked > 25, "{checked}");
}

#[test]
fn every_key_is_carried_to_a_new_node_or_declared_local() {
    // A section is listed as a whole only if none of its keys can name an address or a file of the machine.
    let carried = "day_length unknown_principals api.forward api.proxy_protocol_from attestation.roots sts.oidc_issuers \
                   audit.checkpoint_interval audit.compress_closed_days audit.archive_to audit.expire audit.keep_bytes \
                   audit.keep_days audit.mirror_required backup.required backup.directory backup.full_interval \
                   backup.recipient backup.recipients backup.self_restore raft.heartbeat_ms raft.election_timeout_min_ms \
                   raft.election_timeout_max_ms raft.snapshot_log_entries telemetry.otlp_endpoint telemetry.sample_ratio \
                   identity limits log metrics quotas region_kek";
    let carried: Vec<&str> = carried.split_whitespace().collect();
    for Row { key, .. } in rows() {
        let name = format!("{}.{}", key.0, key.1).trim_start_matches('.').to_owned();
        let settings = Settings::of(&format!("{name} = 1").parse().unwrap(), Path::new("."));
        let declared = [&carried[..], &settings::LOCAL, &settings::IDENTITY].map(|it| settings::is_among(&name, it));
        assert!(declared.contains(&true), "add {name} to LOCAL in settings.rs, or to the carried keys of this test");
        let is_exported = settings.export().unwrap().iter().any(|it| it.key == name);
        assert_eq!([is_exported, settings.local().any(|it| it.key == name)], declared[..2], "{name}");
    }
}
