//! Parses the profiles of AWS's `config` and `credentials` files.

use kms_files::text_file::{self, TextFault};
use std::collections::BTreeMap;
use std::path::Path;
use zeroize::Zeroizing;

/// The key whose value is kept whole, because its quotes decide where a comment begins.
const COMMAND: &str = "credential_process";

/// The kind of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileKind {
    /// Writes `[profile NAME]`, and has other sections too.
    Config,
    /// Writes `[NAME]`.
    Credentials,
}

/// The keys of one profile. `[services NAME]` has the name `services NAME`, and a nested key is called `kms.endpoint_url`.
#[expect(missing_debug_implementations, reason = "it holds secrets")]
pub struct Profile {
    /// The name in the section's header.
    pub name: String,
    values: BTreeMap<String, Zeroizing<String>>,
}

impl Profile {
    /// Returns the value of a lower-case key, unless the value is empty.
    #[must_use]
    pub fn get(&self, key: &str) -> Option<&str> {
        self.values.get(key).map(|value| value.as_str()).filter(|value| !value.is_empty())
    }

    fn set(&mut self, key: &str, value: &str) {
        let key = key.trim().to_ascii_lowercase();
        let comment = [" #", " ;", "\t#", "\t;"].into_iter().filter_map(|mark| value.find(mark)).min();
        let value = match comment {
            Some(start) if key != COMMAND => value.get(..start).unwrap_or(value),
            Some(_) | None => value,
        };
        self.values.insert(key, Zeroizing::new(value.trim().to_owned()));
    }

    /// Adds a line that is indented below the key `parent`: the rest of a command, or a nested key.
    fn add_below(&mut self, parent: &str, line: &str) {
        if parent.eq_ignore_ascii_case(COMMAND) {
            self.values.entry(COMMAND.to_owned()).or_default().extend(["\n", line]);
        } else if let Some((key, value)) = line.split_once('=') {
            self.set(&format!("{parent}.{key}"), value);
        }
    }
}

/// Reads the profiles of a file. A missing file has none.
///
/// # Errors
/// The reason, with the name of the file.
pub fn read_profiles(file: Option<&Path>, kind: FileKind) -> Result<Vec<Profile>, String> {
    let Some(file) = file else { return Ok(Vec::new()) };
    let text = match text_file::read(file) {
        Ok(text) => Zeroizing::new(text),
        Err(TextFault::Io(error)) if error.kind() == std::io::ErrorKind::NotFound => return Ok(Vec::new()),
        Err(error) => return Err(format!("{}: {error}", file.display())),
    };
    let unreadable = |line| format!("{}: line {line} is neither [SECTION] nor KEY = VALUE", file.display());
    parse(&text, kind).map_err(unreadable)
}

/// Returns the profile with a name, if there is one.
pub fn named<'a>(profiles: &'a [Profile], name: &str) -> impl Iterator<Item = &'a Profile> + use<'a> {
    profiles.iter().find(|profile| profile.name == name).into_iter()
}

/// Returns the profiles in the order of the file.
///
/// # Errors
/// The number of a line that cannot be read. The line itself may hold a secret.
pub fn parse(text: &str, kind: FileKind) -> Result<Vec<Profile>, usize> {
    let mut profiles: Vec<Profile> = Vec::new();
    // The position of the section's profile.
    let mut current: Option<usize> = None;
    // The indentation and the name of the last key that is not nested.
    let mut above: Option<(usize, String)> = None;
    for (number, line) in (1_usize..).zip(text.lines()) {
        let (indented, line) = (line.len() - line.trim_start().len(), line.trim());
        if line.is_empty() || line.starts_with(['#', ';']) {
            continue;
        }

        // A deeper line belongs to the key above it, such as `kms =`.
        if let Some((_, parent)) = above.as_ref().filter(|(indentation, _)| indented > *indentation) {
            if let Some(place) = current {
                profiles[place].add_below(parent, line);
            }
            continue;
        }

        if let Some(rest) = line.strip_prefix('[') {
            let (section, _comment) = rest.split_once(']').ok_or(number)?;
            above = None;
            current = profile_name(section.trim(), kind).map(|name| {
                profiles.iter().position(|known| known.name == name).unwrap_or_else(|| {
                    profiles.push(Profile { name, values: BTreeMap::new() });
                    profiles.len() - 1
                })
            });
            continue;
        }
        let (key, value) = line.split_once(['=', ':']).ok_or(number)?;
        above = Some((indented, key.trim().to_owned()));
        if let Some(place) = current {
            profiles[place].set(key, value);
        }
    }
    Ok(profiles)
}

fn profile_name(section: &str, kind: FileKind) -> Option<String> {
    if kind == FileKind::Credentials || section == "default" {
        return Some(section.to_owned());
    }
    let (word, name) = section.split_once([' ', '\t'])?;
    let name = name.trim().trim_matches(['"', '\'']);
    match word {
        "profile" => Some(name.to_owned()),
        "services" => Some(format!("services {name}")),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn comments_and_other_sections_are_skipped_and_nested_keys_stay_apart() {
        let text = "# note\r\n[default]\r\nregion=a ; near\r\ns3 =\r\n  region = b\r\n[sso-session x]\r\nregion = c\r\n\
                    [profile \"two\"] # note\r\n  Region : d\r\n  secret = e=#f\r\n[default]\r\nempty =\r\n";
        let profiles = parse(text, FileKind::Config).unwrap();
        let regions: Vec<_> = profiles.iter().map(|profile| (profile.name.as_str(), profile.get("region"))).collect();
        assert_eq!(regions, [("default", Some("a")), ("two", Some("d"))]);
        assert_eq!((profiles[1].get("secret"), profiles[0].get("empty")), (Some("e=#f"), None));
        assert_eq!(parse("[two]\nregion = a", FileKind::Credentials).unwrap()[0].name, "two");
        assert_eq!(parse("[a]\n\nsecret", FileKind::Credentials).err(), Some(3));
    }

    #[test]
    fn a_command_keeps_its_further_lines_and_what_looks_like_a_comment() {
        let text = "[a]\r\ncredential_process = sh -c 'a ; b'\r\n  --role=c\r\n  d\r\nregion = e\r\n";
        let profiles = parse(text, FileKind::Credentials).unwrap();
        assert_eq!(profiles[0].get(COMMAND), Some("sh -c 'a ; b'\n--role=c\nd"));
        assert_eq!(profiles[0].get("region"), Some("e"));
    }

    proptest! {
        #[test]
        fn any_text_gives_profiles_or_one_of_its_lines(text in "([\\[\\]=#; \t\n\"aé\u{a0}]|profile ){0,40}") {
            if let Err(line) = parse(&text, FileKind::Config) {
                prop_assert!((1..=text.lines().count()).contains(&line));
            }
        }
    }
}
