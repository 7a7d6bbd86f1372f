//! The parameters of the operations that begin sessions, with the constraints of the API model. The error names
//! all violated ones.

use super::{Form, StsFault};
use kms_service::{AssumeRoleError, AssumeRoleRequest, GetSessionTokenRequest, WebIdentity};
use kms_types::AccountId;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

const TAGS_MAX: usize = 50;
const POLICY_ARNS_MAX: usize = 10;

/// Length in characters, the regular expression of the API model, and the same rule as code.
struct Constraint {
    length: RangeInclusive<usize>,
    pattern: &'static str,
    legal: fn(char) -> bool,
}

const ARN: Constraint = Constraint { length: 20..=2048, pattern: POLICY_PATTERN, legal: is_policy_character };
const SESSION_NAME: Constraint = Constraint { length: 2..=64, pattern: r"[\w+=,.@-]*", legal: is_name_character };
const SOURCE_IDENTITY: Constraint = Constraint { length: 2..=256, ..SESSION_NAME };
/// The model has no pattern for it.
const TOKEN: Constraint = Constraint { length: 4..=20_000, pattern: "", legal: |_| true };
const POLICY: Constraint = Constraint { length: 1..=2048, pattern: POLICY_PATTERN, legal: is_policy_character };
const EXTERNAL_ID: Constraint = Constraint {
    length: 2..=1224,
    pattern: r"[\w+=,.@:\/-]*",
    legal: |c| is_name_character(c) || matches!(c, ':' | '/'),
};
const TAG_KEY: Constraint = Constraint { length: 1..=128, pattern: TAG_PATTERN, legal: is_tag_character };
const TAG_VALUE: Constraint = Constraint { length: 0..=256, pattern: TAG_PATTERN, legal: is_tag_character };
const DURATION_SECONDS: RangeInclusive<u32> = 900..=43_200;
const USER_DURATION_SECONDS: RangeInclusive<u32> = 900..=129_600;
const MINIMUM_TOKEN_BYTES: RangeInclusive<u32> = 0..=4_096;

const POLICY_PATTERN: &str = r"[\u0009\u000A\u000D\u0020-\u00FF]+";
const TAG_PATTERN: &str = r"[\p{L}\p{Z}\p{N}_.:/=+\-@]*";

/// Unsupported parameters of AssumeRoleWithWebIdentity. `ProviderId` is for access tokens of two companies.
const REFUSED_WITH_TOKEN: [&str; 1] = ["ProviderId"];

/// Unsupported parameters of AssumeRole and GetSessionToken. They are refused, because ignoring them could grant too much.
const REFUSED: [&str; 3] = ["SerialNumber", "TokenCode", "ProvidedContexts"];

fn is_name_character(c: char) -> bool {
    c.is_ascii_alphanumeric() || matches!(c, '_' | '+' | '=' | ',' | '.' | '@' | '-')
}

fn is_policy_character(c: char) -> bool {
    matches!(c, '\t' | '\n' | '\r' | ' '..='\u{ff}')
}

pub(crate) fn is_tag_character(c: char) -> bool {
    // White space without control characters is the category Z of Unicode.
    c.is_alphanumeric()
        || (c.is_whitespace() && !c.is_control())
        || matches!(c, '_' | '.' | ':' | '/' | '=' | '+' | '-' | '@')
}

/// Reads the form.
///
/// # Errors
/// [`StsFault`]: a parameter that is not supported, or every violated constraint.
pub(super) fn assume_role(form: &Form) -> Result<AssumeRoleRequest, StsFault> {
    refuse(form, &REFUSED)?;
    let mut violations = Violations::default();
    let policy = form.only("Policy")?;
    let request = AssumeRoleRequest {
        role_arn: violations.required(form.only("RoleArn")?, "roleArn", &ARN),
        role_session_name: violations.required(form.only("RoleSessionName")?, "roleSessionName", &SESSION_NAME),
        duration_seconds: violations.seconds(form.only("DurationSeconds")?)?,
        policy: violations.optional(policy, "policy", &POLICY),
        policy_arns: violations.policy_arns(form)?,
        external_id: violations.optional(form.only("ExternalId")?, "externalId", &EXTERNAL_ID),
        source_identity: violations.optional(form.only("SourceIdentity")?, "sourceIdentity", &SOURCE_IDENTITY),
        tags: violations.tags(listed_tags(form)?)?,
        transitive_tag_keys: violations.transitive_keys(form)?,
        minimum_token_bytes: violations.minimum_token_bytes(form)?,
    };
    violations.finish()?;
    account_of_role(&request.role_arn)?;
    with_known_keys(request)
}

/// Reads the form of GetSessionToken.
///
/// # Errors
/// As [`assume_role`].
pub(super) fn session_token(form: &Form) -> Result<GetSessionTokenRequest, StsFault> {
    refuse(form, &REFUSED)?;
    let mut violations = Violations::default();
    let seconds = |text| violations.number(text, "DurationSeconds", "durationSeconds", &USER_DURATION_SECONDS);
    let duration_seconds = form.only("DurationSeconds")?.map(seconds).transpose()?;
    let minimum_token_bytes = violations.minimum_token_bytes(form)?;

    violations.finish()?;
    Ok(GetSessionTokenRequest { duration_seconds, minimum_token_bytes })
}

/// Adds the session name, the session tags and the source identity of a verified token to a request, under the same
/// constraints as parameters.
///
/// # Errors
/// As [`assume_role`].
pub(super) fn with_claims(request: AssumeRoleRequest, identity: &WebIdentity) -> Result<AssumeRoleRequest, StsFault> {
    let mut violations = Violations::default();
    let pairs = identity.tags().iter().map(|(key, value)| [Some(key.as_str()), Some(value.as_str())]);
    let listed = (1..).zip(pairs).collect();
    let request = AssumeRoleRequest {
        role_session_name: violations.required(session_name(&request, identity)?, "roleSessionName", &SESSION_NAME),
        source_identity: violations.optional(identity.source_identity(), "sourceIdentity", &SOURCE_IDENTITY),
        tags: violations.tags(listed)?,
        transitive_tag_keys: identity.transitive_tag_keys().iter().cloned().collect(),
        ..request
    };
    violations.finish()?;
    with_known_keys(request)
}

/// Returns the name that the token or the request gives to the session. If both give one, they must agree.
fn session_name<'a>(request: &'a AssumeRoleRequest, identity: &'a WebIdentity) -> Result<Option<&'a str>, StsFault> {
    let requested = Some(request.role_session_name.as_str()).filter(|name| !name.is_empty());
    match (requested, identity.session_name()) {
        (Some(requested), Some(claimed)) if requested != claimed => {
            Err(invalid("RoleSessionName must match the claim role_session_name of the token.".to_owned()))
        }
        (requested, claimed) => Ok(requested.or(claimed)),
    }
}

/// Spells the transitive keys as the tags do. Case does not distinguish keys.
fn with_known_keys(mut request: AssumeRoleRequest) -> Result<AssumeRoleRequest, StsFault> {
    let spelled = |key: &String| request.tags.keys().find(|own| own.to_lowercase() == key.to_lowercase()).cloned();
    let keys: Option<BTreeSet<String>> = request.transitive_tag_keys.iter().map(spelled).collect();
    let text = "The specified transitive tag key must be included in the requested tags.";
    request.transitive_tag_keys = keys.ok_or(AssumeRoleError::InvalidTag(text))?;
    Ok(request)
}

/// The tags of the form: for each number, key and value.
type ListedTags<'a> = BTreeMap<u16, [Option<&'a str>; 2]>;

fn listed_tags(form: &Form) -> Result<ListedTags<'_>, StsFault> {
    let mut listed = ListedTags::new();
    for (number, member, value) in form.members("Tags") {
        let slot = match member {
            "Key" => 0,
            "Value" => 1,
            _ => return Err(invalid(format!("The parameter Tags.member.{number}.{member} is not supported."))),
        };
        if listed.entry(number).or_default()[slot].replace(value).is_some() {
            return Err(StsFault::RepeatedParameter("Tags"));
        }
    }
    Ok(listed)
}

/// Reads the form of AssumeRoleWithWebIdentity: the account of the role, the token and the rest. The name of the session is
/// empty if the request leaves it to the token.
///
/// # Errors
/// As [`assume_role`].
pub(super) fn with_web_identity(form: &Form) -> Result<(AccountId, &str, AssumeRoleRequest), StsFault> {
    refuse(form, &REFUSED_WITH_TOKEN)?;
    let mut violations = Violations::default();
    // Files with a token often end with a line break, which SDKs send too.
    let token = form.only("WebIdentityToken")?.map(str::trim);
    violations.required(token, "webIdentityToken", &TOKEN);
    let request = AssumeRoleRequest {
        role_arn: violations.required(form.only("RoleArn")?, "roleArn", &ARN),
        role_session_name: violations
            .optional(form.only("RoleSessionName")?, "roleSessionName", &SESSION_NAME)
            .unwrap_or_default(),
        duration_seconds: violations.seconds(form.only("DurationSeconds")?)?,
        policy: violations.optional(form.only("Policy")?, "policy", &POLICY),
        minimum_token_bytes: violations.minimum_token_bytes(form)?,
        policy_arns: violations.policy_arns(form)?,
        ..AssumeRoleRequest::default()
    };
    violations.finish()?;
    Ok((account_of_role(&request.role_arn)?, token.unwrap_or_default(), request))
}

fn refuse(form: &Form, names: &[&str]) -> Result<(), StsFault> {
    match names.iter().find(|name| form.has(name)) {
        Some(name) => Err(invalid(format!("The parameter {name} is not supported."))),
        None => Ok(()),
    }
}

fn account_of_role(arn: &str) -> Result<AccountId, StsFault> {
    let mut parts = arn.splitn(6, ':');
    let mut next = || parts.next().unwrap_or_default();
    let (head, _partition, service, region, account, resource) = (next(), next(), next(), next(), next(), next());
    let is_role = head == "arn"
        && service == "iam"
        && region.is_empty()
        && resource.strip_prefix("role/").is_some_and(|name| !name.is_empty() && !name.ends_with('/'));
    let account = AccountId::parse(account).ok().filter(|_| is_role);
    account.ok_or_else(|| invalid(format!("{arn} is invalid")))
}

fn invalid(text: String) -> StsFault {
    AssumeRoleError::Validation(text).into()
}

/// The violated constraints, as sentences.
#[derive(Default)]
struct Violations(Vec<String>);

impl Violations {
    fn required(&mut self, value: Option<&str>, member: &str, constraint: &Constraint) -> String {
        if value.is_none() {
            self.add(&format!("Value null at '{member}'"), "Member must not be null");
        }
        self.optional(value, member, constraint).unwrap_or_default()
    }

    fn optional(&mut self, value: Option<&str>, member: &str, constraint: &Constraint) -> Option<String> {
        let value = value?;
        // A session policy is not repeated because it is long, and a token because it is a secret.
        let start = if matches!(member, "policy" | "webIdentityToken") {
            format!("Value at '{member}'")
        } else {
            shown(value, member)
        };
        let length = value.chars().count();
        if length < *constraint.length.start() {
            let text = format!("Member must have length greater than or equal to {}", constraint.length.start());
            self.add(&start, &text);
        }
        if length > *constraint.length.end() {
            let text = format!("Member must have length less than or equal to {}", constraint.length.end());
            self.add(&start, &text);
        }
        if !value.chars().all(constraint.legal) {
            self.add(&start, &format!("Member must satisfy regular expression pattern: {}", constraint.pattern));
        }
        Some(value.to_owned())
    }

    fn seconds(&mut self, value: Option<&str>) -> Result<Option<u32>, StsFault> {
        value.map(|text| self.number(text, "DurationSeconds", "durationSeconds", &DURATION_SECONDS)).transpose()
    }

    fn minimum_token_bytes(&mut self, form: &Form) -> Result<u32, StsFault> {
        let Some(text) = form.only("MinimumSessionTokenSize")? else { return Ok(0) };
        self.number(text, "MinimumSessionTokenSize", "minimumSessionTokenSize", &MINIMUM_TOKEN_BYTES)
    }

    fn number(&mut self, text: &str, name: &str, member: &str, range: &RangeInclusive<u32>) -> Result<u32, StsFault> {
        let Ok(number) = text.parse::<i32>() else {
            return Err(invalid(format!("The value '{text}' of {name} is not a number.")));
        };

        if i64::from(number) < i64::from(*range.start()) {
            let least = range.start();
            self.add(&shown(text, member), &format!("Member must have value greater than or equal to {least}"));
        }
        if i64::from(number) > i64::from(*range.end()) {
            let most = range.end();
            self.add(&shown(text, member), &format!("Member must have value less than or equal to {most}"));
        }
        Ok(u32::try_from(number).unwrap_or_default())
    }

    fn policy_arns(&mut self, form: &Form) -> Result<Vec<String>, StsFault> {
        let mut listed = BTreeMap::new();
        for (name, arn) in form.below("PolicyArns") {
            // SDKs send an empty list as the bare name.
            if (name, arn) == ("PolicyArns", "") {
                continue;
            }
            // Ignoring a misspelt parameter would give the session all permissions of the role.
            let number = name.strip_circumfix("PolicyArns.member.", ".arn");
            let number = number.and_then(|number| number.parse::<u16>().ok());
            let number = number.ok_or_else(|| invalid(format!("The parameter {name} is not supported.")))?;
            if listed.insert(number, arn).is_some() {
                return Err(StsFault::RepeatedParameter("PolicyArns"));
            }
        }
        if listed.len() > POLICY_ARNS_MAX {
            let text = format!("Member must have length less than or equal to {POLICY_ARNS_MAX}");
            self.add("Value at 'policyArns'", &text);
            return Ok(Vec::new());
        }
        let checked = |(number, arn)| self.required(Some(arn), &format!("policyArns.{number}.member.arn"), &ARN);
        Ok(listed.into_iter().map(checked).collect())
    }

    fn transitive_keys(&mut self, form: &Form) -> Result<BTreeSet<String>, StsFault> {
        let mut listed = BTreeMap::new();
        for (number, _, key) in form.members("TransitiveTagKeys") {
            if listed.insert(number, key).is_some() {
                return Err(StsFault::RepeatedParameter("TransitiveTagKeys"));
            }
        }
        if listed.len() > TAGS_MAX {
            let text = format!("Member must have length less than or equal to {TAGS_MAX}");
            self.add("Value at 'transitiveTagKeys'", &text);
            return Ok(BTreeSet::new());
        }
        let checked = |(number, key)| self.required(Some(key), &format!("transitiveTagKeys.{number}.member"), &TAG_KEY);
        Ok(listed.into_iter().map(checked).collect())
    }

    fn tags(&mut self, listed: ListedTags<'_>) -> Result<BTreeMap<String, String>, StsFault> {
        if listed.len() > TAGS_MAX {
            self.add("Value at 'tags'", &format!("Member must have length less than or equal to {TAGS_MAX}"));
            return Ok(BTreeMap::new());
        }
        let mut tags = BTreeMap::<String, String>::new();
        for (number, [key, value]) in listed {
            let key = self.required(key, &format!("tags.{number}.member.key"), &TAG_KEY);
            let value = self.required(value, &format!("tags.{number}.member.value"), &TAG_VALUE);
            if tags.keys().any(|known| known.to_lowercase() == key.to_lowercase()) {
                let text = "Duplicate tag keys found. Please note that Tag keys are case insensitive.";
                return Err(AssumeRoleError::InvalidTag(text).into());
            }
            tags.insert(key, value);
        }
        Ok(tags)
    }

    fn add(&mut self, start: &str, text: &str) {
        self.0.push(format!("{start} failed to satisfy constraint: {text}"));
    }

    fn finish(self) -> Result<(), StsFault> {
        let Self(found) = self;
        if found.is_empty() {
            return Ok(());
        }
        let (count, plural) = (found.len(), if found.len() == 1 { "" } else { "s" });
        Err(invalid(format!("{count} validation error{plural} detected: {}", found.join("; "))))
    }
}

fn shown(value: &str, member: &str) -> String {
    format!("Value '{value}' at '{member}'")
}
