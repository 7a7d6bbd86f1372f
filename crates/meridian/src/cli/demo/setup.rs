//! Creates the role, the residency rule and the keys. Each step skips what exists, so the next start completes an
//! interrupted setup.

use super::api::{Api, Refusal};
use super::{KEYS, Key, PAYROLL, ROLE, US};
use anyhow::Context as _;
use kms_client::Client;
use kms_proto::cluster::v1 as pb;
use kms_types::RegionName;
use serde_json::{Value, json};
use std::time::Duration;
use tonic::{Code, Response};

/// Longest time for one step with a key.
const STEP_TIMEOUT: Duration = Duration::from_secs(40);
/// Pause between two polls of a new replica.
const POLL_PAUSE: Duration = Duration::from_millis(30);
const RULE: &str = "payroll-outside-us";

/// Creates everything in this account.
pub(super) async fn create(api: &Api, operator: &Client, account: &str) -> anyhow::Result<()> {
    let region = RegionName::parse(US)?;
    create_role(operator, &region, account).await?;
    add_rule(operator, &region).await?;
    let keys = KEYS.iter().map(|key| async move { create_key(api, key).await.context(key.alias) });
    futures::future::try_join_all(keys.collect::<Vec<_>>()).await.map(drop)
}

async fn create_role(operator: &Client, region: &RegionName, account: &str) -> anyhow::Result<()> {
    let document = |statements: Value| json!({ "Version": "2012-10-17", "Statement": statements }).to_string();
    let role = Some(pb::RoleName { account: account.to_owned(), name: ROLE.to_owned() });
    let trust = document(json!([{ "Effect": "Allow", "Principal": { "AWS": account }, "Action": "sts:AssumeRole" }]));
    let request = pb::CreateRoleRequest { role: role.clone(), path: "/".to_owned(), trust, ..Default::default() };
    let mut roles = operator.roles(region)?;
    let create = async {
        match roles.create_role(request).await {
            Err(status) if status.code() != Code::AlreadyExists => Err(status),
            Ok(_) | Err(_) => Ok(Response::new(())),
        }
    };
    operator.change(region, create).await?;
    let document = document(json!([
        {
            "Sid": "UseKeys",
            "Effect": "Allow",
            "Action": ["kms:GenerateDataKey", "kms:Decrypt", "kms:Sign"],
            "Resource": "*",
        },
        {
            "Sid": "NoPayroll",
            "Effect": "Deny",
            "Action": "kms:*",
            "Resource": "*",
            "Condition": { "StringEquals": { "aws:ResourceTag/data": PAYROLL.data } },
        },
    ]));
    let request = pb::PutRolePolicyRequest { role, policy_name: "ShopKeys".to_owned(), document };
    operator.change(region, roles.put_role_policy(request)).await?;
    Ok(())
}

/// Adds the rule to those in force.
async fn add_rule(operator: &Client, region: &RegionName) -> anyhow::Result<()> {
    let mut residency = operator.residency(region)?;
    let present = operator.ask(region, residency.get_rules(pb::GetResidencyRulesRequest::default())).await?;
    let mut rules = present.rules;
    if rules.iter().any(|rule| rule.name == RULE) {
        return Ok(());
    }
    rules.push(pb::Rule {
        name: RULE.to_owned(),
        tag: Some(pb::RuleTag { key: "data".to_owned(), value: PAYROLL.data.to_owned() }),
        allow: PAYROLL.regions.iter().map(|region| (*region).to_owned()).collect(),
        ..Default::default()
    });
    let request = pb::PutResidencyRulesRequest { expected_version: present.version, rules, accepted: present.accepted };
    operator.change(region, residency.put_rules(request)).await?;
    Ok(())
}

async fn create_key(api: &Api, key: &Key) -> anyhow::Result<()> {
    let tags = json!([{ "TagKey": "data", "TagValue": key.data }]);
    let metadata = match describe(api, key.home(), key.alias).await? {
        Some(metadata) => metadata,
        None => {
            let (spec, usage) =
                if key.signs { ("ECC_NIST_P256", "SIGN_VERIFY") } else { ("SYMMETRIC_DEFAULT", "ENCRYPT_DECRYPT") };
            let request = json!({
                "Description": key.description,
                "KeySpec": spec,
                "KeyUsage": usage,
                "MultiRegion": key.regions.len() > 1,
                "Tags": tags,
            });
            call(api, key.home(), "CreateKey", request).await?["KeyMetadata"].take()
        }
    };
    let id = metadata["KeyId"].as_str().context("the answer has no key ID")?;
    for region in key.regions {
        if describe(api, region, id).await?.is_none() {
            let request = json!({ "KeyId": id, "ReplicaRegion": region, "Description": key.description, "Tags": tags });
            call(api, key.home(), "ReplicateKey", request).await?;
        }
        let created = tokio::time::timeout(STEP_TIMEOUT, wait_until_created(api, region, id)).await;
        created.with_context(|| format!("the replica in {region} was not ready in time"))??;
        if describe(api, region, key.alias).await?.is_none() {
            call(api, region, "CreateAlias", json!({ "AliasName": key.alias, "TargetKeyId": id })).await?;
        }
    }
    Ok(())
}

async fn wait_until_created(api: &Api, region: &str, id: &str) -> anyhow::Result<()> {
    while describe(api, region, id).await?.is_none_or(|metadata| metadata["KeyState"] == "Creating") {
        tokio::time::sleep(POLL_PAUSE).await;
    }
    Ok(())
}

/// Returns the metadata of a key, or `None` if the Region does not have it.
async fn describe(api: &Api, region: &str, key: &str) -> anyhow::Result<Option<Value>> {
    match call(api, region, "DescribeKey", json!({ "KeyId": key })).await {
        Ok(mut answer) => Ok(Some(answer["KeyMetadata"].take())),
        Err(error) if error.downcast_ref::<Refusal>().is_some_and(|it| it.code == "NotFoundException") => Ok(None),
        Err(error) => Err(error),
    }
}

async fn call(api: &Api, region: &str, operation: &str, body: Value) -> anyhow::Result<Value> {
    let answer = tokio::time::timeout(STEP_TIMEOUT, api.kms(region, operation, &body)).await;
    answer.unwrap_or_else(|elapsed| Err(elapsed.into())).with_context(|| format!("{operation} in {region}"))
}
