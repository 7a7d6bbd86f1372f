//! Turns the contents of a folder into an ordinary backup in memory, sealed like a file.

use super::contents::{Contents, GenerationEnd};
use crate::cli::restore::survey::Survey;
use crate::exit::Failure;
use kms_core::backup::{KeyBackup, SharedBackup};
use kms_core::backup_folder::missing_in;
use kms_core::regional::RegionalState;
use kms_crypto::{BackupIdentity, BackupSealer, KeyMaterial};
use kms_node::node::system::SystemEntropy;
use kms_proto::backup_codec::{BackupEnd, encode_end, encode_header, encode_key, encode_shared};
use kms_proto::control_codec::row_to_change;
use kms_types::KeyId;
use std::collections::BTreeSet;
use std::time::Duration;

/// The bytes of a backup, and what they have.
#[derive(Debug)]
pub(in crate::cli::restore) struct InMemory {
    pub(in crate::cli::restore) bytes: Vec<u8>,
    pub(in crate::cli::restore) survey: Survey,
}

impl InMemory {
    /// Seals what `present` lacks of the folder's last state, except the `skipped` keys. The header and the signature are
    /// those of `origin`.
    pub(super) fn of(
        contents: &Contents,
        origin: &GenerationEnd,
        present: &RegionalState,
        skipped: &BTreeSet<KeyId>,
        identity: &BackupIdentity,
    ) -> anyhow::Result<Self> {
        let mut header = origin.signed.header.clone();
        // A backup has what happened before its time.
        header.origin.taken_at = origin.written_at.plus(Duration::from_millis(1));
        let (mut sealer, mut bytes) =
            BackupSealer::begin(&identity.recipient(), &encode_header(&header), &SystemEntropy)?;
        for (key, value) in origin.shared.iter().filter_map(|(key, value)| Some((key, value.as_ref()?))) {
            let row = SharedBackup::from_iter([row_to_change(key, value)?]);
            bytes.extend(sealer.seal(&encode_shared(&row), [], &SystemEntropy)?);
        }
        let mut keys = 0;
        for key in KeyBackup::all(contents.fold.last(), &contents.key_sets) {
            let Some(key) = missing_in(present, key).filter(|it| !skipped.contains(&it.record.key_id)) else {
                continue;
            };
            let materials = materials(contents, &key)?;
            keys += 1;
            for part in key.into_parts() {
                let materials = materials.iter().copied().filter(|_| part.part == 0);
                bytes.extend(sealer.seal(&encode_key(&part), materials, &SystemEntropy)?);
            }
        }
        bytes.extend(sealer.finish(&encode_end(&BackupEnd { keys, ..origin.signed.end.clone() }), &SystemEntropy)?);
        let mut survey = Survey::of(bytes.as_slice(), identity)?;
        survey.digest = origin.signed.digest;
        Ok(Self { bytes, survey })
    }
}

fn materials<'a>(contents: &'a Contents, key: &KeyBackup) -> Result<Vec<&'a KeyMaterial>, Failure> {
    let key_id = key.record.key_id;
    let present = key.record.materials.iter().filter(|version| version.is_present());
    let material = |id| {
        let lacking = || Failure::damaged(format!("the folder lacks the key material {id} of {key_id}"));
        contents.materials.get(&(key_id, id)).ok_or_else(lacking)
    };
    present.map(|version| material(version.material_id)).collect()
}
