//! The report of a drill: for programs as `drill.json`, for people as `drill.html`, and signed by a Region.

use crate::applications::Applications;
use crate::figures::{Course, RegionFigures};
use crate::impact::Impact;
use crate::journal::Step;
use crate::page::Tone;
use crate::probes::Probed;
use crate::signed::{SavedSignature, Signed};
use crate::site::Site;
use crate::stage::Stage;
use crate::timeline::Period;
use crate::verdict::{Changes, Ciphertexts, Findings, Promise, millis, seconds};
use crate::{directory, report_page};
use anyhow::Context as _;
use kms_client::text::counted;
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
    /// Each new primary Region of the key, and since when.
    pub(crate) primaries: Vec<(RegionName, Duration)>,
    pub(crate) impact: Option<Impact>,
    pub(crate) probes: Vec<Probed>,
    pub(crate) notes: Vec<String>,
}

impl Conducted {
    /// Returns the result of a drill without an outage.
    pub(crate) const fn new(findings: Findings, times: Vec<(&'static str, Option<Duration>)>, ended: Duration) -> Self {
        Self {
            findings,
            times,
            ended,
            outage: None,
            primaries: Vec::new(),
            impact: None,
            probes: Vec::new(),
            notes: Vec::new(),
        }
    }
}

/// The whole report.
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
    /// The longest recovery that is allowed.
    pub(crate) within_ms: u64,
    /// The result in a few words.
    pub headline: String,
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
    /// The longest gap of each probe.
    pub probes: Vec<Probed>,
    /// Which Region was the primary Region of the key.
    pub(crate) primary: Vec<Period>,
    /// Further sentences.
    pub notes: Vec<String>,
    pub(crate) course: Course,
}

impl Report {
    /// Judges a drill and collects everything about it.
    pub(crate) fn of(drill: &'static str, stage: &Stage<'_>, conducted: Conducted) -> Self {
        let Conducted { findings, times, ended, outage, mut primaries, impact, probes, notes } = conducted;
        primaries.insert(0, (stage.key.primary.clone(), Duration::ZERO));
        let ends = primaries.iter().skip(1).map(|(_, since)| *since).chain([ended]);
        let primary = primaries.iter().zip(ends).map(|((region, since), end)| Period {
            region: region.to_string(),
            from_ms: millis(*since),
            to_ms: millis(end),
        });

        let regions = &stage.load.callers.regions;
        let samples: Vec<_> = regions.iter().map(|called| (called.name().to_string(), called.samples())).collect();
        let (promises, not_tried): (Vec<_>, _) = findings.judge().into_iter().partition(|promise| promise.tried);
        let endpoints =
            regions.iter().filter_map(|it| Some((it.name().to_string(), it.target.api.as_ref()?.url.clone())));
        let report = Self {
            format: FORMAT,
            drill,
            cluster_id: stage.operator.cluster_id().to_string(),
            version: env!("CARGO_PKG_VERSION"),
            operator: stage.operator.holder().map(|(name, _)| name.to_string()).unwrap_or_default(),
            key_arn: stage.key.arn_in(&stage.key.primary),
            started_at_ms: stage.journal.wall_clock_ms(Duration::ZERO),
            duration_ms: millis(ended),
            within_ms: millis(stage.settings.within),
            headline: String::new(),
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
            probes,
            primary: primary.collect(),
            notes: notes.iter().map(|note| stage.settings.advice.complete(note)).collect(),
            course: Course::of(ended, &samples),
        };
        Self { headline: report.verdict().1, ..report }
    }

    /// Returns the headline with its colour. It is green only if everything was tried, and nothing has failed or is in doubt.
    pub(crate) fn verdict(&self) -> (Tone, String) {
        let none = Applications::default();
        let applications = self.impact.as_ref().map_or(&none, |impact| &impact.applications);
        let broken = self.promises.iter().filter(|promise| promise.is_broken()).count();
        let within = seconds(Duration::from_millis(self.within_ms));

        let mut faults = Vec::new();
        if applications.count > 0 {
            faults.push(format!("{} stopped", counted(applications.count, "application")));
        }
        if applications.late_count > 0 {
            faults.push(format!("{} took longer than {within}", counted(applications.late_count, "application")));
        }
        if broken > 0 {
            faults.push(format!("{} failed", counted(broken, "check")));
        }
        if !faults.is_empty() {
            return (Tone::Broken, faults.join(", "));
        }

        if applications.unproven_count > 0 {
            let unproven = counted(applications.unproven_count, "application");
            return (Tone::Untried, format!("The log cannot tell whether {unproven} recovered"));
        }
        if !applications.gaps.is_empty() {
            return (Tone::Untried, "Not every application could be judged".to_owned());
        }

        let kept = counted(self.promises.len(), "check");
        match (applications.recovered_count, self.not_tried.len()) {
            (0, 0) => (Tone::Kept, "Every check passed".to_owned()),
            (_, 0) => (Tone::Kept, "Every application recovered, and every check passed".to_owned()),
            (0, untried) => (Tone::Untried, format!("{kept} passed, {untried} not tried")),
            (_, untried) => (Tone::Untried, format!("Every application recovered; {kept} passed, {untried} not tried")),
        }
    }

    /// Has a Region sign the report, and writes it into a directory. Without a signature it is written all the same.
    pub(crate) async fn save(&self, site: &Site, directory: &Path) -> anyhow::Result<()> {
        let preferred = RegionName::parse(self.primary.last().map_or("", |period| &period.region))?;
        let region = site.operator.living(&preferred).await.unwrap_or(preferred);
        let report = format!("{}\n", serde_json::to_string_pretty(self)?);
        let page = report_page::of(self, &region).to_string();
        let signature = self.signature(site, &region, [&report, &page]).await;
        let mut texts = vec![(REPORT, report.as_str()), (PAGE, page.as_str())];
        texts.extend(signature.iter().map(|text| (SIGNATURE, text.as_str())));
        Self::replace(site, directory, &texts)?;
        signature.context("the report is written, but not signed")?;
        site.journal.say(&format!("The report is in {}, signed by {region}.", directory.display()));
        Ok(())
    }

    /// Moves an earlier report out of the way, and writes these files.
    pub(crate) fn replace(site: &Site, directory: &Path, texts: &[(&str, &str)]) -> anyhow::Result<()> {
        if let Some(earlier) = directory::replace(directory, &[REPORT, PAGE, SIGNATURE], texts)? {
            site.journal.say(&format!("The earlier report is now in {}.", earlier.display()));
        }
        Ok(())
    }

    async fn signature(&self, site: &Site, region: &RegionName, files: [&str; 2]) -> anyhow::Result<String> {
        let [report_sha256, page_sha256] = files.map(|text| Sha256::digest(text).to_vec());
        let request = SignDrillReportRequest { drill: self.drill.to_owned(), report_sha256, page_sha256 };
        let answer = site.operator.ask(region, site.operator.drills(region)?.sign_report(request)).await?;
        let signed = Signed::new(region, &answer.statement, &answer.signing_key_id, &answer.signature);
        Ok(format!("{}\n", serde_json::to_string_pretty(&SavedSignature { format: FORMAT, signed })?))
    }
}
