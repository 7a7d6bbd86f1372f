//! Identity policies and permission boundaries of users and roles.

use super::documents::read;
use super::{IdentityClient, RolesClient, Target};
use crate::exit::Failure;
use crate::output::{self, Format};
use clap::{Args, Subcommand};
use kms_policy::DocumentKind;
use kms_proto::cluster::v1 as pb;
use pb::change_entity_request::Change;
use std::collections::BTreeMap;
use std::path::PathBuf;

/// The owner of a policy. A user and a role can have the same name.
#[derive(Debug, Args)]
pub(super) struct Owner {
    /// Name of the user, or of the role with --role.
    name: String,
    /// The name is that of a role.
    #[arg(long)]
    role: bool,
}

#[derive(Debug, Subcommand)]
pub(super) enum PolicyCommand {
    /// Add or replace an identity policy of a user or role.
    Put {
        #[command(flatten)]
        owner: Owner,
        /// Name of the policy.
        policy: String,
        /// File with the policy document.
        #[arg(long, value_name = "FILE")]
        document: PathBuf,
    },
    /// List the identity policies of a user or role.
    List {
        #[command(flatten)]
        owner: Owner,
    },
    /// Print a policy document.
    Get {
        #[command(flatten)]
        owner: Owner,
        /// Name of the policy.
        policy: String,
    },
    /// Remove an identity policy.
    Delete {
        #[command(flatten)]
        owner: Owner,
        /// Name of the policy.
        policy: String,
    },
}

#[derive(Debug, Subcommand)]
pub(super) enum BoundaryCommand {
    /// Set or replace the permissions boundary.
    Put {
        #[command(flatten)]
        owner: Owner,
        /// File with the policy document.
        #[arg(long, value_name = "FILE", required_unless_present = "policy")]
        document: Option<PathBuf>,
        /// Name or ARN of a managed policy, in place of a document. The IAM API shows only such boundaries.
        #[arg(long, value_name = "POLICY", conflicts_with = "document")]
        policy: Option<String>,
    },
    /// Remove the permissions boundary.
    Delete {
        #[command(flatten)]
        owner: Owner,
    },
}

impl Target {
    pub(super) async fn policy(self, command: PolicyCommand) -> anyhow::Result<()> {
        match command {
            PolicyCommand::Put { owner, policy, document } => {
                self.put_policy(owner, policy, read(&document, DocumentKind::Identity)?).await
            }
            PolicyCommand::List { owner } => {
                let policies = self.policies(&owner).await?;
                match self.output {
                    Format::Json => output::json(&policies.keys().collect::<Vec<_>>()),
                    Format::Table => {
                        policies.keys().for_each(output::line);
                        Ok(())
                    }
                }
            }
            PolicyCommand::Get { owner, policy } => {
                let policies = self.policies(&owner).await?;
                let kind = if owner.role { "role" } else { "user" };
                let like =
                    || policies.iter().find_map(|(name, text)| name.eq_ignore_ascii_case(&policy).then_some(text));
                let document = policies.get(&policy).or_else(like).ok_or_else(|| {
                    Failure::failed(format!("NoSuchEntity: {kind} {} has no policy {policy}", owner.name))
                })?;
                output::line(document);
                Ok(())
            }
            PolicyCommand::Delete { owner, policy } => self.delete_policy(owner, policy).await,
        }
    }

    async fn put_policy(self, owner: Owner, policy_name: String, document: String) -> anyhow::Result<()> {
        if owner.role {
            let role = Some(self.role_name(owner.name));
            let request = pb::PutRolePolicyRequest { role, policy_name, document };
            return self.show_role(&self.change_roles(RolesClient::put_role_policy, request).await?);
        }
        let user = Some(self.user_name(owner.name));
        let request = pb::PutPolicyRequest { user, policy_name, document };
        self.show_user(&self.change_users(IdentityClient::put_policy, request).await?)
    }

    async fn delete_policy(self, owner: Owner, policy_name: String) -> anyhow::Result<()> {
        if owner.role {
            let request = pb::DeleteRolePolicyRequest { role: Some(self.role_name(owner.name)), policy_name };
            return self.show_role(&self.change_roles(RolesClient::delete_role_policy, request).await?);
        }
        let request = pb::DeletePolicyRequest { user: Some(self.user_name(owner.name)), policy_name };
        self.show_user(&self.change_users(IdentityClient::delete_policy, request).await?)
    }

    pub(super) async fn boundary(self, command: BoundaryCommand) -> anyhow::Result<()> {
        match command {
            BoundaryCommand::Put { owner, document: None, policy } => {
                self.change_owner(owner, Change::Boundary(policy.unwrap_or_default())).await
            }
            BoundaryCommand::Put { owner, document: Some(document), .. } if owner.role => {
                let role = Some(self.role_name(owner.name));
                let request = pb::PutRoleBoundaryRequest { role, document: read(&document, DocumentKind::Identity)? };
                self.show_role(&self.change_roles(RolesClient::put_role_boundary, request).await?)
            }
            BoundaryCommand::Put { owner, document: Some(document), .. } => {
                let user = Some(self.user_name(owner.name));
                let request = pb::PutBoundaryRequest { user, document: read(&document, DocumentKind::Identity)? };
                self.show_user(&self.change_users(IdentityClient::put_boundary, request).await?)
            }
            BoundaryCommand::Delete { owner } if owner.role => {
                let role = self.role_name(owner.name);
                self.show_role(&self.change_roles(RolesClient::delete_role_boundary, role).await?)
            }
            BoundaryCommand::Delete { owner } => {
                let user = self.user_name(owner.name);
                self.show_user(&self.change_users(IdentityClient::delete_boundary, user).await?)
            }
        }
    }

    /// Changes a user or role, and prints it afterwards.
    pub(super) async fn change_owner(&self, owner: Owner, change: Change) -> anyhow::Result<()> {
        let kind = if owner.role { pb::EntityKind::Role } else { pb::EntityKind::User };
        self.change_and_show(kind, owner.name, change).await
    }

    async fn policies(&self, owner: &Owner) -> anyhow::Result<BTreeMap<String, String>> {
        Ok(if owner.role {
            self.described_role(owner.name.clone()).await?.policies
        } else {
            self.described_user(owner.name.clone()).await?.policies
        })
    }
}
