//! Keeps the keys of identity providers in force: from files, and fetched over HTTPS for issuers that ask for it.
//!
//! Each issuer stands alone. A file or an answer that cannot be used leaves its last good keys in force, and never stops
//! the node. A valid key set always replaces them, also if it has no usable key: the provider has withdrawn the others.

mod fetch;

use crate::config::{ConfigError, KeyFetch, OidcIssuer};
use crate::metric;
use kms_aws::{IssuerKeys, Principals};
use kms_files::{files, text_file};
use kms_service::{IssuerError, PortFuture, TokenIssuer, TokenIssuers, TokenKey};
use parking_lot::Mutex;
use prometheus::{GaugeVec, IntCounterVec};
use sha2::{Digest as _, Sha256};
use std::path::{Path, PathBuf};
use std::sync::{Arc, LazyLock};
use std::time::Duration;
use tokio::sync::{Notify, Semaphore, watch};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tokio_util::sync::CancellationToken;

/// Time between fetches, which bounds how long a key that its provider has withdrawn stays in force.
const FETCH_INTERVAL: Duration = Duration::from_mins(10);
/// Time until a fetch is repeated that has failed, or has found no usable key.
const RETRY_INTERVAL: Duration = Duration::from_secs(30);
/// Shortest pause between fetches. Callers without credentials can cause them.
const PAUSE_MIN: Duration = Duration::from_secs(5);
/// Longest time for which a request waits for a fetch.
const WAIT_MAX: Duration = Duration::from_secs(3);
/// Directory of the last fetched keys, in the data directory.
const DIRECTORY: &str = "issuer-keys";

static KEYS: LazyLock<GaugeVec> = LazyLock::new(|| {
    metric::gauges("meridian_token_issuer_keys", "Keys in force for an identity provider's tokens", &["issuer"])
});
static UNKNOWN: LazyLock<IntCounterVec> = LazyLock::new(|| {
    metric::counters("meridian_token_unknown_keys_total", "Tokens that named a key that was not in force", &["issuer"])
});
static FAILURES: LazyLock<IntCounterVec> = LazyLock::new(|| {
    metric::counters("meridian_token_key_fetch_failures_total", "Failed fetches of a provider's keys", &["issuer"])
});

/// The configured issuers of a node.
#[derive(Debug)]
pub(crate) struct Issuers {
    principals: Arc<Principals>,
    directory: PathBuf,
    list: watch::Sender<Vec<Arc<Issuer>>>,
    /// Held while the keys in force are replaced, so that older ones never overwrite newer ones.
    publishing: Mutex<()>,
    /// Permits of requests that wait for a fetch. A slow provider must not use up the node's permits for requests.
    waiting: Semaphore,
}

#[derive(Debug)]
struct Issuer {
    config: OidcIssuer,
    /// The last good JWK set of its file.
    file_keys: Option<String>,
    /// The last good one that was fetched, which takes precedence.
    fetched_keys: Mutex<Option<String>>,
    /// Asks for a fetch.
    wanted: Notify,
    /// Changes at the end of each fetch.
    fetched: watch::Sender<Fetched>,
}

#[derive(Clone, Debug)]
struct Fetched {
    next_from: Instant,
    /// Why the last fetch has failed.
    fault: Option<String>,
}

impl Issuer {
    /// Returns the keys in force; `None` if neither its file nor a fetch has given a key set.
    fn in_force(&self) -> Option<TokenIssuer> {
        let keys = self.fetched_keys.lock().clone().or_else(|| self.file_keys.clone())?;
        with_keys(&self.config, &keys).ok()
    }

    /// Describes a failed fetch, or a key set without a usable key.
    fn fault(&self) -> Option<String> {
        let (url, count) = (&self.config.url, self.in_force().map(|issuer| issuer.key_count()));
        let fault = self.config.fetch.as_ref().and_then(|_| self.fetched.borrow().fault.clone());
        match (fault, count) {
            (Some(fault), Some(1..)) => Some(format!("cannot fetch the keys of {url}, and uses earlier ones: {fault}")),
            (Some(fault), _) => Some(format!("cannot fetch the keys of {url}, and refuses its tokens: {fault}")),
            (None, Some(0)) => Some(format!("refuses the tokens of {url}, whose key set {}", IssuerError::NoKey)),
            (None, _) => None,
        }
    }
}

impl Issuers {
    /// Creates the source of keys for these principals, without issuers.
    pub(crate) fn new(principals: &Arc<Principals>, data_dir: &Path, requests_max: usize) -> Arc<Self> {
        let issuers = Arc::new(Self {
            principals: Arc::clone(principals),
            directory: data_dir.join(DIRECTORY),
            list: watch::Sender::default(),
            publishing: Mutex::default(),
            waiting: Semaphore::new(requests_max.div_ceil(16)),
        });
        principals.get_issuer_keys_from(Arc::<Self>::downgrade(&issuers));
        issuers
    }

    /// Puts these issuers in force, and fetches their keys soon. Returns the files that cannot be used.
    pub(crate) fn configure(&self, configured: &[OidcIssuer]) -> Vec<anyhow::Error> {
        let former = self.list.borrow().clone();
        let (mut list, mut faults) = (Vec::new(), Vec::new());
        for config in configured {
            faults.extend(unusable_authorities(config));
            let of_file = read_key_set(config).map_err(|error| faults.push(error.into())).unwrap_or_default();
            let former = former.iter().find(|issuer| issuer.config.url == config.url);
            let file_keys = config.keys.as_ref().and_then(|_| of_file.or_else(|| former?.file_keys.clone()));
            let in_memory = former.and_then(|issuer| issuer.fetched_keys.lock().clone());
            let fetched_keys = config.fetch.as_ref().and_then(|_| in_memory.or_else(|| self.last_fetched(config)));
            let unfetched = Fetched { next_from: Instant::now(), fault: None };
            let fetched = watch::Sender::new(former.map_or(unfetched, |issuer| issuer.fetched.borrow().clone()));
            let (config, fetched_keys) = (config.clone(), Mutex::new(fetched_keys));
            list.push(Arc::new(Issuer { config, file_keys, fetched_keys, wanted: Notify::new(), fetched }));
        }
        self.list.send_replace(list);
        self.publish();
        faults
    }

    /// Returns a clause for each issuer that needs attention, to follow the Region's name.
    pub(crate) fn faults(&self) -> Vec<String> {
        self.list.borrow().iter().filter_map(|issuer| issuer.fault()).collect()
    }

    /// Fetches keys until shutdown.
    pub(crate) async fn run(self: Arc<Self>, shutdown: CancellationToken) {
        let mut list = self.list.subscribe();
        loop {
            let issuers = list.borrow_and_update().clone();
            let fetching = async {
                futures::future::join_all(issuers.iter().map(|issuer| self.keep_fetching(issuer))).await;
                std::future::pending().await
            };
            tokio::select! {
                () = shutdown.cancelled() => return,
                _ = list.changed() => {}
                () = fetching => {}
            }
        }
    }

    async fn keep_fetching(&self, issuer: &Issuer) {
        let Some(source) = &issuer.config.fetch else { return };
        let url = issuer.config.url.as_str();
        loop {
            let previous = issuer.fetched.borrow().clone();
            sleep_until(previous.next_from).await;
            let outcome = self.fetch(issuer, source).await;
            // The text may quote the provider, and reaches operators' terminals.
            let fault = outcome.as_ref().err().map(|error| format!("{error:#}").replace(char::is_control, " "));
            if let Some(fault) = &fault {
                FAILURES.with_label_values(&[url]).inc();
                tracing::warn!(issuer = url, fault, "the keys of an issuer cannot be fetched; its last good ones stay");
            } else if previous.fault.is_some() {
                tracing::info!(issuer = url, "the keys of an issuer can be fetched again");
            }
            issuer.fetched.send_replace(Fetched { next_from: Instant::now() + PAUSE_MIN, fault });
            tokio::select! {
                () = sleep(if matches!(outcome, Ok(1..)) { FETCH_INTERVAL } else { RETRY_INTERVAL }) => {}
                () = issuer.wanted.notified() => {}
            }
        }
    }

    /// Fetches the keys of an issuer, puts them in force, and stores them for the next start. Returns their number.
    async fn fetch(&self, issuer: &Issuer, source: &KeyFetch) -> anyhow::Result<usize> {
        let url = issuer.config.url.as_str();
        let keys = fetch::key_set(url, source).await?;
        let count =
            with_keys(&issuer.config, &keys).map_err(|error| anyhow::anyhow!("the answer {error}"))?.key_count();
        if issuer.fetched_keys.lock().replace(keys.clone()).as_ref() != Some(&keys) {
            self.publish();
            tracing::info!(issuer = url, count, "fetched keys of an issuer are in force");
        }
        let (directory, copy) = (self.directory.clone(), self.copy_of(&issuer.config));
        let store = move || {
            if text_file::read(&copy).is_ok_and(|stored| stored == keys) {
                return Ok(());
            }
            files::create_private_directory(&directory).and_then(|()| files::replace(&copy, keys.as_bytes(), 0o600))
        };
        if let Err(error) = spawn_blocking(store).await? {
            tracing::warn!(issuer = url, %error, "the fetched keys of an issuer cannot be stored for the next start");
        }
        Ok(count)
    }

    /// Returns the file for the last fetched keys of an issuer.
    fn copy_of(&self, config: &OidcIssuer) -> PathBuf {
        self.directory.join(format!("{}.json", hex::encode(Sha256::digest(&config.url))))
    }

    fn last_fetched(&self, config: &OidcIssuer) -> Option<String> {
        text_file::read(&self.copy_of(config)).ok().filter(|keys| with_keys(config, keys).is_ok())
    }

    /// Puts the last good keys of all issuers in force.
    fn publish(&self) {
        let _alone = self.publishing.lock();
        let list = self.list.borrow().clone();
        KEYS.reset();
        // node.toml has been checked: URLs are valid and unique.
        let usable = list.iter().filter_map(|issuer| {
            let usable = issuer.in_force().or_else(|| issuer.config.without_keys().ok())?;
            let label = [issuer.config.url.as_str()];
            KEYS.with_label_values(&label).set(usable.key_count() as f64);
            // A series that begins at zero shows its first increase.
            [&UNKNOWN, &FAILURES].iter().for_each(|counters| counters.with_label_values(&label).inc_by(0));
            Some(usable)
        });
        self.principals.trust_token_issuers(TokenIssuers::new(usable.collect()).unwrap_or_default());
    }

    fn find(&self, url: &str) -> Option<Arc<Issuer>> {
        self.list.borrow().iter().find(|issuer| issuer.config.url == url).cloned()
    }
}

impl IssuerKeys for Issuers {
    fn report_unknown(&self, key: &TokenKey) {
        if self.find(&key.issuer).is_some() {
            UNKNOWN.with_label_values(&[&key.issuer]).inc();
            tracing::warn!(issuer = key.issuer, key_id = key.key_id, "a token names an unknown key of its issuer");
        }
    }

    fn refresh<'a>(&'a self, issuer: &'a str) -> PortFuture<'a, bool> {
        Box::pin(async move {
            let Some(issuer) = self.find(issuer).filter(|issuer| issuer.config.fetch.is_some()) else { return false };
            let mut fetched = issuer.fetched.subscribe();
            let Fetched { next_from, fault } = fetched.borrow_and_update().clone();
            issuer.wanted.notify_one();
            if fault.is_some() || Instant::now() < next_from {
                return false;
            }
            let Ok(_permit) = self.waiting.try_acquire() else { return false };
            timeout(WAIT_MAX, fetched.changed()).await.is_ok()
        })
    }
}

/// Returns the issuer with the usable keys of a JWK set, which may be none.
fn with_keys(config: &OidcIssuer, keys: &str) -> Result<TokenIssuer, IssuerError> {
    let issuer = config.without_keys()?;
    match issuer.with_keys(keys) {
        Err(IssuerError::NoKey) => Ok(issuer),
        outcome => outcome,
    }
}

/// Returns the JWK set in an issuer's file of keys, also one without a usable key.
fn read_key_set(config: &OidcIssuer) -> Result<Option<String>, ConfigError> {
    config.read_keys().or_else(|error| {
        let text = config.keys.as_ref().and_then(|path| text_file::read(path).ok());
        text.filter(|text| with_keys(config, text).is_ok()).map(Some).ok_or(error)
    })
}

fn unusable_authorities(config: &OidcIssuer) -> Option<anyhow::Error> {
    kms_tls::web_client_config(&config.fetch.as_ref()?.authorities).err().map(anyhow::Error::from)
}

/// Returns the files of an issuer with which no token can be verified.
pub(crate) fn mistakes(config: &OidcIssuer) -> impl Iterator<Item = anyhow::Error> {
    unusable_authorities(config).into_iter().chain(config.read_keys().err().map(anyhow::Error::from))
}
