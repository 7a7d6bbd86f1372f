//! The directory of principals in this node. It is loaded when the control log changes it.
//! Its secrets are sealed to Regions that lack them, and its session token keys are renewed.

use crate::config::{NodeConfig, Principal, principals_fingerprint};
use crate::node::process::beat;
use arc_swap::ArcSwap;
use kms_aws::DuplicateAccessKey;
use kms_core::control::{ControlChange, SecretId};
use kms_service::{Identities, Identity, Keyring, PublishedState, Service, Sessions};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// Pause between two checks for Regions that lack secrets, and for a session token key that is due.
const SECRETS_PAUSE: Duration = Duration::from_secs(2);

/// Keeps what requests see of the directory of principals in line with the control state.
#[derive(Debug)]
pub(crate) struct KnownPrincipals {
    pub(crate) published: Arc<PublishedState>,
    pub(crate) keyring: Arc<Keyring>,
    pub(crate) identities: Arc<Identities>,
    pub(crate) principals: Arc<kms_aws::Principals>,
    /// The principals file, for gRPC.
    pub(crate) file: ArcSwap<FilePrincipals>,
    /// Held from reading the state to loading it, so that an older state never replaces a newer one.
    loading: Mutex<()>,
}

/// The principals of the principals file as gRPC knows them.
#[derive(Debug)]
pub(crate) struct FilePrincipals {
    /// By the URI of their certificate. Principals without one cannot call over gRPC.
    pub(crate) by_certificate: BTreeMap<String, Arc<Identity>>,
    /// All of them, each with the access key with which it signs requests.
    pub(crate) all: Vec<Arc<Identity>>,
    /// Identifies the contents of the file.
    pub(crate) fingerprint: String,
    /// The fingerprints of the files since the start from which this one follows by the removal of principals alone.
    pub(crate) reduced_from: BTreeSet<String>,
    /// The secrets of the file.
    pub(crate) secrets: BTreeSet<SecretId>,
    /// Identifies each principal with its secret.
    digests: BTreeSet<[u8; 32]>,
}

impl FilePrincipals {
    fn new(principals: &[Principal]) -> Self {
        let with_certificate = principals.iter().filter_map(|principal| {
            let uri = principal.certificate.clone()?;
            Some((uri, Arc::new(principal.identity(None))))
        });
        let all = principals.iter().map(|principal| Arc::new(principal.identity(Some(&principal.access_key))));
        Self {
            by_certificate: with_certificate.collect(),
            all: all.collect(),
            fingerprint: principals_fingerprint(principals),
            reduced_from: BTreeSet::new(),
            secrets: principals.iter().map(Principal::secret_id).collect(),
            digests: principals.iter().map(|principal| principal.digest).collect(),
        }
    }
}

/// Returns the principals of the file in the form of the AWS API.
fn signing(principals: &[Principal]) -> impl Iterator<Item = kms_aws::Principal> {
    principals.iter().map(|principal| kms_aws::Principal {
        access_key: principal.access_key.clone(),
        secret: principal.secret_key.clone(),
        identity: Arc::new(principal.identity(Some(&principal.access_key))),
    })
}

impl KnownPrincipals {
    /// Creates an empty directory beside the principals of the file.
    ///
    /// # Errors
    /// Fails when two principals have the same access key.
    pub(crate) fn new(
        config: &NodeConfig,
        published: &Arc<PublishedState>,
        keyring: &Arc<Keyring>,
        lease: Arc<kms_service::Lease>,
        principals: &[Principal],
    ) -> Result<Self, DuplicateAccessKey> {
        let mut known = kms_aws::Principals::new(signing(principals))?;
        if config.is_development {
            known = known.ignoring_stray_tokens();
        }

        let identities = Arc::new(Identities::new(config.partition, lease));
        let sessions = Arc::new(Sessions::new(Arc::clone(&identities), Arc::clone(keyring)));
        let file = FilePrincipals::new(principals);
        published.set_file_principals(file.all.iter().map(AsRef::as_ref));
        Ok(Self {
            published: Arc::clone(published),
            keyring: Arc::clone(keyring),
            identities,
            principals: Arc::new(known.with_directory(sessions)),
            file: ArcSwap::from_pointee(file),
            loading: Mutex::new(()),
        })
    }

    /// Replaces the principals of the file. Requests that have been authenticated continue.
    ///
    /// # Errors
    /// Fails when two principals have the same access key; nothing is replaced then.
    pub(crate) fn replace_file(&self, principals: &[Principal]) -> Result<(), DuplicateAccessKey> {
        self.principals.replace(signing(principals))?;
        let mut file = FilePrincipals::new(principals);
        let former = self.file.load();
        if file.digests.is_subset(&former.digests) {
            file.reduced_from = former.reduced_from.iter().chain([&former.fingerprint]).cloned().collect();
        }

        self.published.set_file_principals(file.all.iter().map(AsRef::as_ref));
        self.file.store(Arc::new(file));
        self.warn_of_shared_keys();
        Ok(())
    }

    fn warn_of_shared_keys(&self) {
        let file = self.file.load();
        let in_file = file.all.iter().filter_map(|identity| identity.access_key_id.as_deref());
        for id in in_file.filter(|id| self.identities.access_key(id).is_some()) {
            tracing::warn!(
                access_key_id = %id,
                "this access key is also in the principals file, which takes precedence"
            );
        }
    }

    /// Loads the changes of the directory among these. Called after they have been published.
    pub(crate) fn applied(&self, changes: &[ControlChange]) {
        for change in changes {
            let ControlChange::Identity(change) = change else { continue };
            let _one_at_a_time = self.loading.lock();
            self.published.read(|_, control| self.identities.update(change, control.identities(), &self.keyring));
            self.principals.forget_outdated();
        }
    }

    /// Loads the whole directory.
    pub(crate) fn load_all(&self) {
        let _one_at_a_time = self.loading.lock();
        let state = self.published.read(|_, control| control.identities().clone());
        self.identities.rebuild(&state, &self.keyring);
        self.warn_of_shared_keys();
        self.principals.forget_outdated();
    }
}

/// Renews session token keys that are due and seals secrets to Regions that lack them, until shutdown.
pub(crate) async fn keep_secrets(service: Arc<Service>, shutdown: CancellationToken) {
    loop {
        tokio::select! {
            () = shutdown.cancelled() => return,
            () = beat::next(SECRETS_PAUSE) => {}
        }
        tokio::select! {
            () = shutdown.cancelled() => return,
            () = look_at_secrets(&service) => {}
        }
    }
}

async fn look_at_secrets(service: &Service) {
    match service.renew_session_key().await {
        Ok(None) => {}
        Ok(Some(epoch)) => tracing::info!(epoch, "created a session token key"),
        Err(error) => tracing::debug!(%error, "a session token key could not be created yet"),
    }
    match service.reseal_secrets().await {
        Ok(0) => {}
        Ok(count) => tracing::info!(count, "sealed secrets of the directory to Regions that lacked them"),
        Err(error) => tracing::debug!(%error, "secrets of the directory could not be sealed yet"),
    }
}
