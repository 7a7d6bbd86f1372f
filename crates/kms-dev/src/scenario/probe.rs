//! Asks a program whether it serves, by HTTP or with a command.

use crate::environment::Environment;
use crate::faults::in_words;
use crate::program::{Launch, exit_code, in_shell};
use anyhow::{anyhow, ensure};
use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use http::{Request, Uri};
use http_body_util::BodyExt as _;
use kms_http::{HttpClient, HttpError};
use std::fmt;
use std::process::Stdio;
use std::time::Duration;

/// The shell's exit code for an unknown command.
const NOT_FOUND: u8 = 127;

/// A question to the program under test.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Probe {
    /// A GET request, which must have a status of 2xx.
    Url(Uri),
    /// A line for the shell, which must exit with code 0.
    Command(String),
}

/// Why the program has not served a probe.
#[derive(Debug)]
pub(super) struct Failure {
    pub(super) cause: String,
    /// Whether the program has accepted the probe's connection. Any other failure can mean that it is still starting.
    pub(super) has_connected: bool,
}

impl Probe {
    /// Reads a URL or a command.
    ///
    /// # Errors
    /// Says what is allowed.
    pub fn parse(text: &str) -> Result<Self, &'static str> {
        let text = text.trim();
        if text.is_empty() {
            return Err("must be a URL or a command");
        }

        let is_url = text.split_once("://").is_some_and(|(scheme, _)| scheme.chars().all(char::is_alphabetic));
        if !is_url {
            return Ok(Self::Command(text.to_owned()));
        }

        let url: Uri = text.parse().or(Err("is no valid URL"))?;
        if url.scheme_str() != Some("http") || url.authority().is_some_and(|host| host.as_str().contains('@')) {
            return Err("must be a plain http:// URL; for TLS or a password, use a command such as `curl --fail URL`");
        }
        Ok(Self::Url(url))
    }

    /// Asks once. Returns why the program has not served the probe within `limit`.
    pub(super) async fn failure(&self, environment: &Environment, limit: Duration) -> Option<Failure> {
        let asking = async {
            match self {
                Self::Url(url) => get(url).await,
                Self::Command(line) => run(line, environment).await,
            }
        };
        let outcome = tokio::time::timeout(limit, asking).await;
        let outcome = outcome.unwrap_or_else(|_elapsed| Err(anyhow!("no answer within {}", in_words(limit))));
        let error = outcome.err()?;

        let is_refused = error.downcast_ref::<HttpError>().is_some_and(HttpError::is_connect);
        let has_connected = matches!(self, Self::Url(_)) && !is_refused;
        Some(Failure { cause: error.root_cause().to_string(), has_connected })
    }
}

impl kms_drill::Probe for Probe {
    fn ask(&self, limit: Duration) -> BoxFuture<'_, Result<(), String>> {
        let unchanged = Environment { set: Vec::new(), unset: Vec::new() };
        async move { self.failure(&unchanged, limit).await.map_or(Ok(()), |failure| Err(failure.cause)) }.boxed()
    }
}

impl fmt::Display for Probe {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Url(url) => url.fmt(f),
            Self::Command(line) => line.fmt(f),
        }
    }
}

async fn get(url: &Uri) -> anyhow::Result<()> {
    // A new connection each time, because a server may close an idle one just when it is used.
    let mut answer = HttpClient::new(None).send(Request::get(url).body(Bytes::new())?).await?;

    while let Some(frame) = answer.frame().await {
        frame?;
    }
    ensure!(answer.status().is_success(), "status {}", answer.status().as_u16());
    Ok(())
}

/// The command's output is dropped, because it may be a decrypted secret.
async fn run(line: &str, environment: &Environment) -> anyhow::Result<()> {
    let launch = Launch {
        command: in_shell(line),
        input: Stdio::null(),
        output: Stdio::null(),
        errors: Stdio::null(),
        is_interactive: false,
    };
    let status = launch.start(environment)?.wait().await?;
    ensure!(exit_code(status) != NOT_FOUND, "the shell did not find the command");
    ensure!(status.success(), "exit code {}", exit_code(status));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::assert_matches;

    #[test]
    fn only_a_text_that_begins_with_a_scheme_is_a_url() {
        assert_matches!(Probe::parse(" HTTP://[::1]:8000/orders?id=1"), Ok(Probe::Url(_)));
        for command in ["vault status", "curl --fail https://localhost", "ADDR=http://localhost check"] {
            assert_eq!(Probe::parse(command), Ok(Probe::Command(command.to_owned())));
        }
        for wrong in [" ", "http://", "https://localhost", "http://user:password@localhost", "http://a b"] {
            Probe::parse(wrong).unwrap_err();
        }
    }
}
