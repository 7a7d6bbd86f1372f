//! Compares the command line, the protobuf files and the keys of `node.toml` with their lists in tests/interfaces.
//! The metrics need running processes, so tests/smoke compares them.

#[path = "../../../../../tests/interfaces/list.rs"]
mod list;

use clap::{Arg, Command};
use kms_node::config::NodeConfig;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");

fn compare(file: &str, present: &BTreeSet<String>) {
    let text = std::fs::read_to_string(Path::new(ROOT).join("tests/interfaces").join(file)).unwrap();
    list::compare(file, &list::items(&text), present);
}

#[test]
fn commands_and_options_are_those_of_their_list() {
    let mut root = crate::cli::command();
    // This gives each command the global options of its parents.
    root.build();
    let mut present = BTreeSet::new();
    add_command("meridian", &root, &mut present);
    compare("commands.txt", &present);
}

/// Adds a command and those below it. An alias counts as a name, so the two can change places.
fn add_command(path: &str, command: &Command, items: &mut BTreeSet<String>) {
    items.insert(path.to_owned());
    for argument in command.get_arguments().filter(|argument| argument.get_id() != "help") {
        for spelling in spellings(argument) {
            items.extend(values(argument).iter().map(|value| format!("{path} {spelling}{value}")));
        }
    }

    for below in command.get_subcommands().filter(|below| below.get_name() != "help") {
        for name in below.get_all_aliases().chain([below.get_name()]) {
            add_command(&format!("{path} {name}"), below, items);
        }
    }
}

fn spellings(argument: &Arg) -> Vec<String> {
    let longs = argument.get_long().into_iter().chain(argument.get_all_aliases().unwrap_or_default());
    let shorts = argument.get_short().into_iter().chain(argument.get_all_short_aliases().unwrap_or_default());
    let position = argument.get_index().map(|index| format!("<{index}>"));
    longs.map(|long| format!("--{long}")).chain(shorts.map(|short| format!("-{short}"))).chain(position).collect()
}

/// Returns what can follow a spelling: nothing, any value, or one of some words.
fn values(argument: &Arg) -> Vec<String> {
    let words = argument.get_possible_values();
    if !words.is_empty() {
        return words.iter().flat_map(|word| word.get_name_and_aliases()).map(|word| format!("={word}")).collect();
    }
    let has_value = argument.get_action().takes_values() && !argument.is_positional();
    vec![if has_value { "=VALUE" } else { "" }.to_owned()]
}

#[test]
fn rpcs_and_messages_are_those_of_their_list() {
    let folder = Path::new(ROOT).join("proto");
    let mut compiler = protox::Compiler::new([&folder]).unwrap();
    compiler.open_files(files_below(&folder)).unwrap();
    let pool = compiler.descriptor_pool();

    let mut present = BTreeSet::new();
    for service in pool.services() {
        for method in service.methods() {
            let stream = |is_stream| if is_stream { "stream " } else { "" };
            let input = format!("{}{}", stream(method.is_client_streaming()), method.input().name());
            let output = format!("{}{}", stream(method.is_server_streaming()), method.output().name());
            present.insert(format!("{} rpc {}({input}) returns ({output})", service.full_name(), method.name()));
        }
    }
    for message in pool.all_messages() {
        for field in message.fields() {
            let label = match field.containing_oneof() {
                Some(_) if field.field_descriptor_proto().proto3_optional() => "optional ".to_owned(),
                Some(oneof) => format!("oneof {} ", oneof.name()),
                None if field.is_list() => "repeated ".to_owned(),
                None => String::new(),
            };
            let (number, kind, name) = (field.number(), field.kind(), field.name());
            present.insert(format!("{} {number} {label}{kind:?} {name}", message.full_name()));
        }
    }
    for choice in pool.all_enums() {
        present
            .extend(choice.values().map(|value| format!("{} {} {}", choice.full_name(), value.number(), value.name())));
    }
    compare("protobuf.txt", &present);
}

fn files_below(folder: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for entry in std::fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            files.extend(files_below(&path));
        } else if path.extension().is_some_and(|extension| extension == "proto") {
            files.push(path);
        }
    }
    files
}

#[test]
fn settings_are_those_of_their_list() {
    let directory = tempfile::tempdir().unwrap();
    let mut present = BTreeSet::new();
    add_settings(&directory.path().join("node.toml"), "", "", &mut present);
    compare("settings.txt", &present);
}

/// Adds the keys of the table that `headers` opens, and of the tables in it. The node names them when it refuses an
/// unknown key. Returns whether there is such a table.
fn add_settings(file: &Path, headers: &str, prefix: &str, items: &mut BTreeSet<String>) -> bool {
    std::fs::write(file, format!("{headers}unknown-key = 1")).unwrap();
    let refusal = NodeConfig::load(file).unwrap_err().to_string();
    let Some((_, expected)) = refusal.split_once("unknown field `unknown-key`, expected ") else {
        return false;
    };

    for key in expected.split('`').skip(1).step_by(2) {
        let path = format!("{prefix}{key}");
        let mut tables = [format!("{headers}[{path}]\n"), format!("{headers}[[{path}]]\n")].into_iter();
        if !tables.any(|headers| add_settings(file, &headers, &format!("{path}."), items)) {
            items.insert(path);
        }
    }
    true
}
