//! Checks of key policy documents that CreateKey, ReplicateKey, PutKeyPolicy and GetKeyPolicy share.

use crate::KmsError;
use crate::authorise::Access;
use kms_policy::{DocumentKind, PolicyDocument, PolicyError};
use kms_types::limits;

/// The name of the one policy that a key has.
pub(crate) const DEFAULT_POLICY_NAME: &str = "default";

/// Returns whether a request means the default policy, the only one of a key. This is also the default if the name is
/// absent.
pub(crate) fn is_default_policy(name: Option<&str>) -> bool {
    name.is_none_or(|name| name == DEFAULT_POLICY_NAME)
}

/// Checks size and form, and compiles the document. A document that is too large is a quota error, as on AWS, not a
/// validation error.
pub(crate) fn check_policy(policy: &str) -> Result<PolicyDocument, KmsError> {
    let characters = policy.chars().filter(|c| !c.is_ascii_whitespace()).count();
    if characters > limits::KEY_POLICY_CHARS_MAX {
        return Err(KmsError::LimitExceeded(format!(
            "Keys support only policies up to {} characters long in this region. The supplied policy was {characters} \
             characters long.",
            limits::KEY_POLICY_CHARS_MAX,
        )));
    }
    if policy.len() > limits::KEY_POLICY_BYTES_MAX {
        let (size, limit) = (policy.len(), limits::KEY_POLICY_BYTES_MAX);
        let error = PolicyError::TooLong { what: "bytes with its white space", size, limit };
        return Err(KmsError::LimitExceeded(error.to_string()));
    }
    PolicyDocument::parse(policy, DocumentKind::Key).map_err(|error| match error {
        PolicyError::InvalidArn => KmsError::InvalidArn("An ARN in the specified key policy is invalid."),
        other => KmsError::MalformedPolicy(other.to_string()),
    })
}

/// Performs the lockout safety check: the caller that stores a policy must be able to replace it. `access` can be for
/// any action but must have the condition keys of the key. `key_arn` is the ARN of the policy's key.
pub(crate) fn check_lockout(access: &Access<'_>, key_arn: &str, policy: &PolicyDocument) -> Result<(), KmsError> {
    if access.may_put_next_policy(policy, key_arn) {
        return Ok(());
    }
    Err(KmsError::MalformedPolicy(
        "The new key policy will not allow you to update the key policy in the future.".to_owned(),
    ))
}
