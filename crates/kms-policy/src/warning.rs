//! Warnings about parts of a document that are accepted and probably not what its author intends.

use crate::PolicyError;
use crate::action::Action;
use crate::pattern::Pattern;
use std::fmt;
use std::sync::Arc;

/// Most warnings of one document. The search for a similar name takes time, and a caller could send many misspelt
/// names.
const WARNINGS_MAX: usize = 20;

/// Actions of AWS STS that exist and that no request to this service has.
const STS_ELSEWHERE: [&str; 11] = [
    "sts:assumerolewithsaml",
    "sts:assumeroot",
    "sts:decodeauthorizationmessage",
    "sts:getaccesskeyinfo",
    "sts:getdelegatedaccesstoken",
    "sts:getfederationtoken",
    "sts:getservicebearertoken",
    "sts:getsessiontoken",
    "sts:getwebidentitytoken",
    "sts:setcontext",
    "sts:taggetwebidentitytoken",
];

/// A part of an accepted document that has no effect, or another one than it seems to have.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PolicyWarning {
    /// Position and `Sid` of the statement; `None` for the whole document.
    statement: Option<(usize, Option<Arc<str>>)>,
    doubt: Doubt,
}

/// The reason of a warning.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Doubt {
    #[error("no action is called {0}")]
    NoAction(String),
    #[error("no action is called {0}; the nearest is {1}")]
    Misspelt(String, Action),
    #[error("the condition key {0} is not known here, so the statement allows nothing")]
    UnknownKey(String),
    #[error("requests for these actions never have the condition key {0}")]
    UnsuppliedKey(String),
    #[error("new documents with this are refused: {0}")]
    Outdated(PolicyError),
    #[error("the document cannot be read, so it denies everything: {0}")]
    Unreadable(PolicyError),
}

impl Doubt {
    /// Examines an action that matches none of this service's. Actions of other services cause no warning.
    pub(crate) fn about_action(written: &str, pattern: &Pattern) -> Option<Self> {
        let (vendor, _) = written.split_once(':')?;
        let is_known = match vendor.to_ascii_lowercase().as_str() {
            "kms" => false,
            "sts" => STS_ELSEWHERE.iter().any(|name| pattern.matches_plainly(name)),
            _ => true,
        };
        if is_known {
            return None;
        }
        Some(match Action::nearest(written) {
            Some(nearest) => Self::Misspelt(written.to_owned(), nearest),
            None => Self::NoAction(written.to_owned()),
        })
    }
}

impl PolicyWarning {
    pub(crate) const fn about_document(doubt: Doubt) -> Self {
        Self { statement: None, doubt }
    }
}

impl fmt::Display for PolicyWarning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.statement {
            Some((index, Some(sid))) => write!(f, "statement {index} ({sid}): {}", self.doubt),
            Some((index, None)) => write!(f, "statement {index}: {}", self.doubt),
            None => self.doubt.fmt(f),
        }
    }
}

/// The state of reading a document: whether it is new or stored already, and the warnings so far.
///
/// A new document must meet AWS's rules. A stored one was accepted by this version or an earlier one, and keeps its
/// effect when the rules become stricter.
#[derive(Debug)]
pub(crate) struct Reading {
    is_stored: bool,
    warnings: Vec<PolicyWarning>,
    /// Those of the statement that is being read, whose `Sid` may come last.
    doubts: Vec<Doubt>,
}

impl Reading {
    pub(crate) const fn of_new() -> Self {
        Self { is_stored: false, warnings: Vec::new(), doubts: Vec::new() }
    }

    pub(crate) const fn of_stored() -> Self {
        Self { is_stored: true, warnings: Vec::new(), doubts: Vec::new() }
    }

    /// Refuses a new document. In a stored one the error becomes a warning.
    pub(crate) fn refuse(&mut self, error: PolicyError) -> Result<(), PolicyError> {
        if !self.is_stored {
            return Err(error);
        }
        self.doubt(|| Some(Doubt::Outdated(error)));
        Ok(())
    }

    /// Adds a doubt about the statement that is being read, if there is room for it.
    pub(crate) fn doubt(&mut self, find: impl FnOnce() -> Option<Doubt>) {
        if self.warnings.len() + self.doubts.len() < WARNINGS_MAX {
            self.doubts.extend(find());
        }
    }

    pub(crate) fn end_statement(&mut self, index: usize, sid: Option<&Arc<str>>) {
        let statement = Some((index, sid.cloned()));
        let doubts = self.doubts.drain(..).map(|doubt| PolicyWarning { statement: statement.clone(), doubt });
        self.warnings.extend(doubts);
    }

    pub(crate) fn into_warnings(self) -> Vec<PolicyWarning> {
        self.warnings
    }
}
