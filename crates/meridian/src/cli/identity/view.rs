//! Prints users, roles and access keys.

use super::Target;
use crate::output::{self, Format, JsonArray};
use kms_proto::cluster::v1 as pb;
use serde_json::{Value, json};
use std::collections::BTreeMap;

impl Target {
    pub(super) fn show_user(&self, user: &pb::User) -> anyhow::Result<()> {
        if self.output == Format::Json {
            return output::json(&user_json(user));
        }
        let policies: Vec<&str> = user.policies.keys().map(String::as_str).collect();
        output::line(format_args!("user         {}", user.arn));
        output::line(format_args!("unique ID    {}", user.unique_id));
        output::line(format_args!("state        {}", state(user.enabled)));
        output::line(format_args!("certificate  {}", or_none(&user.certificate)));
        output::line(format_args!("policies     {}", or_none(&policies.join(", "))));
        line_if_set("attached     ", &user.attached_policies.join(", "));
        output::line(format_args!("boundary     {}", boundary(&user.boundary, &user.boundary_policy)));
        line_if_set("tags         ", &tag_list(&user.tags));
        if !user.access_keys.is_empty() {
            output::line("");
            output::line(key_table(&user.access_keys));
        }
        Ok(())
    }

    pub(super) fn show_role(&self, role: &pb::Role) -> anyhow::Result<()> {
        for name in &role.unclaimed_names {
            output::note(format_args!(
                "meridian: warning: the trust policy names {name}, which does not exist. It will mean the first principal \
                 that gets this name."
            ));
        }
        if self.output == Format::Json {
            return output::json(&role_json(role));
        }
        let policies: Vec<&str> = role.policies.keys().map(String::as_str).collect();
        output::line(format_args!("role             {}", role.arn));
        output::line(format_args!("unique ID        {}", role.unique_id));
        output::line(format_args!("state            {}", state(role.enabled)));
        output::line(format_args!("longest session  {} s", role.max_session_seconds));
        output::line(format_args!("policies         {}", or_none(&policies.join(", "))));
        line_if_set("attached         ", &role.attached_policies.join(", "));
        output::line(format_args!("boundary         {}", boundary(&role.boundary, &role.boundary_policy)));
        line_if_set("description      ", &role.description);
        line_if_set("tags             ", &tag_list(&role.tags));
        output::line(format_args!("trust policy     {}", role.trust.trim_end()));
        Ok(())
    }
}

/// A list of any length that arrives in pages. JSON is printed immediately. A table keeps its rows, because the column
/// widths depend on all of them.
pub(super) enum Listing {
    Json(JsonArray),
    Table(Vec<Vec<String>>),
}

impl Listing {
    pub(super) fn new(format: Format) -> Self {
        match format {
            Format::Json => Self::Json(JsonArray::default()),
            Format::Table => Self::Table(Vec::new()),
        }
    }

    pub(super) fn add(&mut self, value: Value, row: Vec<String>) -> anyhow::Result<()> {
        match self {
            Self::Json(array) => array.add(&value)?,
            Self::Table(rows) => rows.push(row),
        }
        Ok(())
    }

    pub(super) fn end(self, header: &[&str]) {
        match self {
            Self::Json(array) => array.end(),
            Self::Table(rows) => output::line(output::table(header, rows)),
        }
    }
}

pub(super) fn user_row(user: &pb::User) -> Vec<String> {
    let keys = user.access_keys.len().to_string();
    vec![
        user.arn.clone(),
        state(user.enabled).to_owned(),
        keys,
        (user.policies.len() + user.attached_policies.len()).to_string(),
    ]
}

pub(super) fn role_row(role: &pb::Role) -> Vec<String> {
    let session = format!("{} s", role.max_session_seconds);
    vec![
        role.arn.clone(),
        state(role.enabled).to_owned(),
        session,
        (role.policies.len() + role.attached_policies.len()).to_string(),
    ]
}

/// Describes a permissions boundary: by the ARN of its managed policy, or as a document of its own.
fn boundary<'a>(document: &str, policy: &'a str) -> &'a str {
    if policy.is_empty() && !document.is_empty() { "set" } else { or_none(policy) }
}

pub(super) fn tag_list(tags: &BTreeMap<String, String>) -> String {
    let pairs: Vec<String> = tags.iter().map(|(key, value)| format!("{key}={value}")).collect();
    pairs.join(", ")
}

/// Prints a property unless it is empty. Callers of the IAM API write such texts, so control characters become spaces.
pub(super) fn line_if_set(label: &str, text: &str) {
    if !text.is_empty() {
        output::line(format_args!("{label}{}", text.replace(char::is_control, " ")));
    }
}

fn or_none(text: &str) -> &str {
    if text.is_empty() { "-" } else { text }
}

pub(super) fn key_table(keys: &[pb::AccessKey]) -> String {
    let rows = keys.iter().map(|key| {
        let missing = key.missing_in.join(", ");
        vec![key.access_key_id.clone(), state(key.enabled).to_owned(), or_none(&missing).to_owned()]
    });
    output::table(&["ACCESS KEY", "STATE", "NOT YET IN"], rows)
}

fn state(enabled: bool) -> &'static str {
    if enabled { "enabled" } else { "disabled" }
}

pub(super) fn key_json(key: &pb::AccessKey) -> Value {
    json!({
        "access_key_id": key.access_key_id,
        "created_at_ms": key.created_at_ms,
        "enabled": key.enabled,
        "missing_in": key.missing_in,
    })
}

pub(super) fn user_json(user: &pb::User) -> Value {
    let named = user.user.clone().unwrap_or_default();
    json!({
        "account": named.account,
        "name": named.name,
        "arn": user.arn,
        "unique_id": user.unique_id,
        "created_at_ms": user.created_at_ms,
        "enabled": user.enabled,
        "certificate": (!user.certificate.is_empty()).then_some(&user.certificate),
        "policies": user.policies,
        "boundary": (!user.boundary.is_empty()).then_some(&user.boundary),
        "boundary_policy": (!user.boundary_policy.is_empty()).then_some(&user.boundary_policy),
        "attached_policies": user.attached_policies,
        "tags": user.tags,
        "access_keys": user.access_keys.iter().map(key_json).collect::<Vec<_>>(),
    })
}

pub(super) fn role_json(role: &pb::Role) -> Value {
    let named = role.role.clone().unwrap_or_default();
    json!({
        "account": named.account,
        "name": named.name,
        "arn": role.arn,
        "unique_id": role.unique_id,
        "created_at_ms": role.created_at_ms,
        "enabled": role.enabled,
        "trust": role.trust,
        "max_session_seconds": role.max_session_seconds,
        "policies": role.policies,
        "boundary": (!role.boundary.is_empty()).then_some(&role.boundary),
        "boundary_policy": (!role.boundary_policy.is_empty()).then_some(&role.boundary_policy),
        "attached_policies": role.attached_policies,
        "description": role.description,
        "tags": role.tags,
        "unclaimed_names": role.unclaimed_names,
    })
}
