//! Changes that users, roles and managed policies share, such as tags.

use super::{IdentityClient, Target, tag};
use clap::{Args, Subcommand};
use kms_proto::cluster::v1 as pb;
use pb::EntityKind;
use pb::change_entity_request::{Change, Tag, Untag};

/// The owner of tags. A user, a role and a managed policy can have the same name.
#[derive(Debug, Args)]
pub(super) struct Tagged {
    /// Name of the user, or of the role or managed policy.
    name: String,
    /// The name is that of a role.
    #[arg(long)]
    role: bool,
    /// The name is that of a managed policy.
    #[arg(long, conflicts_with = "role")]
    policy: bool,
}

#[derive(Debug, Subcommand)]
pub(super) enum TagCommand {
    /// Add or replace tags.
    Put {
        #[command(flatten)]
        owner: Tagged,
        /// The tags.
        #[arg(required = true, value_name = "KEY=VALUE", value_parser = tag)]
        tags: Vec<(String, String)>,
    },
    /// Remove tags.
    Delete {
        #[command(flatten)]
        owner: Tagged,
        /// The keys of the tags.
        #[arg(required = true, value_name = "KEY")]
        keys: Vec<String>,
    },
}

impl Target {
    pub(super) async fn tag(self, command: TagCommand) -> anyhow::Result<()> {
        let (owner, change) = match command {
            TagCommand::Put { owner, tags } => (owner, Change::Tag(Tag { tags: tags.into_iter().collect() })),
            TagCommand::Delete { owner, keys } => (owner, Change::Untag(Untag { keys })),
        };
        let kind = match owner {
            Tagged { role: true, .. } => EntityKind::Role,
            Tagged { policy: true, .. } => EntityKind::Policy,
            Tagged { .. } => EntityKind::User,
        };
        self.change_and_show(kind, owner.name, change).await
    }

    pub(super) fn entity_name(&self, kind: EntityKind, name: String) -> pb::EntityName {
        pb::EntityName { account: self.account.clone(), kind: kind.into(), name }
    }

    pub(super) async fn change_entity(&self, kind: EntityKind, name: String, change: Change) -> anyhow::Result<()> {
        // Changes find a name in any letter case. The other commands on users and roles do not, so these agree with them.
        match kind {
            EntityKind::User => drop(self.described_user(name.clone()).await?),
            EntityKind::Role => drop(self.described_role(name.clone()).await?),
            EntityKind::Policy | EntityKind::Unspecified => {}
        }

        let request = pb::ChangeEntityRequest { entity: Some(self.entity_name(kind, name)), change: Some(change) };
        self.change_users(IdentityClient::change_entity, request).await.map(drop)
    }

    /// Makes a change, and prints the user, role or managed policy afterwards.
    pub(super) async fn change_and_show(&self, kind: EntityKind, name: String, change: Change) -> anyhow::Result<()> {
        self.change_entity(kind, name.clone(), change).await?;
        match kind {
            EntityKind::Role => self.show_role(&self.described_role(name).await?),
            EntityKind::Policy => self.show_policy(&self.described_policy(name).await?),
            EntityKind::User | EntityKind::Unspecified => self.show_user(&self.described_user(name).await?),
        }
    }
}
