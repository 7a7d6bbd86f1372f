//! Parses the profiles of AWS's `config` and `credentials` files.

use std::collections::BTreeMap;
use zeroize::Zeroizing;

/// The kind of a file. A `config` file writes `[profile NAME]`, and has other sections too.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FileKind {
    Config,
    Credentials,
}

/// The keys of one profile.
pub(crate) struct Profile {
    pub(crate) name: String,
    values: BTreeMap<String, Zeroizing<String>>,
}

impl Profile {
    pub(crate) fn get(&self, key: &str) -> Option<&str> {
        self.values.get(key).map(|value| value.as_str()).filter(|value| !value.is_empty())
    }
}

/// Returns the profiles in the order of the file, or the number of a line that cannot be read. The line itself may hold
/// a secret.
pub(crate) fn parse(text: &str, kind: FileKind) -> Result<Vec<Profile>, usize> {
    let mut profiles: Vec<Profile> = Vec::new();
    // The position of the section's profile, and the indentation of its last key.
    let (mut current, mut indentation) = (None, None);
    for (number, line) in (1_usize..).zip(text.lines()) {
        let (indented, line) = (line.len() - line.trim_start().len(), line.trim());
        // A deeper line belongs to the key above it, such as `s3 =`.
        if line.is_empty() || line.starts_with(['#', ';']) || indentation.is_some_and(|above| indented > above) {
            continue;
        }
        if let Some(rest) = line.strip_prefix('[') {
            let (section, _comment) = rest.split_once(']').ok_or(number)?;
            indentation = None;
            current = profile_name(section.trim(), kind).map(|name| {
                profiles.iter().position(|known| known.name == name).unwrap_or_else(|| {
                    profiles.push(Profile { name: name.to_owned(), values: BTreeMap::new() });
                    profiles.len() - 1
                })
            });
            continue;
        }
        let (key, value) = line.split_once(['=', ':']).ok_or(number)?;
        indentation = Some(indented);
        if let Some(profile) = current.and_then(|place| profiles.get_mut(place)) {
            let comment = [" #", " ;", "\t#", "\t;"].into_iter().filter_map(|mark| value.find(mark)).min();
            let value = comment.and_then(|start| value.get(..start)).unwrap_or(value);
            profile.values.insert(key.trim().to_ascii_lowercase(), Zeroizing::new(value.trim().to_owned()));
        }
    }
    Ok(profiles)
}

fn profile_name(section: &str, kind: FileKind) -> Option<&str> {
    if kind == FileKind::Credentials || section == "default" {
        return Some(section);
    }
    let (word, name) = section.split_once([' ', '\t'])?;
    (word == "profile").then(|| name.trim().trim_matches('"'))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn comments_nested_keys_and_other_sections_are_skipped() {
        let text = "# note\r\n[default]\r\nregion=a ; near\r\ns3 =\r\n  region = b\r\n[services x]\r\nregion = c\r\n\
                    [profile \"two\"] # note\r\n  Region : d\r\n  secret = e=#f\r\n[default]\r\nempty =\r\n";
        let profiles = parse(text, FileKind::Config).unwrap();
        let regions: Vec<_> = profiles.iter().map(|profile| (profile.name.as_str(), profile.get("region"))).collect();
        assert_eq!(regions, [("default", Some("a")), ("two", Some("d"))]);
        assert_eq!((profiles[1].get("secret"), profiles[0].get("empty")), (Some("e=#f"), None));
        assert_eq!(parse("[two]\nregion = a", FileKind::Credentials).unwrap()[0].name, "two");
        assert_eq!(parse("[a]\n\nsecret", FileKind::Credentials).err(), Some(3));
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
