//! What needs an operator's attention: the warnings of `status`, and deadlines that approach.

use crate::status::{self, RegionStatus, primaries};
use crate::text::{counted, grouped, time};
use crate::watch::{Snapshot, Watched};
use crate::{failover, impact};

const DAY_MS: u64 = 24 * 60 * 60 * 1_000;
/// The limits of the alert rules in `deploy/prometheus`.
const BACKUP_AGE_MAX_MS: u64 = 2 * DAY_MS;
const CERTIFICATE_NOTICE_MS: u64 = 30 * DAY_MS;

/// How urgent an item is, worst first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Urgency {
    /// Something has stopped.
    Now,
    /// Something will stop, or would not survive a failure.
    Soon,
}

/// One thing to attend to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Item {
    /// How urgent it is.
    pub urgency: Urgency,
    /// Sentences for operators. Commands in them are between backticks.
    pub text: String,
    /// The arguments of the `meridian` command that helps, without those that name the cluster.
    pub command: String,
    /// The next step, if there is one that can work now.
    pub step: Option<Step>,
}

/// A next step for one Region.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Move its keys away.
    Leave(String),
    /// Move its keys back.
    Return(String),
    /// Review the keys that only it holds.
    ReviewKeys(String),
}

impl Item {
    fn new(urgency: Urgency, text: String, command: impl Into<String>) -> Self {
        Self { urgency, text, command: command.into(), step: None }
    }

    fn with(self, step: Step) -> Self {
        Self { step: Some(step), ..self }
    }
}

/// Lists what needs attention at the time `now_ms`, worst first. A cluster that is starting needs none.
pub fn list(snapshot: &Snapshot, now_ms: u64) -> Vec<Item> {
    let status = &snapshot.status;
    if status.is_starting {
        return Vec::new();
    }
    let mut items: Vec<Item> = snapshot.regions.iter().flat_map(|region| absence(snapshot, region)).collect();
    items.extend(impact::outages(snapshot, now_ms).into_iter().map(|outage| {
        let item = Item::new(if outage.is_down { Urgency::Now } else { Urgency::Soon }, outage.sentence, "status");
        if outage.keys > 0 { item.with(Step::ReviewKeys(outage.region)) } else { item }
    }));
    let listed = [primaries::sentences(&status.regions), status::absence::sentences(&status.down_regions)].concat();
    let notes = status.notes.iter().filter(|note| !listed.contains(note));
    let findings = status::answered(&status.regions).flat_map(|(_, region)| region.findings.clone());
    let refusals: Vec<String> = findings.filter(|it| it.refuses_requests).map(|it| it.text()).collect();
    items.extend(status.warnings.iter().chain(notes).map(|text| {
        let is_recovery = text.contains("`meridian recover plan`");
        let urgency = if is_recovery || refusals.contains(text) { Urgency::Now } else { Urgency::Soon };
        Item::new(urgency, text.clone(), if is_recovery { "recover plan" } else { "status" })
    }));
    items.extend(without_replica(snapshot));
    for region in &snapshot.regions {
        let Ok(answer) = &region.answer else { continue };
        items.extend(lease(answer).filter(|_| !status.control_changes_work || is_cut_off(snapshot, region)));
        items.extend(way_back(snapshot, region));
        items.extend(old_backup(answer, now_ms));
        items.extend(certificates(region, now_ms));
    }
    items.sort_by_key(|item| item.urgency);
    items
}

fn keys_of(count: u64) -> String {
    counted(grouped(count), "key")
}

fn is_cut_off(snapshot: &Snapshot, region: &Watched) -> bool {
    snapshot.status.cut_off_regions.iter().any(|name| name == region.name.as_str())
}

/// Describes a Region that is silent or cut off, and the keys that wait for it.
fn absence(snapshot: &Snapshot, region: &Watched) -> Vec<Item> {
    let (name, mut items) = (&region.name, Vec::new());
    match &region.answer {
        Err(error) if error.is_handshake() || error.is_refusal() => {
            items.push(Item::new(Urgency::Now, format!("{error}."), "status"))
        }
        Err(_) => items.push(Item::new(Urgency::Now, format!("{name} does not answer."), "status")),
        Ok(_) if is_cut_off(snapshot, region) => {}
        Ok(_) => return items,
    }
    if !snapshot.status.control_changes_work {
        return items;
    }
    let stranded = primaries::unreachable(&snapshot.status.regions).and_then(|keys| keys.get(name.as_str()));
    let alone = snapshot.census(name.as_str()).map_or(0, |census| census.alone);
    if let Some(keys) = stranded.map(|keys| keys.saturating_sub(alone)).filter(|keys| *keys > 0) {
        let text = format!("{name} is the primary Region of {}, which cannot rotate or get replicas.", keys_of(keys));
        items.push(Item::new(Urgency::Now, text, format!("promote --from {name}")).with(Step::Leave(name.to_string())));
    }
    // A Region that only this client does not reach still installs new material.
    let census = snapshot.census(name.as_str()).filter(|_| is_cut_off(snapshot, region)).unwrap_or_default();
    if census.rotating > 0 {
        let text = format!("The rotation of {} waits for {name}.", keys_of(census.rotating));
        items.push(Item::new(Urgency::Soon, text, format!("rotation activate --all --without {name}")));
    }
    items
}

/// Offers the return of the keys that have left a Region.
fn way_back(snapshot: &Snapshot, region: &Watched) -> Option<Item> {
    let (name, keys) = (&region.name, region.returning_keys);
    (keys > 0 && snapshot.status.control_changes_work && !is_cut_off(snapshot, region)).then(|| {
        Item::new(Urgency::Soon, failover::return_sentence(name, keys), format!("promote --back-to {name}"))
            .with(Step::Return(name.to_string()))
    })
}

/// Names the multi-Region keys that would stop with one Region, if the cluster has another one for a replica.
fn without_replica(snapshot: &Snapshot) -> Vec<Item> {
    let (status, holders) = (&snapshot.status, snapshot.inspectable());
    if holders.len() < 2 {
        return Vec::new();
    }
    let item = |text| Item::new(Urgency::Soon, text, "keys list --multi-region");
    let of_region = |name: &kms_types::RegionName| {
        let keys = snapshot.census(name.as_str()).map(|census| census.alone).filter(|keys| *keys > 0)?;
        let keys = counted(grouped(keys), "multi-Region key");
        let text = format!("{name} has {keys} without a replica. Add one with `aws kms replicate-key`.");
        Some(item(text).with(Step::ReviewKeys(name.to_string())))
    };
    let items: Vec<Item> = holders.iter().filter_map(of_region).collect();
    // A replica may also lack its material, or be disabled.
    if items.is_empty() && status.can_lose_before_cryptography_stops == Some(0) && snapshot.silent().next().is_none() {
        return status.cryptography.iter().cloned().map(item).collect();
    }
    items
}

/// Counts down the lease of a Region without a majority. `status` reports one that has ended.
fn lease(status: &RegionStatus) -> Option<Item> {
    let confirmed = status.identity_lease_ms?.saturating_sub(status.identity_confirmed_age_ms.unwrap_or(u64::MAX));
    let left = confirmed.max(status.identity_extension_left_ms.unwrap_or_default()) / 1_000;
    let (region, hours, minutes, seconds) = (&status.region, left / 3_600, left / 60 % 60, left % 60);
    let text = format!("Without a majority, {region} refuses users and roles in {hours}:{minutes:02}:{seconds:02}.");
    status.identity_lease_holds.then(|| Item::new(Urgency::Soon, text, "region extend-lease --help"))
}

fn old_backup(status: &RegionStatus, now_ms: u64) -> Option<Item> {
    let days = status.last_backup_at_ms.map(|made| now_ms.saturating_sub(made)).filter(|it| *it > BACKUP_AGE_MAX_MS)?;
    let text = format!("The last backup of {} is {} days old.", status.region, days / DAY_MS);
    Some(Item::new(Urgency::Soon, text, "backup --help"))
}

fn certificates(region: &Watched, now_ms: u64) -> impl Iterator<Item = Item> {
    let ends = region.detail.iter().flat_map(|detail| &detail.certificate_ends_ms);
    // A short-lived certificate is renewed when a third of its time is left.
    let lifetime = |kind: &String| region.detail.as_ref()?.certificate_lifetimes_ms.get(kind).copied();
    let notice = move |kind| lifetime(kind).map_or(CERTIFICATE_NOTICE_MS, |all| CERTIFICATE_NOTICE_MS.min(all / 4));
    ends.filter(move |(kind, end)| end.saturating_sub(now_ms) < notice(*kind)).map(move |(kind, end)| {
        let (urgency, verb) = if *end < now_ms { (Urgency::Now, "expired") } else { (Urgency::Soon, "expires") };
        let text = format!("The {kind} certificate of {} {verb} at {}.", region.name, time(*end));
        Item::new(urgency, text, "certificates renew --help")
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::status::Status;
    use kms_proto::cluster::v1::PollResponse;
    use kms_types::RegionName;

    #[test]
    fn deadlines_are_listed_worst_first() {
        let mut region = Watched::unasked(&RegionName::parse("eu-west-1").unwrap());
        region.answer = Ok(RegionStatus {
            region: "eu-west-1".to_owned(),
            identity_lease_ms: Some(3_600_000),
            identity_confirmed_age_ms: Some(61_000),
            identity_lease_holds: true,
            uptime_ms: DAY_MS,
            last_backup_at_ms: Some(7 * DAY_MS),
            ..RegionStatus::default()
        });
        let ends = [("api", 20), ("authority", 40), ("cluster", 9), ("xks", 12)]
            .map(|(kind, day)| (kind.to_owned(), day * DAY_MS));
        region.detail = Some(PollResponse {
            certificate_ends_ms: ends.into(),
            certificate_lifetimes_ms: [("xks".to_owned(), 6 * DAY_MS)].into(),
            ..PollResponse::default()
        });
        let status = Status::with_copies(vec![region.status_answer()], Ok(Default::default()));
        let items = list(&Snapshot { status, regions: vec![region], are_copies_outdated: false }, 10 * DAY_MS);
        let expected = [
            "The cluster certificate of eu-west-1 expired at 1970-01-10T00:00:00Z.",
            "Without a majority, eu-west-1 refuses users and roles in 0:58:59.",
            "The last backup of eu-west-1 is 3 days old.",
            "The api certificate of eu-west-1 expires at 1970-01-21T00:00:00Z.",
        ];
        assert_eq!(items.iter().map(|item| item.text.as_str()).collect::<Vec<_>>(), expected);
    }
}
