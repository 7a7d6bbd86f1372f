//! The serialised forms of fields whose types have none of their own.

use crate::{Answer, text};
use kms_types::RegionName;
use serde::{Serialize, Serializer};

pub(crate) fn region<S: Serializer>(region: &RegionName, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(region.as_str())
}

/// Writes milliseconds since 1970 as a time in UTC.
pub(crate) fn time<S: Serializer>(millis: &Option<u64>, serializer: S) -> Result<S::Ok, S::Error> {
    millis.map(text::time).serialize(serializer)
}

/// Writes each answer with the member `reachable`. A Region that gave none has its name and the error instead.
pub(crate) fn answers<T: Serialize, S: Serializer>(answers: &[Answer<T>], serializer: S) -> Result<S::Ok, S::Error> {
    #[derive(Serialize)]
    #[serde(untagged)]
    enum Entry<'a, T> {
        Answered {
            reachable: bool,
            #[serde(flatten)]
            answer: &'a T,
        },
        Silent {
            reachable: bool,
            region: &'a str,
            error: String,
        },
    }
    serializer.collect_seq(answers.iter().map(|(region, answer)| match answer {
        Ok(answer) => Entry::Answered { reachable: true, answer },
        Err(error) => Entry::Silent { reachable: false, region: region.as_str(), error: error.to_string() },
    }))
}
