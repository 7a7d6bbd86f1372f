//! What a drill needs from this program: the terminal, the environment, a development cluster and `meridian restore`.

use super::Terminal;
use crate::exit::Failure;
use anyhow::Context as _;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use kms_aws_client::{ApiSettings, Credentials};
use kms_client::advice::Advice;
use kms_dev::chaos_socket::{self, ChaosReply, ChaosRequest};
use kms_dev::runtime_file::RuntimeFile;
use kms_drill::journal::Watcher;
use kms_drill::{Action, Backup, Cut, Host};
use kms_types::RegionName;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// Where Debian, Red Hat and SUSE keep the authorities that the system trusts.
const SYSTEM_AUTHORITIES: [&str; 3] =
    ["/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt", "/etc/ssl/ca-bundle.pem"];

/// This program, for one cluster.
pub(super) struct Program {
    /// The running development cluster, if the drill is on one.
    pub(super) development: Option<RuntimeFile>,
    pub(super) advice: Advice,
}

impl Program {
    /// Returns how to call the AWS API: as `meridian dev env` says, or with the credentials of the environment.
    pub(super) fn api(&self, named: Vec<(String, String)>, cluster_authority: &Path) -> anyhow::Result<ApiSettings> {
        let variable = |name| std::env::var_os(name)?.into_string().ok().filter(|value| !value.is_empty());
        let (mut endpoints, mut authorities) = (BTreeMap::new(), vec![cluster_authority.to_owned()]);
        authorities
            .extend(variable("AWS_CA_BUNDLE").into_iter().chain(SYSTEM_AUTHORITIES.map(Into::into)).map(PathBuf::from));
        let credentials = if let Some(running) = &self.development {
            endpoints.extend(running.regions.iter().map(|it| (it.region.clone(), running.url(&it.api))));
            let first = running.first_principal()?;
            Some(Credentials {
                access_key: first.access_key.clone(),
                secret_key: first.secret_key.expose().to_owned().into(),
                session_token: None,
            })
        } else {
            variable("AWS_ACCESS_KEY_ID").zip(variable("AWS_SECRET_ACCESS_KEY")).map(|(access_key, secret)| {
                Credentials {
                    access_key,
                    secret_key: secret.into(),
                    session_token: variable("AWS_SESSION_TOKEN").map(Into::into),
                }
            })
        };
        endpoints.extend(named);
        Ok(ApiSettings { endpoints, credentials, authorities })
    }

    async fn act(&self, action: Action, region: String) -> anyhow::Result<()> {
        let running = self.development.as_ref().context("only a development cluster takes faults")?;
        let request = match action {
            Action::Begin(Cut::Kill) => ChaosRequest::Kill { region },
            Action::Begin(Cut::Isolate) => ChaosRequest::Isolate { region },
            Action::Begin(Cut::Block) => ChaosRequest::Block { region, from: None },
            Action::Begin(Cut::Pause) => ChaosRequest::Pause { region },
            Action::End(Cut::Kill) => ChaosRequest::Restart { region },
            Action::End(Cut::Isolate | Cut::Block) => ChaosRequest::Heal,
            Action::End(Cut::Pause) => ChaosRequest::Resume { region },
            Action::RemoveData => {
                let data = running.data_dir.join(region).join("data");
                return std::fs::remove_dir_all(&data).with_context(|| format!("cannot remove {}", data.display()));
            }
        };
        let reply = chaos_socket::call(&running.control_socket, &request).await;
        match reply.map_err(|error| Failure::unavailable(format!("{error:#}")))? {
            ChaosReply::Refused { message } => Err(Failure::failed(message).into()),
            _ => Ok(()),
        }
    }

    async fn run_restore(&self, backup: &Backup, to: Option<&RegionName>) -> anyhow::Result<()> {
        let mut command = Command::new(std::env::current_exe()?);
        command.arg("restore").arg(&backup.directory).arg("--identity").arg(&backup.identity);
        match to {
            Some(region) => command.args(["--to", region.as_str(), "--yes"]).args(self.advice.arguments()),
            None => command.arg("--verify"),
        };
        let ended = tokio::task::spawn_blocking(move || command.stdin(Stdio::null()).output()).await??;
        let errors = String::from_utf8_lossy(&ended.stderr);
        let reason = errors.lines().next_back().unwrap_or_default().trim_start_matches("meridian: ");
        anyhow::ensure!(ended.status.success(), "the restore failed: {reason}");
        Ok(())
    }
}

impl Watcher for Program {
    fn say(&self, text: &str) {
        Terminal.say(text);
    }

    fn show(&self, text: &str) {
        Terminal.show(text);
    }
}

impl Host for Program {
    fn is_development(&self) -> bool {
        self.development.is_some()
    }

    fn cause<'a>(&'a self, action: Action, region: &'a RegionName) -> BoxFuture<'a, anyhow::Result<()>> {
        self.act(action, region.to_string()).boxed()
    }

    fn restore<'a>(&'a self, backup: &'a Backup, to: Option<&'a RegionName>) -> BoxFuture<'a, anyhow::Result<()>> {
        self.run_restore(backup, to).boxed()
    }
}
