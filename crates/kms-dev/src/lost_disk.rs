//! The loss of a Region's disk. The Region keeps its root key and its backup folder, and restores itself from them and
//! from the other Regions.

use super::configurations::ports_of_all;
use super::{Cluster, ready};
use anyhow::{Context as _, ensure};
use std::io::ErrorKind;

/// The fewest Regions that keep a majority when one has lost its disk.
pub(crate) const REGIONS_MIN: usize = 3;

impl Cluster<'_> {
    /// Kills a Region and removes its data directory.
    ///
    /// # Errors
    /// Refuses while another Region is not ready, because a second fault could cost the cluster its majority.
    pub(crate) async fn destroy_disk(&mut self, region: &str) -> anyhow::Result<()> {
        let member = self.data.member(region).with_context(|| format!("there is no Region {region} in the cluster"))?;
        let directory = self.data.region_file(&member.region, "data");
        let regions = ports_of_all(self.base_port, self.data)?;
        ensure!(
            regions.len() >= REGIONS_MIN,
            "the disk was not destroyed: a Region needs two others to restore itself"
        );
        for (other, ports) in regions.iter().filter(|(other, _)| other.as_str() != region) {
            ensure!(ready::is_ready(ports.ops).await, "the disk was not destroyed: Region {other} is not ready");
        }
        self.supervisor.ensure_killed(region).await?;
        if let Err(error) = std::fs::remove_dir_all(&directory)
            && error.kind() != ErrorKind::NotFound
        {
            return Err(error).with_context(|| format!("cannot remove {}", directory.display()));
        }
        Ok(())
    }
}
