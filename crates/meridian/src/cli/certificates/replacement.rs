//! `meridian certificates replace-authority`: replaces the cluster's CA in four steps (ADR 31).
//!
//! The command changes files only. Each run completes the files of the present step, asks the Regions whether that step
//! is done, and begins the next one if it is.

mod directory;
mod survey;
#[cfg(test)]
mod tests;

use crate::cli::confirm::confirm;
use crate::cli::node_args::region_name;
use crate::cli::time;
use crate::exit::Failure;
use crate::output;
use clap::Args;
use directory::Directory;
use kms_client::Client;
use kms_types::RegionName;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use survey::Survey;

/// Pause between two surveys during `--wait`.
const SURVEY_PAUSE: Duration = Duration::from_millis(200);
/// Most obstacles that are printed.
const OBSTACLES_SHOWN: usize = 20;
const NONE_IN_PROGRESS: &str = "No replacement of the CA is in progress; --begin begins one.";

/// Replace the cluster's CA and all certificates, one step with each run.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  meridian certificates replace-authority prod --begin
  meridian certificates replace-authority prod --wait 1m     after each step that it has named

Steps:
  1. Every Region trusts both CAs.
  2. Applications trust both, and operators and principals get new certificates.
  3. Every Region gets a new certificate.
  4. Every Region drops the former CA, and ends the connections that depend on it.

The command writes the files of a step into DIR, and says where to copy them. It exits with code 1
while the Regions report that the step is not done. It can be interrupted and repeated, and needs
neither the former key nor a majority.")]
pub(super) struct ReplacementArgs {
    /// Directory that `meridian init` wrote.
    #[arg(value_name = "DIR")]
    directory: PathBuf,
    /// Begin a replacement, unless one is in progress. The new CA is the one in DIR/ca/next, or a new one.
    #[arg(long)]
    begin: bool,
    /// Wait this long for the present step to be done, such as 30s or 2m.
    #[arg(long, value_name = "DURATION", value_parser = time::positive)]
    wait: Option<Duration>,
    /// Do not wait for this Region. It is cut off until it gets its files. May be repeated.
    #[arg(long, value_name = "REGION", value_parser = region_name)]
    without: Vec<RegionName>,
    /// Do not wait for operators and principals. They are locked out until they get new certificates.
    #[arg(long)]
    lock_out: bool,
    /// Confirm that all applications trust the new CA, which Regions cannot see.
    #[arg(long)]
    yes: bool,
}

/// The steps of a replacement, with their numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Step {
    TrustBoth = 1,
    Clients = 2,
    Regions = 3,
    DropFormer = 4,
}

impl Step {
    const ALL: [Self; 4] = [Self::TrustBoth, Self::Clients, Self::Regions, Self::DropFormer];

    fn next(self) -> Option<Self> {
        Self::ALL.into_iter().find(|step| *step > self)
    }

    /// Returns what the operator has to do.
    fn instructions(self, directory: &Path) -> String {
        let dir = directory.display();
        let to_regions = "to each Region's machine, and reload its node.";
        let text = match self {
            Self::TrustBoth => {
                format!("every Region trusts both CAs.\n  Copy {dir}/REGION/ca.pem {to_regions}")
            }
            Self::Clients => format!(
                "clients trust both CAs, and get new certificates.\n  \
                 - Copy the new key {dir}/ca/ca-key.pem to offline storage. Steps 2 and 3 need it here too.\n  \
                 - Give {dir}/ca/ca.pem to every application and proxy as its CA bundle.\n  \
                 - Repeat `meridian operator create` for each operator, and replace copies of {dir}/operator*.pem.\n  \
                 - Give each principal its new {dir}/principal-NAME*.pem.\n  \
                 - Let each operator and principal call the cluster once, and close its former connections."
            ),
            Self::Regions => {
                format!("every Region gets a new certificate.\n  Copy {dir}/REGION/node*.pem {to_regions}")
            }
            Self::DropFormer => {
                format!("every Region drops the former CA.\n  Copy {dir}/REGION/ca.pem {to_regions}")
            }
        };
        format!("Step {} of 4: {text}\nThen run `meridian certificates replace-authority {dir}`.", self as u8)
    }
}

pub(super) fn run(args: &ReplacementArgs) -> anyhow::Result<()> {
    let (directory, dir) = (Directory::open(&args.directory)?, args.directory.display());
    let mut present = directory.step()?;
    match present {
        // An interrupted run may have left the operator's own certificate incomplete.
        Some(step) => directory.write_own(step)?,
        None if args.begin => {}
        None => {
            output::line(NONE_IN_PROGRESS);
            return Ok(());
        }
    }
    let (runtime, client) = (crate::cli::runtime()?, Client::new(directory.cluster().clone())?);
    let client = runtime.block_on(client.with_present_members());
    let take_survey = || runtime.block_on(Survey::take(&client, &args.without));
    let mut survey = take_survey()?;

    // The Regions can be past the directory's step only if it is a copy from during a replacement that has ended since.
    // Continuing that one would report a new CA, and keep the present key.
    let is_past = |new: &[_]| survey.waiting_regions(Step::DropFormer, new).is_empty();
    if present.is_some_and(|step| step < Step::DropFormer) && is_past(&directory.new_authority()?.der) {
        directory.write_own(Step::DropFormer)?;
        directory.finish()?;
        present = None;
        if !args.begin {
            output::line(NONE_IN_PROGRESS);
            return Ok(());
        }
    }
    let Some(step) = present else {
        directory.begin(&survey)?;
        return enter(&directory, Step::TrustBoth, &survey, args);
    };
    directory.write_others(step, &survey)?;
    let (began, new, principals) = (Instant::now(), directory.new_authority()?.der, directory.principals(&survey)?);
    loop {
        let mut obstacles = survey.waiting_regions(step, &new);
        if !args.lock_out {
            obstacles.extend(survey.waiting_clients(step, &new, &principals));
        }
        if obstacles.is_empty() {
            break;
        }
        if began.elapsed() >= args.wait.unwrap_or_default() {
            output::line(step.instructions(&args.directory));
            return Err(not_done(step, obstacles).into());
        }
        std::thread::sleep(SURVEY_PAUSE);
        survey = take_survey()?;
    }
    if let Some(next) = step.next() {
        if next == Step::Regions {
            confirm(&format!("Do all applications and proxies trust both CAs in {dir}/ca/ca.pem?"), args.yes)?;
        }
        directory.set_step(next)?;
        return enter(&directory, next, &survey, args);
    }
    directory.finish()?;
    output::line(format_args!(
        "The CA is replaced.\n  \
         - Give {dir}/ca/ca.pem to every application, proxy, operator and principal, so that they drop the former one.\n  \
         - Move {dir}/ca/ca-key.pem and {dir}/REGION/node-key.pem offline.\n  \
         - Destroy the former key: {dir}/ca/former-ca-key.pem, and its copies."
    ));
    if args.begin {
        output::note(
            "meridian: warning: --begin began nothing, because this run ended an earlier replacement. If the key in \
             ca/ca-key.pem is the one that you want to replace, repeat the command.",
        );
    }
    warn_of_absent_regions(args);
    Ok(())
}

/// Writes the files of a step that has just begun, and prints what to do with them.
fn enter(directory: &Directory, step: Step, survey: &Survey, args: &ReplacementArgs) -> anyhow::Result<()> {
    directory.write_own(step)?;
    directory.write_others(step, survey)?;
    output::line(step.instructions(&args.directory));
    warn_of_absent_regions(args);
    Ok(())
}

fn warn_of_absent_regions(args: &ReplacementArgs) {
    for region in &args.without {
        let files = args.directory.join(region.as_str()).join("*.pem");
        output::note(format_args!("meridian: warning: {region} was not checked; it needs {}", files.display()));
    }
}

fn not_done(step: Step, mut obstacles: Vec<String>) -> Failure {
    let more = obstacles.len().saturating_sub(OBSTACLES_SHOWN);
    obstacles.truncate(OBSTACLES_SHOWN);
    obstacles.extend((more > 0).then(|| format!("and {more} more")));
    Failure::failed(format!(
        "step {} is not done:\n  {}\n--without continues without a Region, and --lock-out without operators and principals",
        step as u8,
        obstacles.join("\n  ")
    ))
}

/// Warns if nodes' certificates that are issued now come from a CA that clients may not trust yet.
pub(super) fn warn_of_early_certificates(directory: &Path) {
    if Directory::open(directory).and_then(|directory| directory.step()).is_ok_and(|step| step == Some(Step::Clients)) {
        output::note("meridian: warning: these certificates are from the new CA, which clients may not trust yet");
    }
}
