//! `[audit]`: the audit log in `data_dir/audit`.

use super::{Checker, parse_duration};
use serde::Deserialize;
use std::time::Duration;

#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct RawAudit {
    pub(super) checkpoint_interval: Option<String>,
    pub(super) compress_closed_days: Option<bool>,
    pub(super) danger_go_on: Option<bool>,
    pub(super) danger_go_on_after_damage: Option<bool>,
}

/// The audit log. Dangerous options are off by default.
#[derive(Clone, Copy, Debug)]
pub struct AuditConfig {
    /// How often the Region signs the head of its log, if it has grown.
    pub checkpoint_interval: Duration,
    /// The files of closed days are compressed.
    pub(crate) compress_closed_days: bool,
    /// Requests that cannot be recorded are answered.
    pub(crate) danger_go_on: bool,
    /// A damaged log is opened.
    pub danger_go_on_after_damage: bool,
}

impl Checker {
    pub(super) fn audit(&mut self, raw: &RawAudit) -> AuditConfig {
        AuditConfig {
            checkpoint_interval: self.checkpoint_interval(raw.checkpoint_interval.as_deref()),
            compress_closed_days: raw.compress_closed_days.unwrap_or(true),
            danger_go_on: raw.danger_go_on.unwrap_or_default(),
            danger_go_on_after_damage: raw.danger_go_on_after_damage.unwrap_or_default(),
        }
    }

    fn checkpoint_interval(&mut self, value: Option<&str>) -> Duration {
        const DEFAULT: Duration = Duration::from_secs(60);
        match value.map(parse_duration) {
            None => DEFAULT,
            Some(Some(interval)) if interval >= Duration::from_millis(100) => interval,
            Some(_) => {
                self.problem("audit.checkpoint_interval", "must be a length of time of 100ms or more, such as 60s");
                DEFAULT
            }
        }
    }
}
