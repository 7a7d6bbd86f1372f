//! Compares the table of all rows, `crates/kms-store/ROWS.md`, with the keys that the source declares.

use super::{root, sources};

/// Returns the key that a line declares, as the table writes it.
fn declared(line: &str) -> Option<&str> {
    if let Some((_, name)) = line.split_once("format!(\"").filter(|_| line.contains("\").into_bytes()")) {
        return name.split('{').next().filter(|prefix| prefix.ends_with('/'));
    }
    let constant = line.split_once("const ")?.1;
    let (name, value) = constant.split_once(": &[u8] = ").or_else(|| constant.split_once(": u8 = "))?;
    let value = value.trim_end_matches([';', ']', '"', '\'']);
    let text = value.strip_prefix("b\"").or_else(|| value.strip_prefix("b'"));
    // The first key of the control state is a bound, and not a row.
    text.or(Some(value.trim_start_matches("&[")).filter(|it| it.starts_with("0x") && name != "FIRST_STATE_KEY"))
}

/// Returns the keyspace of a key that a file declares, or `None` if the file declares no rows.
fn keyspace(path: &str, text: &str, key: &str) -> Option<&'static str> {
    let is_byte = key.starts_with("0x");
    let (_, path) = path.rsplit_once("crates/")?;
    match path.split_once("/src/")? {
        ("kms-proto", file) if is_byte && file.starts_with("control_codec") => Some("control"),
        ("kms-proto", file) if is_byte && file.starts_with("regional_codec") => Some("regional"),
        _ if !text.contains("Keyspace::") => None,
        ("kms-control", "snapshot.rs") => Some("snapshot"),
        ("kms-control", _) if is_byte => Some("control"),
        (_, _) => Some(if is_byte { "regional" } else { "node" }),
    }
}

#[test]
fn the_table_of_rows_has_every_key_once() {
    let mut found = Vec::new();
    for (path, text) in sources() {
        let shipped = text.split("#[cfg(test)]\nmod tests {").next().unwrap();
        let row = |key| Some(format!("| {} | `{key}` |", keyspace(path.to_str()?, shipped, key)?));
        found.extend(shipped.lines().filter_map(declared).filter_map(row));
    }
    found.sort();
    let shared: Vec<_> = found.windows(2).filter(|pair| pair[0] == pair[1]).collect();
    assert!(shared.is_empty(), "two rows have the same key: {shared:?}");
    let table = std::fs::read_to_string(root().join("crates/kms-store/ROWS.md")).unwrap();
    let listed: Vec<&str> = table.lines().filter(|line| line.starts_with("| ")).skip(2).collect();
    let missing: Vec<_> = found.iter().filter(|row| !listed.iter().any(|line| line.starts_with(*row))).collect();
    let gone: Vec<_> = listed.iter().filter(|line| !found.iter().any(|row| line.starts_with(row))).collect();
    assert!(missing.is_empty() && gone.is_empty(), "ROWS.md lacks {missing:?}, and no source declares {gone:?}");
}
