//! The secrets with which the agent verifies requests: the program's access keys, and sessions issued through the agent.

use kms_aws::SigningSecret;
use kms_crypto::SecretAccessKey;
use kms_types::Timestamp;
use serde_json::Value;
use std::collections::BTreeMap;

/// Sessions in memory. A further one replaces the one that expires first.
const SESSIONS_MAX: usize = 4096;
/// Access keys in memory. A further one replaces the one that was read longest ago.
const ACCESS_KEYS_MAX: usize = 1024;

/// The secret of an access key, and its owner.
#[derive(Clone, Debug)]
pub(crate) struct Known {
    pub(crate) secret: SigningSecret,
    /// A name that stays when the credentials are renewed: the role or the profile, or else the access key ID.
    pub(crate) caller: String,
    /// A digest of the policy and tags of a session that was issued through the agent.
    pub(crate) terms: Option<u64>,
    /// The principal's ARN, once a Region has reported it.
    principal: Option<String>,
}

impl Known {
    pub(crate) fn new(secret: SecretAccessKey, caller: String) -> Self {
        Self { secret: SigningSecret::new(secret), caller, terms: None, principal: None }
    }
}

/// Secrets by access key ID. Only a Region checks a session token.
#[derive(Debug, Default)]
pub(crate) struct Credentials {
    /// With the time at which each was last read.
    access_keys: BTreeMap<String, (Known, Timestamp)>,
    /// With their expiry.
    sessions: BTreeMap<String, (Known, Timestamp)>,
}

impl Credentials {
    pub(crate) fn find(&self, access_key: &str, now: Timestamp) -> Option<Known> {
        let session = self.sessions.get(access_key).filter(|(_, expires)| *expires > now);
        session.or_else(|| self.access_keys.get(access_key)).map(|(known, _)| known.clone())
    }

    pub(crate) fn principal(&self, access_key: &str) -> Option<String> {
        self.sessions.get(access_key).or_else(|| self.access_keys.get(access_key))?.0.principal.clone()
    }

    pub(crate) fn set_principal(&mut self, access_key: &str, arn: &str) {
        if let Some((known, _)) = self.sessions.get_mut(access_key).or_else(|| self.access_keys.get_mut(access_key)) {
            known.principal = Some(arn.to_owned());
        }
    }

    /// Adds access keys. The former ones stay, because an SDK reads its file only once.
    pub(crate) fn add(&mut self, access_keys: impl IntoIterator<Item = (String, Known)>, now: Timestamp) {
        for (id, known) in access_keys {
            let principal = self.access_keys.remove(&id).and_then(|(former, _)| former.principal);
            make_room(&mut self.access_keys, ACCESS_KEYS_MAX);
            self.access_keys.insert(id, (Known { principal, ..known }, now));
        }
    }

    pub(crate) fn forget_access_keys(&mut self) {
        self.access_keys.clear();
    }

    /// Drops the expired sessions, and returns the number of the others.
    pub(crate) fn live_sessions(&mut self, now: Timestamp) -> usize {
        self.sessions.retain(|_, (_, expires)| *expires > now);
        self.sessions.len()
    }

    /// Keeps the session in a successful answer of STS, if it has one.
    pub(crate) fn learn(&mut self, answer: &[u8], caller: &str, terms: u64, now: Timestamp) {
        let Some((access_key, secret, expires)) = in_xml(answer).or_else(|| in_json(answer)) else { return };
        let Ok(expires) = u64::try_from(expires.as_millisecond()) else { return };
        self.live_sessions(now);
        make_room(&mut self.sessions, SESSIONS_MAX);
        let known = Known::new(SecretAccessKey::new(secret), caller.to_owned());
        self.sessions.insert(access_key, (Known { terms: Some(terms), ..known }, Timestamp::from_millis(expires)));
    }
}

/// Removes the entry with the earliest time from a full map.
fn make_room(secrets: &mut BTreeMap<String, (Known, Timestamp)>, limit: usize) {
    if secrets.len() >= limit {
        let first = secrets.iter().min_by_key(|(_, (_, time))| *time).map(|(id, _)| id.clone());
        secrets.remove(&first.unwrap_or_default());
    }
}

/// Returns the text of the first element with this name. Other texts cannot imitate it, because XML escapes `<`.
pub(crate) fn element<'a>(xml: &'a [u8], name: &str) -> Option<&'a str> {
    let (_, rest) = str::from_utf8(xml).ok().filter(|xml| xml.starts_with('<'))?.split_once(&format!("<{name}>"))?;
    Some(rest.split_once('<')?.0)
}

fn in_xml(answer: &[u8]) -> Option<(String, String, jiff::Timestamp)> {
    let text = |name| element(answer, name);
    Some((text("AccessKeyId")?.to_owned(), text("SecretAccessKey")?.to_owned(), text("Expiration")?.parse().ok()?))
}

fn in_json(answer: &[u8]) -> Option<(String, String, jiff::Timestamp)> {
    let answer: Value = serde_json::from_slice(answer).ok()?;
    // The names of both levels contain the operation's.
    let response = answer.as_object()?.values().next()?.as_object()?;
    let issued = response.values().find_map(|result| result.get("Credentials"))?;
    let since_epoch = std::time::Duration::try_from_secs_f64(issued["Expiration"].as_f64()?).ok()?;
    let expires = jiff::Timestamp::UNIX_EPOCH.checked_add(since_epoch).ok()?;
    Some((issued["AccessKeyId"].as_str()?.to_owned(), issued["SecretAccessKey"].as_str()?.to_owned(), expires))
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn second(count: u64) -> Timestamp {
        Timestamp::from_millis(count * 1000)
    }

    fn json(id: usize, expires: usize) -> Vec<u8> {
        let issued = format!(r#"{{"AccessKeyId":"K{id}","SecretAccessKey":"j","Expiration":{expires}.0}}"#);
        format!(r#"{{"AssumeRoleResponse":{{"AssumeRoleResult":{{"Credentials":{issued}}},"ResponseMetadata":{{}}}}}}"#)
            .into()
    }

    #[test]
    fn a_session_of_either_encoding_is_known_until_it_expires() {
        let mut known = Credentials::default();
        let xml = "<R><AccessKeyId>X</AccessKeyId><SecretAccessKey>x</SecretAccessKey>\
                   <Expiration>1970-01-01T00:01:00Z</Expiration></R>";
        for answer in [xml.as_bytes(), &json(1, 60), b"<R><Arn>a</Arn></R>", b"{}"] {
            known.learn(answer, "role/one", 0, second(0));
        }
        let secrets = |at| ["X", "K1"].map(|id| known.find(id, second(at)).map(|it| it.secret.expose().to_owned()));
        assert_eq!(secrets(59), [Some("x".to_owned()), Some("j".to_owned())]);
        assert_eq!(secrets(60), [None, None]);
        assert_eq!([known.live_sessions(second(59)), known.live_sessions(second(60))], [2, 0]);
    }

    #[test]
    fn the_session_that_expires_first_makes_room() {
        let mut known = Credentials::default();
        let secret = Known::new(SecretAccessKey::new(String::new()), String::new());
        known.sessions.extend((1..SESSIONS_MAX).map(|id| (id.to_string(), (secret.clone(), second(99)))));
        known.learn(&json(1, 50), "role/one", 0, second(0));
        known.learn(&json(2, 60), "role/one", 0, second(0));
        assert_eq!(known.live_sessions(second(0)), SESSIONS_MAX);
        assert_eq!(["K1", "K2"].map(|id| known.find(id, second(0)).is_some()), [false, true]);
    }
}
