//! The randomness of this machine: the only place that asks the operating system for it.

use kms_crypto::{Entropy, EntropyError};
use std::time::{SystemTime, UNIX_EPOCH};

/// The kernel's random generator.
#[derive(Clone, Copy, Debug, Default)]
pub struct SystemEntropy;

impl Entropy for SystemEntropy {
    fn fill(&self, dest: &mut [u8]) -> Result<(), EntropyError> {
        getrandom::fill(dest).map_err(|_unavailable| EntropyError)
    }
}

/// Draws an ID that a node does not draw again after its machine has returned to a snapshot with memory. A generator in the
/// process would repeat itself. So may the kernel's, unless the hypervisor announces the snapshot, which is why the clock counts too.
pub(crate) fn unrepeated_id() -> u128 {
    let mut random = [0; 16];
    if getrandom::fill(&mut random).is_err() {
        random = uuid::Uuid::new_v4().into_bytes();
    }
    u128::from_be_bytes(random) ^ SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_nanos()
}
