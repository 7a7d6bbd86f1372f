//! `[log]`: the log on standard error.

use super::Checker;
use serde::Deserialize;

#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct RawLog {
    pub(super) format: Option<String>,
    pub(super) filter: Option<String>,
}

/// Form and detail of the log on standard error.
#[derive(Clone, Debug)]
pub struct LogConfig {
    /// One JSON object per line, or text for people.
    pub format: LogFormat,
    /// A `tracing` filter such as `info` or `info,openraft=warn`.
    pub filter: String,
}

/// Form of the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogFormat {
    /// One JSON object per line.
    Json,
    /// Text for people.
    Text,
}

impl Checker {
    pub(super) fn log(&mut self, raw: RawLog) -> Option<LogConfig> {
        let format = match raw.format.as_deref() {
            None | Some("json") => Some(LogFormat::Json),
            Some("text") => Some(LogFormat::Text),
            Some(other) => {
                self.problem("log.format", format!("is `{other}`, must be json or text"));
                None
            }
        };
        let filter = raw.filter.unwrap_or_else(|| "info".to_owned());
        if let Err(error) = tracing_subscriber::EnvFilter::try_new(&filter) {
            self.problem("log.filter", error.to_string());
        }
        Some(LogConfig { format: format?, filter })
    }
}
