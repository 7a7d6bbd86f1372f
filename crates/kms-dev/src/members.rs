//! Regions that are added to a running development cluster, and removed from it.
//!
//! The commands of `meridian region` change the members in the control log. Here is what an administrator does on real
//! machines: prepare and start a node, tell the others its address, and clear the disk of one that has left. After a crash
//! the command repeats its request, or the next start finishes it.

use super::chaos_socket::ChaosReply;
use super::configurations::ports_of;
use super::data_dir::DevMember;
use super::ports::{Held, REGIONS_MAX, hold};
use super::{Cluster, ready, runtime_file};
use anyhow::{Context as _, bail};
use kms_core::control::RegionRole;
use kms_types::RegionName;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::task::JoinError;

/// Longest wait for the first time that an added Region is ready. The next start waits again.
const JOIN_TIMEOUT: Duration = Duration::from_secs(60 * 60);

impl Cluster<'_> {
    /// Makes sure that a Region has the node with this number, and that it runs. Returns its number and address.
    pub(crate) async fn add_region(&mut self, region: &str, node_id: u64, witness: bool) -> anyhow::Result<ChaosReply> {
        let region = RegionName::parse(region).ok().context("this is no Region name")?;
        let role = if witness { RegionRole::Witness } else { RegionRole::Full };
        let known = self.data.member(region.as_str()).cloned();
        let member = match known {
            Some(known) if known.node_id == node_id && known.role == role => {
                self.supervisor.ensure_started(&region, self.data)?;
                known
            }
            known => self.start_new_node(region, node_id, role, known).await?,
        };
        let ports = ports_of(self.base_port, &member)?;
        Ok(ChaosReply::Added { node_id: member.node_id, address: ports.grpc.to_string() })
    }

    /// Prepares a node with an empty disk, and starts it. It gets the ports of the Region's former node.
    async fn start_new_node(
        &mut self,
        region: RegionName,
        node_id: u64,
        role: RegionRole,
        former: Option<DevMember>,
    ) -> anyhow::Result<DevMember> {
        if let Some(other) = self.data.members().iter().find(|it| it.node_id == node_id && it.region != region) {
            bail!("the node of {} has the number {node_id}", other.region);
        }
        // A former node ends automatically, because it is no longer a member.
        self.supervisor.remove(&region).await?;
        self.faults.forget_process(region.as_str());
        let at = |slot| DevMember { region: region.clone(), node_id, slot, role, joins: true };
        let (member, held) = match former {
            Some(former) => (at(former.slot), None),
            None => self.free_place(at)?,
        };
        let ports = ports_of(self.base_port, &member)?;
        // While the ports are held, so that no relay gets one of them.
        self.links.add(&region, ports.grpc).await?;
        if let Some(held) = held {
            let (listeners, of_node) = held.into_parts();
            self.proxies.open(Some(&region), listeners)?;
            self.supervisor.reserved.insert(region.clone(), of_node);
        }
        self.data.place(member.clone())?;
        let plan = self.configurations.write(&member, self.data, self.links)?;
        self.update_others(&region)?;
        self.supervisor.add(plan, self.data)?;
        self.await_first_ready(region, ports.ops);
        Ok(member)
    }

    /// Finds ports for a new Region and holds them.
    fn free_place(&self, at: impl Fn(usize) -> DevMember) -> anyhow::Result<(DevMember, Option<Held>)> {
        let mut in_use = None;
        for slot in (0..REGIONS_MAX).filter(|slot| !self.data.members().iter().any(|member| member.slot == *slot)) {
            let member = at(slot);
            match hold(member.region.as_str(), &ports_of(self.base_port, &member)?, self.configurations.listen()) {
                Ok(held) => return Ok((member, Some(held))),
                Err(error) => in_use = in_use.or(Some(error)),
            }
        }
        match in_use {
            Some(error) => Err(error.into()),
            None => bail!("a development cluster has at most {REGIONS_MAX} Regions"),
        }
    }

    /// Ends the node of a Region that has left the cluster, and removes its files.
    pub(crate) async fn remove_region(&mut self, region: &str) -> anyhow::Result<String> {
        let Some(member) = self.data.member(region).cloned() else {
            return Ok(format!("Region {region} has no files here."));
        };
        self.supervisor.remove(&member.region).await?;
        self.data.forget(&member.region)?;
        self.links.remove(&member.region);
        self.proxies.close(&member.region);
        self.supervisor.reserved.remove(&member.region);
        self.faults.forget_process(region);
        self.update_others(&member.region)?;
        Ok(format!("The files of Region {region} are removed."))
    }

    /// Writes the present members where the other nodes and other commands read them.
    fn update_others(&self, except: &RegionName) -> anyhow::Result<()> {
        self.configurations.renew_peers(except, self.data, self.links)?;
        self.supervisor.reload_all();
        runtime_file::write(self.base_port, &self.configurations.describe(self.data)?)
    }

    /// Waits in the background until an added Region is ready for the first time.
    pub(crate) fn await_first_ready(&mut self, region: RegionName, operations: SocketAddr) {
        self.joining.spawn(async move { (region, ready::wait_ready(operations, JOIN_TIMEOUT).await) });
    }

    /// Records that an added Region is ready, so that the next start waits for it.
    pub(crate) fn note_joined(&mut self, joined: Result<(RegionName, bool), JoinError>) {
        let Ok((region, true)) = joined else { return };
        if let Err(error) = self.data.note_ready(&region) {
            tracing::warn!(%region, error = format!("{error:#}"), "the next start does not wait for this Region");
        }
    }
}
