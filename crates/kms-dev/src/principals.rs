//! The principals file that a development cluster writes for itself: the administrator, and the users with fixed access keys.

use kms_tls::pki;
use kms_types::{ClusterId, Partition};
use serde::Serialize;
use std::collections::BTreeMap;

/// Access key of the development administrator, which is also its name.
pub const ACCESS_KEY: &str = "meridian";
const SECRET_KEY: &str = "meridian-dev";
const ACCOUNT: &str = "111122223333";
const HEAD: &str = "# Development credentials. Never use them where others can reach the endpoints.\n";

/// What a seed fixes.
#[derive(Default)]
pub(crate) struct Principals {
    pub(crate) account: Option<String>,
    /// A further access key of the administrator, with its secret.
    pub(crate) administrator: Option<[String; 2]>,
    pub(crate) users: Vec<User>,
}

/// A user with a fixed access key.
pub(crate) struct User {
    pub(crate) name: String,
    /// The access key ID and its secret.
    pub(crate) access_key: [String; 2],
    pub(crate) policies: Vec<String>,
    pub(crate) tags: BTreeMap<String, String>,
}

#[derive(Default, Serialize)]
struct Section<'a> {
    access_key: &'a str,
    secret_key: &'a str,
    account: &'a str,
    administrator: bool,
    arn: String,
    certificate: Option<String>,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    policies: &'a [String],
    tags: Option<&'a BTreeMap<String, String>>,
}

impl Principals {
    /// Returns the text of the file. Its first section is the one that `meridian dev env` uses.
    pub(crate) fn render(&self, cluster_id: &ClusterId, partition: Partition) -> anyhow::Result<String> {
        let account = self.account.as_deref().unwrap_or(ACCOUNT);
        let section = |name: &str, access_key, secret_key| Section {
            access_key,
            secret_key,
            account,
            arn: format!("arn:{partition}:iam::{account}:user/{name}"),
            ..Section::default()
        };

        let mut sections = Vec::new();
        if let Some([access_key, secret_key]) = &self.administrator {
            sections.push(Section { administrator: true, ..section(ACCESS_KEY, access_key, secret_key) });
        }
        let certificate = Some(pki::principal_uri(cluster_id, ACCESS_KEY));
        sections.push(Section { administrator: true, certificate, ..section(ACCESS_KEY, ACCESS_KEY, SECRET_KEY) });
        for User { name, access_key: [access_key, secret_key], policies, tags } in &self.users {
            let tags = Some(tags).filter(|tags| !tags.is_empty());
            sections.push(Section { policies, tags, ..section(name, access_key, secret_key) });
        }
        Ok(format!("{HEAD}{}", toml::to_string(&BTreeMap::from([("principal", sections)]))?))
    }
}
