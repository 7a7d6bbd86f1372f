//! Reads certificates, principals, keys of identity providers, addresses of other Regions and the log filter again when
//! an operator asks for it, while requests continue.
//!
//! A file that cannot be used changes nothing: its former contents stay in force. The fault is logged, recorded, and
//! shown in the Region's status until a later reload succeeds.

use super::handles::Handles;
use crate::config::{NodeConfig, Written, load_principals};
use crate::logging::LogFilter;
use kms_audit::ServiceEvent;
use kms_types::with_causes;
use std::sync::Arc;
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;
use tokio_util::sync::CancellationToken;

/// These files, as the records name them.
const COMPONENT: &str = "Configuration";

/// What a reload needs, beside the running node.
#[derive(Debug)]
pub struct Reload {
    /// `node.toml` as it was at the start.
    pub started_with: Written,
    /// The filter of this process's log.
    pub log: LogFilter,
    /// A message for each reload that is asked for.
    pub requests: mpsc::Receiver<()>,
}

/// Serves requests for a reload until shutdown. `config` is what the node was started with.
pub(crate) async fn run(reload: Reload, config: NodeConfig, handles: Arc<Handles>, shutdown: CancellationToken) {
    let Reload { started_with, log, mut requests } = reload;
    let (mut config, source) = (config, Arc::new((started_with, log)));
    loop {
        tokio::select! {
            () = shutdown.cancelled() => return,
            request = requests.recv() => if request.is_none() { return },
        }
        let (former, source, node) = (config.clone(), Arc::clone(&source), Arc::clone(&handles));
        let read = spawn_blocking(move || read_again(&source.0, &source.1, former, &node));
        let faults = match read.await {
            Ok((read, faults)) => {
                config = read;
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
        Ok(NodeConfig { tls, api_tls, principals_file, oidc_issuers, log, peers, settings, .. }) => {
            let settings = former.settings.reloaded(settings);
            NodeConfig { tls, api_tls, principals_file, oidc_issuers, log, peers, settings, ..former }
        }
        Err(error) => {
            faults.push(error.into());
            former
        }
    };
    *node.config.lock() = Arc::new(config.clone());
    // Connections that exist stay; the next one goes to the new address.
    for region in node.addresses.configure(&config.peers) {
        tracing::info!(%region, "the address of this Region in node.toml has changed");
    }
    let principals = load_principals(&config.principals_file, Some(config.partition)).map_err(anyhow::Error::from);
    faults.extend(node.issuers.configure(&config.oidc_issuers));
    let results = [
        log.set(&config.log.filter),
        node.tls.reload_cluster(&config.tls).map_err(anyhow::Error::from),
        config.api_tls.as_ref().map_or(Ok(()), |files| node.tls.reload_api(files)).map_err(anyhow::Error::from),
        principals.and_then(|principals| Ok(node.identity.replace_file(&principals)?)),
    ];
    faults.extend(results.into_iter().filter_map(Result::err));
    let mut faults: Vec<String> = faults.iter().map(|error| in_one_line(&with_causes(error.as_ref()))).collect();
    // The API and the cluster may use the same certificate.
    faults.dedup();
    (config, faults)
}

/// Reads node.toml again, and logs the changed keys that a reload does not apply.
fn load(started_with: &Written) -> Result<NodeConfig, crate::config::ConfigError> {
    let written = Written::read(started_with.path())?;
    let config = written.check()?;
    let keys = started_with.keys_that_need_a_restart(&written).join(", ");
    if !keys.is_empty() {
        tracing::warn!(keys, "these keys of node.toml have changed, and take effect only after a restart");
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
            let had_faults = !handles.reload_faults.lock().is_empty();
            had_faults.then_some(ServiceEvent::ReportRecovery { component: COMPONENT, text })
        }
    };
    if let Some(event) = event
        && let Err(error) = handles.audit.report(event).await
    {
        tracing::warn!(%error, "the outcome of a reload could not be recorded");
    }
    *handles.reload_faults.lock() = faults;
}

/// Joins a text of several lines, such as a list of mistakes.
pub(super) fn in_one_line(text: &str) -> String {
    text.lines().map(str::trim).collect::<Vec<_>>().join(" ")
}
