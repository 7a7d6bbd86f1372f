//! The fields of the principals file with their lines. No mistake quotes the file: any part of it may be a secret.

use super::{Problem, SecretAccessKey};
use kms_files::text_file::{TomlFault, line_at};
use sha2::{Digest as _, Sha256};
use std::collections::BTreeMap;
use std::ops::Range;
use toml::Spanned;
use toml::de::{DeTable, DeValue};

/// A value and the line on which it begins.
#[derive(Debug)]
pub(super) struct Field<T> {
    pub(super) line: usize,
    pub(super) value: T,
}

/// A `[[principal]]` section.
#[derive(Debug, Default)]
pub(super) struct Section {
    pub(super) line: usize,
    pub(super) access_key: Option<Field<String>>,
    pub(super) secret_key: Option<Field<SecretAccessKey>>,
    pub(super) arn: Option<Field<String>>,
    pub(super) account: Option<Field<String>>,
    pub(super) administrator: bool,
    /// Policy documents, JSON.
    pub(super) policies: Vec<Field<String>>,
    /// A policy document, JSON.
    pub(super) boundary: Option<Field<String>>,
    pub(super) tags: Option<Field<BTreeMap<String, String>>>,
    pub(super) certificate: Option<Field<String>>,
}

impl Section {
    /// Returns the SHA-256 of all values. The control log keeps the result, so a field that is absent must add nothing.
    pub(super) fn digest(&self) -> [u8; 32] {
        let mut sha256 = Sha256::new();
        let mut add = |name: &str, value: &[u8]| {
            sha256.update(format!("{name} {} ", value.len()));
            sha256.update(value);
        };
        let Self {
            line: _,
            access_key,
            secret_key,
            arn,
            account,
            administrator,
            policies,
            boundary,
            tags,
            certificate,
        } = self;
        let named = [
            ("access_key", access_key),
            ("arn", arn),
            ("account", account),
            ("boundary", boundary),
            ("certificate", certificate),
        ];
        let texts = named.into_iter().filter_map(|(name, field)| Some((name, field.as_ref()?)));
        for (name, field) in texts.chain(policies.iter().map(|policy| ("policy", policy))) {
            add(name, field.value.replace("\r\n", "\n").as_bytes());
        }
        for (key, value) in tags.iter().flat_map(|tags| &tags.value) {
            add("tag", key.as_bytes());
            add("value", value.as_bytes());
        }
        secret_key.iter().for_each(|secret| add("secret_key", secret.value.expose().as_ref()));
        add("administrator", &[u8::from(*administrator)]);
        sha256.finalize().into()
    }
}

/// Reads the sections, in the order of the file. What has another form than it must have is among `problems`.
pub(super) fn read(text: &str, problems: &mut Vec<Problem>) -> Vec<Section> {
    let table = match DeTable::parse(text) {
        Ok(table) => table.into_inner(),
        Err(error) => {
            // The messages of the parser are fixed texts. Those of a deserialiser would quote values.
            problems.push(TomlFault::of(&error, text).into());
            return Vec::new();
        }
    };
    let mut reader = Reader { text, problems };
    let mut sections = Vec::new();
    for (name, value) in table {
        match (&**name.get_ref(), value.get_ref()) {
            ("principal", DeValue::Array(list)) => {
                for (index, section) in list.iter().enumerate() {
                    sections.extend(reader.section(&format!("principal[{index}]"), section));
                }
            }
            _ => reader.problem(&name.span(), "file", "has something else than [[principal]] sections"),
        }
    }
    sections
}

struct Reader<'a> {
    text: &'a str,
    problems: &'a mut Vec<Problem>,
}

impl Reader<'_> {
    fn line(&self, span: &Range<usize>) -> usize {
        line_at(self.text, span.start)
    }

    fn problem(&mut self, span: &Range<usize>, key: impl Into<String>, message: &str) {
        let line = self.line(span);
        self.problems.push(Problem::new(key, message).at(line));
    }

    fn section(&mut self, key: &str, section: &Spanned<DeValue<'_>>) -> Option<Section> {
        let DeValue::Table(fields) = section.get_ref() else {
            self.problem(&section.span(), key, "must be a [[principal]] section");
            return None;
        };
        let mut read = Section { line: self.line(&section.span()), ..Section::default() };
        for (name, value) in fields {
            let place = |name: &str| format!("{key}.{name}");
            match &**name.get_ref() {
                "access_key" => read.access_key = self.text(place("access_key"), value),
                "secret_key" => {
                    let secret = self.text(place("secret_key"), value);
                    read.secret_key =
                        secret.map(|Field { line, value }| Field { line, value: SecretAccessKey::new(value) });
                }
                "arn" => read.arn = self.text(place("arn"), value),
                "account" => read.account = self.text(place("account"), value),
                "administrator" => match value.get_ref() {
                    DeValue::Boolean(is) => read.administrator = *is,
                    _ => self.problem(&value.span(), place("administrator"), "must be true or false"),
                },
                "policies" => match value.get_ref() {
                    DeValue::Array(list) => {
                        let texts = list.iter().enumerate();
                        read.policies = texts
                            .filter_map(|(index, text)| self.text(place(&format!("policies[{index}]")), text))
                            .collect();
                    }
                    _ => self.problem(&value.span(), place("policies"), "must be a list of texts in quotes"),
                },
                "boundary" => read.boundary = self.text(place("boundary"), value),
                "tags" => read.tags = self.tags(place("tags"), value),
                "certificate" => read.certificate = self.text(place("certificate"), value),
                _ => self.problem(&name.span(), key, UNKNOWN_FIELD),
            }
        }
        Some(read)
    }

    fn text(&mut self, key: String, value: &Spanned<DeValue<'_>>) -> Option<Field<String>> {
        match value.get_ref() {
            DeValue::String(text) => Some(Field { line: self.line(&value.span()), value: text.to_string() }),
            _ => {
                self.problem(&value.span(), key, "must be a text in quotes");
                None
            }
        }
    }

    fn tags(&mut self, key: String, value: &Spanned<DeValue<'_>>) -> Option<Field<BTreeMap<String, String>>> {
        let mut tags = BTreeMap::new();
        if let DeValue::Table(table) = value.get_ref() {
            for (name, value) in table {
                let DeValue::String(text) = value.get_ref() else {
                    self.problem(&value.span(), key, "must have texts in quotes as values");
                    return None;
                };
                tags.insert(name.get_ref().to_string(), text.to_string());
            }
            return Some(Field { line: self.line(&value.span()), value: tags });
        }
        self.problem(&value.span(), key, "must be a table of names and texts");
        None
    }
}

const UNKNOWN_FIELD: &str = "has an unknown field; there are access_key, secret_key, arn, account, administrator, policies, \
                             boundary, tags and certificate";
