//! The members of a request. Each read checks one member. [`Members::finish`] returns all errors together, in the order
//! of the reads.

mod grants;

use super::blob_codec;
use super::constraint::{
    CHOSEN_MATERIAL, GRANT_TOKEN, KEY_MATERIAL_ID, REGION, TAG_KEY, TAG_VALUE, TextConstraint, length_at_least,
    length_at_most, no_secret, not_null, sentence, value_at_least, value_at_most,
};
use super::value::{Entries, Json};
use crate::{Fault, WireError};
use base64::Engine as _;
use kms_audit::Elements;
use kms_service::Service;
use kms_service::{KmsError, Recipient, Validation};
use kms_types::{EncryptionContext, KeyMaterialId, RegionName, Timestamp};
use std::borrow::Cow;
use std::fmt;
use std::ops::RangeInclusive;
use zeroize::Zeroizing;

const GRANT_TOKENS_MAX: usize = 10;

/// The members of a request's JSON object, and the errors found so far.
#[derive(Debug)]
pub(crate) struct Members<'a> {
    entries: Entries<'a>,
    /// Path of the structure that contains the members, with a final dot; empty for the request itself.
    within: String,
    faults: Faults,
}

/// A wrong JSON type takes precedence over violated constraints, so they are stored separately.
#[derive(Debug, Default)]
struct Faults {
    wrong_type: Option<WireError>,
    violations: Vec<String>,
    refusal: Option<KmsError>,
}

impl<'a> Members<'a> {
    /// Reads the body of a request.
    ///
    /// # Errors
    /// `SerializationException` unless it is one JSON object.
    pub(crate) fn parse(body: &'a [u8]) -> Result<Self, Fault> {
        let malformed = || Fault::Wire(WireError::Serialization(Cow::Borrowed("The request body is not valid JSON.")));
        // The parser's message can quote the body, which can contain a plaintext.
        let mut value = serde_json::from_slice(body).map_err(|_hidden| malformed())?;
        match &mut value {
            Json::Object(entries) => {
                Ok(Self { entries: std::mem::take(entries), within: String::new(), faults: Faults::default() })
            }
            other => Err(wrong_type(other, "a structure").into()),
        }
    }

    /// Adds the permitted members of the request to the audit record.
    pub(crate) fn for_audit(&self, shown: Elements<'static>) -> Elements<'static> {
        super::audited::elements(shown, &self.entries)
    }

    /// Returns `request` unless a member is invalid.
    ///
    /// # Errors
    /// `SerializationException` for a wrong JSON type, else `ValidationException` with every violated constraint.
    pub(crate) fn finish<T>(self, request: T) -> Result<T, Fault> {
        match self.faults {
            Faults { wrong_type: Some(fault), .. } => Err(fault.into()),
            Faults { violations, .. } if !violations.is_empty() => {
                Err(KmsError::Validation(Validation::Constraints(violations)).into())
            }
            Faults { refusal: Some(error), .. } => Err(error.into()),
            Faults { .. } => Ok(request),
        }
    }

    /// Reads an optional text.
    pub(crate) fn text(&mut self, name: &str, constraint: &TextConstraint) -> Option<String> {
        let value = find(&self.entries, name)?;
        read_text(value, &Path(&self.within, name), constraint, &mut self.faults)
    }

    /// Reads a required text. Empty if it is missing, but then [`Members::finish`] fails.
    pub(crate) fn required_text(&mut self, name: &str, constraint: &TextConstraint) -> String {
        self.demand(name, constraint.is_sensitive());
        self.text(name, constraint).unwrap_or_default()
    }

    /// Reads a required Region name. `None` only if [`Members::finish`] fails.
    pub(crate) fn required_region(&mut self, name: &str) -> Option<RegionName> {
        RegionName::parse(&self.required_text(name, &REGION)).ok()
    }

    /// Checks a text that the service has no use for, so that it is not copied.
    pub(crate) fn check_text(&mut self, name: &str, constraint: &TextConstraint) {
        match find(&self.entries, name) {
            None => {}
            Some(Json::Text(text)) => constraint.check(&Path(&self.within, name), text, &mut self.faults.violations),
            Some(other) => drop(self.faults.wrong_type::<()>(other, "a String")),
        }
    }

    /// Reads a structure with `read`; `None` if it is absent. It can be read only once.
    pub(crate) fn structure<T>(&mut self, name: &str, read: impl FnOnce(&mut Self) -> T) -> Option<T> {
        let named = |(key, _): &&mut (Json<'_>, Json<'_>)| key.as_text() == Some(name);
        let (_, value) = self.entries.iter_mut().rev().find(named)?;
        let entries = match value {
            Json::Object(entries) => std::mem::take(entries),
            Json::Null => return None,
            other => return self.faults.wrong_type(other, "a structure"),
        };
        let within = format!("{}.", Path(&self.within, name));
        let mut inner = Self { entries, within, faults: std::mem::take(&mut self.faults) };
        let read = read(&mut inner);
        self.faults = inner.faults;
        Some(read)
    }

    pub(crate) fn key_material_id(&mut self) -> Option<KeyMaterialId> {
        KeyMaterialId::parse(&self.text("KeyMaterialId", &KEY_MATERIAL_ID)?).ok()
    }

    /// Reads a text from a closed set. `values` is the set in messages.
    pub(crate) fn choice<T>(&mut self, name: &str, values: &[&str], parse: impl Fn(&str) -> Option<T>) -> Option<T> {
        let value = find(&self.entries, name)?;
        read_choice(value, &Path(&self.within, name), values, parse, &mut self.faults)
    }

    /// Reads a required text from a closed set. `None` only if [`Members::finish`] fails.
    pub(crate) fn required_choice<T>(
        &mut self,
        name: &str,
        values: &[&str],
        parse: impl Fn(&str) -> Option<T>,
    ) -> Option<T> {
        self.require(name);
        self.choice(name, values, parse)
    }

    /// Reads a list of texts from a closed set.
    pub(crate) fn choices<T>(
        &mut self,
        name: &str,
        length: RangeInclusive<usize>,
        values: &[&str],
        parse: impl Fn(&str) -> Option<T>,
    ) -> Option<Vec<T>> {
        let elements = list(&self.entries, name, &mut self.faults)?;
        let shown: Vec<&str> = elements.iter().filter_map(Json::as_text).collect();
        check_length(
            &format!(" '[{}]'", shown.join(", ")),
            &Path(&self.within, name),
            elements.len(),
            &length,
            &mut self.faults,
        );
        let elements = numbered(&Path(&self.within, name), elements);
        let read = |(path, value): (String, &Json<'_>)| read_choice(value, &path, values, &parse, &mut self.faults);
        Some(elements.filter_map(read).collect())
    }

    pub(crate) fn integer(&mut self, name: &str, range: RangeInclusive<u32>) -> Option<u32> {
        let value = find(&self.entries, name)?;
        let Json::Integer(number) = value else {
            return self.faults.wrong_type(value, "an Integer");
        };
        let Ok(number) = i32::try_from(*number) else {
            return self.faults.wrong_type(&Json::Number(f64::INFINITY), "an Integer");
        };
        let constraint = match u32::try_from(number) {
            Ok(within) if range.contains(&within) => return Some(within),
            Ok(above) if above > *range.end() => value_at_most(*range.end()),
            Ok(_) | Err(_) => value_at_least(*range.start()),
        };
        self.faults.violations.push(sentence(&format!(" '{number}'"), &Path(&self.within, name), &constraint));
        None
    }

    /// Reads a time in seconds since the Unix epoch, with a fraction. Earlier times become the epoch.
    pub(crate) fn timestamp(&mut self, name: &str) -> Option<Timestamp> {
        match find(&self.entries, name)? {
            Json::Integer(seconds) => {
                Some(Timestamp::from_millis(u64::try_from(*seconds).unwrap_or_default().saturating_mul(1000)))
            }
            Json::Number(seconds) => Some(Timestamp::from_millis(whole_millis(*seconds))),
            other => self.faults.wrong_type(other, "a Timestamp"),
        }
    }

    pub(crate) fn boolean(&mut self, name: &str) -> Option<bool> {
        match find(&self.entries, name)? {
            Json::Boolean(value) => Some(*value),
            other => self.faults.wrong_type(other, "a Boolean"),
        }
    }

    /// Reads optional bytes. Messages do not contain them.
    pub(crate) fn blob(&mut self, name: &str, length: RangeInclusive<usize>) -> Option<Vec<u8>> {
        let value = find(&self.entries, name)?;
        read_blob(value, &Path(&self.within, name), &length, &mut self.faults)
            .map(|mut bytes| std::mem::take(&mut *bytes))
    }

    /// Reads required bytes. Empty if they are missing, but then [`Members::finish`] fails.
    pub(crate) fn required_blob(&mut self, name: &str, length: RangeInclusive<usize>) -> Vec<u8> {
        self.require(name);
        self.blob(name, length).unwrap_or_default()
    }

    /// Reads required bytes that are wiped when dropped.
    pub(crate) fn required_secret(&mut self, name: &str, length: RangeInclusive<usize>) -> Zeroizing<Vec<u8>> {
        self.demand(name, true);
        let Some(value) = find(&self.entries, name) else { return Zeroizing::default() };
        read_blob(value, &Path(&self.within, name), &length, &mut self.faults).unwrap_or_default()
    }

    /// Reads an encryption context. Absent is equivalent to empty.
    pub(crate) fn context(&mut self, name: &str) -> EncryptionContext {
        let Some(value) = find(&self.entries, name) else { return EncryptionContext::default() };
        read_pairs(value, &mut self.faults)
    }

    pub(crate) fn grant_tokens(&mut self) -> Vec<String> {
        let name = "GrantTokens";
        let Some(elements) = list(&self.entries, name, &mut self.faults) else { return Vec::new() };
        check_length("", &Path(&self.within, name), elements.len(), &(0..=GRANT_TOKENS_MAX), &mut self.faults);
        let elements = numbered(&Path(&self.within, name), elements);
        let read = |(path, value): (String, &Json<'_>)| read_text(value, &path, &GRANT_TOKEN, &mut self.faults);
        elements.filter_map(read).collect()
    }

    /// Reads `TagKeys`, which is required.
    pub(crate) fn tag_keys(&mut self) -> Vec<String> {
        let name = "TagKeys";
        self.require(name);
        let Some(elements) = list(&self.entries, name, &mut self.faults) else { return Vec::new() };
        let elements = numbered(&Path(&self.within, name), elements);
        let read = |(path, value): (String, &Json<'_>)| read_text(value, &path, &TAG_KEY, &mut self.faults);
        elements.filter_map(read).collect()
    }

    /// Reads `Tags`, pairs of key and value.
    pub(crate) fn tags(&mut self) -> Vec<(String, String)> {
        self.tags_with(|_| &TAG_VALUE)
    }

    /// Reads `Tags` of `CreateKey`, one of which may hold a private key. The service refuses that outside development.
    pub(crate) fn tags_of_new_key(&mut self) -> Vec<(String, String)> {
        self.tags_with(|key| if key == Some(Service::CHOSEN_MATERIAL_TAG) { &CHOSEN_MATERIAL } else { &TAG_VALUE })
    }

    fn tags_with(&mut self, value_of: fn(Option<&str>) -> &'static TextConstraint) -> Vec<(String, String)> {
        let name = "Tags";
        let Some(elements) = list(&self.entries, name, &mut self.faults) else { return Vec::new() };
        let mut tags = Vec::with_capacity(elements.len().min(64));
        let elements = numbered(&Path(&self.within, name), elements);
        let faults = &mut self.faults;
        for (path, element) in elements {
            let entries = match element {
                Json::Object(entries) => entries,
                Json::Null => {
                    faults.violations.push(not_null(&path));
                    continue;
                }
                other => {
                    faults.wrong_type::<()>(other, "a structure");
                    continue;
                }
            };
            let within = format!("{path}.");
            let mut field = |name: &str, constraint| match find(entries, name) {
                Some(value) => read_text(value, &Path(&within, name), constraint, faults),
                None => {
                    faults.violations.push(not_null(&Path(&within, name)));
                    None
                }
            };
            let key = field("TagKey", &TAG_KEY);
            let value = field("TagValue", value_of(key.as_deref()));
            if let (Some(key), Some(value)) = (key, value) {
                tags.push((key, value));
            }
        }
        tags
    }

    /// Reads `Tags` of an operation that requires them.
    pub(crate) fn required_tags(&mut self) -> Vec<(String, String)> {
        self.require("Tags");
        self.tags()
    }

    /// Reads `Recipient`. The model requires neither of its members. Meridian requires both, because a plaintext
    /// response instead would reveal the enclave's secret to its host. AWS's text is not verified.
    pub(crate) fn recipient(&mut self) -> Option<Recipient> {
        let (algorithm, document) = self.structure("Recipient", |recipient| {
            let only = "RSAES_OAEP_SHA_256";
            let algorithm = recipient.choice("KeyEncryptionAlgorithm", &[only], |given| (given == only).then_some(()));
            (algorithm, recipient.blob("AttestationDocument", 1..=262_144))
        })?;
        let given = algorithm.and(document).map(|attestation_document| Recipient { attestation_document });
        if given.is_none() {
            let text = "Recipient must have a KeyEncryptionAlgorithm and an AttestationDocument.";
            self.refuse(KmsError::service(text));
        }
        given
    }

    /// Records an error of a combination of members. It is returned only if each member is valid.
    pub(crate) fn refuse(&mut self, error: KmsError) {
        self.faults.refusal.get_or_insert(error);
    }

    /// Records that a member is missing that only some requests need.
    pub(crate) fn require(&mut self, name: &str) {
        self.demand(name, false);
    }

    /// Records that a sensitive member is missing, like [`Members::require`].
    pub(crate) fn require_secret(&mut self, name: &str) {
        self.demand(name, true);
    }

    /// Records that a member is missing. The message for a sensitive member never has a value.
    fn demand(&mut self, name: &str, is_sensitive: bool) {
        if find(&self.entries, name).is_none() {
            let path = Path(&self.within, name);
            self.faults.violations.push(if is_sensitive { no_secret(&path) } else { not_null(&path) });
        }
    }
}

/// The path of a member in messages. Only a violated constraint needs it as text.
///
/// The first part is that of the structure around it, with a final dot; the second is the member's name.
struct Path<'p>(&'p str, &'p str);

impl fmt::Display for Path<'_> {
    /// Writes the name in lower camel case.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self(within, name) = self;
        let (first, rest) = name.split_at_checked(1).unwrap_or_default();
        write!(f, "{within}{}{rest}", first.to_ascii_lowercase())
    }
}

impl Faults {
    fn wrong_type<T>(&mut self, value: &Json<'_>, wanted: &str) -> Option<T> {
        self.wrong_type.get_or_insert_with(|| wrong_type(value, wanted));
        None
    }
}

fn wrong_type(value: &Json<'_>, wanted: &str) -> WireError {
    WireError::Serialization(match value {
        Json::List(_) => Cow::Borrowed("Start of list found where not expected"),
        Json::Object(_) => Cow::Borrowed("Start of structure or map found where not expected."),
        scalar => Cow::Owned(format!("{} cannot be converted to {wanted}", scalar.kind())),
    })
}

/// Returns the member with this name. `null` means absent, and the last of repeated members counts.
fn find<'v, 'a>(entries: &'v Entries<'a>, name: &str) -> Option<&'v Json<'a>> {
    let (_, value) = entries.iter().rev().find(|(key, _)| key.as_text() == Some(name))?;
    if matches!(value, Json::Null) { None } else { Some(value) }
}

fn list<'v, 'a>(entries: &'v Entries<'a>, name: &str, faults: &mut Faults) -> Option<&'v [Json<'a>]> {
    match find(entries, name)? {
        Json::List(elements) => Some(elements),
        other => faults.wrong_type(other, "a list"),
    }
}

#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "a conversion from a double saturates, which is what a time out of range should do"
)]
pub(crate) fn whole_millis(seconds: f64) -> u64 {
    (seconds * 1000.0).round() as u64
}

/// Returns the elements with their paths, numbered from one.
fn numbered<'v, 'a>(
    list: &Path<'_>,
    elements: &'v [Json<'a>],
) -> impl Iterator<Item = (String, &'v Json<'a>)> + use<'v, 'a> {
    let list = list.to_string();
    elements.iter().enumerate().map(move |(index, value)| (format!("{list}.{}.member", index + 1), value))
}

fn read_text(
    value: &Json<'_>,
    path: &dyn fmt::Display,
    constraint: &TextConstraint,
    faults: &mut Faults,
) -> Option<String> {
    match value {
        Json::Text(text) => {
            constraint.check(path, text, &mut faults.violations);
            Some(text.clone().into_owned())
        }
        Json::Null => {
            faults.violations.push(not_null(path));
            None
        }
        other => faults.wrong_type(other, "a String"),
    }
}

/// Reads pairs of texts. Ignores those without a value.
fn read_pairs<T: FromIterator<(String, String)> + Default>(value: &Json<'_>, faults: &mut Faults) -> T {
    let Json::Object(entries) = value else {
        return faults.wrong_type(value, "a map").unwrap_or_default();
    };
    let pair = |(name, value): &(Json<'_>, Json<'_>)| match value {
        Json::Text(value) => Some((name.as_text()?.to_owned(), value.clone().into_owned())),
        Json::Null => None,
        other => faults.wrong_type(other, "a String"),
    };
    entries.iter().filter_map(pair).collect()
}

fn read_choice<T>(
    value: &Json<'_>,
    path: &dyn fmt::Display,
    values: &[&str],
    parse: impl Fn(&str) -> Option<T>,
    faults: &mut Faults,
) -> Option<T> {
    let text = match value {
        Json::Text(text) => text,
        Json::Null => {
            faults.violations.push(not_null(path));
            return None;
        }
        other => return faults.wrong_type(other, "a String"),
    };
    let chosen = parse(text);
    if chosen.is_none() {
        let constraint = format!("Member must satisfy enum value set: [{}]", values.join(", "));
        faults.violations.push(sentence(&format!(" '{text}'"), path, &constraint));
    }
    chosen
}

fn read_blob(
    value: &Json<'_>,
    path: &dyn fmt::Display,
    length: &RangeInclusive<usize>,
    faults: &mut Faults,
) -> Option<Zeroizing<Vec<u8>>> {
    let Json::Text(text) = value else {
        return faults.wrong_type(value, "a Blob");
    };
    // The buffer has the full length, because a growing one would leave unwiped copies.
    let mut bytes = Zeroizing::new(Vec::with_capacity(text.len() / 4 * 3 + 3));
    if blob_codec().decode_vec(text.as_bytes(), &mut bytes).is_err() {
        let fault = || WireError::Serialization(Cow::Borrowed("The value of a Blob is not valid base64."));
        faults.wrong_type.get_or_insert_with(fault);
        return None;
    }
    check_length("", path, bytes.len(), length, faults);
    Some(bytes)
}

fn check_length(
    shown: &str,
    path: &dyn fmt::Display,
    count: usize,
    length: &RangeInclusive<usize>,
    faults: &mut Faults,
) {
    if count > *length.end() {
        faults.violations.push(sentence(shown, path, &length_at_most(*length.end())));
    }
    if count < *length.start() {
        faults.violations.push(sentence(shown, path, &length_at_least(*length.start())));
    }
}
