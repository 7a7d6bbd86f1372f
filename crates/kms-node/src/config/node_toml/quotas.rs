//! `[quotas]`: AWS's adjustable quotas, for this Region. `meridian dev` takes them on its command line too.

use super::Checker;
use kms_service::{Quotas, RateClass, RequestRates};
use kms_types::RegionName;
use serde::Deserialize;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;

#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct RawQuotas {
    pub(super) keys_per_account: Option<u64>,
    pub(super) aliases_per_key: Option<u64>,
    pub(super) grants_per_key: Option<u64>,
    pub(super) on_demand_rotations_per_key: Option<u64>,
    pub(super) aws_request_rates: Option<bool>,
    pub(super) requests_per_second: Option<BTreeMap<String, u64>>,
}

/// The rate quotas of each account, as `node.toml` sets them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RateQuotas {
    /// Whether AWS's defaults apply to the classes that `own` lacks.
    pub(crate) has_aws_defaults: bool,
    /// Requests a second.
    pub(crate) own: BTreeMap<RateClass, u32>,
}

impl RateQuotas {
    /// Returns the quotas that apply in a Region.
    pub(crate) fn in_region(&self, region: &RegionName) -> RequestRates {
        let mut rates = if self.has_aws_defaults { RequestRates::of_aws(region) } else { RequestRates::default() };
        rates.0.extend(&self.own);
        rates
    }
}

/// Requests a second that make sense as a quota.
const RATES: RangeInclusive<u64> = 1..=10_000_000;
/// Describes the classes in messages.
const RATE_CLASSES: &str = "symmetric, rsa, ecc, ml_dsa, ml_kem, GenerateDataKeyPair_ with a key pair spec, or an \
                            operation that uses no key material, such as CreateKey";

/// One quota. Its default is AWS's.
#[derive(Clone, Debug)]
struct Quota {
    /// The key in `[quotas]`.
    name: &'static str,
    /// The values that make sense.
    range: RangeInclusive<u64>,
}

const KEYS_PER_ACCOUNT: Quota = Quota { name: "keys_per_account", range: 1..=10_000_000 };
const ALIASES_PER_KEY: Quota = Quota { name: "aliases_per_key", range: 1..=10_000 };
const GRANTS_PER_KEY: Quota = Quota { name: "grants_per_key", range: 1..=1_000_000 };
const ON_DEMAND_ROTATIONS_PER_KEY: Quota = Quota { name: "on_demand_rotations_per_key", range: 1..=10_000 };

/// Reads `NAME=NUMBER`, as in `keys_per_account=5`.
///
/// # Errors
/// A sentence with the possible values.
pub fn parse_quota(text: &str) -> Result<(&'static str, u64), String> {
    let all = [KEYS_PER_ACCOUNT, ALIASES_PER_KEY, GRANTS_PER_KEY, ON_DEMAND_ROTATIONS_PER_KEY];
    let (name, value) = text.split_once('=').unwrap_or((text, ""));
    let Some(quota) = all.iter().find(|quota| quota.name == name) else {
        let names: Vec<_> = all.iter().map(|quota| quota.name).collect();
        return Err(format!("the quotas are {}", names.join(", ")));
    };
    match value.parse() {
        Ok(value) if quota.range.contains(&value) => Ok((quota.name, value)),
        Ok(_) | Err(_) => Err(format!("must be {name}={} to {name}={}", quota.range.start(), quota.range.end())),
    }
}

impl Checker {
    pub(super) fn quotas(&mut self, raw: &RawQuotas) -> Quotas {
        let default = Quotas::default();
        Quotas {
            keys_per_account: self.quota(&KEYS_PER_ACCOUNT, raw.keys_per_account, default.keys_per_account),
            aliases_per_key: self.quota(&ALIASES_PER_KEY, raw.aliases_per_key, default.aliases_per_key),
            grants_per_key: self.quota(&GRANTS_PER_KEY, raw.grants_per_key, default.grants_per_key),
            on_demand_rotations_per_key: self.quota(
                &ON_DEMAND_ROTATIONS_PER_KEY,
                raw.on_demand_rotations_per_key,
                default.on_demand_rotations_per_key,
            ),
        }
    }

    pub(super) fn request_rates(&mut self, raw: &RawQuotas) -> RateQuotas {
        let mut own = BTreeMap::new();
        for (name, rate) in raw.requests_per_second.iter().flatten() {
            let key = format!("quotas.requests_per_second.{name}");
            let Some(class) = RateClass::parse(name) else {
                self.problem(key, format!("is no class of requests; the classes are {RATE_CLASSES}"));
                continue;
            };

            let rate = self.number(&key, Some(*rate), *rate, RATES);
            // A variable takes precedence over the file. Its name is in lower case, so it comes later.
            own.insert(class, u32::try_from(rate).unwrap_or(u32::MAX));
        }
        RateQuotas { has_aws_defaults: raw.aws_request_rates.unwrap_or_default(), own }
    }

    fn quota<T: TryFrom<u64>>(&mut self, quota: &Quota, value: Option<u64>, default: T) -> T {
        let Some(value) = value else { return default };
        let value = self.number(&format!("quotas.{}", quota.name), Some(value), value, quota.range.clone());
        // A value in range fits. One out of range has been reported, and the node does not start.
        T::try_from(value).unwrap_or(default)
    }
}
