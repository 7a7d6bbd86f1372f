//! The files of a report. From the start of a run on, the only JUnit file that Meridian leaves there is that run's.

use super::{Report, Summary, junit};
use anyhow::Context as _;
use kms_drill::directory;
use std::path::{Path, PathBuf};

const JSON: &str = "scenario.json";
const PAGE: &str = "scenario.html";
const JUNIT: &str = "junit.xml";
/// The name of an earlier run's JUnit file, which `**/*.xml` does not match.
const EARLIER_JUNIT: &str = "junit.xml.txt";

/// The directory of `--report`.
#[derive(Debug)]
pub struct ReportDirectory {
    path: PathBuf,
    scenario: String,
    /// Where the report that was there is now.
    pub earlier: Option<PathBuf>,
}

impl ReportDirectory {
    /// Moves an earlier report away. Until there is a verdict, the JUnit file has an error, also if this process is killed.
    ///
    /// # Errors
    /// Fails when the directory cannot be written.
    pub fn begin(path: &Path, scenario: String) -> anyhow::Result<Self> {
        directory::check(path)?;
        let earlier = directory::replace(path, &[JSON, PAGE, JUNIT], &[])?;
        rename_earlier_junit(path)
            .with_context(|| format!("cannot rename the earlier {JUNIT} in {}", path.display()))?;

        let begun = Self { path: path.to_owned(), scenario, earlier };
        begun.save_error("The run has not finished.")?;
        Ok(begun)
    }

    /// Returns the path of the page.
    #[must_use]
    pub fn page(&self) -> PathBuf {
        self.path.join(PAGE)
    }

    /// Records why there is no verdict.
    ///
    /// # Errors
    /// Fails when the file cannot be written.
    pub fn save_error(&self, reason: &str) -> anyhow::Result<()> {
        let text = junit::document(&junit::suite_without_verdict(&self.scenario, reason));
        directory::replace(&self.path, &[], &[(JUNIT, &text)]).map(drop)
    }

    /// Writes the report of one scenario.
    ///
    /// # Errors
    /// Fails when a file cannot be written.
    pub fn save(&self, report: &Report) -> anyhow::Result<()> {
        self.write(serde_json::to_string_pretty(report)?, &report.page().to_string(), &junit::suite(report))
    }

    /// Writes the report of all scenarios.
    ///
    /// # Errors
    /// Fails when a file cannot be written.
    pub fn save_summary(&self, summary: &Summary) -> anyhow::Result<()> {
        self.write(serde_json::to_string_pretty(summary)?, &summary.page(), &summary.suites())
    }

    /// Keeps the report of another run that has ended meanwhile.
    fn write(&self, json: String, page: &str, suites: &str) -> anyhow::Result<()> {
        let texts = [(JSON, &*(json + "\n")), (PAGE, page), (JUNIT, &junit::document(suites))];
        directory::replace(&self.path, &[JSON, PAGE], &texts).map(drop)
    }
}

/// Covers all earlier reports, because versions before 0.5 left their JUnit files there.
fn rename_earlier_junit(directory: &Path) -> std::io::Result<()> {
    for entry in std::fs::read_dir(directory)? {
        let entry = entry?;
        let file = entry.path().join(JUNIT);
        if entry.file_name().to_string_lossy().starts_with("earlier-") && file.is_file() {
            std::fs::rename(&file, file.with_file_name(EARLIER_JUNIT))?;
        }
    }
    Ok(())
}
