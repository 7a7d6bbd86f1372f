//! The Region's own keys, which protect those of callers: root key, Region KEKs, sealing key and signing key.

pub(crate) mod kek_rotation;
pub(crate) mod region_keys;
pub(crate) mod root_key_change;

use kek_rotation::KekRotation;
use root_key_change::RootKeyChange;
use std::sync::Arc;

/// What changes the Region's own keys while the node runs.
#[derive(Clone, Debug)]
pub(crate) struct KeyHierarchy {
    pub(crate) keks: Arc<KekRotation>,
    pub(crate) root_key_change: Arc<RootKeyChange>,
}
