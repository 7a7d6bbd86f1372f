//! The directory of principals, as operators change it. Every change is in the audit log, with the names that IAM's own
//! events have where there is one.

mod entities;
mod roles;
mod users;

use super::status::with_code;
use kms_audit::{Elements, Member};
use kms_core::control::identity::RecipientBoxes;
use kms_core::control::{ControlState, RegionRole};
use kms_service::IdentityError;
use kms_types::{AccountId, IamName, IamPath};
use tonic::{Code, Status};

pub(super) use roles::RolesService;
pub(super) use users::IdentityService;

/// Returns the status of an access key as in IAM's `UpdateAccessKey`.
const fn status_word(enabled: bool) -> &'static str {
    if enabled { "Active" } else { "Inactive" }
}

/// Returns the Regions that serve requests but have no box that they can open.
fn missing_in(boxes: &RecipientBoxes, control: &ControlState) -> Vec<String> {
    let serving = control.regions().filter(|region| region.role == RegionRole::Full);
    let has = |region| boxes.get(region).is_some_and(|sealed| control.is_recipient(region, sealed));
    serving.filter(|entry| !has(&entry.region)).map(|entry| entry.region.to_string()).collect()
}

/// Parses the account of a list request; `None` for all accounts.
fn listed_account(text: &str) -> Result<Option<AccountId>, Status> {
    let parse = |text| AccountId::parse(text).map_err(|_invalid| invalid("an account is twelve digits"));
    Some(text).filter(|text| !text.is_empty()).map(parse).transpose()
}

/// Refuses a name that breaks a rule, and states its length.
fn misnamed(rule: &str, name: &str) -> Status {
    invalid(&format!("{rule}; this one has {} characters", name.chars().count()))
}

/// Parses the path of a user or a role. An empty text means the default.
fn iam_path(value: &str) -> Result<IamPath, Status> {
    let path = if value.is_empty() { Ok(IamPath::default()) } else { IamPath::parse(value) };
    path.map_err(|_invalid| misnamed("a path begins and ends with / and has at most 512 characters", value))
}

fn policy_name(value: &str) -> Result<IamName, Status> {
    IamName::parse(value).map_err(|_invalid| {
        misnamed(
            "the name of a policy has 1 to 128 characters, which are letters, digits and any of + = , . @ _ -",
            value,
        )
    })
}

fn invalid(text: &str) -> Status {
    from_identity(&IdentityError::Invalid(text.to_owned()))
}

/// Returns the status of an error. Its code is that of IAM ("Common Errors" and the actions' own in the IAM API
/// Reference).
fn from_identity(error: &IdentityError) -> Status {
    let (code, name) = match error {
        IdentityError::Exists(_) => (Code::AlreadyExists, "EntityAlreadyExists"),
        IdentityError::NotFound(_) => (Code::NotFound, "NoSuchEntity"),
        // A limit that stays: trying again does not help.
        IdentityError::Limit(_) => (Code::FailedPrecondition, "LimitExceeded"),
        IdentityError::Policy(_) => (Code::InvalidArgument, "MalformedPolicyDocument"),
        IdentityError::Invalid(_) => (Code::InvalidArgument, "ValidationError"),
        IdentityError::Conflict(_) => (Code::FailedPrecondition, "DeleteConflict"),
        IdentityError::Denied(_) => (Code::PermissionDenied, "AccessDenied"),
        IdentityError::Busy => (Code::ResourceExhausted, "Throttling"),
        IdentityError::NoMajority | IdentityError::Starting | IdentityError::UnfinishedUpgrade => {
            (Code::Unavailable, "ServiceUnavailable")
        }
        IdentityError::Internal => (Code::Internal, "ServiceFailure"),
    };
    with_code(code, error.to_string(), name)
}

/// Reads account and name of a user or a role.
fn principal_name(kind: &str, account: &str, name: &str) -> Result<(AccountId, IamName), Status> {
    let account = AccountId::parse(account).map_err(|_invalid| invalid("an account is twelve digits"))?;
    let name = IamName::parse_principal(name).map_err(|_invalid| {
        let rule =
            format!("the name of a {kind} has 1 to 64 characters, which are letters, digits and any of + = , . @ _ -");
        misnamed(&rule, name)
    })?;
    Ok((account, name))
}

/// Returns the user or the role of a request, as its record shows it.
fn shown_name(member: Member, account: &str, name: &str) -> Elements<'static> {
    Elements::new().text(Member::ACCOUNT_ID, account.to_owned()).text(member, name.to_owned())
}
