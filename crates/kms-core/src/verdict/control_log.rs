//! Findings about what a Region can do with the control log.

use super::{Condition, DifferingStates, Distrust, Finding, Impact, Obstacle, Start, WAIT};
use crate::control::FormatLevel;

pub(super) fn findings(condition: &Condition) -> Vec<Finding> {
    let blocked = condition.commit_obstacle.as_ref().and_then(|obstacle| cannot_commit(condition, obstacle));
    let differing = condition.differing_states.as_ref().map(|states| states_differ(&condition.region, states));
    blocked.into_iter().chain(differing).map(|finding| finding.since(FormatLevel::SAFE_DEFAULTS)).collect()
}

fn cannot_commit(condition: &Condition, obstacle: &Obstacle) -> Option<Finding> {
    // Other findings have the cause and the next step then.
    let awaits_cluster = obstacle.leader.is_none() && matches!(condition.distrust, Some(Distrust::NewDisk(_)));
    let catches_up = obstacle.is_left_behind && matches!(condition.start, Some(Start::CatchingUp(_)));
    if awaits_cluster || catches_up || condition.is_stopping || condition.is_log_stopped {
        return None;
    }

    let links: Vec<String> =
        obstacle.broken_links.iter().map(|(from, to)| format!("{from} cannot connect to {to}")).collect();
    let (reason, step) = match (&obstacle.leader, links.is_empty()) {
        _ if condition.waits_for_space => (
            "it has started on a full data volume, and stays apart from the other Regions".to_owned(),
            "Free space on that volume. The node then joins them without a restart.",
        ),
        (Some(leader), _) if obstacle.is_left_behind => (
            format!("it is behind its leader {leader}, and applies no further change"),
            "Wait if it receives a snapshot. Otherwise check its disk, and the MTU of the link from the leader.",
        ),
        (Some(leader), false) => (format!("{}. Its leader is {leader}", links.join(", and ")), CHECK_LINKS),
        (None, false) => (format!("{}. It knows no leader", links.join(", and ")), CHECK_LINKS),
        (Some(leader), true) => (
            format!("its leader {leader} does not commit"),
            "Check the round trips between the Regions, and their disks.",
        ),
        (None, true) => ("no leader is elected".to_owned(), WAIT),
    };

    let cause = format!("{} can make no shared change, and its lease may run out: {reason}.", condition.region);
    let finding = Finding::new(Finding::CANNOT_COMMIT, Impact::Unhealthy, cause, step);
    Some(if obstacle.leader.is_none() && !condition.waits_for_space { finding.of_start() } else { finding })
}

const CHECK_LINKS: &str =
    "If the called Region runs, check the firewall, the address, the certificates and the MTU of that link.";

fn states_differ(region: &str, states: &DifferingStates) -> Finding {
    let regions = states.regions.join(" and ");
    let (difference, step) = if states.has_majority {
        (format!("the control state of {regions} differs from the majority's, which will replace it"), WAIT)
    } else {
        (
            format!("the control states of {regions} differ, and that no majority has the same one"),
            "Start or reconnect the other Regions, so that a majority decides.",
        )
    };

    let cause = format!("{region} has found that {difference}. Access that was revoked may work there.");
    Finding::new("states-differ", Impact::Unhealthy, cause, step)
}
