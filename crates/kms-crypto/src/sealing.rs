//! Seals key material to another Region with HPKE (RFC 9180) in base mode.
//!
//! The KEM is X-Wing (X25519 with ML-KEM-768, draft-connolly-cfrg-xwing-kem), so a recorded log stays confidential
//! unless both are broken. HKDF-SHA256 and AES-256-GCM complete the suite. Each box has a key of its own and one
//! message, so no nonce is reused.
//!
//! ```text
//! public key   0 version, 1   1 kind, 'P'   2..4 KEM ID   4.. public key, 1216 bytes
//! sealed box   0 version, 1   1 kind, 'B'   2..4 KEM ID   4..6 KDF ID   6..8 AEAD ID
//!              8..1128 encapsulated key     1128.. AES-256-GCM ciphertext and 16-byte tag
//! ```
//! The first eight bytes of a box are its associated data. `info` contains everything in [`SealInfo`] and the key spec.

use crate::entropy::EntropyRng;
use crate::kdf::fields;
use crate::row::{Header, Kind};
use crate::secret::Secret;
use crate::{CryptoError, Entropy, KekEpoch, KeyMaterial, RegionKek, spec_code};
use hpke::aead::{Aead, AesGcm256};
use hpke::kem::XWing;
use hpke::{Deserializable, Kem, OpModeR, OpModeS, Serializable};
use kms_types::{ClusterId, KeyId, KeyMaterialId, KeySpec, RegionName};
use std::fmt;
use std::sync::Arc;
use zeroize::Zeroizing;

type Kdf = hpke::kdf::HkdfSha256;
type PrivateKey = <XWing as Kem>::PrivateKey;
type PublicKey = <XWing as Kem>::PublicKey;
type EncappedKey = <XWing as Kem>::EncappedKey;

const VERSION: u8 = 1;
/// Kinds of sealed box: key material, and other secrets (`sealed_secret.rs`).
const BOX: u8 = b'B';
const SECRET: u8 = b'S';
const INFO_LABEL: &str = "meridian/v1/sealed-box";
/// The KEM ID of X-Wing (IANA HPKE registry).
pub(crate) const KEM_ID: [u8; 2] = XWing::KEM_ID.to_be_bytes();
/// HKDF-SHA256 (RFC 9180 §7.2). The library does not export this constant.
const KDF_ID: [u8; 2] = [0, 1];
const AEAD_ID: [u8; 2] = AesGcm256::AEAD_ID.to_be_bytes();
const ENCAPSULATED_BYTES: usize = 1120;
const PUBLIC_BYTES: usize = 1216;

/// The values that a sealed box is bound to, in addition to the key spec. It opens only with exactly these.
#[derive(Clone, Copy, Debug)]
pub struct SealInfo<'a> {
    /// The cluster.
    pub cluster_id: &'a ClusterId,
    /// The key.
    pub key_id: &'a KeyId,
    /// The material version inside.
    pub material_id: &'a KeyMaterialId,
    /// The Region that seals.
    pub source: &'a RegionName,
    /// The Region that opens.
    pub destination: &'a RegionName,
}

impl SealInfo<'_> {
    fn to_bytes(self, spec: KeySpec) -> Vec<u8> {
        fields(&[
            INFO_LABEL.as_bytes(),
            self.cluster_id.as_bytes(),
            self.key_id.as_bytes(),
            self.material_id.as_bytes(),
            self.source.as_str().as_bytes(),
            self.destination.as_str().as_bytes(),
            &spec_code::encode(spec).to_be_bytes(),
        ])
    }
}

/// A Region's HPKE private key. Its holder can open every box that was sealed to the Region.
pub struct SealingKey {
    /// On the heap, so that moving the key leaves no copy on the stack.
    private: Box<PrivateKey>,
    public: SealingPublicKey,
}

impl SealingKey {
    /// Generates a new key pair.
    ///
    /// # Errors
    /// [`CryptoError::Entropy`] when the random source fails.
    pub fn generate(entropy: &dyn Entropy) -> Result<Self, CryptoError> {
        // An X-Wing private key is 32 random bytes (draft-connolly-cfrg-xwing-kem §5.2).
        Self::from_seed(Secret::draw(entropy)?.expose()).ok_or(CryptoError::Library("HPKE"))
    }

    /// Returns the public key, for the list of Regions.
    #[must_use]
    pub fn public(&self) -> SealingPublicKey {
        self.public.clone()
    }

    /// Wraps the private key for its Region's store.
    ///
    /// # Errors
    /// [`CryptoError::Entropy`] when the random source fails.
    pub fn wrap(&self, kek: &RegionKek, region: &RegionName, entropy: &dyn Entropy) -> Result<Vec<u8>, CryptoError> {
        let bound = [region.as_str().as_bytes()];
        kek.wrap_row(Kind::SealingKey, XWing::KEM_ID, &bound, self.seed().expose(), entropy)
    }

    /// Returns the 32 bytes from which the key pair is computed.
    pub(crate) fn seed(&self) -> Secret {
        let mut seed = Secret::zero();
        self.private.write_exact(seed.as_mut());
        seed
    }

    /// Opens a wrapped private key with the KEK of its epoch (see [`Self::wrapped_epoch`]).
    ///
    /// # Errors
    /// [`CryptoError::Malformed`] when the bytes are not a wrapped sealing key or name an unknown KEM,
    /// [`CryptoError::EpochMismatch`] when the KEK has another epoch, [`CryptoError::Refused`] for another Region or
    /// when a byte was changed.
    pub fn unwrap(bytes: &[u8], kek: &RegionKek, region: &RegionName) -> Result<Self, CryptoError> {
        let (kem_id, seed) = kek.unwrap_row(Kind::SealingKey, &[region.as_str().as_bytes()], bytes)?;
        if kem_id != XWing::KEM_ID {
            return Err(Kind::SealingKey.malformed());
        }
        Self::from_seed(&seed).ok_or(Kind::SealingKey.malformed())
    }

    /// Returns the epoch of the KEK that wrapped these bytes. Not yet authenticated: [`Self::unwrap`] does that.
    ///
    /// # Errors
    /// [`CryptoError::Malformed`] when the bytes are not a wrapped sealing key.
    pub fn wrapped_epoch(bytes: &[u8]) -> Result<KekEpoch, CryptoError> {
        Header::parse(Kind::SealingKey, bytes).map(|(header, _)| header.epoch)
    }

    /// Opens a sealed box and checks that it contains the material that `info` names.
    ///
    /// # Errors
    /// [`CryptoError::Refused`], whatever the reason.
    pub fn open(&self, info: &SealInfo<'_>, sealed: &[u8], spec: KeySpec) -> Result<KeyMaterial, CryptoError> {
        let opened = self.open_box(BOX, &info.to_bytes(spec), sealed)?;
        let material = KeyMaterial::checked(spec, opened).map_err(|_opaque| CryptoError::Refused)?;
        if material.material_id(info.key_id) == *info.material_id { Ok(material) } else { Err(CryptoError::Refused) }
    }

    /// Opens a box with a secret other than key material.
    pub(crate) fn open_secret(&self, info: &[u8], sealed: &[u8]) -> Result<Zeroizing<Vec<u8>>, CryptoError> {
        self.open_box(SECRET, info, sealed)
    }

    fn open_box(&self, kind: u8, info: &[u8], sealed: &[u8]) -> Result<Zeroizing<Vec<u8>>, CryptoError> {
        let (header, rest) = sealed.split_first_chunk::<8>().ok_or(CryptoError::Refused)?;
        if *header != box_header(kind) {
            return Err(CryptoError::Refused);
        }
        let (encapped, ciphertext) = rest.split_first_chunk::<ENCAPSULATED_BYTES>().ok_or(CryptoError::Refused)?;
        let encapped = EncappedKey::from_bytes(encapped).map_err(|_opaque| CryptoError::Refused)?;
        let mode = OpModeR::Base;
        let opened =
            hpke::single_shot_open::<AesGcm256, Kdf, XWing>(&mode, &self.private, &encapped, info, ciphertext, header);
        opened.map(Zeroizing::new).map_err(|_opaque| CryptoError::Refused)
    }

    pub(crate) fn from_seed(seed: &[u8]) -> Option<Self> {
        let private = Box::new(PrivateKey::from_bytes(seed).ok()?);
        let public = SealingPublicKey::of(&XWing::sk_to_pk(&private));
        Some(Self { private, public })
    }
}

impl fmt::Debug for SealingKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SealingKey(X-Wing, secret)")
    }
}

/// A Region's HPKE public key with its version and KEM ID. Validated when it is read.
#[derive(Clone, PartialEq, Eq)]
pub struct SealingPublicKey {
    bytes: Vec<u8>,
    /// Shared between clones, because the expanded key has several kilobytes.
    key: Arc<PublicKey>,
}

impl SealingPublicKey {
    const HEADER: [u8; 4] = {
        let [kem0, kem1] = KEM_ID;
        [VERSION, b'P', kem0, kem1]
    };

    /// Reads a public key.
    ///
    /// # Errors
    /// [`CryptoError::Malformed`] when the bytes are not a public key of a known version and KEM.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, CryptoError> {
        let key = bytes.strip_prefix(&Self::HEADER).and_then(|key| PublicKey::from_bytes(key).ok());
        Ok(Self { bytes: bytes.to_vec(), key: Arc::new(key.ok_or(CryptoError::Malformed("sealing public key"))?) })
    }

    /// Returns the bytes in the encoding that [`Self::from_bytes`] reads.
    #[must_use]
    pub fn as_bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// Seals a secret other than key material.
    pub(crate) fn seal_secret(
        &self,
        info: &[u8],
        secret: &[u8],
        entropy: &dyn Entropy,
    ) -> Result<Vec<u8>, CryptoError> {
        self.seal_box(SECRET, info, secret, entropy)
    }

    fn seal_box(&self, kind: u8, info: &[u8], secret: &[u8], entropy: &dyn Entropy) -> Result<Vec<u8>, CryptoError> {
        let header = box_header(kind);
        let mut rng = EntropyRng::new(entropy);
        let mode = OpModeS::Base;
        let sealed =
            hpke::single_shot_seal_with_rng::<AesGcm256, Kdf, XWing>(&mode, &self.key, info, secret, &header, &mut rng);
        // Check the random source before using anything derived from its output.
        rng.finish()?;
        let (encapped, ciphertext) = sealed.map_err(|_failed| CryptoError::Library("HPKE"))?;
        let length = header.len().saturating_add(ENCAPSULATED_BYTES).saturating_add(ciphertext.len());
        let mut out = Vec::with_capacity(length);
        out.extend_from_slice(&header);
        out.extend_from_slice(&encapped.to_bytes());
        out.extend_from_slice(&ciphertext);
        Ok(out)
    }

    fn of(key: &PublicKey) -> Self {
        let mut bytes = Vec::with_capacity(Self::HEADER.len().saturating_add(PUBLIC_BYTES));
        bytes.extend_from_slice(&Self::HEADER);
        bytes.extend_from_slice(&key.to_bytes());
        Self { bytes, key: Arc::new(key.clone()) }
    }
}

impl fmt::Debug for SealingPublicKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SealingPublicKey(X-Wing, {} bytes)", self.bytes.len())
    }
}

/// Seals key material to a Region's public key.
///
/// # Errors
/// [`CryptoError::MaterialMismatch`] when `info` has another material ID than this material, [`CryptoError::Entropy`]
/// when the random source fails.
pub fn seal(
    public: &SealingPublicKey,
    info: &SealInfo<'_>,
    material: &KeyMaterial,
    entropy: &dyn Entropy,
) -> Result<Vec<u8>, CryptoError> {
    if material.material_id(info.key_id) != *info.material_id {
        return Err(CryptoError::MaterialMismatch);
    }
    public.seal_box(BOX, &info.to_bytes(material.spec()), material.secret(), entropy)
}

const fn box_header(kind: u8) -> [u8; 8] {
    let ([kem0, kem1], [kdf0, kdf1], [aead0, aead1]) = (KEM_ID, KDF_ID, AEAD_ID);
    [VERSION, kind, kem0, kem1, kdf0, kdf1, aead0, aead1]
}
