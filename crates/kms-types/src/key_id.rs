//! Key IDs and account IDs.

use crate::{Invalid, Partition};
use std::fmt;

/// The groups of a UUID's hex digits: the position in the UUID, the position among the digits, and the length.
const UUID_GROUPS: [(usize, usize, usize); 5] = [(0, 0, 8), (9, 8, 4), (14, 12, 4), (19, 16, 4), (24, 20, 12)];

/// A key ID: a lower-case UUID for a single-Region key, `mrk-` and 32 lower-case hex digits for a multi-Region key.
/// Both forms have 36 characters.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct KeyId([u8; 36]);

impl KeyId {
    /// Parses a key ID.
    ///
    /// # Errors
    /// [`Invalid`] when the value has neither form.
    pub fn parse(value: &str) -> Result<Self, Invalid> {
        let bytes: [u8; 36] = value.as_bytes().try_into().map_err(|_invalid| Invalid("key ID"))?;
        if is_key_id(&bytes) { Ok(Self(bytes)) } else { Err(Invalid("key ID")) }
    }

    /// Returns whether AWS treats the value as a key ID. This includes values with upper-case digits, which no key ID
    /// has.
    #[must_use]
    pub fn has_form(value: &str) -> bool {
        let lower = |c: u8| if c.is_ascii_hexdigit() { c.to_ascii_lowercase() } else { c };
        <[u8; 36]>::try_from(value.as_bytes()).is_ok_and(|bytes| is_key_id(&bytes.map(lower)))
    }

    /// Makes a single-Region key ID (a version 4 UUID, RFC 9562 §5.4) from random bytes.
    #[must_use]
    pub fn single_region(mut random: [u8; 16]) -> Self {
        random[6] = (random[6] & 0x0f) | 0x40;
        random[8] = (random[8] & 0x3f) | 0x80;
        Self::from_uuid(random)
    }

    /// Makes the single-Region key ID whose hex digits are these bytes, whatever the UUID's version.
    #[must_use]
    pub fn from_uuid(bytes: [u8; 16]) -> Self {
        let digits = hex_digits(&bytes);
        let mut id = [b'-'; 36];
        for (in_id, in_digits, len) in UUID_GROUPS {
            id[in_id..in_id + len].copy_from_slice(&digits[in_digits..in_digits + len]);
        }
        Self(id)
    }

    /// Makes a multi-Region key ID from random bytes.
    #[must_use]
    pub fn multi_region(random: [u8; 16]) -> Self {
        let mut id = *b"mrk-00000000000000000000000000000000";
        id[4..].copy_from_slice(&hex_digits(&random));
        Self(id)
    }

    /// Returns whether the ID is that of a multi-Region key.
    #[must_use]
    pub fn is_multi_region(&self) -> bool {
        self.0.starts_with(b"mrk-")
    }

    /// Returns the 32 hex digits as bytes. [`Self::from_uuid`] or [`Self::multi_region`] makes the ID again from them.
    #[must_use]
    pub fn digits(&self) -> [u8; 16] {
        let mut digits = [0; 32];
        if self.is_multi_region() {
            digits.copy_from_slice(&self.0[4..]);
        } else {
            for (in_id, in_digits, len) in UUID_GROUPS {
                digits[in_digits..in_digits + len].copy_from_slice(&self.0[in_id..in_id + len]);
            }
        }
        // Letters have the bit 0x40, and their low bits count from one.
        let values = digits.map(|digit| (digit & 15) + (digit >> 6) * 9);
        std::array::from_fn(|at| values[2 * at] << 4 | values[2 * at + 1])
    }

    /// Returns the ID as text.
    #[must_use]
    pub fn as_str(&self) -> &str {
        // Every constructor writes ASCII only.
        str::from_utf8(&self.0).unwrap_or_default()
    }

    /// Returns the 36 ASCII bytes of the ID.
    #[must_use]
    pub fn as_bytes(&self) -> &[u8; 36] {
        &self.0
    }
}

fn is_key_id(text: &[u8; 36]) -> bool {
    // Both forms have four characters that are no hex digits.
    let has_marks = text.starts_with(b"mrk-") || [text[8], text[13], text[18], text[23]] == *b"----";
    // A sum needs no branches, which a processor cannot predict for random digits.
    has_marks && text.iter().map(|c| u8::from(c.is_ascii_digit() | (b'a'..=b'f').contains(c))).sum::<u8>() == 32
}

fn hex_digits(random: &[u8; 16]) -> [u8; 32] {
    let mut padded = [0; 32];
    padded[..16].copy_from_slice(random);
    let digits = crate::ascii::hex_digits(&padded);
    std::array::from_fn(|at| digits[at])
}

impl fmt::Display for KeyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

impl fmt::Debug for KeyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// A 12-digit AWS account ID.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct AccountId([u8; Self::LENGTH]);

impl AccountId {
    /// Number of digits.
    pub(crate) const LENGTH: usize = 12;

    /// Parses an account ID.
    ///
    /// # Errors
    /// [`Invalid`] unless the value is 12 decimal digits.
    pub fn parse(value: &str) -> Result<Self, Invalid> {
        let bytes: [u8; Self::LENGTH] = value.as_bytes().try_into().map_err(|_invalid| Invalid("account ID"))?;
        if bytes.iter().all(u8::is_ascii_digit) { Ok(Self(bytes)) } else { Err(Invalid("account ID")) }
    }

    /// Returns the ARN of the account's root user, which represents the whole account in policies.
    #[must_use]
    pub fn root_arn(&self, partition: Partition) -> String {
        format!("arn:{partition}:iam::{self}:root")
    }

    /// Returns the ID as text.
    #[must_use]
    pub fn as_str(&self) -> &str {
        // The constructor admits digits only.
        str::from_utf8(&self.0).unwrap_or_default()
    }

    /// Returns the ASCII digits of the ID.
    #[must_use]
    pub const fn as_bytes(&self) -> &[u8] {
        &self.0
    }
}

impl fmt::Display for AccountId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

impl fmt::Debug for AccountId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn made_ids_parse_back() {
        let single = KeyId::single_region([0xab; 16]);
        assert_eq!(single.as_str(), "abababab-abab-4bab-abab-abababababab");
        assert_eq!(KeyId::parse(single.as_str()), Ok(single));
        let multi = KeyId::multi_region([0x1f; 16]);
        assert_eq!(multi.as_str(), "mrk-1f1f1f1f1f1f1f1f1f1f1f1f1f1f1f1f");
        assert_eq!(KeyId::parse(multi.as_str()), Ok(multi));
        assert!(multi.is_multi_region() && !single.is_multi_region());
    }

    #[test]
    fn other_forms_are_refused() {
        let bad = [
            "",
            "1234abcd12ab34cd56ef1234567890ab",
            "1234ABCD-12ab-34cd-56ef-1234567890ab",
            "mrk-1234abcd12ab34cd56ef1234567890a",
            "mrk-1234abcd12ab34cd56ef1234567890ag",
            "MRK-1234abcd12ab34cd56ef1234567890ab",
            "mrk-abcd-12ab-34cd-56ef-1234567890ab",
            "1234abc-d12ab-34cd-56ef-1234567890ab",
        ];
        for value in bad {
            assert_eq!(KeyId::parse(value), Err(Invalid("key ID")), "{value}");
            assert_eq!(KeyId::has_form(value), value.contains("ABCD"), "{value}");
        }
    }
}
