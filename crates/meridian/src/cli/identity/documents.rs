//! Policy documents in files.

use crate::exit::Failure;
use crate::output;
use kms_files::text_file;
use kms_policy::{DocumentKind, PolicyDocument};
use std::path::Path;

/// Reads a document, and prints warnings about parts that have no effect or an unexpected one. The Region decides
/// whether it is valid, because its version may support more than this command's.
///
/// # Errors
/// A configuration [`Failure`] if the file cannot be read.
pub(super) fn read(path: &Path, kind: DocumentKind) -> Result<String, Failure> {
    let name = path.display();
    let text = text_file::read(path).map_err(|fault| Failure::configuration(format!("{name}: {fault}")))?;
    if let Ok(document) = PolicyDocument::parse(&text, kind) {
        document.warnings().iter().for_each(|warning| output::note(format_args!("meridian: {name}: {warning}")));
    }
    Ok(text)
}
