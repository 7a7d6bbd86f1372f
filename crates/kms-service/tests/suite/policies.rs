//! Key policies: names, documents and the lockout safety check.

use super::support::{ACCOUNT, Cluster, OTHER_ACCOUNT, admin, region};
use kms_service::KmsError;
use kms_service::operations::create_key::CreateKeyRequest;
use kms_service::operations::get_key_policy::GetKeyPolicyRequest;
use kms_service::operations::list_key_policies::ListKeyPoliciesRequest;
use kms_service::operations::put_key_policy::PutKeyPolicyRequest;
use kms_service::operations::replicate_key::ReplicateKeyRequest;
use std::assert_matches;

const HERE: &str = "us-east-1";

fn policy_for(account: &str) -> String {
    format!(
        r#"{{"Version":"2012-10-17","Statement":[{{"Effect":"Allow","Principal":{{"AWS":"arn:aws:iam::{account}:root"}},"Action":"kms:*","Resource":"*"}}]}}"#
    )
}

async fn put(cluster: &Cluster, key_id: &str, policy: String, bypass: bool) -> Result<(), KmsError> {
    let request = PutKeyPolicyRequest {
        key_id: key_id.into(),
        policy_name: None,
        policy,
        bypass_policy_lockout_safety_check: Some(bypass),
    };
    cluster.at(HERE).put_key_policy(admin(request)).await
}

async fn get(cluster: &Cluster, key_id: &str, name: Option<&str>) -> Result<String, KmsError> {
    let request = GetKeyPolicyRequest { key_id: key_id.into(), policy_name: name.map(Into::into) };
    cluster.at(HERE).get_key_policy(admin(request)).await.map(|response| response.policy)
}

#[tokio::test]
async fn a_key_without_a_policy_in_the_request_has_the_default_one() {
    let cluster = Cluster::new(&[HERE]);
    let key_id = cluster.key(HERE).await;
    let policy = get(&cluster, &key_id, None).await.unwrap();
    assert!(policy.contains("key-default-1") && policy.contains(ACCOUNT), "{policy}");
    assert_eq!(get(&cluster, &key_id, Some("default")).await.unwrap(), policy);
    let request = ListKeyPoliciesRequest { key_id, limit: None, marker: None };
    assert_eq!(cluster.at(HERE).list_key_policies(admin(request)).await.unwrap().policy_names, ["default"]);
}

#[tokio::test]
async fn a_policy_is_returned_unchanged_except_for_account_ids() {
    let cluster = Cluster::new(&[HERE, "eu-west-1"]);
    let key_id = cluster.multi_region_key(HERE).await;
    put(&cluster, &key_id, policy_for(ACCOUNT), false).await.unwrap();
    assert_eq!(get(&cluster, &key_id, None).await.unwrap(), policy_for(ACCOUNT));
    let by_id = policy_for(ACCOUNT).replace(&format!("arn:aws:iam::{ACCOUNT}:root"), ACCOUNT);
    put(&cluster, &key_id, by_id.clone(), false).await.unwrap();
    assert_eq!(get(&cluster, &key_id, None).await.unwrap(), policy_for(ACCOUNT));
    let request = ReplicateKeyRequest {
        key_id,
        replica_region: region("eu-west-1"),
        policy: Some(by_id),
        bypass_policy_lockout_safety_check: None,
        description: None,
        tags: Vec::new(),
    };
    let replicated = cluster.at(HERE).replicate_key(admin(request)).await.unwrap();
    assert_eq!(replicated.replica_policy, policy_for(ACCOUNT));
}

#[tokio::test]
async fn other_policy_names_do_not_exist() {
    let cluster = Cluster::new(&[HERE]);
    let key_id = cluster.key(HERE).await;
    assert_eq!(get(&cluster, &key_id, Some("other")).await, Err(KmsError::PolicyNotFound));
    for (name, text) in
        [("AWS_RAM", "The AWS_RAM policy can only be managed by the RAM service."), ("other", "Invalid policy name")]
    {
        let request = PutKeyPolicyRequest {
            key_id: key_id.clone(),
            policy_name: Some(name.into()),
            policy: policy_for(ACCOUNT),
            bypass_policy_lockout_safety_check: None,
        };
        assert_eq!(cluster.at(HERE).put_key_policy(admin(request)).await, Err(KmsError::service(text)));
    }
}

#[tokio::test]
async fn a_policy_that_locks_its_author_out_needs_the_bypass() {
    let cluster = Cluster::new(&[HERE]);
    let key_id = cluster.key(HERE).await;
    let text = "The new key policy will not allow you to update the key policy in the future.";
    let lockout = Err(KmsError::MalformedPolicy(text.into()));
    assert_eq!(put(&cluster, &key_id, policy_for(OTHER_ACCOUNT), false).await, lockout);
    let request = CreateKeyRequest { policy: Some(policy_for(OTHER_ACCOUNT)), ..Default::default() };
    assert_eq!(cluster.at(HERE).create_key(admin(request)).await.map(|_| ()), lockout);
    put(&cluster, &key_id, policy_for(OTHER_ACCOUNT), true).await.unwrap();
}

#[tokio::test]
async fn an_invalid_or_too_large_document_is_refused() {
    let cluster = Cluster::new(&[HERE]);
    let key_id = cluster.key(HERE).await;
    assert_matches!(put(&cluster, &key_id, "{}".into(), true).await, Err(KmsError::MalformedPolicy(_)));
    let with_characters = |count: usize| {
        let policy = policy_for(ACCOUNT).replacen('{', r#"{"Id":"ID","#, 1);
        let others = policy.split_ascii_whitespace().map(str::len).sum::<usize>() - "ID".len();
        policy.replacen("ID", &"x".repeat(count - others), 1) + &" \r\n\t".repeat(10_000)
    };
    let text = "Keys support only policies up to 32768 characters long in this region. The supplied policy was 32769 \
                characters long.";
    assert_eq!(put(&cluster, &key_id, with_characters(32_769), true).await, Err(KmsError::LimitExceeded(text.into())));
    put(&cluster, &key_id, with_characters(32_768), true).await.unwrap();
    let padded = put(&cluster, &key_id, policy_for(ACCOUNT) + &" ".repeat(131_072), true).await.unwrap_err();
    assert!(padded.to_string().ends_with("bytes with its white space, and the limit is 131072."), "{padded}");
}
