//! Users and their access keys.

use super::super::confirm::confirm;
use super::view::{Listing, key_json, key_table, user_json, user_row};
use super::{IdentityClient, Target, tag};
use crate::output::{self, Format};
use clap::Subcommand;
use futures::TryStreamExt as _;
use kms_client::paging;
use kms_proto::cluster::v1 as pb;
use pb::change_entity_request::{Change, Rename};
use serde_json::json;

#[derive(Debug, Subcommand)]
pub(super) enum UserCommand {
    /// Create a user without any permissions.
    Create {
        /// Name.
        name: String,
        /// Path in the ARN.
        #[arg(long, default_value = "/")]
        path: String,
        /// SPIFFE URI of the client certificate that identifies the user on gRPC.
        #[arg(long, value_name = "URI")]
        certificate: Option<String>,
        /// Tag; may be repeated.
        #[arg(long = "tag", value_name = "KEY=VALUE", value_parser = tag)]
        tags: Vec<(String, String)>,
    },
    /// List the users of all accounts.
    List,
    /// Show one user with access keys and policies.
    Describe {
        /// Name.
        name: String,
    },
    /// Disable a user. Its access keys and certificate are refused.
    #[command(after_help = "Examples:
  meridian identity user disable orders --cluster prod")]
    Disable {
        /// Name.
        name: String,
    },
    /// Enable a user again.
    Enable {
        /// Name.
        name: String,
    },
    /// Give a user another name or path. Key policies, grants and trust policies that name its old ARN still mean it.
    #[command(group = clap::ArgGroup::new("new").required(true).multiple(true))]
    Rename {
        /// Name.
        name: String,
        /// New name.
        #[arg(long, value_name = "NAME", group = "new")]
        to: Option<String>,
        /// New path in the ARN.
        #[arg(long, group = "new")]
        path: Option<String>,
    },
    /// Delete a user with access keys and policies.
    Delete {
        /// Name.
        name: String,
        /// Do not ask for confirmation. Without a terminal, the command never asks.
        #[arg(long)]
        yes: bool,
    },
}

#[derive(Debug, Subcommand)]
pub(super) enum AccessKeyCommand {
    /// Create an access key, at most two for each user. The secret is shown only this time.
    #[command(after_help = "Examples:
  meridian identity access-key create orders --cluster prod")]
    Create {
        /// Name of the user.
        user: String,
        /// For an external key store of AWS KMS: print the file that AWS's console reads. The key works nowhere else.
        #[arg(long)]
        xks: bool,
    },
    /// List a user's access keys.
    #[command(after_help = "Examples:
  meridian identity access-key list orders --cluster prod")]
    List {
        /// Name of the user.
        user: String,
    },
    /// Disable an access key.
    #[command(after_help = "Examples:
  meridian identity access-key disable AKIAIOSFODNN7EXAMPLE --cluster prod")]
    Disable {
        /// Access key ID.
        id: String,
    },
    /// Enable an access key again.
    Enable {
        /// Access key ID.
        id: String,
    },
    /// Delete an access key.
    Delete {
        /// Access key ID.
        id: String,
    },
}

impl Target {
    pub(super) async fn user(self, command: UserCommand) -> anyhow::Result<()> {
        match command {
            UserCommand::Create { name, path, certificate, tags } => {
                let tags = tags.into_iter().collect();
                let certificate = certificate.unwrap_or_default();
                let request = pb::CreateUserRequest { user: Some(self.user_name(name)), path, certificate, tags };
                let user = self.change_users(IdentityClient::create_user, request).await?;
                self.show_user(&user)
            }
            UserCommand::List => {
                let mut listing = Listing::new(self.output);
                let client = &self.client;
                let region = &self.majority.region();
                let users = &self.users()?;
                let mut pages = paging::pages(|after| async move {
                    let request = pb::ListUsersRequest { account: String::new(), paged: true, after };
                    let page = client.ask(region, users.clone().list_users(request)).await?;
                    Ok(paging::after_last(page.users, page.truncated, |user| user.user.clone()))
                });
                while let Some(page) = pages.try_next().await? {
                    page.iter().try_for_each(|user| listing.add(user_json(user), user_row(user)))?;
                }
                listing.end(&["USER", "STATE", "ACCESS KEYS", "POLICIES"]);
                Ok(())
            }
            UserCommand::Describe { name } => {
                let user = self.described_user(name).await?;
                self.show_user(&user)
            }
            UserCommand::Rename { name, to, path } => {
                let renamed = to.clone().unwrap_or_else(|| name.clone());
                self.change_entity(pb::EntityKind::User, name, Change::Rename(Rename { name: to, path })).await?;
                self.show_user(&self.described_user(renamed).await?)
            }
            UserCommand::Disable { name } => self.enable_user(name, false).await,
            UserCommand::Enable { name } => self.enable_user(name, true).await,
            UserCommand::Delete { name, yes } => {
                confirm(&format!("This deletes the user {name} with its access keys and policies."), yes)?;
                let request = self.user_name(name.clone());
                self.change_users(IdentityClient::delete_user, request).await?;
                self.done(&format!("user {name} is deleted"), json!({ "user": name, "deleted": true }))
            }
        }
    }

    async fn enable_user(self, name: String, enabled: bool) -> anyhow::Result<()> {
        let request = pb::EnableUserRequest { user: Some(self.user_name(name)), enabled };
        let user = self.change_users(IdentityClient::enable_user, request).await?;
        self.show_user(&user)
    }

    pub(super) async fn access_key(self, command: AccessKeyCommand) -> anyhow::Result<()> {
        match command {
            AccessKeyCommand::Create { user, xks: true } => {
                let created = self.change_users(IdentityClient::create_xks_access_key, self.user_name(user)).await?;
                let id = created.access_key.unwrap_or_default().access_key_id;
                let credential = json!({ "AccessKeyId": id, "RawSecretAccessKey": created.secret_access_key });
                output::json(
                    &json!({ "XksProxyUriPath": kms_aws::XKS_PATH, "XksProxyAuthenticationCredential": credential }),
                )
            }
            AccessKeyCommand::Create { user, xks: false } => {
                let created = self.change_users(IdentityClient::create_access_key, self.user_name(user)).await?;
                let key = created.access_key.unwrap_or_default();
                let secret = created.secret_access_key;
                let text = format!(
                    "access key ID      {}\nsecret access key  {secret}\n\nThe secret is not shown again.",
                    key.access_key_id
                );
                let mut value = key_json(&key);
                value["secret_access_key"] = json!(secret);
                self.done(&text, value)
            }
            AccessKeyCommand::List { user } => {
                let user = self.described_user(user).await?;
                match self.output {
                    Format::Json => output::json(&user.access_keys.iter().map(key_json).collect::<Vec<_>>()),
                    Format::Table => {
                        output::line(key_table(&user.access_keys));
                        Ok(())
                    }
                }
            }
            AccessKeyCommand::Disable { id } => self.enable_key(id, false).await,
            AccessKeyCommand::Enable { id } => self.enable_key(id, true).await,
            AccessKeyCommand::Delete { id } => {
                let request = pb::DeleteAccessKeyRequest { access_key_id: id.clone() };
                self.change_users(IdentityClient::delete_access_key, request).await?;
                self.done(&format!("access key {id} is deleted"), json!({ "access_key_id": id, "deleted": true }))
            }
        }
    }

    async fn enable_key(self, id: String, enabled: bool) -> anyhow::Result<()> {
        let request = pb::EnableAccessKeyRequest { access_key_id: id.clone(), enabled };
        self.change_users(IdentityClient::enable_access_key, request).await?;
        let text = format!("access key {id} is {}", if enabled { "enabled" } else { "disabled" });
        self.done(&text, json!({ "access_key_id": id, "enabled": enabled }))
    }

    pub(super) async fn described_user(&self, name: String) -> anyhow::Result<pb::User> {
        self.answered(self.users()?.describe_user(self.user_name(name))).await
    }
}
