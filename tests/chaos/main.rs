//! Faults on real processes: outages under load, `kill -9` at random times, partitions, slow links, lost disks, older
//! copies of data, clock jumps. The results are checked from the clients' point of view, with histories and registers,
//! never with the product's own code.

mod audit;
mod authority;
mod backup_folder;
mod clock_leaps;
mod disks;
mod durability;
mod faults;
mod history;
mod mixed;
mod outage;
mod partitions;
mod register;
mod root_key;
mod slow_link;
mod workload;

use kms_proto::kms::v1::kms_client::KmsClient;
use kms_proto::kms::v1::{PromoteRequest, PromoteResult};
use meridian_tests::Cluster;
use meridian_tests::mutual_tls::{Identity, connect};
use tokio::sync::{Mutex, MutexGuard};
use tonic::Status;
use tonic::transport::Channel;

/// Runs one fault test at a time, because they measure times and load the machine.
async fn alone() -> MutexGuard<'static, ()> {
    static ALONE: Mutex<()> = Mutex::const_new(());
    ALONE.lock().await
}

/// Connects to a Region as an operator, for promotions.
async fn operator(cluster: &Cluster, region: &str) -> Option<KmsClient> {
    Some(KmsClient::new(channel(cluster, region).await?))
}

/// An operator's connection to a Region.
async fn channel(cluster: &Cluster, region: &str) -> Option<Channel> {
    let identity = Identity::named(&cluster.data_dir(), "operator");
    let authority = cluster.data_dir().join("ca/ca.pem");
    connect(&cluster.grpc(region), region, &authority, Some(&identity)).await.ok()
}

/// Plans a promotion and executes the plan.
async fn promote(client: &mut KmsClient, key_id: &str, to: &str) -> Result<PromoteResult, Status> {
    let mut request = PromoteRequest { key_id: key_id.to_owned(), to_region: to.to_owned(), ..Default::default() };
    let planned = client.promote(request.clone()).await?.into_inner();
    request.plan_hash = planned.plan.unwrap_or_default().plan_hash;
    let promoted = client.promote(request).await?.into_inner();
    Ok(promoted.result.expect("an executed plan has a result"))
}
