//! The web console. It runs on an operator's machine, listens on loopback, and calls the Regions through `kms-client`.
//!
//! OVERVIEW.md has the rules and the way of a request.

mod actions;
mod activity;
mod app;
mod chart;
mod diagram;
mod feeds;
mod host;
mod json;
mod memo;
mod pages;
mod parts;
mod routes;
mod session;
mod visit;

pub use host::{CheckedDrill, DRILL_CHART, Fault, Host, Options};

use app::App;
use session::Session;
use std::net::SocketAddr;
use std::sync::Arc;
use std::{fmt, io};
use tokio::net::TcpListener;

/// A console that listens, and has not begun to serve.
pub struct Console {
    listener: TcpListener,
    session: Arc<Session>,
    app: Arc<App>,
}

impl Console {
    /// Listens at a loopback address.
    ///
    /// # Errors
    /// Fails for any other address, for one that is in use, and without random numbers.
    pub async fn bind(address: SocketAddr, host: Arc<dyn Host>, options: Options) -> io::Result<Self> {
        if !address.ip().is_loopback() {
            return Err(io::Error::new(io::ErrorKind::InvalidInput, "the console listens on loopback only"));
        }
        let listener = TcpListener::bind(address).await?;
        let session = Arc::new(Session::new(listener.local_addr()?)?);
        Ok(Self { listener, session, app: Arc::new(App::new(host, options)) })
    }

    /// Returns the link that signs one browser in, once.
    pub fn link(&self) -> String {
        self.session.link()
    }

    /// Serves until the future is dropped. Calls no Region while no page is open.
    ///
    /// # Errors
    /// Fails when the listener does.
    pub async fn serve(self) -> io::Result<()> {
        let router = routes::router(Arc::clone(&self.app), self.session);
        tokio::select! {
            served = axum::serve(self.listener, router).into_future() => served,
            never = self.app.tidy() => never,
        }
    }
}

impl fmt::Debug for Console {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Console").field("listener", &self.listener).finish_non_exhaustive()
    }
}
