//! Asks the holders of a key whether they have stored the versions that this Region does not keep.

use super::{OfferedKey, PAUSE, Restore};
use kms_core::recovery::restore::Obstacle;

/// Most questions to one holder. With [`PAUSE`] between them, it has about three seconds to open its boxes.
const ROUNDS_MAX: usize = 100;

impl Restore<'_> {
    /// Returns an obstacle unless each version of the key that the source must hand over is in the store of a holder.
    pub(super) async fn await_handover(&self, offered: &OfferedKey<'_>) -> Option<Obstacle> {
        let mut handover = self.with_present(offered, |offer, present| self.restorer.handover(offer, present))?;
        let (service, key_id) = (self.service, &offered.key.record.key_id);
        let deadline = service.config().peer_deadline;

        let mut holders = handover.holders().to_vec();
        for _ in 0..ROUNDS_MAX {
            let asks = holders.iter().map(|holder| service.peers().replica_report(holder, key_id, deadline));
            let reports = futures::future::join_all(asks).await;

            // A silent holder is not asked again, because each question would take the whole deadline.
            let mut responding = Vec::new();
            for (holder, report) in holders.into_iter().zip(reports) {
                if let Ok(report) = report {
                    handover.confirm(&report.materials);
                    responding.push(holder);
                }
            }
            holders = responding;

            let awaited = handover.awaited()?;
            if holders.is_empty() {
                break;
            }
            service.regional().await_material(key_id, awaited, PAUSE).await;
        }
        handover.obstacle()
    }
}
