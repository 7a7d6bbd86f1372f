//! `[metrics]`: the series of `/metrics`.

use serde::Deserialize;

#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct RawMetrics {
    pub(super) key_series: Option<u64>,
}
