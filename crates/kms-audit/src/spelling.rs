//! Callers and operations as people name them: in every spelling that a command prints or a policy uses.

/// A caller: an ARN, a unique ID, an access key ID, a bare name, or a short form such as `role/Shop`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CallerName<'a>(pub &'a str);

/// Why a name can match nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SpellingError {
    /// It has no text.
    #[error("the name is empty")]
    Empty,
    /// A table has cut it off.
    #[error("the name is cut off; --wide prints whole names")]
    CutOff,
    /// It is a pattern of a policy.
    #[error("give one name, without a wildcard")]
    Wildcard,
}

/// The kinds of ARNs that name callers, as their last part begins.
const KINDS: [&str; 3] = ["user/", "role/", "assumed-role/"];

impl<'a> CallerName<'a> {
    /// Reads a name that a person has typed or pasted.
    ///
    /// # Errors
    /// [`SpellingError`] if no caller can have the name.
    pub fn parse(text: &'a str) -> Result<Self, SpellingError> {
        whole_name(text).map(Self)
    }

    /// Returns whether this names the caller that has an ARN, or another name or ID. A role's name also means its sessions.
    #[must_use]
    pub fn means(self, caller: &str) -> bool {
        if self.0 == caller {
            return true;
        }
        let Some((account, resource)) = split_arn(caller) else {
            // A session's unique ID begins with that of its role.
            return self.is_role_id() && caller.split_once(':').is_some_and(|(role, _)| role == self.0);
        };
        let wanted = match split_arn(self.0) {
            Some((wanted_account, _)) if wanted_account != account => return false,
            Some((_, wanted)) => wanted,
            None => self.0,
        };

        let Some((kind, path)) = KINDS.iter().find_map(|kind| Some((*kind, resource.strip_prefix(kind)?))) else {
            return wanted == resource;
        };
        // A name is unique in its account, so a role's or user's path may be left out.
        let (kind, name) = match (kind, path.split_once('/')) {
            ("assumed-role/", Some((role, _session))) => ("role/", role),
            _ => (kind, last_word(path)),
        };
        wanted == resource || wanted == path || wanted == name || wanted.strip_prefix(kind) == Some(name)
    }

    /// Returns a word that every record of the caller has as a name of its own; `None` for a root user or a role's ID.
    pub(crate) fn word(self) -> Option<&'a str> {
        let resource = split_arn(self.0).map_or(self.0, |(_, resource)| resource);
        (resource != "root" && !self.is_role_id()).then(|| last_word(resource))
    }

    fn is_role_id(self) -> bool {
        self.0.starts_with("AROA") && !self.0.contains(':')
    }
}

/// Returns the `eventName` for an operation or a policy's action, such as `Decrypt` for `kms:Decrypt`.
///
/// # Errors
/// [`SpellingError`] if no operation can have the name.
pub fn event_name(text: &str) -> Result<&str, SpellingError> {
    let name = whole_name(text.rsplit(':').next().unwrap_or(text))?;
    // Policies have an action for each of the two keys of this operation.
    let is_re_encrypt = ["ReEncryptFrom", "ReEncryptTo"].iter().any(|action| action.eq_ignore_ascii_case(name));
    Ok(if is_re_encrypt { "ReEncrypt" } else { name })
}

fn whole_name(text: &str) -> Result<&str, SpellingError> {
    match text.trim() {
        "" => Err(SpellingError::Empty),
        name if name.contains('…') => Err(SpellingError::CutOff),
        name if name.contains('*') => Err(SpellingError::Wildcard),
        name => Ok(name),
    }
}

/// Returns the account and the last part of an ARN.
fn split_arn(text: &str) -> Option<(&str, &str)> {
    let mut parts = text.strip_prefix("arn:")?.splitn(5, ':').skip(3);
    parts.next().zip(parts.next())
}

fn last_word(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    const USER: &str = "arn:aws:iam::111122223333:user/team/orders";
    const ROLE: &str = "arn:aws:iam::111122223333:role/apps/Shop";
    const SESSION: &str = "arn:aws:sts::111122223333:assumed-role/Shop/pod-1";
    const ROOT: &str = "arn:aws:iam::111122223333:root";

    #[test]
    fn each_printed_spelling_means_its_callers_and_no_others() {
        for (text, meant) in [
            (USER, &[USER][..]),
            ("user/team/orders", &[USER]),
            ("team/orders", &[USER]),
            ("user/orders", &[USER]),
            ("orders", &[USER]),
            ("Shop", &[ROLE, SESSION]),
            ("role/Shop", &[ROLE, SESSION]),
            ("arn:aws:iam::111122223333:role/Shop", &[ROLE, SESSION]),
            ("role/apps/Shop", &[ROLE]),
            ("Shop/pod-1", &[SESSION]),
            ("assumed-role/Shop/pod-1", &[SESSION]),
            ("root", &[ROOT]),
            ("role/orders", &[]),
            ("user/Shop", &[]),
            ("arn:aws:iam::444455556666:role/Shop", &[]),
        ] {
            let name = CallerName::parse(text).unwrap();
            let found: Vec<&str> = [USER, ROLE, SESSION, ROOT].into_iter().filter(|arn| name.means(arn)).collect();
            assert_eq!(found, meant, "{text}");
        }
    }

    #[test]
    fn the_unique_id_of_a_role_means_its_sessions() {
        let meant = ["AROASHOP:pod-1", "AROASHOP2:pod-1", "AIDASHOP"].map(|id| CallerName("AROASHOP").means(id));
        assert_eq!((meant, CallerName("AROASHOP").word()), ([true, false, false], None));
    }

    #[test]
    fn actions_name_their_operations_and_patterns_are_refused() {
        for (text, name) in
            [("kms:Decrypt", "Decrypt"), ("sts:AssumeRole", "AssumeRole"), ("kms:ReEncryptTo", "ReEncrypt")]
        {
            assert_eq!(event_name(text), Ok(name));
        }
        assert_eq!(event_name("kms:GenerateDataKey*"), Err(SpellingError::Wildcard));
        assert_eq!(event_name("kms:"), Err(SpellingError::Empty));
        assert_eq!(CallerName::parse("Shop/po…"), Err(SpellingError::CutOff));
    }
}
