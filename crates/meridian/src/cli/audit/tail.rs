//! `meridian audit tail --follow`.

use super::records::{self, FilterArgs};
use crate::cli::cluster::ClusterArgs;
use crate::cli::runtime;
use crate::cli::time::now;
use crate::output::{self, Format};
use kms_audit::{Event, Head};
use kms_client::Client;
use kms_client::audit::{Followed, Sink, asked, position_of, resume_after};
use kms_proto::cluster::v1::{AuditFilter, AuditPage, TailAuditRequest};
use kms_types::RegionName;
use tokio::task::block_in_place;
use tokio_util::sync::CancellationToken;

/// Allowance for a Region's clock that is behind this machine's, in milliseconds.
const CLOCK_SLACK_MS: u64 = 2_000;

/// Prints the records of one Region.
struct Printer {
    region: RegionName,
    filter: AuditFilter,
    format: Format,
    /// Number of earlier records to print, until the first stream was asked for.
    count: Option<u32>,
    position: Option<Head>,
    /// When the last page came. Without a position, records are printed from then on.
    heard_ms: u64,
    /// The time of the last record that was printed.
    printed_ms: Option<u64>,
    /// Whether the next page is the first of a stream that continues at the position.
    resumes: bool,
}

/// Prints the last records, then new ones as they arrive, until interrupted.
pub(super) fn follow(cluster: &ClusterArgs, count: usize, args: &FilterArgs, format: Format) -> anyhow::Result<()> {
    let (filter, count) = (asked(&args.filter()?), Some(u32::try_from(count).unwrap_or(u32::MAX)));
    runtime()?.block_on(async {
        let followers = super::followers(cluster, output::note).await?;
        args.region().map(|region| followers.client().known(region)).transpose()?;
        let followed = Followed { region: args.region(), gives_up: true, shutdown: CancellationToken::new() };
        let (first, heard_ms) = (followers.client(), now().millis());
        let printer = |region: &RegionName| {
            // A Region that joins later has only new records.
            let count = count.filter(|_| first.regions().any(|known| known == region));
            let (region, filter) = (region.clone(), filter.clone());
            Printer { region, filter, format, count, position: None, heard_ms, printed_ms: None, resumes: false }
        };
        Ok(followers.run(followed, printer).await?)
    })
}

impl Sink for Printer {
    fn request(&mut self) -> kms_client::Result<TailAuditRequest> {
        let mut filter = self.filter.clone();
        if let Some(count) = self.count.take() {
            return Ok(TailAuditRequest { filter: Some(filter), count, ..TailAuditRequest::default() });
        }
        self.resumes = self.position.is_some();
        if !self.resumes {
            let since =
                self.printed_ms.map(|printed| printed + 1).max(Some(self.heard_ms.saturating_sub(CLOCK_SLACK_MS)));
            filter.from_ms = filter.from_ms.max(since);
        }
        // Without a position, the Region sends all records since that time.
        let (count, resume) = (u32::MAX, resume_after(self.position));
        Ok(TailAuditRequest { filter: Some(filter), count, resume, ..TailAuditRequest::default() })
    }

    async fn take(&mut self, _: &Client, page: AuditPage) -> kms_client::Result<bool> {
        let position = position_of(&page);
        if std::mem::take(&mut self.resumes) && position.is_some() && position != self.position {
            output::note(format_args!(
                "meridian: {} no longer has the last record that was read, as after a lost disk. Records may be missing here.",
                self.region
            ));
            self.position = None;
            return Ok(false);
        }
        block_in_place(|| page.records.iter().for_each(|record| self.print(record)));
        (self.position, self.heard_ms) = (position.filter(|it| it.sequence > 0).or(self.position), now().millis());
        Ok(true)
    }
}

impl Printer {
    fn print(&mut self, record: &str) {
        let Some(event) = Event::parse(record) else { return output::line(record) };
        self.printed_ms = self.printed_ms.max(Some(event.time.millis()));
        match self.format {
            Format::Table => output::line(records::layout().row(&records::row(&event))),
            Format::Json => output::line(record),
        }
    }
}
