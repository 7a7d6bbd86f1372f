//! The switch of the IAM API.

use super::super::confirm::confirm;
use super::{IdentityClient, Target};
use clap::Subcommand;
use kms_proto::cluster::v1 as pb;
use serde_json::json;

#[derive(Debug, Subcommand)]
pub(super) enum IamApiCommand {
    /// Show whether the IAM API is served, and the principals whose policies allow its actions.
    Status,
    /// Serve the IAM API in all Regions. Policies with "Action": "*" then allow changing users, roles and policies.
    Enable {
        /// Do not ask for confirmation.
        #[arg(long)]
        yes: bool,
    },
    /// Refuse all calls of the IAM API. Users, roles and policies stay in force.
    #[command(after_help = "Examples:
  meridian identity iam-api disable --cluster prod")]
    Disable,
}

impl Target {
    pub(super) async fn iam_api(self, command: IamApiCommand) -> anyhow::Result<()> {
        let mut api = self.answered(self.users()?.describe_iam_api(pb::DescribeIamApiRequest {})).await?;
        let wanted = match command {
            IamApiCommand::Status => None,
            IamApiCommand::Enable { yes } => {
                if !api.enabled {
                    confirm(&format!("This switches the IAM API on in all Regions.\n{}\n", allowed(&api)), yes)?;
                }
                Some(true)
            }
            IamApiCommand::Disable => Some(false),
        };
        if let Some(enabled) = wanted {
            api = self.change_users(IdentityClient::switch_iam_api, pb::SwitchIamApiRequest { enabled }).await?;
        }
        let text = format!("The IAM API is {}.\n{}", if api.enabled { "on" } else { "off" }, allowed(&api));
        let value =
            json!({ "enabled": api.enabled, "allowed_principals": api.allowed_principals, "truncated": api.truncated });
        self.done(&text, value)
    }
}

fn allowed(api: &pb::IamApi) -> String {
    if api.allowed_principals.is_empty() {
        return "No enabled principal has a policy that allows its actions.".to_owned();
    }
    let more = if api.truncated { "\n  and more" } else { "" };
    format!(
        "These principals have policies that allow some of its actions:\n  {}{more}",
        api.allowed_principals.join("\n  ")
    )
}
