//! Finds the AWS API of each Region, and tries it before the drill.

use crate::load::Target;
use crate::site::Site;
use crate::unavailable;
use kms_aws_client::endpoint::{Caller, Endpoint, trusting, url_of};
use kms_aws_client::{ApiSettings, Credentials};
use kms_client::Client;
use kms_types::RegionName;
use std::collections::BTreeMap;

/// Returns the URL of each Region.
///
/// # Errors
/// Fails when an endpoint does not answer. Applications could not fail over to it, so the drill would be an outage.
pub(crate) async fn find(
    operator: &Client,
    settings: &ApiSettings,
    agent: &str,
    regions: &[RegionName],
) -> anyhow::Result<BTreeMap<RegionName, String>> {
    settings.endpoints.keys().try_for_each(|region| operator.known(region).map(drop))?;
    let tls = trusting(&settings.authorities)?;

    let mut urls = BTreeMap::new();
    for region in regions {
        let endpoint = Endpoint::new(region, url_of(operator, settings, region).await?, &tls, agent)?;
        endpoint.caller().probe().await.map_err(|reason| {
            unavailable(format!(
                "{reason}; applications could not use it. If they call another address, name it with --endpoint \
                 {region}=URL. AWS_CA_BUNDLE names further CAs, and --no-api leaves the AWS API out"
            ))
        })?;
        urls.insert(region.clone(), endpoint.url);
    }
    Ok(urls)
}

/// Gives each target its endpoint. Returns sentences on what the drill cannot try.
pub(crate) async fn connect(
    site: &Site,
    credentials: Option<&Credentials>,
    targets: &mut [Target],
) -> anyhow::Result<Vec<String>> {
    let Some(settings) = &site.settings.api else {
        return Ok(vec!["The operator has left the AWS API out.".to_owned()]);
    };
    let (tls, mut gaps) = (trusting(&settings.authorities)?, Vec::new());
    if credentials.is_none() {
        gaps.push("The drill had no AWS credentials.".to_owned());
    }

    for target in targets {
        let Some(url) = site.urls.get(&target.region) else { continue };
        let mut endpoint = Endpoint::new(&target.region, url.clone(), &tls, &site.agent)?;
        endpoint.credentials = credentials.cloned();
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
