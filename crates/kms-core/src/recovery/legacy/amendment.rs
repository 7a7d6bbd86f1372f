//! The changes that the command line of 0.2 sends when it restores a folder, as cells.

use super::unstamped::{differences, disputed};
use crate::control::ControlState;
use crate::recovery::merge::{Cells, KeyCells};
use crate::regional::{
    AliasRecord, GrantRecord, KeyRecord, KeyStamps, Lifecycle, Property, RegionalState, Removal, Stamp,
};
use kms_types::{KeyId, RegionName, Timestamp};
use std::sync::Arc;

/// A row as the sender has read it, and as it is to be.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Amendment {
    /// A key resource. Without the earlier row, only a key state that withdraws access counts.
    Key(Option<Arc<KeyRecord>>, Arc<KeyRecord>),
    /// An alias that was moved or deleted.
    Alias(Arc<AliasRecord>, Option<Arc<AliasRecord>>),
    /// A grant that was revoked.
    Grant(Arc<GrantRecord>),
}

impl Amendment {
    /// Returns the keys that the row belongs to, before and after the change.
    #[must_use]
    pub fn keys(&self) -> Vec<KeyId> {
        match self {
            Self::Key(_, record) => vec![record.key_id],
            Self::Alias(from, to) => [from].into_iter().chain(to).map(|alias| alias.target).collect(),
            Self::Grant(grant) => vec![grant.key_id],
        }
    }

    /// Returns whether it would replace what the control log keeps. The sender cannot ask whether its folder is stale.
    #[must_use]
    pub fn is_disputed(&self, region: &RegionName, regional: &RegionalState, control: &ControlState) -> bool {
        let Self::Key(from, to) = self else { return false };
        let Some(present) = regional.key(&to.key_id) else { return false };
        let (cells, stamps) = (key(regional, present, from.as_deref(), to), regional.stamps(present));
        cells.keys.values().any(|offered| {
            // The stamp of a deleted import does not show its time here.
            disputed((region, control), (present, &stamps), offered).iter().any(|it| !matches!(it, Property::Import(_)))
        })
    }

    /// Returns cells that replace what no caller has changed since the sender has read the row.
    #[must_use]
    pub fn cells(&self, regional: &RegionalState, now: Timestamp) -> Cells {
        match self {
            Self::Key(from, to) => {
                regional.key(&to.key_id).map(|it| key(regional, it, from.as_deref(), to)).unwrap_or_default()
            }
            Self::Alias(_, Some(to)) => {
                let mut cells = Cells::default();
                cells.add_alias(to, Stamp::UNKNOWN);
                cells
            }
            Self::Alias(from, None) => {
                let removal = Removal::Alias(from.account, from.name.clone());
                Cells::of_removals([(removal, Stamp::at(from.updated_at).next_step())])
            }
            Self::Grant(grant) => Cells::of_removals([(Removal::Grant(grant.key_id, grant.grant_id), Stamp::at(now))]),
        }
    }
}

fn key(regional: &RegionalState, present: &KeyRecord, from: Option<&KeyRecord>, to: &KeyRecord) -> Cells {
    let (own, since) = (regional.stamps(present), from.map(|from| differences(from, present)));
    let mut stamps = KeyStamps::default();
    for property in differences(present, to) {
        let counts = match (&since, &property) {
            // An amendment carries no material.
            (_, Property::Import(id)) if !present.has_material(id) => false,
            (Some(since), _) => !since.contains(&property),
            (None, Property::State) => to.lifecycle != Lifecycle::Enabled && present.deletion().is_none(),
            (None, _) => false,
        };
        let stamp = own.of(&property).next_step();
        stamps.own.extend(counts.then_some((property, stamp)));
    }
    let mut record = to.clone();
    record.materials.retain(|version| present.material(&version.material_id).is_some());
    record.tags.retain(|name, _| stamps.own.contains_key(&Property::Tag(name.clone())));
    let mut cells = Cells::default();
    cells.merge_key(KeyCells::of(&record, &stamps));
    cells
}
