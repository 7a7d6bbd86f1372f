//! Writes canonical JSON: one line, members in the order of writing, no spaces.
//!
//! The same values always give the same bytes, independently of any JSON library. Text from callers can neither end its
//! string or the line, nor control the terminal of a reader.

use crate::calendar::push_event_time;
use core::fmt::NumBuffer;
use kms_types::{AccountId, Timestamp, ascii};
use uuid::Uuid;

/// Marks the end of a truncated text.
const CUT: &str = "…";

/// A JSON object being written. The caller closes every object that it opens. Methods with a name are inlined, so that a
/// constant name needs no call of `memcpy`.
#[derive(Debug)]
pub(crate) struct JsonLine {
    /// UTF-8. As a `String`, it would be checked again for each number and ID.
    text: Vec<u8>,
    cut_values: u64,
}

impl JsonLine {
    /// Creates a line with an open object.
    pub(crate) fn open_line() -> Self {
        let mut text = Vec::with_capacity(1536);
        text.push(b'{');
        Self { text, cut_values: 0 }
    }

    #[inline(always)]
    pub(crate) fn open(&mut self, name: &str) {
        self.name(name);
        self.text.push(b'{');
    }

    pub(crate) fn open_item(&mut self) {
        self.comma();
        self.text.push(b'{');
    }

    pub(crate) fn close(&mut self) {
        self.text.push(b'}');
    }

    #[inline(always)]
    pub(crate) fn open_list(&mut self, name: &str) {
        self.name(name);
        self.text.push(b'[');
    }

    pub(crate) fn close_list(&mut self) {
        self.text.push(b']');
    }

    /// Writes a text, truncated to `bytes_max` bytes as written.
    #[inline(always)]
    pub(crate) fn text(&mut self, name: &str, value: &str, bytes_max: usize) {
        self.name(name);
        self.quoted(value, bytes_max);
    }

    /// Writes a text as an item of a list.
    pub(crate) fn item(&mut self, value: &str, bytes_max: usize) {
        self.comma();
        self.quoted(value, bytes_max);
    }

    /// Writes a text whose name also comes from a caller.
    pub(crate) fn pair(&mut self, name: &str, value: &str, bytes_max: usize) {
        self.comma();
        self.quoted(name, bytes_max);
        self.text.push(b':');
        self.quoted(value, bytes_max);
    }

    /// Writes a constant text, which needs neither escapes nor a limit.
    #[inline(always)]
    pub(crate) fn word(&mut self, name: &str, value: &str) {
        self.unescaped(name, value.as_bytes());
    }

    #[inline(always)]
    pub(crate) fn account(&mut self, name: &str, value: &AccountId) {
        self.unescaped(name, value.as_bytes());
    }

    #[inline(always)]
    pub(crate) fn uuid(&mut self, name: &str, value: &Uuid) {
        self.unescaped(name, value.hyphenated().encode_lower(&mut Uuid::encode_buffer()).as_bytes());
    }

    #[inline(always)]
    pub(crate) fn event_time(&mut self, name: &str, value: Timestamp) {
        self.name(name);
        self.text.push(b'"');
        push_event_time(&mut self.text, value);
        self.text.push(b'"');
    }

    pub(crate) fn hex(&mut self, name: &str, value: &[u8]) {
        self.name(name);
        self.text.push(b'"');
        push_hex(&mut self.text, value);
        self.text.push(b'"');
    }

    #[inline(always)]
    pub(crate) fn number(&mut self, name: &str, value: u64) {
        self.name(name);
        push_number(&mut self.text, value);
    }

    #[inline(always)]
    pub(crate) fn flag(&mut self, name: &str, value: bool) {
        self.name(name);
        self.text.extend_from_slice(if value { b"true".as_slice() } else { b"false" });
    }

    #[inline(always)]
    pub(crate) fn null(&mut self, name: &str) {
        self.name(name);
        self.text.extend_from_slice(b"null");
    }

    /// Counts an omitted value.
    pub(crate) fn count_cut(&mut self) {
        self.cut_values += 1;
    }

    /// Returns how many values were truncated or omitted.
    pub(crate) const fn cut_values(&self) -> u64 {
        self.cut_values
    }

    /// Returns the number of bytes written.
    pub(crate) const fn length(&self) -> usize {
        self.text.len()
    }

    /// Returns the text written since an earlier [`JsonLine::length`].
    pub(crate) fn since(&self, length: usize) -> &[u8] {
        self.text.get(length..).unwrap_or_default()
    }

    /// Removes the text written since an earlier length, and restores the count of truncated values.
    pub(crate) fn rewind(&mut self, length: usize, cut_values: u64) {
        self.text.truncate(length);
        self.cut_values = cut_values;
    }

    pub(crate) fn into_bytes(self) -> Vec<u8> {
        self.text
    }

    pub(crate) fn into_text(self) -> String {
        String::from_utf8(self.text).unwrap_or_default()
    }

    #[inline(always)]
    fn unescaped(&mut self, name: &str, value: &[u8]) {
        self.name(name);
        self.text.push(b'"');
        self.text.extend_from_slice(value);
        self.text.push(b'"');
    }

    #[inline(always)]
    fn name(&mut self, name: &str) {
        self.text.reserve(name.len() + 4);
        self.comma();
        self.text.push(b'"');
        self.text.extend_from_slice(name.as_bytes());
        self.text.extend_from_slice(b"\":");
    }

    #[inline(always)]
    fn comma(&mut self) {
        if !matches!(self.text.last(), Some(b'{' | b'[')) {
            self.text.push(b',');
        }
    }

    fn quoted(&mut self, value: &str, bytes_max: usize) {
        self.text.push(b'"');
        if push_escaped(&mut self.text, value, bytes_max) {
            self.text.extend_from_slice(CUT.as_bytes());
            self.cut_values += 1;
        }
        self.text.push(b'"');
    }
}

/// Appends each byte as two lower-case hex digits.
pub(crate) fn push_hex(out: &mut Vec<u8>, bytes: &[u8]) {
    for part in bytes.chunks(32) {
        let mut padded = [0; 32];
        padded.iter_mut().zip(part).for_each(|(place, byte)| *place = *byte);
        let digits = ascii::hex_digits(&padded);
        out.extend_from_slice(digits.get(..part.len() * 2).unwrap_or_default());
    }
}

/// Appends a decimal number.
pub(crate) fn push_number(out: &mut Vec<u8>, value: u64) {
    out.extend_from_slice(value.format_into(&mut NumBuffer::new()).as_bytes());
}

/// Appends text. Escapes the characters that JSON requires and those that control terminals or editors. Stops before
/// the first character that would exceed `bytes_max` as written, and returns whether it did.
fn push_escaped(out: &mut Vec<u8>, value: &str, bytes_max: usize) -> bool {
    if value.len() <= bytes_max && ascii::is_plain(value) {
        out.extend_from_slice(value.as_bytes());
        return false;
    }
    let end = out.len().saturating_add(bytes_max);
    let mut plain_from = 0;
    for (at, c) in value.char_indices() {
        let run = value.get(plain_from..at).unwrap_or_default();
        let escape = escape(c);
        let added = escape.as_ref().map_or(c.len_utf8(), |e| e.as_str().len());
        if out.len() + run.len() + added > end {
            out.extend_from_slice(run.as_bytes());
            return true;
        }
        if let Some(escape) = escape {
            out.extend_from_slice(run.as_bytes());
            out.extend_from_slice(escape.as_str().as_bytes());
            plain_from = at + c.len_utf8();
        }
    }
    out.extend_from_slice(value.get(plain_from..).unwrap_or_default().as_bytes());
    false
}

/// The written form of an escaped character.
enum Escape {
    Short(&'static str),
    /// All of these are in the basic plane, so that one unit is enough.
    Unit([u8; 6]),
}

impl Escape {
    fn as_str(&self) -> &str {
        match self {
            Self::Short(text) => text,
            // ASCII by construction.
            Self::Unit(text) => str::from_utf8(text).unwrap_or_default(),
        }
    }
}

fn escape(c: char) -> Option<Escape> {
    if !needs_escape(c) {
        return None;
    }
    Some(match c {
        '"' => Escape::Short("\\\""),
        '\\' => Escape::Short("\\\\"),
        '\n' => Escape::Short("\\n"),
        '\r' => Escape::Short("\\r"),
        '\t' => Escape::Short("\\t"),
        other => {
            let mut unit = *b"\\u0000";
            let mut rest = u32::from(other);
            for place in unit.iter_mut().rev().take(4) {
                *place = char::from_digit(rest % 16, 16).and_then(|digit| u8::try_from(digit).ok()).unwrap_or(b'0');
                rest /= 16;
            }
            Escape::Unit(unit)
        }
    })
}

/// Returns whether a character needs an escape: control characters (C0, DEL, C1), line and paragraph separators, marks
/// that change the direction of text, and the byte order mark.
const fn needs_escape(c: char) -> bool {
    matches!(c,
        '"' | '\\' | '\0'..='\x1f' | '\x7f'..='\u{9f}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}'
        | '\u{2066}'..='\u{2069}' | '\u{61c}' | '\u{feff}')
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn written(value: &str, bytes_max: usize) -> String {
        let mut line = JsonLine::open_line();
        line.text("v", value, bytes_max);
        line.close();
        line.into_text()
    }

    #[test]
    fn members_keep_the_order_of_writing() {
        let mut line = JsonLine::open_line();
        line.number("z", u64::MAX);
        line.open("o");
        line.close();
        line.open_list("l");
        line.item("a", 9);
        line.open_item();
        line.flag("f", true);
        line.null("n");
        line.close();
        line.close_list();
        line.pair("a\"b", "c", 9);
        line.hex("h", &[0, 0xaf]);
        line.close();
        let expected = r#"{"z":18446744073709551615,"o":{},"l":["a",{"f":true,"n":null}],"a\"b":"c","h":"00af"}"#;
        assert_eq!(line.into_text(), expected);
    }

    #[test]
    fn text_that_controls_a_terminal_is_escaped() {
        assert_eq!(written("\u{1b}[2J\u{9b}\u{202e}\n\0", 99), r#"{"v":"\u001b[2J\u009b\u202e\n\u0000"}"#);
    }

    #[test]
    fn long_text_is_truncated_between_characters_and_counted() {
        let mut line = JsonLine::open_line();
        line.text("v", "aé", 2);
        line.text("w", "aé", 3);
        line.text("x", "a\nb", 2);
        line.text("y", "abc", 2);
        line.close();
        assert_eq!(line.cut_values(), 3);
        assert_eq!(line.into_text(), r#"{"v":"a…","w":"aé","x":"a…","y":"ab…"}"#);
    }

    proptest! {
        #[test]
        fn any_text_can_be_parsed_again_and_stays_on_its_line(value in any::<String>()) {
            let line = written(&value, usize::MAX);
            prop_assert!(!line.chars().any(char::is_control));
            let read: serde_json::Value = serde_json::from_str(&line).unwrap();
            prop_assert_eq!(read["v"].as_str(), Some(value.as_str()));
        }
    }
}
