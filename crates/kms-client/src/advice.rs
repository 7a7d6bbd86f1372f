//! Completes the commands in a text, so that they act on the cluster for which the text was written.
//!
//! Sentences name a command without its cluster: between backticks, after a colon, or at the start of a line. The program
//! that shows a sentence passes it through [`Advice::complete`].

const PROGRAM: &str = "meridian ";
/// What ends a command that is not between backticks.
const ENDS: [&str; 8] = ["\n", "  ", "; ", ", ", ". ", " (", " &&", " |"];
/// A command with one of these options needs no completion.
const COMPLETE: [&str; 4] = ["--cluster", "--port", "--data-dir", "--help"];

/// The option that names one cluster on the command line.
#[derive(Clone, Debug)]
pub struct Advice {
    option: &'static str,
    value: String,
    accepts: fn(&[&str], &str) -> bool,
}

impl Advice {
    /// Creates the advice for a cluster. `accepts` returns whether the command with these words has an option.
    pub fn new(option: &'static str, value: impl Into<String>, accepts: fn(&[&str], &str) -> bool) -> Self {
        Self { option, value: value.into(), accepts }
    }

    /// Returns the option and its value, not quoted.
    pub fn arguments(&self) -> [&str; 2] {
        [self.option, &self.value]
    }

    /// Appends the option to each command in `text` that accepts it and names no cluster.
    pub fn complete(&self, text: &str) -> String {
        let (mut completed, mut done) = (String::new(), 0);
        for (start, _) in text.match_indices(PROGRAM) {
            let (before, rest) = text.split_at(start);
            let Some(command) = command_in(before, rest).filter(|_| start >= done) else { continue };
            let words: Vec<&str> = command.split_whitespace().skip(1).collect();
            if words.iter().any(|word| COMPLETE.contains(word)) || !(self.accepts)(&words, self.option) {
                continue;
            }
            completed.extend([
                before.get(done..).unwrap_or_default(),
                command,
                " ",
                self.option,
                " ",
                &quoted(&self.value),
            ]);
            done = start + command.len();
        }
        completed + text.get(done..).unwrap_or_default()
    }
}

/// Returns the command at the start of `rest`, if the text before introduces one.
fn command_in<'a>(before: &str, rest: &'a str) -> Option<&'a str> {
    if before.ends_with('`') {
        return rest.split_once('`').map(|(command, _)| command);
    }
    let lead = before.trim_end_matches(' ');
    let follows_word = lead.len() < before.len() && [":", "  or", "&&"].iter().any(|end| lead.ends_with(end));
    let end = ENDS.iter().filter_map(|end| rest.find(end)).min().unwrap_or(rest.len());
    let command = rest.get(..end).filter(|_| lead.is_empty() || lead.ends_with('\n') || follows_word)?;
    Some(command.trim_end_matches('.'))
}

/// Quotes a word for a shell, unless that is unnecessary.
pub fn quoted(word: &str) -> String {
    // NUL is the only reason for an error.
    shlex::Quoter::new().allow_nul(true).quote(word).unwrap_or_default().into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn advice(value: &str) -> Advice {
        Advice::new("--cluster", value, |words, _| words.first().is_some_and(|first| *first != "node"))
    }

    #[test]
    fn every_form_of_advice_gets_the_cluster_once() {
        for expected in [
            "To fail over, run: meridian promote --from us-east-1@",
            "Run `meridian region trust a@`, then `meridian status@`.",
            "Give them up: meridian region stop-waiting a@. See docs/health.md#incomplete.",
            "Plan.\n  meridian recover apply --plan 1f@\nNext",
            "  meridian region replace a@    or    meridian region remove a@",
            "Confirm them: meridian region trust a@; its keys return later.",
            "Return them: meridian restore /b.d --to a@. Then wait: meridian status@.",
            "see `meridian region trust --help`, `meridian node --check` or `meridian status --port 9700`",
            "meridian: the meridian status page, and `meridian status",
        ] {
            let (text, expected) = (expected.replace('@', ""), expected.replace('@', " --cluster /p"));
            assert_eq!(advice("/p").complete(&text), expected);
            assert_eq!(advice("/p").complete(&expected), expected);
        }
    }

    #[test]
    fn a_path_stays_one_word() {
        assert_eq!(advice("/Zoë's; $(x)").complete("meridian status"), r#"meridian status --cluster "/Zoë's; "'$(x)'"#);
    }
}
