//! Decides who has written a generation that this store lacks. Only the Region's own past may be merged without an operator.

use crate::node::backups::installation::is_of_installation;
use crate::node::backups::ledger::Ledger;
use crate::signatures::region_keys;
use kms_backup::Generation;
use kms_core::control::ControlState;
use kms_proto::backup_codec::BackupHeader;
use kms_store::StoreError;
use kms_types::RegionName;

/// The writer of a generation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Writer {
    /// This Region, in a store that is lost or was put back.
    ThisRegion,
    /// Another node with this Region's keys, which ran beside this one.
    SecondNode,
    /// Another cluster of the same name that began after this Region, such as a restore test.
    LaterCluster,
    /// The cluster that this one is restored from, or that this installation has lost.
    LostCluster,
    /// Any other earlier cluster of the same name.
    EarlierCluster,
}

/// What the Region knows about its own history.
pub(super) struct History<'a> {
    pub(super) region: &'a RegionName,
    pub(super) control: &'a ControlState,
    pub(super) ledger: &'a Ledger,
    /// The generation that this run of the node has begun last, unless the node has returned to a snapshot since.
    pub(super) present: Option<Generation>,
    /// The authorities in force.
    pub(super) authorities: &'a [u64],
}

impl History<'_> {
    /// Returns the writer of a generation. Call it for the oldest generation first, because a second writer is recognised by
    /// the generation that it follows.
    pub(super) fn writer_of(
        &self,
        generation: Generation,
        header: Option<&BackupHeader>,
    ) -> Result<Writer, StoreError> {
        // Only the node that the cluster accepts can report a position.
        if self.is_on_record(generation.id) {
            return Ok(Writer::ThisRegion);
        }
        let Some(header) = header else {
            return Ok(if self.is_second(generation.id)? { Writer::SecondNode } else { Writer::ThisRegion });
        };

        let signer = header.signing_key_id.filter(|key| !region_keys(self.control).has(self.region, key));
        let Some(foreign_signer) = signer else {
            let follows_this_run = self.present.is_some_and(|present| present.id == header.follows);
            let is_second = self.ran_beside(generation, header, follows_this_run)?;
            return Ok(if is_second { Writer::SecondNode } else { Writer::ThisRegion });
        };

        let is_restored_cluster = self.control.restored_from().is_same_cluster(&header.cluster(&foreign_signer));
        let follows_this_store = self.ledger.batches(header.follows)?.is_some() || self.is_on_record(header.follows);
        let began_later =
            self.control.region(self.region).is_some_and(|own| header.origin.store_since > own.registered_at);
        if !is_restored_cluster && self.ran_beside(generation, header, follows_this_store || began_later)? {
            return Ok(Writer::LaterCluster);
        }

        // Once an operator has chosen a cluster and restored it, the Region lacks nothing of the others.
        let is_undecided = !self.control.is_restored(self.region) && is_of_installation(header, self.authorities);
        let is_lost = is_restored_cluster || is_undecided;
        Ok(if is_lost { Writer::LostCluster } else { Writer::EarlierCluster })
    }

    /// Returns whether a generation was begun beside this Region's own, or after another such generation. The ledger keeps
    /// that, because the generation that it follows is removed in time.
    fn ran_beside(&self, generation: Generation, header: &BackupHeader, is_evident: bool) -> Result<bool, StoreError> {
        if self.is_second(generation.id)? {
            return Ok(true);
        }
        let is_second = is_evident || self.is_second(header.follows)?;
        if is_second {
            tracing::error!(%generation, "another node writes to this Region's backup folder; its files are not merged");
            self.ledger.note_second_writer(generation.id)?;
        }
        Ok(is_second)
    }

    /// Returns whether the ledger has a generation as a second writer's. The control log overrules that: a node from a snapshot
    /// sees the files of its later life before it has caught up.
    fn is_second(&self, generation: u64) -> Result<bool, StoreError> {
        Ok(!self.is_on_record(generation) && self.ledger.is_of_second_writer(generation)?)
    }

    fn is_on_record(&self, generation: u64) -> bool {
        self.control.positions(self.region).of(generation).is_some()
    }
}
