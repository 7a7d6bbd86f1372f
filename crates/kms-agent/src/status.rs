//! Whether each use could fail over now, as `meridian agent status` shows it. No I/O and no clock.

use crate::key_uses::Finding;
use kms_failover::Cause;
use serde::{Deserialize, Serialize};

/// The path at which the agent checks all uses again, and answers with a [`Status`] in JSON.
pub const STATUS_PATH: &str = "/status";

/// The uses that an agent has seen.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct Status {
    /// Those that cannot fail over come first.
    pub uses: Vec<KeyUseStatus>,
    /// Whether the program has further uses, for which the agent had no room.
    pub is_truncated: bool,
}

/// One use, and where it would go.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct KeyUseStatus {
    /// The user or role, or else the profile or the access key ID.
    pub caller: String,
    /// The key as the program names it, or the role that it assumes.
    pub key: String,
    /// The name of the operation.
    pub operation: String,
    /// The Region that the program signs for.
    #[serde(rename = "home")]
    pub local: String,
    /// Its calls since the agent started.
    pub calls: u64,
    /// Whether only some of its encryption contexts or sessions are checked.
    pub is_sampled: bool,
    /// The other Regions that would serve it. Empty unless it can fail over.
    pub regions: Vec<String>,
    /// Why it cannot fail over. Also absent before its first check.
    pub cause: Option<String>,
    /// What removes the cause.
    pub repair: Option<String>,
}

impl Status {
    /// Counts the uses that are known not to fail over. Those without room count as one.
    #[must_use]
    pub fn without_failover(&self) -> usize {
        self.uses.iter().filter(|usage| usage.cause.is_some()).count() + usize::from(self.is_truncated)
    }
}

/// What the loss of the local Region would mean for a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Prospect {
    /// These Regions would serve it.
    FailsOver(Vec<usize>),
    Stops(Cause),
    /// Its checks have begun, and not ended.
    Unchecked,
    /// It waits for its first round.
    Queued,
}

impl Prospect {
    /// Follows the other Regions in the order in which a call asks them.
    pub(crate) fn of(findings: impl Iterator<Item = (usize, Option<Finding>)>) -> Self {
        let mut serving = Vec::new();
        let mut otherwise = None;
        for (region, finding) in findings {
            match finding {
                Some(Finding::Serves) => serving.push(region),
                Some(Finding::Passes(cause)) => otherwise = otherwise.or(Some(Self::Stops(cause))),
                Some(Finding::Refuses(cause)) => {
                    otherwise = Some(Self::Stops(cause));
                    break;
                }
                None => {
                    otherwise = Some(Self::Unchecked);
                    break;
                }
            }
        }
        if serving.is_empty() {
            otherwise.unwrap_or(Self::Stops(Cause::NoOtherRegion))
        } else {
            Self::FailsOver(serving)
        }
    }

    pub(crate) const fn is_refused_locally(&self) -> bool {
        matches!(self, Self::Stops(Cause::RefusedLocally { .. }))
    }

    /// Combines two requests of one use. One that the local Region refuses does not count beside one that the local
    /// Region allows.
    pub(crate) fn and(self, other: Self) -> Self {
        match (self, other) {
            (refused, allowed) | (allowed, refused) if refused.is_refused_locally() => allowed,
            (Self::Queued, other) | (other, Self::Queued) => other,
            (Self::Stops(cause), _) | (_, Self::Stops(cause)) => Self::Stops(cause),
            (Self::Unchecked, _) | (_, Self::Unchecked) => Self::Unchecked,
            (Self::FailsOver(one), Self::FailsOver(other)) => {
                Self::FailsOver(if other.len() < one.len() { other } else { one })
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refusal() -> Cause {
        Cause::Refused { region: "eu-west-1".to_owned(), code: "DisabledException".to_owned() }
    }

    #[test]
    fn a_region_behind_one_that_refuses_would_not_be_asked() {
        let of = |findings: [Option<Finding>; 2]| Prospect::of((1..).zip(findings));
        assert_eq!(of([Some(Finding::Refuses(refusal())), Some(Finding::Serves)]), Prospect::Stops(refusal()));
        assert_eq!(of([Some(Finding::Serves), Some(Finding::Refuses(refusal()))]), Prospect::FailsOver(vec![1]));
        assert_eq!(of([Some(Finding::Passes(refusal())), Some(Finding::Serves)]), Prospect::FailsOver(vec![2]));
        assert_eq!(of([None, Some(Finding::Serves)]), Prospect::Unchecked);
        assert_eq!(Prospect::of(std::iter::empty()), Prospect::Stops(Cause::NoOtherRegion));
    }

    #[test]
    fn a_use_stops_if_one_request_does_that_the_local_region_allows() {
        let fine = || Prospect::FailsOver(vec![1]);
        let local_answer = || Prospect::Stops(Cause::RefusedLocally { local: String::new(), code: String::new() });
        assert_eq!(fine().and(Prospect::Stops(refusal())), Prospect::Stops(refusal()));
        assert_eq!([fine().and(Prospect::Queued), local_answer().and(Prospect::Queued)], [fine(), Prospect::Queued]);
        assert_eq!([fine().and(local_answer()), local_answer().and(fine())], [fine(), fine()]);
    }
}
