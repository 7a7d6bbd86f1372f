//! The principals file: access keys, certificates and the identities that they authenticate.

mod fields;

use super::private_file::read_private_text;
use super::{ConfigError, NodeConfig, Problem};
use fields::{Field, Section};
use kms_core::control::SecretId;
use kms_crypto::SecretAccessKey;
use kms_files::text_file;
use kms_policy::{DocumentKind, NamedPolicy, PolicyDocument};
use kms_types::{AccountId, Partition};
use sha2::{Digest as _, Sha256};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

/// The principals file of a witness.
pub const NO_PRINCIPALS: &str = "# A witness serves no callers. Keep secret keys out of this file.\n";

/// One principal and its credentials.
#[derive(Clone, Debug)]
pub struct Principal {
    /// Access key ID: up to 128 characters of `A-Z a-z 0-9 _ -`.
    pub access_key: String,
    /// The secret with which requests are signed.
    pub secret_key: SecretAccessKey,
    /// ARN of the user or role, for key policies and the audit log.
    pub arn: String,
    /// The cluster's partition. Released versions accepted ARNs of others in a cluster of the default partition.
    pub partition: Partition,
    /// Twelve-digit account number.
    pub account: AccountId,
    /// Whether it has the identity policy `AdministratorAccess`, which allows everything that the account leaves to it.
    pub administrator: bool,
    /// Further identity policies, in the order of the file.
    pub policies: Vec<NamedPolicy>,
    /// The permissions boundary, which limits what the policies allow.
    pub boundary: Option<NamedPolicy>,
    /// Tags, for `aws:PrincipalTag`.
    pub tags: BTreeMap<String, String>,
    /// SPIFFE URI of the client certificate that identifies this principal on gRPC.
    pub certificate: Option<String>,
    /// SHA-256 of all fields, for [`principals_fingerprint`].
    pub(crate) digest: [u8; 32],
}

impl Principal {
    /// Identifies the access key with its secret, whatever the principal may do.
    pub(crate) fn secret_id(&self) -> SecretId {
        let hash =
            Sha256::new().chain_update(&self.access_key).chain_update(":").chain_update(self.secret_key.expose());
        SecretId::of(&hash.finalize().into())
    }

    /// Returns the identity of the principal, with the access key if it signs requests, without one if it has a
    /// certificate.
    pub fn identity(&self, access_key_id: Option<&str>) -> kms_service::Identity {
        let &Self { partition, ref arn, account, administrator, .. } = self;
        let bootstrap = kms_service::Identity::bootstrap(partition, arn, account, administrator, access_key_id);
        let mut policies = bootstrap.policies;
        policies.extend(self.policies.iter().cloned());
        kms_service::Identity { policies, boundary: self.boundary.clone(), tags: self.tags.clone(), ..bootstrap }
    }

    /// Names the parts of the principal's policies that do not do what they seem to do.
    pub fn warnings(&self) -> Vec<String> {
        let mut warnings = Vec::new();
        for policy in self.policies.iter().chain(&self.boundary) {
            let of_policy = policy.document.warnings().iter();
            warnings.extend(of_policy.map(|warning| format!("{}, {}: {warning}", self.arn, policy.name)));
        }
        warnings
    }
}

/// Reads the principals file. `partition` is that of the cluster, or `None` for a file that was checked before.
///
/// # Errors
/// [`ConfigError`] with every mistake; a file that its group or others may read is refused.
pub fn load_principals(path: &Path, partition: Option<Partition>) -> Result<Vec<Principal>, ConfigError> {
    let text = read_private_text(path).map_err(|problem| ConfigError::one(path, problem))?;
    parse_principals(&text, path, partition)
}

/// Like [`load_principals`], for a development cluster. Its access keys and secrets may be short, as for emulators.
///
/// # Errors
/// As [`load_principals`].
pub fn load_development_principals(path: &Path, partition: Option<Partition>) -> Result<Vec<Principal>, ConfigError> {
    let text = read_private_text(path).map_err(|problem| ConfigError::one(path, problem))?;
    parse(&text, path, partition, Shortest::IN_DEVELOPMENT)
}

impl NodeConfig {
    /// Reads the node's principals file. That of a witness should be empty or missing.
    ///
    /// # Errors
    /// As [`load_principals`].
    pub(crate) fn principals(&self) -> Result<Vec<Principal>, ConfigError> {
        let path = &self.principals_file;
        let is_comment = |line: &str| line.trim().is_empty() || line.trim().starts_with('#');
        let is_empty = |text: String| zeroize::Zeroizing::new(text).lines().all(is_comment);
        if self.is_witness() && (path.try_exists().is_ok_and(|it| !it) || text_file::read(path).is_ok_and(is_empty)) {
            return Ok(Vec::new());
        }
        let load = if self.is_development { load_development_principals } else { load_principals };
        load(path, Some(self.partition))
    }
}

/// Returns the fingerprint of a principals file. Its encoding, its comments and the order of its sections do not count.
pub fn principals_fingerprint(principals: &[Principal]) -> String {
    let digests: BTreeSet<_> = principals.iter().map(|principal| principal.digest).collect();
    hex::encode(digests.iter().fold(Sha256::new(), Sha256::chain_update).finalize())
}

/// Parses the text of the principals file at `path`, like [`load_principals`].
///
/// # Errors
/// [`ConfigError`] with every mistake.
pub fn parse_principals(text: &str, path: &Path, partition: Option<Partition>) -> Result<Vec<Principal>, ConfigError> {
    parse(text, path, partition, Shortest::IN_INSTALLATION)
}

fn parse(
    text: &str,
    path: &Path,
    partition: Option<Partition>,
    shortest: Shortest,
) -> Result<Vec<Principal>, ConfigError> {
    let mut problems = Vec::new();
    let sections = fields::read(text, &mut problems);
    if !problems.is_empty() {
        return Err(ConfigError::new(path, problems));
    }
    let mut principals: Vec<Principal> = Vec::with_capacity(sections.len());
    if sections.is_empty() {
        problems.push(Problem::new("principal", "at least one [[principal]] section is needed"));
    }
    for (index, section) in sections.into_iter().enumerate() {
        let key = format!("principal[{index}]");
        let line = section.line;
        let Some(principal) = Checker { partition, shortest, key: &key, problems: &mut problems }.principal(section)
        else {
            continue;
        };
        if principals.iter().any(|other| other.access_key == principal.access_key) {
            problems.push(Problem::new(format!("{key}.access_key"), "is given twice").at(line));
        }
        if principal.certificate.is_some() && principals.iter().any(|o| o.certificate == principal.certificate) {
            problems.push(Problem::new(format!("{key}.certificate"), "is given twice").at(line));
        }
        principals.push(principal);
    }
    if problems.is_empty() { Ok(principals) } else { Err(ConfigError::new(path, problems)) }
}

/// Checks the fields of one section. Continues after a mistake, to report all of them.
struct Checker<'a> {
    partition: Option<Partition>,
    shortest: Shortest,
    key: &'a str,
    problems: &'a mut Vec<Problem>,
}

impl Checker<'_> {
    fn principal(&mut self, section: Section) -> Option<Principal> {
        let (line, digest) = (section.line, section.digest());
        let policies: Vec<Option<NamedPolicy>> = section
            .policies
            .into_iter()
            .enumerate()
            .map(|(index, text)| self.policy(&format!("policies[{index}]"), text))
            .collect();
        let boundary = section.boundary.map(|text| self.policy("boundary", text));
        let tags = self.tags(section.tags);
        let shortest = self.shortest;
        let form = format!("{} to 128 characters of A-Z a-z 0-9 _ -", shortest.access_key);
        let has_form = |value: &str| is_access_key(value) && value.len() >= shortest.access_key;
        let access_key = self.required("access_key", line, section.access_key, has_form, &form);
        // In a cluster of the default partition, principals of every one are accepted: such files exist.
        let partition = self.partition.filter(|partition| *partition != Partition::default());
        let arn = format!("an ARN such as arn:{}:iam::111122223333:user/name", partition.unwrap_or_default());
        let is_arn =
            |value: &str| is_identity_arn(value) && partition.is_none_or(|own| Partition::of_arn(value) == Some(own));
        let arn = self.required("arn", line, section.arn, is_arn, &arn);
        let account = self.required("account", line, section.account, |v| AccountId::parse(v).is_ok(), "12 digits");
        let certificate = section.certificate.map(|uri| {
            let is_uri = |uri: &str| uri.starts_with("spiffe://");
            self.required("certificate", line, Some(uri), is_uri, "a URI that starts with spiffe://")
        });
        let secret_key = match section.secret_key {
            Some(Field { value, .. }) if value.expose().len() >= shortest.secret => Some(value),
            Some(Field { line, .. }) => {
                self.problem("secret_key", line, format!("must have at least {} characters", shortest.secret))
            }
            None => self.problem("secret_key", line, "is missing"),
        };
        Some(Principal {
            digest,
            access_key: access_key?,
            secret_key: secret_key?,
            arn: arn?,
            partition: self.partition.unwrap_or_default(),
            account: AccountId::parse(&account?).ok()?,
            administrator: section.administrator,
            policies: policies.into_iter().collect::<Option<_>>()?,
            boundary: boundary.map_or(Some(None), |checked| checked.map(Some))?,
            tags: tags?,
            certificate: certificate.map_or(Some(None), |checked| checked.map(Some))?,
        })
    }

    fn problem<T>(&mut self, name: &str, line: usize, message: impl Into<String>) -> Option<T> {
        self.problems.push(Problem::new(format!("{}.{name}", self.key), message).at(line));
        None
    }

    /// `line` is that of the section.
    fn required(
        &mut self,
        name: &str,
        line: usize,
        field: Option<Field<String>>,
        is_valid: impl Fn(&str) -> bool,
        expected: &str,
    ) -> Option<String> {
        match field {
            Some(Field { value, .. }) if is_valid(&value) => Some(value),
            Some(Field { line, .. }) => self.problem(name, line, format!("must be {expected}")),
            None => self.problem(name, line, "is missing"),
        }
    }

    /// Compiles a policy. The file may be older than the rules for new documents.
    fn policy(&mut self, name: &str, Field { line, value }: Field<String>) -> Option<NamedPolicy> {
        match PolicyDocument::parse_stored(&value, DocumentKind::Identity) {
            Ok(document) => {
                for warning in document.warnings() {
                    let (principal, warning) = (self.key, warning.to_string());
                    tracing::warn!(
                        principal,
                        policy = name,
                        warning,
                        "a policy of the principals file has a doubtful part"
                    );
                }
                Some(NamedPolicy { name: name.into(), document: Arc::new(document) })
            }
            Err(error) => self.problem(name, line, format!("is not a policy: {error}")),
        }
    }

    fn tags(&mut self, field: Option<Field<BTreeMap<String, String>>>) -> Option<BTreeMap<String, String>> {
        let Some(Field { line, value: tags }) = field else { return Some(BTreeMap::new()) };
        let fits = |text: &str, max: usize| text.chars().count() <= max;
        let is_tag =
            |(key, value): (&String, &String)| !key.is_empty() && fits(key, TAG_KEY_MAX) && fits(value, TAG_VALUE_MAX);
        if tags.len() <= TAGS_MAX && tags.iter().all(is_tag) {
            return Some(tags);
        }
        let expected = format!(
            "must be at most {TAGS_MAX} tags with keys of 1 to {TAG_KEY_MAX} and values of at most {TAG_VALUE_MAX} \
             characters"
        );
        self.problem("tags", line, expected)
    }
}

/// Most tags of a principal, and the longest keys and values (IAM User Guide, "IAM and AWS STS quotas").
const TAGS_MAX: usize = 50;
const TAG_KEY_MAX: usize = 128;
const TAG_VALUE_MAX: usize = 256;

/// The fewest characters of an access key ID and of its secret.
#[derive(Clone, Copy)]
struct Shortest {
    access_key: usize,
    secret: usize,
}

impl Shortest {
    const IN_INSTALLATION: Self = Self { access_key: 3, secret: 8 };
    const IN_DEVELOPMENT: Self = Self { access_key: 1, secret: 1 };
}

/// Returns whether a development cluster accepts this as an access key ID.
#[must_use]
pub fn is_access_key(value: &str) -> bool {
    (1..=128).contains(&value.len()) && value.bytes().all(|c| c.is_ascii_alphanumeric() || matches!(c, b'_' | b'-'))
}

fn is_identity_arn(value: &str) -> bool {
    let parts: Vec<&str> = value.splitn(6, ':').collect();
    let [arn, _partition, service, _region, account, resource] = parts.as_slice() else { return false };
    *arn == "arn" && matches!(*service, "iam" | "sts") && AccountId::parse(account).is_ok() && !resource.is_empty()
}
