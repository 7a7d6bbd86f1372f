//! Reads the value of a header as text.

use http::HeaderValue;

/// Returns the same as [`HeaderValue::to_str`], which checks byte by byte. A value cannot contain control characters
/// other than tabs, so it is enough to check for ASCII.
pub(crate) fn header_text(value: &HeaderValue) -> Option<&str> {
    str::from_utf8(value.as_bytes()).ok().filter(|text| text.is_ascii())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_library_accepts_the_same_values() {
        let texts = (0..=u8::MAX).map(|byte| vec![b'a', byte]).chain(["é".as_bytes().to_vec()]);
        for value in texts.filter_map(|bytes| HeaderValue::from_bytes(&bytes).ok()) {
            assert_eq!(header_text(&value), value.to_str().ok(), "{value:?}");
        }
    }
}
