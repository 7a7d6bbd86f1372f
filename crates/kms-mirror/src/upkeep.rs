//! Summarises and compresses the mirror's closed segments, and archives or deletes the old ones.

use crate::{OldSegments, Progress, Shared};
use kms_audit::{
    ArchiveError, ArchiveNote, CheckpointCopy, MirrorRetention, MirrorUpkeep, PlainLimits, Pulse, RegionKeys,
    SignedArchiveNote, Uuid, remember_mounts,
};
use kms_client::audit::Followers;
use kms_client::{Client, ClientError, ErrorKind};
use kms_proto::cluster::v1::SignMirrorNoteRequest;
use kms_types::{RegionName, Timestamp, with_causes};
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};
use tokio::runtime::Handle;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

/// Shortest time between two rounds.
const PAUSE_MIN: Duration = Duration::from_secs(1);
/// Longest time between two rounds. Segments also grow old without new records.
const PAUSE_MAX: Duration = Duration::from_secs(60);
/// Bytes of new records after which a segment may have closed.
const ROUND_BYTES: u64 = 1024 * 1024;
/// Longest wait for one Region to sign a note.
const SIGNING_TIMEOUT: Duration = Duration::from_secs(5);
/// Longest wait for a round that makes no progress, when the mirror stops.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);

/// The state that outlasts a round, including the warnings that were printed.
#[derive(Default)]
struct Upkeep {
    segments: MirrorUpkeep,
    has_warned_of_space: bool,
    compression_failure: Option<String>,
}

/// One round. Its methods block.
struct Round {
    shared: Arc<Shared>,
    followers: Arc<Followers>,
    progress: Progress,
    pulse: Pulse,
    stop: CancellationToken,
}

/// Runs rounds until shutdown.
pub(crate) async fn run(shared: &Arc<Shared>, followers: &Arc<Followers>, shutdown: &CancellationToken) {
    if let OldSegments::MoveTo(archive) = &shared.options.old_segments {
        remember_mounts(archive);
    }

    let pause_max = PAUSE_MAX.min(shared.options.compress_after);
    let mut upkeep = Upkeep::default();
    let mut last_round = Instant::now();
    let mut last_bytes = 0;
    let mut was_ready = (false, false);

    while shutdown.run_until_cancelled(sleep(PAUSE_MIN)).await.is_some() {
        let progress = *shared.progress.lock();
        let is_ready = (progress.upkeep_time.is_some(), shared.reports.agreed(&followers.client()).is_some());
        if progress.bytes - last_bytes < ROUND_BYTES && is_ready == was_ready && last_round.elapsed() < pause_max {
            continue;
        }
        (last_bytes, was_ready) = (progress.bytes, is_ready);

        let round = Round {
            shared: Arc::clone(shared),
            followers: Arc::clone(followers),
            progress,
            pulse: Pulse::default(),
            stop: shutdown.clone(),
        };
        upkeep = watch(Arc::new(round), upkeep).await;
        last_round = Instant::now();
    }
}

/// Runs a round. A slow archive delays it. One that hangs is a failure until it answers, and does not delay a stop.
async fn watch(round: Arc<Round>, mut upkeep: Upkeep) -> Upkeep {
    let working = Arc::clone(&round);
    let mut work = spawn_blocking(move || {
        working.run(&mut upkeep);
        upkeep
    });

    let mut was_stalled = false;
    loop {
        if let Ok(upkeep) = timeout(PAUSE_MIN, &mut work).await {
            return upkeep.unwrap_or_default();
        }
        let silence = round.pulse.silence();
        if round.stop.is_cancelled() && silence >= STOP_TIMEOUT {
            return Upkeep::default();
        }

        let is_stalled = silence >= Pulse::STALLED && round.shared.options.old_segments != OldSegments::Stay;
        if std::mem::replace(&mut was_stalled, is_stalled) != is_stalled {
            round.report(is_stalled.then_some(ArchiveError::Stalled));
        }
    }
}

impl Round {
    fn run(&self, upkeep: &mut Upkeep) {
        let compressed = self.compress(upkeep);
        let failure = compressed.err().map(|error| format!("meridian: a closed segment stays uncompressed: {error}"));
        if let Some(text) = &failure
            && upkeep.compression_failure != failure
        {
            (self.shared.note)(text.clone());
        }
        upkeep.compression_failure = failure;

        if let Some(time) = self.progress.upkeep_time {
            let removed = self.remove_old(&mut upkeep.segments, time);
            if !self.stop.is_cancelled() {
                self.report(removed.err());
            }
        }
    }

    fn continues(&self) -> bool {
        self.pulse.beat();
        !self.stop.is_cancelled()
    }

    fn compress(&self, upkeep: &mut Upkeep) -> io::Result<()> {
        let Shared { options, directory, note, .. } = &*self.shared;
        let limits = PlainLimits {
            unchanged_since: SystemTime::now().checked_sub(options.compress_after).unwrap_or(SystemTime::UNIX_EPOCH),
            keep_bytes: options.retention.keep_bytes,
        };
        let was_early = upkeep.segments.compress(directory, limits, &|| self.continues())?;

        if was_early && !std::mem::replace(&mut upkeep.has_warned_of_space, true) {
            note(
                "meridian: warning: plain segments take a quarter of the volume or half of --keep-bytes, so they are compressed \
                 before --compress-after has passed. A shipper that is that far behind misses their records."
                    .to_owned(),
            );
        }
        Ok(())
    }

    /// `upkeep_time` is the latest time that a Region has reported.
    fn remove_old(&self, segments: &mut MirrorUpkeep, upkeep_time: Timestamp) -> Result<(), ArchiveError> {
        let Shared { options, directory, .. } = &*self.shared;
        let archive = match &options.old_segments {
            OldSegments::Stay => return Ok(()),
            OldSegments::Expire => None,
            OldSegments::MoveTo(archive) => {
                remember_mounts(archive);
                Some(archive.as_path())
            }
        };

        let client = self.followers.client();
        let keys =
            self.shared.reports.agreed(&client).unwrap_or_else(|| CheckpointCopy::new(client.cluster_id().clone()));
        let own_time = u64::try_from(jiff::Timestamp::now().as_millisecond()).unwrap_or_default();
        let archive_keys = archive.map(|_| keys.verifier());
        let sign =
            |note| Handle::current().block_on(self.stop.run_until_cancelled(self.sign(note, archive_keys.as_ref())));
        let old = MirrorRetention {
            retention: options.retention,
            archive,
            keys: &keys,
            draw: Uuid::new_v4,
            // No clock alone lets records expire.
            now: upkeep_time.min(Timestamp::from_millis(own_time)),
            sign: &|note| sign(note).unwrap_or(Err(ArchiveError::Stopped)),
        };
        while !segments.remove_old(directory, old, &|| self.continues())?.is_empty() {}
        Ok(())
    }

    /// Has a note signed by the log's own Region, or by another one if that is down or has left the cluster. The keys
    /// that an archive gets must verify the note. They can be out of date, as after the restore into a new cluster.
    async fn sign(
        &self,
        note: ArchiveNote,
        archive_keys: Option<&RegionKeys>,
    ) -> Result<SignedArchiveNote, ArchiveError> {
        let client = self.followers.client();
        let mut regions: Vec<&RegionName> = client.regions().collect();
        regions.sort_by_key(|region| *region != note.log.region());

        let mut first_failure = None;
        for region in regions {
            self.pulse.beat();
            // Each Region's time begins with its call, however long the copies have taken.
            match sign_in(&client.with_timeout(SIGNING_TIMEOUT), region, &note).await {
                Ok(signed) if archive_keys.is_none_or(|keys| signed.is_genuine(keys)) => return Ok(signed),
                Ok(_) => {
                    let text = format!("Region {region} signs with a key that most Regions have not reported yet");
                    first_failure.get_or_insert(ClientError::new(ErrorKind::Unavailable, text));
                }
                Err(error) => _ = first_failure.get_or_insert(error),
            }
        }
        let cause = first_failure.map_or_else(|| io::ErrorKind::NotConnected.into(), io::Error::other);
        Err(ArchiveError::failed("have a Region sign the note")(cause))
    }

    /// Sets the failure that the Regions show, and prints it unless it is the same as before.
    fn report(&self, failure: Option<ArchiveError>) {
        let cause = failure.map(|error| match &self.shared.options.old_segments {
            OldSegments::MoveTo(archive) => format!("--archive-to {}: {}", archive.display(), with_causes(&error)),
            OldSegments::Stay | OldSegments::Expire => with_causes(&error),
        });

        let before = std::mem::replace(&mut *self.shared.retention_failure.lock(), cause.clone());
        if let Some(cause) = cause.filter(|cause| before.as_ref() != Some(cause)) {
            (self.shared.note)(format!("meridian: old records are not removed: {cause}"));
        }
    }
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
