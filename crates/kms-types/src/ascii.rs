//! Loops over the bytes of short texts, which every request needs several times. Those over blocks of fixed size have
//! no branches within a block, so that the compiler uses vector instructions.

/// Returns the lower-case hex digits of a hash or an ID.
#[must_use]
pub fn hex_digits(bytes: &[u8; 32]) -> [u8; 64] {
    let digit = |nibble: u8| nibble + if nibble < 10 { b'0' } else { b'a' - 10 };
    let mut digits = [0; 64];
    for (pair, byte) in digits.as_chunks_mut().0.iter_mut().zip(bytes) {
        *pair = [digit(byte >> 4), digit(byte & 15)];
    }
    digits
}

/// Returns whether a text has only printable ASCII characters and neither quotes nor backslashes. JSON needs no escapes
/// for such a text.
#[must_use]
pub fn is_plain(text: &str) -> bool {
    let is_plain = |byte: &u8| (b' '..=b'~').contains(byte) & (*byte != b'"') & (*byte != b'\\');
    let are_plain = |block: &[u8; 16]| block.iter().fold(true, |plain, byte| plain & is_plain(byte));
    let bytes = text.as_bytes();
    match bytes.last_chunk() {
        // The last block overlaps the one before it.
        Some(last) => bytes.as_chunks().0.iter().all(are_plain) && are_plain(last),
        None => bytes.iter().all(is_plain),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_byte_has_its_two_digits_in_its_place() {
        for first in 0..=u8::MAX {
            let bytes = std::array::from_fn(|at| first.wrapping_add(u8::try_from(at).unwrap()));
            let expected: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
            assert_eq!(hex_digits(&bytes), expected.as_bytes());
        }
    }

    #[test]
    fn a_character_that_is_not_plain_is_found_at_every_position() {
        assert!(is_plain(""));
        for character in ('\0'..='\u{a0}').chain(['\u{2028}']) {
            let expected = character == ' ' || character.is_ascii_graphic() && !"\"\\".contains(character);
            for (before, after) in (0..34).flat_map(|before| [0, 1, 16].map(|after| (before, after))) {
                let text = format!("{}{character}{}", "a".repeat(before), "a".repeat(after));
                assert_eq!(is_plain(&text), expected, "{text:?}");
            }
        }
    }
}
