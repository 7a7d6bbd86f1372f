//! Symmetric ciphertext blobs. An input is a blob, and also a plaintext with its encryption context.

use crate::vectors::{self, Constant};
use kms_crypto::{BLOB_OVERHEAD_BYTES, CryptoError, KeyMaterial, MessageCipher, parse_header};
use kms_types::{EncryptionContext, KeyId, KeySpec};
use std::sync::LazyLock;

static MATERIAL: LazyLock<KeyMaterial> =
    LazyLock::new(|| KeyMaterial::from_bytes(KeySpec::SymmetricDefault, &stored("material")).unwrap());
static BLOBS: LazyLock<Vec<Vec<u8>>> = LazyLock::new(seeds);

fn stored(name: &str) -> Vec<u8> {
    hex::decode(vectors::value("crypto/blob-v1.txt", name)).unwrap()
}

/// Parses `key:value,key:value`.
fn context(text: &str) -> EncryptionContext {
    let pairs = text.split(',').filter_map(|pair| pair.split_once(':'));
    pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
}

/// Checks that only the stored blobs decrypt, and that a new blob decrypts only unchanged and with its own context.
pub fn check(input: &[u8]) -> bool {
    let cipher = MessageCipher::new(&MATERIAL).unwrap();
    let opens = ["purpose:frozen,tenant:1", ""].iter().any(|text| cipher.decrypt(input, &context(text)).is_ok());
    assert_eq!(opens, BLOBS.iter().any(|blob| blob == input));
    let Ok(header) = parse_header(input) else { return false };
    assert_eq!(KeyId::parse(header.key_id.as_str()).unwrap(), header.key_id);

    let (key_id, plaintext) = (header.key_id, &input[BLOB_OVERHEAD_BYTES..]);
    let (material_id, text) = (MATERIAL.material_id(&key_id), String::from_utf8_lossy(plaintext));
    let own = context(&text);
    let mut blob = cipher.encrypt(&key_id, &material_id, &own, plaintext, &Constant).unwrap();
    assert_eq!(blob.len(), input.len());
    let read = parse_header(&blob).unwrap();
    assert_eq!((read.key_id, read.material_id), (key_id, material_id));
    assert_eq!(*cipher.decrypt(&blob, &own).unwrap(), plaintext);
    // The same characters with other borders between keys and values.
    let other = context(
        &text
            .chars()
            .map(|c| {
                if c == ':' {
                    ','
                } else if c == ',' {
                    ':'
                } else {
                    c
                }
            })
            .collect::<String>(),
    );
    assert_eq!(cipher.decrypt(&blob, &other).is_ok(), other == own);
    blob[usize::from(input[BLOB_OVERHEAD_BYTES - 1]) % input.len()] ^= 1;
    assert_eq!(cipher.decrypt(&blob, &own).err(), Some(CryptoError::Refused));
    opens
}

/// Returns the stored blobs.
pub fn seeds() -> Vec<Vec<u8>> {
    vec![stored("blob"), stored("empty_blob")]
}
