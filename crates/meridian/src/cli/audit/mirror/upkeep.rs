//! Summarises and compresses the mirror's closed pieces, and archives or deletes the old ones.

use super::Shared;
use crate::cli::audit::follow::Followers;
use kms_audit::{ArchiveError, ArchiveNote, MirrorRetention, MirrorUpkeep, Moved, PlainLimits, SignedArchiveNote};
use kms_client::{Client, ClientError, ErrorKind};
use kms_files::files;
use kms_node::checkpoint_copy::{CheckpointCopy, FILE};
use kms_proto::cluster::v1::SignMirrorNoteRequest;
use kms_types::{RegionName, Timestamp, with_causes};
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};
use tokio::runtime::Handle;
use tokio::task::spawn_blocking;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

/// Shortest time between two rounds.
const PAUSE_MIN: Duration = Duration::from_secs(1);
/// Longest time between two rounds. Pieces also grow old without new records.
const PAUSE_MAX: Duration = Duration::from_secs(60);
/// Bytes of new records after which a piece may have closed.
const ROUND_BYTES: u64 = 1024 * 1024;
/// Longest wait for one Region to sign a note.
const SIGNING_TIMEOUT: Duration = Duration::from_secs(5);

/// The work between two rounds, with what the operator has been told already.
#[derive(Default)]
struct Upkeep {
    pieces: MirrorUpkeep,
    has_warned_of_space: bool,
    compression_failure: Option<String>,
    removal_failure: Option<String>,
}

/// Runs rounds until shutdown.
pub(super) async fn run(shared: &Arc<Shared>, followers: &Followers, shutdown: &CancellationToken) {
    let pause_max = PAUSE_MAX.min(shared.args.compress_after);
    let mut upkeep = Upkeep::default();
    let mut last_round = Instant::now();
    let mut last_state = (0, false);

    while shutdown.run_until_cancelled(sleep(PAUSE_MIN)).await.is_some() {
        let progress = *shared.progress.lock();
        let (bytes_then, allowed_pieces) = last_state;
        let has_news = progress.bytes - bytes_then >= ROUND_BYTES || progress.upkeep_time.is_some() != allowed_pieces;
        if !has_news && last_round.elapsed() < pause_max {
            continue;
        }
        last_state = (progress.bytes, progress.upkeep_time.is_some());

        let shared = Arc::clone(shared);
        let client = followers.client().with_timeout(SIGNING_TIMEOUT);
        let stop = shutdown.clone();
        let round = spawn_blocking(move || {
            upkeep.round(&shared, &client, progress.upkeep_time, &stop);
            upkeep
        });
        upkeep = round.await.unwrap_or_default();
        last_round = Instant::now();
    }
}

impl Upkeep {
    /// `upkeep_time` is the latest time that a Region has reported. Blocks.
    fn round(&mut self, shared: &Shared, client: &Client, upkeep_time: Option<Timestamp>, stop: &CancellationToken) {
        let compressed = self.compress(shared, upkeep_time.is_some(), stop);
        let failure = compressed.err().map(|error| format!("meridian: a closed piece stays uncompressed: {error}"));
        note_once(shared, &mut self.compression_failure, failure);

        if let Some(time) = upkeep_time.filter(|_| shared.args.removes_old_records()) {
            let removed = self.remove_old(shared, client, time, stop);
            let failure = removed.err().filter(|_| !stop.is_cancelled());
            let failure =
                failure.map(|error| format!("meridian: old records are not removed: {}", with_causes(&error)));
            note_once(shared, &mut self.removal_failure, failure);
        }
    }

    fn compress(&mut self, shared: &Shared, allows_pieces: bool, stop: &CancellationToken) -> io::Result<()> {
        let limits = PlainLimits {
            unchanged_since: SystemTime::now()
                .checked_sub(shared.args.compress_after)
                .unwrap_or(SystemTime::UNIX_EPOCH),
            keep_bytes: shared.args.keep_bytes,
            allows_pieces,
        };
        let was_early = self.pieces.compress(&shared.directory, limits, &|| !stop.is_cancelled())?;

        if was_early && !std::mem::replace(&mut self.has_warned_of_space, true) {
            (shared.note)(
                "meridian: warning: plain pieces take a quarter of the volume or half of --keep-bytes, so they are compressed \
                 before --compress-after has passed. A shipper that is that far behind misses their records."
                    .to_owned(),
            );
        }
        Ok(())
    }

    fn remove_old(
        &mut self,
        shared: &Shared,
        client: &Client,
        upkeep_time: Timestamp,
        stop: &CancellationToken,
    ) -> Result<(), ArchiveError> {
        let own_time = u64::try_from(jiff::Timestamp::now().as_millisecond()).unwrap_or_default();
        let sign = |note| Handle::current().block_on(stop.run_until_cancelled(sign(client, note)));
        let old = MirrorRetention {
            retention: shared.args.retention(),
            archive: shared.args.archive_to.as_deref(),
            // No clock alone lets records expire.
            now: upkeep_time.min(Timestamp::from_millis(own_time)),
            sign: &|note| sign(note).unwrap_or(Err(ArchiveError::Stopped)),
        };

        loop {
            let removals = self.pieces.remove_old(&shared.directory, old, &|| !stop.is_cancelled())?;
            if removals.is_empty() {
                return Ok(());
            }
            for (folder, Moved { signed, .. }) in removals.iter().filter(|(_, moved)| !moved.signed.note.has_expired())
            {
                let copied = copy_evidence(folder, Path::new(&signed.note.place));
                copied
                    .map_err(io::Error::other)
                    .map_err(ArchiveError::failed("copy the public keys into the archive"))?;
            }
        }
    }
}

/// Reports a failure unless it is the same as in the last round.
fn note_once(shared: &Shared, last: &mut Option<String>, failure: Option<String>) {
    if let Some(text) = &failure
        && *last != failure
    {
        (shared.note)(text.clone());
    }
    *last = failure;
}

/// Copies the keys and declared breaks beside a copy, so that its archive can be verified alone. The checkpoints stay
/// behind, because they name later records.
fn copy_evidence(from: &Path, to: &Path) -> anyhow::Result<()> {
    let Some(mut evidence) = CheckpointCopy::read(from)? else { return Ok(()) };
    evidence.checkpoints.clear();
    Ok(files::replace(&to.join(FILE), evidence.to_text()?.as_bytes(), 0o640)?)
}

/// Has a note signed by the log's own Region, or by another one if that is down or has left the cluster.
async fn sign(client: &Client, note: ArchiveNote) -> Result<SignedArchiveNote, ArchiveError> {
    let mut regions: Vec<&RegionName> = client.regions().collect();
    regions.sort_by_key(|region| *region != note.log.region());

    let mut first_failure = None;
    for region in regions {
        match sign_in(client, region, &note).await {
            Ok(signed) => return Ok(signed),
            Err(error) => _ = first_failure.get_or_insert(error),
        }
    }
    let cause = first_failure.map_or_else(|| io::ErrorKind::NotConnected.into(), io::Error::other);
    Err(ArchiveError::failed("have a Region sign the note")(cause))
}

async fn sign_in(client: &Client, region: &RegionName, note: &ArchiveNote) -> Result<SignedArchiveNote, ClientError> {
    let request = SignMirrorNoteRequest { note: note.to_line() };
    let answer = client.ask(region, client.audit(region)?.sign_mirror_note(request)).await?;

    let is_as_asked = |signed: &SignedArchiveNote| {
        signed.note == ArchiveNote { time: signed.note.time, mirror_signer: Some(region.clone()), ..note.clone() }
    };
    let signed = SignedArchiveNote::parse_line(&answer.signed_note).filter(is_as_asked);
    signed.ok_or_else(|| ClientError::new(ErrorKind::Unavailable, format!("Region {region} has signed another note")))
}
