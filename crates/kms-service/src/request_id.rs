//! Request IDs.

use std::fmt;
use uuid::fmt::Hyphenated;
use uuid::{Builder, Uuid};

/// The ID of one request. Callers receive it as a UUID in `X-Amzn-Requestid`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RequestId(Uuid);

/// Converts the ID of a request into the ID of its audit record and back. The value is arbitrary, but must not change.
const EVENT_MASK: [u8; 16] = *b"meridian audit 1";

impl RequestId {
    /// Creates a request ID (a version 4 UUID, RFC 9562 §5.4) from random bytes.
    #[must_use]
    pub const fn from_random(random: [u8; 16]) -> Self {
        Self(Builder::from_random_bytes(random).into_uuid())
    }

    /// Creates an ID from the bytes that [`RequestId::as_bytes`] returned.
    #[must_use]
    pub const fn from_bytes(bytes: [u8; 16]) -> Self {
        Self(Uuid::from_bytes(bytes))
    }

    /// Returns the 16 bytes.
    #[must_use]
    pub const fn as_bytes(&self) -> &[u8; 16] {
        self.0.as_bytes()
    }

    /// Returns the 36 ASCII characters that callers receive.
    #[must_use]
    pub fn text(&self) -> [u8; Hyphenated::LENGTH] {
        let mut text = [0; Hyphenated::LENGTH];
        self.0.hyphenated().encode_lower(&mut text);
        text
    }

    /// Returns the ID of the audit record of this request (AWS `CloudTrailEventId`): a UUID of version 8 (RFC 9562
    /// §5.8) computed from the request ID alone, so that either ID gives the other.
    #[must_use]
    pub fn event_id(&self) -> Self {
        let mut event = *self.as_bytes();
        for (byte, mask) in event.iter_mut().zip(EVENT_MASK) {
            *byte ^= mask;
        }
        Self(Builder::from_custom_bytes(event).into_uuid())
    }
}

impl fmt::Display for RequestId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0.hyphenated().encode_lower(&mut Uuid::encode_buffer()))
    }
}

impl fmt::Debug for RequestId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_id_is_a_uuid_and_so_is_its_event_id() {
        let id = RequestId::from_random([0xff; 16]);
        assert_eq!(id.to_string(), "ffffffff-ffff-4fff-bfff-ffffffffffff");
        assert_eq!(RequestId::from_bytes(*id.as_bytes()), id);
        let event = id.event_id();
        assert_eq!(event, id.event_id());
        assert_eq!((event.to_string().as_bytes()[14], event.to_string().len()), (b'8', 36));
        assert_ne!(event, RequestId::from_random([0xfe; 16]).event_id());
    }
}
