//! Finds the AWS API of each Region, and tries it before the drill.

use crate::load::Target;
use crate::unavailable;
use kms_aws_client::ApiSettings;
use kms_aws_client::endpoint::{Caller, Endpoint, trusting, url_of};
use kms_client::Client;

/// Gives each target its endpoint. Returns sentences on what the drill cannot try.
///
/// # Errors
/// Fails when an endpoint does not answer. Applications could not fail over to it, so the drill would be an outage.
pub(crate) async fn connect(
    operator: &Client,
    settings: Option<&ApiSettings>,
    agent: &str,
    targets: &mut [Target],
) -> anyhow::Result<Vec<String>> {
    let Some(settings) = settings else { return Ok(vec!["The operator has left the AWS API out.".to_owned()]) };
    settings.endpoints.keys().try_for_each(|region| operator.known(region).map(drop))?;
    let (tls, mut gaps) = (trusting(&settings.authorities)?, Vec::new());
    if settings.credentials.is_none() {
        gaps.push("The drill had no AWS credentials (AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY).".to_owned());
    }
    for target in targets {
        let region = &target.region;
        let url = url_of(operator, settings, region).await?;
        if url.is_empty() {
            gaps.push(format!("The version of {region} does not report its endpoint; --endpoint names it."));
            continue;
        }
        let mut endpoint = Endpoint::new(region, url, &tls, agent)?;
        endpoint.caller().probe().await.map_err(|reason| {
            unavailable(format!(
                "{reason}; applications could not use it. If they call another address, name it with --endpoint \
                 {region}=URL. AWS_CA_BUNDLE names further authorities, and --no-api leaves the AWS API out"
            ))
        })?;
        endpoint.credentials.clone_from(&settings.credentials);
        // The environment may have credentials for something else, such as AWS itself.
        if let Some(key) = target.key.as_ref().filter(|_| endpoint.has_credentials())
            && let Err(reason) = round_trip(endpoint.caller(), key).await
        {
            gaps.push(format!("The credentials did not work before the drill: {}.", reason.trim_end_matches('.')));
            endpoint.credentials = None;
        }
        target.api = Some(endpoint);
    }
    Ok(gaps)
}

async fn round_trip(mut caller: Caller<'_>, key: &str) -> Result<(), String> {
    let ciphertext = caller.encrypt(key, b"meridian drill").await?;
    caller.decrypt(key, &ciphertext, b"meridian drill").await
}
