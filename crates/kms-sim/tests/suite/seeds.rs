//! Runs whole clusters from seeds, through crashes, partitions, clock leaps, lost disks and root keys, older copies,
//! backups and operators' commands. `OVERVIEW.md` lists what is checked.
//!
//! A failure prints its seed and the command that repeats exactly this run with everything that happens in it.
//! `MERIDIAN_SEEDS=20000 cargo test -p kms-sim --test suite seeds` runs more. The variable also takes a list with ranges,
//! such as `7,100-200`.

use kms_sim::run::{Counts, run, traced};
use kms_sim::world::{Excuse, Excused};
use std::collections::BTreeMap;
use std::io::Write as _;
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};

/// Seeds of an ordinary run, from 1.
const SEEDS: u64 = 100;
/// Fewest seeds from which the shares of excuses and of rare events are judged. `.ci/run` runs as many.
const SEEDS_FOR_SHARES: u64 = 1_000;
/// Seeds between two reports of progress, which tell a slow run from one that hangs.
const PROGRESS: usize = 1_000;
/// Lines before a failure that are shown at once.
const LINES: usize = 40;

fn variable(name: &str) -> Option<String> {
    Some(std::env::var_os(name)?.into_string().expect("UTF-8"))
}

fn number(text: &str) -> u64 {
    text.trim().parse().expect("a number")
}

/// Returns the seeds of a list with ranges. A single number means all seeds up to it.
fn seeds_in(text: &str) -> Vec<u64> {
    if !text.contains([',', '-']) {
        return (1..=number(text)).collect();
    }
    let ranges = text.split_terminator(',').map(|part| part.split_once('-').unwrap_or((part, part)));
    ranges.flat_map(|(first, last)| number(first)..=number(last)).collect()
}

#[expect(clippy::print_stderr, reason = "the test runner shows it with --nocapture, and when a test fails")]
fn say(line: &str) {
    eprintln!("{line}");
}

/// Prints at once. The test runner hides what the macros print in a test that passes.
fn show(text: &str) {
    std::io::stderr().write_all(text.as_bytes()).expect("standard error is open");
}

#[test]
fn clusters_keep_their_promises_through_all_faults() {
    if let Some(seed) = variable("MERIDIAN_SEED").as_deref().map(number) {
        let (lines, failed) = match traced(seed) {
            Ok(lines) => (lines, false),
            Err(lines) => (lines, true),
        };
        lines.iter().for_each(|line| say(line));
        assert!(!failed, "seed {seed} failed");
        return;
    }
    let seeds = variable("MERIDIAN_SEEDS").map_or_else(|| (1..=SEEDS).collect(), |text| seeds_in(&text));
    let next = AtomicUsize::new(0);
    let results = Mutex::new((Counts::new(), Vec::new(), BTreeMap::new()));
    let work = || {
        for seed in std::iter::from_fn(|| seeds.get(next.fetch_add(1, Ordering::Relaxed)).copied()) {
            let result = run(seed);
            let (counts, excuses, failures) = &mut *results.lock().expect("no seed has panicked");
            match result {
                Ok((counted, excused)) => {
                    counted.into_iter().for_each(|(what, count)| *counts.entry(what).or_default() += count);
                    excuses.push(excused);
                }
                Err(broken) => {
                    say(&format!("seed {seed}: {broken}"));
                    failures.insert(seed, broken);
                }
            }
            let done = excuses.len() + failures.len();
            if done % PROGRESS == 0 {
                show(&format!("{done} of {} seeds have run, and {} have failed\n", seeds.len(), failures.len()));
            }
        }
    };
    let threads = std::thread::available_parallelism().map_or(1, usize::from);
    std::thread::scope(|scope| (0..threads).for_each(|_| drop(scope.spawn(work))));
    let (counts, excuses, failures) = results.into_inner().expect("no seed has panicked");
    if let Some((seed, broken)) = failures.first_key_value() {
        say(&format!("failed seeds: {}", failures.keys().map(u64::to_string).collect::<Vec<_>>().join(",")));
        fail(*seed, broken);
    }
    let seeds = seeds.len() as u64;
    say(&format!("{seeds} seeds: {counts:?}"));
    let too_wide = report_excuses(&excuses);
    assert!(
        too_wide.is_empty() || seeds < SEEDS_FOR_SHARES,
        "{too_wide:?} apply in more runs than their ceilings allow"
    );
    let rare: Vec<_> = NOTABLE.iter().filter(|what| counts.get(*what).is_none_or(|count| *count < 5)).collect();
    assert!(rare.is_empty() || seeds < SEEDS_FOR_SHARES, "hardly any of {rare:?}");
}

/// Prints in how many runs each excuse has applied, and how often in all. Returns those above their ceilings.
fn report_excuses(runs: &[Excused]) -> Vec<Excuse> {
    let (mut table, mut too_wide) =
        (format!("\n{:<24} {:>7} {:>7} {:>9}\n", "excuse", "seeds", "ceiling", "times"), Vec::new());
    for excuse in Excuse::ALL {
        let counts: Vec<usize> = runs.iter().filter_map(|run| run.get(excuse)).copied().collect();
        let (ceiling, times) = (excuse.ceiling() * runs.len() / 1_000, counts.iter().sum::<usize>());
        table += &format!("{:<24} {:>7} {ceiling:>7} {times:>9}\n", format!("{excuse:?}"), counts.len());
        too_wide.extend((counts.len() > ceiling).then_some(excuse));
    }
    show(&table);
    too_wide
}

/// Everything that must happen, because a run without faults or changes proves nothing.
const NOTABLE: &[&str] = &[
    "ActivateMaterial",
    "AddReplica",
    "ChangeMembers",
    "CreateKeySet",
    "DeleteKeySet",
    "RemoveReplica",
    "UpdatePrimary",
    "access key revoked",
    "alias changed",
    "answer lost",
    "automatic rotation",
    "backup made",
    "clock leap",
    "cluster lost",
    "command interrupted",
    "command repeated",
    "crash",
    "deletion cancelled at the last moment",
    "disk image",
    "disk lost",
    "folder away",
    "folder copied",
    "held dates resolved",
    "import deleted",
    "imported material activated",
    "key of another spec",
    "keys moved away",
    "keys moved back",
    "keys set aside",
    "leader elected",
    "log went back",
    "machine lost",
    "majority lost",
    "material activated without others",
    "material imported",
    "material withdrawn",
    "message repeated",
    "new keys trusted",
    "older disk",
    "operators changed",
    "outcome unknown",
    "partition",
    "refused",
    "replica added again",
    "restore of a folder",
    "restore of a kept source",
    "root key lost",
    "self-restore",
    "snapshot with memory",
    "snapshot with memory and folder",
    "stale folder noticed",
];

fn fail(seed: u64, broken: &str) -> ! {
    let lines = traced(seed).unwrap_or_else(|lines| lines);
    lines.iter().skip(lines.len().saturating_sub(LINES)).for_each(|line| say(line));
    panic!(
        "seed {seed}: {broken}; repeat with MERIDIAN_SEED={seed} cargo test -p kms-sim --test suite seeds -- --nocapture"
    );
}
