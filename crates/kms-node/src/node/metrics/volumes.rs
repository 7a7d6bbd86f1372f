//! Metrics of the volumes that the audit log can fill.

use super::gauge::set;
use kms_audit::SpaceForecast;

pub(super) fn observe(forecasts: &[(&str, SpaceForecast)]) {
    for (volume, SpaceForecast { space, full_in }) in forecasts {
        let gauge = |name, help, value| set(name, help, &["volume"], &[volume], value);
        gauge("meridian_volume_size_bytes", "Used and free bytes of the volume", space.size as f64);
        gauge("meridian_volume_free_bytes", "Free bytes of the volume", space.free as f64);
        gauge(
            "meridian_volume_full_in_seconds",
            "Time until the volume is full at its present rate; -1 if its free space does not shrink steadily",
            full_in.map_or(-1.0, |left| left.as_secs_f64()),
        );
    }
}
