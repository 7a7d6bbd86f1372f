//! Gauges of what ends with time, and of what may not be here.

use super::super::handles::Handles;
use super::gauge::{self, Value as _, gauge};

/// Sets the gauges from the states.
pub(super) fn observe(node: &Handles) {
    let now = node.clock.now();
    let (rules_version, next_expiry) = node
        .service
        .published()
        .read(|regional, control| (control.residency().map_or(0, |rules| rules.version), regional.next_expiry()));
    gauge(
        "meridian_imported_material_expires_seconds",
        "Seconds until the next imported material of this Region is deleted; +Inf when none expires",
        next_expiry.map_or(f64::INFINITY, |at| at.millis().saturating_sub(now.millis()).into_f64() / 1000.0),
    );
    let seconds = i64::try_from(now.millis() / 1000).unwrap_or(i64::MAX);
    for end in node.tls.certificate_ends() {
        gauge::set(
            "meridian_certificate_expires_seconds",
            "Seconds until a certificate that the node uses ends: api, that of the AWS KMS API; cluster, the node's own \
             towards peers and operators; authority, that of the cluster",
            &["certificate"],
            &[end.certificate],
            end.ends_at.saturating_sub(seconds) as f64,
        );
        if let Some(lifetime) = end.lifetime {
            let help = "Seconds from the beginning of that certificate's validity to its end";
            gauge::set(
                "meridian_certificate_lifetime_seconds",
                help,
                &["certificate"],
                &[end.certificate],
                lifetime as f64,
            );
        }
    }
    gauge(
        "meridian_keys_behind",
        "Multi-Region keys of this Region whose newest material it is to install and lacks: it cannot encrypt with them",
        node.keys.missing.count().not_installed,
    );
    gauge("meridian_residency_rules_version", "Version of the residency rules in force; 0 for none", rules_version);
    gauge(
        "meridian_residency_refused_keys",
        "Keys that this Region does not hold because a residency rule forbids them here",
        node.service.published().refused_residency().len(),
    );
    gauge(
        "meridian_unopened_keys",
        "Multi-Region keys with key material whose sealed box does not open in this Region",
        node.service.keys_with_unopened_boxes().len(),
    );
}
