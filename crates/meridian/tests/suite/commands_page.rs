//! Compares docs/commands.md with the help of the binary, so that the page neither misses a command nor names one that
//! does not exist.

use std::collections::BTreeMap;
use std::process::Command;

const PAGE: &str = include_str!("../../../../docs/commands.md");

/// Returns the help of a command, such as `["audit", "tail"]`.
fn help(path: &[String], form: &str) -> String {
    let output = Command::new(env!("CARGO_BIN_EXE_meridian")).args(path).arg(form).output().unwrap();
    assert!(output.status.success(), "{path:?} {form}");
    String::from_utf8(output.stdout).unwrap()
}

/// Returns the names in the "Commands:" section of a command's help. Wrapped descriptions are indented further than
/// names, and headings less. The page has no rows for second names.
fn subcommands(path: &[String]) -> Vec<String> {
    let help = help(path, "-h");
    let section = help.lines().skip_while(|line| *line != "Commands:").skip(1).take_while(|line| !line.is_empty());
    let entries = section.filter_map(|line| line.strip_prefix("  ").filter(|entry| !entry.starts_with(' ')));
    entries
        .filter(|entry| !entry.contains("Same as `"))
        .filter_map(|entry| entry.split_whitespace().next())
        .filter(|name| *name != "help")
        .map(str::to_owned)
        .collect()
}

/// Collects every command that does something, with its complete help. `agent`, `dev` and `backup` run without a subcommand too.
fn collect(path: &mut Vec<String>, commands: &mut BTreeMap<String, String>) {
    let below = subcommands(path);
    if below.is_empty() || *path == ["agent"] || *path == ["dev"] || *path == ["backup"] {
        commands.insert(path.join(" "), help(path, "--help"));
    }
    for name in below {
        path.push(name);
        collect(path, commands);
        path.pop();
    }
}

/// Returns the rows of the page that describe a command, by the command.
fn rows() -> BTreeMap<String, &'static str> {
    let row = |line: &'static str| Some((line.strip_prefix("| `meridian ")?.split_once('`')?.0.to_owned(), line));
    PAGE.lines().filter_map(row).collect()
}

#[test]
fn the_page_of_commands_lists_exactly_the_commands_of_the_binary() {
    let mut commands = BTreeMap::new();
    collect(&mut Vec::new(), &mut commands);
    let (of_binary, of_page): (Vec<_>, Vec<_>) = (commands.into_keys().collect(), rows().into_keys().collect());
    assert!(of_binary.iter().any(|command| command == "audit tail"), "no subcommands found in the help: {of_binary:?}");
    assert_eq!(
        of_page, of_binary,
        "left: docs/commands.md, right: the binary; add, correct or remove a row of the page"
    );
}

#[test]
fn every_option_on_the_page_of_commands_exists() {
    let options = |row: &'static str| {
        let words = row.split(|c: char| !(c.is_ascii_alphanumeric() || c == '-'));
        words.filter(|word| word.starts_with("--") && word.len() > 2 && !word.starts_with("---"))
    };
    for (command, row) in rows() {
        let path: Vec<String> = command.split(' ').map(str::to_owned).collect();
        let help = help(&path, "--help");
        for option in options(row) {
            let named = |line: &str| line.split([' ', ',']).any(|word| word == option);
            assert!(
                help.lines().any(named),
                "`meridian {command}` has no option {option}, but docs/commands.md names it"
            );
        }
    }
}
