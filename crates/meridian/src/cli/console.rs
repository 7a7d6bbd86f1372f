//! `meridian console`: the web console, on this machine.

use super::audit::{DevelopmentMirror, usual_mirror};
use super::cluster::ClusterArgs;
use super::{drill, signals};
use crate::exit::Failure;
use crate::output;
use anyhow::Context as _;
use clap::Args;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use kms_client::{Client, Cluster};
use kms_console::{CheckedDrill, Console, Fault, Host, Options};
use kms_dev::chaos_socket::{self, ChaosReply, ChaosRequest};
use kms_dev::runtime_file;
use kms_types::{RegionName, Rights};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;

/// A free port on loopback.
const ANY_PORT: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::LOCALHOST), 0);

/// Serve the web console on this machine, and print a link that signs one browser in.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  meridian console --cluster cluster.toml                  read-only, until Ctrl-C
  meridian console --cluster cluster.toml --allow-changes  can also move keys and activate rotations
  meridian console --allow-changes                         also causes faults, in `meridian dev`

The console calls the Regions with the operator's certificate, which needs the permission `read`.")]
pub(crate) struct ConsoleArgs {
    /// Loopback address to listen at [default: a free port of 127.0.0.1].
    #[arg(long, value_name = "ADDRESS", value_parser = loopback)]
    listen: Option<SocketAddr>,
    /// Allow moving keys and activating rotations, as far as the certificate's permission does.
    #[arg(long)]
    allow_changes: bool,
    /// Directory whose subdirectories have the reports of drills.
    #[arg(long, value_name = "DIR", default_value = ".")]
    reports: PathBuf,
    /// Directory of `meridian audit mirror`, for the records from before a lost disk [default: `audit_mirror` of the
    /// cluster file, or the mirror of `meridian dev`].
    #[arg(long, value_name = "DIR")]
    mirror: Option<PathBuf>,
    #[command(flatten)]
    cluster: ClusterArgs,
}

/// Finds a cluster by its file, or else by the base port of a development cluster.
struct Finder {
    file: Option<PathBuf>,
    port: u16,
    mirror: Option<PathBuf>,
}

pub(crate) fn run(args: ConsoleArgs) -> anyhow::Result<()> {
    if let Some((name, rights)) = args.cluster.connect()?.holder().filter(|(_, rights)| !rights.include(Rights::Read)) {
        return Err(
            Failure::failed(format!("the console needs the permission `read`, and {name} has `{rights}`")).into()
        );
    }
    if !args.reports.is_dir() {
        return Err(Failure::usage(format!("--reports: {} is not a directory", args.reports.display())).into());
    }
    let mirror = args.mirror.or_else(|| usual_mirror(&args.cluster));
    let finder = Finder { file: args.cluster.file().map(PathBuf::from), port: args.cluster.port(), mirror };
    super::runtime()?.block_on(async {
        let signals = signals::listen()?;
        let console = finder.bind(args.listen.unwrap_or(ANY_PORT), args.allow_changes, args.reports).await?;
        let mode = if args.allow_changes { "It can make changes" } else { "It is read-only" };
        output::line(console.link());
        output::note(format_args!("The link works once. {mode}. Ctrl-C ends the console."));
        Ok(signals.shutdown.run_until_cancelled(console.serve()).await.transpose().map(drop)?)
    })
}

/// Creates the console of the development cluster at this base port.
pub(super) async fn for_development(port: u16) -> anyhow::Result<Console> {
    Finder { file: None, port, mirror: None }.bind(ANY_PORT, true, PathBuf::from(".")).await
}

fn loopback(text: &str) -> Result<SocketAddr, String> {
    let address = text.parse::<SocketAddr>().ok().filter(|address| address.ip().is_loopback());
    address.ok_or_else(|| "must be a loopback address with a port, such as 127.0.0.1:8750".to_owned())
}

impl Finder {
    async fn bind(self, address: SocketAddr, allow_changes: bool, reports: PathBuf) -> anyhow::Result<Console> {
        let advice = super::cluster::advice(self.file.as_deref(), self.port);
        let reports = std::path::absolute(&reports).unwrap_or(reports);
        let mirror =
            self.mirror.clone().or_else(|| DevelopmentMirror::folder(self.port).filter(|_| self.file.is_none()));
        let options = Options { allow_changes, is_development: self.file.is_none(), advice, reports, mirror };
        let console = Console::bind(address, Arc::new(self), options).await;
        console.with_context(|| format!("the console cannot listen at {address}"))
    }
}

impl Host for Finder {
    fn cluster(&self) -> Result<Cluster, String> {
        match &self.file {
            Some(file) => Cluster::from_file(file).map_err(|error| error.to_string()),
            None => super::cluster::in_development(self.port).map_err(|error| format!("{error:#}")),
        }
    }

    fn cause(&self, fault: Fault, region: RegionName) -> BoxFuture<'static, Result<String, String>> {
        let (socket, region) = (runtime_file::socket_path(self.port), region.to_string());
        let call = async move {
            let ask = async |request| match chaos_socket::call(&socket, &request).await {
                Ok(ChaosReply::Done { message }) => Ok(message),
                Ok(ChaosReply::Refused { message }) => Err(message),
                Ok(ChaosReply::Status { .. } | ChaosReply::Added { .. }) => Err("unexpected answer".to_owned()),
                Err(error) => Err(format!("{error:#}")),
            };
            match fault {
                Fault::Kill => ask(ChaosRequest::Kill { region }).await,
                Fault::Isolate => ask(ChaosRequest::Isolate { region }).await,
                Fault::DestroyDisk => ask(ChaosRequest::DestroyDisk { region }).await,
                Fault::Restart => ask(ChaosRequest::Restart { region }).await,
                Fault::Calls(arguments) => ask(super::chaos::parse_request(&arguments)?).await,
                Fault::Heal => {
                    // Refused unless the Region is paused. If it stays paused, the next answer says so.
                    let resumed = ask(ChaosRequest::Resume { region }).await.map(|message| message + " ");
                    Ok(resumed.unwrap_or_default() + &ask(ChaosRequest::Heal).await?)
                }
            }
        };
        call.boxed()
    }

    fn check_drill(
        &self,
        client: Client,
        region: RegionName,
        directory: PathBuf,
    ) -> BoxFuture<'static, Result<CheckedDrill, String>> {
        drill::check_for_console(client, region, directory).map(|it| it.map_err(|error| format!("{error:#}"))).boxed()
    }
}
