//! `meridian audit search` and `tail`: prints what the reader yields, and names its gaps.

use super::cloudtrail::RecordsFile;
use super::records::{self, FilterArgs};
use crate::exit::Failure;
use crate::output::{self, Format};
use kms_audit::{Filter, Found, GapCause, History, Listed, RecordGap, by_time};
use kms_client::ClientError;
use kms_client::audit::{Opened, Sources};
use kms_types::RegionName;
use std::sync::Arc;

/// How a search prints its records.
#[derive(Clone, Copy, Debug)]
pub(super) enum Form {
    /// All Regions together, ordered by time.
    Merged(Format),
    /// One object as in CloudTrail's files, in which the Regions follow each other.
    CloudTrail,
}

/// Prints what a reading has left out, and remembers how the command ends.
#[derive(Debug, Default)]
pub(super) struct Omissions {
    limit: usize,
    failure: Option<Failure>,
}

/// Prints the first `limit` matching records of each Region.
pub(super) fn search(sources: &Sources, limit: usize, args: &FilterArgs, form: Form) -> anyhow::Result<()> {
    let filter = args.filter()?;
    let mut omissions = Omissions { limit, failure: None };
    let histories = omissions.open(sources, args, &filter)?;
    let lists = histories.iter().map(|history| history.list(&filter, limit));

    match form {
        Form::Merged(format) => records::print(by_time(lists.collect()).filter_map(|it| omissions.record(it)), format)?,
        Form::CloudTrail => {
            let mut file = RecordsFile::on_stdout()?;
            lists.flatten().filter_map(|it| omissions.record(it)).try_for_each(|found| file.add(&found.text))?;
            file.end()?;
        }
    }
    Ok(omissions.outcome()?)
}

/// Prints the last `count` matching records of each Region.
pub(super) fn tail(sources: &Sources, count: usize, args: &FilterArgs, format: Format) -> anyhow::Result<()> {
    let filter = args.filter()?;
    let mut omissions = Omissions::default();

    let mut all: Vec<Found> = Vec::new();
    for history in omissions.open(sources, args, &filter)? {
        match history.tail(&filter, count, &|| true) {
            Ok((found, gaps)) => {
                all.extend(found);
                gaps.iter().for_each(|gap| omissions.gap(history.log().region(), gap));
            }
            Err(error) => omissions.fail(error.into()),
        }
    }

    all.sort_by_key(|found| found.event.time);
    records::print(all.into_iter(), format)?;
    Ok(omissions.outcome()?)
}

impl Omissions {
    fn open(&mut self, sources: &Sources, args: &FilterArgs, filter: &Filter) -> Result<Vec<Arc<History>>, Failure> {
        let Opened { logs, unanswered, remarks } = sources.histories(args.region(), filter.from)?;
        remarks.iter().for_each(output::note);
        for (_, error) in unanswered {
            self.fail(error);
        }

        // An empty answer would read as "never happened".
        if logs.is_empty()
            && self.failure.is_none()
            && let Some(region) = args.region()
        {
            output::note(format_args!("meridian: these files have no log of {region}"));
        }
        Ok(logs)
    }

    /// Returns the record in an item of a list, or prints what the item says.
    pub(super) fn record(&mut self, listed: Listed) -> Option<Found> {
        match listed {
            Listed::Record(found) => return Some(*found),
            Listed::Gap(region, gap) => self.gap(&region, &gap),
            Listed::Limit(region) => {
                let limit = self.limit;
                output::note(format_args!(
                    "{region} has more than {limit} such records; narrow the search or raise --limit"
                ));
            }
            Listed::Failed(_, error) => self.fail(error.into()),
        }
        None
    }

    fn gap(&mut self, region: &RegionName, gap: &RecordGap) {
        let advice = match gap.cause {
            GapCause::Archived(_) => "; name that folder or a copy of it with --archive",
            GapCause::Damaged => "; `meridian audit verify` names the files",
            GapCause::Expired | GapCause::Lost | GapCause::Absent => "",
        };
        output::note(format_args!("{region}: {gap}, and are not searched{advice}"));

        if gap.cause == GapCause::Damaged {
            self.failure.get_or_insert_with(|| Failure::failed("some records are damaged, and were left out"));
        }
    }

    fn fail(&mut self, error: ClientError) {
        output::note(format_args!("meridian: {error}"));
        self.failure.get_or_insert_with(|| error.into());
    }

    /// Fails if a Region has not answered, or records are damaged.
    pub(super) fn outcome(self) -> Result<(), Failure> {
        self.failure.map_or(Ok(()), Err)
    }
}
