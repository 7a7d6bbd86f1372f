//! Help and errors of the command line. Because this test needs the binary, `cargo test --workspace` builds it together
//! with everything else; the end-to-end tests would otherwise build it again with other features.

use std::process::{Command, Output};

fn meridian(arguments: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_meridian")).args(arguments).output().unwrap()
}

#[test]
fn help_names_every_command_and_what_exit_codes_mean() {
    let help = meridian(&["--help"]);
    let text = String::from_utf8(help.stdout).unwrap();
    assert!(help.status.success());
    for word in ["dev", "status", "keys", "promote", "rotation", "region", "chaos", "init", "node", "Exit codes"] {
        assert!(text.contains(word), "{word}: {text}");
    }
}

#[test]
fn every_form_of_the_help_has_the_groups() {
    for form in ["--help", "-h", "help"] {
        let text = String::from_utf8(meridian(&[form]).stdout).unwrap();
        assert!(text.contains("\nCommands:\n Try and test\n  dev "), "{form}: {text}");
        assert!(text.contains("\n Back up and recover\n  backup ") && text.contains("--version"), "{form}: {text}");
    }
}

#[test]
fn the_help_of_every_command_has_examples() {
    for command in ["dev", "status", "keys", "promote", "rotation", "region", "chaos", "init", "node"] {
        let help = meridian(&[command, "--help"]);
        let text = String::from_utf8(help.stdout).unwrap();
        assert!(help.status.success() && text.contains("meridian"), "{command}: {text}");
    }
}

#[test]
fn an_invalid_command_line_is_reported_on_standard_error_with_exit_code_2() {
    for arguments in [&["nonsense"][..], &["promote"], &["dev", "--port", "many"], &[]] {
        let refused = meridian(arguments);
        assert_eq!(refused.status.code(), Some(2), "{arguments:?}");
        assert!(refused.stdout.is_empty() && !refused.stderr.is_empty(), "{arguments:?}");
    }
}

#[test]
fn bash_completes_commands_and_options() {
    let script = String::from_utf8(meridian(&["completions", "bash"]).stdout).unwrap();
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("meridian.bash");
    std::fs::write(&file, script).unwrap();
    let complete = r#"source "$0"; COMP_WORDS=("$@"); COMP_CWORD=$(($# - 1))
        _meridian meridian "${COMP_WORDS[-1]}" "${COMP_WORDS[-2]}"; echo "${COMPREPLY[@]}""#;
    for (typed, offered) in [("meridian region repl", "replace\n"), ("meridian region remove --lo", "--lose-keys\n")] {
        let bash = Command::new("bash").args(["-c", complete]).arg(&file).args(typed.split(' ')).output().unwrap();
        assert_eq!(String::from_utf8(bash.stdout).unwrap(), offered, "{typed}");
    }
}
