//! Every condition key of `condition-keys.txt`, with a request that has it, or for which it is absent.

use super::roles::{Credentials, ROLE, Stage, assume_role, credentials, element};
use super::walk::ok;
use super::*;
use crate::sigv4::tests::NOW;
use kms_core::control::identity::RoleChange;
use kms_enclave_sim::IdentityProvider;
use kms_service::{TokenIssuer, TokenIssuers};

const TABLE: &str = include_str!("../../../../../tests/vectors/policy/condition-keys.txt");
const PROVIDER: &str = "arn:aws:iam::111122223333:oidc-provider/ci.example.com:8443";
const CLAIMS: &str = r#""amr":["job"],"actor":"ada","email":"ada@example.com","project_id":7,"ref":"main",
    "repository_id":"47","https://aws.amazon.com/source_identity":"ada""#;

/// A Region with a key, a grant, and a role that tokens and sessions may assume.
struct Region {
    stage: Stage,
    provider: IdentityProvider,
    key: Value,
    grant: Value,
    ciphertext: Value,
}

impl Region {
    async fn new() -> Self {
        let (stage, provider) = (Stage::new(), IdentityProvider::elliptic("https://ci.example.com:8443"));
        let issuer = TokenIssuer::new(&provider.url, ["orders".to_owned()], &provider.key_set()).unwrap();
        stage.trust(TokenIssuers::new(vec![issuer]).unwrap());
        let tags = json!({"Tags": [{"TagKey": "team", "TagValue": "blue"}]});
        let key = ok(&stage.api, "CreateKey", tags).await["KeyMetadata"]["Arn"].take();
        ok(&stage.api, "CreateAlias", json!({"AliasName": "alias/app", "TargetKeyId": key})).await;
        let ciphertext =
            ok(&stage.api, "Encrypt", json!({"KeyId": key, "Plaintext": "eA=="})).await["CiphertextBlob"].take();
        let mut region = Self { stage, provider, key, grant: Value::Null, ciphertext };
        region.grant = ok(&region.stage.api, "CreateGrant", region.body("CreateGrant")).await["GrantId"].take();
        region.deny(r#""Null":{"aws:CurrentTime":"true"}"#).await;
        region
    }

    /// Denies everything under a condition, in the role's policy and its trust policy.
    async fn deny(&mut self, condition: &str) {
        let document = |allowed: &str, scope: &str| {
            format!(
                r#"{{"Version":"2012-10-17","Statement":[{{"Effect":"Allow","Action":"*",{allowed}}},
                    {{"Effect":"Deny","Action":"*",{scope},"Condition":{{{condition}}}}}]}}"#
            )
        };
        let trusted = format!(r#""Principal":{{"Federated":"{PROVIDER}","AWS":"111122223333"}}"#);
        self.stage.change(RoleChange::Trust(document(&trusted, r#""Principal":"*""#)));
        self.stage.policy(&document(r#""Resource":"*""#, r#""Resource":"*""#));
        // A user of the principals file has no policy of its own.
        if condition.contains("aws:user") {
            let policy = document(r#""Principal":"*","Resource":"*""#, r#""Principal":"*","Resource":"*""#);
            let policy = policy.replace(r#""Deny","Action":"*""#, r#""Deny","Action":"kms:Encrypt""#);
            ok(&self.stage.api, "PutKeyPolicy", json!({"KeyId": self.key, "Policy": policy})).await;
        }
    }

    fn body(&self, operation: &str) -> Value {
        let context = json!({"EncryptionContextSubset": {"app": "shop"}});
        let mut body = match operation {
            "Encrypt" | "EncryptAsUser" => {
                return json!({"KeyId": "alias/app", "Plaintext": "eA==", "EncryptionContext": {"app": "shop"}});
            }
            "CreateKey" => return json!({"MultiRegion": true, "BypassPolicyLockoutSafetyCheck": true, "Policy": "{}"}),
            "ReEncrypt" => return json!({"CiphertextBlob": self.ciphertext, "DestinationKeyId": self.key}),
            "CreateGrant" => {
                json!({"GranteePrincipal": ROLE, "RetiringPrincipal": ROLE, "Operations": ["Encrypt"], "Constraints": context})
            }
            "CreateGrantForService" => json!({
                "GranteeServicePrincipal": "s3.amazonaws.com", "RetiringServicePrincipal": "s3.amazonaws.com",
                "Operations": ["Encrypt"], "Constraints": {"SourceArn": "arn:aws:s3:us-east-1:111122223333:bucket"},
            }),
            "DeriveSharedSecret" => json!({"KeyAgreementAlgorithm": "ECDH", "PublicKey": "eA=="}),
            "Encapsulate" => json!({"EncapsulationAlgorithm": "ML_KEM"}),
            "GenerateDataKeyPair" => json!({"KeyPairSpec": "ECC_NIST_P256"}),
            "GenerateMac" => json!({"MacAlgorithm": "HMAC_SHA_256", "Message": "eA=="}),
            "GetParametersForImport" => {
                json!({"WrappingAlgorithm": "RSAES_OAEP_SHA_256", "WrappingKeySpec": "RSA_2048"})
            }
            "ImportKeyMaterial" => json!({
                "ImportToken": "eA==", "EncryptedKeyMaterial": "eA==", "ExpirationModel": "KEY_MATERIAL_EXPIRES",
                "ValidTo": NOW / 1_000 + 60,
            }),
            "ReplicateKey" => json!({"ReplicaRegion": "eu-west-1"}),
            "RetireGrant" => json!({"GrantId": self.grant, "DryRun": true}),
            "Sign" => json!({"SigningAlgorithm": "ECDSA_SHA_256", "Message": "eA=="}),
            "TagResource" => json!({"Tags": [{"TagKey": "team", "TagValue": "blue"}]}),
            "UntagResource" => json!({"TagKeys": ["other"]}),
            "UpdatePrimaryRegion" => json!({"PrimaryRegion": "eu-west-1"}),
            _ => json!({}),
        };
        body["KeyId"] = self.key.clone();
        body
    }

    async fn send(&self, mut draft: Draft) -> Answer {
        draft.set("user-agent", "tests");
        draft.set("referer", "https://console.example.com");
        let (head, body) = draft.sign().into_parts();
        let (api, origin) = (&self.stage.api, Origin { source_ip: Some([192, 0, 2, 7].into()), ..Origin::default() });
        let handled =
            api.handle(api.request_id(), RequestKind::of(&head), origin, Request::from_parts(head, body.into()));
        let (response, outcome) = handled.await;
        Answer { status: response.status().as_u16(), headers: HeaderMap::new(), body: response.into_body(), outcome }
    }

    /// Sends a token of the subject `job` with further claims.
    async fn show_token(&self, claims: &str) -> Answer {
        let claims = self.provider.claims("job", "orders", NOW / 1_000).replacen('{', &format!("{{{claims},"), 1);
        let token = self.provider.sign(&self.provider.header(), &claims);
        let form =
            assume_role(&format!("&WebIdentityToken={token}")).replace("=AssumeRole", "=AssumeRoleWithWebIdentity");
        self.send(Draft::form(&form)).await
    }

    async fn is_denied(&self, session: &Credentials, operation: &str) -> bool {
        let (name, body) = (operation.trim_end_matches("ForService"), self.body(operation).to_string());
        let more = "&ExternalId=abc&Tags.member.1.Key=team&Tags.member.1.Value=blue&TransitiveTagKeys.member.1=team";
        let answer = match operation {
            "AssumeRoleWithWebIdentity" => self.show_token(CLAIMS).await,
            "AssumeRole" => self.send(session.sts(&assume_role(more))).await,
            "EncryptAsUser" => self.send(Draft::new("TrentService.Encrypt", body.as_bytes())).await,
            _ => self.send(session.kms(name, body.as_bytes())).await,
        };
        answer.outcome.code.is_some_and(|code| code.starts_with("AccessDenied"))
    }
}

#[tokio::test]
async fn requests_have_the_keys_of_the_table() {
    let rows = TABLE.lines().filter(|line| !line.starts_with('#')).filter_map(|line| line.split_once(' '));
    let mut wrong = Vec::new();
    for (key, fate) in rows.map(|(key, fate)| (key, fate.trim())).filter(|(_, fate)| *fate != "refused") {
        let mut region = Region::new().await;
        let session = credentials(&region.show_token(CLAIMS).await);
        let (operation, is_present) = if fate == "never" { ("Encrypt", false) } else { (fate, true) };
        let is_denied_anyway = region.is_denied(&session, operation).await;
        region.deny(&format!(r#""Null":{{"{key}":"false"}}"#)).await;
        if is_denied_anyway || region.is_denied(&session, operation).await != is_present {
            wrong.push((key, fate));
        }
    }
    assert_eq!(wrong, []);
}

#[tokio::test]
async fn a_session_keeps_the_values_of_its_token_and_a_chained_one_does_not() {
    let mut region = Region::new().await;
    let session = credentials(&region.show_token(CLAIMS).await);
    let chained = credentials(&region.send(session.sts(&assume_role(""))).await);
    let claims = [("sub", "job"), ("aud", "orders"), ("amr", "job")];
    let claims = claims.map(|(claim, value)| (format!("ci.example.com:8443:{claim}"), value));
    for (key, value) in claims.into_iter().chain([("aws:FederatedProvider".to_owned(), PROVIDER)]) {
        region.deny(&format!(r#""StringEquals":{{"{key}":"{value}"}}"#)).await;
        assert!(region.is_denied(&session, "Encrypt").await && !region.is_denied(&chained, "Encrypt").await, "{key}");
        region.deny(&format!(r#""StringNotEquals":{{"{key}":"{value}"}}"#)).await;
        assert!(!region.is_denied(&session, "Encrypt").await, "{key}");
    }
    region.deny(r#""StringEquals":{"ci.example.com:sub":"job"}"#).await;
    assert!(!region.is_denied(&session, "Encrypt").await, "the provider without the port is another one");
}

#[tokio::test]
async fn a_token_that_names_roles_assumes_no_other() {
    let mut region = Region::new().await;
    let naming = |role: &str| format!(r#""https://aws.amazon.com/roles":["{role}"]"#);
    assert_eq!(element(&region.show_token(&naming(&format!("{ROLE}2"))).await, "Code"), "InvalidIdentityToken");
    region.deny(r#""Bool":{"sts:RoleAuthorizedByIdp":"false"}"#).await;
    assert_eq!((region.show_token(&naming(ROLE)).await.status, region.show_token(CLAIMS).await.status), (200, 403));
}

#[tokio::test]
async fn claims_that_do_not_fit_into_a_session_token_are_refused_as_too_large() {
    let region = Region::new().await;
    let methods = |bytes| format!(r#""amr":"{}""#, "m".repeat(bytes));
    assert_eq!(region.show_token(&methods(5_000)).await.status, 200);
    assert_eq!(element(&region.show_token(&methods(5_200)).await, "Code"), "PackedPolicyTooLarge");
}
