//! A Region's entry in the list of Regions. Repeats the decisions of `kms-node/src/node/membership/registrar.rs`.

use super::{SealingKey, Site, World};
use kms_core::control::{ControlBody, RecoveryBody, RegionEntry, RegionRole, RegisterRegion};

impl World {
    /// Takes the next step that brings the Region's entry in line with its own keys. Returns whether there was one.
    pub(crate) fn renew_line(&mut self, at: usize) -> bool {
        let site = &self.sites[at];
        let own = site.disk.sealing;
        let line = site.view.state.region(&site.region).cloned();
        if let Some(line) = line.as_ref().filter(|line| line.signing_public_key == own.public()) {
            if line.recovery.unconfirmed.is_some() {
                return self.register(at);
            }
            let wrapped = site.wrapped();
            return line.recovery.wrapped_keys != wrapped && self.keep_keys(at, line, wrapped, false);
        }
        if !self.is_certain(at) {
            return false;
        }
        if let Some(line) = line {
            if let Some(kept) = site.unwrapped(&line) {
                self.sites[at].disk.sealing = kept;
                self.keep_keys(at, &line, line.recovery.wrapped_keys.clone(), true);
                return true;
            }
            let unconfirmed = line.recovery.unconfirmed.as_ref();
            if unconfirmed.is_some_and(|new| new.signing_public_key == own.public()) {
                // Waits for an operator.
                return false;
            }
        }
        self.register(at)
    }

    fn register(&mut self, at: usize) -> bool {
        let key = self.sites[at].disk.sealing.public();
        let (role, sealing_public_key) =
            if self.sites[at].witness { (RegionRole::Witness, Vec::new()) } else { (RegionRole::Full, key.clone()) };
        let body = RegisterRegion { sealing_public_key, role, signing_public_key: key };
        self.propose(at, ControlBody::RegisterRegion(body))
    }

    fn keep_keys(&mut self, at: usize, line: &RegionEntry, wrapped: Vec<u8>, store_lost: bool) -> bool {
        let sealing_public_key = line.sealing_public_key.clone();
        let body = RecoveryBody::KeepKeys { sealing_public_key, wrapped, store_lost };
        self.propose(at, ControlBody::Recovery(body))
    }

    /// An operator confirms the new keys of a Region, after comparing them with those that it shows.
    pub(crate) fn trust(&mut self, at: usize) -> bool {
        let region = self.sites[at].region.clone();
        let new = self.latest.state.region(&region).and_then(|line| line.recovery.unconfirmed.clone());
        let own = self.sites[at].disk.sealing.public();
        let Some(new) = new.filter(|new| new.signing_public_key == own) else { return false };
        let (sealing_public_key, signing_public_key) = (new.sealing_public_key, new.signing_public_key);
        let body = RecoveryBody::TrustKeys { region, sealing_public_key, signing_public_key };
        self.propose(at, ControlBody::Recovery(body))
    }
}

impl Site {
    /// Returns the Region's keys as the control log keeps them.
    fn wrapped(&self) -> Vec<u8> {
        [self.root.to_be_bytes(), self.disk.sealing.0.to_be_bytes()].concat()
    }

    /// Opens the kept keys with the Region's root key. Returns `None` if it is another one, or if they are not those
    /// that the entry names.
    pub(super) fn unwrapped(&self, line: &RegionEntry) -> Option<SealingKey> {
        let (root, key) = line.recovery.wrapped_keys.split_first_chunk::<8>()?;
        let key = SealingKey(u64::from_be_bytes(key.try_into().ok()?));
        (*root == self.root.to_be_bytes() && key.public() == line.signing_public_key).then_some(key)
    }
}
