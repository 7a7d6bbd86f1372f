//! `meridian.kms.v1`: the data plane and Promote. The same service functions as the AWS wire.

use super::identity::CallerLookup;
use super::recording::{Call, record_promotion};
use super::{aliases, identity_of, status};
use crate::node::api::Front;
use crate::node::handles::Handles;
use kms_audit::{Elements, Member};
use kms_proto::kms::v1 as pb;
use kms_proto::kms::v1::kms_server::Kms;
use kms_service::operations::{decrypt, encrypt, generate_data_key, generate_random, re_encrypt, rotate_key_on_demand};
use kms_service::{
    Authenticated, CallRecord, Caller, Delivered, Identity, KmsError, Lane, PromotePlan, Promoted, Promoter, RateClass,
};
use kms_tls::PeerIdentity;
use kms_types::{EncryptionContext, KeyArn, KeyMaterialId, KeyRef, KmsOperation, RegionName, limits};
use std::collections::BTreeMap;
use std::future::Future;
use std::sync::Arc;
use tonic::{Request, Response, Status};
use zeroize::Zeroizing;

#[derive(Debug)]
pub(crate) struct DataPlane {
    handles: Arc<Handles>,
    callers: Arc<CallerLookup>,
    api: Arc<Front>,
}

/// The caller and the key of a call of Promote.
struct Promotion {
    identity: Arc<Identity>,
    is_operator: bool,
    key_id: String,
    /// The Region that has the alias of the request, if it is another one.
    alias_region: Option<RegionName>,
}

impl DataPlane {
    /// Serves a node's keys to principals with certificates.
    pub(crate) fn new(handles: Arc<Handles>, callers: Arc<CallerLookup>, api: Arc<Front>) -> Self {
        Self { handles, callers, api }
    }

    fn authenticate<T>(&self, request: &Request<T>) -> Result<Arc<Identity>, Status> {
        if self.handles.is_witness() {
            return Err(Status::failed_precondition("this Region is a witness: it votes and holds no keys"));
        }
        // The AWS API opens afterwards; this port also serves operators and the other Regions.
        if !self.handles.caught_up.is_done() {
            return Err(Status::unavailable("this Region catches up with the control log after its start"));
        }
        // `meridian dev` holds back early calls of the AWS API, but gRPC calls reach the node directly.
        if self.handles.settling.lacks_seed() {
            return Err(Status::unavailable("this Region waits for the seed of its development cluster"));
        }
        self.callers.principal(request)
    }

    /// Authenticates a call of Promote. Operators need no permission on the key, and may use an alias of any Region.
    async fn promoter(&self, request: &Request<pb::PromoteRequest>) -> Result<Promotion, Status> {
        let key_id = request.get_ref().key_id.clone();
        match identity_of(request)? {
            PeerIdentity::Operator(..) => {
                let (found, alias_region) = aliases::find_key(&self.handles, &self.api.forwarder, &key_id).await?;
                Ok(Promotion {
                    identity: found.operator(),
                    is_operator: true,
                    key_id: found.key_id.to_string(),
                    alias_region,
                })
            }
            PeerIdentity::Principal(_) | PeerIdentity::Region(_) => Ok(Promotion {
                identity: self.callers.principal(request)?,
                is_operator: false,
                key_id,
                alias_region: None,
            }),
        }
    }

    /// Returns the aliases that a key has in this Region.
    fn aliases_of(&self, key: &str) -> Vec<String> {
        let Ok(KeyRef::Arn(KeyArn { key_id, .. }) | KeyRef::Id(key_id)) = KeyRef::parse(key) else { return Vec::new() };
        self.handles
            .service
            .published()
            .read(|regional, _| regional.aliases_of(&key_id).map(ToString::to_string).collect())
    }

    /// Runs one operation of a principal when it has a slot, and records it.
    async fn recorded<Q, A, W>(
        &self,
        operation: KmsOperation,
        shown: Elements<'static>,
        request: Request<Q>,
        work: impl FnOnce(Caller, Q) -> W,
    ) -> Result<Response<A>, Status>
    where
        W: Future<Output = Result<A, Status>>,
    {
        let mut recording = Call::kms(operation, shown).begin(&self.handles, &request)?;
        let admitted = match self.authenticate(&request) {
            Ok(identity) => self.admit(recording.authenticated(identity), operation).await,
            Err(status) => Err(status),
        };
        let outcome = match admitted {
            Ok(caller) => recording.traced(work(caller, request.into_inner())).await,
            Err(status) => Err(status),
        };
        recording.finish(outcome).await
    }

    /// Waits for the caller's slot and checks its account's rate quota. The data plane has only symmetric operations.
    async fn admit(&self, caller: Caller, operation: KmsOperation) -> Result<Caller, Status> {
        let service = &self.handles.service;
        let lane = if operation.is_read_only() { Lane::Immediate } else { Lane::Slow };

        service.take_slot(&caller, lane).await.map_err(|error| status::from_kms(&error))?;
        service.check_rate(&caller, RateClass::of(operation)).map_err(|error| status::from_kms(&error))?;
        Ok(caller)
    }

    async fn encrypt_as(&self, caller: Caller, request: pb::EncryptRequest) -> Result<pb::EncryptResponse, Status> {
        let plaintext = Zeroizing::new(request.plaintext);
        check_length("plaintext", plaintext.len(), limits::PLAINTEXT_BYTES_MAX)?;
        let request = encrypt::EncryptRequest {
            key_id: request.key_id,
            plaintext: encrypt::Secret(plaintext),
            encryption_context: context(request.encryption_context),
            grant_tokens: Vec::new(),
            encryption_algorithm: None,
            dry_run: false,
        };
        let answer = self.handles.service.encrypt(Authenticated { caller, request }).await;
        let answer = answer.map_err(|e| status::from_kms(&e))?;
        Ok(pb::EncryptResponse {
            key_id: answer.key_id.to_string(),
            ciphertext_blob: answer.ciphertext_blob,
            key_material_version: answer.key_material_version.unwrap_or_default(),
        })
    }

    async fn decrypt_as(&self, caller: Caller, request: pb::DecryptRequest) -> Result<pb::DecryptResponse, Status> {
        check_length("ciphertext_blob", request.ciphertext_blob.len(), limits::CIPHERTEXT_BYTES_MAX)?;
        let request = decrypt::DecryptRequest {
            ciphertext_blob: Some(request.ciphertext_blob),
            encryption_context: context(request.encryption_context),
            key_id: optional(request.key_id),
            ..Default::default()
        };
        let answer = self.handles.service.decrypt(Authenticated { caller, request }).await;
        let answer = answer.map_err(|e| status::from_kms(&e))?;
        Ok(pb::DecryptResponse {
            key_id: answer.key_id.to_string(),
            plaintext: plaintext(&answer.plaintext)?,
            key_material_id: optional_id(answer.key_material_id),
        })
    }

    async fn re_encrypt_as(
        &self,
        caller: Caller,
        request: pb::ReEncryptRequest,
    ) -> Result<pb::ReEncryptResponse, Status> {
        check_length("ciphertext_blob", request.ciphertext_blob.len(), limits::CIPHERTEXT_BYTES_MAX)?;
        let request = re_encrypt::ReEncryptRequest {
            ciphertext_blob: Some(request.ciphertext_blob),
            source_encryption_context: context(request.source_encryption_context),
            source_key_id: optional(request.source_key_id),
            destination_key_id: request.destination_key_id,
            destination_encryption_context: context(request.destination_encryption_context),
            ..Default::default()
        };
        let answer = self.handles.service.re_encrypt(Authenticated { caller, request }).await;
        let answer = answer.map_err(|e| status::from_kms(&e))?;
        Ok(pb::ReEncryptResponse {
            ciphertext_blob: answer.ciphertext_blob,
            source_key_id: answer.source_key_id.to_string(),
            key_id: answer.key_id.to_string(),
            source_key_material_id: optional_id(answer.source_key_material_id),
            destination_key_material_id: optional_id(answer.destination_key_material_id),
        })
    }

    async fn generate_data_key_as(
        &self,
        caller: Caller,
        request: pb::GenerateDataKeyRequest,
    ) -> Result<pb::GenerateDataKeyResponse, Status> {
        check_random_length(request.number_of_bytes)?;
        let request = generate_data_key::GenerateDataKeyRequest {
            key_id: request.key_id,
            encryption_context: context(request.encryption_context),
            number_of_bytes: Some(request.number_of_bytes),
            ..Default::default()
        };
        let answer = self.handles.service.generate_data_key(Authenticated { caller, request }).await;
        let answer = answer.map_err(|e| status::from_kms(&e))?;
        Ok(pb::GenerateDataKeyResponse {
            key_id: answer.key_id.to_string(),
            plaintext: plaintext(&answer.plaintext)?,
            ciphertext_blob: answer.ciphertext_blob,
            key_material_id: optional_id(answer.key_material_id),
        })
    }

    async fn generate_random_as(
        &self,
        caller: Caller,
        request: pb::GenerateRandomRequest,
    ) -> Result<pb::GenerateRandomResponse, Status> {
        check_random_length(request.number_of_bytes)?;
        let request = generate_random::GenerateRandomRequest {
            number_of_bytes: Some(request.number_of_bytes),
            ..Default::default()
        };
        let answer = self.handles.service.generate_random(Authenticated { caller, request }).await;
        let answer = answer.map_err(|e| status::from_kms(&e))?;
        Ok(pb::GenerateRandomResponse { plaintext: plaintext(&answer.plaintext)? })
    }

    async fn rotate_key_on_demand_as(
        &self,
        caller: Caller,
        request: pb::RotateKeyOnDemandRequest,
    ) -> Result<pb::RotateKeyOnDemandResponse, Status> {
        let request = rotate_key_on_demand::RotateKeyOnDemandRequest { key_id: request.key_id };
        let answer = self.handles.service.rotate_key_on_demand(Authenticated { caller, request }).await;
        let answer = answer.map_err(|e| status::from_kms(&e))?;
        Ok(pb::RotateKeyOnDemandResponse { key_id: answer.key_id.to_string() })
    }

    async fn promote_as(
        &self,
        promoter: Promoter<'_>,
        requester: &CallRecord,
        key_id: String,
        request: pb::PromoteRequest,
    ) -> Result<pb::PromoteResponse, Status> {
        let is_plan = asks_for_plan(&request);
        let pb::PromoteRequest { to_region, plan_hash, .. } = request;
        let service = &self.handles.service;
        if is_plan {
            let plan = service.plan_promotion(promoter, &key_id, &to_region).await;
            let plan = plan.map_err(|e| status::from_promotion(&e))?;
            return Ok(pb::PromoteResponse { plan: Some(plan_message(&plan)), result: None });
        }
        let is_agreed = |plan: &PromotePlan| plan_hash.is_empty() || plan.fingerprint() == plan_hash;
        let promoted = service.promote(promoter, &key_id, &to_region, is_agreed).await;
        let promoted = promoted.map_err(|e| status::from_promotion(&e))?;
        let (Promoter::Principal(caller) | Promoter::Operator(caller)) = promoter;
        record_promotion(&self.handles, requester, &promoted, caller.details().collected().control_log_index).await?;
        Ok(promoted_message(&promoted))
    }
}

impl Kms for DataPlane {
    async fn encrypt(&self, request: Request<pb::EncryptRequest>) -> Result<Response<pb::EncryptResponse>, Status> {
        let shown = shown(
            &[(Member::KEY_ID, &request.get_ref().key_id)],
            &[(Member::ENCRYPTION_CONTEXT, &request.get_ref().encryption_context)],
        );
        self.recorded(KmsOperation::Encrypt, shown, request, |caller, request| self.encrypt_as(caller, request)).await
    }

    async fn decrypt(&self, request: Request<pb::DecryptRequest>) -> Result<Response<pb::DecryptResponse>, Status> {
        let shown = shown(
            &[(Member::KEY_ID, &request.get_ref().key_id)],
            &[(Member::ENCRYPTION_CONTEXT, &request.get_ref().encryption_context)],
        );
        self.recorded(KmsOperation::Decrypt, shown, request, |caller, request| self.decrypt_as(caller, request)).await
    }

    async fn re_encrypt(
        &self,
        request: Request<pb::ReEncryptRequest>,
    ) -> Result<Response<pb::ReEncryptResponse>, Status> {
        let shown = shown(
            &[
                (Member::SOURCE_KEY_ID, &request.get_ref().source_key_id),
                (Member::DESTINATION_KEY_ID, &request.get_ref().destination_key_id),
            ],
            &[
                (Member::SOURCE_ENCRYPTION_CONTEXT, &request.get_ref().source_encryption_context),
                (Member::DESTINATION_ENCRYPTION_CONTEXT, &request.get_ref().destination_encryption_context),
            ],
        );
        self.recorded(KmsOperation::ReEncrypt, shown, request, |caller, request| self.re_encrypt_as(caller, request))
            .await
    }

    async fn generate_data_key(
        &self,
        request: Request<pb::GenerateDataKeyRequest>,
    ) -> Result<Response<pb::GenerateDataKeyResponse>, Status> {
        let shown = shown(
            &[(Member::KEY_ID, &request.get_ref().key_id)],
            &[(Member::ENCRYPTION_CONTEXT, &request.get_ref().encryption_context)],
        )
        .number(Member::NUMBER_OF_BYTES, request.get_ref().number_of_bytes.into());
        self.recorded(KmsOperation::GenerateDataKey, shown, request, |caller, request| {
            self.generate_data_key_as(caller, request)
        })
        .await
    }

    async fn generate_random(
        &self,
        request: Request<pb::GenerateRandomRequest>,
    ) -> Result<Response<pb::GenerateRandomResponse>, Status> {
        let shown = Elements::new().number(Member::NUMBER_OF_BYTES, request.get_ref().number_of_bytes.into());
        self.recorded(KmsOperation::GenerateRandom, shown, request, |caller, request| {
            self.generate_random_as(caller, request)
        })
        .await
    }

    async fn rotate_key_on_demand(
        &self,
        request: Request<pb::RotateKeyOnDemandRequest>,
    ) -> Result<Response<pb::RotateKeyOnDemandResponse>, Status> {
        let shown = shown(&[(Member::KEY_ID, &request.get_ref().key_id)], &[]);
        self.recorded(KmsOperation::RotateKeyOnDemand, shown, request, |caller, request| {
            self.rotate_key_on_demand_as(caller, request)
        })
        .await
    }

    async fn promote(&self, request: Request<pb::PromoteRequest>) -> Result<Response<pb::PromoteResponse>, Status> {
        let asked = request.get_ref();
        let shown = shown(&[(Member::KEY_ID, &asked.key_id), (Member::TO_REGION, &asked.to_region)], &[]);
        let call =
            if asks_for_plan(asked) { Call::read("PlanPromotion", shown) } else { Call::change("Promote", shown) };
        let mut recording = call.begin(&self.handles, &request)?;
        let outcome = match self.promoter(&request).await {
            Ok(Promotion { identity, is_operator, key_id, alias_region }) => {
                let caller = recording.authenticated(identity);
                let requester = recording.requester();
                let promoter = if is_operator { Promoter::Operator(&caller) } else { Promoter::Principal(&caller) };
                let promoting = async {
                    if !is_operator {
                        let slot = self.handles.service.take_slot(&caller, Lane::Slow).await;
                        slot.map_err(|error| status::from_kms(&error))?;
                    }
                    self.promote_as(promoter, &requester, key_id, request.into_inner()).await
                };
                let mut answer = recording.traced(promoting).await;
                if let Ok(pb::PromoteResponse { plan: Some(plan), .. }) = &mut answer {
                    plan.cluster_id = self.handles.member.cluster_id.to_string();
                    plan.alias_region = alias_region.map(|region| region.to_string()).unwrap_or_default();
                    if is_operator {
                        plan.aliases = self.aliases_of(&plan.key_id);
                    }
                }
                answer
            }
            Err(status) => Err(status),
        };
        recording.finish(outcome).await
    }
}

/// Returns whether a request changes nothing and only asks for the plan.
fn asks_for_plan(request: &pb::PromoteRequest) -> bool {
    request.plan_hash.is_empty() && !request.unreviewed
}

fn plan_message(plan: &PromotePlan) -> pb::PromotePlan {
    pb::PromotePlan {
        key_id: plan.key.to_string(),
        from_region: plan.from.to_string(),
        to_region: plan.to.to_string(),
        epoch: plan.epoch,
        committed_index: plan.committed_index,
        target_applied_index: plan.target_applied_index,
        unreachable_regions: plan.unreachable.iter().map(ToString::to_string).collect(),
        is_not_enabled: plan.is_not_enabled,
        would_be_lost: plan.would_be_lost.clone(),
        staged_material_id: plan.staged.map(|id| id.to_string()).unwrap_or_default(),
        obstacles: plan.obstacles.clone(),
        plan_hash: plan.fingerprint(),
        stays_behind: format!("The key's aliases, grants and policy in {} stay there.", plan.from),
        ..Default::default()
    }
}

fn promoted_message(promoted: &Promoted) -> pb::PromoteResponse {
    pb::PromoteResponse {
        plan: Some(plan_message(&promoted.plan)),
        result: Some(pb::PromoteResult {
            epoch: promoted.epoch,
            committed_index: promoted.plan.committed_index,
            duration_ms: u64::try_from(promoted.duration.as_millis()).unwrap_or(u64::MAX),
        }),
    }
}

/// Parameters for the audit record; empty texts are absent members.
fn shown(texts: &[(Member, &String)], contexts: &[(Member, &BTreeMap<String, String>)]) -> Elements<'static> {
    let mut shown = Elements::new();
    for (member, text) in texts.iter().filter(|(_, text)| !text.is_empty()) {
        shown = shown.text(*member, (*text).clone());
    }
    for (member, pairs) in contexts.iter().filter(|(_, pairs)| !pairs.is_empty()) {
        shown = shown.pairs(*member, (*pairs).clone());
    }
    shown
}

fn context(pairs: BTreeMap<String, String>) -> EncryptionContext {
    pairs.into_iter().collect()
}

/// Returns the plaintext of a response. It always exists, because these requests have no recipient for which it would
/// be encrypted.
fn plaintext(delivered: &Delivered) -> Result<Vec<u8>, Status> {
    let secret = delivered.plaintext().ok_or_else(|| status::from_kms(&KmsError::Internal))?;
    Ok(secret.0.to_vec())
}

fn optional_id(id: Option<KeyMaterialId>) -> String {
    id.map(|id| id.to_string()).unwrap_or_default()
}

fn optional(text: String) -> Option<String> {
    if text.is_empty() { None } else { Some(text) }
}

fn check_length(field: &str, length: usize, most: usize) -> Result<(), Status> {
    if (1..=most).contains(&length) {
        return Ok(());
    }
    Err(status::from_kms(&KmsError::service(format!("{field} must have 1 to {most} bytes, and has {length}"))))
}

fn check_random_length(length: u32) -> Result<(), Status> {
    check_length("number_of_bytes", usize::try_from(length).unwrap_or(usize::MAX), limits::RANDOM_BYTES_MAX)
}
