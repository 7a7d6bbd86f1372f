//! `[region_kek]`: the key that wraps all material in this Region's store.

use serde::Deserialize;

#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct RawRegionKek {
    pub(super) rotation_days: Option<u64>,
}
