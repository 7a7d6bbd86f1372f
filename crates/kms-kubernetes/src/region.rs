//! The calls to the data plane of one Region.

use crate::PluginError;
use crate::choice::Material;
use crate::key::{Key, MaterialName};
use kms_proto::kms::v1 as pb;
use kms_proto::kms::v1::kms_client::KmsClient;
use kms_tls::PeerCalls;
use kms_types::{KeyMaterialId, RegionName, with_causes};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::error::Error as _;
use std::sync::Arc;
use tonic::Status;
use zeroize::Zeroizing;

/// The encryption context of every ciphertext. A change would make all stored Secrets unreadable.
const CONTEXT: (&str, &str) = ("purpose", "kubernetes-kms-v2");
/// Trailer with the AWS error code.
const ERROR_TRAILER: &str = "x-meridian-error";

/// A Region's data plane. It connects on first use, and again after a failure.
#[derive(Debug)]
pub(crate) struct Region {
    pub(crate) name: RegionName,
    address: String,
    client: Mutex<KmsClient>,
}

impl Region {
    pub(crate) fn new(name: &RegionName, address: &str, calls: &PeerCalls) -> Result<Self, PluginError> {
        let client = Mutex::new(connect(name, address, calls)?);
        Ok(Self { name: name.clone(), address: address.to_owned(), client })
    }

    /// Gives later calls a new connection. The former one ends with its last call.
    pub(crate) fn reconnect(&self, calls: &PeerCalls) -> Result<(), PluginError> {
        *self.client.lock() = connect(&self.name, &self.address, calls)?;
        Ok(())
    }

    fn client(&self) -> KmsClient {
        self.client.lock().clone()
    }

    /// Encrypts, and decrypts the result. That proves that the principal may do both, and yields the material's ID.
    pub(crate) async fn encrypt(&self, key: &Key, plaintext: &[u8]) -> Result<(Vec<u8>, Material), Status> {
        let request = pb::EncryptRequest {
            key_id: key.name_in(&self.name),
            plaintext: plaintext.to_vec(),
            encryption_context: context(),
        };
        let answer = self.client().encrypt(request).await.map_err(|error| explained(&error))?.into_inner();
        let (_plaintext, name) = self.decrypt(key, &answer.ciphertext_blob).await?;
        Ok((answer.ciphertext_blob, Material { name, version: answer.key_material_version }))
    }

    /// Decrypts a ciphertext of this key. Also returns the material that had encrypted it.
    pub(crate) async fn decrypt(&self, key: &Key, blob: &[u8]) -> Result<(Zeroizing<Vec<u8>>, MaterialName), Status> {
        let request = pb::DecryptRequest {
            ciphertext_blob: blob.to_vec(),
            encryption_context: context(),
            key_id: key.name_in(&self.name),
        };
        let answer = self.client().decrypt(request).await.map_err(|error| explained(&error))?.into_inner();
        let plaintext = Zeroizing::new(answer.plaintext);
        let material = KeyMaterialId::parse(&answer.key_material_id)
            .map_err(|_invalid| Status::internal("the answer to Decrypt has no key material ID"))?;
        Ok((plaintext, MaterialName { key: key.id(), material }))
    }
}

fn connect(name: &RegionName, address: &str, calls: &PeerCalls) -> Result<KmsClient, PluginError> {
    let address = address.to_owned();
    let channel = kms_tls::channel(Arc::new(move || address.clone()), name, calls)
        .map_err(|error| PluginError::Configuration(format!("Region {name}: {}", with_causes(&error))))?;
    Ok(KmsClient::new(channel))
}

fn context() -> BTreeMap<String, String> {
    BTreeMap::from([(CONTEXT.0.to_owned(), CONTEXT.1.to_owned())])
}

/// Puts the AWS error code, or the cause of a failed connection, into the message. The API server shows nothing else.
fn explained(error: &Status) -> Status {
    if let Some(cause) = error.source() {
        return Status::unavailable(with_causes(cause));
    }
    let aws_code = error.metadata().get(ERROR_TRAILER).and_then(|code| code.to_str().ok());
    let parts: Vec<&str> = aws_code.into_iter().chain([error.message()]).filter(|part| !part.is_empty()).collect();
    Status::new(error.code(), parts.join(": "))
}
