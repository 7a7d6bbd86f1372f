//! A Region's own keys in the control log, from which it recovers them after losing its store. They are wrapped under
//! the root key, which is kept outside the store.
//!
//! ```text
//! 0      version, 2
//! 1      kind, 'R'
//! 2..4   HPKE KEM ID
//! 4      length of the salt: 16 when the root key comes from a passphrase, otherwise 0
//! 5..    the salt, then nonce, XAES-256-GCM ciphertext, and 16-byte tag
//! ```
//! Plaintext: the 32-byte seeds of the sealing key and of the signing key. Version 1 has only the first one.
//! Associated data: a label, everything before the nonce, the cluster ID and the Region.

use crate::kdf::fields;
use crate::sealing::KEM_ID;
use crate::secret::Secret;
use crate::{CryptoError, Entropy, RootKey, SealingKey, SigningKey};
use kms_types::{ClusterId, RegionName};
use sha2::{Digest, Sha256};
use zeroize::Zeroizing;

const VERSION: u8 = 2;
const WITHOUT_SIGNING_KEY: u8 = 1;
const KIND: u8 = b'R';
const LABEL: &str = "meridian/v1/kept/sealing-key";
const SALT_BYTES: usize = 16;
const SEED_BYTES: usize = 32;
const MALFORMED: CryptoError = CryptoError::Malformed("kept keys");

/// The cluster and Region that kept keys are bound to.
#[derive(Clone, Copy, Debug)]
pub struct KeptFor<'a> {
    /// The cluster.
    pub cluster_id: &'a ClusterId,
    /// The Region whose keys they are.
    pub region: &'a RegionName,
}

impl KeptFor<'_> {
    fn associated_data(self, head: &[u8]) -> Vec<u8> {
        fields(&[LABEL.as_bytes(), head, self.cluster_id.as_bytes(), self.region.as_str().as_bytes()])
    }
}

/// The keys that a Region recovers.
#[derive(Debug)]
pub struct KeptKeys {
    /// Opens what was sealed to the Region.
    pub sealing: SealingKey,
    /// Signs in the name of the Region. `None` in version 1.
    pub signing: Option<SigningKey>,
}

impl KeptKeys {
    /// Wraps a Region's keys under its root key. `salt` is the passphrase's, if the root key comes from one.
    ///
    /// # Errors
    /// [`CryptoError::Entropy`] when the random source fails.
    pub fn wrap(
        sealing: &SealingKey,
        signing: &SigningKey,
        root: &RootKey,
        salt: Option<&[u8; SALT_BYTES]>,
        bound: KeptFor<'_>,
        entropy: &dyn Entropy,
    ) -> Result<Vec<u8>, CryptoError> {
        let [kem0, kem1] = KEM_ID;
        let (length, salt) = salt.map_or((0, [].as_slice()), |salt| (16, salt.as_slice()));
        let head = [[VERSION, KIND, kem0, kem1, length].as_slice(), salt].concat();
        // Allocated at its full length, so that no copy stays behind.
        let mut seeds = Zeroizing::new(Vec::with_capacity(2 * SEED_BYTES));
        seeds.extend_from_slice(sealing.seed().expose());
        seeds.extend_from_slice(signing.seed().expose());
        root.keeping_cipher().seal(&head, &bound.associated_data(&head), &seeds, entropy)
    }

    /// Opens kept keys.
    ///
    /// # Errors
    /// [`CryptoError::Malformed`] when the bytes are not kept keys or name an unknown KEM, [`CryptoError::Refused`] for
    /// another root key, cluster or Region, or when a byte was changed.
    pub fn open(kept: &[u8], root: &RootKey, bound: KeptFor<'_>) -> Result<Self, CryptoError> {
        let Parts { version, head, sealed, .. } = parse(kept)?;
        let seeds = root.keeping_cipher().open(&bound.associated_data(head), sealed)?;
        let (sealing, signing) = seeds.split_at_checked(SEED_BYTES).ok_or(MALFORMED)?;
        let signing = match version {
            WITHOUT_SIGNING_KEY if signing.is_empty() => None,
            VERSION => Some(Secret::from_slice(signing).and_then(SigningKey::from_seed).ok_or(MALFORMED)?),
            _ => return Err(MALFORMED),
        };
        Ok(Self { sealing: SealingKey::from_seed(sealing).ok_or(MALFORMED)?, signing })
    }
}

/// Returns the salt with which the passphrase gives the root key, or `None` when the root key does not come from a
/// passphrase. Not yet authenticated: [`KeptKeys::open`] does that.
///
/// # Errors
/// [`CryptoError::Malformed`] when the bytes are not kept keys.
pub fn kept_salt(kept: &[u8]) -> Result<Option<[u8; SALT_BYTES]>, CryptoError> {
    parse(kept).map(|parts| parts.salt)
}

/// Returns the fingerprint of a Region's encoded public keys, which operators compare to confirm them. `sealing` is
/// empty for a witness.
#[must_use]
pub fn keys_fingerprint(sealing: &[u8], signing: &[u8]) -> [u8; 32] {
    Sha256::digest(fields(&[b"meridian/v1/region-keys", sealing, signing])).into()
}

struct Parts<'a> {
    version: u8,
    /// The salt of the passphrase, if the root key comes from one.
    salt: Option<[u8; SALT_BYTES]>,
    /// Everything before the nonce.
    head: &'a [u8],
    /// Nonce and ciphertext.
    sealed: &'a [u8],
}

fn parse(kept: &[u8]) -> Result<Parts<'_>, CryptoError> {
    let (&[version, kind, kem0, kem1, length], rest) = kept.split_first_chunk::<5>().ok_or(MALFORMED)?;
    if !(WITHOUT_SIGNING_KEY..=VERSION).contains(&version) || (kind, [kem0, kem1]) != (KIND, KEM_ID) {
        return Err(MALFORMED);
    }
    let (salt, rest) = match (length, rest.split_first_chunk::<SALT_BYTES>()) {
        (0, _) => (None, rest),
        (16, Some((salt, rest))) => (Some(*salt), rest),
        (_, _) => return Err(MALFORMED),
    };
    let head = kept.get(..kept.len().saturating_sub(rest.len())).ok_or(MALFORMED)?;
    Ok(Parts { version, salt, head, sealed: rest })
}
