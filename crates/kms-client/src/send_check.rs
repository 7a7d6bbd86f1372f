//! A server can run every call in a task of its own: the client is cloned, and the futures are `Send`.

use crate::members::{MemberList, Supervision};
use crate::{
    Client, Result, add, disable, keys, members, promote, recover, remove, replace, rotation, status, trust, upgrade,
};
use kms_types::RegionName;

/// Calls every reading and every procedure.
async fn everything(client: Client, region: RegionName, node: replace::NewNode) -> Result<()> {
    let (client, region) = (&client, &region);
    status::read(client).await?;
    keys::list(client, false).await?;
    members::list(client).await?;
    trust::describe(client, region).await?;
    promote::apply(client, &promote::plan(client, "key", region).await?).await?;
    promote::unreviewed(client, "key", region).await?;
    promote::attempt(client, "key", region).await?;
    disable::apply(client, &disable::plan(client, "key").await?).await?;
    rotation::apply(client, &rotation::plan(client, "key", &[]).await?).await?;
    crate::failover::apply(client, &crate::failover::plan_departure(client, region, None).await?).await?;
    crate::operators::revoke(client, &kms_types::OperatorName::founder()).await?;
    upgrade::apply(client, &upgrade::plan(client, &[]).await?).await?;
    recover::apply(client, &recover::reviewed(client, "hash").await?).await?;
    if let trust::Finding::Planned(plan) = trust::plan(client, region, None).await? {
        trust::apply(client, &plan).await?;
    }
    if let remove::Finding::Planned(plan) = remove::plan(client, region, None).await? {
        remove::apply(client, &plan, remove::Loss::Refused).await?.wait(client, Supervision::Manual).await?;
    }
    let members: MemberList = members::confirmed(client, region).await?;
    if let add::Finding::Planned(plan) = add::plan(&members, region, add::Asked::default())? {
        add::apply(client, &plan, node.node_id, node.address.clone()).await?;
        add::wait(client, region, node.node_id, Supervision::Manual).await?;
    }
    let plan = replace::plan(client, &members, node).await?;
    replace::apply(client, &plan).await?;
    members::revoke_former(client, Some(region), &std::collections::BTreeSet::new()).await?;
    replace::wait_for_former(client, &plan).await?;
    replace::wait(client, region, plan.node.node_id, Supervision::Manual).await.map(drop)
}

/// The compiler checks this.
const _: fn(&Client, RegionName, replace::NewNode) = |client, region, node| {
    drop(tokio::spawn(everything(client.clone(), region, node)));
};
