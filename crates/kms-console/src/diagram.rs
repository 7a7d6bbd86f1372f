//! Places the Regions on an ellipse, with an arrow for each direction of each link.

use crate::parts::{Badge, RegionLink, round_trip};
use askama::Template;
use askama::filters::HtmlSafe;
use kms_client::watch::{Snapshot, Watched};
use std::f64::consts::TAU;

/// Half the width and the height of a Region's box.
const BOX: (f64, f64) = (76.0, 29.0);
/// Distance of an arrow, and of its label, from the line between two Regions.
const ARROW_OFFSET: f64 = 6.0;
const LABEL_OFFSET: (f64, f64) = (42.0, 17.0);
/// With more Regions, labels would cover each other.
const LABELLED_MAX: usize = 3;

type Point = (f64, f64);

#[derive(Template)]
#[template(path = "diagram.html")]
pub(crate) struct Diagram {
    view_box: String,
    nodes: Vec<Node>,
    arrows: Vec<Arrow>,
}

impl HtmlSafe for Diagram {}

struct Node {
    name: String,
    state: Badge,
    /// `leader` or `witness`; empty for other Regions.
    role: &'static str,
    centre: String,
}

struct Arrow {
    kind: &'static str,
    title: String,
    path: String,
    label: String,
    label_at: String,
}

impl Diagram {
    pub(crate) fn of(snapshot: &Snapshot) -> Self {
        let count = snapshot.regions.len();
        let places = places(count);
        let placed = || snapshot.regions.iter().zip(places.iter().copied());
        let nodes = placed().map(|(region, (x, y))| {
            let RegionLink { name, state } = RegionLink::of(snapshot, region);
            Node { role: role(snapshot, &name), name, state, centre: format!("{x:.0} {y:.0}") }
        });
        let pairs =
            placed().flat_map(|from| placed().filter(move |to| to.0.name != from.0.name).map(move |to| (from, to)));
        let extent = |axis: fn(&Point) -> f64, margin: f64| {
            let (low, high) = places.iter().map(axis).fold((0.0, 0.0), |(low, high), at| (at.min(low), at.max(high)));
            (low - margin, high - low + 2.0 * margin)
        };
        let ((left, width), (top, height)) = (extent(|at| at.0, BOX.0 + 6.0), extent(|at| at.1, BOX.1 + 14.0));
        let padding = (440.0 - width).max(0.0);
        Self {
            view_box: format!("{:.0} {top:.0} {:.0} {height:.0}", left - padding / 2.0, width + padding),
            nodes: nodes.collect(),
            arrows: pairs.map(|(from, to)| arrow(from, to, count <= LABELLED_MAX)).collect(),
        }
    }
}

/// Returns `leader`, `witness` or an empty text.
pub(crate) fn role(snapshot: &Snapshot, region: &str) -> &'static str {
    match (snapshot.status.leader.as_deref() == Some(region), snapshot.is_witness(region)) {
        (true, true) => "leader, witness",
        (true, false) => "leader",
        (false, true) => "witness",
        (false, false) => "",
    }
}

fn places(count: usize) -> Vec<Point> {
    let count = u16::try_from(count).unwrap_or(u16::MAX);
    let radius = (f64::from(count) * 40.0).max(168.0);
    let place = |index: u16| {
        let angle = TAU * f64::from(index) / f64::from(count);
        (radius * angle.sin(), -0.86 * radius * angle.cos())
    };
    match count {
        1 => vec![(0.0, 0.0)],
        2 => vec![(-140.0, 0.0), (140.0, 0.0)],
        _ => (0..count).map(place).collect(),
    }
}

/// Draws the link as the Region `from` sees it.
fn arrow((from, start): (&Watched, Point), (to, end): (&Watched, Point), is_labelled: bool) -> Arrow {
    let peer =
        from.answer.as_ref().ok().and_then(|status| status.peers.iter().find(|it| it.region == to.name.as_str()));
    let (kind, label) = match peer {
        Some(peer) if peer.relayed => ("bad", "relayed".to_owned()),
        Some(peer) if peer.reachable => ("good", round_trip(peer.round_trip_us)),
        Some(_) => ("bad", "broken".to_owned()),
        None => ("unknown", "unknown".to_owned()),
    };
    // Not `hypot`, whose newest version would make the binary need glibc 2.35.
    let length = ((end.0 - start.0).powi(2) + (end.1 - start.1).powi(2)).sqrt();
    let (dx, dy) = ((end.0 - start.0) / length, (end.1 - start.1) / length);
    // The distance from a box's centre to its edge in this direction, and a gap.
    let inset = (BOX.0 / dx.abs()).min(BOX.1 / dy.abs()) + 12.0;
    let at = |along: f64, (x, y): Point| {
        format!("{:.1} {:.1}", start.0 + dx * along + dy * x, start.1 + dy * along - dx * y)
    };
    let beside = (ARROW_OFFSET, ARROW_OFFSET);
    Arrow {
        kind,
        title: format!("{} to {}: {label}", from.name, to.name),
        path: format!("M{}L{}", at(inset, beside), at(length - inset, beside)),
        label: if is_labelled { label } else { String::new() },
        label_at: at(length / 2.0, LABEL_OFFSET),
    }
}
