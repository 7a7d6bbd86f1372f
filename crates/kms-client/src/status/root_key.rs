//! The change of a Region's root key, as `status` reports it.

use crate::text;
use serde::Serialize;

/// How far the change of a root key has come.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct RootKeyChange {
    /// The stage.
    pub stage: RootKeyStage,
    /// Why the change has failed.
    pub fault: Option<String>,
}

/// A stage of that change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum RootKeyStage {
    /// The node is comparing the keys with its store, or reports a stage of a later version.
    Checking,
    /// The store still needs the previous key.
    Failed,
    /// The new key opens the store. A lost disk still needs both.
    Rewrapping,
    /// Nothing needs the previous key.
    Done,
}

impl RootKeyChange {
    pub(super) fn of(stage: String, fault: String) -> Option<Self> {
        let stage = match text::non_empty(stage)?.as_str() {
            "failed" => RootKeyStage::Failed,
            "rewrapping" => RootKeyStage::Rewrapping,
            "done" => RootKeyStage::Done,
            _ => RootKeyStage::Checking,
        };
        Some(Self { stage, fault: text::non_empty(fault) })
    }

    /// Says which key the Region needs.
    pub(super) fn sentence(&self, region: &str) -> String {
        match self.stage {
            RootKeyStage::Checking => format!("{region} is changing its root key. Keep both keys."),
            RootKeyStage::Failed => {
                let fault = self.fault.as_deref().unwrap_or_default();
                format!(
                    "{region} could not change its root key: {fault}. Keep the previous key; correct this, and reload."
                )
            }
            RootKeyStage::Rewrapping => {
                format!("The new root key of {region} opens its store. Keep the previous one until the change is done.")
            }
            RootKeyStage::Done => format!(
                "The change of the root key of {region} is done. Remove [previous_root_key] from its node.toml."
            ),
        }
    }
}
