//! One Region, and what stops if it fails.

use crate::chart::Chart;
use crate::diagram::role;
use crate::parts::{Badge, Command, Facts, Faults, Figure, Figures, RegionLink};
use crate::parts::{age_of_values, date, grouped, link, round_trip, span, unknown_since};
use crate::visit::Visit;
use askama::Template;
use axum::http::StatusCode;
use axum::response::Response;
use kms_client::impact::{self, Impact};
use kms_client::status::{PeerStatus, RegionStatus};
use kms_client::watch::{Watched, now_ms};
use kms_proto::cluster::v1::{DescribeKeksRequest, ThrottledCaller};

#[derive(Template)]
#[template(path = "region.html")]
struct Page {
    region: RegionLink,
    role: &'static str,
    /// Why the Region gives no answer.
    error: Option<String>,
    majority: Badge,
    figures: Figures,
    /// Names of aliases, with the IDs of their keys.
    lone_aliases: Vec<(String, String)>,
    /// How old the figures are; empty if they are current.
    age: String,
    charts: Vec<Chart>,
    throttled: Vec<Throttled>,
    node: Facts,
    protection: Facts,
    links: Vec<(String, Badge, [String; 3])>,
    faults: Option<Faults>,
    commands: [Command; 3],
}

/// A caller that the Region has throttled lately.
struct Throttled {
    principal: String,
    cause: String,
    requests: String,
    last: String,
}

impl Throttled {
    fn of(caller: &ThrottledCaller) -> Self {
        let cause = match caller.cause.as_str() {
            "overload" => "too many requests at once",
            "workers" => "too much slow cryptography",
            "quota" => "a rate quota of its account",
            other => other,
        };
        Self {
            principal: caller.principal.clone(),
            cause: cause.to_owned(),
            requests: grouped(caller.requests),
            last: format!("{} ago", span(caller.last_age_ms)),
        }
    }
}

pub(crate) async fn show(visit: Visit) -> Response {
    let snapshot = &visit.snapshot;
    let Some(region) = snapshot.region(visit.query.get("name")) else {
        return visit.problem(StatusCode::NOT_FOUND, "The cluster has no such Region.");
    };
    let (name, status) = (region.name.as_str(), region.answer.as_ref().ok());
    let impact = impact::of(snapshot, name);
    let lone = impact::lone_aliases(snapshot, region);
    let mut node = vec![("Address", visit.connection.client.address_of(&region.name).unwrap_or_default().to_owned())];
    node.extend(status.map_or_else(|| vec![("Everything else", unknown_since(region))], node_facts));
    // The last answer of a silent Region would show times that have stopped.
    let current = status.and(region.detail.as_ref());
    let page = Page {
        region: RegionLink::of(snapshot, region),
        role: role(snapshot, name),
        error: region.answer.as_ref().err().map(ToString::to_string),
        majority: match impact.majority_remains {
            Some(true) => Badge::good("A majority remains, so shared changes continue."),
            Some(false) => Badge::bad("No majority remains, so shared changes stop."),
            None => Badge::unknown("Whether a majority remains is unknown."),
        },
        figures: figures(
            region,
            impact,
            lone.as_ref().map(|lone| lone.count as u64),
            snapshot.status.control_changes_work,
        ),
        lone_aliases: lone.unwrap_or_default().first,
        age: if region.answer.is_err() { age_of_values(region) } else { String::new() },
        charts: Chart::of(region),
        throttled: current.iter().flat_map(|detail| &detail.throttled_callers).map(Throttled::of).collect(),
        node: Facts { lines: node },
        protection: Facts { lines: protection(&visit, region).await },
        links: status.iter().flat_map(|status| &status.peers).map(peer).collect(),
        faults: visit.faults(name),
        commands: [
            visit.command(&["promote", "--from", name, "--plan"]),
            visit.command(&["status"]),
            visit.command(&["region", "keks", name]),
        ],
    };
    visit.page(name, "", &page)
}

fn figures(region: &Watched, impact: Impact, lone: Option<u64>, can_move: bool) -> Figures {
    let name = region.name.as_str();
    let figure = |count: Result<u64, String>, badge: fn(String) -> Badge, [one, many]: [&str; 2], link| match count {
        Ok(0) => Figure { badge: Badge::good("0"), meaning: many.to_owned(), link: String::new() },
        Ok(1) => Figure { badge: badge("1".to_owned()), meaning: one.to_owned(), link },
        Ok(count) => Figure { badge: badge(grouped(count)), meaning: many.to_owned(), link },
        Err(why) => Figure { badge: Badge::unknown("?"), meaning: format!("{many}: {why}"), link },
    };
    let known = |count: Option<u64>| count.ok_or_else(|| unknown_since(region));
    let keys = |filter| link("keys", &[("primary", name), (filter, "1")]);
    let mut figures = vec![
        figure(
            known(impact.need_primary),
            Badge::warn,
            ["key needs a new primary Region", "keys need a new primary Region"],
            if can_move { link("move", &[("from", name)]) } else { String::new() },
        ),
        figure(
            known(impact.without_replica),
            Badge::bad,
            ["multi-Region key has no replica", "multi-Region keys have no replica"],
            keys("alone"),
        ),
        figure(
            known(impact.single_region),
            Badge::warn,
            ["single-Region key stops", "single-Region keys stop"],
            keys("alone"),
        ),
        figure(
            known(impact.without_backup),
            Badge::bad,
            ["key is only here and in no backup", "keys are only here and in no backup"],
            keys("unsaved"),
        ),
        figure(
            known(lone),
            Badge::warn,
            ["alias is in no other Region that answers", "aliases are in no other Region that answers"],
            String::new(),
        ),
    ];
    if let Some(count @ 1..) = impact.disabled_elsewhere {
        let meaning = ["multi-Region key has only disabled replicas", "multi-Region keys have only disabled replicas"];
        figures.push(figure(Ok(count), Badge::bad, meaning, String::new()));
    }
    Figures { figures }
}

fn node_facts(status: &RegionStatus) -> Vec<(&'static str, String)> {
    let commit = status.commit.as_ref().map(|commit| format!(" ({commit})")).unwrap_or_default();
    let level = status.format_level.map(|level| format!(", format level {level}")).unwrap_or_default();
    let (applied, last) = (grouped(status.applied_index), grouped(status.last_log_index));
    let lease = match (status.identity_lease_ms, status.identity_confirmed_age_ms) {
        (None, _) => "none on a witness".to_owned(),
        (Some(_), _) if !status.identity_lease_holds => "over: users and roles are refused".to_owned(),
        (Some(length), Some(age)) => format!("{}, confirmed {} ago", span(length), span(age)),
        (Some(_), None) => "extended by an operator".to_owned(),
    };
    let refusal = status.audit.refusal.as_ref().map(|refusal| format!(": {refusal}")).unwrap_or_default();
    vec![
        ("Version", format!("{}{commit}{level}", status.version)),
        ("Running for", span(status.uptime_ms)),
        ("Control log", format!("{} in term {}, applied {applied} of {last}", status.raft_role, status.term)),
        ("Lease", lease),
        ("Audit log", format!("{}, {} records{refusal}", status.audit.state, grouped(status.audit.head.sequence))),
    ]
}

async fn protection(visit: &Visit, region: &Watched) -> Vec<(&'static str, String)> {
    let (Ok(status), Some(detail)) = (&region.answer, &region.detail) else {
        return ["Last backup", "KEK epochs", "Certificates"].map(|label| (label, unknown_since(region))).into();
    };
    let (client, name) = (visit.quick_client(), region.name.clone());
    let read = async move { client.ask(&name, client.region_keys(&name)?.describe_keks(DescribeKeksRequest {})).await };
    let keks = visit.read(format!("keks {}", region.name), visit.always(), read).await;
    let epochs = keks.value.map_or(keks.note, |keks| {
        let epochs: Vec<String> = keks.epochs.iter().map(|it| it.epoch.to_string()).collect();
        let next = keks.next_rotation_ms.map(|at| format!("; next at {}", date(at))).unwrap_or_default();
        format!("{}{}{next}", epochs.join(", "), if keks.unfinished { "; re-wrapping" } else { "" })
    });
    let folder = status.backup_folder.as_ref().map_or_else(
        || "none".to_owned(),
        |folder| {
            let lacks = folder.waits || !folder.unrestored_generations.is_empty();
            format!("{}{}", folder.state, if lacks { "; the Region lacks changes from it" } else { "" })
        },
    );
    let mut lines = vec![
        ("Last backup", status.last_backup_at_ms.map_or_else(|| "none".to_owned(), date)),
        ("Backup folder", folder),
        ("KEK epochs", epochs),
    ];
    if let Some(merge) = status.backup_folder.as_ref().and_then(|folder| folder.last_merge.as_ref()) {
        lines.push(("Last merge", format!("{}: {}", date(merge.at_ms), merge.summary)));
        lines.extend(merge.problems.iter().map(|problem| ("Not merged", problem.clone())));
    }
    for (kind, label) in [("cluster", "Node certificate"), ("api", "API certificate"), ("authority", "CA")] {
        let end = detail.certificate_ends_ms.get(kind);
        lines.extend(end.map(|end| (label, format!("until {} ({})", date(*end), span(end.saturating_sub(now_ms()))))));
    }
    lines
}

fn peer(peer: &PeerStatus) -> (String, Badge, [String; 3]) {
    if !peer.reachable {
        let since = peer.last_seen_ms.map(|age| format!(" for {}", span(age))).unwrap_or_default();
        return (peer.region.clone(), Badge::bad(format!("broken{since}")), ["unknown"; 3].map(str::to_owned));
    }
    let clock = peer.clock_ahead_ms.map_or_else(|| "unknown".to_owned(), |ahead| format!("{ahead:+} ms"));
    let badge = if peer.relayed { Badge::bad("relayed") } else { Badge::good("up") };
    (peer.region.clone(), badge, [round_trip(peer.round_trip_us), clock, grouped(peer.applied_index)])
}
