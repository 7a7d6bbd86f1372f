//! The fingerprints of this node's root key, principals file, recipient and certificate; see [`kms_core::control::Fingerprints`].

use crate::config::NodeConfig;
use crate::node::identity::identities::KnownPrincipals;
use crate::node::key_hierarchy::region_keys::{self, root};
use crate::tls::NodeTls;
use kms_core::control::{
    ClusterFingerprints, ControlState, FileKind, Fingerprints, FormatLevel, NodeCertificate, RegionEntry, RegionRole,
    SECRETS_MAX, SecretId, SecretsInUse,
};
use kms_crypto::BackupRecipient;
use kms_proto::cluster::v1 as pb;
use kms_store::Store;
use kms_types::RegionName;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The root key that opens the store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum RootKeyUse {
    /// The Region's latest one, with its fingerprint.
    Latest(String),
    /// One that the Region has replaced. The node has started from an older copy, with the root key of that time.
    Former,
}

/// The fingerprints of this node's files.
#[derive(Debug)]
pub(crate) struct OwnFingerprints {
    region: RegionName,
    node_id: u64,
    tls: Arc<NodeTls>,
    /// `None` on a witness.
    principals: Option<Arc<KnownPrincipals>>,
    /// `None` without a backup folder.
    recipient: Option<[u8; 32]>,
    /// `None` until the root key has been compared with the control log.
    pub(super) root_key: Mutex<Option<RootKeyUse>>,
}

impl OwnFingerprints {
    pub(crate) fn new(
        config: &NodeConfig,
        role: RegionRole,
        principals: &Arc<KnownPrincipals>,
        tls: &Arc<NodeTls>,
        recipient: Option<&BackupRecipient>,
    ) -> Self {
        Self {
            region: config.region.clone(),
            node_id: config.node_id,
            tls: Arc::clone(tls),
            principals: (role == RegionRole::Full).then(|| Arc::clone(principals)),
            recipient: recipient.map(BackupRecipient::fingerprint),
            root_key: Mutex::default(),
        }
    }

    /// Returns the fingerprints of the files in use. A witness has no callers and no backup folder.
    pub(crate) fn in_use(&self) -> BTreeMap<FileKind, String> {
        let mut all = BTreeMap::new();
        if let Some(RootKeyUse::Latest(fingerprint)) = self.root_key.lock().clone() {
            all.insert(FileKind::RootKey, fingerprint);
        }
        if let Some(principals) = &self.principals {
            all.insert(FileKind::Principals, principals.file.load().fingerprint.clone());
            all.insert(FileKind::Recipient, self.recipient.map(hex::encode).unwrap_or_default());
        }
        all
    }

    /// Returns the files in use that the Region has replaced before. They are not reported, so that its history keeps
    /// showing which file is the present one.
    fn gone_back(&self, history: &Fingerprints) -> BTreeMap<FileKind, String> {
        let mut files = self.in_use();
        files.retain(|kind, own| match kind {
            // `examine_root_key` has decided about the root key, and a former certificate is valid until it is revoked.
            FileKind::RootKey | FileKind::Certificate => false,
            FileKind::Principals => history.has_gone_back_to(*kind, own) && !self.has_only_lost_principals(history),
            FileKind::Recipient => history.has_gone_back_to(*kind, own),
        });
        files
    }

    /// Returns whether reloads have only removed principals from the file on record. That revives no secret, although the
    /// result can equal a former file.
    fn has_only_lost_principals(&self, history: &Fingerprints) -> bool {
        let on_record = history.present(FileKind::Principals);
        let file = self.principals.as_ref().map(|principals| principals.file.load());
        file.is_some_and(|file| file.reduced_from.iter().any(|former| Some(former.as_str()) == on_record))
    }

    /// Returns the files in use that belong in the Region's history.
    fn to_report(&self, history: &Fingerprints) -> BTreeMap<FileKind, String> {
        let gone_back = self.gone_back(history);
        let mut files = self.in_use();
        files.retain(|kind, _| !gone_back.contains_key(kind));
        files
    }

    fn certificate(&self, level: FormatLevel) -> Option<String> {
        let id = self.tls.certificate_id()?;
        let id = if level >= FormatLevel::SAFE_DEFAULTS { id } else { id.without_issuer() };
        NodeCertificate { node_id: self.node_id, id }.fingerprint()
    }

    /// Returns the fingerprints of the files in use that the Region's entry lacks, and can have at this level.
    pub(super) fn unreported(&self, entry: &RegionEntry, level: FormatLevel) -> BTreeMap<FileKind, String> {
        let mut files = self.to_report(&entry.recovery.fingerprints);
        files.extend(self.certificate(level).map(|certificate| (FileKind::Certificate, certificate)));
        files.retain(|kind, own| entry.recovery.fingerprints.present(*kind).unwrap_or_default() != own.as_str());
        files
    }

    /// Returns the secrets in the files in use; `None` on a witness.
    pub(crate) fn secrets(&self) -> Option<SecretsInUse> {
        let principals = self.principals.as_ref()?.file.load().secrets.iter().copied().take(SECRETS_MAX).collect();
        Some(SecretsInUse { principals, recipient: self.recipient.as_ref().map(SecretId::of) })
    }

    /// Returns the secrets in use, unless the Region's entry has them. Those of a former file are not reported, because the later
    /// secrets would count as withdrawn.
    pub(crate) fn unreported_secrets(&self, entry: &RegionEntry) -> Option<SecretsInUse> {
        let secrets = self.secrets()?;
        let is_news =
            secrets != entry.recovery.secrets.in_use && self.gone_back(&entry.recovery.fingerprints).is_empty();
        is_news.then_some(secrets)
    }

    /// Returns the files in use with a secret that was withdrawn.
    pub(crate) fn outdated_files(&self, state: &ControlState) -> BTreeSet<FileKind> {
        state.outdated_files(&self.region, &self.secrets().unwrap_or_default())
    }

    /// Returns whether all files have been examined, and the Region's entry has their fingerprints.
    pub(crate) fn are_reported(&self, entry: &RegionEntry, level: FormatLevel) -> bool {
        let is_examined = self.root_key.lock().is_some();
        is_examined && self.unreported(entry, level).is_empty()
    }

    /// Returns the fingerprints in the control state, with those that this Region has not reported yet.
    pub(crate) fn of_cluster(&self, state: &ControlState) -> ClusterFingerprints {
        let mut cluster = state.fingerprints();
        let own = cluster.regions.entry(self.region.clone()).or_default();
        *own = own.after(&self.to_report(own));
        cluster
    }

    /// Returns whether this node uses a root key that the Region has replaced.
    pub(crate) fn has_former_root_key(&self) -> bool {
        *self.root_key.lock() == Some(RootKeyUse::Former)
    }

    /// Returns [`Self::gone_back`] for the Region's history in a control state.
    pub(crate) fn former_files(&self, state: &ControlState) -> BTreeMap<FileKind, String> {
        state.region(&self.region).map(|entry| self.gone_back(&entry.recovery.fingerprints)).unwrap_or_default()
    }

    /// Returns this node's files that are out of date, or not those of the other Regions.
    pub(crate) fn differences(&self, state: &ControlState) -> Vec<pb::FileDifference> {
        let (cluster, mut found) = (self.of_cluster(state), Vec::new());
        let mut add = |kind: FileKind, withdrawn_in: Vec<String>, other_in: Vec<String>| {
            if !(withdrawn_in.is_empty() && other_in.is_empty()) {
                found.push(pb::FileDifference { kind: kind.as_str().to_owned(), withdrawn_in, other_in });
            }
        };
        if self.has_former_root_key() {
            add(FileKind::RootKey, vec![self.region.to_string()], Vec::new());
        }
        for (kind, own) in self.in_use().into_iter().filter(|(kind, own)| *kind != FileKind::RootKey && !own.is_empty())
        {
            let others = || {
                cluster
                    .in_use(kind)
                    .filter(|(region, other)| *other != own && **region != self.region)
                    .map(|(region, _)| region)
            };
            let withdrawn_in = cluster.replaced_by(kind, &own).map(ToString::to_string);
            add(kind, withdrawn_in.collect(), others().map(ToString::to_string).collect());
        }
        found
    }
}

/// Compares the root key that opens the store with the Region's entry. Blocks.
///
/// # Errors
/// Fails when the root key cannot be read.
pub(crate) fn examine_root_key(
    config: &NodeConfig,
    store: &dyn Store,
    entry: &RegionEntry,
) -> anyhow::Result<RootKeyUse> {
    let root = root::in_force(config, store)?;
    let provider = config.previous_root_key.as_ref().filter(|_| root.is_previous).unwrap_or(&config.root_key);
    let (fingerprint, kept) = (provider.fingerprint(&root.key, &config.cluster_id, &config.region), &entry.recovery);
    // An operator who changes back to a former key names the latest one too, which opens the kept keys. So does a
    // passphrase that only had another salt.
    let is_former = kept.fingerprints.has_withdrawn(FileKind::RootKey, &fingerprint)
        && !kept.wrapped_keys.is_empty()
        && (root.is_previous || region_keys::open_kept_keys(config, &kept.wrapped_keys)?.is_none());
    Ok(if is_former { RootKeyUse::Former } else { RootKeyUse::Latest(fingerprint) })
}
