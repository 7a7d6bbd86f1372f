//! The operators of the cluster and the revoked certificates.
//!
//! A certificate states its operator's name and rights itself, so that a Region without any state can be operated. This
//! list only takes rights away.

use super::Refusal;
use kms_types::{CertificateId, OperatorName, Rights, Timestamp};
use std::collections::BTreeMap;

/// Most operators, including revoked ones, whose names stay taken.
pub const OPERATORS_MAX: usize = 1024;
/// Most revoked certificates. A new authority ends the need for them.
pub const REVOKED_SERIALS_MAX: usize = 4096;

/// A change of the operators, or a revocation. A repetition changes nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OperatorBody {
    /// Lists an operator.
    Create(OperatorName, Rights),
    /// Revokes every certificate with this operator's name, permanently.
    Revoke(OperatorName),
    /// Revokes one certificate of a Region, a principal or an operator.
    RevokeSerial(CertificateId),
}

/// One operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OperatorEntry {
    /// The rights in its certificates.
    pub rights: Rights,
    /// When it was listed; `None` for the bootstrapping node.
    pub created_at: Option<Timestamp>,
    /// When it was revoked.
    pub revoked_at: Option<Timestamp>,
}

/// All operators and revocations.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Operators {
    /// The operators, revoked ones too.
    pub named: BTreeMap<OperatorName, OperatorEntry>,
    /// Revoked certificates, each with the time of its revocation.
    pub revoked_serials: BTreeMap<CertificateId, Timestamp>,
}

impl Default for Operators {
    /// Returns the list of a new cluster, which has the bootstrapping node.
    fn default() -> Self {
        let founder = OperatorEntry { rights: Rights::Admin, created_at: None, revoked_at: None };
        Self { named: BTreeMap::from([(OperatorName::founder(), founder)]), revoked_serials: BTreeMap::new() }
    }
}

impl Operators {
    /// Returns whether a certificate is revoked by its serial number.
    #[must_use]
    pub fn has_revoked(&self, certificate: &CertificateId) -> bool {
        certificate.is_revoked(|id| self.revoked_serials.contains_key(id))
    }

    /// Returns the changes that add the operators and revocations of another list. Operators come first, because only a
    /// listed one can be revoked, and only while another administrator is listed.
    pub(crate) fn missing_of(&self, other: &Self) -> impl Iterator<Item = OperatorBody> {
        let is_revoked = |list: &Self, name| list.named.get(name).is_some_and(|entry| entry.revoked_at.is_some());
        let unlisted = other.named.iter().filter(|(name, _)| !self.named.contains_key(name));
        let revoked = other.named.keys().filter(move |name| is_revoked(other, *name) && !is_revoked(self, *name));
        let serials = other.revoked_serials.keys().filter(|certificate| !self.has_revoked(certificate));
        unlisted
            .map(|(name, entry)| OperatorBody::Create(name.clone(), entry.rights))
            .chain(revoked.cloned().map(OperatorBody::Revoke))
            .chain(serials.cloned().map(OperatorBody::RevokeSerial))
    }

    /// Returns the list after a change.
    pub(super) fn changed(mut self, at: Timestamp, body: &OperatorBody) -> Result<Self, Refusal> {
        match body {
            OperatorBody::Create(name, rights) => {
                let new = OperatorEntry { rights: *rights, created_at: Some(at), revoked_at: None };
                let entry = self.named.entry(name.clone()).or_insert(new);
                if entry.rights != *rights || entry.revoked_at.is_some() {
                    return Err(Refusal::PrincipalExists);
                }
            }
            OperatorBody::Revoke(name) => {
                self.named.get_mut(name).ok_or(Refusal::PrincipalNotFound)?.revoked_at.get_or_insert(at);
            }
            OperatorBody::RevokeSerial(serial) => {
                self.revoked_serials.entry(serial.clone()).or_insert(at);
            }
        }
        if self.named.len() > OPERATORS_MAX || self.revoked_serials.len() > REVOKED_SERIALS_MAX {
            return Err(Refusal::IdentityLimit);
        }
        let can_administer = |entry: &OperatorEntry| entry.rights == Rights::Admin && entry.revoked_at.is_none();
        if self.named.values().any(can_administer) { Ok(self) } else { Err(Refusal::LastAdministrator) }
    }
}
