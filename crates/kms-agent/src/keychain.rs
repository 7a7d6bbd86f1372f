//! Keeps the program's credentials current: follows AWS's files and the AWS CLI's cache, and runs `credential_process`.

use crate::call::digest;
use crate::cli_cache;
use crate::credentials::{Credentials, Known};
use crate::settings::{Secrets, Sources};
use futures::FutureExt as _;
use futures::future::join_all;
use kms_aws_client::process::{Issued, Process};
use kms_crypto::SecretAccessKey;
use parking_lot::{Mutex, MutexGuard};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout, timeout_at};

/// Time between two readings of the files.
const FILES_PERIOD: Duration = Duration::from_secs(2);
/// Least time between two runs of the processes.
const PROCESS_PAUSE: Duration = Duration::from_millis(500);
/// Time after which the agent searches again for an access key that it has not found.
const SEARCH_PERIOD: Duration = Duration::from_secs(60);
/// Searches within that time.
const SEARCHES_MAX: usize = 256;
/// How often a call looks whether the search for its access key has ended.
const POLL: Duration = Duration::from_millis(5);

#[derive(Debug)]
pub(crate) struct Keychain {
    sources: Arc<Sources>,
    credentials: Mutex<Credentials>,
    /// The command of each profile that has one.
    processes: Mutex<BTreeMap<String, Process>>,
    files: Source,
    commands: Source,
    /// When the search for an access key began, by the digest of its ID.
    searches: Mutex<BTreeMap<u64, Instant>>,
}

/// A kind of source, which one task reads.
#[derive(Debug, Default)]
struct Source {
    wanted: Notify,
    /// When the last finished reading began.
    read_at: Mutex<Option<Instant>>,
}

impl Keychain {
    pub(crate) fn new(sources: Sources, secrets: Secrets) -> Self {
        let keychain = Self {
            sources: Arc::new(sources),
            credentials: Mutex::default(),
            processes: Mutex::default(),
            files: Source::default(),
            commands: Source::default(),
            searches: Mutex::default(),
        };
        keychain.replace(secrets);
        keychain
    }

    pub(crate) fn sources(&self) -> &Sources {
        &self.sources
    }

    pub(crate) fn credentials(&self) -> MutexGuard<'_, Credentials> {
        self.credentials.lock()
    }

    /// Forgets the access keys that the sources no longer have.
    pub(crate) fn replace(&self, secrets: Secrets) {
        self.credentials().forget_access_keys();
        self.add(secrets);
        self.searches.lock().clear();
        self.commands.wanted.notify_one();
    }

    fn add(&self, secrets: Secrets) {
        self.credentials().add(secrets.access_keys, crate::now());
        *self.processes.lock() = secrets.processes;
    }

    /// Returns the secret of an access key. A new one may have been renewed just now, so the sources get `patience` for it.
    pub(crate) async fn find(&self, access_key: &str, patience: Duration) -> Option<Known> {
        let known = || self.credentials().find(access_key, crate::now());
        if let Some(known) = known() {
            return Some(known);
        }

        let began = self.begin_search(access_key)?;
        let search = async {
            for source in [&self.files, &self.commands] {
                let is_outdated = || known().is_none() && *source.read_at.lock() < Some(began);
                if is_outdated() {
                    source.wanted.notify_one();
                }
                while is_outdated() {
                    sleep(POLL).await;
                }
            }
        };
        let _late = timeout_at(began + patience, search.boxed()).await;
        known()
    }

    fn recent_searches(&self) -> MutexGuard<'_, BTreeMap<u64, Instant>> {
        let mut searches = self.searches.lock();
        searches.retain(|_, began| began.elapsed() < SEARCH_PERIOD);
        searches
    }

    /// Returns when the search for an access key began, or `None` if there are too many.
    fn begin_search(&self, access_key: &str) -> Option<Instant> {
        let mut searches = self.recent_searches();
        if searches.len() >= SEARCHES_MAX {
            return None;
        }
        Some(*searches.entry(digest(access_key)).or_insert_with(Instant::now))
    }

    /// Reads the files regularly, and whenever a call has a new access key.
    pub(crate) async fn follow_files(&self) -> ! {
        let mut last_error = None;
        loop {
            let _elapsed = timeout(FILES_PERIOD, self.files.wanted.notified()).await;
            let began = Instant::now();
            let sources = Arc::clone(&self.sources);
            let read = tokio::task::spawn_blocking(move || Secrets::read(&sources)).await;

            let error = read.unwrap_or_else(|error| Err(error.to_string())).map(|secrets| self.add(secrets)).err();
            if error.is_some() && error != last_error {
                tracing::warn!(error, "the credentials cannot be read again; the former ones stay");
            }
            last_error = error;

            self.search_cli_cache().await;
            *self.files.read_at.lock() = Some(began);
        }
    }

    /// Adds the sessions of the AWS CLI that recent calls have used.
    async fn search_cli_cache(&self) {
        let Some(directory) = self.sources.cli_cache.clone() else { return };
        let wanted: BTreeSet<u64> = self.recent_searches().keys().copied().collect();
        if wanted.is_empty() {
            return;
        }

        let read = move || cli_cache::sessions(&directory, |access_key| wanted.contains(&digest(access_key)));
        let sessions = tokio::task::spawn_blocking(read).await.unwrap_or_default();
        self.credentials().add(sessions, crate::now());
    }

    /// Runs the processes at the start, at a reload, and whenever a call has an access key that no file has.
    pub(crate) async fn run_processes(&self) -> ! {
        loop {
            self.commands.wanted.notified().await;
            let began = Instant::now();
            let processes = self.processes.lock().clone();
            join_all(processes.iter().map(|(profile, process)| self.run(profile, process))).await;

            *self.commands.read_at.lock() = Some(began);
            if !processes.is_empty() {
                sleep(PROCESS_PAUSE).await;
            }
        }
    }

    async fn run(&self, profile: &str, process: &Process) {
        match process.run().await {
            Ok(Issued { access_key_id, secret_access_key, .. }) => {
                let known = Known::new(SecretAccessKey::new(secret_access_key), format!("profile {profile}"));
                self.credentials().add([(access_key_id, known)], crate::now());
            }
            Err(error) => tracing::warn!(profile, %error, "credential_process has failed"),
        }
    }
}
