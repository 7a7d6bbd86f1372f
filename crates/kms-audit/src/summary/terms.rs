//! The values by which records are searched, as hashes, and the question that a reader asks a summary.

use kms_types::Timestamp;

/// The hash of a searchable value and its kind. Equal hashes of different values only make a search read more.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Term(u64);

impl Term {
    /// The account to which CloudTrail delivers the event.
    pub(crate) fn account(id: &str) -> Self {
        Self::of(b'a', id.bytes())
    }

    /// Any name or ID of the caller.
    pub(crate) fn principal(name: &str) -> Self {
        Self::of(b'p', name.bytes())
    }

    /// A key or an alias. Its ARN and its shorter names end with the same word, so they have the same term.
    pub(crate) fn resource(name: &str) -> Self {
        Self::of(b'r', name.rsplit(['/', ':']).next().unwrap_or(name).bytes())
    }

    /// `eventName`, in any case.
    pub(crate) fn operation(name: &str) -> Self {
        Self::of(b'o', name.bytes().map(|byte| byte.to_ascii_lowercase()))
    }

    /// `eventSource`.
    pub(crate) fn source(name: &str) -> Self {
        Self::of(b's', name.bytes())
    }

    /// `errorCode`, in any case.
    pub(crate) fn error_code(code: &str) -> Self {
        Self::of(b'c', code.bytes().map(|byte| byte.to_ascii_lowercase()))
    }

    /// Whether the event has no `errorCode`.
    pub(crate) fn success(is_success: bool) -> Self {
        Self::of(b'u', [u8::from(is_success)])
    }

    /// The ID of a request, here or in AWS, or of an event.
    pub(crate) fn request(id: &str) -> Self {
        Self::of(b'i', id.bytes())
    }

    /// A call that the agent has failed over.
    pub(crate) fn failover() -> Self {
        Self::of(b'f', [])
    }

    /// Hashes with FNV-1a, and mixes the bits with the last steps of SplitMix64 (Steele, Lea and Flood, 2014).
    fn of(kind: u8, value: impl IntoIterator<Item = u8>) -> Self {
        let mut hash = 0xcbf2_9ce4_8422_2325_u64;
        for byte in std::iter::once(kind).chain(value) {
            hash = (hash ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01b3);
        }

        hash = (hash ^ (hash >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        hash = (hash ^ (hash >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        Self(hash ^ (hash >> 31))
    }

    pub(super) const fn hash(self) -> u64 {
        self.0
    }
}

/// What every record that a reader wants has. The default wants every record.
#[derive(Clone, Debug, Default)]
pub(crate) struct Question {
    /// The record has one term of each list.
    pub(crate) terms: Vec<Vec<Term>>,
    /// It is from this time or later.
    pub(crate) from: Option<Timestamp>,
    /// It is from before this time.
    pub(crate) to: Option<Timestamp>,
}

impl Question {
    pub(crate) const fn wants_everything(&self) -> bool {
        self.terms.is_empty() && self.from.is_none() && self.to.is_none()
    }

    /// Returns whether records with the terms for which `may_have` is true can match.
    pub(super) fn may_match(&self, may_have: impl Fn(Term) -> bool) -> bool {
        self.terms.iter().all(|choices| choices.iter().copied().any(&may_have))
    }
}
