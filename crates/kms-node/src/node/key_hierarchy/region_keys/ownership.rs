//! Describes the difference when store and configuration do not match. The data is not changed.

use crate::config::NodeConfig;
use crate::error::NodeError;
use kms_control::StoreOwner;
use kms_crypto::{RegionKek, RootKey};
use kms_store::Store;
use kms_types::RegionName;

/// Compares the owner on record with the configuration, before the root key is read: a wrong name in `node.toml` must
/// not look like a wrong root key.
///
/// # Errors
/// Fails when the store belongs to another cluster, Region or node.
pub(super) fn check_owner(config: &NodeConfig, store: &dyn Store) -> anyhow::Result<()> {
    match StoreOwner::read(store)? {
        Some(owner) => Ok(compare(config, &owner)?),
        None => Ok(()),
    }
}

/// Names the keys of node.toml that differ from the store's owner.
pub(super) fn compare(config: &NodeConfig, owner: &StoreOwner) -> Result<(), NodeError> {
    let differences = [
        (owner.cluster_id != config.cluster_id, "cluster_id"),
        (owner.region != config.region, "region"),
        (owner.node_id != config.node_id, "node_id"),
    ];
    let wrong: Vec<&str> = differences.into_iter().filter_map(|(differs, key)| differs.then_some(key)).collect();
    if wrong.is_empty() {
        return Ok(());
    }
    let StoreOwner { cluster_id, region, node_id } = owner;
    Err(NodeError::configuration(format!(
        "the store belongs to Region {region} of cluster {cluster_id} (node {node_id}), but node.toml has Region {} of \
         cluster {} (node {}); correct {} in node.toml, or the data_dir, which is {}. Nothing was changed",
        config.region,
        config.cluster_id,
        config.node_id,
        wrong.join(" and "),
        config.data_dir.display(),
    )))
}

/// Explains why the check value of the root key is not the stored one. It is bound to cluster and Region as well, and a
/// store whose first start was interrupted has no owner on record yet.
pub(super) fn explain_mismatch(
    config: &NodeConfig,
    root: &RootKey,
    wrapped_keks: &[Vec<u8>],
    has_salt: bool,
) -> NodeError {
    let data_dir = config.data_dir.display();
    let opens = |region: &RegionName| wrapped_keks.iter().any(|kek| RegionKek::unwrap(kek, root, region).is_ok());
    if opens(&config.region) {
        return NodeError::configuration(format!(
            "the store in {data_dir} belongs to Region {} of another cluster, but node.toml has cluster {}; correct \
             cluster_id in node.toml. Nothing was changed",
            config.region, config.cluster_id,
        ));
    }
    if let Some(owner) = config.peers.iter().map(|peer| &peer.region).find(|region| opens(region)) {
        return NodeError::configuration(format!(
            "the store in {data_dir} belongs to Region {owner}, but node.toml has Region {}; correct region in \
             node.toml, or the data_dir. Nothing was changed",
            config.region,
        ));
    }
    let (source, hint) = (config.root_key.describe(), config.root_key.hint(has_salt));
    NodeError::configuration(format!(
        "{source} is not the one that opens the store in {data_dir} (Region {} of cluster {}). Give the Region its own \
         root key back{hint}. Keep the data: nothing else can open it, and nothing was changed",
        config.region, config.cluster_id,
    ))
}

/// Returns the error for a store whose root key came from a file, while the configuration has a passphrase.
pub(super) fn provider_changed(config: &NodeConfig) -> NodeError {
    NodeError::configuration(format!(
        "the store in {} was made with a root key from a file, but node.toml names a passphrase \
         (root_key.passphrase_file); name the file of the root key again (root_key.file). Nothing was changed",
        config.data_dir.display(),
    ))
}

#[cfg(test)]
pub(in crate::node) mod tests {
    use super::super::root::CHECK_KEY;
    use super::super::{RootKeyCheck, check_root_key, open};
    use crate::config::{NodeConfig, NodeTemplate, Peer, RootKeyPlace, create_root_key, raft_timing_ms};
    use crate::error::{FaultKind, NodeError};
    use crate::node::process::system::SystemEntropy;
    use kms_store::{Keyspace, MemoryStore, Store as _};
    use kms_types::{Partition, RegionName};
    use std::path::Path;

    const REGIONS: [&str; 2] = ["us-east-1", "eu-west-1"];

    /// Returns the configuration of a node in `directory`, with a root key in `root_key`.
    pub(in crate::node) fn config(directory: &Path, cluster_id: &str, number: usize, root_key: &str) -> NodeConfig {
        let regions = REGIONS.map(|region| RegionName::parse(region).unwrap());
        let peer = |(node_id, region): (u64, &RegionName)| {
            let role = kms_core::control::RegionRole::Full;
            Peer { region: region.clone(), node_id, address: "h:1".to_owned(), role }
        };
        let peers: Vec<_> = (1..).zip(&regions).map(peer).collect();
        let local = "127.0.0.1:1".parse().unwrap();
        let text = NodeTemplate {
            region: &regions[number - 1],
            partition: Partition::default(),
            cluster_id,
            node_id: u64::try_from(number).unwrap(),
            bootstrap: true,
            bootstraps_at_once: false,
            data_dir: "",
            api_listen: local,
            api_url: None,
            api_tls: None,
            grpc_listen: local,
            ops_listen: local,
            tls: ["a", "b", "c"],
            root_key: RootKeyPlace::File(root_key),
            principals_file: "p",
            attestation_roots: &[],
            oidc_issuers: &[],
            day_length: None,
            identity_lease: None,
            quotas: &[],
            aws_request_rates: false,
            checkpoint_interval: None,
            audit_retention: None,
            accepted_risks: Default::default(),
            backups: None,
            otlp_endpoint: None,
            raft_ms: raft_timing_ms(0),
            log_format: "text",
            peers: &peers,
        }
        .render()
        .replace("data_dir = \"\"", "data_dir = \".\"");
        let file = directory.join("node.toml");
        std::fs::write(&file, text).unwrap();
        NodeConfig::load(&file).unwrap()
    }

    #[test]
    fn the_check_compares_a_passphrase_and_the_owner_without_the_store() {
        let directory = tempfile::tempdir().unwrap();
        let (at, passphrase_file) = (directory.path(), directory.path().join("pass"));
        let root_key = crate::config::RootKeyProvider::Passphrase { passphrase_file: passphrase_file.clone() };
        let config = NodeConfig { root_key, ..config(at, "prod", 1, "unused") };
        kms_files::files::create_private(&passphrase_file, b"correct horse battery").unwrap();
        open(&config, &MemoryStore::default(), &SystemEntropy).unwrap();
        assert_eq!(check_root_key(&config).unwrap(), RootKeyCheck::Fits);
        let mistake = |config: &NodeConfig| check_root_key(config).unwrap_err().to_string();
        assert!(mistake(&NodeConfig { node_id: 2, ..config.clone() }).contains("correct node_id in node.toml"));
        std::fs::write(&passphrase_file, "\u{feff}correct horse battery").unwrap();
        assert!(mistake(&config).contains("begins with a byte-order mark"));
        std::fs::remove_file(at.join("store.toml")).unwrap();
        assert_eq!(check_root_key(&config).unwrap(), RootKeyCheck::SaltUnknown);
    }

    #[test]
    fn a_refusal_names_what_differs_and_advises_nothing_that_loses_data() {
        let directory = tempfile::tempdir().unwrap();
        let at = directory.path();
        for name in ["root.key", "other.key"] {
            create_root_key(&at.join(name)).unwrap();
        }
        kms_files::files::create_private(&at.join("pass"), b"correct horse battery").unwrap();
        let store = MemoryStore::default();
        open(&config(at, "prod", 1, "root.key"), &store, &SystemEntropy).unwrap();
        let refusal = |config: &NodeConfig| {
            let error = open(config, &store, &SystemEntropy).unwrap_err();
            let text = error.to_string();
            assert_eq!(NodeError::of(error).kind(), FaultKind::Configuration, "{text}");
            assert!(text.contains("othing was changed") && !text.contains("empty"), "{text}");
            text
        };
        let check = |config: &NodeConfig, expected: &str| {
            let text = refusal(config);
            assert!(text.contains(expected), "{text}");
        };
        let with_passphrase = || {
            config(at, "prod", 1, "root.key");
            let text = std::fs::read_to_string(at.join("node.toml")).unwrap();
            std::fs::write(at.join("node.toml"), text.replace("file = \"root.key\"", "passphrase_file = \"pass\""))
                .unwrap();
            NodeConfig::load(&at.join("node.toml")).unwrap()
        };
        // Before the owner is on record, as after an interrupted first start.
        check(&config(at, "test", 1, "root.key"), "correct cluster_id in node.toml");
        check(&config(at, "prod", 2, "root.key"), "belongs to Region us-east-1, but node.toml has Region eu-west-1");
        check(&config(at, "prod", 1, "other.key"), "other.key is not the one that opens the store");
        check(&with_passphrase(), "made with a root key from a file, but node.toml names a passphrase");

        store.put_durably(Keyspace::Node, b"raft/identity", b"node 1 of us-east-1 in cluster prod").unwrap();
        let belongs = "the store belongs to Region us-east-1 of cluster prod (node 1), but node.toml has Region";
        check(&config(at, "test", 1, "root.key"), &format!("{belongs} us-east-1 of cluster test (node 1)"));
        check(&config(at, "prod", 2, "other.key"), &format!("{belongs} eu-west-1 of cluster prod (node 2)"));
        check(&config(at, "prod", 1, "other.key"), "other.key is not the one that opens the store");
        assert!(store.get(Keyspace::Node, CHECK_KEY).unwrap().is_some());
        open(&config(at, "prod", 1, "root.key"), &store, &SystemEntropy).unwrap();
    }
}
