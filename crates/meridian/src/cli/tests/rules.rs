//! Rules that keep the command line regular. Each test walks all commands, so it covers new ones too.

use crate::cli::{command, help};
use clap::{Arg, Command};
use std::any::TypeId;
use std::assert_matches;
use std::time::Duration;

/// Returns every command with its path, such as `meridian audit tail`.
fn commands() -> Vec<(String, Command)> {
    let mut found = Vec::new();
    let mut open = vec![("meridian".to_owned(), command())];
    while let Some((path, command)) = open.pop() {
        open.extend(command.get_subcommands().map(|below| (format!("{path} {}", below.get_name()), below.clone())));
        found.push((path, command));
    }
    found
}

/// Returns every option and argument that has a value, with its command and name.
fn values() -> Vec<(String, Arg)> {
    let mut found = Vec::new();
    for (path, command) in commands() {
        for argument in command.get_arguments().filter(|argument| argument.get_action().takes_values()) {
            found.push((
                format!("{path} {}", argument.get_long().unwrap_or(argument.get_id().as_str())),
                argument.clone(),
            ));
        }
    }
    found
}

fn value_name(argument: &Arg) -> &str {
    argument.get_value_names().and_then(<[_]>::first).map_or("", |name| name.as_str())
}

fn accepts(argument: &Arg, value: &str) -> bool {
    let alone = Command::new("test").arg(Arg::new("value").value_parser(argument.get_value_parser().clone()));
    alone.try_get_matches_from(["test", value]).is_ok()
}

fn has_word(text: &str, words: &str) -> bool {
    let mut found = text.split(|c: char| !c.is_ascii_alphabetic());
    found.any(|word| words.split(' ').any(|wanted| wanted.eq_ignore_ascii_case(word)))
}

#[test]
fn every_value_for_a_time_is_a_duration_or_a_time() {
    let words = "ms milliseconds seconds minutes hours day days date time timeout duration length interval period age \
                 latency delay lease since until before after within wait for";
    for (place, argument) in values() {
        let names = format!("{} {} {}", argument.get_id(), argument.get_long().unwrap_or(""), value_name(&argument));
        let is_time = has_word(&names, words) || argument.get_value_parser().type_id() == TypeId::of::<Duration>();
        // The operator copies this name of a replica from a question of the restore.
        if is_time && value_name(&argument) != "KEY-ID@TIME" {
            assert_matches!(value_name(&argument), "DURATION" | "TIME", "{place}: use a parser of cli/time.rs");
        }
    }
}

#[test]
fn a_duration_takes_every_unit_and_a_time_takes_every_form() {
    // One of these lengths is within the bounds of each option.
    let lengths =
        [["1000ms", "1s"].as_slice(), &["0ms", "500ms", "0s"], &["86400000ms", "86400s", "1440m", "24h", "1d"]];
    let mut checked = 0;
    for (place, argument) in values() {
        let accepts_all = |forms: &[&str]| forms.iter().all(|form| accepts(&argument, form));
        match value_name(&argument) {
            "DURATION" => assert!(lengths.into_iter().any(accepts_all), "{place}"),
            "TIME" => assert!(accepts_all(&["500ms", "7d", "2020-11-28", "2020-11-28T17:00:00Z"]), "{place}"),
            _ => continue,
        }
        for wrong in ["", "1.5ms", "soon", "99999999999999999999d"] {
            assert!(!accepts(&argument, wrong), "{place} accepts `{wrong}`");
        }
        checked += 1;
    }
    assert!(checked > 40, "{checked}");
}

#[test]
fn show_is_the_second_name_of_every_describe() {
    for (path, command) in commands() {
        let [show, describe] = ["show", "describe"].map(|name| command.find_subcommand(name).map(Command::get_name));
        assert_eq!(show, describe, "{path}: name the command `describe`");
    }
}

#[test]
fn every_command_that_deletes_accepts_yes() {
    let verbs = "delete deletes remove removes destroy destroys discard revoke";
    // These only write files for a node, or remove a limit.
    let harmless = ["meridian init", "meridian chaos bandwidth"];
    let mut checked = 0;
    for (path, command) in commands().into_iter().filter(|(_, command)| !command.is_subcommand_required_set()) {
        let helps = command.get_arguments().filter_map(Arg::get_help).chain(command.get_about());
        let text = helps.fold(path.clone(), |text, help| format!("{text} {help}"));
        if has_word(&text, verbs) && !harmless.contains(&path.as_str()) {
            assert!(command.get_arguments().any(|option| option.get_long() == Some("yes")), "{path} needs --yes");
            checked += 1;
        }
    }
    assert!(checked > 15, "{checked}");
}

#[test]
fn a_path_to_write_to_is_not_named_to() {
    for (place, argument) in values().into_iter().filter(|(_, argument)| argument.get_long() == Some("to")) {
        assert!(!matches!(value_name(&argument), "DIR" | "FILE" | "PATH"), "{place}: name it --out");
    }
}

#[test]
fn every_command_is_in_one_group_of_the_help() {
    let mut root = command();
    root.build();
    let mut declared: Vec<&str> = root.get_subcommands().map(Command::get_name).collect();
    let mut grouped: Vec<&str> = help::GROUPS.iter().flat_map(|(_, names)| *names).copied().collect();
    declared.sort_unstable();
    grouped.sort_unstable();
    assert_eq!(grouped, declared, "left: GROUPS in cli/help.rs, right: the commands");
}

#[test]
fn no_example_uses_a_second_name() {
    for (path, command) in commands() {
        let help = command.get_after_help().map(ToString::to_string).unwrap_or_default();
        for example in help.lines().filter(|line| line.trim_start().starts_with("meridian ")) {
            let line = example.trim_start().split("  ").next().unwrap();
            let has_path = ["backup", "audit mirror", "audit archive"]
                .iter()
                .any(|name| line.starts_with(&format!("meridian {name} ")));
            let is_second = |word| matches!(word, "show" | "--rights") || (word == "--to" && has_path);
            assert!(!line.split(' ').any(is_second), "{path}: {line}");
        }
    }
}
