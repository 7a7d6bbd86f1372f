//! What a saved cluster must answer, as `saved_clusters/facts.py` writes it, and the comparison with the answers.

use crate::http1::RawRequest;
use crate::installed::Installed;
use crate::sigv4::Signer;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;

/// Describes how an answer differs from a fact.
pub(super) type Difference = String;

/// The facts of one cluster.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Facts {
    /// Its format level.
    pub level: u32,
    /// The Region that was stopped early.
    pub lagging: Option<String>,
    /// The administrator and the users, also deleted ones.
    pub users: Vec<User>,
    /// Each key in each of its Regions.
    pub keys: Vec<Key>,
    /// The calls that must succeed, and those that must be refused.
    pub decryptions: Vec<Decryption>,
}

/// A principal with its credentials.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct User {
    /// Its name.
    pub name: String,
    /// Access key ID.
    pub access_key: String,
    /// Secret access key.
    pub secret_key: String,
}

/// A key in one Region.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Key {
    /// Its description, which is the same in all saved clusters.
    pub name: String,
    /// The Region.
    pub region: String,
    /// Key ID.
    pub id: String,
    /// Key state; `None` if the Region must not have the key.
    pub state: Option<String>,
    /// Primary Region; `None` for a single-Region key.
    pub primary: Option<String>,
    /// Number of completed rotations; `None` for imported material.
    pub rotations: Option<usize>,
    /// Names of its aliases.
    pub aliases: BTreeSet<String>,
    /// Its tags.
    pub tags: BTreeMap<String, String>,
    /// IDs of its grants.
    pub grants: BTreeSet<String>,
    /// Its policy; `None` for the default one.
    pub policy: Option<Value>,
    /// When it may be destroyed, in Unix seconds.
    pub deletion_date: Option<i64>,
    /// Whether the Region had yet to learn or finish a change of the key when it was saved.
    pub pending: bool,
}

/// A call of `Decrypt` by one user in one Region.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Decryption {
    /// Name of the caller.
    pub user: String,
    /// The Region.
    pub region: String,
    /// The plaintext.
    pub plaintext: String,
    /// The error code; `None` if the call must succeed.
    pub error: Option<String>,
    /// Whether the result depends on a change that the Region had yet to learn or finish when it was saved.
    pub pending: bool,
    /// The ciphertext in Base64.
    pub ciphertext: String,
}

impl Key {
    pub(super) async fn compare(&self, cluster: &Installed) -> Result<(), Difference> {
        let (_, described) = cluster.call(&self.region, "DescribeKey", &json!({ "KeyId": self.id })).await;
        let may_be_destroyed = self.deletion_date.is_some_and(|date| date <= jiff::Timestamp::now().as_second());
        if described["__type"] == "NotFoundException" && (self.state.is_none() || may_be_destroyed) {
            return Ok(());
        }
        let Some(metadata) = described.get("KeyMetadata") else {
            return Err(format!("DescribeKey of {} in {}: {described}", self.name, self.region));
        };

        self.same("state", metadata["KeyState"].as_str(), self.state.as_deref())?;
        self.same("description", metadata["Description"].as_str(), Some(self.name.as_str()))?;
        let primary = metadata["MultiRegionConfiguration"]["PrimaryKey"]["Region"].as_str();
        self.same("primary Region", primary, self.primary.as_deref())?;
        let deletion_date = metadata["DeletionDate"].as_f64().map(|seconds| seconds.floor().to_string());
        self.same("deletion date", deletion_date, self.deletion_date.map(|seconds| seconds.to_string()))?;

        self.compare_lists(cluster).await?;
        if let Some(policy) = &self.policy {
            let answer = self.ask(cluster, "GetKeyPolicy").await?;
            let found: Value = serde_json::from_str(&text(&answer["Policy"])).expect("a policy is JSON");
            self.same("policy", &found, policy)?;
        }
        Ok(())
    }

    async fn compare_lists(&self, cluster: &Installed) -> Result<(), Difference> {
        let aliases = self.list(cluster, "ListAliases", "Aliases").await?;
        self.same("aliases", &aliases.iter().map(|alias| text(&alias["AliasName"])).collect(), &self.aliases)?;

        let tags = self.list(cluster, "ListResourceTags", "Tags").await?;
        let tags = tags.iter().map(|tag| (text(&tag["TagKey"]), text(&tag["TagValue"]))).collect();
        self.same("tags", &tags, &self.tags)?;

        let grants = self.list(cluster, "ListGrants", "Grants").await?;
        self.same("grants", &grants.iter().map(|grant| text(&grant["GrantId"])).collect(), &self.grants)?;

        if let Some(rotations) = self.rotations {
            self.same("rotations", self.list(cluster, "ListKeyRotations", "Rotations").await?.len(), rotations)?;
        }
        Ok(())
    }

    async fn list(&self, cluster: &Installed, operation: &str, member: &str) -> Result<Vec<Value>, Difference> {
        let answer = self.ask(cluster, operation).await?;
        Ok(answer[member].as_array().expect("the answer has a list").clone())
    }

    async fn ask(&self, cluster: &Installed, operation: &str) -> Result<Value, Difference> {
        let (status, answer) = cluster.call(&self.region, operation, &json!({ "KeyId": self.id })).await;
        if status != 200 {
            return Err(format!("{operation} of {} in {}: {answer}", self.name, self.region));
        }
        Ok(answer)
    }

    fn same<T: PartialEq + Debug>(&self, what: &str, found: T, saved: T) -> Result<(), Difference> {
        if found != saved {
            return Err(format!("{what} of {} in {}: {found:?} instead of {saved:?}", self.name, self.region));
        }
        Ok(())
    }
}

impl Decryption {
    pub(super) async fn compare(&self, cluster: &Installed, users: &[User]) -> Result<(), Difference> {
        let user = users.iter().find(|user| user.name == self.user).expect("the facts have the user");
        let signer = Signer {
            access_key: user.access_key.clone(),
            secret_key: user.secret_key.clone(),
            region: self.region.clone(),
            service: "kms".to_owned(),
        };
        let address = cluster.api(&self.region);
        let body = json!({ "CiphertextBlob": self.ciphertext }).to_string();
        let request = RawRequest::signed(&address, &signer, "Decrypt", body);
        let response = request.send_tls(&address, &cluster.authority()).await;
        let answer = response.json();

        let call = format!("Decrypt of `{}` by {} in {}", self.plaintext, self.user, self.region);
        let is_as_saved = match &self.error {
            None => answer["Plaintext"] == STANDARD.encode(&self.plaintext),
            Some(error) => {
                assert!(self.pending || response.status != 200, "{call} is served instead of {error}");
                answer["__type"] == *error
            }
        };
        if !is_as_saved {
            return Err(format!("{call}: {answer}"));
        }
        Ok(())
    }
}

fn text(value: &Value) -> String {
    value.as_str().expect("a string").to_owned()
}
