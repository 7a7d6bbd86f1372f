//! Writes a backup file: the rows of one state, and each key's material, encrypted as they are read.

use super::history::BackupHistory;
use super::installation;
use crate::node::audit::RegionAudit;
use crate::node::membership::registration::Registration;
use crate::node::process::system::SystemEntropy;
use kms_audit::Signer as _;
use kms_control::ControlNode;
use kms_core::control::LossRecord;
use kms_core::recovery::backup::{BackupOrigin, Coverage, KeyBackup, SharedBackup};
use kms_core::regional::{Removal, Stamp};
use kms_crypto::{BackupRecipient, BackupSealer, CryptoError, KeyMaterial};
use kms_proto::backup_codec::{
    BackupEnd, BackupHeader, BackupItem, encode_end, encode_header, encode_item, encode_key, encode_shared,
    signed_bytes,
};
use kms_proto::coverage_codec;
use kms_service::{Clock, KmsError, Service};
use kms_types::ClusterId;
use std::sync::Arc;

/// Most tombstones, or names of files, in one record.
const ITEMS_PER_RECORD: usize = 1_000;

/// Why a backup could not be written.
#[derive(Debug, thiserror::Error)]
pub(crate) enum BackupError {
    #[error("the key material could not be read: {0}")]
    Material(#[from] KmsError),
    #[error("the backup could not be encrypted: {0}")]
    Encryption(#[from] CryptoError),
    #[error("the backup could not be signed: {0}")]
    Signature(String),
    #[error("the backup could not be recorded: {0}")]
    Record(#[from] kms_store::StoreError),
}

/// The parts of a node from which a backup is written.
#[derive(Debug)]
pub(crate) struct BackupSource {
    pub(crate) cluster_id: ClusterId,
    pub(crate) service: Arc<Service>,
    pub(crate) control: ControlNode,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) audit: Arc<RegionAudit>,
    pub(crate) registration: Registration,
    pub(crate) history: Arc<BackupHistory>,
    pub(crate) tls: Arc<crate::tls::NodeTls>,
}

impl BackupSource {
    /// Returns whether the control state is still empty.
    pub(crate) fn has_no_cluster(&self) -> bool {
        self.control.state().regions().next().is_none()
    }
}

/// The state of a Region at one moment, without key material.
#[derive(Debug)]
pub(crate) struct Snapshot {
    pub(crate) header: BackupHeader,
    pub(crate) shared: SharedBackup,
    pub(crate) keys: Vec<KeyBackup>,
    /// The tombstones but those of grants, which are read from the store later.
    removals: Vec<(Removal, Stamp)>,
    losses: Option<LossRecord>,
    /// The other files of a folder whose contents this state has, and the positions that it has reached.
    covered: Coverage,
    /// `None` unless this is a file from which the Region restores itself.
    lacking: Option<Lacking>,
}

/// See [`BackupHeader::lacking`].
pub(crate) type Lacking = Vec<(u64, u64)>;

impl Snapshot {
    /// Reads the published state.
    pub(crate) fn take(source: &BackupSource, recipient: &BackupRecipient) -> Self {
        // The time is read before the rows, so that a key that is destroyed meanwhile counts as destroyed afterwards.
        let header = header(source, recipient);
        source.service.published().read(|regional, control| {
            let removals = regional.removals().map(|(removal, stamp)| (removal.clone(), stamp));
            let (shared, keys) = (SharedBackup::of(control), KeyBackup::all(&header.region, regional, control));
            let losses = control.loss_record(&header.region);
            Self {
                header,
                shared,
                keys,
                losses,
                removals: removals.collect(),
                covered: Coverage::default(),
                lacking: None,
            }
        })
    }

    /// Adds what the state covers. A Region that restores itself also passes what it is `lacking`, and can then open the file.
    pub(crate) fn covering(self, covered: Coverage, lacking: Option<Lacking>) -> Self {
        Self { covered, lacking, ..self }
    }

    /// Passes the bytes of the file to `sink` in order, each time with the number of keys so far. Returns the digest
    /// that the Region has signed. Takes seconds for a large Region, so call it on a blocking thread.
    ///
    /// # Errors
    /// A [`BackupError`], or the first error of `sink`.
    pub(crate) async fn write<E: From<BackupError>>(
        self,
        source: &BackupSource,
        recipient: &BackupRecipient,
        mut sink: impl AsyncFnMut(&[u8], u64) -> Result<(), E>,
    ) -> Result<[u8; 32], E> {
        let entropy = &SystemEntropy;
        let begun = begin(source, self.header.clone(), recipient, self.lacking.clone());
        let (mut sealer, start) = begun.map_err(BackupError::from)?;
        let mut keys = 0_u64;
        sink(&start, keys).await?;
        let covered = coverage_codec::encode(&self.covered);
        let covered = covered.chunks(ITEMS_PER_RECORD).map(|entries| BackupItem::Coverage(entries.to_vec()));
        let removals = self.removals.chunks(ITEMS_PER_RECORD).map(|some| BackupItem::Removals(some.to_vec()));
        for item in covered.chain(removals).chain(self.losses.map(BackupItem::Losses)) {
            sink(&sealer.seal(&encode_item(&item), [], entropy).map_err(BackupError::from)?, keys).await?;
        }

        let mut page = source.service.revoked_grants(None).map_err(BackupError::from)?;
        while let Some((last, _)) = page.last() {
            let next = source.service.revoked_grants(Some(last)).map_err(BackupError::from)?;
            let item = BackupItem::Removals(std::mem::replace(&mut page, next));
            sink(&sealer.seal(&encode_item(&item), [], entropy).map_err(BackupError::from)?, keys).await?;
        }
        // Tombstones may have been dropped since the state was read.
        let dropped = source.service.tombstones_dropped_before().map_err(BackupError::from)?;
        if let Some(item) = dropped.map(|stamp| BackupItem::Removals(vec![(Removal::Tombstones, stamp)])) {
            sink(&sealer.seal(&encode_item(&item), [], entropy).map_err(BackupError::from)?, keys).await?;
        }

        for row in self.shared.rows() {
            let row = source.service.shared_row_for_backup(row, recipient).map_err(BackupError::from)?;
            let record = sealer.seal(&encode_shared(&SharedBackup::from_iter([row])), [], entropy);
            sink(&record.map_err(BackupError::from)?, keys).await?;
        }
        for mut key in self.keys {
            let materials = source.service.material_for_backup(&mut key).await;
            let Some(materials) = materials.map_err(BackupError::from)? else { continue };
            keys = keys.saturating_add(1);
            for part in source.registration.signer.vouch(key).map_err(BackupError::from)?.into_parts() {
                let materials: &[KeyMaterial] = if part.part == 0 { &materials } else { &[] };
                sink(&sealer.seal(&encode_key(&part), materials, entropy).map_err(BackupError::from)?, keys).await?;
            }
        }
        source.history.made(self.header.origin.taken_at).map_err(BackupError::from)?;
        let digest = sealer.digest();
        let signature = source.registration.signer.sign(&signed_bytes(&digest));
        let signature = signature.map_err(|error| BackupError::Signature(error.to_string()))?;
        let end = BackupEnd { keys, signing_key_id: *signature.key.as_bytes(), signature: signature.bytes };
        sink(&sealer.finish(&encode_end(&end), entropy).map_err(BackupError::from)?, keys).await?;
        Ok(digest)
    }
}

/// Begins a file. Only a Region that restores itself passes what it is `lacking`. Its sealing key then opens the file too.
pub(crate) fn begin(
    source: &BackupSource,
    header: BackupHeader,
    recipient: &BackupRecipient,
    lacking: Option<Lacking>,
) -> Result<(BackupSealer, Vec<u8>), CryptoError> {
    let Some(lacking) = lacking else {
        return BackupSealer::begin(recipient, &encode_header(&header), &SystemEntropy);
    };
    let with_key = |region_data_key| encode_header(&BackupHeader { region_data_key, lacking, ..header });
    BackupSealer::begin_for_region(
        recipient,
        &source.registration.keyring.sealing_public_key(),
        with_key,
        &SystemEntropy,
    )
}

/// Returns the header of a backup that is made now.
pub(crate) fn header(source: &BackupSource, recipient: &BackupRecipient) -> BackupHeader {
    let head = source.audit.status().head;
    let (cluster_keys, regions) = source
        .service
        .published()
        .read(|_, control| (installation::cluster_keys(control), installation::regions(control)));
    BackupHeader {
        cluster_id: source.cluster_id.clone(),
        region: source.service.region().clone(),
        origin: BackupOrigin { taken_at: source.clock.now(), store_since: source.service.config().uses_tracked_since },
        applied_index: source.control.status().applied,
        audit_sequence: head.sequence,
        audit_hash: head.hash.to_string(),
        recipient: recipient.fingerprint(),
        signing_key_id: Some(source.registration.signer.public().id()),
        region_data_key: Vec::new(),
        is_partial: false,
        lacking: Vec::new(),
        authorities: installation::authorities(&source.tls),
        follows: 0,
        cluster_keys,
        regions,
        succeeds: 0,
        known_batches: Vec::new(),
        series_since: None,
    }
}
