//! What an application does with a key.

/// One caller doing one operation with one key, named in one way.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct KeyUse {
    /// The user or role, such as `role/billing`.
    pub caller: String,
    /// The alias or the key ID. `ReEncrypt` has two keys, and some operations have none.
    pub keys: Vec<String>,
    /// The name of the operation.
    pub operation: &'static str,
}

/// Returns the [`KeyUse::caller`] for the ARN of a principal. All sessions of a role are one caller.
#[must_use]
pub fn caller_name(arn: &str) -> String {
    let resource = arn.splitn(6, ':').last().unwrap_or(arn);
    match resource.strip_prefix("assumed-role/") {
        Some(session) => format!("role/{}", session.split('/').next().unwrap_or(session)),
        None => resource.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_session_has_the_name_of_its_role() {
        assert_eq!(caller_name("arn:aws:sts::111122223333:assumed-role/app/i-1"), "role/app");
        assert_eq!(caller_name("arn:aws:iam::111122223333:user/team/ci"), "user/team/ci");
    }
}
