//! The report of a drill: for programs as `drill.json`, for people as `drill.html`, and signed by a Region.

use crate::figures::{Course, RegionFigures};
use crate::impact::Impact;
use crate::journal::Step;
use crate::signed::{SavedSignature, Signed};
use crate::stage::Stage;
use crate::timeline::Period;
use crate::verdict::{Changes, Ciphertexts, Findings, Promise, millis};
use crate::{directory, report_page};
use anyhow::Context as _;
use kms_proto::cluster::v1::SignDrillReportRequest;
use kms_types::RegionName;
use serde::Serialize;
use sha2::{Digest as _, Sha256};
use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

/// Version of the report.
const FORMAT: u32 = 1;
/// The files of a report.
pub(crate) const REPORT: &str = "drill.json";
pub(crate) const PAGE: &str = "drill.html";
pub(crate) const SIGNATURE: &str = "drill.signature.json";

/// What a drill has found.
#[derive(Debug)]
pub(crate) struct Conducted {
    pub(crate) findings: Findings,
    /// Measured times by name; `None` for what did not happen.
    pub(crate) times: Vec<(&'static str, Option<Duration>)>,
    /// When the load ended.
    pub(crate) ended: Duration,
    /// The lost Region, from when until when.
    pub(crate) outage: Option<(RegionName, Duration, Duration)>,
    /// The Region that was promoted, and when.
    pub(crate) promoted: Option<(RegionName, Duration)>,
    pub(crate) impact: Option<Impact>,
    pub(crate) notes: Vec<String>,
}

/// The whole report. Members are only added.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Report {
    pub(crate) format: u32,
    /// `region-loss`, `rotation` or `restore`.
    pub(crate) drill: &'static str,
    pub(crate) cluster_id: String,
    pub(crate) version: &'static str,
    /// The name in the certificate of the operator who ran the drill.
    pub(crate) operator: String,
    pub(crate) key_arn: String,
    pub(crate) started_at_ms: u64,
    pub(crate) duration_ms: u64,
    /// Whether no promise was broken.
    pub(crate) passed: bool,
    /// The promises that the drill has tried.
    pub promises: Vec<Promise>,
    /// The others.
    pub not_tried: Vec<Promise>,
    pub(crate) times_ms: BTreeMap<&'static str, Option<u64>>,
    pub(crate) shared_changes: Changes,
    pub(crate) ciphertexts: Ciphertexts,
    /// The URL at which the drill has called each Region's AWS API.
    pub(crate) endpoints: BTreeMap<String, String>,
    /// The calls to each Region.
    pub regions: Vec<RegionFigures>,
    pub(crate) steps: Vec<Step>,
    pub(crate) outage: Option<Period>,
    /// What the outage meant for applications.
    pub impact: Option<Impact>,
    /// Which Region was the primary Region of the key.
    pub(crate) primary: Vec<Period>,
    /// Further sentences.
    pub notes: Vec<String>,
    pub(crate) course: Course,
}

impl Report {
    /// Judges a drill and collects everything about it.
    pub(crate) fn of(drill: &'static str, stage: &Stage, conducted: Conducted) -> Self {
        let Conducted { findings, times, ended, outage, promoted, impact, notes } = conducted;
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
        let (promises, not_tried): (Vec<_>, _) = findings.judge().into_iter().partition(|promise| promise.tried);
        let endpoints =
            regions.iter().filter_map(|it| Some((it.name().to_string(), it.target.api.as_ref()?.url.clone())));
        Self {
            format: FORMAT,
            drill,
            cluster_id: stage.operator.cluster_id().to_string(),
            version: env!("CARGO_PKG_VERSION"),
            operator: stage.operator.holder().map(|(name, _)| name.to_string()).unwrap_or_default(),
            key_arn: stage.key.arn_in(&stage.key.primary),
            started_at_ms: stage.journal.wall_clock_ms(Duration::ZERO),
            duration_ms: millis(ended),
            passed: promises.iter().all(|promise| promise.kept),
            promises,
            not_tried,
            endpoints: endpoints.collect(),
            impact,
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
            notes: notes.iter().map(|note| stage.settings.advice.complete(note)).collect(),
            course: Course::of(ended, &samples),
        }
    }

    /// Has a Region sign the report, and writes it into a directory. Without a signature it is written all the same.
    pub(crate) async fn save(&self, stage: &Stage, directory: &Path) -> anyhow::Result<()> {
        let preferred = self.primary.last().and_then(|period| RegionName::parse(&period.region).ok());
        let preferred = preferred.unwrap_or_else(|| stage.key.primary.clone());
        let region = stage.operator.living(&preferred).await.unwrap_or(preferred);
        let report = format!("{}\n", serde_json::to_string_pretty(self)?);
        let page = report_page::of(self, &region).to_string();
        let signature = self.signature(stage, &region, [&report, &page]).await;
        let mut texts = vec![(REPORT, report.as_str()), (PAGE, page.as_str())];
        texts.extend(signature.iter().map(|text| (SIGNATURE, text.as_str())));
        if let Some(earlier) = directory::replace(directory, &[REPORT, PAGE, SIGNATURE], &texts)? {
            stage.journal.say(&format!("The earlier report is now in {}.", earlier.display()));
        }
        signature.context("the report is written, but not signed")?;
        stage.journal.say(&format!("The report is in {}, signed by {region}.", directory.display()));
        Ok(())
    }

    async fn signature(&self, stage: &Stage, region: &RegionName, files: [&str; 2]) -> anyhow::Result<String> {
        let [report_sha256, page_sha256] = files.map(|text| Sha256::digest(text).to_vec());
        let request = SignDrillReportRequest { drill: self.drill.to_owned(), report_sha256, page_sha256 };
        let answer = stage.operator.ask(region, stage.operator.drills(region)?.sign_report(request)).await?;
        let signed = Signed::new(region, &answer.statement, &answer.signing_key_id, &answer.signature);
        Ok(format!("{}\n", serde_json::to_string_pretty(&SavedSignature { format: FORMAT, signed })?))
    }
}
