//! Writes the structures of IAM's API model.

use crate::sigv4::{AmzDate, percent_encoded};
use crate::sts::xml::Elements;
use kms_service::{AccessKeyEntry, AccountDirectory, Entity, EntityKind, PolicyEntry, PolicyRef, PolicyUsage};
use kms_types::Timestamp;
use std::collections::BTreeMap;

/// Returns a kind as the names of members have it.
pub(super) const fn word(kind: EntityKind) -> &'static str {
    match kind {
        EntityKind::User => "User",
        EntityKind::Role => "Role",
        EntityKind::Policy => "Policy",
        EntityKind::Profile => "InstanceProfile",
    }
}

/// Writes an entity with all its members. A role lacks `RoleLastUsed`: its uses are unknown, and an empty one means none.
pub(super) fn whole(out: &mut Elements, directory: AccountDirectory<'_>, entity: &Entity) {
    let usage = if entity.kind() == EntityKind::Policy { directory.usage() } else { BTreeMap::new() };
    out.within(word(entity.kind()), |out| {
        summary(out, directory, entity, &usage);
        if let Entity::Policy(policy) = entity {
            description(out, &policy.description);
        }
        if let Some(boundary) = &entity.managed().boundary {
            out.within("PermissionsBoundary", |out| {
                // AWS sends this value, although its model has only `PermissionsBoundaryPolicy`.
                out.text("PermissionsBoundaryType", "Policy");
                out.text("PermissionsBoundaryArn", &directory.referred_arn(boundary));
            });
        }
        if !entity.tags().is_empty() {
            out.within("Tags", |out| entity.tags().iter().for_each(|(key, value)| tag(out, key, value)));
        }
    });
}

/// Writes the members that lists have too. Like AWS's, they lack tags, the boundary and a policy's description.
pub(super) fn summary(
    out: &mut Elements,
    directory: AccountDirectory<'_>,
    entity: &Entity,
    usage: &BTreeMap<&PolicyRef, PolicyUsage>,
) {
    out.text("Path", entity.path().as_str());
    name_and_id(out, entity);
    out.text("Arn", &directory.arn(entity));
    date(out, "CreateDate", entity.created_at());
    match entity {
        Entity::User(_) => {}
        Entity::Profile(profile) => out.within("Roles", |out| {
            if let Some(role) = directory.role_of(profile) {
                out.within("member", |out| summary(out, directory, &role, usage));
            }
        }),
        Entity::Role(role) => {
            document(out, "AssumeRolePolicyDocument", &directory.trust(role));
            description(out, &role.description);
            out.text("MaxSessionDuration", &role.max_session_seconds.to_string());
        }
        Entity::Policy(policy) => {
            let used = usage.get(&policy.reference()).copied().unwrap_or_default();
            out.text("DefaultVersionId", &version_id(policy.default_version));
            out.text("AttachmentCount", &used.attachments.to_string());
            out.text("PermissionsBoundaryUsageCount", &used.boundaries.to_string());
            out.text("IsAttachable", "true");
            let newest = policy.versions.values().next_back();
            date(out, "UpdateDate", newest.map_or(policy.created_at, |version| version.created_at));
        }
    }
}

pub(super) fn name_and_id(out: &mut Elements, entity: &Entity) {
    let word = word(entity.kind());
    out.text(&format!("{word}Name"), entity.name());
    out.text(&format!("{word}Id"), entity.unique_id());
}

/// Writes a tag as a member of a list.
pub(super) fn tag(out: &mut Elements, key: &str, value: &str) {
    out.within("member", |out| {
        out.text("Key", key);
        out.text("Value", value);
    });
}

/// Writes the members of a version, without its document.
pub(super) fn version(out: &mut Elements, policy: &PolicyEntry, number: u32) {
    out.text("VersionId", &version_id(number));
    out.text("IsDefaultVersion", &(number == policy.default_version).to_string());
    policy.versions.get(&number).into_iter().for_each(|version| date(out, "CreateDate", version.created_at));
}

pub(super) fn version_id(number: u32) -> String {
    format!("v{number}")
}

/// Writes the members of an access key, without its secret.
pub(super) fn access_key(out: &mut Elements, key: &AccessKeyEntry) {
    out.text("UserName", key.user.name.as_str());
    out.text("AccessKeyId", key.id.as_str());
    out.text("Status", if key.enabled { "Active" } else { "Inactive" });
    date(out, "CreateDate", key.created_at);
}

/// Writes a policy document, percent-encoded by RFC 3986. Some clients decode `+` as a space and others do not, so
/// neither character appears as it is.
pub(super) fn document(out: &mut Elements, name: &str, text: &str) {
    out.text(name, &percent_encoded(text.as_bytes()));
}

fn description(out: &mut Elements, text: &str) {
    if !text.is_empty() {
        out.text("Description", text);
    }
}

fn date(out: &mut Elements, name: &str, at: Timestamp) {
    out.text(name, &AmzDate::at(at).extended());
}
