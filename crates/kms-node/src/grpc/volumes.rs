//! Converts the forecasts for volumes to and from their messages.

use kms_audit::{Space, SpaceForecast};
use kms_proto::cluster::v1 as pb;
use std::time::Duration;

pub(super) fn to_message((name, forecast): (&str, SpaceForecast)) -> pb::VolumeSpace {
    pb::VolumeSpace {
        name: name.to_owned(),
        size_bytes: forecast.space.size,
        free_bytes: forecast.space.free,
        full_in_ms: forecast.full_in.and_then(|left| left.as_millis().try_into().ok()),
    }
}

pub(super) fn from_message(volume: &pb::VolumeSpace) -> SpaceForecast {
    SpaceForecast {
        space: Space { size: volume.size_bytes, free: volume.free_bytes },
        full_in: volume.full_in_ms.map(Duration::from_millis),
    }
}
