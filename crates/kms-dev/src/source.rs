//! A TOML file that a person has written, and the mistakes in it with their lines.

use kms_client::{ClientError, ErrorKind};
use kms_files::text_file;
use kms_types::RegionName;
use serde::de::DeserializeOwned;
use std::fmt::Display;
use std::path::Path;
use toml::Spanned;

/// Longest file, in bytes.
const BYTES_MAX: usize = 1 << 20;

/// The text of a file, and its name for messages.
#[derive(Clone)]
pub(crate) struct Source {
    pub(crate) name: String,
    pub(crate) text: String,
}

impl Source {
    /// Reads a file.
    pub(crate) fn read(path: &Path) -> Result<Self, ClientError> {
        let mut source = Self { name: path.display().to_string(), text: String::new() };
        source.text = text_file::read(path).map_err(|fault| source.wrong(fault))?;
        match source.text.len() {
            0..=BYTES_MAX => Ok(source),
            bytes => Err(source.wrong(format_args!("has {bytes} bytes, and the limit is {BYTES_MAX} bytes"))),
        }
    }

    /// Returns a text that no person has seen, so that its mistakes have no place.
    pub(crate) const fn unnamed(text: String) -> Self {
        Self { name: String::new(), text }
    }

    /// Parses the text.
    pub(crate) fn parse<T: DeserializeOwned>(&self) -> Result<T, ClientError> {
        text_file::from_toml(&self.text).map_err(|fault| self.wrong(fault))
    }

    /// Returns the error for a mistake of the whole file.
    pub(crate) fn wrong(&self, message: impl Display) -> ClientError {
        ClientError::new(ErrorKind::Configuration, format!("{}: {message}", self.name))
    }

    /// Returns the file's name with the line at which a value or a table begins.
    pub(crate) fn place<T>(&self, of: &Spanned<T>) -> String {
        format!("{}: line {}", self.name, text_file::line_at(&self.text, of.span().start))
    }

    /// Returns the error for a mistake in a value or a table.
    pub(crate) fn mistake<T>(&self, of: &Spanned<T>, message: impl Display) -> ClientError {
        let place = if self.name.is_empty() { String::new() } else { self.place(of) + ": " };
        ClientError::new(ErrorKind::Configuration, format!("{place}{message}"))
    }

    /// Converts a text, or returns the error for its line.
    pub(crate) fn convert<T, E: Display>(
        &self,
        text: &Spanned<String>,
        convert: impl FnOnce(&str) -> Result<T, E>,
    ) -> Result<T, ClientError> {
        convert(text.get_ref()).map_err(|error| self.mistake(text, error))
    }
}

/// Returns the Region with this name, or a message that names the cluster's Regions.
pub(crate) fn known_region(regions: &[RegionName], name: &str) -> Result<RegionName, String> {
    regions.iter().find(|region| region.as_str() == name).cloned().ok_or_else(|| {
        let known: Vec<&str> = regions.iter().map(RegionName::as_str).collect();
        format!("there is no Region {name}; the cluster has {}", known.join(", "))
    })
}
