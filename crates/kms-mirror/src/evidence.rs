//! Saves keys, checkpoints and declared breaks beside a copy, so that it can be verified without any Region.

use kms_audit::{CheckpointCopy, DiskVolume, Mirror};
use kms_client::Client;
use kms_types::RegionName;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::io;

/// Most checkpoints beside a copy. The newest one covers the whole chain.
const CHECKPOINTS_MAX: usize = 32;

/// What each Region has reported last.
#[derive(Default)]
pub(crate) struct Reports(Mutex<BTreeMap<RegionName, CheckpointCopy>>);

impl Reports {
    /// Returns what most Regions agree on; `None` until most have reported. Keys are never removed from a folder, so one
    /// Region alone must not add any.
    pub(crate) fn agreed(&self, client: &Client) -> Option<CheckpointCopy> {
        let reports = self.0.lock();
        let copies: Vec<CheckpointCopy> = client.regions().filter_map(|member| reports.get(member).cloned()).collect();
        (copies.len() > client.regions().count() / 2)
            .then(|| CheckpointCopy::of_majority(client.cluster_id().clone(), &copies))
    }

    /// Takes a Region's report, and updates the file beside its newest copy with what most Regions agree on.
    pub(crate) fn save(&self, client: &Client, region: &RegionName, text: &str, mirror: &Mirror) -> io::Result<()> {
        self.0.lock().insert(region.clone(), CheckpointCopy::parse(text)?);
        let Some(agreed) = self.agreed(client) else { return Ok(()) };
        let Some(log) = mirror.logs()?.pop() else { return Ok(()) };

        let folder = DiskVolume::for_group(log.folder.clone());
        let mut saved =
            CheckpointCopy::read(&folder)?.unwrap_or_else(|| CheckpointCopy::new(client.cluster_id().clone()));
        let before = saved.to_text()?;
        let verifier = agreed.verifier();
        saved.breaks = agreed.breaks_of(log.files.log());
        let since = saved.breaks.last().map_or(0, |declared| declared.index);
        saved.add_keys(&agreed);

        for signed in agreed.checkpoints {
            let head = signed.checkpoint.head;
            let signers = signed.countersignatures.len();
            let is_new = signed.checkpoint.log == *log.files.log()
                && signed.checkpoint.control_log_index >= since
                && !saved
                    .checkpoints
                    .iter()
                    .any(|it| it.checkpoint.head == head && it.countersignatures.len() >= signers);
            // A checkpoint of a record that the copy lacks is of a former log, or is saved next time.
            if is_new && signed.check(&verifier).is_ok() && log.files.record(head.sequence)? == Some(head) {
                saved.checkpoints.retain(|known| known.checkpoint.head != head);
                saved.checkpoints.push(signed);
            }
        }
        saved.checkpoints.sort_by_key(|signed| signed.checkpoint.head);
        saved.checkpoints.drain(..saved.checkpoints.len().saturating_sub(CHECKPOINTS_MAX));
        if saved.to_text()? == before { Ok(()) } else { saved.write(&folder) }
    }
}
