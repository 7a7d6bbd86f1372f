//! The messages of denied requests: AWS's texts ("Troubleshoot access denied error messages" in the IAM User Guide, and
//! responses of AWS KMS). They name the kind of policy that lacks a permission, and never the statement or grant that
//! decided. For a key in another account the message is the same as for a missing key.

use super::{Access, Resource};
use crate::{IdentityKind, KmsError};
use kms_policy::{Decision, Denied, PolicySource};
use std::borrow::Cow;

/// AWS's text for a ciphertext of a missing key, or of a key in another account that does not permit the access.
pub(crate) const UNKNOWN_CIPHERTEXT: &str = "The ciphertext refers to a customer master key that does not exist, does not exist in this region, or you are not \
     allowed to access.";

/// AWS's text for a missing key, or for a key in another account that does not permit the access.
const NOTHING_THERE: &str = "this resource because the resource does not exist in this Region, no resource-based policies \
     allow access, or a resource-based policy explicitly denies access";

impl Access<'_> {
    /// Denies access to a key or alias of an account that cannot exist, as for any other account.
    pub(crate) fn denied_elsewhere(&self) -> KmsError {
        self.caller.details.decided(&Decision::Denied(Denied::CrossAccount));
        KmsError::AccessDenied(format!("{} {NOTHING_THERE}", self.start()))
    }

    pub(super) fn denied(&self, resource: Resource<'_>, denied: &Denied) -> KmsError {
        if *denied == Denied::Misplaced {
            tracing::error!(action = %self.context.action(), "an action was authorised on a resource that it does not have");
            return KmsError::Internal;
        }
        let start = self.start();
        let text = match resource {
            Resource::Key(entry) if self.is_hidden(resource, denied) => return self.denied_absent(entry),
            Resource::Ciphertext(_) if self.is_hidden(resource, denied) => UNKNOWN_CIPHERTEXT.to_owned(),
            Resource::Absent(arn) => match denied {
                Denied::Explicit(_) => format!("{start} resource: {arn} {}", self.reason(denied)),
                _ => format!("{start} {NOTHING_THERE}"),
            },
            Resource::Key(entry) => format!("{start} resource: {} {}", entry.arn_text(), self.reason(denied)),
            Resource::Ciphertext(_) => {
                format!("{start} the resource associated with this ciphertext {}", self.reason(denied))
            }
            Resource::Remote(key) => format!("{start} resource: {} {}", key.arn, self.reason(denied)),
            Resource::New(arn) | Resource::Principal(arn) => format!("{start} resource: {arn} {}", self.reason(denied)),
            Resource::Alias(arn) => format!("{start} resource: {arn} {}", self.reason(denied)),
            // Services other than KMS name no resource.
            Resource::Account if !self.context.action().is_of_kms() => {
                format!("{} {}", start.trim_end_matches(" on"), self.reason(denied))
            }
            Resource::Account => format!("{start} resource: * {}", self.reason(denied)),
            Resource::Role(..) if matches!(self.caller.identity.kind, IdentityKind::Federated(_)) => {
                format!("Not authorized to perform {}", self.context.action())
            }
            // STS gives no reason. Its message is the same for a missing role.
            Resource::Role(arn, _) => format!("{start} resource: {arn}"),
        };
        KmsError::AccessDenied(text)
    }

    /// Returns the error that the caller would get if the key did not exist.
    fn denied_absent(&self, entry: &crate::KeyEntry) -> KmsError {
        let absent = Resource::Absent(&entry.arn());
        match self.decide(absent) {
            Decision::Denied(denied) => self.denied(absent, &denied),
            // Unreachable: the default key policy allows no principal of another account.
            Decision::Allowed(_) => KmsError::KeyNotFound(entry.arn()),
        }
    }

    /// Returns whether the key belongs to another account and that account's policies or grants do not permit the
    /// access.
    fn is_hidden(&self, resource: Resource<'_>, denied: &Denied) -> bool {
        let owner = match resource {
            Resource::Key(entry) | Resource::Ciphertext(entry) => entry.record.account,
            _ => return false,
        };
        let by_key = match denied {
            Denied::NoKeyPolicy | Denied::CrossAccount | Denied::Misplaced => true,
            Denied::Explicit(statement) => statement.source == PolicySource::Key,
            Denied::NoIdentityPolicy | Denied::Boundary | Denied::SessionPolicy => false,
        };
        owner != self.caller.account() && by_key
    }

    fn start(&self) -> String {
        format!("User: {} is not authorized to perform: {} on", self.caller.arn(), self.context.action())
    }

    fn reason(&self, denied: &Denied) -> Cow<'static, str> {
        let missing =
            |policy: &str| Cow::Owned(format!("because no {policy} allows the {} action", self.context.action()));
        match denied {
            Denied::Explicit(statement) => Cow::Borrowed(match statement.source {
                PolicySource::Key | PolicySource::Trust => "with an explicit deny in a resource-based policy",
                PolicySource::Identity(_) => "with an explicit deny in an identity-based policy",
                PolicySource::Boundary(_) => "with an explicit deny in a permissions boundary",
                PolicySource::Session(_) => "with an explicit deny in a session policy",
            }),
            Denied::NoIdentityPolicy => missing("identity-based policy"),
            Denied::NoKeyPolicy | Denied::CrossAccount | Denied::Misplaced => missing("resource-based policy"),
            Denied::Boundary => missing("permissions boundary"),
            Denied::SessionPolicy => missing("session policy"),
        }
    }
}
