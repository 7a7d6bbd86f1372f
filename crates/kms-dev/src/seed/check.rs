//! Finds the mistakes in a seed before a process starts.

use super::{Entity, File, Grant, Key, Placement, Seed, Text};
use crate::principals::ACCESS_KEY;
use crate::source::known_region;
use kms_client::{ClientError, ErrorKind};
use kms_crypto::KeyMaterial;
use kms_node::config::is_access_key;
use kms_policy::{DocumentKind, PolicyDocument};
use kms_service::Service;
use kms_types::{AccountId, AliasName, GrantOperation, IamName, KeyId, KeySpec, KeyUsage, RegionName};
use std::collections::BTreeSet;
use toml::Spanned;

type Checked<T = ()> = Result<T, ClientError>;

impl Seed {
    /// Checks the seed for a cluster of these Regions.
    ///
    /// # Errors
    /// Names the line of the first mistake.
    pub fn check(&self, regions: &[RegionName]) -> Checked {
        // A built-in seed has no mistakes, so the command line has chosen Regions that do not fit it.
        let blame = |error: ClientError| ClientError::new(ErrorKind::InvalidArgument, error.to_string());
        self.check_file(regions).map_err(|error| if self.is_built_in { blame(error) } else { error })
    }

    fn check_file(&self, regions: &[RegionName]) -> Checked {
        let mut taken = BTreeSet::new();
        for key in &self.file.key {
            let placement = self.check_placement(key, regions, &mut taken)?;
            self.check_kind(key)?;
            self.check_in_regions(key.get_ref(), &placement, &mut taken)?;
        }
        self.check_entities("user", &self.file.user)?;
        self.check_entities("role", &self.file.role)?;
        self.check_credentials()?;
        for region in self.file.rule.iter().flat_map(|rule| &rule.get_ref().allow) {
            self.source.convert(region, |name| known_region(regions, name))?;
        }
        Ok(())
    }

    fn check_entities(&self, kind: &str, entities: &[Spanned<Entity>]) -> Checked {
        let (source, mut names) = (&self.source, BTreeSet::new());
        for Entity { name, trust, policies, access_key, secret_key, .. } in entities.iter().map(Spanned::get_ref) {
            source.convert(name, |name| IamName::parse_principal(name).or(Err("this is no name that IAM allows")))?;
            if !names.insert(name.get_ref().to_lowercase()) {
                return Err(source.mistake(name, format_args!("the {kind} {name} is declared twice")));
            }
            for (name, policy) in policies {
                IamName::parse(name).map_err(|_invalid| source.mistake(policy, "this is no name that IAM allows"))?;
                source.convert(policy, |text| PolicyDocument::parse(text, DocumentKind::Identity))?;
            }

            if let Some(misplaced) = access_key.as_ref().or(secret_key.as_ref()).filter(|_| kind == "role") {
                return Err(source.mistake(misplaced, "only a user has an access key"));
            }
            match trust {
                Some(trust) if kind == "user" => return Err(source.mistake(trust, "only a role has `trust`")),
                Some(trust) => drop(source.convert(trust, |text| PolicyDocument::parse(text, DocumentKind::Trust))?),
                None => {}
            }
        }
        Ok(())
    }

    fn check_credentials(&self) -> Checked {
        let (source, File { account, access_key, secret_key, user: users, .. }) = (&self.source, &self.file);
        if let Some(account) = account {
            source.convert(account, |account| AccountId::parse(account).or(Err("an account has 12 digits")))?;
        }

        let of_users = users.iter().map(Spanned::get_ref).map(|user| (&user.access_key, &user.secret_key));
        let mut taken = BTreeSet::from([ACCESS_KEY]);
        for pair in of_users.chain([(access_key, secret_key)]) {
            let (id, secret) = match pair {
                (None, None) => continue,
                (Some(id), Some(secret)) => (id, secret),
                (Some(alone), None) | (None, Some(alone)) => {
                    return Err(source.mistake(alone, "`access_key` and `secret_key` belong together"));
                }
            };
            if !is_access_key(id.get_ref()) {
                return Err(source.mistake(id, "an access key has 1 to 128 characters of A-Z a-z 0-9 _ -"));
            }
            if !taken.insert(id.get_ref()) {
                return Err(source.mistake(id, "another principal has this access key"));
            }
            if secret.get_ref().is_empty() || !secret.get_ref().chars().all(|c| c.is_ascii_graphic()) {
                return Err(source.mistake(secret, "a secret key has visible ASCII characters only, and at least one"));
            }
        }
        Ok(())
    }

    /// Checks a key's ID and Regions. `taken` has the IDs, and the aliases with their Regions, of the keys before this one.
    fn check_placement(
        &self,
        table: &Spanned<Key>,
        regions: &[RegionName],
        taken: &mut BTreeSet<String>,
    ) -> Checked<Placement> {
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
            let text = "`regions` must name one Region, or several for a multi-Region key, whose ID begins with mrk-";
            return Err(source.mistake(table, text));
        }

        if let Some(id) = &key.id {
            if !KeyId::parse(id.get_ref()).is_ok_and(|id| id.is_multi_region() == is_multi_region) {
                return Err(source.mistake(id, format_args!("an ID is {}", Service::CHOSEN_ID_FORM)));
            }
            if !taken.insert(id.to_string()) {
                return Err(source.mistake(id, "another key has this ID"));
            }
        }
        Ok(placement)
    }

    /// Checks a key's spec, usage and material.
    fn check_kind(&self, table: &Spanned<Key>) -> Checked {
        let (source, key) = (&self.source, table.get_ref());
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

        let Some(text) = &key.material else { return Ok(()) };
        if key.external {
            return Err(source.mistake(text, "an `external` key gets its material from an import"));
        }
        if spec == KeySpec::SymmetricDefault && key.id.is_none() {
            return Err(source.mistake(text, "a ciphertext names its key, so fixed `material` needs a fixed `id`"));
        }
        let material = KeyMaterial::from_text(spec, text.get_ref());
        material.map(drop).map_err(|error| source.mistake(text, format_args!("`material` {error}")))
    }

    /// Checks what a key has in each of its Regions.
    fn check_in_regions(&self, key: &Key, placement: &Placement, taken: &mut BTreeSet<String>) -> Checked {
        let source = &self.source;
        if let Some(other) = key.by_region.keys().find(|region| !placement.regions.contains(region.get_ref())) {
            let regions = placement.regions.join(", ");
            return Err(source.mistake(other, format_args!("the key is not in {other}, but in {regions}")));
        }

        for region in &placement.regions {
            let here = key.in_region(region);
            for alias in &here.aliases {
                if !AliasName::parse(alias.get_ref()).is_ok_and(|alias| !alias.is_reserved()) {
                    return Err(source.mistake(alias, format_args!("`{alias}` is no alias such as alias/orders")));
                }
                if !taken.insert(format!("{region} {alias}")) {
                    return Err(source.mistake(alias, format_args!("{alias} is declared twice for {region}")));
                }
            }
            if let Some(policy) = &here.policy {
                source.convert(policy, |text| PolicyDocument::parse(text, DocumentKind::Key))?;
            }
            here.grant.iter().try_for_each(|grant| self.check_grant(grant))?;
        }
        Ok(())
    }

    fn check_grant(&self, table: &Spanned<Grant>) -> Checked {
        let (source, grant) = (&self.source, table.get_ref());
        for principal in grant.retiring_principal.iter().chain([&grant.grantee]) {
            if !principal.get_ref().starts_with("arn:") && self.kind_of(principal).is_none() {
                let text = format!("`{principal}` is no ARN, and does not name exactly one user or role of this file");
                return Err(source.mistake(principal, text));
            }
        }

        if grant.operations.is_empty() {
            return Err(source.mistake(table, "a grant needs `operations`"));
        }
        for operation in &grant.operations {
            source.convert(operation, |name| {
                GrantOperation::parse(name).or(Err("a grant cannot allow this operation"))
            })?;
        }
        if grant.context_equals.is_some() && grant.context_subset.is_some() {
            return Err(source.mistake(table, "a grant has either `context_equals` or `context_subset`"));
        }
        Ok(())
    }

    /// Returns `user` or `role` for a name that exactly one entity of the seed has.
    pub(super) fn kind_of(&self, name: &Text) -> Option<&'static str> {
        let has = |entities: &[Spanned<Entity>]| entities.iter().any(|entity| entity.get_ref().name == *name);
        match (has(&self.file.user), has(&self.file.role)) {
            (true, false) => Some("user"),
            (false, true) => Some("role"),
            (true, true) | (false, false) => None,
        }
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
        checked(include_str!("../../seeds/demo.toml")).unwrap();
        checked(include_str!("../../seeds/scenario.toml")).unwrap();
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
            (
                &format!("[[key]]\n{uuid}\nregions = ['us-east-1', 'eu-west-1']"),
                "line 1: `regions` must name one Region",
            ),
            (&format!("[[key]]\n{uuid}\nmaterial = '%'"), "line 3: `material` must be Base64"),
            (&format!("[[key]]\n{uuid}\n[key.in.eu-west-1]"), "line 3: the key is not in eu-west-1"),
            (&format!("[[key]]\n{uuid}\nstate = 'Off'"), "line 3: unknown variant `Off`"),
            (&format!("[[key]]\n{uuid}\n[[key.grant]]\ngrantee = 'a'\noperations = []"), "line 4: `a` is no ARN"),
            ("[[key]]\naliases = ['alias/a']\nmaterial = 'AAAA'", "line 3: a ciphertext names its key"),
            ("account = '1'", "line 1: an account has 12 digits"),
            ("access_key = 'test'", "line 1: `access_key` and `secret_key` belong together"),
            ("access_key = 'meridian'\nsecret_key = 'x'", "line 1: another principal has this access key"),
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
