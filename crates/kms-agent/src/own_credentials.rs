//! The credentials of one profile, for commands that call the AWS API as their user.

use crate::process::Process;
use crate::profiles::FileKind;
use crate::settings::{Sources, named, read_profiles};
use kms_crypto::SecretAccessKey;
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
}

impl Sources {
    /// Returns the access key of the chosen profile, or the result of its `credential_process`.
    ///
    /// # Errors
    /// The reason, if a file cannot be read, the process fails, or the profile assumes a role.
    pub async fn own_credentials(&self) -> Result<Option<OwnCredentials>, String> {
        let config = read_profiles(self.config_file.as_deref(), FileKind::Config)?;
        let credentials = read_profiles(self.credentials_file.as_deref(), FileKind::Credentials)?;
        let name = self.profiles.first().or(self.default_profile.as_ref()).map_or("default", String::as_str);
        let profiles: Vec<_> = named(&credentials, name).chain(named(&config, name)).collect();
        if profiles.iter().any(|profile| profile.get("role_arn").is_some()) {
            return Err(format!(
                "the profile {name} assumes a role; put the credentials of a session into the environment"
            ));
        }

        let own = |id, secret, token: Option<String>| {
            Ok(Some(OwnCredentials {
                id,
                secret: SecretAccessKey::new(secret),
                session_token: token.map(Zeroizing::new),
            }))
        };
        for profile in profiles {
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
}
