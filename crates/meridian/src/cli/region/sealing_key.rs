//! `meridian region sealing-key` and `region trust`: the key to which everything for a Region is sealed, and the one
//! with which it signs.

use crate::cli::client::{Client, within};
use crate::cli::confirm::confirm;
use crate::cli::describe::time;
use crate::exit::Failure;
use crate::output::{self, Format};
use kms_proto::cluster::v1::{
    DescribeSealingKeyRequest, DescribeSealingKeyResponse, ResealPlan, TrustSealingKeyRequest,
};
use kms_types::RegionName;
use serde_json::json;

/// Shows the keys of a Region.
pub(super) async fn show(client: &Client, region: &RegionName, format: Format) -> anyhow::Result<()> {
    let (_, keys) = sealing_key(client, region, false).await?;
    let waits = (!keys.unconfirmed_fingerprint.is_empty()).then_some(&keys.unconfirmed_fingerprint);
    if format == Format::Json {
        return output::json(&json!({
            "region": region.as_str(),
            "fingerprint": keys.fingerprint,
            "kept": keys.kept,
            "unconfirmed_fingerprint": waits,
            "unconfirmed_since": keys.unconfirmed_since_ms.map(time),
            "store_lost_at": keys.store_lost_at_ms.map(time),
        }));
    }
    let or_none = |text: Option<String>| text.unwrap_or_else(|| "-".to_owned());
    output::line(format_args!(
        "Region       {region}\nFingerprint  {}\nKept         {}\nNew keys     {}\nStore lost   {}",
        keys.fingerprint,
        if keys.kept { "yes, under the Region's root key" } else { "no" },
        or_none(waits.cloned()),
        or_none(keys.store_lost_at_ms.map(time)),
    ));
    if keys.store_lost_at_ms.is_some() {
        output::line("Single-Region keys, aliases, grants and imported key material from before are in backups only.");
    }
    Ok(())
}

/// Shows the plan, asks, and confirms the keys. Another Region is asked than the one whose keys they are.
pub(super) async fn trust(
    client: &Client,
    region: &RegionName,
    fingerprint: Option<String>,
    yes: bool,
    format: Format,
) -> anyhow::Result<()> {
    let (through, plan) = sealing_key(client, region, true).await?;
    let new = plan.unconfirmed_fingerprint.clone();
    if new.is_empty() && fingerprint.as_ref().is_some_and(|given| given.eq_ignore_ascii_case(&plan.fingerprint)) {
        if format == Format::Json {
            return output::json(&json!({ "region": region.as_str(), "fingerprint": plan.fingerprint }));
        }
        output::line(format_args!("These keys of {region} are confirmed already."));
        return Ok(());
    }
    if new.is_empty() {
        return Err(Failure::failed(format!("no new keys of {region} wait for confirmation")).into());
    }
    if fingerprint.is_some_and(|expected| !expected.eq_ignore_ascii_case(&new)) {
        let text = format!("the new keys of {region} have the fingerprint {new}, not the one given");
        return Err(Failure::failed(text).into());
    }
    // Earlier versions do not tell, and then it may be new.
    let is_sealed_again = plan.sealing_key_is_new != Some(false);
    let to_be_sealed = if is_sealed_again {
        let material = match &plan.reseal {
            Some(ResealPlan { materials, keys, .. }) => format!("{materials} materials of {keys} multi-Region keys"),
            None => format!(
                "those of {} materials of {} multi-Region keys that other Regions have",
                plan.materials, plan.keys
            ),
        };
        format!("{material}, {} secrets of users and sessions", plan.secrets)
    } else {
        "nothing: only the signing key is new".to_owned()
    };
    output::note(format_args!(
        "Region       {region}\nFingerprint  {}\nNew keys     {new}\nRegistered   {}\nTo be sealed {to_be_sealed}",
        plan.fingerprint,
        plan.unconfirmed_since_ms.map_or_else(|| "-".to_owned(), time),
    ));
    let reseal = plan.reseal.unwrap_or_default();
    missing_material(&reseal).iter().for_each(output::note);
    let question = if is_sealed_again {
        format!("Seal all this to the new keys of {region}, and accept its signatures?")
    } else {
        format!("Accept the signatures of {region} with its new key?")
    };
    confirm(&question, yes)?;
    let request = TrustSealingKeyRequest { region: region.to_string(), fingerprint: new.clone() };
    let mut keys = client.region_keys(&through)?;
    within(&through, client.change_timeout(), keys.trust_sealing_key(request)).await?;
    match format {
        Format::Json => output::json(&json!({
            "region": region.as_str(),
            "fingerprint": new,
            "keys_without_copy": reseal.without_copy,
            "keys_with_unknown_copy": reseal.unknown,
        })),
        Format::Table => {
            let effect = if is_sealed_again {
                "has new keys; the other Regions now seal to them the key material that they have"
            } else {
                "has a new signing key; the other Regions accept its signatures now"
            };
            output::line(format_args!("{region} {effect}."));
            if reseal.without_copy_count > 0 {
                let count = reseal.without_copy_count;
                output::line(format_args!(
                    "{count} keys lack material until `meridian restore` brings it back from a backup."
                ));
            }
            Ok(())
        }
    }
}

/// Returns the lines of a plan about the material that the other Regions cannot seal, or may not have.
fn missing_material(plan: &ResealPlan) -> Vec<String> {
    let named = |count: u64, keys: &[String]| {
        format!("{}{}", keys.join(", "), if count > keys.len() as u64 { " …" } else { "" })
    };
    let mut lines = Vec::new();
    if plan.without_copy_count > 0 {
        let (count, keys) = (plan.without_copy_count, named(plan.without_copy_count, &plan.without_copy));
        lines.push(format!("No copy      {count} keys have material that no other Region has: {keys}"));
    }
    if plan.unknown_count > 0 {
        let (count, keys, silent) =
            (plan.unknown_count, named(plan.unknown_count, &plan.unknown), plan.silent.join(", "));
        lines.push(format!("Unknown      {count} keys depend on Regions that do not answer, {silent}: {keys}"));
    }
    if !lines.is_empty() {
        lines.push(if plan.former_root_key_helps {
            "Such material returns from a backup, or with the Region's former root key, also after this confirmation."
        } else {
            "After this confirmation such material returns only from a backup. Look for the Region's former root key first."
        }.to_owned());
    }
    lines
}

/// Returns the sealing keys of a Region, as reported by the first other Region that answers. For a plan, that Region
/// must know the present state of the cluster.
async fn sealing_key(
    client: &Client,
    region: &RegionName,
    is_plan: bool,
) -> anyhow::Result<(RegionName, DescribeSealingKeyResponse)> {
    let deadline = if is_plan { client.change_timeout() } else { client.answer_timeout() };
    let mut failure = None;
    for through in client.regions().filter(|through| *through != region) {
        let mut keys = client.region_keys(through)?;
        let request = DescribeSealingKeyRequest { region: region.to_string(), is_current: is_plan, with_loss: is_plan };
        match within(through, deadline, keys.describe_sealing_key(request)).await {
            Ok(plan) => return Ok((through.clone(), plan)),
            Err(error) => failure = Some(error),
        }
    }
    Err(failure.map_or_else(|| Failure::failed("the cluster has no other Region").into(), Into::into))
}
