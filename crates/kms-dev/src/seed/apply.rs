//! Creates what a seed declares. Each step skips what exists, so the next start completes an interrupted setup.

use super::keys::KeyMaker;
use super::{Entity, Rule, Seed, Text, credentials, pair};
use crate::api::{Api, Refusal};
use crate::runtime_file::RuntimeFile;
use crate::supervisor::Route;
use anyhow::Context as _;
use futures::{StreamExt as _, TryStreamExt as _};
use kms_client::{Client, ClientError};
use kms_files::files;
use kms_proto::cluster::v1 as pb;
use kms_types::RegionName;
use serde_json::json;
use std::path::Path;
use std::time::Duration;
use tonic::{Code, Response, Status};

/// Longest time for one step, with its repetitions.
pub(super) const STEP_TIMEOUT: Duration = Duration::from_secs(40);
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
    ///
    /// It calls the `nodes` themselves, because the proxies hold all calls until the seed is complete.
    pub(crate) async fn apply(
        &self,
        cluster: &RuntimeFile,
        regions: &[RegionName],
        nodes: &[Route],
    ) -> anyhow::Result<()> {
        let client = Client::new(cluster.for_operator()?)?;
        let region = regions.first().context("the cluster has no Region")?;
        let administrator = cluster.first_principal()?;
        let operator = Operator { client: &client, region, account: administrator.account.to_string() };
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
        let api = Api::of_administrator(cluster, "meridian-seed")?.at_nodes(nodes);
        let partition = kms_types::Partition::of_arn(&administrator.arn).unwrap_or_default();
        let maker = &KeyMaker { seed: self, api, iam: format!("arn:{partition}:iam::{}", administrator.account) };
        let create = |key| async move {
            maker.make(toml::Spanned::get_ref(key), regions).await.with_context(|| source.place(key))
        };
        futures::stream::iter(&file.key).map(Ok).try_for_each_concurrent(KEYS_AT_ONCE, create).await?;
        let marker = cluster.data_dir.join(self.marker.0);
        files::replace(&marker, self.marker.1.as_bytes(), 0o600)
            .with_context(|| format!("cannot write {}", marker.display()))
    }
}

impl Operator<'_> {
    async fn create_user(&self, declared: &Entity, directory: &Path) -> anyhow::Result<()> {
        // The principals file has such a user already.
        if let Some([id, secret]) = pair(&declared.access_key, &declared.secret_key) {
            return credentials::put(directory, declared.name.get_ref(), &id, &secret);
        }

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
            credentials::put(directory, &name.name, &id, &created.secret_access_key)?;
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
        let mut rules = Vec::new();
        let present = loop {
            let request = pb::GetResidencyRulesRequest { paged: true, first_rule: u32::try_from(rules.len())? };
            let mut page = client.ask(region, residency.get_rules(request)).await?;
            rules.append(&mut page.rules);
            if !page.truncated {
                break page;
            }
        };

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

/// Repeats a step while a Region is unavailable. On a busy machine, Regions miss their deadlines for each other.
pub(super) async fn persist<T>(step: impl AsyncFn() -> anyhow::Result<T>) -> anyhow::Result<T> {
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
