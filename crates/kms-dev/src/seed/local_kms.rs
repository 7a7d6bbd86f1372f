//! Reads the seed file of the emulator local-kms. Its keys become single-Region keys of the cluster's first Region.

use super::{File, Key};
use crate::source::Source;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use kms_client::ClientError;
use kms_crypto::KeyMaterial;
use kms_types::KeySpec;
use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use toml::Spanned;

/// The `Version` in the files of local-kms 4. Earlier files have none.
const NEWEST_VERSION: u32 = 2;
/// The specs that a private key can have in a file that does not name them.
const SPECS: [KeySpec; 7] = [
    KeySpec::EccNistP256,
    KeySpec::EccNistP384,
    KeySpec::EccNistP521,
    KeySpec::EccSecgP256k1,
    KeySpec::Rsa2048,
    KeySpec::Rsa3072,
    KeySpec::Rsa4096,
];

#[derive(Deserialize)]
struct Head {
    #[serde(rename = "Version")]
    version: Option<u32>,
}

/// `K` is a list of [`VersionedEntry`], [`Groups`], or in early versions of local-kms a list of symmetric keys.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Document<K> {
    #[serde(rename = "Version")]
    _version: Option<IgnoredAny>,
    #[serde(rename = "Keys")]
    keys: Option<K>,
    #[serde(rename = "Aliases")]
    aliases: Option<Vec<Alias>>,
    // These three are not local-kms's. That emulator takes any access key, so its users have one to declare.
    account: Option<String>,
    access_key: Option<String>,
    secret_key: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
struct Groups {
    symmetric: Option<Symmetric>,
    asymmetric: Option<Asymmetric>,
}

impl Groups {
    fn entries(self) -> Vec<Entry> {
        let Asymmetric { ecc, rsa } = self.asymmetric.unwrap_or_default();
        [self.symmetric.unwrap_or_default().aes, ecc, rsa].into_iter().flatten().flatten().collect()
    }
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
struct Symmetric {
    aes: Option<Vec<Entry>>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
struct Asymmetric {
    ecc: Option<Vec<Entry>>,
    rsa: Option<Vec<Entry>>,
}

/// A key. Its other members, such as the date of the next rotation, are ignored.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Entry {
    metadata: Metadata,
    /// The versions in hex, oldest first.
    backing_keys: Option<Vec<String>>,
    private_key_pem: Option<String>,
    /// The scalar of a secp256k1 key, in a fork of local-kms.
    private_key_hex: Option<String>,
}

/// A key in a file of local-kms 4.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct VersionedEntry {
    key_id: String,
    #[serde(default)]
    metadata: Metadata,
    #[serde(default)]
    material: Material,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Material {
    backing_keys: Option<Vec<String>>,
    private_key_pem: Option<String>,
}

impl From<VersionedEntry> for Entry {
    fn from(VersionedEntry { key_id, metadata, material }: VersionedEntry) -> Self {
        Self {
            metadata: Metadata { key_id: Some(key_id), ..metadata },
            backing_keys: material.backing_keys,
            private_key_pem: material.private_key_pem,
            private_key_hex: None,
        }
    }
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Metadata {
    key_id: Option<String>,
    key_spec: Option<String>,
    description: Option<String>,
    key_usage: Option<String>,
    origin: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Alias {
    alias_name: String,
    target_key_id: String,
}

/// Converts the file into a seed of our own form.
pub(super) fn parse(source: &Source) -> Result<File, ClientError> {
    let version = read::<Head>(source).ok().and_then(|head| head.version);
    if version > Some(NEWEST_VERSION) {
        return Err(source.wrong(format_args!("its `Version` is above {NEWEST_VERSION}, which is that of local-kms 4")));
    }
    if version == Some(NEWEST_VERSION) {
        let document = read::<Document<Vec<VersionedEntry>>>(source)?;
        return convert(source, document, |entries| entries.into_iter().map(Entry::from).collect());
    }

    match read::<Document<Groups>>(source) {
        Ok(document) => convert(source, document, Groups::entries),
        Err(mistake) => convert(source, read::<Document<Vec<Entry>>>(source).or(Err(mistake))?, |entries| entries),
    }
}

fn convert<K>(source: &Source, document: Document<K>, entries: fn(K) -> Vec<Entry>) -> Result<File, ClientError> {
    let entries = document.keys.map(entries).unwrap_or_default();
    let mut keys = entries.into_iter().map(|entry| key(source, entry)).collect::<Result<Vec<_>, _>>()?;

    for Alias { alias_name, target_key_id } in document.aliases.unwrap_or_default() {
        // local-kms 4 adds the prefix.
        let name = format!("alias/{}", alias_name.strip_prefix("alias/").unwrap_or(&alias_name));
        let alias = Spanned::new(place_of(source, &alias_name), name);
        let target = target_key_id.rsplit('/').next().unwrap_or_default();
        match keys.iter_mut().find(|key| key.get_ref().id.as_ref().is_some_and(|id| id.get_ref() == target)) {
            Some(key) => key.get_mut().aliases.push(alias),
            None => return Err(source.mistake(&alias, format_args!("the file has no key with the ID of {alias}"))),
        }
    }

    let text = |name: &str, value: Option<String>| Some(Spanned::new(place_of(source, name), value?));
    Ok(File {
        account: text("account", document.account),
        access_key: text("access_key", document.access_key),
        secret_key: text("secret_key", document.secret_key),
        key: keys,
        ..File::default()
    })
}

fn read<T: DeserializeOwned>(source: &Source) -> Result<T, ClientError> {
    let text = source.text.trim_end().strip_suffix("\n---").unwrap_or(&source.text);
    // The library's own rendering quotes the lines around a mistake, which may have key material.
    serde_saphyr::from_str(text).map_err(|error| source.wrong(error.without_snippet()))
}

fn key(source: &Source, entry: Entry) -> Result<Spanned<Key>, ClientError> {
    let Entry { metadata, backing_keys, private_key_pem, private_key_hex } = entry;
    let key_id = metadata.key_id.ok_or_else(|| source.wrong("a key has no KeyId in its Metadata"))?;
    let place = place_of(source, &key_id);
    let text = |value: &str| Spanned::new(place.clone(), value.to_owned());
    let id = text(&key_id);
    let from_hex = |member: &str, digits: &str| match hex::decode(digits.trim().trim_start_matches("0x")) {
        Ok(bytes) => Ok(STANDARD.encode(bytes)),
        Err(_hidden) => Err(source.mistake(&id, format_args!("its {member} must be in hex"))),
    };

    let (material, likely_spec) = if let Some(pem) = private_key_pem {
        let spec = SPECS.into_iter().find(|spec| KeyMaterial::from_text(*spec, &pem).is_ok());
        (Some(pem), spec)
    } else if let Some(scalar) = private_key_hex {
        (Some(from_hex("PrivateKeyHex", &scalar)?), Some(KeySpec::EccSecgP256k1))
    } else if let Some(newest) = backing_keys.unwrap_or_default().last() {
        // Only ciphertexts of local-kms need the older versions, and those do not open here anyway.
        (Some(from_hex("BackingKeys", newest)?), Some(KeySpec::SymmetricDefault))
    } else if metadata.origin.as_deref() == Some("EXTERNAL") {
        (None, Some(KeySpec::SymmetricDefault))
    } else {
        return Err(source.mistake(&id, "this key has neither BackingKeys nor a PrivateKeyPem"));
    };

    let spec = metadata.key_spec.as_deref().or(likely_spec.map(KeySpec::as_str));
    let spec =
        spec.ok_or_else(|| source.mistake(&id, "its PrivateKeyPem is no RSA or ECC key that AWS KMS supports"))?;
    let likely_usage = KeySpec::parse(spec).is_ok_and(KeySpec::is_asymmetric).then_some("SIGN_VERIFY");
    let key = Key {
        description: metadata.description.unwrap_or_default(),
        spec: Some(text(spec)),
        usage: metadata.key_usage.as_deref().or(likely_usage).map(text),
        external: material.is_none(),
        material: material.as_deref().map(text),
        id: Some(id),
        ..Key::default()
    };
    Ok(Spanned::new(place, key))
}

/// Returns where a value first occurs, so that a mistake has a line.
fn place_of(source: &Source, value: &str) -> std::ops::Range<usize> {
    let start = source.text.find(value).unwrap_or_default();
    start..start
}

#[cfg(test)]
mod tests {
    use super::*;

    const ID: &str = "1234abcd-12ab-34cd-56ef-1234567890ab";

    fn parsed(text: &str) -> Result<File, String> {
        parse(&Source { name: "seed.yaml".to_owned(), text: text.to_owned() }).map_err(|error| error.to_string())
    }

    #[test]
    fn all_layouts_give_the_newest_backing_key_and_the_aliases() {
        let (older, newest) = ("ab".repeat(32), "01".repeat(32));
        let entry = format!("[{{Metadata: {{KeyId: {ID}}}, BackingKeys: [{older}, {newest}]}}]");
        let aliases = format!("Aliases:\n  - AliasName: alias/a\n    TargetKeyId: {ID}\n");

        let versioned =
            format!("Version: 2\nKeys: [{{KeyId: {ID}, Material: {{BackingKeys: [{older}, {newest}]}}}}]\n");

        for keys in [format!("Keys:\n  Symmetric:\n    Aes: {entry}\n"), format!("Keys: {entry}\n"), versioned] {
            let file = parsed(&(keys + &aliases)).unwrap();
            let key = file.key[0].get_ref();
            assert_eq!(key.material.as_ref().unwrap().get_ref(), &STANDARD.encode([1; 32]));
            assert_eq!(key.aliases[0].get_ref(), "alias/a");
        }
    }

    #[test]
    fn a_spec_is_that_of_the_file_or_else_that_of_the_material() {
        let digits = "01".repeat(32);
        let kind = |text: String| {
            let key = parsed(&text).unwrap().key.remove(0).into_inner();
            [key.spec, key.usage].map(|value| value.unwrap().into_inner())
        };

        let metadata = "{KeySpec: HMAC_256, KeyUsage: GENERATE_VERIFY_MAC}";
        let mac =
            format!("Version: 2\nKeys: [{{KeyId: {ID}, Metadata: {metadata}, Material: {{BackingKeys: [{digits}]}}}}]");
        assert_eq!(kind(mac), ["HMAC_256", "GENERATE_VERIFY_MAC"]);
        let scalar =
            format!("Keys: {{Asymmetric: {{Ecc: [{{Metadata: {{KeyId: {ID}}}, PrivateKeyHex: 0x{digits}}}]}}}}");
        assert_eq!(kind(scalar), ["ECC_SECG_P256K1", "SIGN_VERIFY"]);
    }

    #[test]
    fn the_file_can_declare_an_account_and_an_access_key() {
        let file = parsed("account: 000000000000\naccess_key: test\nsecret_key: 123\nKeys: []\n---\n").unwrap();

        let declared = [file.account, file.access_key, file.secret_key].map(|text| text.unwrap().into_inner());
        assert_eq!(declared, ["000000000000", "test", "123"]);
    }

    #[test]
    fn a_mistake_has_its_line_and_no_material() {
        let secret = "5c".repeat(32);
        let keys = format!(
            "Keys:\n  Symmetric:\n    Aes:\n      - Metadata: {{KeyId: {ID}}}\n        BackingKeys: [{secret}]\n"
        );

        for (text, expected) in [
            (format!("{keys}Aliases:\n  - {{AliasName: alias/a, TargetKeyId: x}}\n"), "line 7"),
            (keys.replace(&secret, &format!("{secret}x")), "line 4"),
            (format!("{keys}Alias: []\n"), "line 6"),
            (format!("Version: 3\n{keys}"), "local-kms 4"),
        ] {
            let message = parsed(&text).err().unwrap();
            assert!(message.contains(expected) && !message.contains(&secret), "{message}");
        }
    }
}
