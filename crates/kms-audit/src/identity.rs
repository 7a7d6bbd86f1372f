//! Who acted, as CloudTrail's `userIdentity` shows it.

use crate::json::JsonLine;
use crate::record::NAME_BYTES_MAX;
use kms_types::{AccountId, Timestamp};

/// The caller. Access key IDs are names and not secrets; secret keys and session tokens have no place here.
#[derive(Clone, Copy, Debug)]
pub enum Identity<'a> {
    /// The root user of an account.
    Root {
        /// The root user's ARN.
        arn: &'a str,
        /// The account.
        account: AccountId,
        /// The access key that signed.
        access_key_id: Option<&'a str>,
    },
    /// A user.
    User(UserIdentity<'a>),
    /// A session of a role.
    AssumedRole(RoleIdentity<'a>),
    /// A caller with the token of an identity provider.
    WebIdentity {
        /// ARN of the provider.
        provider: &'a str,
        /// ARN of the provider, audience and subject of the token, joined by colons.
        principal_id: &'a str,
        /// Subject of the token.
        subject: &'a str,
    },
    /// An operator, by the name in the certificate.
    Operator {
        /// The name.
        name: &'a str,
        /// The serial number of the certificate.
        serial: Option<&'a str>,
    },
    /// A service on behalf of an account, such as the second half of an operation in another Region.
    Service {
        /// The account that it acts for.
        account: Option<AccountId>,
        /// The service's name.
        invoked_by: &'a str,
    },
    /// A caller that was not authenticated.
    Unknown {
        /// The access key that the request named.
        access_key_id: Option<&'a str>,
    },
}

/// A user of an account.
#[derive(Clone, Copy, Debug)]
pub struct UserIdentity<'a> {
    /// The user's ARN.
    pub arn: &'a str,
    /// The user's unique ID.
    pub principal_id: &'a str,
    /// The user's account.
    pub account: AccountId,
    /// The access key that signed; absent for mutual TLS.
    pub access_key_id: Option<&'a str>,
    /// The user's name.
    pub user_name: &'a str,
}

/// A session of a role.
#[derive(Clone, Copy, Debug)]
pub struct RoleIdentity<'a> {
    /// The session's ARN (`arn:aws:sts::…:assumed-role/…`).
    pub arn: &'a str,
    /// Unique ID of the role, a colon and the session's name.
    pub principal_id: &'a str,
    /// The role's account.
    pub account: AccountId,
    /// The temporary access key that signed.
    pub access_key_id: Option<&'a str>,
    /// The role's ARN.
    pub role_arn: &'a str,
    /// The role's unique ID.
    pub role_id: &'a str,
    /// The role's name.
    pub role_name: &'a str,
    /// When the session began.
    pub session_created_at: Timestamp,
}

/// The members of `userIdentity` that readers use. A record lacks those that are `None`.
#[derive(Debug, Default)]
pub(crate) struct Names<'a> {
    pub(crate) arn: Option<&'a str>,
    pub(crate) principal_id: Option<&'a str>,
    pub(crate) access_key_id: Option<&'a str>,
    pub(crate) user_name: Option<&'a str>,
    pub(crate) identity_provider: Option<&'a str>,
    pub(crate) invoked_by: Option<&'a str>,
    pub(crate) session: Option<&'a RoleIdentity<'a>>,
}

impl Identity<'_> {
    /// Returns the names that [`Self::write`] writes.
    pub(crate) fn names(&self) -> Names<'_> {
        let none = Names::default();
        match self {
            Self::Root { arn, account, access_key_id } => {
                Names { arn: Some(arn), principal_id: Some(account.as_str()), access_key_id: *access_key_id, ..none }
            }
            Self::User(user) => Names {
                arn: Some(user.arn),
                principal_id: Some(user.principal_id),
                access_key_id: user.access_key_id,
                user_name: Some(user.user_name),
                ..none
            },
            Self::AssumedRole(role) => Names {
                arn: Some(role.arn),
                principal_id: Some(role.principal_id),
                access_key_id: role.access_key_id,
                session: Some(role),
                ..none
            },
            Self::WebIdentity { provider, principal_id, subject } => Names {
                principal_id: Some(principal_id),
                user_name: Some(subject),
                identity_provider: Some(provider),
                ..none
            },
            Self::Operator { name, .. } => Names { principal_id: Some(name), ..none },
            Self::Service { invoked_by, .. } => Names { invoked_by: Some(invoked_by), ..none },
            Self::Unknown { access_key_id } => Names { principal_id: Some(""), access_key_id: *access_key_id, ..none },
        }
    }

    /// Writes the member `userIdentity`.
    pub(crate) fn write(&self, line: &mut JsonLine) {
        line.open("userIdentity");
        match self {
            Self::Root { arn, account, access_key_id } => {
                line.word("type", "Root");
                line.account("principalId", account);
                line.word("arn", arn);
                line.account("accountId", account);
                named(line, "accessKeyId", *access_key_id);
            }
            Self::User(user) => {
                line.word("type", "IAMUser");
                line.text("principalId", user.principal_id, NAME_BYTES_MAX);
                line.text("arn", user.arn, NAME_BYTES_MAX);
                line.account("accountId", &user.account);
                named(line, "accessKeyId", user.access_key_id);
                line.text("userName", user.user_name, NAME_BYTES_MAX);
            }
            Self::AssumedRole(role) => role.write(line),
            Self::WebIdentity { provider, principal_id, subject } => {
                line.word("type", "WebIdentityUser");
                line.text("principalId", principal_id, NAME_BYTES_MAX);
                line.text("userName", subject, NAME_BYTES_MAX);
                line.text("identityProvider", provider, NAME_BYTES_MAX);
            }
            Self::Operator { name, serial } => {
                line.word("type", "Operator");
                line.text("principalId", name, NAME_BYTES_MAX);
                if let Some(serial) = serial {
                    line.text("certificateSerial", serial, NAME_BYTES_MAX);
                }
            }
            Self::Service { account, invoked_by } => {
                if let Some(account) = account {
                    line.account("accountId", account);
                }
                line.text("invokedBy", invoked_by, NAME_BYTES_MAX);
            }
            Self::Unknown { access_key_id } => {
                line.word("type", "Unknown");
                line.word("principalId", "");
                line.word("accountId", "");
                named(line, "accessKeyId", *access_key_id);
            }
        }
        line.close();
    }
}

impl RoleIdentity<'_> {
    fn write(&self, line: &mut JsonLine) {
        line.word("type", "AssumedRole");
        line.text("principalId", self.principal_id, NAME_BYTES_MAX);
        line.text("arn", self.arn, NAME_BYTES_MAX);
        line.account("accountId", &self.account);
        named(line, "accessKeyId", self.access_key_id);
        line.open("sessionContext");
        line.open("sessionIssuer");
        line.word("type", "Role");
        line.text("principalId", self.role_id, NAME_BYTES_MAX);
        line.text("arn", self.role_arn, NAME_BYTES_MAX);
        line.account("accountId", &self.account);
        line.text("userName", self.role_name, NAME_BYTES_MAX);
        line.close();
        line.open("attributes");
        line.event_time("creationDate", self.session_created_at);
        line.word("mfaAuthenticated", "false");
        line.close();
        line.close();
    }
}

fn named(line: &mut JsonLine, name: &str, value: Option<&str>) {
    if let Some(value) = value {
        line.text(name, value, NAME_BYTES_MAX);
    }
}
