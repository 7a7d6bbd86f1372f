//! Stores the stream of one Region, and reports to it how far the mirror is.

use crate::Shared;
use kms_audit::{Mirror, MirrorError, Uuid, unpack_lines};
use kms_client::audit::{Sink, position_of, resume_after};
use kms_client::{Client, ClientError, ErrorKind, Result};
use kms_proto::cluster::v1::{AuditPage, ReportMirrorRequest, TailAuditRequest};
use kms_types::{RegionName, Timestamp};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::task::block_in_place;

/// Shortest time between two reports to a Region.
const REPORT_INTERVAL: Duration = Duration::from_secs(2);
/// Shortest time between two copies of the checkpoints.
const EVIDENCE_INTERVAL: Duration = Duration::from_secs(10);
/// Longest wait for the answer to a report. No record is stored meanwhile.
const REPORT_TIMEOUT: Duration = Duration::from_secs(2);

/// Stores the records of one Region.
pub(crate) struct Copier {
    shared: Arc<Shared>,
    region: RegionName,
    /// `None` until it is opened, and after a failure.
    mirror: Option<Mirror>,
    /// Whether the Region lacks the mirror's last record, so that the next stream has to find a common one.
    has_parted: bool,
    is_first_page: bool,
    reported: Option<Instant>,
    saved_evidence: Option<Instant>,
}

impl Sink for Copier {
    fn request(&mut self) -> Result<TailAuditRequest> {
        let mirror = match self.mirror.take() {
            Some(mirror) => mirror,
            None => block_in_place(|| self.open())?,
        };
        let known =
            if self.has_parted { block_in_place(|| mirror.landmarks())? } else { Vec::from_iter(mirror.head()) };
        (self.mirror, self.is_first_page) = (Some(mirror), true);
        Ok(TailAuditRequest { resume: resume_after(known), mirror: true, packs: true, ..TailAuditRequest::default() })
    }

    async fn take(&mut self, client: &Client, page: AuditPage) -> Result<bool> {
        let position = position_of(&page).ok_or_else(|| failed("it has sent a page without a position"))?;
        let mut mirror = self.mirror.take().ok_or_else(|| failed("the copy is not open"))?;
        if std::mem::take(&mut self.is_first_page) {
            self.has_parted = !self.has_parted && mirror.head().is_some_and(|head| head != position);
            if self.has_parted {
                self.mirror = Some(mirror);
                return Ok(false);
            }
        }
        let lines = self.lines_of(page)?;
        let before = mirror.folder().map(Path::to_owned).zip(mirror.head());
        block_in_place(|| mirror.add(&lines, self.shared.options.skips_damage))
            .map_err(|error| self.explained(error))?;
        if let Some(((former, last), folder)) = before.zip(mirror.folder()).filter(|((former, _), now)| former != now) {
            (self.shared.note)(format!(
                "meridian: warning: {} does not continue record {}, with which {} ends. Its records now go to {}.",
                self.region,
                last.sequence,
                former.display(),
                folder.display()
            ));
            self.saved_evidence = None;
        }
        if mirror.head() == Some(position) && is_due(self.reported, REPORT_INTERVAL) {
            self.report(client, &mirror, position.sequence).await;
        }
        self.mirror = Some(mirror);
        Ok(true)
    }
}

impl Copier {
    pub(crate) const fn new(shared: Arc<Shared>, region: RegionName) -> Self {
        Self {
            shared,
            region,
            mirror: None,
            has_parted: false,
            is_first_page: true,
            reported: None,
            saved_evidence: None,
        }
    }

    fn open(&self) -> Result<Mirror> {
        let opened = self.shared.directory.region(&self.region, self.shared.options.retention, Uuid::new_v4);
        opened.map_err(|error| self.explained(error))
    }

    /// Returns the lines of a page, and records their size and the Region's time.
    fn lines_of(&self, page: AuditPage) -> Result<Vec<String>> {
        let mut lines = page.records;
        if !page.packed_records.is_empty() {
            lines = unpack_lines(&page.packed_records)
                .map_err(|error| failed(format!("it has sent a page that cannot be decompressed: {error}")))?;
        }

        let mut progress = self.shared.progress.lock();
        progress.bytes += lines.iter().map(|line| line.len() as u64).sum::<u64>();
        progress.upkeep_time = progress.upkeep_time.max(page.upkeep_time_ms.map(Timestamp::from_millis));
        Ok(lines)
    }

    /// Reports the stored records to the Region, and saves its checkpoints. A failure must not stop the records.
    async fn report(&mut self, client: &Client, mirror: &Mirror, sequence: u64) {
        let (region, wants_evidence) = (&self.region, is_due(self.saved_evidence, EVIDENCE_INTERVAL));
        self.reported = Some(Instant::now());
        let client = client.with_timeout(REPORT_TIMEOUT);
        let Ok(mut audit) = client.audit(region) else { return };
        let volume = block_in_place(|| self.shared.space.report(&self.shared.options.to, region));
        let retention_failure = self.shared.retention_failure.lock().clone().unwrap_or_default();
        let request = ReportMirrorRequest { sequence, wants_evidence, volume, retention_failure };
        // The Region shows a missing report as a mirror that is behind.
        let answer = client.ask(region, audit.report_mirror(request)).await;
        let Some(answer) = answer.ok().filter(|_| wants_evidence) else { return };
        self.saved_evidence = self.reported;
        if let Err(error) = block_in_place(|| self.shared.reports.save(&client, region, &answer.evidence, mirror)) {
            (self.shared.note)(format!("meridian: the checkpoints of {region} were not saved: {error}"));
        }
    }

    fn explained(&self, error: MirrorError) -> ClientError {
        let folder = self.shared.options.to.join(self.region.as_str());
        failed(match error {
            MirrorError::Altered { .. } => {
                format!("{error}. Run `meridian audit verify`; --skip-damage lets the mirror continue")
            }
            MirrorError::Damaged => format!(
                "{}: {error}. Keep its newest folder elsewhere, and the mirror fetches that log again",
                folder.display()
            ),
            other => format!("{}: {other}", folder.display()),
        })
    }
}

fn is_due(last: Option<Instant>, interval: Duration) -> bool {
    last.is_none_or(|last| last.elapsed() >= interval)
}

fn failed(message: impl Into<String>) -> ClientError {
    ClientError::new(ErrorKind::Failed, message)
}
