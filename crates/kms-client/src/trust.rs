//! The key to which everything for a Region is sealed and the one with which it signs, and the confirmation of new ones.

use crate::text::{counted, non_empty, time};
use crate::{Client, ClientError, Majority, Result, serialise};
use kms_proto::cluster::v1::{
    DescribeSealingKeyRequest, DescribeSealingKeyResponse, ResealPlan, TrustSealingKeyRequest,
};
use kms_types::RegionName;
use serde::Serialize;

/// The keys of a Region, as the control log has them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct RegionKeys {
    /// The Region.
    #[serde(serialize_with = "serialise::region")]
    pub region: RegionName,
    /// Fingerprint of the keys in force.
    pub fingerprint: String,
    /// Whether the control log has a copy of them under the Region's root key.
    pub kept: bool,
    /// Fingerprint of new keys that wait for confirmation.
    pub unconfirmed_fingerprint: Option<String>,
    /// When the Region registered those, in milliseconds since 1970.
    #[serde(rename = "unconfirmed_since", serialize_with = "serialise::time")]
    pub unconfirmed_since_ms: Option<u64>,
    /// When the Region last started with an empty store.
    #[serde(rename = "store_lost_at", serialize_with = "serialise::time")]
    pub store_lost_at_ms: Option<u64>,
}

/// Whether keys wait for confirmation.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(untagged)]
pub enum Finding {
    /// New keys wait.
    Planned(Box<Plan>),
    /// The keys with the expected fingerprint are in force already.
    Confirmed {
        /// The Region.
        region: String,
        /// Fingerprint of its keys.
        fingerprint: String,
    },
}

/// The confirmation of a Region's new keys.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Plan {
    /// The Region.
    #[serde(serialize_with = "serialise::region")]
    pub region: RegionName,
    /// Fingerprint of the new keys. Compare it with the one in the log of the Region's own node.
    pub fingerprint: String,
    /// Whether the other Regions seal everything again. Otherwise only the signing key is new.
    pub is_sealed_again: bool,
    #[serde(skip)]
    answer: DescribeSealingKeyResponse,
    #[serde(skip)]
    through: RegionName,
}

/// New keys that are confirmed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Trusted {
    /// The Region.
    pub region: String,
    /// Fingerprint of its keys.
    pub fingerprint: String,
    /// The first 1,000 keys with material that no other Region has.
    pub keys_without_copy: Vec<String>,
    /// The number of all such keys.
    #[serde(skip)]
    pub keys_without_copy_count: u64,
    /// The first 1,000 keys with material that only silent Regions can have.
    pub keys_with_unknown_copy: Vec<String>,
}

/// Returns the keys of a Region, as the other Region with the newest state knows them.
///
/// # Errors
/// Fails when no other Region answers.
pub async fn describe(client: &Client, region: &RegionName) -> Result<RegionKeys> {
    let (_, keys) = ask(client, region, false).await?;
    Ok(RegionKeys {
        region: region.clone(),
        fingerprint: keys.fingerprint,
        kept: keys.kept,
        unconfirmed_fingerprint: non_empty(keys.unconfirmed_fingerprint),
        unconfirmed_since_ms: keys.unconfirmed_since_ms,
        store_lost_at_ms: keys.store_lost_at_ms,
    })
}

/// Plans the confirmation of a Region's new keys. Changes nothing.
///
/// # Errors
/// Fails when no keys wait, when they have another fingerprint than `expected`, or when no majority answers.
pub async fn plan(client: &Client, region: &RegionName, expected: Option<&str>) -> Result<Finding> {
    let (through, answer) = ask(client, region, true).await?;
    let fingerprint = answer.unconfirmed_fingerprint.clone();
    if fingerprint.is_empty() {
        if expected.is_some_and(|expected| expected.eq_ignore_ascii_case(&answer.fingerprint)) {
            return Ok(Finding::Confirmed { region: region.to_string(), fingerprint: answer.fingerprint });
        }
        return Err(ClientError::failed(format!("no new keys of {region} wait for confirmation")));
    }
    if expected.is_some_and(|expected| !expected.eq_ignore_ascii_case(&fingerprint)) {
        let text = format!("the new keys of {region} have the fingerprint {fingerprint}, not the one given");
        return Err(ClientError::failed(text));
    }
    let is_sealed_again = answer.sealing_key_is_new != Some(false);
    Ok(Finding::Planned(Box::new(Plan { region: region.clone(), fingerprint, is_sealed_again, answer, through })))
}

/// Confirms the keys of a plan.
///
/// # Errors
/// Fails when other keys wait by now, or no majority answers.
pub async fn apply(client: &Client, plan: &Plan) -> Result<Trusted> {
    let (region, fingerprint) = (plan.region.to_string(), plan.fingerprint.clone());
    let request = &TrustSealingKeyRequest { region: region.clone(), fingerprint: fingerprint.clone() };
    let majority = Majority::starting_at(client, plan.through.clone(), client.regions_except(Some(&plan.region)));
    let trust = |asked| async move {
        client.change(&asked, client.region_keys(&asked)?.trust_sealing_key(request.clone())).await
    };
    majority.change(trust).await?;

    let reseal = plan.answer.reseal.clone().unwrap_or_default();
    Ok(Trusted {
        region,
        fingerprint,
        keys_without_copy: reseal.without_copy,
        keys_without_copy_count: reseal.without_copy_count,
        keys_with_unknown_copy: reseal.unknown,
    })
}

impl Plan {
    /// Returns the question that an operator answers before [`apply`].
    pub fn question(&self) -> String {
        let region = &self.region;
        if self.is_sealed_again {
            format!("Seal all this to the new keys of {region}, and accept its signatures?")
        } else {
            format!("Accept the signatures of {region} with its new key?")
        }
    }

    /// Returns the plan as labelled lines.
    pub fn facts(&self) -> Vec<(&'static str, String)> {
        let mut facts = vec![
            ("Region", self.region.to_string()),
            ("Fingerprint", self.answer.fingerprint.clone()),
            ("New keys", self.fingerprint.clone()),
            ("Registered", self.answer.unconfirmed_since_ms.map_or_else(|| "-".to_owned(), time)),
            ("To be sealed", self.to_be_sealed()),
        ];
        let Some(reseal) = &self.answer.reseal else { return facts };
        let named = |count: u64, keys: &[String]| {
            format!("{}{}", keys.join(", "), if count > keys.len() as u64 { " …" } else { "" })
        };
        if let count @ 1.. = reseal.without_copy_count {
            let keys = named(count, &reseal.without_copy);
            facts.push(("No copy", format!("no other Region has all material of {}: {keys}", counted(count, "key"))));
        }
        if let count @ 1.. = reseal.unknown_count {
            let (keys, silent) = (named(count, &reseal.unknown), reseal.silent.join(", "));
            facts.push((
                "Unknown",
                format!("Regions that do not answer ({silent}) may have material of {}: {keys}", counted(count, "key")),
            ));
        }
        facts
    }

    /// Returns advice about material that the other Regions cannot seal or may not have; `None` if there is none.
    pub fn warning(&self) -> Option<&'static str> {
        let reseal = self.answer.reseal.as_ref().filter(|it| it.without_copy_count > 0 || it.unknown_count > 0)?;
        Some(if reseal.former_root_key_helps {
            "Such material can be restored from a backup, or with the Region's former root key, also after this \
             confirmation."
        } else {
            "After this confirmation such material can be restored only from a backup. Look for the Region's former \
             root key first."
        })
    }

    fn to_be_sealed(&self) -> String {
        if !self.is_sealed_again {
            return "nothing: only the signing key is new".to_owned();
        }
        let DescribeSealingKeyResponse { materials, keys, secrets, reseal, .. } = &self.answer;
        let amount =
            |materials, keys| format!("{} of {}", counted(materials, "material"), counted(keys, "multi-Region key"));
        let material = match reseal {
            Some(ResealPlan { materials, keys, .. }) => amount(materials, keys),
            None => format!("those of {} that other Regions have", amount(materials, keys)),
        };
        format!("{material}, {} of users and sessions", counted(secrets, "secret"))
    }
}

/// Asks another Region, because a stolen certificate could answer for the Region itself. For a plan, the Region that
/// answers must know the present state of the cluster.
async fn ask(client: &Client, region: &RegionName, is_plan: bool) -> Result<(RegionName, DescribeSealingKeyResponse)> {
    let others = client.regions_except(Some(region));
    let through = if is_plan {
        Majority::find_among(client, others).await?.region()
    } else {
        client.newest_among(&others).await?
    };

    let timeout = if is_plan { client.change_timeout() } else { client.answer_timeout() };
    let request = DescribeSealingKeyRequest { region: region.to_string(), is_current: is_plan, with_loss: is_plan };
    let answer = client.within(&through, timeout, client.region_keys(&through)?.describe_sealing_key(request)).await?;
    Ok((through, answer))
}
