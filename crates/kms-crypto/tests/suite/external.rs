//! Ciphertexts of the external key store. The stored sample was made with another library.

use crate::fixture::{Stream, Vectors, context};
use kms_crypto::{CryptoError, Entropy, EntropyError, ExternalCiphertext, KeyMaterial, MessageCipher};
use kms_types::{KeyId, KeyMaterialId, KeySpec};

const SAMPLE: &str = include_str!("../../../../tests/vectors/crypto/external-v1.txt");

#[derive(Debug)]
struct Nonce(Vec<u8>);

impl Entropy for Nonce {
    fn fill(&self, buffer: &mut [u8]) -> Result<(), EntropyError> {
        buffer.copy_from_slice(&self.0);
        Ok(())
    }
}

fn sample() -> (Vectors, MessageCipher, (KeyId, KeyMaterialId), ExternalCiphertext) {
    let v = Vectors::read(SAMPLE);
    let material = KeyMaterial::from_bytes(KeySpec::SymmetricDefault, &v.hex("material")).unwrap();
    let key_id = KeyId::parse(v.text("key_id")).unwrap();
    let [ciphertext, metadata, iv, tag] = ["ciphertext", "metadata", "iv", "tag"].map(|name| v.hex(name));
    let ids = (key_id, material.material_id(&key_id));
    (v, MessageCipher::new(&material).unwrap(), ids, ExternalCiphertext { ciphertext, metadata, iv, tag })
}

#[test]
fn the_stored_sample_decrypts_and_is_reproduced() {
    let (v, cipher, (key_id, material_id), stored) = sample();
    let (data, plaintext) = (v.hex("associated_data"), v.hex("plaintext"));
    assert!(stored.names(&material_id));
    assert_eq!(*cipher.decrypt_external(&data, &stored).unwrap(), plaintext);
    assert_eq!(stored.integrity_value(&data).as_slice(), v.hex("integrity_value"));
    assert_eq!(cipher.encrypt_external((&key_id, &material_id), &data, &plaintext, &Nonce(v.hex("nonce"))), Ok(stored));
}

#[test]
fn no_byte_can_move_from_one_part_to_the_next() {
    let (v, cipher, _, mut moved) = sample();
    moved.ciphertext.insert(0, moved.iv.pop().unwrap());
    assert_eq!(cipher.decrypt_external(&v.hex("associated_data"), &moved), Err(CryptoError::Refused));
}

#[test]
fn the_cipher_is_not_that_of_blobs() {
    let (_, cipher, (key_id, material_id), _) = sample();
    let nonces = || Stream::new("one nonce");
    let blob = cipher.encrypt(&key_id, &material_id, &context(&[]), &[0; 32], &nonces()).unwrap();
    let external = cipher.encrypt_external((&key_id, &material_id), &[], &[0; 32], &nonces()).unwrap();
    assert_eq!(blob[65..77], external.iv);
    assert_ne!(blob[77..109], external.ciphertext);
}
