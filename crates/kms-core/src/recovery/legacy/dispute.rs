//! What a restore does if a source without stamps contradicts the control log's copy of a multi-Region key.
//!
//! The source may be stale, or it may have requests that the Region has answered without a majority. Below
//! [`crate::control::FormatLevel::STAMPS`] the log keeps no times, so both cases look the same.

use super::Stamping;
use super::unstamped::disputed;
use crate::recovery::merge::KeyCells;
use crate::recovery::restore::{Obstacle, Present, Restorer};
use crate::regional::KeyRecord;

/// The operator's answer to [`Obstacle::Dispute`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Preference {
    /// The source is complete, so the control log has missed its last requests.
    Backup,
    /// The source is stale, so the Region keeps what the control log has.
    Region,
}

impl Restorer {
    /// Adapts the `offered` cells of the `saved` key. Returns the question, if an operator must decide.
    pub(in crate::recovery) fn settle_dispute(
        &self,
        offered: &mut KeyCells,
        (saved, existing): (&KeyRecord, &KeyRecord),
        present: &Present<'_>,
    ) -> Option<Obstacle> {
        let is_unstamped = matches!(self.terms.stamping, Stamping::Folder | Stamping::Missed);
        if !is_unstamped
            || self.terms.new_cluster
            || !saved.is_multi_region()
            || saved.created_at != existing.created_at
        {
            return None;
        }
        let stamps = present.regional.stamps(existing);
        let own = KeyCells::of(existing, &stamps);
        if self.terms.stamping == Stamping::Missed && !self.terms.is_folder && self.terms.preference.is_none() {
            // A backup file is expected to be stale.
            offered.take_properties(&own);
        }
        let properties = disputed((&self.region, present.control), (existing, &stamps), offered);
        match self.terms.preference {
            Some(Preference::Backup) => {}
            Some(Preference::Region) => properties.iter().for_each(|property| offered.yield_to(&own, property)),
            None => return (!properties.is_empty()).then_some(Obstacle::Dispute),
        }
        None
    }
}
