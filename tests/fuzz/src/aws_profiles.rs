//! AWS's `config` and `credentials` files. An input is the text of a file, and is read as both kinds.

use kms_aws_client::profiles::{FileKind, Profile, parse};

const KEYS: [&str; 4] = ["region", "aws_secret_access_key", "credential_process", "kms.endpoint_url"];

/// The name of a profile, and its values of `KEYS`.
type Values = (String, [Option<String>; KEYS.len()]);

fn read(text: &str, kind: FileKind) -> Result<Vec<Values>, usize> {
    let values = |profile: &Profile| (profile.name.clone(), KEYS.map(|key| profile.get(key).map(str::to_owned)));
    Ok(parse(text, kind)?.iter().map(values).collect())
}

/// Checks that line endings, comments and a further profile change no profile.
pub fn check(input: &[u8]) -> bool {
    let Ok(text) = std::str::from_utf8(input) else { return false };
    [FileKind::Config, FileKind::Credentials].into_iter().all(|kind| check_as(text, kind))
}

fn check_as(text: &str, kind: FileKind) -> bool {
    let result = read(text, kind);
    assert_eq!(read(&text.replace('\n', "\r\n"), kind), result);
    let profiles = match result {
        Ok(profiles) => profiles,
        Err(line) => {
            assert!((1..=text.lines().count()).contains(&line));
            return false;
        }
    };
    assert_eq!(read(&text.replace('\n', "\n\n  # region = note\n"), kind).unwrap(), profiles);

    // No profile of the text has a name as long as this one.
    let name = "n".repeat(text.len() + 1);
    let mut extended = read(&format!("{text}\n[profile {name}]\naws_secret_access_key = other"), kind).unwrap();
    let (_, added) = extended.pop().unwrap();
    assert_eq!(added, [None, Some("other".to_owned()), None, None]);
    assert_eq!(extended, profiles);
    true
}

/// Returns files with comments, quoted names, nested keys and a repeated section.
pub fn seeds() -> Vec<Vec<u8>> {
    let files = [
        "[default]\naws_access_key_id = id\naws_secret_access_key = a=#b ; note\n[two]\n[default]\nRegion: eu-west-1\n",
        "# note\n[profile \"two\"]\n  credential_process = issue --json\n[sso-session one]\nregion = us-east-1\n",
        "[profile us-east-1]\nservices = own\n[services own]\nkms =\n  endpoint_url = https://kms.example:8443\n",
    ];
    files.map(Vec::from).into()
}
