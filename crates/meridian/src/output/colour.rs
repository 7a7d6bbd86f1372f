//! Colour for what needs attention: on terminals only, and not under `NO_COLOR` (<https://no-color.org>).

use std::io::IsTerminal;
use std::sync::LazyLock;

/// Graphic renditions of ECMA-48.
const RED: &str = "\x1b[1;31m";
const YELLOW: &str = "\x1b[1;33m";
const PLAIN: &str = "\x1b[0m";

static ANSWERS_HAVE_COLOUR: LazyLock<bool> = LazyLock::new(|| has_colour(&std::io::stdout()));
static MESSAGES_HAVE_COLOUR: LazyLock<bool> = LazyLock::new(|| has_colour(&std::io::stderr()));

fn has_colour(stream: &impl IsTerminal) -> bool {
    stream.is_terminal()
        && std::env::var_os("NO_COLOR").is_none_or(|value| value.is_empty())
        && std::env::var_os("TERM").is_none_or(|value| value != "dumb")
}

/// Marks a part of an answer that reports a fault.
pub(crate) fn alarm(text: &str) -> String {
    painted(text, Some(RED))
}

/// Marks `text` if the value of its cell needs attention. `text` is the value as it is shown.
pub(super) fn cell(heading: &str, value: &str, text: &str) -> String {
    painted(text, colour_of(heading, value))
}

/// Marks the beginning of an error or a warning.
pub(super) fn message(text: String) -> String {
    let marks = [("meridian: warning:", YELLOW), ("meridian:", RED)].into_iter().filter(|_| *MESSAGES_HAVE_COLOUR);
    let mut marked =
        marks.filter_map(|(mark, colour)| Some(format!("{colour}{mark}{PLAIN}{}", text.strip_prefix(mark)?)));
    marked.next().unwrap_or_else(|| text.clone())
}

fn painted(text: &str, colour: Option<&str>) -> String {
    match colour {
        Some(colour) if *ANSWERS_HAVE_COLOUR => format!("{colour}{text}{PLAIN}"),
        Some(_) | None => text.to_owned(),
    }
}

/// Returns the colour of a value in a column of any table: red for a fault, yellow for a state that should pass.
fn colour_of(heading: &str, value: &str) -> Option<&'static str> {
    match (heading, value) {
        (_, "-" | "0") => None,
        ("ERROR" | "FAILED", _)
        | ("ROLE", "unreachable" | "stopped")
        | ("LEASE", "over")
        | ("VOTES", "does not answer")
        | ("STANDING" | "PART", "lost")
        | ("ACCEPTED", "no") => Some(RED),
        ("AUDIT", _) if !value.starts_with("writing") => Some(RED),
        ("MATERIAL", _) if value.ends_with("behind") => Some(RED),
        ("RESULT", _) if value.starts_with(|first: char| first.is_ascii_digit()) => Some(RED),
        ("STATUS", _) if value.starts_with("NO ") || value.ends_with("do not open") => Some(RED),
        ("NOT YET IN" | "WITHOUT" | "PENDING STEPS" | "DOUBT", _)
        | (_, "not yet")
        | ("ROLE", "candidate" | "learner")
        | ("STANDING", "leaving")
        | ("STATE", "PendingDeletion" | "PendingReplicaDeletion" | "PendingImport") => Some(YELLOW),
        ("REACHES", _) if value.split_once(" of ").is_some_and(|(some, all)| some != all) => Some(YELLOW),
        ("LEASE", _) if value.starts_with("extended") => Some(YELLOW),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_values_that_need_attention_have_a_colour() {
        for (heading, healthy, other, colour) in [
            ("ROLE", "follower", "unreachable", RED),
            ("AUDIT", "writing, at 7", "full, at 7", RED),
            ("ERROR", "-", "AccessDenied", RED),
            ("RESULT", "former log, no findings", "2 findings", RED),
            ("REACHES", "2 of 2", "1 of 2", YELLOW),
        ] {
            assert_eq!((colour_of(heading, healthy), colour_of(heading, other)), (None, Some(colour)), "{heading}");
        }
    }
}
