//! Encodes changes that depend on the state of the directory that their proposer has read.

use super::{
    carried_row, managed, parse_access_key, parse_carried_row, parse_path, parse_principal_id, principal_id, role,
};
use crate::format::Format;
use crate::{FormatError, state::v1 as pb};
use kms_core::control::identity::{DirectoryEdit, IdentityBody};
use kms_types::IamName;
use pb::edit_directory::{Edit, Rename};

pub(super) fn command(seen: u64, edit: &DirectoryEdit) -> pb::EditDirectory {
    let edit = match edit {
        DirectoryEdit::Put(row) => Edit::Put(carried_row(row)),
        DirectoryEdit::Rename { user, name, path, unique_id } => Edit::Rename(Rename {
            user: Some(principal_id(user)),
            name: name.to_string(),
            path: path.as_str().to_owned(),
            unique_id: unique_id.clone(),
        }),
        DirectoryEdit::DeleteUser(id) => Edit::DeleteUser(principal_id(id)),
        DirectoryEdit::DeleteRole(id) => Edit::DeleteRole(role::id(id)),
        DirectoryEdit::DeleteAccessKey(id) => Edit::DeleteAccessKey(id.to_string()),
        DirectoryEdit::DeletePolicy(id) => Edit::DeletePolicy(managed::id(id)),
        DirectoryEdit::DeleteProfile(id) => Edit::DeleteInstanceProfile(managed::id(id)),
    };
    pb::EditDirectory { seen, edit: Some(edit) }
}

pub(super) fn parse_command(f: Format, m: pb::EditDirectory) -> Result<IdentityBody, FormatError> {
    let edit = match f.required(m.edit, "kind of change")? {
        Edit::Put(row) => DirectoryEdit::Put(parse_carried_row(f, &row)?),
        Edit::Rename(rename) => DirectoryEdit::Rename {
            user: parse_principal_id(f, rename.user)?,
            name: f.required(IamName::parse_principal(&rename.name).ok(), "name of a principal")?,
            path: parse_path(f, &rename.path)?,
            unique_id: rename.unique_id,
        },
        Edit::DeleteUser(id) => DirectoryEdit::DeleteUser(parse_principal_id(f, Some(id))?),
        Edit::DeleteRole(id) => DirectoryEdit::DeleteRole(role::parse_id(f, Some(id))?),
        Edit::DeleteAccessKey(id) => DirectoryEdit::DeleteAccessKey(parse_access_key(f, &id)?),
        Edit::DeletePolicy(id) => DirectoryEdit::DeletePolicy(managed::parse_id(f, &id)?),
        Edit::DeleteInstanceProfile(id) => DirectoryEdit::DeleteProfile(managed::parse_id(f, &id)?),
    };
    Ok(IdentityBody::Edit { seen: m.seen, edit })
}
