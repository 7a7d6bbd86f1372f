//! Finds the caller's AWS credentials and trusted authorities, as AWS's tools do.

use crate::exit::Failure;
use kms_aws_client::{ApiSettings, Credentials, OwnCredentials, RegionApis};
use kms_client::Client;
use kms_dev::environment::variable;
use kms_types::RegionName;
use std::collections::BTreeSet;

const MISSING: &str = "this command calls the AWS API with your credentials, and found none; set AWS_ACCESS_KEY_ID and \
                       AWS_SECRET_ACCESS_KEY, or AWS_CONFIG_FILE and AWS_PROFILE";

/// Connects to the AWS API of these Regions. The environment's access key takes precedence over a profile.
pub(super) async fn connect(
    client: &Client,
    endpoints: &[(String, String)],
    user_agent: &str,
    regions: BTreeSet<&RegionName>,
) -> anyhow::Result<RegionApis> {
    let sources = crate::cli::agent::sources();
    let mut roles = Vec::new();
    let credentials = match (variable("AWS_ACCESS_KEY_ID"), variable("AWS_SECRET_ACCESS_KEY")) {
        (Some(access_key), Some(secret)) => Credentials {
            access_key,
            secret_key: secret.into(),
            session_token: variable("AWS_SESSION_TOKEN").map(Into::into),
        },
        (None, None) => {
            let own = OwnCredentials::of_profile(
                sources.own_profile(),
                sources.config_file.as_deref(),
                sources.credentials_file.as_deref(),
            );
            let own = own.await.map_err(Failure::configuration)?;
            let own = own.ok_or_else(|| Failure::configuration(MISSING))?;
            roles = own.roles;
            Credentials {
                access_key: own.id,
                secret_key: own.secret.expose().to_owned().into(),
                session_token: own.session_token,
            }
        }
        _ => {
            return Err(
                Failure::configuration("set both AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or neither").into()
            );
        }
    };

    let mut authorities = vec![client.cluster().tls.ca.clone(), sources.system_authorities];
    authorities.extend(sources.authorities);
    let settings =
        ApiSettings { endpoints: endpoints.iter().cloned().collect(), credentials: Some(credentials), authorities };

    let mut apis = RegionApis::connect(client, &settings, user_agent, regions).await?;
    for parameters in &roles {
        apis.assume_role(parameters).await?;
    }
    Ok(apis)
}
