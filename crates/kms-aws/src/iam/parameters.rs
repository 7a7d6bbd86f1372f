//! The parameters of requests to IAM, with the constraints of the API model.

use super::IamFault;
use super::operation::{Subject, Write};
use crate::sts::{Form, StsFault, is_tag_character};
use kms_service::{Caller, Change, EntityKind, EntityName, IamTarget, IdentityError, IdentityKind, NewEntity};
use kms_types::{AccessKeyId, IamName, IamPath, limits};
use std::collections::BTreeMap;

type Parsed<T> = Result<T, IamFault>;

/// A constraint as the end of the sentence "Member must …", and the function that reads a value that meets it.
pub(super) struct Rule<T>(pub(super) &'static str, pub(super) fn(&str) -> Option<T>);

const PRINCIPAL_NAME: Rule<IamName> =
    Rule(r"have 1 to 64 characters of [\w+=,.@-]", |text| IamName::parse_principal(text).ok());
pub(super) const POLICY_NAME: Rule<IamName> =
    Rule(r"have 1 to 128 characters of [\w+=,.@-]", |text| IamName::parse(text).ok());
const PATH: Rule<IamPath> =
    Rule("begin and end with / and have at most 512 printable ASCII characters", |text| IamPath::parse(text).ok());
pub(super) const PATH_PREFIX: Rule<String> = Rule("begin with / and have at most 512 characters", |text| {
    (text.starts_with('/') && text.len() <= 512).then(|| text.to_owned())
});
const POLICY_ARN: Rule<String> = Rule("be the ARN of a managed policy", |text| {
    let has_form = text.starts_with("arn:") && text.contains(":policy/") && text.bytes().all(|c| c.is_ascii_graphic());
    (has_form && (20..=2_048).contains(&text.len())).then(|| text.to_owned())
});
const DOCUMENT: Rule<String> =
    Rule("have 1 to 131072 characters", |text| (1..=131_072).contains(&text.chars().count()).then(|| text.to_owned()));
const DESCRIPTION: Rule<String> = Rule("have at most 1000 characters, and no control characters", |text| {
    let is_legal = |c: char| !c.is_control() || matches!(c, '\t' | '\n' | '\r');
    (text.chars().count() <= 1_000 && text.chars().all(is_legal)).then(|| text.to_owned())
});
const SESSION_SECONDS: Rule<u32> = Rule("have a value from 3600 to 43200", |text| {
    text.parse().ok().filter(|it| limits::ROLE_SESSION_SECONDS.contains(it))
});
const ACCESS_KEY_ID: Rule<AccessKeyId> =
    Rule("have 16 to 128 capital letters and digits", |text| AccessKeyId::parse(text).ok());
const STATUS: Rule<bool> =
    Rule("be Active or Inactive", |text| matches!(text, "Active" | "Inactive").then_some(text == "Active"));
pub(super) const BOOLEAN: Rule<bool> = Rule("be true or false", |text| text.parse().ok());
pub(super) const VERSION_ID: Rule<u32> = Rule("be v and a number", |text| {
    text.strip_prefix('v').filter(|digits| !digits.starts_with(['0', '+']))?.parse().ok()
});
const TAG_KEY: Rule<String> = Rule(r"have keys of 1 to 128 characters of [\p{L}\p{Z}\p{N}_.:/=+\-@]", |text| {
    tag_text(text, 128).filter(|it| !it.is_empty())
});
const TAG_VALUE: Rule<String> =
    Rule(r"have values of at most 256 characters of [\p{L}\p{Z}\p{N}_.:/=+\-@]", |text| tag_text(text, 256));

fn tag_text(text: &str, longest: usize) -> Option<String> {
    (text.chars().count() <= longest && text.chars().all(is_tag_character)).then(|| text.to_owned())
}

impl<T> Rule<T> {
    fn read(&self, name: &'static str, text: &str) -> Parsed<T> {
        (self.1)(text).ok_or(IamFault::Constraint(name, self.0))
    }
}

/// The form of a request.
#[derive(Clone, Copy, Debug)]
pub(super) struct Parameters<'a>(pub(super) &'a Form);

impl Parameters<'_> {
    pub(super) fn optional<T>(self, name: &'static str, rule: &Rule<T>) -> Parsed<Option<T>> {
        self.0.only(name)?.map(|text| rule.read(name, text)).transpose()
    }

    pub(super) fn required<T>(self, name: &'static str, rule: &Rule<T>) -> Parsed<T> {
        self.optional(name, rule)?.ok_or(IamFault::Constraint(name, "not be null"))
    }

    /// Returns what the request concerns.
    pub(super) fn subject(self, subject: Subject, caller: &Caller) -> Parsed<IamTarget> {
        let (kind, name) = match subject {
            Subject::Account => return Ok(IamTarget::Account),
            Subject::Path(kind) => {
                let prefix = self.optional("PathPrefix", &PATH_PREFIX)?;
                return Ok(IamTarget::Path(format!("{kind}{}", prefix.as_deref().unwrap_or("/"))));
            }
            Subject::AccessKey => return self.required("AccessKeyId", &ACCESS_KEY_ID).map(IamTarget::AccessKey),
            Subject::Profile => (EntityKind::Profile, self.required("InstanceProfileName", &POLICY_NAME)?.to_string()),
            Subject::UserOrCaller if !self.0.has("UserName") => {
                let own = caller.arn().rsplit_once('/').filter(|_| caller.identity().kind == IdentityKind::User);
                let (_, name) =
                    own.ok_or(IamFault::Constraint("UserName", "not be null for a caller that is no user"))?;
                (EntityKind::User, name.to_owned())
            }
            Subject::User | Subject::UserOrCaller => {
                (EntityKind::User, self.required("UserName", &PRINCIPAL_NAME)?.to_string())
            }
            Subject::Role => (EntityKind::Role, self.required("RoleName", &PRINCIPAL_NAME)?.to_string()),
            Subject::Policy => (EntityKind::Policy, self.required("PolicyArn", &POLICY_ARN)?),
            Subject::NewPolicy => (EntityKind::Policy, self.required("PolicyName", &POLICY_NAME)?.to_string()),
        };
        Ok(IamTarget::Entity(EntityName { kind, name }))
    }

    /// Returns the change that the request asks for.
    pub(super) fn change(self, write: Write, kind: EntityKind) -> Parsed<Change> {
        let document = || self.required("PolicyDocument", &DOCUMENT);
        let inline = || self.required("PolicyName", &POLICY_NAME);
        let access_key = || self.required("AccessKeyId", &ACCESS_KEY_ID);
        let version = || self.required("VersionId", &VERSION_ID);
        Ok(match write {
            Write::Create => Change::Create(self.new_entity(kind)?),
            Write::Delete => Change::Delete { with_parts: false },
            Write::Tag if !self.0.has("Tags") => return Err(IamFault::Constraint("Tags", "not be null")),
            Write::Tag => Change::Tag(self.tags()?),
            Write::Untag if !self.0.has("TagKeys") => return Err(IamFault::Constraint("TagKeys", "not be null")),
            Write::Untag => {
                let keys = self.0.members("TagKeys").map(|(_, _, key)| TAG_KEY.read("TagKeys", key));
                Change::Untag(keys.collect::<Parsed<_>>()?)
            }
            Write::PutInline => Change::PutInline(inline()?, document()?),
            Write::DeleteInline => Change::DeleteInline(inline()?),
            Write::Attach => Change::Attach(self.required("PolicyArn", &POLICY_ARN)?),
            Write::Detach => Change::Detach(self.required("PolicyArn", &POLICY_ARN)?),
            Write::PutBoundary => Change::Boundary(Some(self.required("PermissionsBoundary", &POLICY_ARN)?)),
            Write::DeleteBoundary => Change::Boundary(None),
            Write::Rename => {
                Change::Rename(self.optional("NewUserName", &PRINCIPAL_NAME)?, self.optional("NewPath", &PATH)?)
            }
            Write::CreateAccessKey => Change::CreateAccessKey(kms_service::AccessKeyKind::Api),
            Write::EnableAccessKey => Change::EnableAccessKey(access_key()?, self.required("Status", &STATUS)?),
            Write::DeleteAccessKey => Change::DeleteAccessKey(access_key()?),
            Write::UpdateRole => Change::UpdateRole(
                self.optional("Description", &DESCRIPTION)?,
                self.optional("MaxSessionDuration", &SESSION_SECONDS)?,
            ),
            Write::Describe => Change::UpdateRole(Some(self.required("Description", &DESCRIPTION)?), None),
            Write::Trust => Change::Trust(document()?),
            Write::CreateVersion => {
                Change::CreateVersion(document()?, self.optional("SetAsDefault", &BOOLEAN)?.unwrap_or_default())
            }
            Write::SetDefaultVersion => Change::SetDefaultVersion(version()?),
            Write::DeleteVersion => Change::DeleteVersion(version()?),
            Write::AddRole => Change::AddRole(self.required("RoleName", &PRINCIPAL_NAME)?),
            Write::RemoveRole => Change::RemoveRole(self.required("RoleName", &PRINCIPAL_NAME)?),
        })
    }

    fn new_entity(self, kind: EntityKind) -> Parsed<NewEntity> {
        let path = self.optional("Path", &PATH)?.unwrap_or_default();
        let mut new = NewEntity { path, tags: self.tags()?, ..NewEntity::default() };
        if matches!(kind, EntityKind::User | EntityKind::Role) {
            new.boundary = self.optional("PermissionsBoundary", &POLICY_ARN)?;
        }
        if matches!(kind, EntityKind::Role | EntityKind::Policy) {
            let name = if kind == EntityKind::Role { "AssumeRolePolicyDocument" } else { "PolicyDocument" };
            new.document = Some(self.required(name, &DOCUMENT)?);
            new.description = self.optional("Description", &DESCRIPTION)?;
        }
        if kind == EntityKind::Role {
            new.max_session_seconds = self.optional("MaxSessionDuration", &SESSION_SECONDS)?;
        }
        Ok(new)
    }

    fn tags(self) -> Parsed<BTreeMap<String, String>> {
        let mut listed = BTreeMap::<u16, [Option<&str>; 2]>::new();
        for (number, member, text) in self.0.members("Tags") {
            let [key, value] = listed.entry(number).or_default();
            let slot = match member {
                "Key" => key,
                "Value" => value,
                _ => return Err(IamFault::Constraint("Tags", "have only the members Key and Value")),
            };
            if slot.replace(text).is_some() {
                return Err(StsFault::RepeatedParameter("Tags").into());
            }
        }
        if listed.len() > limits::TAGS_PER_PRINCIPAL_MAX {
            return Err(IamFault::Constraint("Tags", "have length less than or equal to 50"));
        }
        let mut tags = BTreeMap::new();
        for [key, value] in listed.into_values() {
            let (key, value) = key.zip(value).ok_or(IamFault::Constraint("Tags", "have a Key and a Value"))?;
            let (key, value) = (TAG_KEY.read("Tags", key)?, TAG_VALUE.read("Tags", value)?);
            if key.to_lowercase().starts_with("aws:") {
                return Err(IdentityError::Invalid("the prefix aws: of tag keys is reserved".to_owned()).into());
            }
            if tags.insert(key, value).is_some() {
                return Err(IdentityError::Invalid("the request has two tags with the same key".to_owned()).into());
            }
        }
        Ok(tags)
    }
}
