//! Asks Regions for their status, and so finds those that answer.

use super::{NOTICE_AFTER, version};
use crate::status::{RegionStatus, StatusAnswer, answered, any_answered, most_telling};
use crate::{Client, ClientError, Event, Result, Role};
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use kms_proto::cluster::v1::StatusRequest;
use kms_proto::cluster::v1::cluster_client::ClusterClient;
use kms_types::RegionName;
use std::cmp::Reverse;
use std::time::Duration;
use tokio::time::Instant;
use tonic::Status;

/// Longest wait for a Region to start when nothing listens at any address of the cluster.
const START_TIMEOUT: Duration = Duration::from_secs(5);
/// A silent Region is given up after this time, or after a multiple of what the slowest answer took, if that is longer.
const SILENT_TIMEOUT: Duration = Duration::from_secs(3);
const SILENT_MULTIPLE: u32 = 4;
/// Pause before a Region is asked again that could not be reached.
const RETRY_PAUSE: Duration = Duration::from_millis(200);

impl Client {
    /// Asks one Region for its status, once.
    ///
    /// # Errors
    /// Fails when the Region does not answer, or its version is too old.
    pub async fn status_of(&self, region: &RegionName) -> Result<RegionStatus> {
        version::checked(region, self.ask(region, self.operator(region)?.status(StatusRequest {})).await?)
    }

    /// Asks every Region at once for its status. Regions that take much longer than the others are given up. The
    /// answers are in the cluster's order.
    ///
    /// # Errors
    /// Fails for an address that cannot be dialled.
    pub async fn statuses(&self) -> Result<Vec<StatusAnswer>> {
        self.statuses_until(&[]).await
    }

    /// Returns the Region `preferred` if it answers, or another one that does. A witness is the last choice, because it
    /// knows no keys. The Region may be cut off, so a shared change needs a [`crate::Majority`] instead.
    ///
    /// # Errors
    /// Fails when no Region answers within the time that an election may take.
    pub async fn living(&self, preferred: &RegionName) -> Result<RegionName> {
        let mut answers = self.statuses_once_started(std::slice::from_ref(preferred)).await?;
        if answered(&answers).any(|(region, status)| region == preferred && status.role == Role::Witness) {
            answers = self.statuses().await?;
        }
        let best =
            answered(&answers).min_by_key(|(region, status)| (status.role == Role::Witness, *region != preferred));
        Ok(best.map_or(preferred, |(region, _)| region).clone())
    }

    /// Returns the Region that knows the newest shared state, for a question that needs no majority. A witness is the
    /// last choice.
    ///
    /// # Errors
    /// Fails when no Region answers.
    pub async fn newest(&self) -> Result<RegionName> {
        self.newest_among(&self.regions_except(None)).await
    }

    /// Returns [`Self::newest`] of some Regions. Of equal ones it takes the first that reaches the most peers.
    pub(crate) async fn newest_among(&self, candidates: &[RegionName]) -> Result<RegionName> {
        let mut answers = self.statuses_once_started(&[]).await?;
        answers.retain(|(region, _)| candidates.contains(region));

        let newest = answered(&answers).min_by_key(|(_, status)| {
            let reached = status.peers.iter().filter(|peer| peer.reachable).count();
            (status.role == Role::Witness, Reverse((status.group_epoch, status.applied_index, reached)))
        });
        match newest.map(|(region, _)| region.clone()) {
            Some(region) => Ok(region),
            None => {
                Err(most_telling(answers).unwrap_or_else(|| ClientError::failed("the cluster has no other Region")))
            }
        }
    }

    /// Returns [`Self::statuses_until`] as soon as at least one Region answers. Fails if none does within the time that
    /// a start may take.
    pub(crate) async fn statuses_once_started(&self, enough: &[RegionName]) -> Result<Vec<StatusAnswer>> {
        let began = Instant::now();
        let (timeout, start) = (self.change_timeout(), self.remaining().unwrap_or(START_TIMEOUT));
        loop {
            let reason = match any_answered(self.statuses_until(enough).await?) {
                Err(reason) if reason.is_unavailable() => reason,
                settled => return settled,
            };
            if began.elapsed() >= timeout.min(start) {
                return Err(reason.after("no Region of the cluster answers"));
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }

    /// Returns [`Self::statuses`], but waits no longer once one of the Regions in `enough` has answered.
    pub(crate) async fn statuses_until(&self, enough: &[RegionName]) -> Result<Vec<StatusAnswer>> {
        let began = Instant::now();
        let timeout = self.change_timeout();
        let mut asking = FuturesUnordered::new();
        for region in self.regions() {
            asking.push(ask_status(region.clone(), self.operator(region)?));
        }
        let (mut answers, mut give_up, mut notice) = (Vec::new(), began + timeout, Some(began + NOTICE_AFTER));
        loop {
            let wake = notice.map_or(give_up, |notice| notice.min(give_up));
            match tokio::time::timeout_at(wake, asking.next()).await {
                Ok(Some((region, answer))) => {
                    let (is_ok, is_enough) = (answer.is_ok(), answer.is_ok() && enough.contains(&region));
                    answers.push((region, answer));
                    if is_enough {
                        break;
                    }
                    if is_ok {
                        give_up = began + wait_for_silent(began.elapsed(), timeout);
                    }
                }
                Ok(None) => break,
                Err(_elapsed) if Instant::now() >= give_up => break,
                Err(_elapsed) => {
                    notice = None;
                    let silent = self.regions().filter(|region| !answers.iter().any(|(known, _)| known == *region));
                    self.report(Event::Waiting(silent.cloned().collect()));
                }
            }
        }
        Ok(self.in_order(answers))
    }

    /// Returns an answer for each Region of the cluster, in its order.
    fn in_order(&self, mut answers: Vec<StatusAnswer>) -> Vec<StatusAnswer> {
        let one = |region: &RegionName| match answers.iter().position(|(known, _)| known == region) {
            Some(index) => answers.swap_remove(index),
            None => (region.clone(), Err(ClientError::silence(region))),
        };
        self.regions().map(one).collect()
    }
}

/// Returns how long silent Regions are waited for, if the slowest answer took `answered`. A short `timeout` keeps a
/// quarter for the calls that follow, whose failure would blame a Region that answers.
pub(crate) fn wait_for_silent(answered: Duration, timeout: Duration) -> Duration {
    (answered * SILENT_MULTIPLE).max(SILENT_TIMEOUT.min(timeout * 3 / 4)).min(timeout)
}

/// Asks a Region for its status again and again while it is too busy to take the connection.
async fn ask_status(region: RegionName, mut operator: ClusterClient) -> StatusAnswer {
    let answer = loop {
        match operator.status(StatusRequest {}).await {
            Ok(response) => break version::checked(&region, response.into_inner()),
            Err(status) if is_passing(&status) => tokio::time::sleep(RETRY_PAUSE).await,
            Err(status) => break Err(ClientError::from_status(&region, &status)),
        }
    };
    (region, answer)
}

/// Returns whether a call failed because a connection took too long or broke, as opposed to a refusal by the Region or
/// its machine.
fn is_passing(status: &Status) -> bool {
    let mut cause = std::error::Error::source(status);
    while let Some(error) = cause {
        if let Some(error) = error.downcast_ref::<std::io::Error>() {
            use std::io::ErrorKind::{BrokenPipe, ConnectionAborted, ConnectionReset, TimedOut, UnexpectedEof};
            return matches!(error.kind(), BrokenPipe | ConnectionAborted | ConnectionReset | TimedOut | UnexpectedEof);
        }
        cause = error.source();
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_silent_region_does_not_use_up_a_short_timeout() {
        let wait = |answered, timeout| {
            wait_for_silent(Duration::from_millis(answered), Duration::from_millis(timeout)).as_millis()
        };
        assert_eq!([wait(10, 30_000), wait(2_000, 30_000)], [3_000, 8_000]);
        assert_eq!([wait(10, 2_000), wait(900, 2_000)], [1_500, 2_000]);
    }
}
