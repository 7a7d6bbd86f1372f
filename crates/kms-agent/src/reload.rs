//! Reads the settings again: all of them at a signal, and the authorities whenever their files change.

use crate::relay::Relay;
use crate::settings::{Authorities, Settings};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

/// Time between two checks of the authorities' files.
const FILES_PERIOD: Duration = Duration::from_secs(2);

/// Keeps the relay's settings current. `authorities` are those with which it has started.
pub(crate) async fn run(relay: &Relay, mut authorities: Authorities, mut signals: mpsc::Receiver<()>) -> ! {
    loop {
        tokio::select! {
            Some(()) = signals.recv() => match read_all(relay) {
                Ok(read) => {
                    authorities = read;
                    tracing::info!("access keys and CAs were read again");
                }
                Err(error) => tracing::error!(error, "reload failed; the former settings stay"),
            },
            () = sleep(FILES_PERIOD) => match read_if_changed(&authorities).await {
                Ok(Some(read)) => {
                    relay.trust(&read);
                    authorities = read;
                    tracing::info!("the CAs have changed, and were read again");
                }
                Ok(None) => {}
                Err(error) => tracing::warn!(error, "the CAs cannot be read again; the former ones stay"),
            },
        }
    }
}

fn read_all(relay: &Relay) -> Result<Authorities, String> {
    let Settings { endpoints, authorities, secrets, .. } = Settings::read(relay.keychain.sources())?;
    if !relay.regions.iter().map(|region| &region.connections.endpoint).eq(&endpoints) {
        return Err("the endpoints have changed, which needs a restart".to_owned());
    }

    relay.keychain.replace(secrets);
    relay.trust(&authorities);
    Ok(authorities)
}

async fn read_if_changed(authorities: &Authorities) -> Result<Option<Authorities>, String> {
    let authorities = authorities.clone();
    let read = spawn_blocking(move || authorities.read_if_changed()).await;
    read.unwrap_or_else(|error| Err(error.to_string()))
}
