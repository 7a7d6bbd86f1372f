//! Asks all Regions at once for the keys in their stores.

use crate::node::handles::Handles;
use kms_core::control::{ControlState, RegionRole};
use kms_core::recovery::copies::{Copies, Inventories};
use kms_proto::cluster::v1 as pb;
use kms_service::ControlLog as _;
use kms_types::RegionName;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// Longest wait for the newest control state.
pub(super) const BARRIER_DEADLINE: Duration = Duration::from_secs(5);

/// The answers of the Regions.
#[derive(Debug)]
pub(crate) struct Survey {
    control: Arc<ControlState>,
    inventories: Inventories,
    /// The Regions that gave no answer.
    pub(crate) silent: Vec<pb::SilentRegion>,
}

impl Survey {
    /// Asks every Region that holds keys. Only the Regions in `departing` list their single-Region keys too.
    pub(crate) async fn take(handles: &Handles, departing: &BTreeSet<RegionName>) -> Self {
        // Read first: a Region's answer then includes the material of every version that was active in this state.
        let control = handles.control.state();
        let registered = control.regions().filter(|entry| entry.role == RegionRole::Full).map(|entry| &entry.region);
        let members = control.members().filter(|entry| entry.standing.takes_part() && !entry.node.witness);
        let regions: BTreeSet<&RegionName> = registered.chain(members.map(|entry| &entry.node.region)).collect();
        let asks = regions.into_iter().map(|region| async move {
            (region.clone(), handles.control.inventory(region, departing.contains(region)).await)
        });
        let answers = futures::future::join_all(asks).await;
        let mut survey = Self { control, inventories: Inventories::new(), silent: Vec::new() };
        for (region, answer) in answers {
            match answer {
                Ok(keys) => drop(survey.inventories.insert(region, keys)),
                Err(cause) => survey.discard(&region, cause.to_string()),
            }
        }
        // The plan stays on the safe side without a majority: it then names these versions.
        if !survey.copies().unreturned(departing).is_empty()
            && handles.control.read_barrier(BARRIER_DEADLINE).await.is_ok()
        {
            for (key_id, id) in survey.copies().newer_versions(departing, &handles.control.state()) {
                let stored = survey.inventories.values_mut().filter_map(|keys| keys.get_mut(&key_id));
                stored.for_each(|key| key.materials.retain(|it| *it != id));
            }
        }
        survey
    }

    /// Treats a Region as one that gave no answer.
    pub(crate) fn discard(&mut self, region: &RegionName, cause: String) {
        self.inventories.remove(region);
        self.silent.push(pb::SilentRegion { region: region.to_string(), cause });
    }

    /// Returns the answers together with the control state.
    pub(crate) fn copies(&self) -> Copies<'_> {
        Copies { control: &self.control, inventories: &self.inventories }
    }
}
