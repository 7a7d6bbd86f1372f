//! The randomness of this machine: the only place that asks the operating system for it.

use kms_crypto::{Entropy, EntropyError};

/// The kernel's random generator.
#[derive(Clone, Copy, Debug, Default)]
pub struct SystemEntropy;

impl Entropy for SystemEntropy {
    fn fill(&self, dest: &mut [u8]) -> Result<(), EntropyError> {
        getrandom::fill(dest).map_err(|_unavailable| EntropyError)
    }
}
