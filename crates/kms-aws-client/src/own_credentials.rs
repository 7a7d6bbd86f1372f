//! The credentials of one profile, for commands that call the AWS API as their user.

use crate::process::Process;
use crate::profiles::{FileKind, Profile, named, read_profiles};
use kms_crypto::SecretAccessKey;
use std::collections::BTreeMap;
use std::path::Path;
use zeroize::Zeroizing;

/// An access key, with its token if it belongs to a session.
#[expect(missing_debug_implementations, reason = "it holds a session token")]
pub struct OwnCredentials {
    /// The access key ID.
    pub id: String,
    /// Its secret.
    pub secret: SecretAccessKey,
    /// The session token.
    pub session_token: Option<Zeroizing<String>>,
    /// The parameters of each `AssumeRole` that leads from this access key to the profile's role.
    pub roles: Vec<BTreeMap<&'static str, String>>,
}

/// Most roles in a chain of `source_profile`. The limit also ends a loop.
const ROLES_MAX: usize = 5;
/// The settings of a profile that are parameters of `AssumeRole`.
const ROLE_SETTINGS: [(&str, &str); 4] = [
    ("role_arn", "RoleArn"),
    ("role_session_name", "RoleSessionName"),
    ("external_id", "ExternalId"),
    ("duration_seconds", "DurationSeconds"),
];

impl OwnCredentials {
    /// Returns the credentials of a profile, following its `source_profile`.
    ///
    /// # Errors
    /// The reason, if a file cannot be read, a `credential_process` fails, or a role has no source.
    pub async fn of_profile(
        profile: &str,
        config_file: Option<&Path>,
        credentials_file: Option<&Path>,
    ) -> Result<Option<Self>, String> {
        let config = read_profiles(config_file, FileKind::Config)?;
        let credentials = read_profiles(credentials_file, FileKind::Credentials)?;
        let sections = |name: &str| named(&credentials, name).chain(named(&config, name)).collect::<Vec<_>>();
        let setting = |name: &str, key: &str| sections(name).into_iter().find_map(|profile| profile.get(key));

        let mut name = profile;
        let mut roles = Vec::new();
        while setting(name, "role_arn").is_some() {
            if roles.len() == ROLES_MAX {
                return Err(format!(
                    "source_profile of the profile {name} is part of a loop, or of over {ROLES_MAX} roles"
                ));
            }
            let mut parameters = BTreeMap::from([("RoleSessionName", "meridian".to_owned())]);
            parameters.extend(
                ROLE_SETTINGS
                    .into_iter()
                    .filter_map(|(key, parameter)| Some((parameter, setting(name, key)?.to_owned()))),
            );
            roles.insert(0, parameters);

            name = setting(name, "source_profile").ok_or_else(|| {
                format!("the profile {name} has a role but no source_profile; put the credentials of a session into the environment")
            })?;
            // As in the SDKs, the access key of a source ends the chain. So a profile can be its own source.
            if setting(name, "aws_access_key_id").is_some() {
                break;
            }
        }
        Ok(access_key(name, sections(name)).await?.map(|own| Self { roles, ..own }))
    }
}

/// Returns the access key of a profile, or the result of its `credential_process`.
async fn access_key(name: &str, sections: Vec<&Profile>) -> Result<Option<OwnCredentials>, String> {
    let own = |id, secret, token: Option<String>| {
        let secret = SecretAccessKey::new(secret);
        Ok(Some(OwnCredentials { id, secret, session_token: token.map(Zeroizing::new), roles: Vec::new() }))
    };
    for profile in sections {
        let value = |key| profile.get(key).map(str::to_owned);
        if let Some((id, secret)) = value("aws_access_key_id").zip(value("aws_secret_access_key")) {
            return own(id, secret, value("aws_session_token"));
        }
        if let Some(command) = value("credential_process") {
            let issued = Process(command.into()).run().await;
            let issued =
                issued.map_err(|error| format!("credential_process of the profile {name} has failed: {error}"))?;
            return own(issued.access_key_id, issued.secret_access_key, issued.session_token);
        }
    }
    Ok(None)
}
