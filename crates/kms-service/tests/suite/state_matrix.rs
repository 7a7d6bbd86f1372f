//! The key state matrix. Each operation is called for a key in each reachable state, and is refused exactly where the
//! matrix has a fault, with that fault.
//!
//! `Updating` and `Unavailable` are not reachable: the primary Region moves in one step, and there are no custom key
//! stores.

use super::support::management::TARGET;
use super::support::uses::{USES, kind_for, of_kind};
use super::support::{Cluster, admin};
use kms_core::regional::{CreateReplica, RegionalBody};
use kms_core::state_matrix;
use kms_service::operations::create_key::CreateKeyRequest;
use kms_service::operations::disable_key::DisableKeyRequest;
use kms_service::operations::import_key_material::ImportKeyMaterialRequest;
use kms_service::operations::schedule_key_deletion::ScheduleKeyDeletionRequest;
use kms_service::{KmsError, RegionalLog};
use kms_types::{KeyId, KeySpec, KeyState, KmsOperation, Origin};

const HERE: &str = "us-east-1";
/// The primary Region of keys whose replica is being created.
const THERE: &str = "eu-west-1";

/// The operations that use no material; ImportKeyMaterial has its own input.
#[rustfmt::skip]
const MANAGEMENT: [KmsOperation; 31] = {
    use KmsOperation::*;
    [
        CancelKeyDeletion, CreateAlias, CreateGrant, DeleteAlias, DeleteImportedKeyMaterial, DescribeKey, DisableKey,
        DisableKeyRotation, EnableKey, EnableKeyRotation, GetKeyLastUsage, GetKeyPolicy, GetKeyRotationStatus,
        GetParametersForImport, ImportKeyMaterial, ListAliases, ListGrants, ListKeyPolicies, ListKeyRotations,
        ListResourceTags, PutKeyPolicy, ReplicateKey, RetireGrant, RevokeGrant, RotateKeyOnDemand, ScheduleKeyDeletion,
        TagResource, UntagResource, UpdateAlias, UpdateKeyDescription, UpdatePrimaryRegion,
    ]
};

/// A key in a state, and the other inputs of an operation.
struct Case {
    cluster: Cluster,
    key_id: String,
    input: Vec<u8>,
    import: Option<ImportKeyMaterialRequest>,
}

/// The operation and the key state of one test case.
#[derive(Clone, Copy, Debug)]
struct Cell {
    operation: KmsOperation,
    state: KeyState,
}

impl Cell {
    /// Returns whether the case needs a multi-Region key.
    fn is_multi_region(self) -> bool {
        matches!(self.operation, KmsOperation::ReplicateKey | KmsOperation::UpdatePrimaryRegion)
            || matches!(self.state, KeyState::PendingReplicaDeletion | KeyState::Creating)
    }

    /// Returns whether the case needs a key for imported material.
    fn is_external(self) -> bool {
        use KmsOperation as O;
        self.state == KeyState::PendingImport
            || matches!(self.operation, O::DeleteImportedKeyMaterial | O::GetParametersForImport | O::ImportKeyMaterial)
    }

    /// Returns whether the case is possible. Some keys cannot have the state, and some operations are refused for
    /// another reason before the state is checked.
    fn exists(self) -> bool {
        let (spec, _) = kind_for(self.operation);
        match (self.operation, self.state) {
            // Keys with imported material have no schedule, whatever their state.
            (KmsOperation::EnableKeyRotation | KmsOperation::DisableKeyRotation, KeyState::PendingImport) => false,
            // A primary is visible only when it is usable.
            (KmsOperation::ReplicateKey | KmsOperation::UpdatePrimaryRegion, KeyState::Creating) => false,
            // A replica that only waits for an import is PendingImport, not Creating.
            (_, KeyState::Creating) => !self.is_external(),
            (_, KeyState::PendingImport) => spec.allows_origin(Origin::External),
            _ => true,
        }
    }

    async fn prepare(self) -> Case {
        let cluster = Cluster::new(&[HERE, THERE, TARGET]);
        if self.state == KeyState::Creating {
            return self.prepare_replica(cluster).await;
        }
        let external = self.is_external();
        let request = CreateKeyRequest {
            multi_region: self.is_multi_region(),
            origin: Some(if external { Origin::External } else { Origin::AwsKms }),
            ..of_kind(kind_for(self.operation))
        };
        let key_id = cluster.create(HERE, request).await.arn.key_id.to_string();
        cluster.settle().await;
        let import = self.import(&cluster, &key_id).await;
        let input = if external {
            self.foreign_input(&cluster, &key_id).await
        } else {
            cluster.input_for(HERE, self.operation, &key_id).await
        };
        self.give_alias(&cluster, &key_id).await;
        if matches!(self.operation, KmsOperation::RetireGrant | KmsOperation::RevokeGrant) && !external {
            cluster.manage(HERE, KmsOperation::CreateGrant, &admin(()).caller, &key_id).await.unwrap();
        }
        // A primary with replicas waits for them instead.
        let waits_alone = self.state == KeyState::PendingDeletion;
        if self.operation == KmsOperation::UpdatePrimaryRegion && !external && !waits_alone {
            cluster.replicate(HERE, &key_id, TARGET).await.unwrap();
            cluster.settle().await;
        }
        self.enter_state(&cluster, &key_id).await;
        Case { cluster, key_id, input, import }
    }

    /// Imports material if the state needs it. Returns the request for importing it again.
    async fn import(self, cluster: &Cluster, key_id: &str) -> Option<ImportKeyMaterialRequest> {
        let again = self.operation == KmsOperation::ImportKeyMaterial;
        let present = self.state != KeyState::PendingImport;
        if !self.is_external() || !(again || present) {
            return None;
        }
        let importer = cluster.importer(HERE, key_id).await;
        if present {
            importer.import(&[7; 32]).await.unwrap();
            cluster.settle().await;
        }
        Some(importer.request(&[7; 32]))
    }

    async fn enter_state(self, cluster: &Cluster, key_id: &str) {
        let (service, key_id) = (cluster.at(HERE), key_id.to_owned());
        match self.state {
            KeyState::Disabled => service.disable_key(admin(DisableKeyRequest { key_id })).await.unwrap(),
            KeyState::PendingDeletion | KeyState::PendingReplicaDeletion => {
                if self.state == KeyState::PendingReplicaDeletion {
                    cluster.replicate(HERE, &key_id, THERE).await.unwrap();
                    cluster.settle().await;
                }
                let request = ScheduleKeyDeletionRequest { key_id, pending_window_in_days: None };
                service.schedule_key_deletion(admin(request)).await.unwrap();
            }
            _ => {}
        }
    }

    /// Creates a replica whose Region has the key resource but not the material yet.
    async fn prepare_replica(self, cluster: Cluster) -> Case {
        let request = CreateKeyRequest { multi_region: true, ..of_kind(kind_for(self.operation)) };
        let primary = cluster.create(THERE, request).await;
        let key_id = primary.arn.key_id.to_string();
        cluster.settle().await;
        let input = cluster.input_for(THERE, self.operation, &key_id).await;
        cluster.replicate(THERE, &key_id, HERE).await.unwrap();
        let body = CreateReplica {
            key_id: primary.arn.key_id,
            account: primary.account,
            spec: primary.key_spec,
            usage: primary.key_usage,
            origin: primary.origin,
            created_at: cluster.now(),
            description: String::new(),
            policy: kms_policy::default_key_policy(primary.arn.partition, &primary.account),
            policy_names: Default::default(),
            tags: Default::default(),
            disabled: false,
            stamps: Default::default(),
        };
        cluster.regional(HERE).submit(RegionalBody::CreateReplica(Box::new(body))).await.unwrap();
        self.give_alias(&cluster, &key_id).await;
        Case { cluster, key_id, input, import: None }
    }

    async fn give_alias(self, cluster: &Cluster, key_id: &str) {
        match self.operation {
            KmsOperation::DeleteAlias => cluster.give_alias(HERE, key_id).await,
            KmsOperation::UpdateAlias => {
                let other = cluster.key(HERE).await;
                cluster.give_alias(HERE, &other).await;
            }
            _ => {}
        }
    }

    /// Returns an input that looks like one of this key.
    async fn foreign_input(self, cluster: &Cluster, key_id: &str) -> Vec<u8> {
        let (spec, usage) = kind_for(self.operation);
        let other = cluster.key_of(HERE, spec, usage).await;
        let mut input = cluster.input_for(HERE, self.operation, &other).await;
        if spec == KeySpec::SymmetricDefault && !input.is_empty() {
            // Its header names the key in bytes 5 to 20, after a byte for the form of the key ID.
            let digits: Vec<u8> = key_id.bytes().filter(u8::is_ascii_hexdigit).collect();
            for (byte, pair) in input[5..21].iter_mut().zip(digits.chunks(2)) {
                *byte = u8::from_str_radix(std::str::from_utf8(pair).unwrap(), 16).unwrap();
            }
        }
        input
    }

    async fn check(self) {
        let Case { cluster, key_id, input, import } = self.prepare().await;
        let entry = cluster.at(HERE).published().key(&KeyId::parse(&key_id).unwrap()).unwrap();
        assert_eq!(entry.state(), self.state, "{self:?}");
        let caller = admin(()).caller;
        let answer = if USES.contains(&self.operation) {
            cluster.perform(HERE, self.operation, &caller, &key_id, &input, false).await
        } else if let (KmsOperation::ImportKeyMaterial, Some(request)) = (self.operation, import) {
            cluster.at(HERE).import_key_material(admin(request)).await.map(drop)
        } else {
            cluster.manage(HERE, self.operation, &caller, &key_id).await
        };
        match state_matrix::check(self.operation, self.state) {
            Err(fault) => {
                let refused = KmsError::InvalidState { key: entry.arn(), fault };
                assert_eq!(answer, Err(refused.clone()), "{self:?}");
                assert_eq!(refused.to_string(), format!("{} {fault}", entry.arn()));
            }
            Ok(()) if self.state == KeyState::Enabled => assert_eq!(answer, Ok(()), "{self:?}"),
            // The operation can fail for another reason, such as the origin or a missing grant.
            Ok(()) => assert!(!matches!(answer, Err(KmsError::InvalidState { .. })), "{self:?}: {answer:?}"),
        }
    }
}

async fn check_state(state: KeyState) {
    for operation in USES.into_iter().chain(MANAGEMENT) {
        let cell = Cell { operation, state };
        if cell.exists() {
            cell.check().await;
        }
    }
}

#[tokio::test]
async fn enabled_keys_follow_the_matrix() {
    check_state(KeyState::Enabled).await;
}

#[tokio::test]
async fn disabled_keys_follow_the_matrix() {
    check_state(KeyState::Disabled).await;
}

#[tokio::test]
async fn keys_pending_deletion_follow_the_matrix() {
    check_state(KeyState::PendingDeletion).await;
}

#[tokio::test]
async fn primaries_that_wait_for_their_replicas_follow_the_matrix() {
    check_state(KeyState::PendingReplicaDeletion).await;
}

#[tokio::test]
async fn keys_pending_import_follow_the_matrix() {
    check_state(KeyState::PendingImport).await;
}

#[tokio::test]
async fn replicas_being_created_follow_the_matrix() {
    check_state(KeyState::Creating).await;
}
