//! Fingerprints of the files from which a node gets its secrets, its recipient and its certificate.
//!
//! Operators change these files on the machines, so the copies that `meridian init` wrote may be withdrawn ones. Each Region
//! reports what it uses. The control log keeps that with the fingerprints before it.

use super::ControlState;
use kms_types::{CertificateId, RegionName};
use std::collections::{BTreeMap, BTreeSet};

/// Most fingerprints of one kind in a Region. The first one always stays, because it is that of `meridian init`.
pub(super) const HISTORY_MAX: usize = 16;
/// Longest fingerprint, in bytes.
pub(super) const FINGERPRINT_BYTES_MAX: usize = 128;

/// A kind of file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FileKind {
    /// The root key. Each Region has its own.
    RootKey,
    /// The principals file.
    Principals,
    /// The recipient of the backup folder.
    Recipient,
    /// The node's certificate, as a [`NodeCertificate`].
    Certificate,
}

impl FileKind {
    /// Returns the name in messages and in JSON. It never changes.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::RootKey => "root-key",
            Self::Principals => "principals",
            Self::Recipient => "recipient",
            Self::Certificate => "certificate",
        }
    }

    /// Parses the result of [`Self::as_str`].
    #[must_use]
    pub fn parse(name: &str) -> Option<Self> {
        let all = [Self::RootKey, Self::Principals, Self::Recipient, Self::Certificate];
        all.into_iter().find(|kind| kind.as_str() == name)
    }

    /// Returns whether a former file of this kind revives withdrawn access. Backups have the history of these kinds, and an
    /// operator must accept a return to a former file.
    #[must_use]
    pub const fn grants_access(self) -> bool {
        matches!(self, Self::Principals | Self::Recipient)
    }
}

/// A certificate that a node has used. It is on record so that it can be revoked after the node is lost.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeCertificate {
    /// The node's number.
    pub node_id: u64,
    /// The certificate. Its issuer needs [`super::FormatLevel::SAFE_DEFAULTS`].
    pub id: CertificateId,
}

impl NodeCertificate {
    /// Returns the text on record; `None` if the serial number is far longer than the 20 bytes of RFC 5280.
    #[must_use]
    pub fn fingerprint(&self) -> Option<String> {
        let text = format!("{}:{}", self.node_id, self.id);
        (text.len() <= FINGERPRINT_BYTES_MAX).then_some(text)
    }

    /// Parses the result of [`Self::fingerprint`].
    #[must_use]
    pub fn parse(fingerprint: &str) -> Option<Self> {
        let (node_id, id) = fingerprint.split_once(':')?;
        Some(Self { node_id: node_id.parse().ok()?, id: CertificateId::parse(id).ok()? })
    }
}

/// The fingerprints of one Region by kind, oldest first. The last is in use, or empty if the Region has no such file now.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Fingerprints(pub BTreeMap<FileKind, Vec<String>>);

impl Fingerprints {
    /// Returns the fingerprint in use.
    #[must_use]
    pub fn present(&self, kind: FileKind) -> Option<&str> {
        self.0.get(&kind)?.last().map(String::as_str).filter(|present| !present.is_empty())
    }

    /// Returns whether the Region has had this file, and has another one or none now.
    #[must_use]
    pub fn has_withdrawn(&self, kind: FileKind, fingerprint: &str) -> bool {
        let former = self.0.get(&kind).and_then(|all| all.split_last()).map(|(_, former)| former);
        former.is_some_and(|former| former.iter().any(|it| it == fingerprint))
    }

    /// Returns whether a Region that uses this file has gone back: it has replaced the file with one that is still on record.
    #[must_use]
    pub fn has_gone_back_to(&self, kind: FileKind, fingerprint: &str) -> bool {
        !fingerprint.is_empty() && self.present(kind).is_some() && self.has_withdrawn(kind, fingerprint)
    }

    /// Returns the history after a report of the files in use.
    #[must_use]
    pub fn after(&self, report: &BTreeMap<FileKind, String>) -> Self {
        let mut after = self.clone();
        for (kind, fingerprint) in report.iter().filter(|(kind, it)| self.present(**kind).unwrap_or_default() != *it) {
            let all = after.0.entry(*kind).or_default();
            all.retain(|former| former != fingerprint);
            all.push(fingerprint.clone());
            if all.len() > HISTORY_MAX {
                all.remove(1);
            }
        }
        after
    }

    /// Continues each history whose present file was replaced in the `later` ones.
    pub(super) fn catch_up(&mut self, later: &Self) {
        for (kind, history) in &later.0 {
            let is_behind = match self.0.get(kind).and_then(|own| own.last()) {
                Some(present) => later.has_gone_back_to(*kind, present),
                None => true,
            };
            if is_behind {
                for fingerprint in history {
                    *self = self.after(&[(*kind, fingerprint.clone())].into());
                }
            }
        }
    }
}

/// The fingerprints of a cluster's Regions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterFingerprints {
    /// Those of all Regions, including the ones that have left.
    pub regions: BTreeMap<RegionName, Fingerprints>,
    /// The Regions that are members now.
    pub members: BTreeSet<RegionName>,
}

impl ClusterFingerprints {
    /// Returns the Regions that have replaced a file with another one.
    pub fn withdrawn_in(&self, kind: FileKind, fingerprint: &str) -> impl Iterator<Item = &RegionName> {
        self.regions.iter().filter(move |(_, it)| it.has_withdrawn(kind, fingerprint)).map(|(region, _)| region)
    }

    /// Returns the members that have replaced a file, and use another one.
    pub fn replaced_by(&self, kind: FileKind, fingerprint: &str) -> impl Iterator<Item = &RegionName> {
        let members = self.regions.iter().filter(|(region, _)| self.members.contains(*region));
        members.filter(move |(_, history)| history.has_gone_back_to(kind, fingerprint)).map(|(region, _)| region)
    }

    /// Returns the members that have such a file, each with its fingerprint.
    pub fn in_use(&self, kind: FileKind) -> impl Iterator<Item = (&RegionName, &str)> {
        self.members.iter().filter_map(move |region| Some((region, self.regions.get(region)?.present(kind)?)))
    }

    /// Returns the files that a new node may get: those in use that no Region has withdrawn. If each is withdrawn
    /// somewhere, all in use count. Empty if no member has reported one.
    #[must_use]
    pub fn current(&self, kind: FileKind) -> BTreeSet<&str> {
        let all: BTreeSet<&str> = self.in_use(kind).map(|(_, fingerprint)| fingerprint).collect();
        let kept: BTreeSet<&str> =
            all.iter().copied().filter(|it| self.withdrawn_in(kind, it).next().is_none()).collect();
        if kept.is_empty() { all } else { kept }
    }
}

impl ControlState {
    /// Returns what the Regions have reported.
    #[must_use]
    pub fn fingerprints(&self) -> ClusterFingerprints {
        let lines = || self.regions.values();
        ClusterFingerprints {
            regions: lines().map(|line| (line.region.clone(), line.recovery.fingerprints.clone())).collect(),
            members: lines().filter(|line| line.left_at.is_none()).map(|line| line.region.clone()).collect(),
        }
    }
}
