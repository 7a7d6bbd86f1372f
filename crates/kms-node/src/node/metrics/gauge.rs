//! Gauges, each named, explained and set in one place.

use crate::metric;
use parking_lot::Mutex;
use prometheus::GaugeVec;
use std::collections::BTreeMap;

static FAMILIES: Mutex<BTreeMap<&str, GaugeVec>> = Mutex::new(BTreeMap::new());

/// Removes every series. Those that are not set again, such as those of a removed Region, disappear.
pub(super) fn clear() {
    FAMILIES.lock().values().for_each(GaugeVec::reset);
}

/// Sets a gauge. `help` explains it in the answer to a scrape.
pub(super) fn gauge(name: &'static str, help: &'static str, value: impl Value) {
    set(name, help, &[], &[], value.into_f64());
}

/// Sets the gauge of one Region.
pub(super) fn gauge_of_region(name: &'static str, help: &'static str, region: &str, value: impl Value) {
    set(name, help, &["region"], &[region], value.into_f64());
}

/// Sets the gauge that has these values of its labels. The first call for a name registers the family.
pub(super) fn set(name: &'static str, help: &'static str, labels: &[&str], values: &[&str], value: f64) {
    let mut families = FAMILIES.lock();
    families.entry(name).or_insert_with(|| metric::gauges(name, help, labels)).with_label_values(values).set(value);
}

/// A value as Prometheus has it, which knows floats only.
pub(super) trait Value {
    fn into_f64(self) -> f64;
}

impl Value for f64 {
    fn into_f64(self) -> f64 {
        self
    }
}

/// 1 for `true`.
impl Value for bool {
    fn into_f64(self) -> f64 {
        f64::from(u8::from(self))
    }
}

/// Counts and indexes stay exact far beyond what a cluster reaches.
impl Value for u64 {
    fn into_f64(self) -> f64 {
        self as f64
    }
}

impl Value for usize {
    fn into_f64(self) -> f64 {
        self as f64
    }
}
