//! Reconciliation of three Regions, one of which an attacker may control.

use crate::fixture::{DAY_ONE, Keys, Node, append, decrypt_in, region};
use crate::layout::catalogue;
use kms_audit::{
    ClusterEvidence, ControlFacts, Discrepancy, Filter, Listed, LogFiles, Obligation, Reconciliation, RegionLog,
    SignedCheckpoint, Start, by_time, reconcile,
};
use kms_types::{KeyId, RegionName};
use proptest::prelude::*;
use std::sync::Arc;

const REGIONS: [&str; 3] = ["ap-southeast-1", "eu-west-1", "us-east-1"];

struct Cluster {
    nodes: Vec<Node>,
    checkpoints: Vec<SignedCheckpoint>,
    facts: ControlFacts,
}

impl Cluster {
    /// Creates a cluster. Each Region has 20 records, of which every fifth results from a change, and after every sixth
    /// a checkpoint that the other two have countersigned.
    fn new() -> Self {
        let mut cluster = Self { nodes: Vec::new(), checkpoints: Vec::new(), facts: ControlFacts::default() };
        (cluster.facts.from, cluster.facts.to) = (1, 100);
        for name in REGIONS {
            let node = Node::written(name, 0);
            let log = node.open();
            for number in 0..20 {
                let index = (number % 5 == 0).then_some(number + 1);
                let record = decrypt_in(node.log.region(), number, DAY_ONE + 100 * number + index_of(name), index);
                append(&log, record);
                if let Some(index) = index {
                    let event = "Decrypt".to_owned();
                    cluster.facts.obligations.push(Obligation { region: node.log.region().clone(), index, event });
                }
            }
            drop(log);
            cluster.checkpoints.extend(checkpoints_of(&node, &others(name)));
            cluster.nodes.push(node);
        }
        cluster
    }

    fn reconcile(&self) -> Reconciliation {
        let files: Vec<LogFiles> = self.nodes.iter().map(Node::files).collect();
        let logs: Vec<RegionLog<'_>> = files
            .iter()
            .map(|files| RegionLog { files, start: Start::Origin, heads: &[], breaks: &[], archived: &[] })
            .collect();
        let regions: Vec<RegionName> = REGIONS.iter().map(|name| region(name)).collect();
        let verifier = Keys::of(&regions[0]);
        let evidence = ClusterEvidence {
            regions: &regions,
            logs: &logs,
            checkpoints: &self.checkpoints,
            countersignatures_min: 2,
            countersignatures_within: std::time::Duration::ZERO,
            verifier: &verifier,
            control: Some(&self.facts),
        };
        reconcile(&evidence).unwrap()
    }

    fn discrepancies(&self) -> Vec<Discrepancy> {
        self.reconcile().discrepancies
    }
}

fn index_of(name: &str) -> u64 {
    u64::try_from(REGIONS.iter().position(|other| *other == name).unwrap()).unwrap()
}

fn others(name: &str) -> Vec<&'static str> {
    REGIONS.into_iter().filter(|other| *other != name).collect()
}

fn checkpoints_of(node: &Node, countersigners: &[&str]) -> Vec<SignedCheckpoint> {
    let heads = node.events().into_iter().map(|event| event.head).filter(|head| head.sequence % 6 == 0);
    heads.map(|head| node.checkpoint(head, countersigners)).collect()
}

/// Rewrites a Region's log with one different record and the same number of records, as an attacker would.
fn rewritten(name: &str, from: u64) -> Node {
    let node = Node::written(name, 0);
    let log = node.open();
    for number in 0..20 {
        let index = (number % 5 == 0).then_some(number + 1);
        let forged = if number >= from { number + 1000 } else { number };
        append(&log, decrypt_in(node.log.region(), forged, DAY_ONE + 100 * number + index_of(name), index));
    }
    drop(log);
    node
}

#[test]
fn the_logs_of_three_honest_regions_have_no_discrepancy() {
    let result = Cluster::new().reconcile();
    assert!(result.is_clean(), "{:?}", result.discrepancies);
    assert_eq!(result.changes_recorded, 12);
    // Two starts and two stops in addition to the 20 records.
    assert_eq!(result.reports.iter().map(|report| report.records).collect::<Vec<_>>(), [24; 3]);
    assert!(result.reports.iter().all(|report| report.checkpoints == 4));
}

#[test]
fn countersignatures_reveal_a_rewritten_chain() {
    for from in 0..20 {
        let mut cluster = Cluster::new();
        cluster.nodes[1] = rewritten("eu-west-1", from);
        assert!(cluster.nodes[1].verify().is_clean(), "the rewritten log alone is consistent");
        let result = cluster.reconcile();
        let found = result.discrepancies.iter().find_map(|discrepancy| match discrepancy {
            Discrepancy::Rewritten { region, after, by, countersigners } => Some((region, *after, *by, countersigners)),
            _ => None,
        });
        let (region, after, by, countersigners) = found.unwrap();
        assert_eq!(region.as_str(), "eu-west-1");
        // The log's own three records precede the first request.
        let changed = from + 4;
        assert!(after < changed && changed <= by, "record {changed} is between {after} and {by}");
        assert_eq!(by - after, 6);
        assert_eq!(countersigners.len(), 2);
    }
}

#[test]
fn new_checkpoints_do_not_hide_a_rewritten_chain() {
    for his_come_first in [true, false] {
        let mut cluster = Cluster::new();
        cluster.nodes[1] = rewritten("eu-west-1", 10);
        // The attacker can only sign as his own Region.
        let mut his = checkpoints_of(&cluster.nodes[1], &[]);
        if his_come_first {
            his.append(&mut cluster.checkpoints);
            cluster.checkpoints = his;
        } else {
            cluster.checkpoints.append(&mut his);
        }
        let found = cluster.discrepancies();
        let forks = found.iter().filter(|found| matches!(found, Discrepancy::Fork { .. })).count();
        assert_eq!(forks, 2, "{found:?}");
        assert!(
            found.iter().any(|found| matches!(found, Discrepancy::Rewritten { after: 12, by: 18, .. })),
            "{found:?}"
        );
    }
}

#[test]
fn a_later_countersignature_covers_a_skipped_checkpoint() {
    let mut cluster = Cluster::new();
    let log = cluster.nodes[1].log.clone();
    let passed_over = cluster.checkpoints.iter_mut().filter(|signed| signed.checkpoint.log == log).nth(1).unwrap();
    assert!(passed_over.countersignatures.len() >= 2);
    passed_over.countersignatures.clear();
    assert_eq!(cluster.discrepancies(), []);
}

#[test]
fn checkpoints_without_countersignatures_are_discrepancies() {
    let mut cluster = Cluster::new();
    let lone = checkpoints_of(&cluster.nodes[1], &["us-east-1"]);
    cluster.checkpoints.retain(|signed| signed.checkpoint.log != cluster.nodes[1].log);
    cluster.checkpoints.extend(lone);
    let eu = region("eu-west-1");
    // All but the last, which may still be countersigned.
    let expected: Vec<_> = [6, 12, 18]
        .map(|sequence| Discrepancy::TooFewCountersignatures { region: eu.clone(), sequence, countersignatures: 1 })
        .into_iter()
        .collect();
    assert_eq!(cluster.discrepancies(), expected);
}

#[test]
fn forged_and_stray_checkpoints_are_discrepancies_and_have_no_effect() {
    let mut cluster = Cluster::new();
    let mut forged = cluster.checkpoints[0].clone();
    forged.checkpoint.head.hash = cluster.checkpoints[1].checkpoint.head.hash;
    let mut outbid = cluster.checkpoints[0].clone();
    outbid.countersignatures[0].time = kms_types::Timestamp::from_millis(7);
    let mut own = cluster.checkpoints[0].clone();
    own.countersign(region(REGIONS[0]), kms_types::Timestamp::default(), &Keys::of(&region(REGIONS[0]))).unwrap();
    let stray = Node::written("us-west-2", 2);
    let stray = stray.checkpoint(stray.events()[0].head, &[]);
    cluster.checkpoints.extend([forged, outbid, own, stray]);
    let result = cluster.reconcile();
    let bad = |found: &&Discrepancy| matches!(found, Discrepancy::BadCheckpoint { .. });
    assert_eq!(result.discrepancies.iter().filter(bad).count(), 3, "{:?}", result.discrepancies);
    assert_eq!(result.discrepancies_total, 4);
    assert!(result.reports.iter().all(kms_audit::Report::is_clean));
}

#[test]
fn a_missing_log_is_a_discrepancy() {
    let mut cluster = Cluster::new();
    let gone = cluster.nodes.remove(2);
    cluster.checkpoints.retain(|signed| signed.checkpoint.log != gone.log);
    let found = cluster.discrepancies();
    assert!(found.contains(&Discrepancy::NoLog { region: region("us-east-1") }), "{found:?}");
}

#[test]
fn changes_without_records_and_records_without_changes_are_discrepancies() {
    let mut cluster = Cluster::new();
    let eu = region("eu-west-1");
    let forgotten = Obligation { region: eu.clone(), index: 7, event: "RotateKey".to_owned() };
    cluster.facts.obligations.retain(|o| !(o.region == eu && o.index == 6));
    cluster.facts.obligations.push(forgotten);
    let (event, index) = ("Decrypt".to_owned(), 6);
    let expected = [
        Discrepancy::UnbootstrappedRecord { region: eu.clone(), sequence: 9, index, event },
        Discrepancy::UnrecordedChange { region: eu, index: 7, event: "RotateKey".to_owned() },
    ];
    assert_eq!(cluster.discrepancies(), expected);
}

#[test]
fn requests_may_refer_to_their_change_and_records_beyond_the_recorded_index_are_not_missed() {
    let mut cluster = Cluster::new();
    let eu = region("eu-west-1");
    let of = |index| Obligation { region: eu.clone(), index, event: "ApplyControlChange".to_owned() };
    // Each Decrypt record refers to a change that requires another record, which does not exist.
    cluster.facts.obligations.retain(|o| o.region != eu);
    cluster.facts.obligations.extend([1, 6, 11, 16].map(of));
    cluster.facts.recorded_to.insert(eu.clone(), 6);
    let missing = |index| Discrepancy::UnrecordedChange { region: eu.clone(), index, event: of(index).event };
    assert_eq!(cluster.discrepancies(), [missing(1), missing(6)]);
    cluster.facts.recorded_to.insert(eu.clone(), 0);
    assert_eq!(cluster.discrepancies(), []);
}

#[test]
fn the_index_0_of_a_request_refers_to_no_change_and_replaces_no_record() {
    let mut cluster = Cluster::new();
    let eu = region("eu-west-1");
    cluster.facts.from = 0;
    append(&cluster.nodes[1].open(), decrypt_in(&eu, 50, DAY_ONE, Some(0)));
    assert_eq!(cluster.discrepancies(), []);

    let event = "ApplyControlChange".to_owned();
    cluster.facts.obligations.push(Obligation { region: eu.clone(), index: 7, event: event.clone() });
    assert_eq!(cluster.discrepancies(), [Discrepancy::UnrecordedChange { region: eu, index: 7, event }]);
}

#[test]
fn a_change_recorded_twice_is_a_discrepancy_only_within_the_checked_part() {
    let cluster = Cluster::new();
    let eu = region("eu-west-1");
    let log = cluster.nodes[1].open();
    append(&log, decrypt_in(&eu, 50, DAY_ONE, Some(16)));
    append(&log, decrypt_in(&eu, 51, DAY_ONE, Some(101)));
    drop(log);
    let event = "Decrypt".to_owned();
    assert_eq!(cluster.discrepancies(), [Discrepancy::RecordedTwice { region: eu, sequence: 26, index: 16, event }]);
}

#[test]
fn a_decreasing_control_log_index_is_a_discrepancy() {
    let mut cluster = Cluster::new();
    let mut later = cluster.checkpoints.pop().unwrap().checkpoint;
    later.control_log_index = 1;
    let (log, sequence) = (later.log.clone(), later.head.sequence);
    cluster.checkpoints.push(later.sign(&Keys::of(log.region())).unwrap());
    let region = log.region().clone();
    assert_eq!(cluster.discrepancies(), [Discrepancy::ControlLogWentBack { region, sequence }]);
}

#[test]
fn a_region_countersigns_only_checkpoints_that_follow_earlier_ones() {
    let node = Node::written("eu-west-1", 4);
    let heads: Vec<_> = node.events().iter().map(|event| event.head).collect();
    let (early, late) = (node.checkpoint(heads[1], &[]), node.checkpoint(heads[3], &[]));
    assert!(late.follows(&early.checkpoint) && late.follows(&late.checkpoint));
    assert!(!early.follows(&late.checkpoint));
    let mut fork = late.clone();
    fork.checkpoint.head.hash = heads[0].hash;
    assert!(!fork.follows(&late.checkpoint));
    let mut other = late.clone();
    other.checkpoint.log = crate::fixture::log_of("us-east-1");
    assert!(!other.follows(&late.checkpoint));
}

#[test]
fn the_uses_of_a_key_are_listed_by_time() {
    let cluster = Cluster::new();
    let uses = |key| {
        let filter = Filter { key: Some(KeyId::parse(key).unwrap()), ..Filter::default() };
        let list =
            |node| Arc::new(catalogue(Some(node), &[]).history(&node.log, None, None).unwrap()).list(&filter, 99);
        let event = |listed| match listed {
            Listed::Record(found) => found.event,
            other => panic!("{other:?}"),
        };
        by_time(cluster.nodes.iter().map(list).collect()).map(event).collect::<Vec<_>>()
    };

    let events = uses("mrk-1234abcd12ab34cd56ef1234567890ab");
    assert_eq!(events.len(), 60);
    assert!(events.is_sorted_by_key(|event| event.time));
    for name in REGIONS {
        assert_eq!(events.iter().filter(|event| event.region.as_str() == name).count(), 20);
    }
    assert_eq!(uses("mrk-00000000000000000000000000000000"), []);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]
    #[test]
    fn one_changed_byte_in_any_region_is_found(node in 0..3_usize, at in any::<prop::sample::Index>(), flip in 1_u8..) {
        let cluster = Cluster::new();
        let files = cluster.nodes[node].files();
        let name = files.name(files.days()[0]);
        let mut content = cluster.nodes[node].volume.read(&name).unwrap();
        let at = at.index(content.len());
        content[at] ^= flip;
        cluster.nodes[node].volume.put(&name, &content);
        let result = cluster.reconcile();
        prop_assert!(!result.is_clean());
        prop_assert!(!result.reports[node].is_clean());
    }
}
