//! Principals files and recipients that differ between Regions. They may do so on purpose, so only a withdrawn secret is a finding.

use super::{StatusAnswer, answered};
use kms_core::control::FileKind;
use kms_proto::cluster::v1 as pb;
use serde::Serialize;

/// A file of a node that is not that of the other Regions, or not its Region's latest.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct FileDifference {
    /// `root-key`, `principals` or `recipient`.
    pub kind: String,
    /// The Regions that have replaced this file with another one.
    pub withdrawn_in: Vec<String>,
    /// The Regions that have another one.
    pub other_in: Vec<String>,
}

impl From<pb::FileDifference> for FileDifference {
    fn from(pb::FileDifference { kind, withdrawn_in, other_in }: pb::FileDifference) -> Self {
        Self { kind, withdrawn_in, other_in }
    }
}

fn all(answers: &[StatusAnswer]) -> impl Iterator<Item = (&str, Option<FileKind>, &FileDifference)> {
    answered(answers).flat_map(|(region, status)| {
        status.file_differences.iter().map(|it| (region.as_str(), FileKind::parse(&it.kind), it))
    })
}

/// Returns a sentence for each withdrawn file that is in use, or else one for each kind that differs.
pub(super) fn sentences(answers: &[StatusAnswer]) -> Vec<String> {
    let mut sentences = Vec::new();
    for (kind, name) in [(FileKind::Principals, "principals file"), (FileKind::Recipient, "backup recipient")] {
        let found = || all(answers).filter(move |(_, other, _)| *other == Some(kind));
        let withdrawn: Vec<String> = found()
            .filter(|(_, _, it)| !it.withdrawn_in.is_empty())
            .map(|(region, _, it)| {
                format!("{region} uses a {name} that was replaced in {}.", it.withdrawn_in.join(", "))
            })
            .collect();
        let differs = found().next().filter(|_| withdrawn.is_empty());
        sentences.extend(withdrawn);
        sentences.extend(
            differs.map(|(region, _, it)| format!("The {name} of {region} is not that of {}.", it.other_in.join(", "))),
        );
    }
    sentences
}
