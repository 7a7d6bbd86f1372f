//! How far a Region's own changes go.

use super::*;
use kms_core::control::{Position, Positions, RecoveryBody, ReportPositions};

fn own(changes: impl IntoIterator<Item = (u64, u64)>) -> Positions {
    let mut own = Positions::default();
    changes.into_iter().for_each(|(generation, batch)| own.note_change(generation, batch, at(batch)));
    own
}

/// Reports what a store has to, and returns the record afterwards.
fn reported(log: &mut Log, own: &Positions, has_reached: impl Fn(&Position) -> bool) -> Vec<(u64, u64)> {
    if let Some(report) = log.state.positions(&a()).report(own, has_reached) {
        log.does(&a(), ControlBody::Recovery(RecoveryBody::ReportPositions(report)));
    }
    log.state.positions(&a()).0.iter().map(|it| (it.generation, it.batch)).collect()
}

#[test]
fn a_position_only_advances_and_an_idle_region_reports_nothing() {
    let mut log = Log::with_key(false);
    assert_eq!(reported(&mut log, &own([(7, 2), (7, 5)]), |_| true), [(7, 5)]);
    let recorded = log.state.positions(&a());
    assert_eq!((recorded.0[0].began, recorded.0[0].at), (at(2), at(5)));
    for store in [own([(7, 5)]), own([(7, 3)])] {
        assert_eq!(recorded.report(&store, |_| true), None);
    }
    let late = ReportPositions { reached: own([(7, 3)]).0, ..ReportPositions::default() };
    assert_eq!(recorded.after(&late), recorded);
}

#[test]
fn the_record_is_bounded_but_keeps_what_the_store_lacks() {
    let mut log = Log::with_key(false);
    reported(&mut log, &own([(1, 9)]), |_| true);
    for run in 2..100 {
        let recorded = reported(&mut log, &own((2..=run).map(|it| (it, 1))), |it| it.generation != 1);
        assert!(recorded.len() <= 10 && recorded[0] == (1, 9) && recorded.last() == Some(&(run, 1)), "{recorded:?}");
    }
}
