//! Finding the cluster that a command is about: a development cluster by its port, or any other by its cluster file.

use super::time;
use crate::exit::Failure;
use crate::output;
use clap::builder::{PathBufValueParser, TypedValueParser as _};
use clap::{Args, ValueHint};
use kms_client::advice::Advice;
use kms_client::cluster::file_at;
use kms_client::{Client, Cluster};
use kms_dev::ports::default_base;
use kms_dev::runtime_file;
use kms_tls::TlsFiles;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;
use std::time::Duration;

/// The environment variable that names the cluster if no option does.
pub(super) const VARIABLE: &str = "MERIDIAN_CLUSTER";

/// Clap does not read the variable, because it would then conflict with `--port` and `--data-dir` instead of yielding.
static FILE_OF_VARIABLE: LazyLock<Option<PathBuf>> =
    LazyLock::new(|| std::env::var_os(VARIABLE).filter(|path| !path.is_empty()).map(|path| file_at(path.into())));

/// Which cluster.
#[derive(Clone, Debug, Args)]
pub(crate) struct ClusterArgs {
    /// Base port of a development cluster on this machine [default: $MERIDIAN_DEV_PORT, or 8700].
    #[arg(long, value_name = "BASE", global = true)]
    port: Option<u16>,
    /// Cluster file written by `meridian init`, or its directory, instead of a development cluster [default:
    /// $MERIDIAN_CLUSTER].
    #[arg(long, value_name = "PATH", global = true, conflicts_with = "port")]
    #[arg(value_parser = PathBufValueParser::new().map(file_at), value_hint = ValueHint::AnyPath)]
    cluster: Option<PathBuf>,
    /// Longest time that the command waits for the cluster, such as 500ms, 30s or 2m [default: 10s for an answer, 30s
    /// for a change or for the first Region that answers].
    #[arg(long, value_name = "DURATION", global = true, value_parser = time::positive)]
    timeout: Option<Duration>,
}

impl ClusterArgs {
    /// Returns the base port of the development cluster. It counts only without a cluster file.
    pub(crate) fn port(&self) -> u16 {
        self.port.unwrap_or_else(default_base)
    }

    /// Returns whether the arguments or the environment name a cluster file.
    pub(crate) fn names_file(&self) -> bool {
        self.file().is_some()
    }

    /// Returns the arguments for the development cluster at this base port.
    pub(crate) const fn at_port(port: u16) -> Self {
        Self { port: Some(port), cluster: None, timeout: None }
    }

    /// Returns whether the command line has `--port`.
    pub(crate) const fn has_port(&self) -> bool {
        self.port.is_some()
    }

    /// Returns the time of `--timeout`.
    pub(crate) const fn timeout(&self) -> Option<Duration> {
        self.timeout
    }

    /// Returns whether the command line has `--cluster`.
    pub(crate) const fn has_option(&self) -> bool {
        self.cluster.is_some()
    }

    /// Returns the cluster file; `None` for a development cluster.
    pub(crate) fn file(&self) -> Option<&Path> {
        self.cluster.as_deref().or_else(|| FILE_OF_VARIABLE.as_deref().filter(|_| self.port.is_none()))
    }

    /// Finds the cluster of the arguments.
    ///
    /// # Errors
    /// Fails when no such development cluster runs, or the cluster file is wrong.
    pub(crate) fn find(&self) -> anyhow::Result<Cluster> {
        let cluster = match self.file() {
            Some(path) => Cluster::from_file(path)?,
            None => in_development(self.port())?,
        };
        output::set_cluster(cluster.cluster_id.as_str(), self.advice());
        Ok(cluster)
    }

    /// Returns how printed commands name this cluster.
    pub(crate) fn advice(&self) -> Advice {
        advice(self.file(), self.port())
    }

    /// Returns a client for the present members of the cluster. The time of `--timeout` begins.
    ///
    /// # Errors
    /// Fails when the cluster is not found, or the operator's certificate cannot be used.
    pub(crate) fn connect(&self) -> anyhow::Result<Client> {
        self.discover(self.connect_to(self.find()?)?)
    }

    /// Replaces the Regions of a cluster file by the present members. A development cluster keeps its list up to date.
    ///
    /// # Errors
    /// Fails when no runtime can be created.
    pub(crate) fn discover(&self, client: Client) -> anyhow::Result<Client> {
        Ok(if self.names_file() { super::runtime()?.block_on(client.with_present_members()) } else { client })
    }

    /// Returns a client for `cluster` that keeps to `--timeout`.
    ///
    /// # Errors
    /// Fails when the certificate cannot be used.
    pub(crate) fn connect_to(&self, cluster: Cluster) -> anyhow::Result<Client> {
        let client = Client::new(cluster)?.with_progress(output::note);
        Ok(self.timeout.map_or_else(|| client.clone(), |timeout| client.with_timeout(timeout)))
    }
}

/// Returns how printed commands name a cluster. They may be pasted into a shell with another directory or environment,
/// so the path is absolute, and the default port is named too.
pub(super) fn advice(file: Option<&Path>, port: u16) -> Advice {
    match file.map(|file| std::path::absolute(file).unwrap_or_else(|_| file.to_owned())) {
        Some(file) => Advice::new("--cluster", file.display().to_string(), accepts),
        None => Advice::new("--port", port.to_string(), accepts),
    }
}

/// Returns whether `words` begin with a whole command that has this option.
fn accepts(words: &[&str], option: &str) -> bool {
    static COMMANDS: LazyLock<clap::Command> = LazyLock::new(super::command);
    let has = |command: &clap::Command, is_parent: bool| {
        let mut arguments = command.get_arguments().filter(|it| it.is_global_set() || !is_parent);
        arguments.any(|it| it.get_long() == option.strip_prefix("--"))
    };
    let (mut command, mut is_inherited) = (&*COMMANDS, false);
    for word in words {
        let Some(below) = command.find_subcommand(word) else { break };
        (is_inherited, command) = (is_inherited || has(command, true), below);
    }
    !command.is_subcommand_required_set() && (is_inherited || has(command, false))
}

/// Finds the development cluster at this base port.
///
/// # Errors
/// Fails when none runs there.
pub(super) fn in_development(port: u16) -> anyhow::Result<Cluster> {
    runtime_file::read(port)?.ok_or_else(|| none_running(port))?.for_operator()
}

/// Returns the files of the certificate that `--principal` names, or else those of the development cluster's principal.
///
/// # Errors
/// Fails when there is neither, or the file has another name than `meridian certificates principal` gives it.
pub(super) fn principal_files(
    named: Option<&Path>,
    development: Option<&runtime_file::RuntimeFile>,
    ca: &Path,
) -> Result<TlsFiles, Failure> {
    let usual = development.map(|running| running.data_dir.join("principal-meridian.pem"));
    let cert = named.map(Path::to_owned).or(usual).ok_or_else(|| {
        Failure::usage("--principal is needed, a client certificate; see `meridian certificates principal --help`")
    })?;
    let name = cert.file_name().and_then(|name| name.to_str()).and_then(|name| name.strip_suffix(".pem"));
    let name =
        name.ok_or_else(|| Failure::usage("--principal must name a file NAME.pem, with NAME-key.pem beside it"))?;
    Ok(TlsFiles { key: cert.with_file_name(format!("{name}-key.pem")), cert, ca: ca.to_owned() })
}

/// Returns the error for a port without a development cluster.
pub(crate) fn none_running(port: u16) -> Failure {
    Failure::unavailable(format!("no development cluster is running at port {port}; start one with `meridian dev`"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_commands_that_take_the_option_get_it() {
        let text = "`meridian region trust a`, `meridian chaos heal`, `meridian node --check`, `meridian drill`";
        let completed = |file, port| advice(file, port).complete(text).replace("meridian ", "");
        let expected = "`region trust a --cluster /p.toml`, `chaos heal`, `node --check`, `drill`";
        assert_eq!(completed(Some(Path::new("/p.toml")), 1), expected);
        assert_eq!(completed(None, 1), "`region trust a --port 1`, `chaos heal --port 1`, `node --check`, `drill`");
    }

    #[test]
    fn the_key_of_a_principal_is_beside_its_certificate() {
        let files = |name| principal_files(Some(Path::new(name)), None, Path::new("ca.pem"));
        assert_eq!(files("prod/principal-a.pem").unwrap().key, Path::new("prod/principal-a-key.pem"));
        files("prod/principal-a.crt").unwrap_err();
    }
}
