//! Seed files: the keys, users, roles and residency rules with which a development cluster starts.

mod apply;
pub(crate) mod credentials;

use crate::source::{Source, known_region};
use kms_client::{ClientError, ErrorKind};
use kms_policy::{DocumentKind, PolicyDocument};
use kms_types::{AliasName, IamName, KeyId, KeySpec, KeyUsage, RegionName};
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use toml::Spanned;

type Text = Spanned<String>;

/// A seed file that has the right form. [`Seed::check`] examines what its values mean.
#[derive(Clone, Debug)]
pub struct Seed {
    source: Source,
    file: File,
    /// The file in the cluster's directory that records a finished setup, and its contents. Later starts find it, and
    /// keep the user's changes.
    marker: (&'static str, String),
    is_built_in: bool,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    #[serde(default)]
    key: Vec<Spanned<Key>>,
    #[serde(default)]
    user: Vec<Spanned<Entity>>,
    #[serde(default)]
    role: Vec<Spanned<Entity>>,
    #[serde(default)]
    rule: Vec<Spanned<Rule>>,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Key {
    id: Option<Text>,
    aliases: Vec<Text>,
    /// The first one is the primary Region. Absent for all Regions.
    regions: Option<Vec<Text>>,
    multi_region: Option<bool>,
    description: String,
    spec: Option<Text>,
    usage: Option<Text>,
    policy: Option<Text>,
    tags: BTreeMap<String, String>,
}

/// A user or a role.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Entity {
    name: Text,
    /// Only for a role.
    trust: Option<Text>,
    #[serde(default)]
    policies: BTreeMap<String, Text>,
    #[serde(default)]
    tags: BTreeMap<String, String>,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Rule {
    name: String,
    tag: Option<Tag>,
    #[serde(default)]
    keys: Vec<String>,
    allow: Vec<Text>,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Tag {
    key: String,
    value: String,
}

/// Where a key of a seed is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Placement {
    /// Its aliases, and then its ID if that is fixed.
    pub names: Vec<String>,
    /// Its Regions, beginning with the primary Region.
    pub regions: Vec<String>,
}

impl Seed {
    /// Reads a seed file.
    ///
    /// # Errors
    /// Names the line of the first mistake in its form.
    pub fn read(path: &Path) -> Result<Self, ClientError> {
        Self::of(Source::read(path)?)
    }

    /// Returns the seed of a scenario that was given none: `alias/app` in every Region.
    ///
    /// # Errors
    /// Fails only for a defect in its file.
    pub fn of_scenarios() -> Result<Self, ClientError> {
        Self::built_in("the default seed", include_str!("../seeds/scenario.toml"))
    }

    pub(crate) fn built_in(name: &str, text: &str) -> Result<Self, ClientError> {
        Ok(Self { is_built_in: true, ..Self::of(Source { name: name.to_owned(), text: text.to_owned() })? })
    }

    fn of(source: Source) -> Result<Self, ClientError> {
        Ok(Self { file: source.parse()?, marker: ("seed.toml", source.text.clone()), source, is_built_in: false })
    }

    /// Returns a seed that a cluster with this empty file has, even if another version has written it.
    pub(crate) fn once(self, marker: &'static str) -> Self {
        Self { marker: (marker, String::new()), ..self }
    }

    /// Returns whether an earlier start has applied the same seed to the cluster in this directory.
    pub(crate) fn is_applied(&self, directory: &Path) -> bool {
        std::fs::read_to_string(directory.join(self.marker.0)).is_ok_and(|applied| applied == self.marker.1)
    }

    /// Returns whether the seed declares this user.
    #[must_use]
    pub fn has_user(&self, name: &str) -> bool {
        self.file.user.iter().any(|user| user.get_ref().name.get_ref() == name)
    }

    /// Returns the keys in a cluster of these Regions.
    #[must_use]
    pub fn placements(&self, regions: &[RegionName]) -> Vec<Placement> {
        self.file.key.iter().map(|key| key.get_ref().placement(regions)).collect()
    }

    /// Checks the seed for a cluster of these Regions.
    ///
    /// # Errors
    /// Names the line of the first mistake.
    pub fn check(&self, regions: &[RegionName]) -> Result<(), ClientError> {
        // A built-in seed has no mistakes, so the command line has chosen Regions that do not fit it.
        let blame = |error: ClientError| ClientError::new(ErrorKind::InvalidArgument, error.to_string());
        self.check_file(regions).map_err(|error| if self.is_built_in { blame(error) } else { error })
    }

    fn check_file(&self, regions: &[RegionName]) -> Result<(), ClientError> {
        let (source, mut taken) = (&self.source, BTreeSet::new());
        for key in &self.file.key {
            self.check_key(key, regions, &mut taken)?;
        }
        for (kind, entities) in [("user", &self.file.user), ("role", &self.file.role)] {
            let mut names = BTreeSet::new();
            for Entity { name, trust, policies, .. } in entities.iter().map(Spanned::get_ref) {
                source
                    .convert(name, |name| IamName::parse_principal(name).or(Err("this is no name that IAM allows")))?;
                if !names.insert(name.get_ref().to_lowercase()) {
                    return Err(source.mistake(name, format_args!("the {kind} {name} is declared twice")));
                }
                for (name, policy) in policies {
                    IamName::parse(name)
                        .map_err(|_invalid| source.mistake(policy, "this is no name that IAM allows"))?;
                    source.convert(policy, |text| PolicyDocument::parse(text, DocumentKind::Identity))?;
                }
                match trust {
                    Some(trust) if kind == "user" => return Err(source.mistake(trust, "only a role has `trust`")),
                    Some(trust) => {
                        drop(source.convert(trust, |text| PolicyDocument::parse(text, DocumentKind::Trust))?)
                    }
                    None => {}
                }
            }
        }
        for region in self.file.rule.iter().flat_map(|rule| &rule.get_ref().allow) {
            source.convert(region, |name| known_region(regions, name))?;
        }
        Ok(())
    }

    /// `taken` has the IDs, and the aliases with their Regions, of the keys before this one.
    fn check_key(
        &self,
        table: &Spanned<Key>,
        regions: &[RegionName],
        taken: &mut BTreeSet<String>,
    ) -> Result<(), ClientError> {
        let (source, key) = (&self.source, table.get_ref());
        let mut own = BTreeSet::new();
        for region in key.regions.iter().flatten() {
            if !own.insert(source.convert(region, |name| known_region(regions, name))?) {
                return Err(source.mistake(region, format_args!("{region} is named twice")));
            }
        }
        let placement = key.placement(regions);
        let is_multi_region = key.is_multi_region(&placement);
        if placement.names.is_empty() {
            return Err(source.mistake(table, "a key needs `aliases` or an `id`"));
        }
        if placement.regions.is_empty() || placement.regions.len() > 1 && !is_multi_region {
            return Err(source.mistake(table, "`regions` must name one Region, or several for a multi-Region key"));
        }
        if let Some(id) = &key.id {
            let parsed = KeyId::parse(id.get_ref()).ok().filter(|id| id.is_multi_region() == is_multi_region);
            if parsed.is_none() {
                let form = "an ID is a UUID, or for a multi-Region key `mrk-` and 32 hex digits, in lower case";
                return Err(source.mistake(id, form));
            }
            if !taken.insert(id.to_string()) {
                return Err(source.mistake(id, "another key has this ID"));
            }
        }
        for alias in &key.aliases {
            if !AliasName::parse(alias.get_ref()).is_ok_and(|alias| !alias.is_reserved()) {
                return Err(source.mistake(alias, format_args!("`{alias}` is no alias such as alias/orders")));
            }
            if let Some(region) = placement.regions.iter().find(|region| !taken.insert(format!("{region} {alias}"))) {
                return Err(source.mistake(alias, format_args!("{alias} is declared twice for {region}")));
            }
        }
        let spec = key.spec.as_ref().map(|spec| {
            source.convert(spec, |spec| KeySpec::parse(spec).or(Err("this is no key spec such as RSA_2048")))
        });
        let usage = key.usage.as_ref().map(|usage| {
            source.convert(usage, |usage| KeyUsage::parse(usage).or(Err("this is no key usage such as SIGN_VERIFY")))
        });
        let spec = spec.transpose()?.unwrap_or(KeySpec::SymmetricDefault);
        let usage = usage.transpose()?.or((spec == KeySpec::SymmetricDefault).then_some(KeyUsage::EncryptDecrypt));
        if !usage.is_some_and(|usage| spec.usages().contains(&usage)) {
            let usages: Vec<&str> = spec.usages().iter().map(|usage| usage.as_str()).collect();
            return Err(source.mistake(table, format_args!("{spec} needs the `usage` {}", usages.join(" or "))));
        }
        if let Some(policy) = &key.policy {
            source.convert(policy, |text| PolicyDocument::parse(text, DocumentKind::Key))?;
        }
        Ok(())
    }
}

impl Key {
    fn placement(&self, regions: &[RegionName]) -> Placement {
        let all = || regions.iter().map(RegionName::to_string).collect();
        Placement {
            names: self.aliases.iter().chain(&self.id).map(Text::to_string).collect(),
            regions: self.regions.as_ref().map_or_else(all, |own| own.iter().map(Text::to_string).collect()),
        }
    }

    fn is_multi_region(&self, placement: &Placement) -> bool {
        let of_id = self.id.as_ref().map(|id| id.get_ref().starts_with("mrk-"));
        self.multi_region.or(of_id).unwrap_or(placement.regions.len() > 1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn checked(text: &str) -> Result<(), String> {
        let regions = crate::DEFAULT_REGIONS.map(|name| RegionName::parse(name).unwrap());
        Seed::built_in("keys.toml", text).and_then(|seed| seed.check(&regions)).map_err(|error| error.to_string())
    }

    #[test]
    fn the_built_in_seeds_have_no_mistake() {
        checked(include_str!("../seeds/demo.toml")).unwrap();
        checked(include_str!("../seeds/scenario.toml")).unwrap();
    }

    #[test]
    fn a_mistake_is_named_with_its_line() {
        let uuid = "id = '1234abcd-12ab-34cd-56ef-1234567890ab'";
        for (text, expected) in [
            ("[[key]]\nalias = 'alias/a'", "line 2: unknown field `alias`"),
            ("\n[[key]]\ndescription = 'x'", "line 2: a key needs `aliases` or an `id`"),
            ("[[key]]\naliases = ['orders']", "line 2: `orders` is no alias"),
            ("[[key]]\naliases = ['alias/aws/s3']", "line 2: `alias/aws/s3` is no alias"),
            ("[[key]]\naliases = ['alias/a']\n[[key]]\naliases = ['alias/a']", "line 4: alias/a is declared twice"),
            ("[[key]]\naliases = ['alias/a']\nregions = ['mars-1']", "line 3: there is no Region mars-1"),
            ("[[key]]\naliases = ['alias/a']\nregions = []", "line 1: `regions` must name one"),
            ("[[key]]\nid = 'mrk-1'", "line 2: an ID is a UUID"),
            (&format!("[[key]]\n{uuid}"), "line 1: `regions` must name one Region"),
            (&format!("[[key]]\n{uuid}\nmulti_region = true"), "line 2: an ID is a UUID"),
            ("[[key]]\naliases = ['alias/a']\nspec = 'HMAC_256'", "line 1: HMAC_256 needs the `usage` GENERATE_VERIFY"),
            ("[[key]]\naliases = ['alias/a']\npolicy = '{'", "line 3: Policy document is not valid JSON"),
            ("[[user]]\nname = 'a b'", "line 2: this is no name"),
            ("[[role]]\nname = 'a'\n[[role]]\nname = 'A'", "line 4: the role A is declared twice"),
            ("[[user]]\nname = 'a'\ntrust = '{}'", "line 3: only a role"),
        ] {
            let error = checked(text).unwrap_err();
            assert!(error.starts_with(&format!("keys.toml: {expected}")), "{text}: {error}");
        }
    }
}
