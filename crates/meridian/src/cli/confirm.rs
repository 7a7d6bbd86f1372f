//! Asking before a change that cannot be taken back lightly.

use crate::exit::Failure;
use crate::output;
use clap::{Arg, ArgAction, Command};
use std::io::{BufRead as _, IsTerminal as _};

/// Adds `--yes` to each command that deletes without asking: those named `delete`, and those that keep only the newest
/// files. They cannot begin to ask, because a released script may run at a terminal.
pub(super) fn accept_yes(command: Command) -> Command {
    let command = command.mut_subcommands(accept_yes);
    let has = |option: &str| command.get_arguments().any(|argument| argument.get_long() == Some(option));
    let deletes = command.get_name() == "delete" || has("keep") || has("keep-days");
    if !deletes || has("yes") {
        return command;
    }

    let help = "Has no effect, because this command never asks. Every command that deletes accepts it";
    command.arg(Arg::new("yes").long("yes").action(ArgAction::SetTrue).help(help))
}

/// Returns whether an operator can answer a question.
pub(super) fn is_interactive() -> bool {
    std::io::stdin().is_terminal()
}

/// Asks a question and returns when the person agrees. `yes` is an answer given on the command line.
///
/// # Errors
/// Fails when the answer is no, or when no person can answer.
pub(super) fn confirm(question: &str, yes: bool) -> anyhow::Result<()> {
    if yes {
        return Ok(());
    }
    let input = std::io::stdin();
    if !is_interactive() {
        return Err(Failure::usage("there is no terminal to ask at; add --yes to continue").into());
    }
    let cluster = output::cluster_id().map(|name| format!("Cluster {name}: ")).unwrap_or_default();
    output::note(format_args!("{cluster}{question} Type yes to continue:"));
    let mut answer = String::new();
    input.lock().read_line(&mut answer)?;
    if answer.trim() == "yes" { Ok(()) } else { Err(Failure::failed("nothing was changed").into()) }
}
