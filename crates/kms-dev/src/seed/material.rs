//! Key material as a seed has it, in Base64 or PEM, converted into the value of the tag that `CreateKey` takes.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use kms_service::Service;
use kms_types::{KeySpec, Origin};
use zeroize::Zeroizing;

const SEQUENCE: u8 = 0x30;
const OCTET_STRING: u8 = 0x04;
/// The version of a `PrivateKeyInfo` (RFC 5208), and the object identifiers of its algorithms (RFC 8017, RFC 5480), in DER.
const VERSION: &[u8] = &[0x02, 0x01, 0x00];
const RSA: &[u8] = &[0x06, 0x09, 0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 0x01, 0x01, 0x01, 0x05, 0x00];
const ELLIPTIC: &[u8] = &[0x06, 0x07, 0x2a, 0x86, 0x48, 0xce, 0x3d, 0x02, 0x01];
/// What precedes the seed in the PKCS #8 of an Ed25519 key (RFC 8410).
const ED25519_PREFIX: &[u8] =
    &[0x30, 0x2e, 0x02, 0x01, 0x00, 0x30, 0x05, 0x06, 0x03, 0x2b, 0x65, 0x70, 0x04, 0x22, 0x04, 0x20];

/// Returns the value of the tag, or says why the text is no material of this spec.
pub(super) fn tag_value(spec: KeySpec, text: &str) -> Result<Zeroizing<String>, String> {
    let (label, encoded) = private_key_in(text).unwrap_or(("", text));
    let encoded = Zeroizing::new(encoded.split_whitespace().collect::<String>());
    let bytes =
        STANDARD.decode(&*encoded).or(Err("`material` must be Base64, or a private key in PEM without a password"))?;
    let bytes = Zeroizing::new(bytes);
    if !label.is_empty() && !spec.is_asymmetric() {
        return Err("a private key needs its `spec` and `usage`, such as RSA_2048 and SIGN_VERIFY".to_owned());
    }

    let bytes = match label {
        "RSA PRIVATE KEY" => private_key_info(RSA, &bytes),
        "EC PRIVATE KEY" => private_key_info(&[ELLIPTIC, curve(spec)].concat(), &bytes),
        _ => Zeroizing::new(bytes.strip_prefix(ED25519_PREFIX).unwrap_or(&bytes).to_vec()),
    };
    let value = Zeroizing::new(STANDARD.encode(&*bytes));
    match Service::chosen_material(spec, Origin::AwsKms, &value) {
        Ok(_usable) => Ok(value),
        Err(_refused) => Err(format!("`material` is no key material of {spec}")),
    }
}

/// Returns the label and the contents of the private key in a PEM text. OpenSSL may write the curve's block before it.
fn private_key_in(text: &str) -> Option<(&str, &str)> {
    let blocks = text.split("-----BEGIN ").skip(1).filter_map(|block| block.split_once("-----"));
    let mut keys = blocks.filter(|(label, _)| label.ends_with("PRIVATE KEY"));
    keys.next().and_then(|(label, rest)| Some((label, rest.split_once("-----END ")?.0)))
}

const fn curve(spec: KeySpec) -> &'static [u8] {
    match spec {
        KeySpec::EccNistP384 => &[0x06, 0x05, 0x2b, 0x81, 0x04, 0x00, 0x22],
        KeySpec::EccNistP521 => &[0x06, 0x05, 0x2b, 0x81, 0x04, 0x00, 0x23],
        KeySpec::EccSecgP256k1 => &[0x06, 0x05, 0x2b, 0x81, 0x04, 0x00, 0x0a],
        _ => &[0x06, 0x08, 0x2a, 0x86, 0x48, 0xce, 0x3d, 0x03, 0x01, 0x07],
    }
}

/// Wraps a key of PKCS #1 or SEC 1 as PKCS #8.
fn private_key_info(algorithm: &[u8], key: &[u8]) -> Zeroizing<Vec<u8>> {
    let contents = Zeroizing::new([VERSION, &element(SEQUENCE, algorithm), &element(OCTET_STRING, key)].concat());
    element(SEQUENCE, &contents)
}

/// Encodes one element of DER. Contents of 64 KiB or more get a wrong length, and are refused as no key.
fn element(tag: u8, contents: &[u8]) -> Zeroizing<Vec<u8>> {
    let head = match u16::try_from(contents.len()).unwrap_or_default().to_be_bytes() {
        [0, short @ ..0x80] => vec![tag, short],
        [0, low] => vec![tag, 0x81, low],
        [high, low] => vec![tag, 0x82, high, low],
    };
    Zeroizing::new([&head, contents].concat())
}
