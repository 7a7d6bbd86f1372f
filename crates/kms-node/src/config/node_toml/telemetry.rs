//! `[telemetry]`: traces of requests and of proposals to the control log, for an OpenTelemetry collector.

use super::Checker;
use serde::Deserialize;

#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct RawTelemetry {
    pub(super) otlp_endpoint: Option<String>,
    pub(super) sample_ratio: Option<f64>,
}

/// Export of traces.
#[derive(Clone, Debug)]
pub struct TelemetryConfig {
    /// Address of an OpenTelemetry collector's OTLP receiver over gRPC.
    pub otlp_endpoint: String,
    /// The part of the requests without a caller's trace that is traced, 0 to 1.
    pub(crate) sample_ratio: f64,
}

/// Returns whether a text is the address of an OTLP receiver: `http://host:port` without a path.
pub fn is_otlp_endpoint(text: &str) -> bool {
    let Ok(uri) = text.parse::<http::Uri>() else { return false };
    let bare = matches!(uri.path(), "" | "/") && uri.query().is_none();
    let named = uri.host().is_some_and(|host| !host.is_empty()) && uri.port_u16().is_some_and(|port| port != 0);
    uri.scheme_str() == Some("http") && named && bare && !text.contains('@')
}

impl Checker {
    pub(super) fn telemetry(&mut self, raw: RawTelemetry) -> Option<TelemetryConfig> {
        let sample_ratio = raw.sample_ratio.unwrap_or(1.0);
        if !(0.0..=1.0).contains(&sample_ratio) {
            self.problem("telemetry.sample_ratio", format!("is {sample_ratio}, must be 0.0 to 1.0"));
        }
        let otlp_endpoint = raw.otlp_endpoint?;
        if !is_otlp_endpoint(&otlp_endpoint) {
            let message = format!("`{otlp_endpoint}` is not an address such as http://127.0.0.1:4317");
            self.problem("telemetry.otlp_endpoint", message);
        }
        Some(TelemetryConfig { otlp_endpoint, sample_ratio })
    }
}
