//! Brings users, roles and residency rules back to a cluster that has lost them.

use super::Restore;
use crate::identity_admin::serving;
use crate::keyring::SecretName;
use crate::{AuditDetails, KmsError};
use kms_core::control::ControlBody;
use kms_core::control::identity::{IdentityBody, IdentityChange};
use kms_core::recovery::backup::SharedBackup;
use kms_core::recovery::restore::{Obstacle, SharedFate, SharedItem, SharedPlan};
use std::collections::BTreeSet;
use std::sync::Arc;

/// What a restore does with a user, a role, an access key or the residency rules.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RestoredItem {
    /// The item.
    pub item: SharedItem,
    /// Its fate.
    pub fate: SharedFate,
    /// Why that has not happened.
    pub obstacle: Option<Obstacle>,
}

impl Restore<'_> {
    /// Returns whether the source's users, roles and residency rules can have more for the cluster than withdrawals.
    #[must_use]
    pub fn needs_shared(&self) -> bool {
        self.service.published().read(|_, control| self.restorer.needs_shared(control))
    }

    /// Returns what a restore would do with one part of [`SharedBackup::stages`].
    #[must_use]
    pub fn plan_shared(&self, part: &SharedBackup) -> Vec<RestoredItem> {
        self.shared_plans(part).into_iter().map(|(restored, _)| restored).collect()
    }

    /// Restores a part. `agreed` has the texts of the items that may be replaced or deleted.
    ///
    /// # Errors
    /// Returns a [`KmsError`] if the control log fails. It is always correct to call again.
    pub async fn restore_shared(
        &self,
        part: &SharedBackup,
        agreed: &BTreeSet<String>,
    ) -> Result<Vec<RestoredItem>, KmsError> {
        if let Some(body) = self.service.published().read(|_, control| self.restorer.begin_shared(control)) {
            let outcome = self.service.propose(&AuditDetails::default(), body).await?;
            outcome.map_err(|refusal| KmsError::service(format!("The restore could not begin: {refusal}.")))?;
        }
        let restoring = self.shared_plans(part).into_iter().map(|plan| self.restore_item(plan, agreed));
        if part.directory.switches().next().is_some() {
            // Together, because a directory can have many, and their order does not matter.
            return futures::future::try_join_all(restoring).await;
        }
        let mut items = Vec::new();
        for item in restoring {
            items.push(item.await?);
        }
        Ok(items)
    }

    async fn restore_item(
        &self,
        (mut restored, body): (RestoredItem, Option<ControlBody>),
        agreed: &BTreeSet<String>,
    ) -> Result<RestoredItem, KmsError> {
        let needs_consent = matches!(restored.fate, SharedFate::Replaced | SharedFate::Deleted);
        if needs_consent && !agreed.contains(&restored.item.to_string()) {
            restored.obstacle.get_or_insert(Obstacle::Changed);
        }
        if let (Some(body), None) = (body, &restored.obstacle) {
            // The journal records each change with its index.
            let outcome = self.service.propose(&AuditDetails::default(), self.with_secret(body)?).await?;
            restored.obstacle = outcome.err().map(|refusal| Obstacle::Refused(refusal.to_string()));
        }
        Ok(restored)
    }

    /// Records that all shared items of the backup have returned.
    ///
    /// # Errors
    /// Returns a [`KmsError`] if the control log fails.
    pub async fn finish_shared(&self) -> Result<(), KmsError> {
        let body = self.service.published().read(|_, control| self.restorer.finish_shared(control));
        let Some(body) = body else { return Ok(()) };
        let outcome = self.service.propose(&AuditDetails::default(), body).await?;
        outcome.map_err(|refusal| KmsError::service(format!("The restore could not be recorded: {refusal}.")))?;
        // After a failure the background work creates the key a few seconds later.
        if let Err(error) = self.service.renew_session_key().await {
            tracing::debug!(%error, "the session token key of restored roles could not be created yet");
        }
        Ok(())
    }

    fn shared_plans(&self, part: &SharedBackup) -> Vec<(RestoredItem, Option<ControlBody>)> {
        self.service.published().read(|_, control| {
            let one = |SharedPlan { item, fate, body }| {
                let needs_upgrade =
                    body.as_ref().is_some_and(|body: &ControlBody| body.level() > control.format_level());
                let obstacle = needs_upgrade.then_some(Obstacle::Upgrade);
                (RestoredItem { item, fate, obstacle }, body)
            };
            self.restorer.plan_shared(part, control).into_iter().map(one).collect()
        })
    }

    /// Seals the secret of a returning access key, which comes sealed to this Region, to all that serve requests.
    fn with_secret(&self, mut body: ControlBody) -> Result<ControlBody, KmsError> {
        if let ControlBody::Identity(IdentityBody::Restore(IdentityChange::PutAccessKey(key))) = &mut body {
            let regions = self.service.published().read(|_, control| serving(control));
            let name = SecretName::AccessKey(key.id.clone());
            let boxes = self.service.keyring().reseal(&name, &key.boxes, regions.iter().map(AsRef::as_ref));
            let wrong = |_opaque| {
                KmsError::service(format!("The secret of {} is not sealed to this Region's present key.", key.id))
            };
            Arc::make_mut(key).boxes = boxes.map_err(wrong)?;
        }
        Ok(body)
    }
}
