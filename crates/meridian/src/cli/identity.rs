//! `meridian identity`: users and roles, their access keys and their policies, for all Regions.

mod documents;
mod entities;
mod iam_api;
mod managed;
mod policies;
mod roles;
mod users;
mod view;

use super::cluster::ClusterArgs;
use crate::exit::Failure;
use crate::output::{self, Format};
use clap::{Args, Subcommand};
use kms_client::{Client, Majority};
use kms_proto::cluster::v1 as pb;
use kms_proto::cluster::v1::identity_client::IdentityClient;
use kms_proto::cluster::v1::roles_client::RolesClient;
use kms_proto::rpc::Reply;
use kms_types::RegionName;
use serde_json::Value;
use std::future::Future;
use tonic::{Response, Status};

/// Manage users, roles, access keys and identity policies, which are the same in every Region.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  meridian identity user create alice
  meridian identity access-key create alice            shows the secret, only this time
  meridian identity policy put alice use-keys --document policy.json
  meridian identity user disable alice                 in every reachable Region within a second
  meridian identity role create operator --trust trust.json
  meridian identity policy put operator use-keys --role --document policy.json
  meridian identity managed-policy create use-keys --document policy.json
  meridian identity managed-policy attach use-keys operator --role
  meridian identity iam-api status                     is the IAM API served, and who may call it
  meridian identity session-key rotate --end-sessions  end all sessions of all roles

A user or role with the name of a deleted one gets none of its access. Names in key policies, grants
and trust policies mean the principal that had the name when they were written, or the first that
gets it.

Changes need a majority of Regions. The command finds a Region that reaches one, or uses --region. A
disconnected Region accepts the users and sessions that it knows for its lease (identity.lease in
node.toml, 1h by default), and then refuses all of them. Principals of the principals file stay
valid.")]
pub(crate) struct IdentityArgs {
    #[command(subcommand)]
    command: IdentityCommand,
    #[command(flatten)]
    cluster: ClusterArgs,
    /// Ask only this Region [default: one that reaches a majority; for a question, the one with the newest state].
    #[arg(long, value_name = "REGION", global = true)]
    region: Option<String>,
    /// Account of the user or role [default: that of the cluster's principals files, if they have only one].
    #[arg(long, value_name = "DIGITS", global = true)]
    account: Option<String>,
    /// Output format.
    #[arg(long, value_enum, default_value_t, global = true)]
    output: Format,
}

#[derive(Debug, Subcommand)]
enum IdentityCommand {
    /// Manage users.
    #[command(subcommand)]
    User(users::UserCommand),
    /// Manage roles, which principals assume for a limited time.
    #[command(subcommand)]
    Role(roles::RoleCommand),
    /// Manage the access keys of users.
    #[command(subcommand)]
    AccessKey(users::AccessKeyCommand),
    /// Manage the inline policies of users and roles.
    #[command(subcommand)]
    Policy(policies::PolicyCommand),
    /// Manage policies with versions, which can be attached to several users and roles.
    #[command(subcommand)]
    ManagedPolicy(managed::ManagedPolicyCommand),
    /// Manage the tags of users, roles and managed policies.
    #[command(subcommand)]
    Tag(entities::TagCommand),
    /// Switch the IAM API on or off, through which principals manage all of this.
    #[command(subcommand)]
    IamApi(iam_api::IamApiCommand),
    /// Manage the permissions boundaries of users and roles.
    #[command(subcommand)]
    Boundary(policies::BoundaryCommand),
    /// Manage the keys that encrypt session tokens. The Regions create a new one every day.
    #[command(subcommand)]
    SessionKey(roles::SessionKeyCommand),
}

pub(crate) fn run(args: IdentityArgs) -> anyhow::Result<()> {
    let client = args.cluster.connect()?;
    super::runtime()?.block_on(async {
        let majority = match &args.region {
            Some(region) => Majority::only_through(&client, client.known(region)?),
            None if args.command.is_question() => Majority::only_through(&client, client.newest().await?),
            None => Majority::find(&client).await?,
        };
        let account = match args.account {
            Some(account) => account,
            None if args.command.is_about_an_account() => own_account(&client, &majority.region()).await?,
            None => String::new(),
        };
        let target = Target { client, majority, account, output: args.output };
        match args.command {
            IdentityCommand::User(command) => target.user(command).await,
            IdentityCommand::Role(command) => target.role(command).await,
            IdentityCommand::AccessKey(command) => target.access_key(command).await,
            IdentityCommand::Policy(command) => target.policy(command).await,
            IdentityCommand::ManagedPolicy(command) => target.managed_policy(command).await,
            IdentityCommand::Tag(command) => target.tag(command).await,
            IdentityCommand::IamApi(command) => target.iam_api(command).await,
            IdentityCommand::Boundary(command) => target.boundary(command).await,
            IdentityCommand::SessionKey(command) => target.session_key(command).await,
        }
    })
}

impl IdentityCommand {
    /// Returns whether the command changes nothing, and so needs no majority.
    const fn is_question(&self) -> bool {
        use managed::ManagedPolicyCommand as Managed;
        use policies::PolicyCommand;
        use roles::{RoleCommand, SessionKeyCommand};
        use users::{AccessKeyCommand, UserCommand};
        matches!(
            self,
            Self::User(UserCommand::List | UserCommand::Describe { .. })
                | Self::Role(RoleCommand::List | RoleCommand::Describe { .. })
                | Self::AccessKey(AccessKeyCommand::List { .. })
                | Self::Policy(PolicyCommand::List { .. } | PolicyCommand::Get { .. })
                | Self::ManagedPolicy(Managed::List | Managed::Describe { .. } | Managed::Get { .. })
                | Self::IamApi(iam_api::IamApiCommand::Status)
                | Self::SessionKey(SessionKeyCommand::List)
        )
    }

    /// Returns whether the command names a user or a role, and so needs an account.
    const fn is_about_an_account(&self) -> bool {
        use roles::RoleCommand;
        use users::{AccessKeyCommand, UserCommand};
        match self {
            Self::User(command) => !matches!(command, UserCommand::List),
            Self::Role(command) => !matches!(command, RoleCommand::List),
            Self::AccessKey(command) => {
                matches!(command, AccessKeyCommand::Create { .. } | AccessKeyCommand::List { .. })
            }
            Self::Policy(_) | Self::ManagedPolicy(_) | Self::Tag(_) | Self::Boundary(_) => true,
            Self::SessionKey(_) | Self::IamApi(_) => false,
        }
    }
}

/// Returns the account of the cluster, which a Region reads from its principals file.
async fn own_account(client: &Client, region: &RegionName) -> anyhow::Result<String> {
    let mut accounts = client.status_of(region).await?.accounts;
    // A witness has no principals.
    for other in client.regions().filter(|other| *other != region) {
        if accounts.is_empty() {
            accounts = client.status_of(other).await.map(|status| status.accounts).unwrap_or_default();
        }
    }
    Ok(choose_account(region, &accounts)?)
}

fn choose_account(region: &RegionName, accounts: &[String]) -> Result<String, Failure> {
    match accounts {
        [account] => Ok(account.clone()),
        [] => Err(Failure::usage(format!("Region {region} does not report its account; add --account"))),
        several => {
            let several = several.join(", ");
            Err(Failure::usage(format!("the principals file has the accounts {several}; add --account")))
        }
    }
}

/// The Region and account of a command.
struct Target {
    client: Client,
    majority: Majority,
    account: String,
    output: Format,
}

impl Target {
    fn user_name(&self, name: String) -> pb::UserName {
        pb::UserName { account: self.account.clone(), name }
    }

    fn role_name(&self, name: String) -> pb::RoleName {
        pb::RoleName { account: self.account.clone(), name }
    }

    fn users(&self) -> kms_client::Result<IdentityClient> {
        self.client.identity(&self.majority.region())
    }

    fn roles(&self) -> kms_client::Result<RolesClient> {
        self.client.roles(&self.majority.region())
    }

    async fn answered<T>(&self, call: impl Future<Output = Result<Response<T>, Status>>) -> anyhow::Result<T> {
        Ok(self.client.ask(&self.majority.region(), call).await?)
    }

    /// Makes a change of users or managed policies.
    async fn change_users<R, T>(
        &self,
        call: fn(&mut IdentityClient, R) -> Reply<'_, T>,
        request: R,
    ) -> anyhow::Result<T> {
        self.change(call(&mut self.users()?, request)).await
    }

    /// Makes a change of roles.
    async fn change_roles<R, T>(&self, call: fn(&mut RolesClient, R) -> Reply<'_, T>, request: R) -> anyhow::Result<T> {
        self.change(call(&mut self.roles()?, request)).await
    }

    /// Makes a change without repeating it. A first attempt that arrives late could undo a later revocation.
    async fn change<T>(&self, call: Reply<'_, T>) -> anyhow::Result<T> {
        let change = |region| async move { self.client.change(&region, call).await };
        Ok(self.majority.change_once(change).await?)
    }

    fn done(&self, text: &str, value: Value) -> anyhow::Result<()> {
        match self.output {
            Format::Json => output::json(&value),
            Format::Table => {
                output::line(text);
                Ok(())
            }
        }
    }
}

fn tag(value: &str) -> Result<(String, String), String> {
    let pair = value.split_once('=').filter(|(key, _)| !key.is_empty());
    pair.map(|(key, value)| (key.to_owned(), value.to_owned())).ok_or_else(|| "must be KEY=VALUE".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_account_is_the_clusters_own_unless_it_has_several() {
        let region = RegionName::parse("us-east-1").unwrap();
        let choose = |accounts: &[&str]| {
            let accounts: Vec<String> = accounts.iter().map(|account| (*account).to_owned()).collect();
            choose_account(&region, &accounts).map_err(|failure| failure.to_string())
        };
        assert_eq!(choose(&["999988887777"]).unwrap(), "999988887777");
        assert!(choose(&["111122223333", "999988887777"]).unwrap_err().contains("111122223333, 999988887777"));
        assert!(choose(&[]).unwrap_err().contains("add --account"));
    }
}
