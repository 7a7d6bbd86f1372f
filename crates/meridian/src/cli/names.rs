//! Parses the options that name a caller or an operation. Every command takes the spellings that any other one prints.

use kms_audit::{CallerName, SpellingError, event_name};

/// Parses a caller, such as `orders`, `role/Shop` or an ARN.
pub(super) fn caller(text: &str) -> Result<String, SpellingError> {
    Ok(CallerName::parse(text)?.0.to_owned())
}

/// Parses an operation or a policy's action, and returns the operation.
pub(super) fn operation(text: &str) -> Result<String, SpellingError> {
    event_name(text).map(str::to_owned)
}

/// Parses the same, and returns the action. A name without a service is one of KMS.
pub(super) fn action(text: &str) -> Result<String, SpellingError> {
    event_name(text)?;
    let text = text.trim();
    Ok(if text.contains(':') { text.to_owned() } else { format!("kms:{text}") })
}
