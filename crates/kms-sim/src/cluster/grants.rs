//! Grants: requests of clients, and the checks on them.

use super::Cluster;
use crate::cast;
use kms_core::regional::{GrantConstraints, GrantPrincipal, KeyRecord, NewGrant, RegionalBody};
use kms_types::{GrantId, GrantOperation, KeyId, RegionName, Timestamp, limits};
use std::collections::BTreeSet;

/// A grant: its Region, its key, the creation time of the replica, and its ID.
pub(super) type Granted = (RegionName, KeyId, Timestamp, GrantId);

impl Cluster {
    pub(super) fn create_grant(&mut self, node: usize, record: &KeyRecord) {
        self.number += 1;
        let grant_id = GrantId::from_bytes(*cast::material(self.number).as_bytes());
        let body = NewGrant {
            key_id: record.key_id,
            grant_id,
            name: None,
            grantee: GrantPrincipal::Arn("grantee".to_owned()),
            retiring: None,
            names: Default::default(),
            issuing_account: cast::account(),
            operations: BTreeSet::from([GrantOperation::Encrypt]),
            constraints: GrantConstraints::default(),
            grant_limit: limits::GRANTS_PER_KEY_MAX,
        };
        if self.acknowledged(node, RegionalBody::CreateGrant(Box::new(body))) {
            self.granted.insert((self.nodes[node].region.clone(), record.key_id, record.created_at, grant_id));
        }
    }

    pub(super) fn revoke_grant(&mut self, node: usize, record: &KeyRecord) {
        let key_id = record.key_id;
        let first = self.nodes[node].regional.grants_of(&key_id, None).next().map(|g| g.grant_id);
        let Some(grant_id) = first else { return };
        if self.acknowledged(node, RegionalBody::DeleteGrant { key_id, grant_id }) {
            self.granted.remove(&(self.nodes[node].region.clone(), key_id, record.created_at, grant_id));
        }
    }

    /// Checks that a grant lasts until it is revoked or its key is deleted, and never affects another Region or a later
    /// replica.
    pub(super) fn check_grants(&self) -> Result<(), String> {
        let mut found = BTreeSet::new();
        let mut replicas = BTreeSet::new();
        for node in &self.nodes {
            for record in node.regional.keys_after(None) {
                let replica = (node.region.clone(), record.key_id, record.created_at);
                let grants = node.regional.grants_of(&record.key_id, None);
                found.extend(grants.map(|g| (replica.0.clone(), replica.1, replica.2, g.grant_id)));
                replicas.insert(replica);
            }
        }
        let exists = |g: &&Granted| replicas.contains(&(g.0.clone(), g.1, g.2));
        let expected: BTreeSet<_> = self.granted.iter().filter(exists).cloned().collect();
        if found == expected { Ok(()) } else { Err(format!("grants are {found:?}, not {expected:?}")) }
    }
}
