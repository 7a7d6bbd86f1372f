//! Reads and splits the value of a header as text.

use http::HeaderValue;

/// Returns the same as [`HeaderValue::to_str`], which checks byte by byte. A value cannot contain control characters
/// other than tabs, so it is enough to check for ASCII.
pub(crate) fn header_text(value: &HeaderValue) -> Option<&str> {
    str::from_utf8(value.as_bytes()).ok().filter(|text| text.is_ascii())
}

/// Splits at an ASCII character like [`str::split`], but with vector instructions.
pub(crate) fn split(text: &str, separator: u8) -> impl Iterator<Item = &str> {
    let mut start = 0;
    let ends = memchr::memchr_iter(separator, text.as_bytes()).chain([text.len()]);
    ends.map(move |end| text.get(std::mem::replace(&mut start, end + 1)..end).unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_library_splits_into_the_same_parts() {
        for text in ["", ";", "a", "a;;b;", ";é;ü"] {
            assert!(split(text, b';').eq(text.split(';')), "{text}");
        }
    }

    #[test]
    fn the_library_accepts_the_same_values() {
        let texts = (0..=u8::MAX).map(|byte| vec![b'a', byte]).chain(["é".as_bytes().to_vec()]);
        for value in texts.filter_map(|bytes| HeaderValue::from_bytes(&bytes).ok()) {
            assert_eq!(header_text(&value), value.to_str().ok(), "{value:?}");
        }
    }
}
