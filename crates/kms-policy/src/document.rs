//! Policy documents: parsed and compiled once, when they are put (IAM User Guide, "IAM JSON policy elements reference";
//! AWS KMS Developer Guide, "Elements in a key policy").

use crate::PolicyError;
use crate::json::Json;
use crate::statement::Statement;
use crate::warning::{Doubt, PolicyWarning, Reading};
use kms_types::{NameEpoch, Partition, limits};

/// Largest document, in bytes; longer ones are refused before they are read.
pub const DOCUMENT_BYTES_MAX: usize = limits::DIRECTORY_POLICY_BYTES_MAX;

/// Most question marks in a document. Each one is a wildcard and can cost a pass over the compared text.
const QUESTION_MARKS_MAX: usize = 1_000;

/// Where a document applies, which decides what its statements must and must not have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DocumentKind {
    /// A key policy: names principals.
    Key,
    /// An identity policy, permission boundary or session policy: belongs to its principal and names none.
    Identity,
    /// A role's trust policy: names principals and no resource.
    Trust,
}

/// A compiled policy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PolicyDocument {
    pub(crate) statements: Vec<Statement>,
    pub(crate) warnings: Vec<PolicyWarning>,
    pub(crate) names: NameEpoch,
}

/// Some editors write it at the start of a file.
const BYTE_ORDER_MARK: char = '\u{feff}';

impl PolicyDocument {
    /// Reads a document that is to be stored.
    ///
    /// What AWS refuses is refused, and so are statements of key policies without Action or Resource: AWS documents
    /// them as ineffective, and a statement that silently does nothing is worse than an error. Unknown elements,
    /// operators, condition keys and variables are refused for the same reason. An Allow with a global condition key
    /// that this version does not know is accepted and allows nothing.
    ///
    /// # Errors
    /// The first [`PolicyError`].
    pub fn parse(text: &str, kind: DocumentKind) -> Result<Self, PolicyError> {
        Self::read(text, kind, Reading::of_new())
    }

    /// Reads a document like [`Self::stored`], but returns an error if it cannot be read. For documents in files, which
    /// an operator can correct.
    ///
    /// # Errors
    /// The first [`PolicyError`] because of which the document cannot be read.
    pub fn parse_stored(text: &str, kind: DocumentKind) -> Result<Self, PolicyError> {
        Self::read(text, kind, Reading::of_stored())
    }

    /// Reads a document that is stored already. It keeps its effect when the rules for new documents have become
    /// stricter. One that cannot be read denies everything, because the unreadable part may be a Deny.
    /// [`Self::warnings`] reports both.
    #[must_use]
    pub fn stored(text: &str, kind: DocumentKind) -> Self {
        let unreadable = |error| vec![PolicyWarning::about_document(Doubt::Unreadable(error))];
        Self::parse_stored(text, kind)
            .unwrap_or_else(|error| Self { warnings: unreadable(error), ..Self::unreadable() })
    }

    /// Returns a document that denies everything, in place of one that cannot be read.
    #[must_use]
    pub fn unreadable() -> Self {
        Self {
            statements: vec![Statement::deny_all("The policy cannot be read")],
            warnings: Vec::new(),
            names: NameEpoch::FIRST,
        }
    }

    /// Returns the text as it is stored: without a byte-order mark.
    #[must_use]
    pub fn text_to_store(text: &str) -> &str {
        text.strip_prefix(BYTE_ORDER_MARK).unwrap_or(text)
    }

    /// Parts of the document that have no effect, or another one than they seem to have.
    #[must_use]
    pub fn warnings(&self) -> &[PolicyWarning] {
        &self.warnings
    }

    fn read(text: &str, kind: DocumentKind, mut reading: Reading) -> Result<Self, PolicyError> {
        let check =
            |what, size, limit| if size > limit { Err(PolicyError::TooLong { what, size, limit }) } else { Ok(()) };
        check("bytes", text.len(), DOCUMENT_BYTES_MAX)?;
        check("question marks", text.matches('?').count(), QUESTION_MARKS_MAX)?;
        let json = Json::parse(Self::text_to_store(text)).map_err(|error| PolicyError::NotJson(error.to_string()))?;
        let Json::Object(members) = json else { return Err(PolicyError::NotAnObject) };
        let listed = members.iter().find_map(|(name, value)| (name == "Statement").then_some(value));
        let listed = listed.ok_or(PolicyError::NoStatement)?;
        let mut variables = false;
        for (name, value) in &members {
            match (name.as_str(), value) {
                // Policy variables came with the second version.
                ("Version", Json::Text(version)) if version == "2012-10-17" => variables = true,
                ("Version", Json::Text(version)) if version == "2008-10-17" => {}
                ("Version", _) => return Err(PolicyError::Version),
                ("Id", Json::Text(_)) | ("Statement", _) => {}
                ("Id", _) => return Err(PolicyError::InvalidElement("Id")),
                (other, _) => return Err(PolicyError::UnknownElement(other.to_owned())),
            }
        }
        let mut statements = Vec::new();
        for (index, value) in listed.one_or_many().iter().enumerate() {
            let Json::Object(members) = value else { return Err(PolicyError::NoStatement) };
            let statement = Statement::parse(members, kind, variables, &mut reading)?;
            reading.end_statement(index, statement.sid.as_ref());
            statements.push(statement);
        }
        if statements.is_empty() {
            return Err(PolicyError::NoStatement);
        }
        let mut sids: Vec<&str> = statements.iter().filter_map(|s| s.sid.as_deref()).collect();
        sids.sort_unstable();
        // Key policies may repeat a Sid; identity policies may not (IAM User Guide, "Sid").
        if kind != DocumentKind::Key && sids.windows(2).any(|pair| pair[0] == pair[1]) {
            return Err(PolicyError::DuplicateSid);
        }
        Ok(Self { statements, warnings: reading.into_warnings(), names: NameEpoch::FIRST })
    }

    /// Returns a shared issuer whose every customer a stored trust policy admits.
    #[must_use]
    pub fn open_issuer(&self) -> Option<crate::OpenIssuer> {
        self.statements.iter().find_map(Statement::open_issuer)
    }

    /// Returns whether an Allow has an action of the IAM API, whatever its resources and conditions.
    #[must_use]
    pub fn may_allow_iam(&self) -> bool {
        self.statements.iter().any(Statement::allows_iam)
    }

    /// Sets the epoch at which the document was written: its names mean the principals that had them then.
    #[must_use]
    pub fn with_names(self, names: NameEpoch) -> Self {
        Self { names, ..self }
    }

    /// Returns the epoch at which the document was written, which decides whom its names mean.
    #[must_use]
    pub const fn names(&self) -> NameEpoch {
        self.names
    }

    /// Returns whether all ARNs of principals in the document are of this partition. Others cannot be principals of a
    /// cluster, because AWS's partitions share no accounts.
    #[must_use]
    pub fn is_of(&self, partition: Partition) -> bool {
        self.statements
            .iter()
            .filter_map(|statement| statement.principals.as_ref())
            .all(|named| named.are_of(partition))
    }

    /// Returns the ARNs of users, roles and sessions that the document names as principals.
    pub fn principal_arns(&self) -> impl Iterator<Item = &str> {
        self.statements.iter().filter_map(|statement| statement.principals.as_ref()).flat_map(|named| named.arns())
    }
}

#[cfg(test)]
mod tests;
