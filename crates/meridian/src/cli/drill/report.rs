//! The report of a drill: for programs as `drill.json`, for people as `drill.html`, and signed by a Region.

use super::figures::{Course, RegionFigures};
use super::journal::Step;
use super::page;
use super::stage::Stage;
use super::verdict::{Changes, Ciphertexts, Findings, Promise, seconds};
use crate::cli::signed::Signed;
use crate::output::{self, Format};
use anyhow::Context as _;
use kms_files::files;
use kms_proto::cluster::v1::SignDrillReportRequest;
use kms_types::RegionName;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

/// Version of the report.
const FORMAT: u32 = 1;
/// The files of a report.
pub(super) const REPORT: &str = "drill.json";
pub(super) const PAGE: &str = "drill.html";
pub(super) const SIGNATURE: &str = "drill.signature.json";

/// What a drill has found.
#[derive(Debug)]
pub(super) struct Conducted {
    pub(super) findings: Findings,
    /// Measured times by name; `None` for what did not happen.
    pub(super) times: Vec<(&'static str, Option<Duration>)>,
    /// When the load ended.
    pub(super) ended: Duration,
    /// The lost Region, from when until when.
    pub(super) outage: Option<(RegionName, Duration, Duration)>,
    /// The Region that was promoted, and when.
    pub(super) promoted: Option<(RegionName, Duration)>,
    pub(super) notes: Vec<String>,
}

/// A period of a Region. Times count from the beginning of the drill.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(super) struct Period {
    pub(super) region: String,
    pub(super) from_ms: u64,
    pub(super) to_ms: u64,
}

/// The whole report. Members are only added.
#[derive(Clone, Debug, Default, Serialize)]
pub(super) struct Report {
    pub(super) format: u32,
    /// `region-loss`, `rotation` or `restore`.
    pub(super) drill: &'static str,
    pub(super) cluster_id: String,
    pub(super) version: &'static str,
    pub(super) key_arn: String,
    pub(super) started_at_ms: u64,
    pub(super) duration_ms: u64,
    pub(super) passed: bool,
    pub(super) promises: Vec<Promise>,
    pub(super) times_ms: BTreeMap<&'static str, Option<u64>>,
    pub(super) shared_changes: Changes,
    pub(super) ciphertexts: Ciphertexts,
    pub(super) regions: Vec<RegionFigures>,
    pub(super) steps: Vec<Step>,
    pub(super) outage: Option<Period>,
    /// Which Region was the primary Region of the key.
    pub(super) primary: Vec<Period>,
    pub(super) notes: Vec<String>,
    pub(super) course: Course,
}

/// The saved signature. It is in a file of its own, because it covers the bytes of the other two.
#[derive(Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(super) struct SavedSignature {
    format: u32,
    pub(super) signed: Signed,
}

impl Report {
    /// Judges a drill and collects everything about it.
    pub(super) fn of(drill: &'static str, stage: &Stage, conducted: Conducted) -> Self {
        let Conducted { findings, times, ended, outage, promoted, notes } = conducted;
        let primary = stage.key.primary.to_string();
        let primary = match &promoted {
            None => vec![Period { region: primary, from_ms: 0, to_ms: millis(ended) }],
            Some((to, at)) => vec![
                Period { region: primary, from_ms: 0, to_ms: millis(*at) },
                Period { region: to.to_string(), from_ms: millis(*at), to_ms: millis(ended) },
            ],
        };
        let regions = &stage.load.callers.regions;
        let samples: Vec<_> = regions.iter().map(|called| (called.name().to_string(), called.samples())).collect();
        let promises = findings.judge();
        let now = u64::try_from(jiff::Timestamp::now().as_millisecond()).unwrap_or_default();
        Self {
            format: FORMAT,
            drill,
            cluster_id: stage.operator.cluster_id().to_string(),
            version: env!("CARGO_PKG_VERSION"),
            key_arn: stage.key.arn_in(&stage.key.primary),
            started_at_ms: now.saturating_sub(millis(stage.journal.now())),
            duration_ms: millis(ended),
            passed: promises.iter().all(|promise| promise.kept),
            promises,
            times_ms: times.into_iter().map(|(name, time)| (name, time.map(millis))).collect(),
            shared_changes: findings.changes,
            ciphertexts: findings.ciphertexts,
            regions: findings.regions,
            steps: stage.journal.steps(),
            outage: outage.map(|(region, from, to)| Period {
                region: region.to_string(),
                from_ms: millis(from),
                to_ms: millis(to),
            }),
            primary,
            notes,
            course: Course::of(ended, &samples),
        }
    }

    /// Prints the report.
    ///
    /// # Errors
    /// Fails when it has no JSON form, which is a defect.
    pub(super) fn print(&self, format: Format) -> anyhow::Result<()> {
        if format == Format::Json {
            return output::json(self);
        }
        let rows = self.regions.iter().map(|region| {
            let times = |micros: u64| seconds(Duration::from_micros(micros));
            let (keys, changes) = (&region.cryptography, &region.shared_changes);
            let slow = keys.slow.saturating_add(changes.slow);
            vec![
                region.region.clone(),
                region.calls().to_string(),
                region.failed().to_string(),
                slow.to_string(),
                times(keys.median_us),
                times(keys.p99_us),
                times(changes.longest_us),
            ]
        });
        let header = ["REGION", "CALLS", "FAILED", "SLOW", "MEDIAN", "P99", "LONGEST CHANGE"];
        output::line(output::table(&header, rows));
        output::line("");
        for promise in &self.promises {
            let word = if promise.kept { "kept  " } else { "BROKEN" };
            output::line(format_args!("{word}  {}. {}", promise.promise, promise.finding));
        }
        if !self.notes.is_empty() {
            output::line("");
        }
        self.notes.iter().for_each(output::line);
        Ok(())
    }

    /// Writes the report into a directory and has a Region sign it.
    ///
    /// # Errors
    /// Fails when the files cannot be written, or no Region signs them.
    pub(super) async fn save(&self, stage: &Stage, directory: &Path) -> anyhow::Result<()> {
        std::fs::create_dir_all(directory).with_context(|| format!("cannot create {}", directory.display()))?;
        let write = |name: &str, text: &str| {
            let path = directory.join(name);
            files::replace(&path, text.as_bytes(), 0o644).with_context(|| format!("cannot write {}", path.display()))
        };
        let preferred = self.primary.last().and_then(|period| RegionName::parse(&period.region).ok());
        let region = stage.operator.living(preferred.as_ref().unwrap_or(&stage.key.primary)).await?;
        let report = format!("{}\n", serde_json::to_string_pretty(self)?);
        let page = page::render(self, &region);
        write(REPORT, &report)?;
        write(PAGE, &page)?;
        let request = SignDrillReportRequest {
            drill: self.drill.to_owned(),
            report_sha256: Sha256::digest(&report).to_vec(),
            page_sha256: Sha256::digest(&page).to_vec(),
        };
        let mut drills = stage.operator.drills(&region)?;
        let answer = stage.operator.ask(&region, drills.sign_report(request)).await;
        let answer = answer.context("the report is written, but not signed")?;
        let signed = Signed::new(&region, &answer.statement, &answer.signing_key_id, &answer.signature);
        let signature = serde_json::to_string_pretty(&SavedSignature { format: FORMAT, signed })?;
        write(SIGNATURE, &format!("{signature}\n"))?;
        output::note(format_args!("The report is in {}, signed by {region}.", directory.display()));
        Ok(())
    }
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}
