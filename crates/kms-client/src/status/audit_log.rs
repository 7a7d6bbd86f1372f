//! Mirrors that have fallen behind, and audit files that another program has taken.

use super::{StatusAnswer, answered};
use crate::text::time;

/// A running mirror confirms the log every few seconds.
const MIRROR_LAG_MAX_MS: u64 = 30_000;

/// Returns a sentence for each such fault.
pub(super) fn sentences(answers: &[StatusAnswer]) -> Vec<String> {
    let mut sentences = Vec::new();
    for (region, status) in answered(answers) {
        if let Some(lag) = status.audit.mirror_lag_ms.filter(|lag| *lag > MIRROR_LAG_MAX_MS) {
            sentences.push(format!(
                "The audit mirror is {} s behind {region}; a lost disk would take the records since. Check the log of \
                 `meridian audit mirror`.",
                lag / 1_000
            ));
        }
        if let Some(at) = status.audit.file_taken_at_ms {
            let outcome = if status.audit.file_lost_records {
                "`meridian audit verify` names the missing records"
            } else {
                "The Region has written all its records again"
            };
            sentences.push(format!(
                "Another program deleted, renamed or truncated the day's audit file of {region} at {}. {outcome}. Keep \
                 logrotate away from it.",
                time(at)
            ));
        }
    }
    sentences
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::status::{AuditStatus, RegionStatus};
    use kms_types::RegionName;

    #[test]
    fn a_late_mirror_and_a_taken_file_are_named() {
        let of = |audit| {
            let status = RegionStatus { audit, ..RegionStatus::default() };
            sentences(&[(RegionName::parse("eu-west-1").unwrap(), Ok(status))]).concat()
        };
        assert_eq!(of(AuditStatus { mirror_lag_ms: Some(30_000), ..AuditStatus::default() }), "");
        assert!(
            of(AuditStatus { mirror_lag_ms: Some(31_000), ..AuditStatus::default() }).contains("31 s behind eu-west-1")
        );
        let lost = AuditStatus { file_taken_at_ms: Some(0), file_lost_records: true, ..AuditStatus::default() };
        assert!(of(lost).contains("missing records"));
    }
}
