//! Reads the sessions that the AWS CLI keeps between its runs. The agent of an earlier run has seen them issued, if any has.

use crate::credentials::Known;
use kms_crypto::SecretAccessKey;
use serde::Deserialize;
use std::fs::{self, File};
use std::io::BufReader;
use std::path::Path;

/// Longest file, in bytes. A session has a few kilobytes.
const FILE_BYTES_MAX: u64 = 64 << 10;

/// An answer of STS, as versions 1 and 2 of the CLI store it.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Cached {
    credentials: Issued,
    assumed_role_user: RoleUser,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Issued {
    access_key_id: String,
    secret_access_key: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct RoleUser {
    arn: String,
}

/// Returns the sessions with wanted access key IDs. The others may belong to AWS, so the agent does not keep them.
///
/// The Regions check a session's token and its expiry.
pub(crate) fn sessions(directory: &Path, is_wanted: impl Fn(&str) -> bool) -> Vec<(String, Known)> {
    let mut found = Vec::new();
    for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
        if let Some(Cached { credentials, assumed_role_user }) = read(&entry.path())
            && is_wanted(&credentials.access_key_id)
        {
            let secret = SecretAccessKey::new(credentials.secret_access_key);
            let caller = kms_failover::caller_name(&assumed_role_user.arn);
            found.push((credentials.access_key_id, Known::new(secret, caller)));
        }
    }
    found
}

/// Returns `None` for anything but a session, because the CLI keeps other files there too.
fn read(path: &Path) -> Option<Cached> {
    let metadata = path.metadata().ok()?;
    if !metadata.is_file() || metadata.len() > FILE_BYTES_MAX {
        return None;
    }
    serde_json::from_reader(BufReader::new(File::open(path).ok()?)).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn only_wanted_sessions_are_read_and_other_files_are_skipped() {
        let directory = tempfile::tempdir().unwrap();
        for id in ["WANTED", "OTHER"] {
            let cached = json!({
                "Credentials": {"AccessKeyId": id, "SecretAccessKey": "s", "Expiration": "2030-01-01T00:00:00UTC"},
                "AssumedRoleUser": {"Arn": "arn:aws:sts::111122223333:assumed-role/job/one"},
            });
            fs::write(directory.path().join(format!("{id}.json")), cached.to_string()).unwrap();
        }
        fs::write(directory.path().join("session.db"), [0, 159]).unwrap();

        let found = sessions(directory.path(), |id| id == "WANTED");
        let found: Vec<_> = found.iter().map(|(id, known)| [id, &known.caller, known.secret.expose()]).collect();
        assert_eq!(found, [["WANTED", "role/job", "s"]]);
        assert!(sessions(&directory.path().join("absent"), |_| true).is_empty());
    }
}
