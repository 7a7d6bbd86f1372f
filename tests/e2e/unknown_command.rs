//! A node that finds a command of a later version in the control log stops, and reports what to do.

use kms_proto::peer::v1::{Entry, LogId, entry};
use kms_proto::state::v1::{ControlCommand, control_command};
use kms_store::{Keyspace, SledStore, Store as _, StoreOptions, WriteBatch};
use meridian_tests::installed::Installed;
use meridian_tests::{US, cli};
use prost::Message as _;
use serde_json::json;
use std::path::Path;

/// A format level of a version far in the future.
const LATER_LEVEL: u32 = 1_000;

/// Appends a command of a later version to the control log of a stopped node. Returns its index.
fn append_later_command(data_dir: &Path) -> u64 {
    let store = SledStore::open(&data_dir.join("store"), StoreOptions::default()).unwrap();
    let (_, last) = store.last(Keyspace::RaftLog).unwrap().unwrap();
    let last = Entry::decode(&last[..]).unwrap().log_id.unwrap();
    let command = ControlCommand {
        format: 1,
        proposal_id: vec![7; 16],
        region: US.to_owned(),
        at_ms: 1,
        body: Some(control_command::Body::RaiseFormat(LATER_LEVEL)),
    };
    let index = last.index + 1;
    let entry = Entry {
        log_id: Some(LogId { index, ..last }),
        payload: Some(entry::Payload::Command(command.encode_to_vec().into())),
    };
    let mut batch = WriteBatch::new();
    batch.put(index.to_be_bytes(), entry.encode_to_vec());
    store.write_durably(Keyspace::RaftLog, batch).unwrap();
    index
}

#[tokio::test]
async fn a_command_of_a_later_version_stops_the_node_with_the_reason() {
    let mut cluster = Installed::start(&[US], &[]).await;
    drop(cluster.done(US, "CreateKey", &json!({})).await);
    assert!(cluster.stop(US).success());
    let index = append_later_command(&cluster.data_dir(US));
    let config = cluster.directory().join(US).join("node.toml");
    // The first start commits the entry. The next one finds it committed.
    for _ in 0..2 {
        let stopped = cli::run(&["node", "--config", config.to_str().unwrap()]);
        // The exit code after which the systemd unit does not start the node again.
        assert_eq!(stopped.code, 64, "{stopped:?}");
        let reason =
            format!("entry {index} of the control log cannot be read: this version of Meridian reads format level");
        assert!(stopped.stderr.contains(&reason), "{stopped:?}");
        assert!(stopped.stderr.contains("install it here too"), "{stopped:?}");
    }
}
