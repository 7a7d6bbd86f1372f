//! Turns the Regions' answers about one call into verdicts and causes. No I/O and no clock.

use super::tally::key_names;
use super::{Verdict, trust};
use kms_audit::{CallOutcome, RecordedCall};
use kms_failover::Cause;
use kms_proto::cluster::v1::{ReplayResult, ReplayedCall};

/// A Region with its answer, if it has given one.
pub(super) type Reply<'a> = (&'a str, Option<&'a ReplayedCall>);

/// What one Region would do with a call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Finding {
    pub(super) region: String,
    pub(super) verdict: Verdict,
    pub(super) cause: Option<Cause>,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Judgement {
    /// Home serves the call, with these keys.
    Use { key_ids: Vec<String>, findings: Vec<Finding> },
    /// Home refuses the call, and these Regions would serve it.
    Opening(Vec<String>),
    /// No Region serves the call any more, or home no longer refuses it.
    Past,
}

/// A key of a call, as home resolves it today.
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

pub(super) fn of(call: &RecordedCall, (home, at_home): Reply<'_>, others: &[Reply<'_>]) -> Judgement {
    let any = at_home.or_else(|| others.iter().find_map(|(_, reply)| *reply));
    let keys = keys_of(call, at_home, any);
    let is_deleted = |key: &Key<'_>| key.is_multi_region() && key.holders.is_some_and(<[_]>::is_empty);
    if at_home.is_none() && keys.iter().any(is_deleted)
        || any.is_some_and(|any| any.result() == ReplayResult::CallerGone)
    {
        return Judgement::Past;
    }

    let was_served = call.outcome() == CallOutcome::Served;
    let is_served_today = match at_home.map(ReplayedCall::result) {
        None | Some(ReplayResult::MissingFact) => was_served,
        Some(result) => result == ReplayResult::Served,
    };
    // A session that home would not renew either ends with or without an outage.
    let needs_renewal = is_served_today && at_home.is_none_or(|reply| reply.renewal() == ReplayResult::Served);
    let findings = others.iter().map(|reply| {
        let finding = in_region(home, &keys, *reply, needs_renewal);
        // A caller that home denies may have the other Region's secret too, so a difference hides no opening.
        match trust::difference(call, (home, at_home), *reply) {
            Some(cause) if is_served_today && verdict_of(&cause) > finding.verdict => {
                Finding { verdict: verdict_of(&cause), cause: Some(cause), ..finding }
            }
            Some(_) | None => finding,
        }
    });

    if was_served && is_served_today {
        return Judgement::Use {
            findings: findings.collect(),
            key_ids: keys.iter().map(|key| key.id.clone()).collect(),
        };
    }
    let serving: Vec<_> =
        findings.filter(|finding| finding.verdict == Verdict::Continues).map(|finding| finding.region).collect();
    if is_served_today || serving.is_empty() { Judgement::Past } else { Judgement::Opening(serving) }
}

fn keys_of<'a>(call: &RecordedCall, at_home: Option<&ReplayedCall>, any: Option<&'a ReplayedCall>) -> Vec<Key<'a>> {
    let recorded = call.keys().unwrap_or_default();
    let mut keys = Vec::new();
    for (index, (key, name)) in recorded.iter().zip(key_names(&recorded)).enumerate() {
        let then = key.arn.key_id.to_string();
        let today = at_home.and_then(|reply| reply.keys.get(index)).map(|key| &key.key_id);
        keys.push(match today {
            Some(moved) if !moved.is_empty() && *moved != then => Key { name, id: moved.clone(), holders: None },
            Some(_) | None => {
                Key { name, id: then, holders: any.and_then(|reply| Some(&reply.keys.get(index)?.holders[..])) }
            }
        });
    }
    keys
}

fn in_region(home: &str, keys: &[Key<'_>], (region, reply): Reply<'_>, needs_renewal: bool) -> Finding {
    let finding = |verdict, cause| Finding { region: region.to_owned(), verdict, cause };
    let home = home.to_owned();
    let region = region.to_owned();

    // These hold also for a Region that does not answer.
    for (index, key) in keys.iter().enumerate() {
        let used = reply.and_then(|reply| reply.keys.get(index)).map_or("", |used| &used.key_id);
        let cause = if !key.is_multi_region() || key.holders.is_some_and(|holders| holders.iter().eq([&home])) {
            Cause::NoReplica { key: key.name.clone(), home, is_multi_region: key.is_multi_region() }
        } else if key.holders.is_some_and(|holders| !holders.contains(&region)) {
            Cause::NotInRegion { key: key.name.clone(), region }
        } else if !used.is_empty() && used != key.id {
            Cause::AliasDiffers { alias: key.name.clone(), home, region }
        } else {
            continue;
        };
        return finding(Verdict::Stops, Some(cause));
    }

    let Some(reply) = reply else { return finding(Verdict::Unknown, Some(Cause::NoAnswer { region })) };
    let key = keys.get(reply.key_index as usize).map(|key| key.name.clone()).unwrap_or_default();
    let cause = match (reply.result(), reply.renewal()) {
        (ReplayResult::Served, ReplayResult::UnknownCaller) if needs_renewal => Cause::NoRenewal { region },
        (ReplayResult::Served, ReplayResult::MissingFact) if needs_renewal => Cause::MissingFact(format!(
            "how it renews its session, because {region} denies an AssumeRole that is signed for it"
        )),
        (ReplayResult::Served, _) => return finding(Verdict::Continues, None),
        (ReplayResult::MissingFact, _) => Cause::MissingFact(reply.detail.clone()),
        (ReplayResult::CallerGone | ReplayResult::UnknownCaller, _) => Cause::UnknownCaller { region },
        (ReplayResult::NoKey, _) => Cause::NotInRegion { key, region },
        (ReplayResult::OtherAlias, _) => Cause::AliasDiffers { alias: key, home, region },
        (ReplayResult::KeyState, _) => Cause::KeyState { region, state: reply.detail.clone() },
        (ReplayResult::NoMaterial, _) => Cause::NoMaterial { region },
        (ReplayResult::NoGrant, _) => Cause::NoGrant { key, home, region },
        (ReplayResult::KeyPolicy, _) => Cause::KeyPolicy { key, home, region },
        (ReplayResult::RegionInPolicy, _) => Cause::RegionInPolicy { home, region },
        (ReplayResult::TagsOrAliases, _) => Cause::TagsOrAliases { key, home, region },
        (ReplayResult::Denied, _) => Cause::Refused { region, code: "AccessDeniedException".to_owned() },
    };
    finding(verdict_of(&cause), Some(cause))
}

const fn verdict_of(cause: &Cause) -> Verdict {
    if matches!(cause, Cause::MissingFact(_) | Cause::FilesMayDiffer { .. }) {
        Verdict::Unknown
    } else {
        Verdict::Stops
    }
}

impl Finding {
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

    /// Returns the finding that decides about a call: the best one, and among those the one that is nearest to a repair.
    pub(super) fn best(findings: &[Self]) -> Self {
        let distance = |finding: &Self| match finding.cause {
            Some(Cause::NotInRegion { .. }) => 2,
            Some(Cause::KeyState { .. }) => 1,
            _ => 0,
        };
        let Some(mut best) = findings.iter().min_by_key(|finding| (finding.verdict, distance(finding))).cloned() else {
            return Self { region: String::new(), verdict: Verdict::Stops, cause: Some(Cause::NoOtherRegion) };
        };

        let lacks_grant =
            |finding: &Self| matches!(finding.cause, Some(Cause::NoGrant { .. } | Cause::NotInRegion { .. }));
        if let Some(Cause::NoGrant { key, home, .. }) = best.cause.clone()
            && findings.len() > 1
            && findings.iter().all(lacks_grant)
        {
            best.cause = Some(Cause::GrantAtHome { key, home });
        }
        best
    }

    pub(super) fn repair(&self) -> Option<String> {
        Some(match self.cause.as_ref()? {
            Cause::NoReplica { key, is_multi_region: true, .. } => {
                Cause::NotInRegion { key: key.clone(), region: self.region.clone() }.repair()
            }
            cause => cause.repair(),
        })
    }
}
