//! One line of the log, and its two formats.

use crate::config::LogFormat;
use kms_types::RegionName;
use serde_json::Value;
use std::backtrace::{Backtrace, BacktraceStatus};
use std::fmt::Debug;
use std::panic::PanicHookInfo;
use tracing::field::{Field, Visit};
use tracing::{Event, Level};

/// The content of a line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Line {
    pub(super) level: Level,
    /// The module that wrote it.
    pub(super) target: &'static str,
    pub(super) message: String,
    pub(super) fields: Vec<(&'static str, Value)>,
}

impl Line {
    /// Creates a line that belongs to the process as a whole.
    pub(super) const fn new(level: Level, message: String) -> Self {
        Self { level, target: "meridian", message, fields: Vec::new() }
    }

    pub(super) fn of_event(event: &Event<'_>) -> Self {
        let metadata = event.metadata();
        let mut line = Self { target: metadata.target(), ..Self::new(*metadata.level(), String::new()) };
        event.record(&mut line);
        // openraft warns of each late answer to a former leader, which every handover can cause.
        if line.target.starts_with("openraft") && line.message.starts_with("A message will be ignored") {
            line.level = Level::INFO;
        }
        line
    }

    pub(super) fn of_panic(panic: &PanicHookInfo<'_>) -> Self {
        let (thread, backtrace) = (std::thread::current(), Backtrace::capture());
        let place = panic.location().map(ToString::to_string).unwrap_or_default();
        let line = Self::new(Level::ERROR, format!("a thread panicked at {place}"))
            .with("thread", thread.name().unwrap_or_default())
            .with("error", panic.payload_as_str().unwrap_or_default());
        if backtrace.status() == BacktraceStatus::Captured {
            line.with("backtrace", backtrace.to_string())
        } else {
            line
        }
    }

    /// Adds a field.
    pub(super) fn with(mut self, name: &'static str, value: impl Into<Value>) -> Self {
        self.add(name, value);
        self
    }

    fn add(&mut self, name: &'static str, value: impl Into<Value>) {
        match (name, value.into()) {
            ("message", Value::String(text)) => self.message = text,
            (name, value) => self.fields.push((name, value)),
        }
    }

    /// Returns the line with its line break. `region` is that of this node; a field `region` may name another one.
    pub(super) fn render(&self, format: LogFormat, region: Option<&RegionName>, now: jiff::Timestamp) -> String {
        let Self { level, target, message, fields } = self;
        match format {
            LogFormat::Json => {
                let message = Value::from(message.as_str());
                let region = region.map(|region| format!(r#","node_region":"{region}""#)).unwrap_or_default();
                let fields: String = fields.iter().map(|(name, value)| format!(r#","{name}":{value}"#)).collect();
                let head = format!(r#""timestamp":"{now:.6}","level":"{level}"{region}"#);
                format!("{{{head},\"message\":{message}{fields},\"target\":\"{target}\"}}\n")
            }
            LogFormat::Text => {
                let region = region.map(|region| format!("{region} ")).unwrap_or_default();
                let fields: String = fields.iter().map(|(name, value)| format!(" {name}={}", plain(value))).collect();
                let text = format!("{now:.6} {level:>5} {region}{target}: {message}{fields}");
                // A line break or an escape sequence in a caller's text must not look like a line of the node.
                text.replace(char::is_control, " ") + "\n"
            }
        }
    }
}

fn plain(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

impl Visit for Line {
    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        self.add(field.name(), format!("{value:?}"));
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        self.add(field.name(), value);
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        self.add(field.name(), value);
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        self.add(field.name(), value);
    }

    fn record_f64(&mut self, field: &Field, value: f64) {
        self.add(field.name(), value);
    }

    fn record_bool(&mut self, field: &Field, value: bool) {
        self.add(field.name(), value);
    }

    fn record_error(&mut self, field: &Field, value: &(dyn std::error::Error + 'static)) {
        let causes: Vec<String> = anyhow::Chain::new(value).map(ToString::to_string).collect();
        self.add(field.name(), causes.join(": "));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_formats_name_the_region_and_keep_any_text_in_one_line() {
        let line = Line::new(Level::WARN, "a \"b\"\nc".into()).with("region", "eu-west-1").with("count", 3_u64);
        let (own, now) = (RegionName::parse("us-east-1").unwrap(), jiff::Timestamp::UNIX_EPOCH);
        let json = line.render(LogFormat::Json, Some(&own), now);
        assert_eq!(json.lines().count(), 1);
        let expected = serde_json::json!({
            "timestamp": "1970-01-01T00:00:00.000000Z", "level": "WARN", "node_region": "us-east-1",
            "message": "a \"b\"\nc", "region": "eu-west-1", "count": 3, "target": "meridian",
        });
        assert_eq!(serde_json::from_str::<Value>(&json).unwrap(), expected);
        assert_eq!(
            line.render(LogFormat::Text, Some(&own), now),
            "1970-01-01T00:00:00.000000Z  WARN us-east-1 meridian: a \"b\" c region=eu-west-1 count=3\n"
        );
    }
}
