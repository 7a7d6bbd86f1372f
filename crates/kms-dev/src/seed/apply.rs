//! Creates what a seed declares. Each step skips what exists, so the next start completes an interrupted setup.

use super::{Entity, Key, Placement, Rule, Seed, Text, credentials};
use crate::api::{Api, Refusal};
use crate::runtime_file::RuntimeFile;
use anyhow::Context as _;
use futures::{StreamExt as _, TryStreamExt as _};
use kms_client::{Client, ClientError};
use kms_files::files;
use kms_proto::cluster::v1 as pb;
use kms_service::Service;
use kms_types::RegionName;
use serde_json::{Value, json};
use std::path::Path;
use std::time::Duration;
use tonic::{Code, Response, Status};

/// Longest time for one step, with its repetitions.
const STEP_TIMEOUT: Duration = Duration::from_secs(40);
/// Pause between two polls of a new replica.
const POLL_PAUSE: Duration = Duration::from_millis(15);
/// Pause before a step is repeated.
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// Keys that are created at one time.
const KEYS_AT_ONCE: usize = 8;

/// The operator's calls to one Region, for one account.
struct Operator<'a> {
    client: &'a Client,
    region: &'a RegionName,
    account: String,
}

impl Seed {
    /// Creates everything in the account of the cluster's first principal. `regions` are those that hold keys.
    pub(crate) async fn apply(&self, cluster: &RuntimeFile, regions: &[RegionName]) -> anyhow::Result<()> {
        let client = Client::new(cluster.for_operator()?)?;
        let region = regions.first().context("the cluster has no Region")?;
        let operator = Operator { client: &client, region, account: cluster.first_principal()?.account.to_string() };
        let (source, file) = (&self.source, &self.file);
        // A name in a policy means the principal that has it when the policy is written, so principals come first.
        for user in &file.user {
            let created = persist(async || operator.create_user(user.get_ref(), &cluster.data_dir).await).await;
            created.with_context(|| source.place(user))?;
        }
        for role in &file.role {
            persist(async || operator.create_role(role.get_ref()).await).await.with_context(|| source.place(role))?;
        }
        for rule in &file.rule {
            persist(async || operator.add_rule(rule.get_ref()).await).await.with_context(|| source.place(rule))?;
        }
        for region in regions {
            let request = pb::SyncRequest::default;
            persist(async || Ok(client.change(region, client.operator(region)?.sync(request())).await?)).await?;
        }
        let api = &Api::of_administrator(cluster, "meridian-seed")?;
        let create = |key| async move {
            let declared: &Key = toml::Spanned::get_ref(key);
            create_key(api, declared, &declared.placement(regions)).await.with_context(|| source.place(key))
        };
        futures::stream::iter(&file.key).map(Ok).try_for_each_concurrent(KEYS_AT_ONCE, create).await?;
        let marker = cluster.data_dir.join(self.marker.0);
        files::replace(&marker, self.marker.1.as_bytes(), 0o600)
            .with_context(|| format!("cannot write {}", marker.display()))
    }
}

impl Operator<'_> {
    async fn create_user(&self, declared: &Entity, directory: &Path) -> anyhow::Result<()> {
        let Self { client, region, account } = self;
        let name = pb::UserName { account: account.clone(), name: declared.name.to_string() };
        let (user, tags) = (Some(name.clone()), declared.tags.clone());
        let mut users = client.identity(region)?;
        let request = pb::CreateUserRequest { user: user.clone(), path: "/".to_owned(), tags, ..Default::default() };
        client.change(region, unless_present(users.create_user(request))).await?;
        for (policy_name, document) in declared.documents() {
            let request = pb::PutPolicyRequest { user: user.clone(), policy_name, document };
            client.change(region, users.put_policy(request)).await?;
        }
        if credentials::find(directory, &name.name)?.is_none() {
            let created = client.change(region, users.create_access_key(name.clone())).await?;
            let id = created.access_key.context("the answer has no access key")?.access_key_id;
            credentials::add(directory, &name.name, &id, &created.secret_access_key)?;
        }
        Ok(())
    }

    async fn create_role(&self, declared: &Entity) -> anyhow::Result<()> {
        let Self { client, region, account } = self;
        let role = Some(pb::RoleName { account: account.clone(), name: declared.name.to_string() });
        let statement = json!({ "Effect": "Allow", "Principal": { "AWS": account }, "Action": "sts:AssumeRole" });
        let of_account = || json!({ "Version": "2012-10-17", "Statement": [statement] }).to_string();
        let (trust, tags) = (declared.trust.as_ref().map_or_else(of_account, Text::to_string), declared.tags.clone());
        let request = pb::CreateRoleRequest { role: role.clone(), path: "/".into(), trust, tags, ..Default::default() };
        let mut roles = client.roles(region)?;
        client.change(region, unless_present(roles.create_role(request))).await?;
        for (policy_name, document) in declared.documents() {
            let request = pb::PutRolePolicyRequest { role: role.clone(), policy_name, document };
            client.change(region, roles.put_role_policy(request)).await?;
        }
        Ok(())
    }

    /// Adds a rule to those in force.
    async fn add_rule(&self, Rule { name, tag, keys, allow }: &Rule) -> anyhow::Result<()> {
        let Self { client, region, .. } = self;
        let mut residency = client.residency(region)?;
        let present = client.ask(region, residency.get_rules(pb::GetResidencyRulesRequest::default())).await?;
        let mut rules = present.rules;
        if rules.iter().any(|rule| rule.name == *name) {
            return Ok(());
        }
        rules.push(pb::Rule {
            name: name.clone(),
            tag: tag.as_ref().map(|tag| pb::RuleTag { key: tag.key.clone(), value: tag.value.clone() }),
            keys: keys.clone(),
            allow: allow.iter().map(Text::to_string).collect(),
            ..Default::default()
        });
        let request =
            pb::PutResidencyRulesRequest { expected_version: present.version, rules, accepted: present.accepted };
        client.change(region, residency.put_rules(request)).await?;
        Ok(())
    }
}

impl Entity {
    /// Returns the names and texts of its policies.
    fn documents(&self) -> impl Iterator<Item = (String, String)> {
        self.policies.iter().map(|(name, document)| (name.clone(), document.to_string()))
    }
}

async fn unless_present<T>(create: impl Future<Output = Result<T, Status>>) -> Result<Response<()>, Status> {
    match create.await {
        Err(status) if status.code() != Code::AlreadyExists => Err(status),
        Ok(_) | Err(_) => Ok(Response::new(())),
    }
}

async fn create_key(api: &Api, key: &Key, placement: &Placement) -> anyhow::Result<()> {
    let home = placement.regions.first().context("the key has no Region")?;
    let name = key.id.iter().chain(&key.aliases).next().context("the key has no name")?;
    let tag = |(key, value): (&str, &String)| json!({ "TagKey": key, "TagValue": value });
    let tags: Vec<Value> = key.tags.iter().map(|(key, value)| tag((key, value))).collect();
    let metadata = match describe(api, home, name.get_ref()).await {
        Ok(Some(metadata)) => metadata,
        // The policy comes last, so a key whose policy shuts the administrator out is complete.
        Err(error) if key.policy.is_some() && is_refusal(&error, "AccessDeniedException") => return Ok(()),
        Err(error) => return Err(error),
        Ok(None) => {
            let chosen = key.id.iter().map(|id| tag((Service::CHOSEN_ID_TAG, id.get_ref())));
            let request = json!({
                "Description": key.description,
                "KeySpec": key.spec.as_ref().map(Text::get_ref),
                "KeyUsage": key.usage.as_ref().map(Text::get_ref),
                "MultiRegion": key.is_multi_region(placement),
                "Tags": tags.iter().cloned().chain(chosen).collect::<Vec<_>>(),
            });
            call(api, home, "CreateKey", request).await?["KeyMetadata"].take()
        }
    };
    let id = metadata["KeyId"].as_str().context("the answer has no key ID")?;
    let primary = metadata["MultiRegionConfiguration"]["PrimaryKey"]["Region"].as_str().unwrap_or(home);
    if key.id.is_some() {
        call(api, home, "UntagResource", json!({ "KeyId": id, "TagKeys": [Service::CHOSEN_ID_TAG] })).await?;
    }
    for region in &placement.regions {
        if describe(api, region, id).await?.is_none() {
            let request = json!({ "KeyId": id, "ReplicaRegion": region, "Description": key.description, "Tags": tags });
            create(api, primary, "ReplicateKey", request).await?;
        }
        let created = tokio::time::timeout(STEP_TIMEOUT, wait_until_created(api, region, id)).await;
        created.with_context(|| format!("the replica in {region} was not ready in time"))??;
        for alias in key.aliases.iter().map(Text::get_ref) {
            match describe(api, region, alias).await? {
                Some(target) => anyhow::ensure!(target["KeyId"] == id, "{alias} names another key in {region}"),
                None => create(api, region, "CreateAlias", json!({ "AliasName": alias, "TargetKeyId": id })).await?,
            }
        }
    }
    let Some(policy) = &key.policy else { return Ok(()) };
    // The first Region comes last, because the next start looks there whether the key is complete.
    for region in placement.regions.iter().rev() {
        let request = json!({ "KeyId": id, "Policy": policy.get_ref(), "BypassPolicyLockoutSafetyCheck": true });
        call(api, region, "PutKeyPolicy", request).await?;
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

/// Repeats a step while a Region is unavailable. On a busy machine, Regions miss their deadlines for each other.
async fn persist<T>(step: impl AsyncFn() -> anyhow::Result<T>) -> anyhow::Result<T> {
    let until = tokio::time::Instant::now() + STEP_TIMEOUT;
    loop {
        let error = match tokio::time::timeout_at(until, step()).await.context("no answer came in time")? {
            Ok(value) => return Ok(value),
            Err(error) => error,
        };
        let is_final =
            error.is::<Refusal>() || error.downcast_ref().is_some_and(|it: &ClientError| !it.is_unavailable());
        if is_final || tokio::time::Instant::now() + RETRY_PAUSE >= until {
            return Err(error);
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}
