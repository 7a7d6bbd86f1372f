//! Managed policies, their versions and their attachments.

use super::documents::read;
use super::policies::Owner;
use super::view::{Listing, line_if_set, tag_list};
use super::{Target, tag};
use crate::exit::Failure;
use crate::output::{self, Format};
use clap::Subcommand;
use futures::TryStreamExt as _;
use kms_client::paging;
use kms_client::text::time;
use kms_policy::DocumentKind;
use kms_proto::cluster::v1 as pb;
use pb::EntityKind;
use pb::change_entity_request::{Change, CreatePolicy, CreateVersion, DeletePolicy};
use serde_json::{Value, json};
use std::path::PathBuf;

#[derive(Debug, Subcommand)]
pub(super) enum ManagedPolicyCommand {
    /// Create a managed policy with its first version.
    Create {
        /// Name.
        name: String,
        /// File with the policy document.
        #[arg(long, value_name = "FILE")]
        document: PathBuf,
        /// Path in the ARN.
        #[arg(long, default_value = "/")]
        path: String,
        /// Description, which cannot be changed later.
        #[arg(long, value_name = "TEXT")]
        description: Option<String>,
        /// Tag; may be repeated.
        #[arg(long = "tag", value_name = "KEY=VALUE", value_parser = tag)]
        tags: Vec<(String, String)>,
    },
    /// List the managed policies of the account.
    List,
    /// Show one managed policy with its versions.
    Describe {
        /// Name or ARN.
        name: String,
    },
    /// Print the document of a version.
    Get {
        /// Name or ARN.
        name: String,
        /// The version, such as v2 [default: the one in force].
        #[arg(long, value_name = "VERSION", value_parser = version)]
        version_id: Option<u32>,
    },
    /// Add a version and put it into force. A policy has at most five.
    Update {
        /// Name or ARN.
        name: String,
        /// File with the policy document.
        #[arg(long, value_name = "FILE")]
        document: PathBuf,
        /// Leave the present version in force.
        #[arg(long)]
        keep_default: bool,
    },
    /// Put an existing version into force.
    SetDefault {
        /// Name or ARN.
        name: String,
        /// The version, such as v2.
        #[arg(value_name = "VERSION", value_parser = version)]
        version_id: u32,
    },
    /// Delete a managed policy that is not in use, or one of its versions.
    Delete {
        /// Name or ARN.
        name: String,
        /// Delete only this version, such as v2.
        #[arg(long, value_name = "VERSION", value_parser = version)]
        version_id: Option<u32>,
    },
    /// Attach a managed policy to a user or role.
    Attach {
        /// Name or ARN of the policy.
        policy: String,
        #[command(flatten)]
        owner: Owner,
    },
    /// Detach a managed policy from a user or role.
    Detach {
        /// Name or ARN of the policy.
        policy: String,
        #[command(flatten)]
        owner: Owner,
    },
}

fn version(text: &str) -> Result<u32, String> {
    text.strip_prefix('v').unwrap_or(text).parse().map_err(|_invalid| "must be v and a number, such as v2".to_owned())
}

impl Target {
    pub(super) async fn managed_policy(self, command: ManagedPolicyCommand) -> anyhow::Result<()> {
        use ManagedPolicyCommand as C;
        let (name, change) = match command {
            C::Create { name, document, path, description, tags } => {
                let (document, description) =
                    (read(&document, DocumentKind::Identity)?, description.unwrap_or_default());
                (
                    name,
                    Change::CreatePolicy(CreatePolicy {
                        path,
                        document,
                        description,
                        tags: tags.into_iter().collect(),
                    }),
                )
            }
            C::Update { name, document, keep_default } => {
                let document = read(&document, DocumentKind::Identity)?;
                (name, Change::CreateVersion(CreateVersion { document, set_as_default: !keep_default }))
            }
            C::SetDefault { name, version_id } => (name, Change::SetDefaultVersion(version_id)),
            C::Delete { name, version_id: Some(number) } => (name, Change::DeleteVersion(number)),
            C::Delete { name, version_id: None } => {
                self.change_entity(EntityKind::Policy, name.clone(), Change::DeletePolicy(DeletePolicy {})).await?;
                return self
                    .done(&format!("managed policy {name} is deleted"), json!({ "policy": name, "deleted": true }));
            }
            C::Attach { policy, owner } => return self.change_owner(owner, Change::Attach(policy)).await,
            C::Detach { policy, owner } => return self.change_owner(owner, Change::Detach(policy)).await,
            C::List => return self.list_policies().await,
            C::Describe { name } => return self.show_policy(&self.described_policy(name).await?),
            C::Get { name, version_id } => {
                let policy = self.described_policy(name.clone()).await?;
                let number = version_id.unwrap_or(policy.default_version);
                let missing = || Failure::failed(format!("NoSuchEntity: policy {name} has no version v{number}"));
                output::line(&policy.versions.iter().find(|it| it.number == number).ok_or_else(missing)?.document);
                return Ok(());
            }
        };
        self.change_and_show(EntityKind::Policy, name, change).await
    }

    pub(super) async fn described_policy(&self, name: String) -> anyhow::Result<pb::ManagedPolicy> {
        self.answered(self.users()?.describe_managed_policy(self.entity_name(EntityKind::Policy, name))).await
    }

    async fn list_policies(&self) -> anyhow::Result<()> {
        let mut listing = Listing::new(self.output);
        let client = &self.client;
        let region = &self.majority.region();
        let users = &self.users()?;
        let mut pages = paging::pages(|after: Option<pb::EntityName>| async move {
            let request =
                pb::ListManagedPoliciesRequest { account: self.account.clone(), after: after.unwrap_or_default().name };
            let page = client.ask(region, users.clone().list_managed_policies(request)).await?;
            Ok(paging::after_last(page.policies, page.truncated, |policy| policy.policy.clone()))
        });
        while let Some(page) = pages.try_next().await? {
            for policy in &page {
                let (attached, boundaries) = (policy.attachments.to_string(), policy.boundaries.to_string());
                listing.add(
                    policy_json(policy),
                    vec![policy.arn.clone(), format!("v{}", policy.default_version), attached, boundaries],
                )?;
            }
        }
        listing.end(&["POLICY", "IN FORCE", "ATTACHED TO", "BOUNDARY OF"]);
        Ok(())
    }

    pub(super) fn show_policy(&self, policy: &pb::ManagedPolicy) -> anyhow::Result<()> {
        if self.output == Format::Json {
            return output::json(&policy_json(policy));
        }
        output::line(format_args!("policy       {}", policy.arn));
        output::line(format_args!("unique ID    {}", policy.unique_id));
        line_if_set("description  ", &policy.description);
        line_if_set("tags         ", &tag_list(&policy.tags));
        output::line(format_args!("attached to  {}", policy.attachments));
        output::line(format_args!("boundary of  {}", policy.boundaries));
        let rows = policy.versions.iter().map(|version| {
            let state = if version.number == policy.default_version { "in force" } else { "-" };
            vec![format!("v{}", version.number), state.to_owned(), time(version.created_at_ms)]
        });
        output::line("");
        output::line(output::table(&["VERSION", "STATE", "CREATED"], rows));
        Ok(())
    }
}

fn policy_json(policy: &pb::ManagedPolicy) -> Value {
    let named = policy.policy.clone().unwrap_or_default();
    let versions = policy.versions.iter().map(|version| {
        let document = (!version.document.is_empty()).then_some(&version.document);
        json!({ "version_id": format!("v{}", version.number), "created_at_ms": version.created_at_ms, "document": document })
    });
    json!({
        "account": named.account,
        "name": named.name,
        "arn": policy.arn,
        "unique_id": policy.unique_id,
        "created_at_ms": policy.created_at_ms,
        "description": policy.description,
        "default_version_id": format!("v{}", policy.default_version),
        "versions": versions.collect::<Vec<_>>(),
        "tags": policy.tags,
        "attachments": policy.attachments,
        "boundaries": policy.boundaries,
    })
}
