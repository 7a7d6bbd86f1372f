//! Creates a seed's keys through the AWS API. Each step skips what exists, so the next start completes an interrupted setup.

use super::apply::{STEP_TIMEOUT, persist};
use super::{Grant, Key, Placement, Seed, State, Text};
use crate::api::{Api, Refusal};
use anyhow::Context as _;
use kms_service::Service;
use kms_types::RegionName;
use serde_json::{Value, json};
use std::time::Duration;
use toml::Spanned;

/// Pause between two polls of a new replica.
const POLL_PAUSE: Duration = Duration::from_millis(15);

/// Creates keys as the administrator.
pub(super) struct KeyMaker<'a> {
    pub(super) seed: &'a Seed,
    pub(super) api: Api,
    /// The start of the ARNs of the account's users and roles.
    pub(super) iam: String,
}

impl KeyMaker<'_> {
    /// Creates a key with everything that it declares. `regions` are those of the cluster.
    ///
    /// A policy is the last step in its Region, and the first Region comes last. So a key whose policy shuts the
    /// administrator out is complete in that Region, and in all if that is the first one.
    pub(super) async fn make(&self, key: &Key, regions: &[RegionName]) -> anyhow::Result<()> {
        let (api, placement) = (&self.api, key.placement(regions));
        let home = placement.regions.first().context("the key has no Region")?;
        let is_complete =
            |region, error: &_| key.in_region(region).policy.is_some() && is_refusal(error, "AccessDeniedException");

        let metadata = match self.find(key, home).await {
            Ok(Some(metadata)) => metadata,
            Ok(None) => self.create_primary(key, &placement, home).await?,
            Err(error) if is_complete(home, &error) => return Ok(()),
            Err(error) => return Err(error),
        };
        let id = metadata["KeyId"].as_str().context("the answer has no key ID")?;
        let primary = metadata["MultiRegionConfiguration"]["PrimaryKey"]["Region"].as_str().unwrap_or(home);
        if key.id.is_some() && !metadata["KeyState"].as_str().is_some_and(is_being_deleted) {
            call(api, home, "UntagResource", json!({ "KeyId": id, "TagKeys": [Service::CHOSEN_ID_TAG] })).await?;
        }

        let mut unfinished = Vec::new();
        for region in &placement.regions {
            match describe(api, region, id).await {
                Ok(Some(_present)) => {}
                Ok(None) => {
                    let request = json!({ "KeyId": id, "ReplicaRegion": region, "Description": key.description, "Tags": tags(key) });
                    create(api, primary, "ReplicateKey", request).await?;
                }
                Err(error) if is_complete(region, &error) => continue,
                Err(error) => return Err(error),
            }
            let created = tokio::time::timeout(STEP_TIMEOUT, wait_until_created(api, region, id)).await;
            created.with_context(|| format!("the replica in {region} was not ready in time"))??;
            self.add_aliases(key, region, id).await?;
            unfinished.push(region);
        }

        for region in unfinished.into_iter().rev() {
            let here = key.in_region(region);
            self.add_grants(&here.grant, region, id).await?;
            if let Some(state) = here.state {
                self.set_state(state, region, id).await?;
            }
            if let Some(policy) = here.policy {
                let request =
                    json!({ "KeyId": id, "Policy": policy.get_ref(), "BypassPolicyLockoutSafetyCheck": true });
                call(api, region, "PutKeyPolicy", request).await?;
            }
        }
        Ok(())
    }

    /// Returns the metadata of the key that an earlier start has created. A changed seed may have added aliases to it.
    async fn find(&self, key: &Key, home: &str) -> anyhow::Result<Option<Value>> {
        let names = if key.id.is_some() { key.id.as_slice() } else { &key.aliases };
        for name in names {
            if let Some(metadata) = describe(&self.api, home, name.get_ref()).await? {
                return Ok(Some(metadata));
            }
        }
        Ok(None)
    }

    /// Returns the metadata of the new key.
    async fn create_primary(&self, key: &Key, placement: &Placement, home: &str) -> anyhow::Result<Value> {
        let mut tags = tags(key);
        tags.extend(key.id.iter().map(|id| tag(Service::CHOSEN_ID_TAG, id.get_ref())));
        tags.extend(key.material.iter().map(|text| tag(Service::CHOSEN_MATERIAL_TAG, text.get_ref())));

        let request = json!({
            "Description": key.description,
            "KeySpec": key.spec.as_ref().map(Text::get_ref),
            "KeyUsage": key.usage.as_ref().map(Text::get_ref),
            "MultiRegion": key.is_multi_region(placement),
            "Origin": key.external.then_some("EXTERNAL"),
            "Tags": tags,
        });
        Ok(call(&self.api, home, "CreateKey", request).await?["KeyMetadata"].take())
    }

    async fn add_aliases(&self, key: &Key, region: &str, id: &str) -> anyhow::Result<()> {
        for alias in key.in_region(region).aliases.iter().map(Text::get_ref) {
            match describe(&self.api, region, alias).await? {
                Some(target) => anyhow::ensure!(target["KeyId"] == id, "{alias} names another key in {region}"),
                None => {
                    create(&self.api, region, "CreateAlias", json!({ "AliasName": alias, "TargetKeyId": id })).await?
                }
            }
        }
        Ok(())
    }

    /// A grant always has a name, so that a repeated request adds no second one.
    async fn add_grants(&self, grants: &[Spanned<Grant>], region: &str, id: &str) -> anyhow::Result<()> {
        let arn = |principal: &Text| match self.seed.kind_of(principal) {
            Some(kind) => format!("{}:{kind}/{principal}", self.iam),
            None => principal.to_string(),
        };

        for grant in grants.iter().map(Spanned::get_ref) {
            let (name, grantee) = (grant.name.as_deref().unwrap_or("seed"), arn(&grant.grantee));
            let constraints = match (&grant.context_equals, &grant.context_subset) {
                (Some(context), _) => json!({ "EncryptionContextEquals": context }),
                (None, Some(context)) => json!({ "EncryptionContextSubset": context }),
                (None, None) => Value::Null,
            };
            let request = json!({
                "KeyId": id,
                "Name": name,
                "GranteePrincipal": grantee,
                "RetiringPrincipal": grant.retiring_principal.as_ref().map(arn),
                "Operations": grant.operations.iter().map(Text::get_ref).collect::<Vec<_>>(),
                "Constraints": constraints,
            });

            let Err(error) = call(&self.api, region, "CreateGrant", request).await else { continue };
            // A key that an earlier start has disabled refuses even a repetition.
            let listed =
                call(&self.api, region, "ListGrants", json!({ "KeyId": id, "GranteePrincipal": grantee })).await?;
            let is_present = listed["Grants"].as_array().is_some_and(|all| all.iter().any(|it| it["Name"] == name));
            let is_of_state = is_refusal(&error, "DisabledException") || is_refusal(&error, "KMSInvalidStateException");
            if !(is_present && is_of_state) {
                return Err(error);
            }
        }
        Ok(())
    }

    async fn set_state(&self, wanted: State, region: &str, id: &str) -> anyhow::Result<()> {
        let metadata = describe(&self.api, region, id).await?.context("the key has vanished")?;
        let operations: &[&str] = match (metadata["KeyState"].as_str().is_some_and(is_being_deleted), wanted) {
            (true, State::PendingDeletion) => &[],
            (true, State::Disabled) => &["CancelKeyDeletion"],
            (true, State::Enabled) => &["CancelKeyDeletion", "EnableKey"],
            (false, State::PendingDeletion) => &["ScheduleKeyDeletion"],
            (false, State::Disabled) => &["DisableKey"],
            (false, State::Enabled) => &["EnableKey"],
        };
        for operation in operations {
            call(&self.api, region, operation, json!({ "KeyId": id })).await?;
        }
        Ok(())
    }
}

fn is_being_deleted(state: &str) -> bool {
    matches!(state, "PendingDeletion" | "PendingReplicaDeletion")
}

fn tag(key: &str, value: &str) -> Value {
    json!({ "TagKey": key, "TagValue": value })
}

fn tags(key: &Key) -> Vec<Value> {
    key.tags.iter().map(|(key, value)| tag(key, value)).collect()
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
        Err(error) if is_refusal(&error, "NotFoundException") => Ok(None),
        Err(error) => Err(error),
    }
}

fn is_refusal(error: &anyhow::Error, code: &str) -> bool {
    error.downcast_ref::<Refusal>().is_some_and(|refusal| refusal.code == code)
}

/// Creates a replica or an alias that did not exist a moment ago. An attempt without an answer may have created it.
async fn create(api: &Api, region: &str, operation: &str, body: Value) -> anyhow::Result<()> {
    match call(api, region, operation, body).await {
        Err(error) if !is_refusal(&error, "AlreadyExistsException") => Err(error),
        Ok(_) | Err(_) => Ok(()),
    }
}

async fn call(api: &Api, region: &str, operation: &str, body: Value) -> anyhow::Result<Value> {
    let answer = persist(async || api.kms(region, operation, &body).await).await;
    answer.with_context(|| format!("{operation} in {region}"))
}
