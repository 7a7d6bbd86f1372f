//! `meridian completions`: the script with which a shell completes commands and options.

use crate::output;
use clap::Args;
use clap_complete::Shell;

/// Print the script with which a shell completes commands and options.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  source <(meridian completions bash)                                    in this shell
  meridian completions fish > ~/.config/fish/completions/meridian.fish   in every new one

The Debian package installs the scripts for bash, zsh and fish.")]
pub(crate) struct CompletionsArgs {
    /// The shell that reads the script.
    #[arg(value_enum)]
    shell: Shell,
}

pub(crate) fn run(args: &CompletionsArgs) -> anyhow::Result<()> {
    // The generator panics if a write fails, as it does on a closed pipe.
    let mut script = Vec::new();
    clap_complete::generate(args.shell, &mut super::command(), "meridian", &mut script);
    output::line(String::from_utf8(script)?.trim_end());
    Ok(())
}
