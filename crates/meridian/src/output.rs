//! Prints for the command line: answers to standard output, messages for people to standard error.

use clap::ValueEnum;
use comfy_table::{ContentArrangement, Table, presets};
use serde::Serialize;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::io::Write as _;

/// Form of a command's answer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub(crate) enum Format {
    /// Tables for people.
    #[default]
    Table,
    /// One JSON document for programs.
    Json,
}

/// Prints a line of the answer. A reader that closes the pipe early, as `head` does, causes no failure.
pub(crate) fn line(text: impl Display) {
    drop(writeln!(std::io::stdout().lock(), "{text}"));
}

/// Prints a message or an error for people; never part of the answer.
pub(crate) fn note(text: impl Display) {
    drop(writeln!(std::io::stderr().lock(), "{text}"));
}

/// Replaces the last line at the terminal, for progress. The next message has to replace it too.
pub(crate) fn live(text: impl Display) {
    let mut terminal = std::io::stderr().lock();
    // Return to the beginning of the line, then erase it (ECMA-48, EL).
    drop(write!(terminal, "\r\x1b[2K{text}"));
    drop(terminal.flush());
}

/// Prints a value as a JSON document.
///
/// # Errors
/// Fails when the value has no JSON form, which is a defect.
pub(crate) fn json(value: &impl Serialize) -> anyhow::Result<()> {
    line(serde_json::to_string_pretty(value)?);
    Ok(())
}

/// Prints a value as a JSON document with the members of each object in alphabetical order, whatever the order
/// of its fields.
///
/// # Errors
/// Fails when the value has no JSON form, which is a defect.
pub(crate) fn sorted_json(value: &impl Serialize) -> anyhow::Result<()> {
    json(&serde_json::to_value(value)?)
}

/// Prints a plan that is not carried out, as the only member of a JSON document.
///
/// # Errors
/// Fails when the plan has no JSON form, which is a defect.
pub(crate) fn plan_json(plan: &impl Serialize) -> anyhow::Result<()> {
    sorted_json(&BTreeMap::from([("plan", plan)]))
}

/// Prints a JSON array item by item, in the form of [`json`].
#[derive(Debug, Default)]
pub(crate) struct JsonArray {
    has_items: bool,
}

impl JsonArray {
    /// Prints the next item.
    ///
    /// # Errors
    /// Fails when the value has no JSON form, which is a defect.
    pub(crate) fn add(&mut self, value: &impl Serialize) -> anyhow::Result<()> {
        let before = if self.has_items { "," } else { "[" };
        let item = serde_json::to_string_pretty(value)?.replace('\n', "\n  ");
        self.has_items = true;
        drop(write!(std::io::stdout().lock(), "{before}\n  {item}"));
        Ok(())
    }

    pub(crate) fn end(self) {
        line(if self.has_items { "\n]" } else { "[]" });
    }
}

/// Lays rows out under a header, with no lines between them so that they can be copied and cut.
pub(crate) fn table(header: &[&str], rows: impl IntoIterator<Item = Vec<String>>) -> String {
    let mut table = Table::new();
    table.load_preset(presets::NOTHING).set_content_arrangement(ContentArrangement::Disabled).set_header(header);
    for row in rows {
        table.add_row(row);
    }
    for column in table.column_iter_mut() {
        column.set_padding((0, 2));
    }
    let lines: Vec<String> = table.lines().map(|line| line.trim_end().to_owned()).collect();
    lines.join("\n")
}

/// Lays labelled lines out, with each value after `width` columns and a space.
pub(crate) fn facts(width: usize, facts: &[(&str, String)]) -> String {
    let lines: Vec<String> = facts.iter().map(|(label, value)| format!("{label:<width$} {value}")).collect();
    lines.join("\n")
}
