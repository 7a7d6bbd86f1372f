//! Runs the `credential_process` of a profile.

use serde::Deserialize;
use std::process::Stdio;
use std::time::Duration;
use tokio::io::AsyncReadExt as _;
use tokio::process::Command;
use zeroize::Zeroizing;

/// Longest time for a process, as in the AWS SDK for Go.
const PROCESS_TIMEOUT: Duration = Duration::from_secs(60);
const OUTPUT_BYTES_MAX: u64 = 64 << 10;

/// A `credential_process`. Its arguments may hold a secret.
#[derive(Clone)]
pub struct Process(pub Zeroizing<String>);

impl std::fmt::Debug for Process {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Process(hidden)")
    }
}

/// The output of a process.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
#[expect(missing_debug_implementations, reason = "it holds secrets")]
pub struct Issued {
    version: u32,
    /// The access key ID.
    pub access_key_id: String,
    /// Its secret.
    pub secret_access_key: String,
    /// The token of a role's session.
    pub session_token: Option<String>,
}

impl Process {
    /// Runs the command in a shell, as most SDKs do. No error repeats its output, which may hold a secret.
    pub async fn run(&self) -> std::io::Result<Issued> {
        tokio::time::timeout(PROCESS_TIMEOUT, self.output()).await?
    }

    async fn output(&self) -> std::io::Result<Issued> {
        let mut command = Command::new("/bin/sh");
        command.args(["-c", &shell_command(&self.0)]).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::null());
        let mut child = command.kill_on_drop(true).spawn()?;

        let mut output = Zeroizing::new(Vec::new());
        if let Some(stdout) = child.stdout.take() {
            stdout.take(OUTPUT_BYTES_MAX).read_to_end(&mut output).await?;
        }
        let status = child.wait().await?;
        if !status.success() {
            return Err(std::io::Error::other(status.to_string()));
        }

        let text = kms_files::text_file::decode(&output).map_err(std::io::Error::other)?;
        match serde_json::from_str(&text) {
            Ok(issued @ Issued { version: 1, .. }) => Ok(issued),
            Ok(_) | Err(_) => {
                Err(std::io::Error::other("its output is not JSON with Version 1, AccessKeyId and SecretAccessKey"))
            }
        }
    }
}

/// Joins the lines of a value as boto3 does, and drops the comments that other SDKs allow. Quoted text stays as it is.
fn shell_command(value: &str) -> Zeroizing<String> {
    let mut command = Zeroizing::new(String::with_capacity(value.len()));
    let mut quote = None;
    let mut follows_space = false;

    let mut characters = value.chars();
    while let Some(character) = characters.next() {
        match (quote, character) {
            (None | Some('"'), '\\') => command.extend(std::iter::once('\\').chain(characters.next())),
            (None, '#' | ';') if follows_space => {
                let _end_of_comment = characters.find(|next| *next == '\n');
                continue;
            }
            (None, '\n') => command.push(' '),
            (None, '"' | '\'') => {
                quote = Some(character);
                command.push(character);
            }
            _ => {
                quote.take_if(|opening| *opening == character);
                command.push(character);
            }
        }
        follows_space = character.is_ascii_whitespace();
    }
    command
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_joined_and_only_unquoted_comments_are_dropped() {
        for (value, expected) in [
            ("cat\nfile", "cat file"),
            ("cat ; it's a note\nfile # another", "cat file "),
            ("sh -c 'a ; b\nc # d' e#f", "sh -c 'a ; b\nc # d' e#f"),
            (r#"sh -c "a \" ; 'b" \; c"#, r#"sh -c "a \" ; 'b" \; c"#),
            (r"echo 'a\' ; note", r"echo 'a\' "),
        ] {
            assert_eq!(*shell_command(value), expected);
        }
    }
}
