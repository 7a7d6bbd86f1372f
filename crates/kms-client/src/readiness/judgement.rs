//! Turns the Regions' answers about one call into verdicts and causes. No I/O and no clock.

use super::tally::key_names;
use super::{Verdict, trust};
use kms_audit::{CallOutcome, RecordedCall};
use kms_failover::Cause;
use kms_proto::cluster::v1::{ReplayResult, ReplayedCall};
use std::cmp::Reverse;

/// A Region with its answer, if it has given one.
pub(super) type Reply<'a> = (&'a str, Option<&'a ReplayedCall>);

/// What one Region would do with a call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Finding {
    pub(super) region: String,
    pub(super) verdict: Verdict,
    pub(super) cause: Option<Cause>,
    /// The position of the key that the cause is about.
    pub(super) key_index: usize,
}

/// Why the local Region refuses a call that it has served.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Refusal {
    CallerGone,
    GrantEnded,
    KeyGone,
    AliasMoved,
    KeyState(String),
    NoMaterial,
    Policy,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Judgement {
    /// The local Region serves the call, with these keys.
    KeyUse { key_ids: Vec<String>, findings: Vec<Finding> },
    /// The local Region refuses the call. `refusal` is given if it has served it in the period. `serving` are the
    /// Regions that would.
    Refused { refusal: Option<Refusal>, serving: Vec<String> },
    /// The local Region has refused the call, and no longer does.
    Past,
}

/// A key of a call, as the local Region resolves it today.
struct Key<'a> {
    name: String,
    id: String,
    /// The Regions that hold it, if a Region has said so.
    holders: Option<&'a [String]>,
}

impl Key<'_> {
    fn is_multi_region(&self) -> bool {
        self.id.starts_with("mrk-")
    }
}

pub(super) fn of(call: &RecordedCall, (local, local_answer): Reply<'_>, others: &[Reply<'_>]) -> Judgement {
    let any = local_answer.or_else(|| others.iter().find_map(|(_, reply)| *reply));
    let keys = keys_of(call, local_answer, any);
    let is_deleted = |key: &Key<'_>| key.is_multi_region() && key.holders.is_some_and(<[_]>::is_empty);
    let was_served = call.outcome() == CallOutcome::Served;
    let refused = |refusal, serving| Judgement::Refused { refusal: was_served.then_some(refusal), serving };
    if any.is_some_and(|any| any.result() == ReplayResult::CallerGone) {
        return refused(Refusal::CallerGone, Vec::new());
    }
    if local_answer.is_none() && keys.iter().any(is_deleted) {
        return refused(Refusal::KeyGone, Vec::new());
    }

    let is_served_today = match local_answer.map(ReplayedCall::result) {
        None | Some(ReplayResult::MissingFact) => was_served,
        Some(result) => result == ReplayResult::Served,
    };
    // A session that the local Region would not renew either ends with or without an outage.
    let needs_renewal = is_served_today && local_answer.is_none_or(|reply| reply.renewal() == ReplayResult::Served);
    let findings = others.iter().map(|reply| {
        let finding = in_region(local, &keys, *reply, needs_renewal);
        // A caller that the local Region denies may have the other Region's secret too, so a difference hides no opening.
        let unsignable = Cause::UnknownAccessKey { is_session: call.session_began().is_some() };
        match call
            .is_unsignable()
            .then_some(unsignable)
            .or_else(|| trust::difference(call, (local, local_answer), *reply))
        {
            Some(cause) if is_served_today && verdict_of(&cause) > finding.verdict => {
                Finding { verdict: verdict_of(&cause), cause: Some(cause), ..finding }
            }
            Some(_) | None => finding,
        }
    });

    if was_served && is_served_today {
        return Judgement::KeyUse {
            findings: findings.collect(),
            key_ids: keys.iter().map(|key| key.id.clone()).collect(),
        };
    }
    if is_served_today {
        return Judgement::Past;
    }
    let serving = findings.filter(|finding| finding.verdict == Verdict::Continues).map(|finding| finding.region);
    refused(local_answer.map_or(Refusal::Policy, Refusal::of), serving.collect())
}

/// Judges a call by its session alone. Returns `None` if one of these Regions would renew that session.
pub(super) fn of_renewal(call: &RecordedCall, regions: &[Reply<'_>]) -> Option<Judgement> {
    let mut findings = Vec::new();
    for (region, reply) in regions {
        let region = (*region).to_owned();
        let cause = match (*reply)?.renewal() {
            ReplayResult::UnknownCaller => Cause::NoRenewal { region: region.clone() },
            ReplayResult::MissingFact => doubtful_renewal(&region),
            _ => return None,
        };
        findings.push(Finding { region, verdict: verdict_of(&cause), cause: Some(cause), key_index: 0 });
    }

    let key_ids = call.keys()?.iter().map(|key| key.arn.key_id.to_string()).collect();
    Some(Judgement::KeyUse { key_ids, findings })
}

fn doubtful_renewal(region: &str) -> Cause {
    Cause::MissingFact(format!("how it renews its session, because a policy may forbid that in {region}"))
}

impl Refusal {
    fn of(local_answer: &ReplayedCall) -> Self {
        match local_answer.result() {
            ReplayResult::CallerGone | ReplayResult::UnknownCaller => Self::CallerGone,
            ReplayResult::NoGrant => Self::GrantEnded,
            ReplayResult::NoKey => Self::KeyGone,
            ReplayResult::OtherAlias => Self::AliasMoved,
            ReplayResult::KeyState => Self::KeyState(local_answer.detail.clone()),
            ReplayResult::NoMaterial => Self::NoMaterial,
            _ => Self::Policy,
        }
    }

    pub(super) fn sentence(&self, local: &str) -> String {
        match self {
            Self::CallerGone => "Its user or role is deleted or disabled.".to_owned(),
            Self::GrantEnded => format!("Its grant in {local} has ended."),
            Self::KeyGone => format!("{local} no longer has the key."),
            Self::AliasMoved => format!("The alias no longer names this key in {local}."),
            Self::KeyState(state) => Cause::KeyState { region: local.to_owned(), state: state.clone() }.to_string(),
            Self::NoMaterial => Cause::NoMaterial { region: local.to_owned() }.to_string(),
            Self::Policy => format!("A policy no longer allows it in {local}."),
        }
    }
}

fn keys_of<'a>(
    call: &RecordedCall,
    local_answer: Option<&ReplayedCall>,
    any: Option<&'a ReplayedCall>,
) -> Vec<Key<'a>> {
    let recorded = call.keys().unwrap_or_default();
    let mut keys = Vec::new();
    for (index, (key, name)) in recorded.iter().zip(key_names(&recorded)).enumerate() {
        let then = key.arn.key_id.to_string();
        let today = local_answer.and_then(|reply| reply.keys.get(index)).map(|key| &key.key_id);
        keys.push(match today {
            Some(moved) if !moved.is_empty() && *moved != then => Key { name, id: moved.clone(), holders: None },
            Some(_) | None => {
                Key { name, id: then, holders: any.and_then(|reply| Some(&reply.keys.get(index)?.holders[..])) }
            }
        });
    }
    keys
}

fn in_region(local: &str, keys: &[Key<'_>], (region, reply): Reply<'_>, needs_renewal: bool) -> Finding {
    let finding = |verdict, cause, key_index| Finding { region: region.to_owned(), verdict, cause, key_index };
    let refuses_renewal = needs_renewal && reply.is_some_and(|reply| reply.renewal() == ReplayResult::UnknownCaller);
    let local = local.to_owned();
    let region = region.to_owned();

    // These hold also for a Region that does not answer.
    for (index, key) in keys.iter().enumerate() {
        let used = reply.and_then(|reply| reply.keys.get(index)).map_or("", |used| &used.key_id);
        let cause = if !key.is_multi_region() || key.holders.is_some_and(|holders| holders.iter().eq([&local])) {
            Cause::NoReplica { key: key.name.clone(), local, is_multi_region: key.is_multi_region() }
        } else if key.holders.is_some_and(|holders| !holders.contains(&region)) {
            // The agent passes over a Region without the key, but asks it for a session.
            if refuses_renewal {
                Cause::NoRenewal { region }
            } else {
                Cause::NotInRegion { key: key.name.clone(), region }
            }
        } else if !used.is_empty() && used != key.id {
            Cause::AliasDiffers { alias: key.name.clone(), local, region }
        } else {
            continue;
        };
        return finding(Verdict::Stops, Some(cause), index);
    }

    let Some(reply) = reply else { return finding(Verdict::Unknown, Some(Cause::NoAnswer { region }), 0) };
    let key = keys.get(reply.key_index as usize).map(|key| key.name.clone()).unwrap_or_default();
    let cause = match (reply.result(), reply.renewal()) {
        (ReplayResult::Served, _) if refuses_renewal => Cause::NoRenewal { region },
        (ReplayResult::Served, ReplayResult::MissingFact) if needs_renewal => doubtful_renewal(&region),
        (ReplayResult::Served, _) => return finding(Verdict::Continues, None, 0),
        (ReplayResult::MissingFact, _) => Cause::MissingFact(reply.detail.clone()),
        (ReplayResult::CallerGone | ReplayResult::UnknownCaller, _) => Cause::UnknownCaller { region },
        (ReplayResult::NoKey, _) => Cause::NotInRegion { key, region },
        (ReplayResult::OtherAlias, _) => Cause::AliasDiffers { alias: key, local, region },
        (ReplayResult::KeyState, _) => Cause::KeyState { region, state: reply.detail.clone() },
        (ReplayResult::NoMaterial, _) => Cause::NoMaterial { region },
        (ReplayResult::NoGrant, _) => Cause::NoGrant { key, local, region },
        (ReplayResult::KeyPolicy, _) => Cause::KeyPolicy { key, local, region },
        (ReplayResult::RegionInPolicy, _) => Cause::RegionInPolicy { local, region },
        (ReplayResult::TagsOrAliases, _) => Cause::TagsOrAliases { key, local, region },
        (ReplayResult::Denied, _) => Cause::Refused { region, code: "AccessDeniedException".to_owned() },
    };
    finding(verdict_of(&cause), Some(cause), reply.key_index as usize)
}

const fn verdict_of(cause: &Cause) -> Verdict {
    if matches!(cause, Cause::MissingFact(_) | Cause::FilesMayDiffer { .. }) {
        Verdict::Unknown
    } else {
        Verdict::Stops
    }
}

impl Finding {
    pub(super) fn stopped_by(cause: Cause, region: &str) -> Self {
        Self { region: region.to_owned(), verdict: Verdict::Stops, cause: Some(cause), key_index: 0 }
    }

    pub(super) const fn lacks_key(&self) -> bool {
        matches!(self.cause, Some(Cause::NoReplica { .. } | Cause::NotInRegion { .. }))
    }

    /// Returns whether the Region has the key under the caller's name, and refuses. The agent asks no further one then.
    pub(super) fn is_refusal(&self) -> bool {
        let is_passed_over = matches!(
            self.cause,
            Some(
                Cause::NoReplica { .. }
                    | Cause::NotInRegion { .. }
                    | Cause::AliasDiffers { .. }
                    | Cause::NoMaterial { .. }
            )
        );
        self.verdict == Verdict::Stops && !is_passed_over
    }

    /// Returns the best finding, and among those the one that is nearest to a repair.
    fn best(findings: &[Self]) -> Self {
        let distance = |finding: &Self| match finding.cause {
            Some(Cause::NotInRegion { .. }) => 2,
            Some(Cause::KeyState { .. } | Cause::NoRenewal { .. }) => 1,
            _ => 0,
        };
        let Some(mut best) = findings.iter().min_by_key(|finding| (finding.verdict, distance(finding))).cloned() else {
            return Self::stopped_by(Cause::NoOtherRegion, "");
        };

        let lacks_grant =
            |finding: &Self| matches!(finding.cause, Some(Cause::NoGrant { .. } | Cause::NotInRegion { .. }));
        if let Some(Cause::NoGrant { key, local, .. }) = best.cause.clone()
            && findings.len() > 1
            && findings.iter().all(lacks_grant)
        {
            best.cause = Some(Cause::GrantOnlyLocal { key, local });
        }
        best
    }

    /// Returns the finding that decides about a call: the worst of a Region that holds the key.
    ///
    /// A program or the agent may ask the Regions in any order, and asks none after a refusal. A missing alias can be a refusal too.
    pub(super) fn deciding(findings: &[Self]) -> Self {
        let best = Self::best(findings);
        let holders = findings.iter().filter(|finding| !finding.lacks_key());
        match holders.min_by_key(|finding| Reverse(finding.verdict)) {
            Some(worst) if worst.verdict > best.verdict => worst.clone(),
            Some(_) | None => best,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_holder_must_serve_in_any_order() {
        let stops = |cause| Finding::stopped_by(cause, "eu");
        let serves = Finding { verdict: Verdict::Continues, cause: None, ..stops(Cause::NoOtherRegion) };
        let name = String::new;
        for (other, verdict) in [
            (stops(Cause::NotInRegion { key: name(), region: name() }), Verdict::Continues),
            (stops(Cause::NoGrant { key: name(), local: name(), region: name() }), Verdict::Stops),
            (stops(Cause::AliasDiffers { alias: name(), local: name(), region: name() }), Verdict::Stops),
            (Finding { verdict: Verdict::Unknown, ..stops(Cause::NoAnswer { region: name() }) }, Verdict::Unknown),
        ] {
            for findings in [[other.clone(), serves.clone()], [serves.clone(), other.clone()]] {
                assert_eq!(Finding::best(&findings).verdict, Verdict::Continues);
                assert_eq!(Finding::deciding(&findings).verdict, verdict, "{other:?}");
            }
        }
    }
}
