//! Waits until a node is ready, and until a cluster works.

use crate::runtime_file::RuntimeFile;
use anyhow::Context as _;
use bytes::Bytes;
use http::{Request, Response};
use kms_client::Client;
use kms_http::HttpClient;
use kms_node::node::SEED_STEP;
use kms_proto::cluster::v1 as pb;
use kms_types::RegionName;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// Time between two questions; short because it adds to the start of a development cluster.
const INTERVAL: Duration = Duration::from_millis(15);
/// Longest wait for one answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);
/// Longest answer.
const ANSWER_BYTES_MAX: usize = 16 << 10;
/// What a node with a new disk waits for during a migration.
const FINISH_COMMAND: &str = "meridian upgrade finish";
/// Longest wait until a cluster without faults works.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(40);

/// Asks `/readyz` on the operations port until the node is ready, or waits for an operator because its store is stale. Returns
/// whether that was before the deadline.
pub(crate) async fn wait_ready(operations: SocketAddr, deadline: Duration) -> bool {
    wait_for(operations, deadline, is_up).await
}

/// Like [`wait_ready`], but a node that only waits for the seed or for the end of a migration counts too.
pub(crate) async fn wait_started(operations: SocketAddr, deadline: Duration) -> bool {
    wait_for(operations, deadline, |answer| {
        is_up(answer) || [SEED_STEP, FINISH_COMMAND].iter().any(|step| answer.body().contains(step))
    })
    .await
}

/// Asks once whether the node waits for the end of a migration.
pub(crate) async fn awaits_migration(operations: SocketAddr) -> bool {
    answer(operations).await.is_some_and(|answer| answer.body().contains(FINISH_COMMAND))
}

/// Asks `/readyz` once.
pub(crate) async fn is_ready(operations: SocketAddr) -> bool {
    answer(operations).await.is_some_and(|answer| answer.status().is_success())
}

/// Waits until these Regions are ready, and each of them reaches a leader.
///
/// # Errors
/// Names the first Region that is not so in time.
pub(crate) async fn wait_working(cluster: &RuntimeFile, regions: &[(RegionName, SocketAddr)]) -> anyhow::Result<()> {
    let client = Client::new(cluster.for_operator()?)?;
    let deadline = tokio::time::Instant::now() + RECOVERY_TIMEOUT;
    for (region, operations) in regions {
        let working = async {
            wait_ready(*operations, RECOVERY_TIMEOUT).await;
            while client.change(region, client.operator(region)?.sync(pb::SyncRequest::default())).await.is_err() {
                sleep(INTERVAL).await;
            }
            anyhow::Ok(())
        };
        let late = || format!("Region {region} does not work yet; see `meridian status`");
        tokio::time::timeout_at(deadline, working).await.with_context(late)??;
    }
    Ok(())
}

async fn wait_for(operations: SocketAddr, deadline: Duration, is_enough: fn(&Response<String>) -> bool) -> bool {
    let asking = async {
        while !answer(operations).await.as_ref().is_some_and(is_enough) {
            sleep(INTERVAL).await;
        }
    };
    timeout(deadline, asking).await.is_ok()
}

/// A stale Region needs a running cluster for its restore or for `region stop-waiting`, which only its finding names.
fn is_up(answer: &Response<String>) -> bool {
    answer.status().is_success() || answer.body().contains("meridian region stop-waiting")
}

async fn answer(operations: SocketAddr) -> Option<Response<String>> {
    let request = Request::get(format!("http://{operations}/readyz")).body(Bytes::new()).ok()?;
    let answer = timeout(ANSWER_TIMEOUT, HttpClient::new(None).exchange(request, ANSWER_BYTES_MAX)).await.ok()?.ok()?;
    Some(answer.map(|body| String::from_utf8_lossy(&body).into_owned()))
}
