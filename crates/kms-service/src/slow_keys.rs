//! Decides which uses of a key pair leave the threads that serve requests: those that can take about a millisecond or more.

use crate::{Caller, KeyEntry, Keyring, KmsError, Service, WorkKind};
use kms_types::KeySpec;
use std::sync::Arc;

/// The half of a key pair that an operation uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Half {
    Private,
    Public,
}

impl Service {
    /// Runs an operation with an asymmetric key: on a worker thread if it is slow, and otherwise at once.
    ///
    /// # Errors
    /// Those of `work`, and those of [`Service::on_worker`].
    pub(crate) async fn use_key_pair<T: Send + 'static>(
        &self,
        caller: &Caller,
        entry: &Arc<KeyEntry>,
        half: Half,
        work: impl FnOnce(&Keyring, &KeyEntry) -> Result<T, KmsError> + Send + 'static,
    ) -> Result<T, KmsError> {
        if !is_slow(entry.record.spec, half) {
            return work(self.keyring(), entry);
        }

        let keyring = Arc::clone(self.keyring());
        let entry = Arc::clone(entry);
        self.on_worker(caller, WorkKind::KeyPair, move || work(&keyring, &entry)).await?
    }
}

const fn is_slow(spec: KeySpec, half: Half) -> bool {
    use KeySpec as S;
    match spec {
        S::Rsa2048 | S::Rsa3072 | S::Rsa4096 => matches!(half, Half::Private),
        S::EccNistP384 | S::EccNistP521 | S::MlDsa44 | S::MlDsa65 | S::MlDsa87 => true,
        _ => false,
    }
}
