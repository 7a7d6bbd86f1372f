//! The message of a finding.

use crate::cluster::v1 as pb;
use kms_core::verdict::{Finding, Impact};

impl From<Finding> for pb::Finding {
    fn from(Finding { name, impact, is_part_of_start, cause, next_step, .. }: Finding) -> Self {
        Self { name: name.to_owned(), cause, next_step, refuses_requests: impact > Impact::Unhealthy, is_part_of_start }
    }
}
