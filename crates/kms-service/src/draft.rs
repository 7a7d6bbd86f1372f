//! The draft of a request's audit record. It is on stable storage before the request changes anything, so that a crash
//! leaves no change without a record (`docs/adr/0009-audit-in-force.md`).

use crate::{AuditDetails, AuditSink, CallRecord, KmsError, Service};
use futures::future::try_join;
use kms_audit::{AuditError, Elements, Member, Record};
use kms_core::control::ControlBody;
use kms_core::regional::{RegionalBody, RegionalOutcome, RegionalRefusal};
use kms_types::{AccountId, KeyId, KeyMaterialId, KeySpec, RegionName};
use std::sync::Arc;

/// The call, as far as its draft needs it.
#[derive(Debug)]
pub(crate) struct Draft {
    call: CallRecord,
    /// Whether the stored draft names a key; `None` until one is stored.
    names_key: Option<bool>,
    /// Whether the call has its record. Work that outlasts the call stores no further draft.
    is_replaced: bool,
    elsewhere: Option<DraftElsewhere>,
}

/// The stored draft for the log of a second Region. Unless it is replaced or discarded, it is sent when the request ends.
#[derive(Debug)]
struct DraftElsewhere {
    sink: Arc<dyn AuditSink>,
    region: RegionName,
    record: Record,
}

/// What a change concerns, if the parameters of its request may not show it.
#[derive(Clone, Debug, Default)]
pub struct Subject {
    /// The ARN and the account of a key that it creates.
    pub(crate) new_key: Option<(Arc<str>, AccountId)>,
    /// The ID of its grant or material.
    pub(crate) ids: Elements<'static>,
}

impl Draft {
    pub(crate) const fn of(call: CallRecord) -> Self {
        Self { call, names_key: None, is_replaced: false, elsewhere: None }
    }
}

impl Drop for Draft {
    fn drop(&mut self) {
        if let Some(DraftElsewhere { sink, region, record }) = &self.elsewhere {
            drop(sink.pass_on(region, record));
        }
    }
}

impl Subject {
    fn with_id(member: Member, id: &impl ToString) -> Self {
        Self { new_key: None, ids: Elements::new().text(member, id.to_string()) }
    }
}

impl AuditDetails {
    /// Gives the draft the parameters of a request that was parsed after its authentication. A request that only reads has
    /// no draft.
    pub fn draft_parameters(&self, parameters: &Elements<'static>) {
        if let Some(draft) = self.draft.get() {
            draft.lock().call.parameters = parameters.clone();
        }
    }

    /// Ends the draft, because the call's own record follows.
    pub(crate) fn replace_draft(&self) {
        if let Some(draft) = self.draft.get() {
            draft.lock().is_replaced = true;
        }
    }

    /// Makes the draft durable before a change, unless the stored one says as much. Background work has no draft: its
    /// records follow from the state.
    pub(crate) async fn keep_draft(&self, subject: Option<Subject>) -> Result<(), AuditError> {
        let Some(draft) = self.draft.get() else { return Ok(()) };
        let mut collected = self.collected();
        let names_key = Some(!collected.resources.is_empty());
        let is_stored = subject.is_none() && draft.lock().names_key == names_key;
        if is_stored || draft.lock().is_replaced {
            return Ok(());
        }

        collected.undecided = subject.clone().map(Box::new);
        let (record, sink) = draft.lock().call.to_draft(&collected);
        sink.keep_draft(record).await?;

        draft.lock().names_key = names_key;
        self.set_undecided(subject);
        Ok(())
    }

    /// Makes the draft for the second Region durable, if the request has one.
    async fn keep_draft_elsewhere(&self) -> Result<(), AuditError> {
        let call = self.read(|collected| collected.call_elsewhere.clone());
        let Some((draft, call)) = self.draft.get().zip(call) else { return Ok(()) };

        let (record, sink) = draft.lock().call.to_draft_elsewhere(&call);
        let stored = sink.keep_draft_for(&call.key.region, &record);
        draft.lock().elsewhere = Some(DraftElsewhere { sink: Arc::clone(&sink), region: call.key.region, record });
        stored.await
    }

    /// Ends the draft for the second Region, because the record of the successful call follows.
    pub(crate) fn replace_draft_elsewhere(&self) {
        if let Some(draft) = self.draft.get() {
            draft.lock().elsewhere = None;
        }
    }

    /// Removes the draft for the second Region, because the proposal has no effect.
    pub(crate) fn discard_draft_elsewhere(&self) {
        let elsewhere = self.draft.get().and_then(|draft| draft.lock().elsewhere.take());
        if let Some(DraftElsewhere { sink, region, record }) = elsewhere {
            sink.discard_draft_for(&region, record.event_id());
        }
    }
}

impl Service {
    /// Submits the regional command of a request; the operation converts a refusal into AWS's error.
    pub(crate) async fn submit_change(
        &self,
        details: &AuditDetails,
        body: RegionalBody,
    ) -> Result<Result<(), RegionalRefusal>, KmsError> {
        match self.submit_change_for(details, body).await? {
            RegionalOutcome::Done | RegionalOutcome::GrantExists(_) => Ok(Ok(())),
            RegionalOutcome::Refused(refusal) => Ok(Err(refusal)),
        }
    }

    /// Submits the regional command of a request after its draft, and returns its outcome.
    pub(crate) async fn submit_change_for(
        &self,
        details: &AuditDetails,
        body: RegionalBody,
    ) -> Result<RegionalOutcome, KmsError> {
        details.keep_draft(self.subject_of(&body)).await.map_err(|error| undrafted(&error))?;

        let outcome = self.submit_for(body).await;
        // Only a failure of the store leaves the outcome unknown.
        if !matches!(outcome, Err(KmsError::Internal)) {
            details.set_undecided(None);
        }
        outcome
    }

    /// Keeps the drafts of a request that is about to propose a command.
    pub(crate) async fn draft_proposal(&self, details: &AuditDetails, body: &ControlBody) -> Result<(), KmsError> {
        let subject = match body {
            ControlBody::CreateKeySet(set) => Some(self.new_key(set.account, set.key_id)),
            _ => None,
        };
        if let Err(error) = try_join(details.keep_draft_elsewhere(), details.keep_draft(subject)).await {
            details.discard_draft_elsewhere();
            return Err(undrafted(&error));
        }

        // The request's own record gets the key from its attempt, if the outcome stays unknown.
        details.set_undecided(None);
        Ok(())
    }

    fn subject_of(&self, body: &RegionalBody) -> Option<Subject> {
        Some(match body {
            RegionalBody::CreateKey(key) => self.new_key(key.account, key.key_id),
            RegionalBody::CreateGrant(grant) => Subject::with_id(Member::GRANT_ID, &grant.grant_id),
            RegionalBody::DeleteGrant { grant_id, .. } => Subject::with_id(Member::GRANT_ID, grant_id),
            RegionalBody::ImportMaterial(import) => self.material(&import.key_id, import.material.material_id)?,
            RegionalBody::DeleteImportedMaterial { key_id, material_id } => self.material(key_id, (*material_id)?)?,
            _ => return None,
        })
    }

    /// Returns `None` for a key whose callers see no IDs of material.
    fn material(&self, key_id: &KeyId, material_id: KeyMaterialId) -> Option<Subject> {
        let is_symmetric = self.published().key(key_id)?.record.spec == KeySpec::SymmetricDefault;
        is_symmetric.then(|| Subject::with_id(Member::KEY_MATERIAL_ID, &material_id))
    }

    fn new_key(&self, account: AccountId, key_id: KeyId) -> Subject {
        let arn = self.key_arn(account, key_id).to_string();
        Subject { new_key: Some((arn.into(), account)), ids: Elements::new() }
    }
}

fn undrafted(error: &AuditError) -> KmsError {
    tracing::warn!(%error, "a change is refused because the draft of its audit record cannot be stored");
    KmsError::Internal
}
