//! Relays a connection between two other members whose own link is broken.

use crate::node::Inner;
use crate::tunnel::{self, Returned};
use futures::StreamExt as _;
use kms_proto::peer::v1 as pb;
use tokio::sync::OwnedSemaphorePermit;
use tonic::{Status, Streaming};

/// Connects to the member that the first request names. The address is the one that this node has for that member, so
/// the caller can reach nothing else.
pub(super) async fn connect(
    inner: &Inner,
    mut requests: Streaming<pb::RelayRequest>,
    permit: OwnedSemaphorePermit,
) -> Result<Returned, Status> {
    let connecting = async {
        let wanted = requests.message().await?.map(|first| first.to_node_id);
        let member = inner.members.peers().into_iter().find(|member| Some(member.node_id) == wanted);
        let member = member.ok_or_else(|| Status::not_found("the target is no other member of this cluster"))?;
        let connected = inner.ports.dialer.connect(&member.region, &member.address).await;
        connected.map_err(|error| Status::unavailable(format!("{} cannot be reached: {error}", member.region)))
    };
    let target = tokio::time::timeout(inner.config.call_deadline() * 2, connecting).await;
    let target = target.map_err(|_elapsed| Status::deadline_exceeded("the target was not reached in time"))??;
    let leaving = inner.leaving.clone();
    let end = async move {
        leaving.cancelled().await;
        drop(permit);
    };
    Ok(tunnel::carry(requests, target).take_until(end).boxed())
}
