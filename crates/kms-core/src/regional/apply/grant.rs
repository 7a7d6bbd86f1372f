//! Commands about grants.

use super::Step;
use crate::regional::grants::has_same_parameters;
use crate::regional::{
    GrantRecord, NewGrant, RegionalChange, RegionalOutcome, RegionalRefusal, RegionalState, Removal,
};
use kms_types::{GrantId, KeyId, KmsOperation, Timestamp};
use std::sync::Arc;

impl RegionalState {
    /// Creates a grant. A request with a name or a chosen ID can be repeated: it finds the grant of the first request,
    /// even if the limit is reached.
    pub(super) fn create_grant(
        &self,
        at: Timestamp,
        body: &NewGrant,
    ) -> Result<(RegionalOutcome, Vec<RegionalChange>), RegionalRefusal> {
        let key = self.record_for(&body.key_id, KmsOperation::CreateGrant)?;
        let grant = GrantRecord {
            key_id: body.key_id,
            account: key.account,
            grant_id: body.grant_id,
            name: body.name.clone(),
            created_at: at,
            grantee: body.grantee.clone(),
            retiring: body.retiring.clone(),
            names: body.names,
            issuing_account: body.issuing_account,
            operations: body.operations.clone(),
            constraints: body.constraints.clone(),
        };

        let with_same_id = self.grant(&body.key_id, &body.grant_id);
        let repeated = if body.is_id_chosen {
            with_same_id.filter(|existing| has_same_parameters(existing, &grant))
        } else {
            self.grant_like(&grant)
        };
        if let Some(existing) = repeated {
            return Ok((RegionalOutcome::GrantExists(existing.grant_id), Vec::new()));
        }

        if with_same_id.is_some() {
            return Err(RegionalRefusal::GrantIdTaken);
        }
        if body.is_id_chosen && self.removal(&Removal::Grant(body.key_id, body.grant_id)).is_some() {
            return Err(RegionalRefusal::GrantEnded);
        }
        if self.grant_count_of(&body.key_id) >= body.grant_limit {
            return Err(RegionalRefusal::TooManyGrants);
        }
        Ok((RegionalOutcome::Done, vec![RegionalChange::PutGrant(Arc::new(grant))]))
    }

    pub(super) fn delete_grant(&self, key_id: &KeyId, grant_id: &GrantId) -> Step {
        self.key(key_id).ok_or(RegionalRefusal::KeyNotFound)?;
        self.grant(key_id, grant_id).ok_or(RegionalRefusal::GrantNotFound)?;
        Ok(vec![RegionalChange::DeleteGrant(*key_id, *grant_id)])
    }
}
