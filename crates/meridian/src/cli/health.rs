//! `meridian health`: asks a node's operations port, for images without an HTTP client.

use super::time;
use crate::exit::Failure;
use crate::output;
use bytes::Bytes;
use clap::Args;
use http::{Request, StatusCode};
use kms_dev::ports::{default_base, loopback};
use kms_dev::runtime_file;
use kms_http::HttpClient;
use kms_node::config::{Variables, Written};
use kms_setup::node_directory::DEFAULTS;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

/// Longest answer. The status of an agent has a few hundred bytes for each use.
const ANSWER_BYTES_MAX: usize = 8 << 20;

/// Check whether the node on this machine is ready for requests. Needs no credentials.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  meridian health                                       at MERIDIAN__OPS__LISTEN or 127.0.0.1:8730
  meridian health --config /etc/meridian/node.toml      at its ops.listen
  meridian health --live --address 10.0.0.1:8730

Without a configured address, it asks the development cluster if one runs on this machine. It exits
with code 0 if the node is ready, with 1 and the reason if it is not, and with 69 if it does not
answer.")]
pub(crate) struct HealthArgs {
    /// Configuration file of the node.
    #[arg(long, value_name = "FILE", conflicts_with = "address")]
    config: Option<PathBuf>,
    /// Address of the node's metrics and health checks.
    #[arg(long, value_name = "IP:PORT")]
    address: Option<SocketAddr>,
    /// Check only that the node answers (/healthz instead of /readyz).
    #[arg(long)]
    live: bool,
    /// Longest wait for the answer.
    #[arg(long, value_name = "DURATION", default_value = "3s", value_parser = time::positive)]
    timeout: Duration,
}

pub(crate) fn run(args: &HealthArgs) -> anyhow::Result<()> {
    let configured = match args.address {
        Some(address) => Some(address),
        None => Written::read(args.config.as_deref(), Variables::of_process())?.ops_listen()?,
    };
    let may_be_development = configured.is_none() && !args.live;
    let clusters = if may_be_development { runtime_file::running() } else { Vec::new() };
    let usual_port = if clusters.contains(&default_base()) { default_base() } else { DEFAULTS.ops_port };

    let path = if args.live { "/healthz" } else { "/readyz" };
    let runtime = super::runtime()?;
    let ask = |address| runtime.block_on(async { tokio::time::timeout(args.timeout, get(address, path)).await });
    let mut address = configured.map_or(loopback(usual_port), reachable);
    let mut answer = ask(address);

    // The image's health check also serves a container that runs `meridian dev --port`.
    if let (Ok(Err(_no_node)), [only]) = (&answer, clusters.as_slice())
        && args.config.is_none()
    {
        output::note(format_args!("No node answers at {address}, so this is the development cluster at port {only}."));
        address = loopback(*only);
        answer = ask(address);
    }

    match answer {
        Ok(Ok((StatusCode::OK, text))) => output::line(text),
        Ok(Ok((StatusCode::SERVICE_UNAVAILABLE, text))) => Err(Failure::failed(format!("not ready: {text}")))?,
        Ok(Ok((status, _))) => {
            Err(Failure::failed(format!("{address} answers {path} with {status}; is it ops.listen?")))?
        }
        Ok(Err(error)) => Err(Failure::unavailable(format!("no node answers at {address}: {error:#}")))?,
        Err(_) => Err(Failure::unavailable(format!("no node answers at {address} within {:?}", args.timeout)))?,
    }
    Ok(())
}

/// Returns the loopback address for a listener on all addresses.
fn reachable(address: SocketAddr) -> SocketAddr {
    let loopback: IpAddr = if address.is_ipv4() { Ipv4Addr::LOCALHOST.into() } else { Ipv6Addr::LOCALHOST.into() };
    if address.ip().is_unspecified() { SocketAddr::new(loopback, address.port()) } else { address }
}

pub(super) async fn get(address: SocketAddr, path: &str) -> anyhow::Result<(StatusCode, String)> {
    let request = Request::get(format!("http://{address}{path}")).body(Bytes::new())?;
    let answer = HttpClient::new(None).exchange(request, ANSWER_BYTES_MAX).await?;
    Ok((answer.status(), String::from_utf8_lossy(answer.body()).trim_end().to_owned()))
}
