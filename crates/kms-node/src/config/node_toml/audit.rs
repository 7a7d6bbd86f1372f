//! `[audit]`: the audit log in `data_dir/audit`.

use super::{Checker, parse_duration};
use kms_audit::Retention;
use serde::Deserialize;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::time::Duration;

/// Bounds of `keep_bytes`. The lower one leaves room for a few of the shortest segments.
pub const KEEP_BYTES: RangeInclusive<u64> = 8 * 1024 * 1024..=1 << 60;
/// Bounds of `keep_days`.
pub const KEEP_DAYS: RangeInclusive<u64> = 0..=36_500;

#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct RawAudit {
    pub(super) checkpoint_interval: Option<String>,
    pub(super) compress_closed_days: Option<bool>,
    pub(super) archive_to: Option<String>,
    pub(super) expire: Option<bool>,
    pub(super) keep_bytes: Option<u64>,
    pub(super) keep_days: Option<u64>,
    pub(super) mirror_required: Option<bool>,
    pub(super) danger_go_on: Option<bool>,
    pub(super) danger_go_on_after_damage: Option<bool>,
}

/// The audit log. Dangerous options are off by default.
#[derive(Clone, Debug)]
pub struct AuditConfig {
    /// How often the Region signs the head of its log, if it has grown.
    pub checkpoint_interval: Duration,
    /// Closed segments are compressed.
    pub(crate) compress_closed_days: bool,
    /// Which segments are old.
    pub(crate) retention: Retention,
    /// What happens to them.
    pub(crate) old_segments: OldSegments,
    /// A day without a mirror is a finding.
    pub(crate) is_mirror_required: bool,
    /// Requests that cannot be recorded are answered.
    pub(crate) danger_go_on: bool,
    /// A damaged log is opened.
    pub danger_go_on_after_damage: bool,
}

/// What happens to the old segments of the audit log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum OldSegments {
    Stay,
    /// They are moved to this folder, whose path is absolute.
    MoveTo(PathBuf),
    /// They are deleted.
    Expire,
}

impl Checker {
    pub(super) fn audit(&mut self, raw: &RawAudit) -> AuditConfig {
        AuditConfig {
            retention: Retention {
                keep_bytes: raw.keep_bytes.map(|bytes| self.number("audit.keep_bytes", Some(bytes), 0, KEEP_BYTES)),
                keep_days: raw.keep_days.map(|days| self.number("audit.keep_days", Some(days), 0, KEEP_DAYS)),
            },
            old_segments: self.old_segments(raw),
            checkpoint_interval: self.checkpoint_interval(raw.checkpoint_interval.as_deref()),
            compress_closed_days: raw.compress_closed_days.unwrap_or(true),
            is_mirror_required: raw.mirror_required.unwrap_or(true),
            danger_go_on: raw.danger_go_on.unwrap_or_default(),
            danger_go_on_after_damage: raw.danger_go_on_after_damage.unwrap_or_default(),
        }
    }

    fn old_segments(&mut self, raw: &RawAudit) -> OldSegments {
        let expires = raw.expire.unwrap_or_default();
        if raw.archive_to.is_some() {
            if expires {
                self.problem("audit.expire", "excludes audit.archive_to: old records are either deleted or moved");
            }
            // The signed notes name the folder, so it must not depend on the current directory.
            let folder = self.path("audit.archive_to", raw.archive_to.clone());
            return folder.map_or(OldSegments::Stay, |folder| {
                OldSegments::MoveTo(std::path::absolute(&folder).unwrap_or(folder))
            });
        }
        if expires {
            return OldSegments::Expire;
        }

        for (key, limit) in [("audit.keep_bytes", raw.keep_bytes), ("audit.keep_days", raw.keep_days)] {
            if limit.is_some() {
                self.problem(key, "needs audit.archive_to to move old records, or audit.expire = true to delete them");
            }
        }
        OldSegments::Stay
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
