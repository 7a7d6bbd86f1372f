//! Roles, and the keys that encrypt session tokens.

use super::super::confirm::confirm;
use super::documents::read;
use super::view::{Listing, role_json, role_row};
use super::{RolesClient, Target, tag};
use crate::cli::time;
use crate::output::{self, Format};
use clap::Subcommand;
use futures::TryStreamExt as _;
use kms_client::paging;
use kms_client::text::time;
use kms_policy::DocumentKind;
use kms_proto::cluster::v1 as pb;
use pb::change_entity_request::Change;
use serde_json::{Value, json};
use std::path::PathBuf;

#[derive(Debug, Subcommand)]
pub(super) enum RoleCommand {
    /// Create a role without any permissions.
    Create {
        /// Name.
        name: String,
        /// File with the trust policy, which names the principals that can assume the role.
        #[arg(long, value_name = "FILE")]
        trust: PathBuf,
        /// Longest session, 1h to 12h. A bare number means seconds [default: 1h].
        #[arg(long, value_name = "DURATION", value_parser = time::whole(time::SECONDS, 0..=u32::MAX))]
        max_session: Option<u32>,
        /// Path in the ARN.
        #[arg(long, default_value = "/")]
        path: String,
        /// Tag; may be repeated.
        #[arg(long = "tag", value_name = "KEY=VALUE", value_parser = tag)]
        tags: Vec<(String, String)>,
    },
    /// List the roles of all accounts.
    List,
    /// Show one role with its policies.
    Describe {
        /// Name.
        name: String,
    },
    /// Disable a role. Its sessions are refused too.
    #[command(after_help = "Examples:
  meridian identity role disable Reader --cluster prod")]
    Disable {
        /// Name.
        name: String,
    },
    /// Enable a role again. Sessions that have not expired are accepted again.
    Enable {
        /// Name.
        name: String,
    },
    /// Delete a role with its policies. Its sessions end.
    Delete {
        /// Name.
        name: String,
        /// Do not ask for confirmation. Without a terminal, the command never asks.
        #[arg(long)]
        yes: bool,
    },
    /// Replace the trust policy. Existing sessions stay valid.
    Trust {
        /// Name.
        name: String,
        /// File with the trust policy.
        #[arg(long, value_name = "FILE")]
        document: PathBuf,
    },
    /// Change the longest session. Existing sessions keep their end.
    MaxSession {
        /// Name.
        name: String,
        /// 1h to 12h. A bare number means seconds.
        #[arg(value_name = "DURATION", value_parser = time::whole(time::SECONDS, 0..=u32::MAX))]
        seconds: u32,
    },
    /// Replace the description.
    Description {
        /// Name.
        name: String,
        /// At most 1,000 characters; empty for none.
        text: String,
    },
}

#[derive(Debug, Subcommand)]
pub(super) enum SessionKeyCommand {
    /// Create a new key now.
    #[command(after_help = "Examples:
  meridian identity session-key rotate --end-sessions --cluster prod")]
    Rotate {
        /// Also delete the older keys, which ends all existing sessions of all roles.
        #[arg(long)]
        end_sessions: bool,
        /// Do not ask for confirmation before sessions end.
        #[arg(long)]
        yes: bool,
    },
    /// List the present keys.
    List,
}

impl Target {
    pub(super) async fn role(self, command: RoleCommand) -> anyhow::Result<()> {
        match command {
            RoleCommand::Create { name, trust, max_session, path, tags } => {
                let request = pb::CreateRoleRequest {
                    role: Some(self.role_name(name)),
                    path,
                    trust: read(&trust, DocumentKind::Trust)?,
                    max_session_seconds: max_session,
                    tags: tags.into_iter().collect(),
                };
                self.show_role(&self.change_roles(RolesClient::create_role, request).await?)
            }
            RoleCommand::List => {
                let mut listing = Listing::new(self.output);
                let client = &self.client;
                let region = &self.majority.region();
                let roles = &self.roles()?;
                let mut pages = paging::pages(|after| async move {
                    let request = pb::ListRolesRequest { account: String::new(), paged: true, after };
                    let page = client.ask(region, roles.clone().list_roles(request)).await?;
                    Ok(paging::after_last(page.roles, page.truncated, |role| role.role.clone()))
                });
                while let Some(page) = pages.try_next().await? {
                    page.iter().try_for_each(|role| listing.add(role_json(role), role_row(role)))?;
                }
                listing.end(&["ROLE", "STATE", "LONGEST SESSION", "POLICIES"]);
                Ok(())
            }
            RoleCommand::Describe { name } => self.show_role(&self.described_role(name).await?),
            RoleCommand::Disable { name } => self.enable_role(name, false).await,
            RoleCommand::Enable { name } => self.enable_role(name, true).await,
            RoleCommand::Delete { name, yes } => {
                confirm(&format!("This deletes the role {name} with its policies, and ends its sessions."), yes)?;
                let request = self.role_name(name.clone());
                self.change_roles(RolesClient::delete_role, request).await?;
                self.done(&format!("role {name} is deleted"), json!({ "role": name, "deleted": true }))
            }
            RoleCommand::Trust { name, document } => {
                let role = Some(self.role_name(name));
                let request = pb::PutRoleTrustRequest { role, document: read(&document, DocumentKind::Trust)? };
                self.show_role(&self.change_roles(RolesClient::put_role_trust, request).await?)
            }
            RoleCommand::Description { name, text } => {
                self.change_and_show(pb::EntityKind::Role, name, Change::Description(text)).await
            }
            RoleCommand::MaxSession { name, seconds } => {
                let role = Some(self.role_name(name));
                let request = pb::SetRoleMaxSessionRequest { role, max_session_seconds: seconds };
                self.show_role(&self.change_roles(RolesClient::set_role_max_session, request).await?)
            }
        }
    }

    async fn enable_role(self, name: String, enabled: bool) -> anyhow::Result<()> {
        let request = pb::EnableRoleRequest { role: Some(self.role_name(name)), enabled };
        self.show_role(&self.change_roles(RolesClient::enable_role, request).await?)
    }

    pub(super) async fn described_role(&self, name: String) -> anyhow::Result<pb::Role> {
        self.answered(self.roles()?.describe_role(self.role_name(name))).await
    }

    pub(super) async fn session_key(self, command: SessionKeyCommand) -> anyhow::Result<()> {
        match command {
            SessionKeyCommand::Rotate { end_sessions, yes } => {
                if end_sessions {
                    confirm("This ends all sessions of all roles.", yes)?;
                }
                let request = pb::RotateSessionKeyRequest { end_sessions };
                let epoch = self.change_roles(RolesClient::rotate_session_key, request).await?.epoch;
                let ended = if end_sessions { "; all earlier sessions have ended" } else { "" };
                let value = json!({ "epoch": epoch, "sessions_ended": end_sessions });
                self.done(&format!("new sessions use the session token key of epoch {epoch}{ended}"), value)
            }
            SessionKeyCommand::List => {
                let request = pb::ListSessionKeysRequest {};
                let keys = self.answered(self.roles()?.list_session_keys(request)).await?.session_keys;
                if self.output == Format::Json {
                    return output::json(&keys.iter().map(session_key_json).collect::<Vec<_>>());
                }
                let newest = keys.last().map(|key| key.epoch);
                let rows = keys.iter().map(|key| {
                    let state = if Some(key.epoch) == newest { "seals" } else { "opens" };
                    let missing = if key.missing_in.is_empty() { "-".to_owned() } else { key.missing_in.join(", ") };
                    vec![key.epoch.to_string(), state.to_owned(), time(key.created_at_ms), missing]
                });
                output::line(output::table(&["EPOCH", "STATE", "CREATED", "NOT YET IN"], rows));
                Ok(())
            }
        }
    }
}

fn session_key_json(key: &pb::SessionKey) -> Value {
    json!({ "epoch": key.epoch, "created_at_ms": key.created_at_ms, "missing_in": key.missing_in })
}
