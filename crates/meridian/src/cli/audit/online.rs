//! `meridian audit tail` and `search` by asking the running Regions.

use super::cloudtrail::RecordsFile;
use super::mirrored::Mirrored;
use super::records::{self, FilterArgs};
use crate::cli::runtime;
use crate::exit::Failure;
use crate::output::{self, Format};
use kms_audit::{Day, Event, Found};
use kms_client::{Client, ClientError};
use kms_proto::cluster::v1::{AuditFilter, AuditPage, SearchAuditRequest, TailAuditRequest};
use kms_types::RegionName;
use std::time::Duration;
use tonic::Streaming;

/// Longest wait for the next page of a search: a Region ends each search within 20 seconds.
const PAGE_TIMEOUT: Duration = Duration::from_secs(30);

/// Prints the last records of every Region.
pub(super) fn tail(client: &Client, count: usize, args: &FilterArgs, format: Format) -> anyhow::Result<()> {
    let filter = args.asked()?;
    runtime()?.block_on(async {
        let mut answers = Vec::new();
        for region in wanted(client, args)? {
            answers.push((region.clone(), last_of(client, &region, count, filter.clone()).await));
        }
        print(answers, format)
    })
}

/// Prints the matching records of every Region.
pub(super) fn search(
    client: &Client,
    mirrored: &Mirrored,
    limit: usize,
    args: &FilterArgs,
    format: Format,
) -> anyhow::Result<()> {
    let mut found = Vec::new();
    let outcome = each(client, mirrored, limit, args, |record| {
        found.push(record);
        Ok(())
    })?;
    records::print(found, format)?;
    outcome
}

/// Prints the records of every Region in the form of CloudTrail's files. Without the answer of a Region the object is
/// whole, and the command fails.
pub(super) fn export(client: &Client, mirrored: &Mirrored, limit: usize, args: &FilterArgs) -> anyhow::Result<()> {
    args.filter()?;
    let mut file = RecordsFile::on_stdout()?;
    let outcome = each(client, mirrored, limit, args, |record| file.add(&record.text))?;
    file.end()?;
    outcome
}

/// Passes the matching records to `take`, Region by Region: those of the mirror, and then those that it lacks. The inner
/// error is that of the first Region that did not answer.
fn each(
    client: &Client,
    mirrored: &Mirrored,
    limit: usize,
    args: &FilterArgs,
    mut take: impl FnMut(Found) -> Result<(), Failure>,
) -> anyhow::Result<anyhow::Result<()>> {
    let (filter, asked, members) = (args.filter()?, args.asked()?, Vec::from_iter(client.regions().cloned()));
    let former: Vec<_> = mirrored.regions_except(&members).into_iter().filter(|region| args.admits(region)).collect();
    let regions = if args.region().is_some() && !former.is_empty() { Vec::new() } else { wanted(client, args)? };
    let mut first = Ok(());
    for region in regions {
        let mut seen = mirrored.search(&region, &filter, limit, &mut take)?;
        let answer = each_in(client, &region, limit, &asked, mirrored.has(&region), |record| {
            let found =
                parse(record).ok_or_else(|| Failure::failed(format!("Region {region} sent an invalid record")))?;
            if seen.admits(&region, &found, limit)? { take(found) } else { Ok(()) }
        });
        if let Err(error) = runtime()?.block_on(answer) {
            output::note(format_args!("meridian: {error}"));
            first = first.and(Err(error));
        }
    }
    former.iter().try_for_each(|region| mirrored.search(region, &filter, limit, &mut take).map(drop))?;
    Ok(first)
}

fn wanted(client: &Client, args: &FilterArgs) -> Result<Vec<RegionName>, Failure> {
    if let Some(region) = args.region() {
        client.known(region)?;
    }
    Ok(client.regions().filter(|region| args.admits(region)).cloned().collect())
}

async fn last_of(
    client: &Client,
    region: &RegionName,
    count: usize,
    filter: AuditFilter,
) -> anyhow::Result<Vec<String>> {
    let request = TailAuditRequest { filter: Some(filter), count: bounded(count), ..TailAuditRequest::default() };
    let mut pages = client.ask(region, client.audit(region)?.tail_audit(request)).await?;
    let mut records = Vec::new();
    while let Some(page) = next(region, &mut pages).await? {
        records.extend(page.records);
    }
    Ok(records)
}

/// Calls a Region until it has returned enough records or reached the end of its log, and passes each record to `take`.
/// Each call reads a limited part.
async fn each_in(
    client: &Client,
    region: &RegionName,
    limit: usize,
    filter: &AuditFilter,
    is_mirrored: bool,
    mut take: impl FnMut(String) -> Result<(), Failure>,
) -> anyhow::Result<()> {
    let mut audit = client.audit(region)?;
    let (mut count, mut after) = (0, None);
    while count < limit {
        let left = bounded(limit - count);
        let request =
            SearchAuditRequest { filter: Some(filter.clone()), limit: left, after: after.take(), grouping: None };
        let mut pages = client.ask(region, audit.search_audit(request)).await?;
        while let Some(page) = next(region, &mut pages).await? {
            if !is_mirrored && let Some(before_ms) = page.removed_before_ms {
                records::note_removed(region.as_str(), before_ms);
            }
            count += page.records.len();
            page.records.into_iter().try_for_each(&mut take)?;
            after = page.next;
        }
        if after.is_none() {
            return Ok(());
        }
    }
    output::note(format_args!("{region} may have more than {limit} such records; narrow the search or raise --limit"));
    Ok(())
}

async fn next(region: &RegionName, pages: &mut Streaming<AuditPage>) -> Result<Option<AuditPage>, Failure> {
    match tokio::time::timeout(PAGE_TIMEOUT, pages.message()).await {
        Ok(page) => page.map_err(|status| ClientError::from_status(region, &status).into()),
        Err(_elapsed) => Err(Failure::unavailable(format!("Region {region} did not answer in time"))),
    }
}

/// Prints the records. Fails if any Region did not respond.
fn print(answers: Vec<(RegionName, anyhow::Result<Vec<String>>)>, format: Format) -> anyhow::Result<()> {
    let (mut found, mut first) = (Vec::new(), Ok(()));
    for (region, answer) in answers {
        match answer {
            Ok(records) => {
                for record in records {
                    let unreadable = || Failure::failed(format!("Region {region} sent an invalid record"));
                    found.push(parse(record).ok_or_else(unreadable)?);
                }
            }
            Err(error) => {
                output::note(format_args!("meridian: {error}"));
                first = first.and(Err(error));
            }
        }
    }
    records::print(found, format)?;
    first
}

/// Parses a record like one from a file. Its position in the Region's file is unknown.
fn parse(text: String) -> Option<Found> {
    let event = Event::parse(&text)?;
    Some(Found { day: Day::of(event.time), offset: 0, text, event })
}

fn bounded(count: usize) -> u32 {
    u32::try_from(count).unwrap_or(u32::MAX)
}
