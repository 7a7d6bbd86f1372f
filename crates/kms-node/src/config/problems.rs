//! What is wrong with a configuration file: a list, so that one run shows every mistake.

use super::Variables;
use kms_files::text_file::TomlFault;
use std::fmt;
use std::path::{Path, PathBuf};

/// One mistake: the key it concerns and what is expected there.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    /// Dotted path of the key, for example `raft.heartbeat_ms`.
    pub key: String,
    /// A sentence without the key and without secrets.
    pub message: String,
    /// The line of the file, where it is known.
    pub line: Option<usize>,
}

impl Problem {
    /// Creates a mistake at `key`.
    pub fn new(key: impl Into<String>, message: impl Into<String>) -> Self {
        Self { key: key.into(), message: message.into(), line: None }
    }

    /// Adds the line of the mistake.
    #[must_use]
    pub fn at(self, line: usize) -> Self {
        Self { line: Some(line), ..self }
    }

    /// Adds the variables that have set the key.
    pub(super) fn with_sources(self, variables: &Variables) -> Self {
        let names = variables.sources_of(&self.key).join(", ");
        if names.is_empty() { self } else { Self { key: format!("{} (from {names})", self.key), ..self } }
    }
}

impl From<TomlFault> for Problem {
    fn from(fault: TomlFault) -> Self {
        Self::new(fault.line.map_or_else(|| "file".to_owned(), |line| format!("line {line}")), fault.message)
    }
}

/// A configuration file that cannot be used; ends the process with exit code 64.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub struct ConfigError {
    path: PathBuf,
    problems: Vec<Problem>,
}

impl ConfigError {
    /// Creates the error for all mistakes in a file.
    pub fn new(path: &Path, problems: Vec<Problem>) -> Self {
        Self { path: path.to_owned(), problems }
    }

    /// Creates the error for a file with one mistake.
    pub fn one(path: &Path, problem: Problem) -> Self {
        Self::new(path, vec![problem])
    }

    /// Returns the mistakes, in the order of the file's sections.
    #[cfg(test)]
    pub(crate) fn problems(&self) -> &[Problem] {
        &self.problems
    }
}

impl fmt::Display for ConfigError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let count = self.problems.len();
        let noun = if count == 1 { "mistake" } else { "mistakes" };
        write!(f, "{count} {noun} in {}:", self.path.display())?;
        for problem in &self.problems {
            f.write_str("\n  ")?;
            if let Some(line) = problem.line {
                write!(f, "line {line}, ")?;
            }
            write!(f, "{}: {}", problem.key, problem.message)?;
        }
        Ok(())
    }
}
