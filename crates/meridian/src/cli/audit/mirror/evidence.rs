//! Saves keys, checkpoints and declared breaks beside a copy, so that it can be verified without any Region.

use kms_audit::Mirror;
use kms_client::Client;
use kms_files::files;
use kms_node::checkpoint_copy::{CheckpointCopy, FILE};
use kms_types::RegionName;
use parking_lot::Mutex;
use std::collections::BTreeMap;

/// Most checkpoints beside a copy. The newest one covers the whole chain.
const CHECKPOINTS_MAX: usize = 32;

/// What each Region has reported last.
#[derive(Default)]
pub(super) struct Reports(Mutex<BTreeMap<RegionName, CheckpointCopy>>);

impl Reports {
    /// Takes a Region's report, and updates the file beside its newest copy with what most Regions agree on.
    pub(super) fn save(&self, client: &Client, region: &RegionName, text: &str, mirror: &Mirror) -> anyhow::Result<()> {
        let (cluster, reported) = (client.cluster_id(), CheckpointCopy::parse(text)?);
        let copies: Vec<CheckpointCopy> = {
            let mut reports = self.0.lock();
            reports.insert(region.clone(), reported);
            client.regions().filter_map(|member| reports.get(member).cloned()).collect()
        };
        // Keys are never removed from the file, so one Region alone must not add any.
        if copies.len() <= client.regions().count() / 2 {
            return Ok(());
        }
        let agreed = CheckpointCopy::of_majority(cluster.clone(), &copies);
        let Some(log) = mirror.logs()?.pop() else { return Ok(()) };
        let mut saved = CheckpointCopy::read(&log.folder)?.unwrap_or_else(|| CheckpointCopy::new(cluster.clone()));
        let before = saved.to_text()?;
        let verifier = agreed.verifier();
        saved.breaks = agreed.breaks_of(log.files.log());
        let since = saved.breaks.last().map_or(0, |declared| declared.index);
        saved.keys.extend(agreed.keys.into_iter().filter(|key| !saved.keys.contains(key)).collect::<Vec<_>>());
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
        let text = saved.to_text()?;
        if text != before {
            files::replace(&log.folder.join(FILE), text.as_bytes(), 0o640)?;
        }
        Ok(())
    }
}
