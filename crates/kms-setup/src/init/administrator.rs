//! The first administrator: in the principals file of every Region, and in a configuration for AWS's tools.

use super::members::Member;
use anyhow::Context as _;
use base64::Engine as _;
use kms_core::control::RegionRole;
use kms_node::config::quote;
use kms_types::{AccountId, Partition};
use std::path::Path;
use zeroize::Zeroizing;

pub(super) struct Administrator {
    access_key: String,
    secret_key: Zeroizing<String>,
}

impl Administrator {
    /// Draws new credentials.
    pub(super) fn generate() -> anyhow::Result<Self> {
        let mut secret = Zeroizing::new([0_u8; 30]);
        getrandom::fill(secret.as_mut_slice()).context("no random bytes")?;
        let mut id = [0_u8; 6];
        getrandom::fill(&mut id).context("no random bytes")?;
        Ok(Self {
            access_key: format!("MERIDIAN{}", hex::encode_upper(id)),
            secret_key: Zeroizing::new(base64::engine::general_purpose::STANDARD.encode(secret.as_slice())),
        })
    }

    /// Returns the principals file, which is the same in every Region.
    pub(super) fn principals(&self, partition: Partition, account: AccountId) -> Zeroizing<String> {
        Zeroizing::new(format!(
            "# The principals of this Region. Use the same file in every Region.\n[[principal]]\n\
             access_key = {}\nsecret_key = {}\n\
             arn = {}\naccount = {}\nadministrator = true\n",
            quote(&self.access_key),
            quote(&self.secret_key),
            quote(&format!("arn:{partition}:iam::{account}:user/administrator")),
            quote(account.as_str()),
        ))
    }

    /// Returns a file for `AWS_CONFIG_FILE`, with a profile for each Region. The default is the first Region. AWS's
    /// tools resolve `authority` from their working directory, so it must be absolute.
    pub(super) fn aws_config(&self, members: &[Member], authority: &Path) -> Zeroizing<String> {
        let regions = members.iter().filter(|member| member.node.role == RegionRole::Full);
        let named = regions.map(|member| (format!("profile {}", member.node.region), member));
        let mut text = Zeroizing::new(
            "# For AWS_CONFIG_FILE. It has the secret key of the cluster's first administrator.\n\
             # A profile of the same name in ~/.aws/credentials takes precedence over the key.\n"
                .to_owned(),
        );
        for (section, member) in members.first().map(|first| ("default".to_owned(), first)).into_iter().chain(named) {
            text.push_str(&Zeroizing::new(format!(
                "\n[{section}]\nregion = {}\nendpoint_url = {}\nca_bundle = {}\n\
                 aws_access_key_id = {}\naws_secret_access_key = {}\n",
                member.node.region,
                member.endpoint,
                authority.display(),
                self.access_key,
                self.secret_key.as_str(),
            )));
        }
        text
    }
}
