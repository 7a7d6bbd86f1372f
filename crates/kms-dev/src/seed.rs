//! Seed files: the account, keys, users, roles and residency rules with which a development cluster starts.

mod apply;
mod check;
pub(crate) mod credentials;
mod keys;
mod local_kms;

use crate::data_dir::DataDir;
use crate::principals::{Principals, User};
use crate::source::Source;
use kms_client::ClientError;
use kms_types::RegionName;
use serde::Deserialize;
use sha2::{Digest as _, Sha256};
use std::collections::BTreeMap;
use std::path::Path;
use toml::Spanned;

type Text = Spanned<String>;

/// A seed file that has the right form. [`Seed::check`] examines what its values mean.
#[derive(Clone)]
pub struct Seed {
    source: Source,
    file: File,
    /// The file in the cluster's directory that records a finished setup, and its contents. Later starts find it, and
    /// keep the user's changes.
    marker: (&'static str, String),
    is_built_in: bool,
}

/// Shows only the name, because a seed can have secrets.
impl std::fmt::Debug for Seed {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Seed({})", self.source.name)
    }
}

#[derive(Clone, Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    account: Option<Text>,
    /// A further access key of the administrator.
    access_key: Option<Text>,
    secret_key: Option<Text>,
    #[serde(default)]
    key: Vec<Spanned<Key>>,
    #[serde(default)]
    user: Vec<Spanned<Entity>>,
    #[serde(default)]
    role: Vec<Spanned<Entity>>,
    #[serde(default)]
    rule: Vec<Spanned<Rule>>,
}

#[derive(Clone, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Key {
    id: Option<Text>,
    aliases: Vec<Text>,
    /// The first one is the primary Region. Absent for all Regions, or for the first one if this is a single-Region key.
    regions: Option<Vec<Text>>,
    multi_region: Option<bool>,
    description: String,
    spec: Option<Text>,
    usage: Option<Text>,
    /// Base64 or PEM.
    material: Option<Text>,
    /// Whether it has the origin `EXTERNAL`, and waits for an import.
    external: bool,
    policy: Option<Text>,
    state: Option<State>,
    grant: Vec<Spanned<Grant>>,
    tags: BTreeMap<String, String>,
    #[serde(rename = "in")]
    by_region: BTreeMap<Text, Regional>,
}

/// What a key has in one Region.
#[derive(Clone, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Regional {
    aliases: Vec<Text>,
    policy: Option<Text>,
    state: Option<State>,
    grant: Vec<Spanned<Grant>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
enum State {
    Enabled,
    Disabled,
    PendingDeletion,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Grant {
    name: Option<String>,
    /// A user or role of the seed, or an ARN.
    grantee: Text,
    retiring_principal: Option<Text>,
    operations: Vec<Text>,
    context_equals: Option<BTreeMap<String, String>>,
    context_subset: Option<BTreeMap<String, String>>,
}

/// A user or a role.
#[derive(Clone, Deserialize)]
#[serde(deny_unknown_fields)]
struct Entity {
    name: Text,
    /// Only for a user.
    access_key: Option<Text>,
    secret_key: Option<Text>,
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
    /// Reads a seed file. One whose name ends in `.yaml` or `.yml` is that of local-kms.
    ///
    /// # Errors
    /// Names the line of the first mistake in its form.
    pub fn read(path: &Path) -> Result<Self, ClientError> {
        let source = Source::read(path)?;
        let is_yaml =
            path.extension().is_some_and(|it| it.eq_ignore_ascii_case("yaml") || it.eq_ignore_ascii_case("yml"));
        let file = if is_yaml { local_kms::parse(&source)? } else { source.parse()? };
        Ok(Self::of(source, file))
    }

    /// Returns the seed of a scenario that was given none: `alias/app` in every Region.
    ///
    /// # Errors
    /// Fails only for a defect in its file.
    pub fn of_scenarios() -> Result<Self, ClientError> {
        Self::built_in("the default seed", include_str!("../seeds/scenario.toml"))
    }

    pub(crate) fn built_in(name: &str, text: &str) -> Result<Self, ClientError> {
        let source = Source { name: name.to_owned(), text: text.to_owned() };
        let file = source.parse()?;
        Ok(Self { is_built_in: true, ..Self::of(source, file) })
    }

    fn of(source: Source, file: File) -> Self {
        // A digest, because the text can have key material.
        let marker = ("seed.toml", format!("# SHA-256 {}\n", hex::encode(Sha256::digest(&source.text))));
        Self { file, marker, source, is_built_in: false }
    }

    /// Returns a seed that a cluster with this empty file has, even if another version has written it.
    pub(crate) fn once(self, marker: &'static str) -> Self {
        Self { marker: (marker, String::new()), ..self }
    }

    /// Returns whether an earlier start has applied the same seed to the cluster in this directory.
    pub(crate) fn is_applied(&self, directory: &Path) -> bool {
        // Earlier versions have kept the text itself.
        let applied = std::fs::read_to_string(directory.join(self.marker.0));
        applied.is_ok_and(|applied| applied == self.marker.1 || applied == self.source.text)
    }

    /// Forgets which seed the cluster has. If this one fails halfway, the former one is then applied again too.
    pub(crate) fn begin(&self, directory: &Path) -> std::io::Result<()> {
        crate::data_dir::remove_if_present(&directory.join(self.marker.0))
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

    /// Returns the text of the file.
    pub(crate) fn text(&self) -> &str {
        &self.source.text
    }

    /// Writes the account and the access keys that the seed fixes into the cluster's principals file, before a node starts.
    ///
    /// # Errors
    /// Fails if the cluster has the user's own principals file instead.
    pub(crate) fn fix_principals(&self, data: &DataDir, has_own_file: bool) -> anyhow::Result<()> {
        let File { account, access_key, secret_key, user: declared, .. } = &self.file;
        let mut users = Vec::new();
        for user in declared.iter().map(Spanned::get_ref) {
            let Some(access_key) = pair(&user.access_key, &user.secret_key) else { continue };
            let policies = user.policies.values().map(Text::to_string).collect();
            users.push(User { name: user.name.to_string(), access_key, policies, tags: user.tags.clone() });
        }

        let account = account.as_ref().map(Text::to_string);
        let fixed = Principals { account, administrator: pair(access_key, secret_key), users };
        if fixed.account.is_none() && fixed.administrator.is_none() && fixed.users.is_empty() {
            return Ok(());
        }
        if has_own_file {
            return Err(self.source.wrong("`account` and `access_key` cannot be combined with --principals").into());
        }
        data.write_principals(&fixed)
    }
}

/// Returns an access key with its secret, if both are there.
fn pair(access_key: &Option<Text>, secret_key: &Option<Text>) -> Option<[String; 2]> {
    Some([access_key.as_ref()?.to_string(), secret_key.as_ref()?.to_string()])
}

impl Key {
    fn placement(&self, regions: &[RegionName]) -> Placement {
        let most = if self.declared_multi_region() == Some(false) { 1 } else { regions.len() };
        let usual = || regions.iter().take(most).map(RegionName::to_string).collect();
        Placement {
            names: self.aliases.iter().chain(&self.id).map(Text::to_string).collect(),
            regions: self.regions.as_ref().map_or_else(usual, |own| own.iter().map(Text::to_string).collect()),
        }
    }

    fn declared_multi_region(&self) -> Option<bool> {
        self.multi_region.or(self.id.as_ref().map(|id| id.get_ref().starts_with("mrk-")))
    }

    fn is_multi_region(&self, placement: &Placement) -> bool {
        self.declared_multi_region().unwrap_or(placement.regions.len() > 1)
    }

    /// Returns what the key has in one Region. The Region's own policy and state replace the key's; its aliases and grants
    /// are added.
    fn in_region(&self, region: &str) -> Regional {
        let own = self.by_region.iter().find(|(name, _)| name.get_ref() == region);
        let own = own.map(|(_, own)| own.clone()).unwrap_or_default();
        Regional {
            aliases: [self.aliases.clone(), own.aliases].concat(),
            policy: own.policy.or_else(|| self.policy.clone()),
            state: own.state.or(self.state),
            grant: [self.grant.clone(), own.grant].concat(),
        }
    }
}
