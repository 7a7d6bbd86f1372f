//! The permitted members of a record's parameters and elements.
//!
//! The list is closed. It has no member for a plaintext, a ciphertext, a message, a signature, a MAC, key material, an
//! import token, a grant token or a password, so that no code can record one.

/// A member of `requestParameters`, `responseElements` or `additionalEventData`, in CloudTrail's lowerCamelCase.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Member(&'static str);

impl Member {
    /// Returns the name as written.
    #[must_use]
    pub const fn name(self) -> &'static str {
        self.0
    }

    /// Returns whether the value is a policy document, which may be long.
    pub(crate) fn is_policy(self) -> bool {
        let policies = [Self::POLICY, Self::REPLICA_POLICY, Self::POLICY_DOCUMENT, Self::PERMISSIONS_BOUNDARY];
        policies.contains(&self) || [Self::ASSUME_ROLE_POLICY_DOCUMENT, Self::FORMER_POLICY].contains(&self)
    }
}

/// Members of calls of an external key store.
impl Member {
    /// What AWS says about the request that has caused the call.
    pub const REQUEST_METADATA: Self = Self("requestMetadata");
}

/// Members of requests to KMS.
#[expect(missing_docs, reason = "the names are the API model's own")]
impl Member {
    pub const ALIAS_NAME: Self = Self("aliasName");
    pub const BYPASS_POLICY_LOCKOUT_SAFETY_CHECK: Self = Self("bypassPolicyLockoutSafetyCheck");
    pub const CONSTRAINTS: Self = Self("constraints");
    pub const CUSTOM_KEY_STORE_ID: Self = Self("customKeyStoreId");
    pub const CUSTOM_KEY_STORE_NAME: Self = Self("customKeyStoreName");
    pub const CUSTOM_KEY_STORE_TYPE: Self = Self("customKeyStoreType");
    pub const CUSTOMER_MASTER_KEY_SPEC: Self = Self("customerMasterKeySpec");
    pub const DESCRIPTION: Self = Self("description");
    pub const DESTINATION_ENCRYPTION_ALGORITHM: Self = Self("destinationEncryptionAlgorithm");
    pub const DESTINATION_ENCRYPTION_CONTEXT: Self = Self("destinationEncryptionContext");
    pub const DESTINATION_KEY_ID: Self = Self("destinationKeyId");
    pub const DRY_RUN: Self = Self("dryRun");
    pub const DRY_RUN_MODIFIERS: Self = Self("dryRunModifiers");
    pub const ENCAPSULATION_ALGORITHM: Self = Self("encapsulationAlgorithm");
    pub const ENCRYPTION_ALGORITHM: Self = Self("encryptionAlgorithm");
    pub const ENCRYPTION_CONTEXT: Self = Self("encryptionContext");
    pub const ENCRYPTION_CONTEXT_EQUALS: Self = Self("encryptionContextEquals");
    pub const ENCRYPTION_CONTEXT_SUBSET: Self = Self("encryptionContextSubset");
    pub const EXPIRATION_MODEL: Self = Self("expirationModel");
    pub const GRANT_ID: Self = Self("grantId");
    pub const GRANTEE_PRINCIPAL: Self = Self("granteePrincipal");
    pub const GRANTEE_SERVICE_PRINCIPAL: Self = Self("granteeServicePrincipal");
    pub const IMPORT_TYPE: Self = Self("importType");
    pub const INCLUDE_KEY_MATERIAL: Self = Self("includeKeyMaterial");
    pub const KEY_AGREEMENT_ALGORITHM: Self = Self("keyAgreementAlgorithm");
    pub const KEY_ID: Self = Self("keyId");
    pub const KEY_MATERIAL_DESCRIPTION: Self = Self("keyMaterialDescription");
    pub const KEY_MATERIAL_ID: Self = Self("keyMaterialId");
    pub const KEY_PAIR_SPEC: Self = Self("keyPairSpec");
    pub const KEY_SPEC: Self = Self("keySpec");
    pub const KEY_USAGE: Self = Self("keyUsage");
    pub const LIMIT: Self = Self("limit");
    pub const MAC_ALGORITHM: Self = Self("macAlgorithm");
    pub const MESSAGE_TYPE: Self = Self("messageType");
    pub const MULTI_REGION: Self = Self("multiRegion");
    pub const NAME: Self = Self("name");
    pub const NUMBER_OF_BYTES: Self = Self("numberOfBytes");
    pub const OPERATIONS: Self = Self("operations");
    pub const ORIGIN: Self = Self("origin");
    pub const PENDING_WINDOW_IN_DAYS: Self = Self("pendingWindowInDays");
    pub const POLICY: Self = Self("policy");
    pub const POLICY_NAME: Self = Self("policyName");
    pub const PRIMARY_REGION: Self = Self("primaryRegion");
    pub const REPLICA_REGION: Self = Self("replicaRegion");
    pub const RESOURCE_ARN_LIST: Self = Self("resourceARNList");
    pub const RESOURCE_OWNERS: Self = Self("resourceOwners");
    pub const RESOURCE_TYPE_FILTERS: Self = Self("resourceTypeFilters");
    pub const RETIRING_PRINCIPAL: Self = Self("retiringPrincipal");
    pub const RETIRING_SERVICE_PRINCIPAL: Self = Self("retiringServicePrincipal");
    pub const ROTATION_PERIOD_IN_DAYS: Self = Self("rotationPeriodInDays");
    pub const SIGNING_ALGORITHM: Self = Self("signingAlgorithm");
    pub const SOURCE_ARN: Self = Self("sourceArn");
    pub const SOURCE_ENCRYPTION_ALGORITHM: Self = Self("sourceEncryptionAlgorithm");
    pub const SOURCE_ENCRYPTION_CONTEXT: Self = Self("sourceEncryptionContext");
    pub const SOURCE_KEY_ID: Self = Self("sourceKeyId");
    pub const TAG_KEY: Self = Self("tagKey");
    pub const TAG_KEYS: Self = Self("tagKeys");
    pub const TAG_VALUE: Self = Self("tagValue");
    pub const TAGS: Self = Self("tags");
    pub const TARGET_KEY_ID: Self = Self("targetKeyId");
    pub const VALID_TO: Self = Self("validTo");
    pub const WRAPPING_ALGORITHM: Self = Self("wrappingAlgorithm");
    pub const WRAPPING_KEY_SPEC: Self = Self("wrappingKeySpec");
    pub const XKS_KEY_ID: Self = Self("xksKeyId");
}

/// Members of responses of KMS, including those of `KeyMetadata`.
#[expect(missing_docs, reason = "the names are the API model's own")]
impl Member {
    pub const ARN: Self = Self("arn");
    /// `AWSAccountId`, with CloudTrail's odd lower case.
    pub const AWS_ACCOUNT_ID: Self = Self("aWSAccountId");
    pub const CLOUD_HSM_CLUSTER_ID: Self = Self("cloudHsmClusterId");
    pub const CREATION_DATE: Self = Self("creationDate");
    pub const CURRENT_KEY_MATERIAL_ID: Self = Self("currentKeyMaterialId");
    pub const DELETION_DATE: Self = Self("deletionDate");
    pub const DESTINATION_KEY_MATERIAL_ID: Self = Self("destinationKeyMaterialId");
    pub const ENABLED: Self = Self("enabled");
    pub const ENCAPSULATION_ALGORITHMS: Self = Self("encapsulationAlgorithms");
    pub const ENCRYPTION_ALGORITHMS: Self = Self("encryptionAlgorithms");
    pub const KEY_AGREEMENT_ALGORITHMS: Self = Self("keyAgreementAlgorithms");
    pub const KEY_MANAGER: Self = Self("keyManager");
    pub const KEY_METADATA: Self = Self("keyMetadata");
    pub const KEY_STATE: Self = Self("keyState");
    pub const MAC_ALGORITHMS: Self = Self("macAlgorithms");
    pub const MULTI_REGION_CONFIGURATION: Self = Self("multiRegionConfiguration");
    pub const MULTI_REGION_KEY_TYPE: Self = Self("multiRegionKeyType");
    pub const PENDING_DELETION_WINDOW_IN_DAYS: Self = Self("pendingDeletionWindowInDays");
    pub const PRIMARY_KEY: Self = Self("primaryKey");
    pub const REGION: Self = Self("region");
    pub const REPLICA_KEY_METADATA: Self = Self("replicaKeyMetadata");
    pub const REPLICA_KEYS: Self = Self("replicaKeys");
    pub const REPLICA_POLICY: Self = Self("replicaPolicy");
    pub const REPLICA_TAGS: Self = Self("replicaTags");
    pub const SIGNING_ALGORITHMS: Self = Self("signingAlgorithms");
    pub const SOURCE_KEY_MATERIAL_ID: Self = Self("sourceKeyMaterialId");
}

impl Member {
    /// In `additionalEventData`: the Region that the caller, such as `meridian agent`, says it has failed over from.
    pub const FAILOVER_FROM: Self = Self("failoverFrom");
    /// The Region whose loss a background check of the agent rehearses.
    pub const FAILOVER_CHECK: Self = Self("failoverCheck");
    /// Whether the caller says that the agent has relayed the call to its local Region.
    pub const VIA_AGENT: Self = Self("viaAgent");
    /// Whether the caller says that the agent could not sign the call for another Region.
    pub const AGENT_CANNOT_SIGN: Self = Self("agentCannotSign");
}

/// Members of `additionalEventData` of attested requests (AWS KMS Developer Guide, "Monitoring attested requests").
#[expect(missing_docs, reason = "the names are CloudTrail's own")]
impl Member {
    pub const RECIPIENT: Self = Self("recipient");
    pub const ATTESTATION_DOCUMENT_MODULE_ID: Self = Self("attestationDocumentModuleId");
    /// The registers of an enclave that are recorded, by number. Register 0 is the digest of the image.
    pub const ENCLAVE_REGISTERS: [(u8, Self); 6] = [
        (0, Self("attestationDocumentEnclaveImageDigest")),
        (1, Self("attestationDocumentEnclavePCR1")),
        (2, Self("attestationDocumentEnclavePCR2")),
        (3, Self("attestationDocumentEnclavePCR3")),
        (4, Self("attestationDocumentEnclavePCR4")),
        (8, Self("attestationDocumentEnclavePCR8")),
    ];
    /// The registers of an instance with NitroTPM that are recorded, by number.
    pub const NITRO_TPM_REGISTERS: [(u8, Self); 6] = [
        (4, Self("attestationDocumentNitroTPMPCR4")),
        (7, Self("attestationDocumentNitroTPMPCR7")),
        (8, Self("attestationDocumentNitroTPMPCR8")),
        (9, Self("attestationDocumentNitroTPMPCR9")),
        (16, Self("attestationDocumentNitroTPMPCR16")),
        (23, Self("attestationDocumentNitroTPMPCR23")),
    ];
}

/// Members of requests to CloudTrail.
#[expect(missing_docs, reason = "the names are the API model's own")]
impl Member {
    pub const ATTRIBUTE_KEY: Self = Self("attributeKey");
    pub const ATTRIBUTE_VALUE: Self = Self("attributeValue");
    pub const END_TIME: Self = Self("endTime");
    pub const EVENT_CATEGORY: Self = Self("eventCategory");
    pub const LOOKUP_ATTRIBUTES: Self = Self("lookupAttributes");
    pub const MAX_RESULTS: Self = Self("maxResults");
    pub const START_TIME: Self = Self("startTime");
}

/// Members of requests to CloudWatch.
#[expect(missing_docs, reason = "the names are the API model's own")]
impl Member {
    pub const METRIC_NAME: Self = Self("metricName");
    pub const NAMESPACE: Self = Self("namespace");
}

/// Members of requests to IAM that STS and Meridian's own operations do not have.
#[expect(missing_docs, reason = "the names are the API model's own")]
impl Member {
    pub const NEW_PATH: Self = Self("newPath");
    pub const NEW_USER_NAME: Self = Self("newUserName");
    pub const SET_AS_DEFAULT: Self = Self("setAsDefault");
    pub const VERSION_ID: Self = Self("versionId");
}

/// Members of STS, and of Meridian's own operations: identities, promotion, membership, recovery.
#[expect(missing_docs, reason = "the names are those of the STS and IAM models, or describe the value")]
impl Member {
    pub const ACCESS_KEY_ID: Self = Self("accessKeyId");
    pub const ACCOUNT_ID: Self = Self("accountId");
    pub const ADDRESS: Self = Self("address");
    pub const ASSUME_ROLE_POLICY_DOCUMENT: Self = Self("assumeRolePolicyDocument");
    pub const ASSUMED_ROLE_ID: Self = Self("assumedRoleId");
    pub const ASSUMED_ROLE_USER: Self = Self("assumedRoleUser");
    pub const AUDIENCE: Self = Self("audience");
    pub const BEFORE_DAY: Self = Self("beforeDay");
    pub const CERTIFICATE: Self = Self("certificate");
    pub const CREDENTIALS: Self = Self("credentials");
    pub const DESTROYED_KEY_IDS: Self = Self("destroyedKeyIds");
    pub const DIRECTORY: Self = Self("directory");
    pub const DRILL: Self = Self("drill");
    pub const DURATION_SECONDS: Self = Self("durationSeconds");
    pub const END_SESSIONS: Self = Self("endSessions");
    pub const EPOCH: Self = Self("epoch");
    pub const EXPIRATION: Self = Self("expiration");
    pub const EXTERNAL_ID: Self = Self("externalId");
    pub const FIRST_SEQUENCE: Self = Self("firstSequence");
    pub const FORMAT_LEVEL: Self = Self("formatLevel");
    pub const FROM_REGION: Self = Self("fromRegion");
    pub const ACCEPTED_LOSSES: Self = Self("acceptedLosses");
    pub const RESTORED_ITEMS: Self = Self("restoredItems");
    pub const KEY_IDS: Self = Self("keyIds");
    pub const KEYS: Self = Self("keys");
    pub const LAST_SEQUENCE: Self = Self("lastSequence");
    pub const LOSE_KEYS: Self = Self("loseKeys");
    pub const INSTANCE_PROFILE_NAME: Self = Self("instanceProfileName");
    pub const MAX_SESSION_DURATION: Self = Self("maxSessionDuration");
    pub const NEW_REPLICAS: Self = Self("newReplicas");
    pub const NODE_ID: Self = Self("nodeId");
    pub const PACKED_POLICY_SIZE: Self = Self("packedPolicySize");
    pub const PATH: Self = Self("path");
    pub const PERMISSIONS_BOUNDARY: Self = Self("permissionsBoundary");
    pub const PLAN: Self = Self("plan");
    pub const POLICY_ARN: Self = Self("policyArn");
    pub const POLICY_ARNS: Self = Self("policyArns");
    pub const POLICY_DOCUMENT: Self = Self("policyDocument");
    pub const PREFERS_BACKUP: Self = Self("prefersBackup");
    pub const PROVIDER: Self = Self("provider");
    pub const REPORT_SHA256: Self = Self("reportSha256");
    pub const ROLE_ARN: Self = Self("roleArn");
    pub const ROLE_NAME: Self = Self("roleName");
    pub const ROLE_SESSION_NAME: Self = Self("roleSessionName");
    pub const SAME_REPLICA_KEY_IDS: Self = Self("sameReplicaKeyIds");
    pub const SOURCE_IDENTITY: Self = Self("sourceIdentity");
    pub const STATUS: Self = Self("status");
    pub const TO_REGION: Self = Self("toRegion");
    pub const TRANSITIVE_TAG_KEYS: Self = Self("transitiveTagKeys");
    pub const USER_NAME: Self = Self("userName");
    pub const WITHOUT_REGIONS: Self = Self("withoutRegions");
    pub const FORMER_POLICY: Self = Self("formerPolicy");
    pub const DATES: Self = Self("dates");
    pub const RIGHTS: Self = Self("rights");
    pub const WITNESS: Self = Self("witness");
}
