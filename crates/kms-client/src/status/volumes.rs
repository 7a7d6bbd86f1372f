//! Volumes that are nearly full, or will be full soon.

use super::{StatusAnswer, answered};
use crate::text::span;
use kms_proto::cluster::v1 as pb;
use serde::Serialize;

/// The limits of the alert rules in `deploy/prometheus`.
const NOTICE_MS: u64 = 7 * 24 * 60 * 60 * 1_000;
const FREE_PERCENT_MIN: u64 = 10;
const AMPLE_BYTES: u64 = 10 << 30;

const MIRROR: &str = "mirror";

/// The space on a volume that the audit log can fill.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct VolumeSpace {
    /// What it holds: `data`, `audit`, `archive` or `mirror`.
    pub name: String,
    /// Used and free bytes together.
    pub size_bytes: u64,
    /// Free bytes.
    pub free_bytes: u64,
    /// Time until it is full at its present rate; `None` if its free space does not shrink steadily.
    pub full_in_ms: Option<u64>,
}

impl From<pb::VolumeSpace> for VolumeSpace {
    fn from(volume: pb::VolumeSpace) -> Self {
        let pb::VolumeSpace { name, size_bytes, free_bytes, full_in_ms } = volume;
        Self { name, size_bytes, free_bytes, full_in_ms }
    }
}

impl VolumeSpace {
    fn needs_attention(&self) -> bool {
        let is_low = self.free_bytes < AMPLE_BYTES.min(self.size_bytes / 100 * FREE_PERCENT_MIN);
        is_low || self.full_in_ms.is_some_and(|left| left < NOTICE_MS)
    }

    fn sentence(&self, subject: &str) -> String {
        let state = match self.full_in_ms.filter(|left| *left < NOTICE_MS) {
            Some(left) => format!("will be full in {} at its present rate", span(left)),
            None => "is nearly full".to_owned(),
        };
        let consequence = match self.name.as_str() {
            MIRROR => "A full mirror stores no more records",
            "archive" => "Without room there, the log fills its own volume",
            _ => "A Region with a full volume refuses every request",
        };
        format!(
            "{subject} {state}: {} of {} are free. {consequence}. See docs/health.md#a-volume-is-filling-up.",
            bytes(self.free_bytes),
            bytes(self.size_bytes)
        )
    }
}

/// Returns a sentence for each volume that needs attention. All Regions report the mirror, which gets only one.
pub(super) fn sentences(answers: &[StatusAnswer]) -> Vec<String> {
    let mut sentences = Vec::new();
    let mut mirrors = Vec::new();
    for (region, status) in answered(answers) {
        for volume in status.volumes.iter().filter(|volume| volume.needs_attention()) {
            if volume.name == MIRROR {
                mirrors.push(volume);
            } else {
                sentences.push(volume.sentence(&format!("The {} volume of {region}", volume.name)));
            }
        }
    }

    let fullest = mirrors.into_iter().min_by_key(|volume| volume.free_bytes);
    sentences.extend(fullest.map(|volume| volume.sentence("The volume of the audit mirror")));
    sentences
}

fn bytes(count: u64) -> String {
    if count >= 1 << 30 {
        format!("{:.1} GiB", count as f64 / f64::from(1_u32 << 30))
    } else {
        format!("{} MiB", count >> 20)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::status::RegionStatus;
    use kms_types::RegionName;

    const GIB: u64 = 1 << 30;

    /// Returns the sentences if two Regions report the same volume.
    fn of(name: &str, size_bytes: u64, free_bytes: u64, full_in_hours: Option<u64>) -> Vec<String> {
        let full_in_ms = full_in_hours.map(|hours| hours * 3_600_000);
        let volume = VolumeSpace { name: name.to_owned(), size_bytes, free_bytes, full_in_ms };
        let status = RegionStatus { volumes: vec![volume], ..RegionStatus::default() };
        sentences(&["eu-west-1", "us-east-1"].map(|region| (RegionName::parse(region).unwrap(), Ok(status.clone()))))
    }

    #[test]
    fn a_volume_is_named_a_week_before_it_is_full() {
        assert_eq!(of("data", 10 * GIB, 8 * GIB, Some(169)), [""; 0]);
        assert_eq!(
            of("data", 10 * GIB, 8 * GIB, Some(17))[0],
            "The data volume of eu-west-1 will be full in 17 hours at its present rate: 8.0 GiB of 10.0 GiB are free. A \
             Region with a full volume refuses every request. See docs/health.md#a-volume-is-filling-up."
        );
    }

    #[test]
    fn little_space_is_named_without_a_trend_unless_the_volume_is_huge() {
        assert_eq!(of("data", 10 * GIB, 2 * GIB, None), [""; 0]);
        assert_eq!(of("data", 1_000 * GIB, 50 * GIB, None), [""; 0]);
        assert!(of("data", 10 * GIB, GIB / 2, None)[1].contains("us-east-1 is nearly full: 512 MiB of 10.0 GiB"));
    }

    #[test]
    fn the_mirror_is_named_once() {
        let sentences = of(MIRROR, 50 * GIB, 20 * GIB, Some(72));
        assert_eq!(sentences.len(), 1);
        assert!(sentences[0].starts_with("The volume of the audit mirror will be full in 3 days"), "{sentences:?}");
    }
}
