//! The access keys of a seed's users, in a shared credentials file of AWS with one profile for each user.

use anyhow::Context as _;
use kms_files::files;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

/// Returns the file of the cluster in this directory.
pub(crate) fn file(directory: &Path) -> PathBuf {
    directory.join("credentials")
}

/// Returns a user's access key ID and secret.
pub(crate) fn find(directory: &Path, user: &str) -> anyhow::Result<Option<(String, String)>> {
    Ok(all(directory)?.into_iter().find(|[name, ..]| name == user).map(|[_, id, secret]| (id, secret)))
}

/// Returns the name, the access key ID and the secret of each user.
pub(crate) fn all(directory: &Path) -> anyhow::Result<Vec<[String; 3]>> {
    let profile = |lines: &[&str]| {
        let [heading, id, secret] = lines else { return None };
        let name = heading.strip_circumfix('[', ']')?;
        Some([name, id.split_once(" = ")?.1, secret.split_once(" = ")?.1].map(str::to_owned))
    };
    Ok(read(directory)?.lines().collect::<Vec<_>>().windows(3).filter_map(profile).collect())
}

/// Adds or replaces a user's profile.
pub(super) fn put(directory: &Path, user: &str, access_key_id: &str, secret: &str) -> anyhow::Result<()> {
    let mut profiles = all(directory)?;
    profiles.retain(|[name, ..]| name != user);
    profiles.push([user, access_key_id, secret].map(str::to_owned));

    let profile = |[name, id, secret]: &[String; 3]| {
        format!("[{name}]\naws_access_key_id = {id}\naws_secret_access_key = {secret}\n\n")
    };
    let path = file(directory);
    files::replace(&path, profiles.iter().map(profile).collect::<String>().as_bytes(), 0o600)
        .with_context(|| format!("cannot write {}", path.display()))
}

fn read(directory: &Path) -> anyhow::Result<String> {
    let path = file(directory);
    match std::fs::read_to_string(&path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(String::new()),
        text => text.with_context(|| format!("cannot read {}", path.display())),
    }
}
