//! The state of a console. Its connection to the cluster exists only while a page is open.

use crate::actions::Offers;
use crate::activity::Activities;
use crate::feeds::Feeds;
use crate::memo::Memo;
use crate::{Host, Options};
use kms_client::Client;
use kms_client::watch::{Memory, Watch};
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The connection is closed when no page has been asked for in this time.
const IDLE_MAX: Duration = Duration::from_secs(60);
const TIDY_INTERVAL: Duration = Duration::from_secs(1);
/// Longest wait of the first page for the first answers.
const FIRST_ANSWERS: Duration = Duration::from_millis(300);

pub(crate) struct App {
    pub(crate) host: Arc<dyn Host>,
    pub(crate) options: Options,
    pub(crate) activities: Activities,
    pub(crate) offers: Offers,
    /// What only one Region knows. It outlasts the connection, because a Region may fail while no page is open.
    memory: Memory,
    /// The connection, and when it was last used.
    connection: Mutex<Option<(Arc<Connection>, Instant)>>,
}

/// Everything that calls the Regions. Dropping it ends the calls.
pub(crate) struct Connection {
    pub(crate) client: Client,
    pub(crate) watch: Watch,
    pub(crate) memo: Memo,
    pub(crate) feeds: Feeds,
    opened: Instant,
}

impl Connection {
    fn start(client: Client, memory: &Memory) -> Arc<Self> {
        let (watch, opened) = (Watch::start(&client, memory.clone()), Instant::now());
        Arc::new(Self { client, watch, memo: Memo::default(), feeds: Feeds::default(), opened })
    }
}

impl App {
    pub(crate) fn new(host: Arc<dyn Host>, options: Options) -> Self {
        Self {
            host,
            options,
            activities: Activities::default(),
            offers: Offers::default(),
            memory: Memory::default(),
            connection: Mutex::default(),
        }
    }

    /// Returns the connection, and opens one if there is none.
    pub(crate) async fn connection(&self) -> Result<Arc<Connection>, String> {
        let connection = self.open()?;
        while connection.opened.elapsed() < FIRST_ANSWERS && !connection.watch.is_complete() {
            tokio::time::sleep(FIRST_ANSWERS / 20).await;
        }
        Ok(connection)
    }

    fn open(&self) -> Result<Arc<Connection>, String> {
        let mut slot = self.connection.lock();
        let connection = match slot.take() {
            Some((connection, _)) => connection,
            None => {
                Connection::start(Client::new(self.host.cluster()?).map_err(|error| error.to_string())?, &self.memory)
            }
        };
        *slot = Some((Arc::clone(&connection), Instant::now()));
        Ok(connection)
    }

    /// Keeps the connection up to date for as long as the console runs.
    pub(crate) async fn tidy(&self) -> ! {
        tokio::select! {
            never = self.drop_unused() => never,
            never = self.follow_members() => never,
        }
    }

    /// Replaces the connection when the Regions report other members than it has.
    async fn follow_members(&self) -> ! {
        loop {
            tokio::time::sleep(TIDY_INTERVAL).await;
            let open = self.connection.lock().as_ref().map(|(connection, _)| Arc::clone(connection));
            // The file of a development cluster is always current.
            let Some(asked) = open.filter(|_| !self.options.is_development) else { continue };
            let present = asked.client.with_present_members().await;
            if present.present_cluster().endpoints != asked.client.present_cluster().endpoints
                && let Some((connection, _)) = self.connection.lock().as_mut().filter(|(it, _)| Arc::ptr_eq(it, &asked))
            {
                *connection = Connection::start(present, &self.memory);
            }
        }
    }

    /// Closes a connection that is idle or whose cluster file has other Regions now, and drops what no page uses.
    async fn drop_unused(&self) -> ! {
        loop {
            tokio::time::sleep(TIDY_INTERVAL).await;
            self.connection.lock().take_if(|(connection, used)| {
                connection.memo.tidy();
                connection.feeds.tidy();
                let has_changed =
                    self.host.cluster().is_ok_and(|it| it.endpoints != connection.client.cluster().endpoints);
                has_changed || used.elapsed() > IDLE_MAX
            });
        }
    }
}
