//! The directory that an earlier run of a command has written for the same node.

use super::node_file::NodeFile;
use super::{Request, authority, base_of, names};
use crate::certificate_names::{hosts_in, hosts_of};
use crate::node_directory::{NODE_TOML, ROOT_KEY};
use kms_client::members::{Member, MemberList};
use kms_types::{ClusterId, RegionName};

impl Request<'_> {
    /// Returns whether the directory has the configuration of any node.
    pub fn has_node_file(&self) -> bool {
        self.path.join(NODE_TOML).exists()
    }

    /// Applies the options and names to the directory of `member`. Returns `false` and changes nothing if the directory
    /// is not that member's, or if it lacks a secret and `needs_secrets` is set.
    ///
    /// # Errors
    /// Fails when a file cannot be read or written.
    pub fn update(
        &self,
        cluster_id: &ClusterId,
        members: &MemberList,
        member: &Member,
        needs_secrets: bool,
    ) -> anyhow::Result<bool> {
        let Some(before) = NodeFile::read(&self.path)? else { return Ok(false) };
        if !before.is_for(member.node_id) || needs_secrets && !self.has_secrets(&before) {
            return Ok(false);
        }

        let region = RegionName::parse(&member.region)?;
        let mut after = before.clone();
        // The members have the node's gRPC port already, and a proxy may forward it to another one.
        after.apply(self.options.without_grpc_port());
        names::set_url(&mut after, &self.api_names, &region, members, base_of(self.cluster_file));

        if self.add_names(cluster_id, &region, &member.address)? || after != before {
            after.write(None)?;
            (self.note)(format!("{} has changed. Copy it again, and restart the node.", self.path.display()));
        }
        Ok(true)
    }

    fn has_secrets(&self, file: &NodeFile) -> bool {
        let has_root_key = !file.names_root_key_file() || self.path.join(ROOT_KEY).exists();
        has_root_key && self.path.join("node-key.pem").exists()
    }

    /// Gives the directory a new certificate if its own lacks one of the API's names. Returns whether it did.
    fn add_names(&self, cluster_id: &ClusterId, region: &RegionName, address: &str) -> anyhow::Result<bool> {
        let present = hosts_in(&self.path.join("node.pem"));
        let given = self.api_names.of(region);
        if given.iter().all(|name| present.contains(name)) {
            return Ok(false);
        }

        let names = [hosts_of(&self.path, address)?, given].concat();
        authority(cluster_id, base_of(self.cluster_file))?.issue_region(region, &names)?.replace(&self.path, "node")?;
        Ok(true)
    }
}
