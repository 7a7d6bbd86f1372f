//! Text files that people write: in UTF-8 with or without a byte-order mark, or in UTF-16 with one, as Windows PowerShell
//! saves them. Every command and every configuration file is read here.

use encoding_rs::{DecoderResult, UTF_8};
use serde::de::DeserializeOwned;
use std::fs::File;
use std::io::Read as _;
use std::path::Path;
use zeroize::Zeroizing;

/// Longest file, in bytes. Reports of keys with long histories are the longest that people hand in.
const FILE_BYTES_MAX: usize = 64 << 20;

/// Why a text file cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum TextFault {
    /// The operating system does not give its bytes.
    #[error(transparent)]
    Io(#[from] std::io::Error),
    /// It is longer than any file that belongs here.
    #[error("has {size} bytes or more, and the limit is {limit} bytes")]
    TooLong {
        /// Bytes found.
        size: u64,
        /// Bytes allowed.
        limit: usize,
    },
    /// It has bytes of another encoding, from this line on.
    #[error("line {0} is not UTF-8 text; save the file as UTF-8")]
    Encoding(usize),
}

/// Reads a text file.
///
/// # Errors
/// [`TextFault`], without the file's name.
pub fn read(path: &Path) -> Result<String, TextFault> {
    let mut text = decode(&read_bytes(&File::open(path)?, FILE_BYTES_MAX)?)?;
    Ok(std::mem::take(&mut text))
}

/// Reads a file of at most `limit` bytes, and leaves no copy of them behind.
///
/// # Errors
/// [`TextFault::Io`] or [`TextFault::TooLong`].
pub fn read_bytes(file: &File, limit: usize) -> Result<Zeroizing<Vec<u8>>, TextFault> {
    let (size, most) = (file.metadata()?.len(), u64::try_from(limit).unwrap_or(u64::MAX));
    if size > most {
        return Err(TextFault::TooLong { size, limit });
    }
    // Sized beforehand: growth would leave copies behind.
    let mut bytes = Zeroizing::new(Vec::with_capacity(usize::try_from(size).unwrap_or(limit) + 1));
    // A pipe or a device has no size, so one byte more than allowed is read.
    file.take(most + 1).read_to_end(&mut bytes)?;
    if bytes.len() > limit { Err(TextFault::TooLong { size: most + 1, limit }) } else { Ok(bytes) }
}

/// Decodes the bytes of a text file, and leaves no copy of them behind. A byte-order mark selects the encoding, and is
/// not part of the text.
///
/// # Errors
/// [`TextFault::Encoding`].
pub fn decode(bytes: &[u8]) -> Result<Zeroizing<String>, TextFault> {
    let mut decoder = UTF_8.new_decoder();
    // The decoder never grows the text, which would leave copies behind.
    let capacity = decoder.max_utf8_buffer_length_without_replacement(bytes.len()).unwrap_or_default();
    let mut text = Zeroizing::new(String::with_capacity(capacity));

    match decoder.decode_to_string_without_replacement(bytes, &mut text, true) {
        (DecoderResult::InputEmpty, _) => Ok(text),
        (DecoderResult::Malformed(..) | DecoderResult::OutputFull, _) => Err(TextFault::Encoding(line_at_end(&text))),
    }
}

/// Returns the line of a byte in a text, from one.
pub fn line_at(text: &str, place: usize) -> usize {
    text.get(..place).map_or(1, line_at_end)
}

fn line_at_end(text: &str) -> usize {
    text.matches('\n').count() + 1
}

/// Why a text is not the TOML that is expected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TomlFault {
    /// The line, where it is known.
    pub line: Option<usize>,
    /// What is wrong. May quote the text.
    pub message: String,
}

impl TomlFault {
    /// Converts an error of the TOML parser.
    pub fn of(error: &toml::de::Error, text: &str) -> Self {
        let line = error.span().map(|span| line_at(text, span.start));
        Self { line, message: error.message().to_owned() }
    }
}

impl std::fmt::Display for TomlFault {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.line {
            Some(line) => write!(f, "line {line}: {}", self.message),
            None => f.write_str(&self.message),
        }
    }
}

/// Parses TOML.
///
/// # Errors
/// [`TomlFault`] for the first mistake.
pub fn from_toml<T: DeserializeOwned>(text: &str) -> Result<T, TomlFault> {
    toml::from_str(text).map_err(|error| TomlFault::of(&error, text))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn decoded(bytes: &[u8]) -> Result<String, String> {
        decode(bytes).map(|text| text.to_string()).map_err(|fault| fault.to_string())
    }

    fn utf_16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        format!("\u{feff}{text}").encode_utf16().flat_map(bytes).collect()
    }

    #[test]
    fn one_text_is_read_from_every_encoding_that_editors_write() {
        let text = "# Schlüssel 🔑\r\nname = \"Øst\"\r\n";
        let marked = [&[0xef, 0xbb, 0xbf][..], text.as_bytes()].concat();
        assert_eq!(decoded(text.as_bytes()).unwrap(), text);
        assert_eq!(decoded(&marked).unwrap(), text);
        // Each character of the second text is longer in UTF-8 than in UTF-16.
        for text in [text, &"鍵".repeat(1_000), ""] {
            assert_eq!(decoded(&utf_16(text, u16::to_le_bytes)).unwrap(), text, "little-endian");
            assert_eq!(decoded(&utf_16(text, u16::to_be_bytes)).unwrap(), text, "big-endian");
        }
        for short in ["", "a", "{}"] {
            assert_eq!(decoded(short.as_bytes()).unwrap(), short);
        }
    }

    #[test]
    fn other_encodings_are_refused_with_their_line() {
        let windows_1252 = b"a = 1\nb = \"M\xfcnchen\"\n";
        assert_eq!(decoded(windows_1252).unwrap_err(), "line 2 is not UTF-8 text; save the file as UTF-8");
        assert!(decoded(b"a\n\xc3").unwrap_err().starts_with("line 2 "), "cut off in a character");
        let mut half = utf_16("a\nb", u16::to_le_bytes);
        half.push(0x62);
        assert!(decoded(&half).unwrap_err().starts_with("line 2 "));
        let lone_surrogate = [utf_16("a\n\n", u16::to_le_bytes), vec![0x00, 0xd8, 0x62, 0x00]].concat();
        assert!(decoded(&lone_surrogate).unwrap_err().starts_with("line 3 "));
    }

    #[test]
    fn mistakes_in_toml_name_their_line() {
        let fault = from_toml::<toml::Table>("a = 1\r\nb = \r\n").unwrap_err();
        assert_eq!(fault.line, Some(2), "{fault}");
        assert!(fault.to_string().starts_with("line 2: "));
    }
}
