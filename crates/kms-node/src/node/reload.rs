//! Reads certificates, principals, root keys, keys of identity providers, addresses of other Regions, rate quotas and the
//! log filter again when an operator asks for it or a link to one of the files changes, while requests continue.
//!
//! A file that cannot be used changes nothing: its former contents stay in force. The fault is logged, recorded, and
//! shown in the Region's status until a later reload succeeds.

mod links;

use super::handles::Handles;
use crate::config::{NodeConfig, Written};
use crate::logging::LogFilter;
use kms_audit::ServiceEvent;
use kms_types::with_causes;
use links::Links;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;
use tokio_util::sync::CancellationToken;

/// These files, as the records name them.
const COMPONENT: &str = "Configuration";
/// Time between two checks of the links.
const LINK_INTERVAL: Duration = Duration::from_secs(2);

/// What a reload needs, beside the running node.
#[derive(Debug)]
pub struct Reload {
    started_with: Written,
    log: LogFilter,
    requests: mpsc::Receiver<()>,
    links: Links,
}

impl Reload {
    /// Prepares reloads of `config`, one for each message in `requests`. Call it before the node reads its files, so that
    /// it notices a change during the start.
    pub fn new(started_with: Written, config: &NodeConfig, log: LogFilter, requests: mpsc::Receiver<()>) -> Self {
        let links = Links::default().of(started_with.path(), config);
        Self { started_with, log, requests, links }
    }
}

/// Reloads on request and after changes of links, until shutdown. `config` is what the node was started with.
pub(crate) async fn run(reload: Reload, config: NodeConfig, handles: Arc<Handles>, shutdown: CancellationToken) {
    let Reload { started_with, log, mut requests, mut links } = reload;
    let (mut config, source) = (Arc::new(config), Arc::new((started_with, log)));
    loop {
        let is_requested = tokio::select! {
            () = shutdown.cancelled() => return,
            request = requests.recv() => if request.is_none() { return } else { true },
            () = tokio::time::sleep(LINK_INTERVAL) => false,
        };
        let (former, source, node) = (Arc::clone(&config), Arc::clone(&source), Arc::clone(&handles));
        let mut followed = links.clone();
        let read = spawn_blocking(move || {
            // Before the files are read, so that a change in between causes another reload.
            if followed.follow() {
                tracing::info!("a link leads to another file of the configuration");
            } else if !is_requested {
                return None;
            }
            let (config, faults) = read_again(&source.0, &source.1, NodeConfig::clone(&former), &node);
            Some((followed.of(source.0.path(), &config), config, faults))
        });
        let faults = match read.await {
            Ok(None) => continue,
            Ok(Some((followed, read, faults))) => {
                (links, config) = (followed, Arc::new(read));
                faults
            }
            Err(error) => vec![error.to_string()],
        };
        report(&handles, faults).await;
    }
}

/// Reads everything again. Returns the configuration to go by from now on, and what could not be used.
fn read_again(
    started_with: &Written,
    log: &LogFilter,
    former: NodeConfig,
    node: &Handles,
) -> (NodeConfig, Vec<String>) {
    let mut faults: Vec<anyhow::Error> = Vec::new();
    let config = match load(started_with) {
        // Everything else in the file needs a start.
        Ok(read) => {
            let NodeConfig { root_key, previous_root_key, .. } = read.clone();
            match node.hierarchy.keks.configure(&NodeConfig { root_key, previous_root_key, ..former.clone() }) {
                Ok(()) => node.hierarchy.root_key_change.request(),
                Err(error) => faults.push(error),
            }
            let NodeConfig { tls, api_tls, xks, principals_file, oidc_issuers, log, peers, settings, .. } = read;
            let request_rates = read.request_rates;
            let settings = former.settings.reloaded(settings);
            NodeConfig {
                tls,
                api_tls,
                xks,
                principals_file,
                oidc_issuers,
                log,
                peers,
                settings,
                request_rates,
                ..former
            }
        }
        Err(error) => {
            faults.push(error.into());
            former
        }
    };
    *node.process.config.lock() = Arc::new(config.clone());
    super::settling::set_request_rates(&node.service, &config);
    // Connections that exist stay; the next one goes to the new address.
    for region in node.peers.addresses.configure(&config.peers) {
        tracing::info!(%region, "the address of this Region in node.toml has changed");
    }
    let principals = config.principals().map_err(anyhow::Error::from);
    faults.extend(node.identity.issuers.configure(&config.oidc_issuers));
    let results = [
        log.set(&config.log.filter),
        node.tls.reload_cluster(&config.tls).map_err(anyhow::Error::from),
        config.api_tls.as_ref().map_or(Ok(()), |files| node.tls.reload_api(files)).map_err(anyhow::Error::from),
        config.xks.as_ref().map_or(Ok(()), |xks| node.tls.reload_xks(xks)).map_err(anyhow::Error::from),
        principals.and_then(|principals| Ok(node.identity.known.replace_file(&principals)?)),
    ];
    faults.extend(results.into_iter().filter_map(Result::err));
    let mut faults: Vec<String> = faults.iter().map(|error| in_one_line(&with_causes(error.as_ref()))).collect();
    // The API and the cluster may use the same certificate.
    faults.dedup();
    (config, faults)
}

/// Reads node.toml again, and logs the changed keys that a reload does not apply.
fn load(started_with: &Written) -> Result<NodeConfig, crate::config::ConfigError> {
    let written = started_with.read_again()?;
    let config = written.check()?;
    let keys = started_with.keys_that_need_a_restart(&written).join(", ");
    if !keys.is_empty() {
        tracing::warn!(keys, "these keys of node.toml have changed, and take effect only after a restart");
    }
    let keys = started_with.keys_that_variables_override(&written).join(", ");
    if !keys.is_empty() {
        tracing::warn!(keys, "these keys of node.toml have changed, but environment variables take precedence");
    }
    Ok(config)
}

async fn report(handles: &Handles, faults: Vec<String>) {
    for fault in &faults {
        tracing::error!(fault, "a file could not be read again; its former contents stay in force");
    }
    let event = match faults.first() {
        Some(text) => Some(ServiceEvent::ReportFault { component: COMPONENT, text }),
        None => {
            tracing::info!("the reloadable parts of the configuration were read again");
            let text = "All files could be read again.";
            let had_faults = !handles.process.reload_faults.lock().is_empty();
            had_faults.then_some(ServiceEvent::ReportRecovery { component: COMPONENT, text })
        }
    };
    if let Some(event) = event
        && let Err(error) = handles.audit.report(event).await
    {
        tracing::warn!(%error, "the outcome of a reload could not be recorded");
    }
    *handles.process.reload_faults.lock() = faults;
}

/// Joins a text of several lines, such as a list of mistakes.
pub(super) fn in_one_line(text: &str) -> String {
    text.lines().map(str::trim).collect::<Vec<_>>().join(" ")
}
