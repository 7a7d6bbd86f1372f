//! Writes the lists of commands in the help. Clap has no headings among subcommands.

use crate::output;
use clap::Command;

/// The groups of `meridian --help`, with their commands. A command without a group would be missing from the help.
pub(super) const GROUPS: [(&str, &[&str]); 8] = [
    ("Try and test", &["dev", "chaos", "drill", "bench"]),
    ("Install and run a cluster", &["init", "node", "certificates", "region", "upgrade"]),
    ("Connect applications", &["agent", "kubernetes-plugin"]),
    ("Observe", &["status", "health", "console", "readiness", "audit"]),
    ("Operate keys", &["keys", "promote", "rotation", "residency"]),
    ("Control access", &["identity", "operator", "explain-access"]),
    ("Back up and recover", &["backup", "restore", "recover"]),
    ("Get help", &["completions", HELP]),
];

/// The subcommand that clap adds while it parses.
const HELP: &str = "help";

/// Lists the commands of `root` by group. The list has no blank line, so that a script finds its end.
pub(super) fn with_groups(root: Command) -> Command {
    let names = GROUPS.iter().flat_map(|(_, names)| *names);
    let table = table(names.map(|name| match root.find_subcommand(name).and_then(Command::get_about) {
        Some(about) => Command::new(name).about(about.clone()),
        None => help_entry(),
    }));

    let style = root.get_styles().get_header();
    let mut list = String::new();
    for (plain, styled) in table.to_string().lines().zip(table.ansi().to_string().lines()) {
        let name = plain.strip_prefix("  ").and_then(|entry| entry.split(' ').next());
        if let Some((heading, _)) = GROUPS.iter().find(|(_, names)| names.first().copied() == name) {
            list.push_str(&format!(" {style}{heading}{style:#}\n"));
        }
        list.push_str(styled);
        list.push('\n');
    }
    with_list(root, &list)
}

/// Makes `show` a second name of each `describe`, with a line of its own in the list of commands.
pub(super) fn with_show(parent: Command) -> Command {
    let parent = parent.mut_subcommands(with_show);
    if parent.find_subcommand("describe").is_none() {
        return parent;
    }

    let show = Command::new("show").about("Same as `describe`");
    let list = table(parent.get_subcommands().cloned().chain([show, help_entry()]));
    with_list(parent, &list.ansi().to_string()).mut_subcommands(|command| match command.get_name() {
        "describe" => command.visible_alias("show"),
        _ => command,
    })
}

fn help_entry() -> Command {
    Command::new(HELP).about("Print this message or the help of the given subcommand(s)")
}

/// Aligns and wraps the entries as clap does.
fn table(entries: impl IntoIterator<Item = Command>) -> clap::builder::StyledStr {
    let entries = entries.into_iter().enumerate().map(|(position, entry)| entry.display_order(position));
    let list = Command::new("list").subcommands(entries).disable_help_subcommand(true);
    list.max_term_width(output::COLUMNS).help_template("{subcommands}").render_help()
}

/// Puts `list` in the place of clap's own list of commands.
fn with_list(command: Command, list: &str) -> Command {
    let style = *command.get_styles().get_header();
    command.help_template(format!(
        "{{about-with-newline}}\n{{usage-heading}} {{usage}}\n\n\
         {style}Commands:{style:#}\n{list}\n\
         {style}Options:{style:#}\n{{options}}{{after-help}}"
    ))
}
