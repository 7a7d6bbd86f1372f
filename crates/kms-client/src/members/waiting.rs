//! Waiting for the leader of the control log, which carries out changes of the members.

use super::{Member, Reader};
use crate::{Client, ClientError, Event, Result, Standing};
use kms_types::RegionName;
use std::time::Duration;
use tokio::time::Instant;

/// Pause between two polls.
const PAUSE: Duration = Duration::from_millis(200);
/// Shortest time between two reports of progress.
const LINE_INTERVAL: Duration = Duration::from_secs(2);
/// Longest wait for a node's report about a snapshot.
const REPORT_TIMEOUT: Duration = Duration::from_secs(1);

/// Who starts and ends the nodes of a cluster. That decides how long a change of the members may stand still.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Supervision {
    /// A program does, as in a development cluster. A change may stand still for a minute.
    Automatic,
    /// Operators do, and copy files meanwhile. A change may stand still for an hour.
    Manual,
}

/// Reports what a procedure waits for, and gives up when nothing changes any more.
#[derive(Debug)]
pub(crate) struct Progress {
    /// Longest time without a change.
    timeout: Duration,
    text: String,
    changed_at: Instant,
    reported_at: Option<Instant>,
}

impl Progress {
    pub(crate) fn new(supervision: Supervision) -> Self {
        let timeout = match supervision {
            Supervision::Automatic => Duration::from_secs(60),
            Supervision::Manual => Duration::from_secs(60 * 60),
        };
        Self { timeout, text: String::new(), changed_at: Instant::now(), reported_at: None }
    }

    /// Reports `text` if it is new, and pauses until the next poll.
    ///
    /// # Errors
    /// Fails when the text has not changed for too long, or when the client's deadline has passed.
    pub(crate) async fn wait(&mut self, client: &Client, text: String) -> Result<()> {
        let is_due = self.reported_at.is_none_or(|at| at.elapsed() >= LINE_INTERVAL);
        if text != self.text {
            self.changed_at = Instant::now();
            if is_due {
                client.report(Event::Step(text.clone()));
                self.reported_at = Some(Instant::now());
            }
            self.text = text;
        }
        if client.is_out_of_time() || self.changed_at.elapsed() > self.timeout {
            let text = format!("still not done: {}. Repeat the command to continue", self.text);
            return Err(ClientError::unavailable(text));
        }
        tokio::time::sleep(PAUSE).await;
        Ok(())
    }
}

/// Waits until a node votes and its Region can get keys.
///
/// # Errors
/// Fails when the node is removed meanwhile, or when there is no progress.
pub(crate) async fn until_voter(
    client: &Client,
    region: &RegionName,
    node_id: u64,
    supervision: Supervision,
) -> Result<Member> {
    let (mut members, mut progress) = (Reader::new(client, Some(region)), Progress::new(supervision));
    loop {
        let text = match members.poll().await {
            Ok(answer) => {
                let Some(member) = answer.node(node_id) else {
                    // This Region may be cut off, so the next poll chooses again.
                    members = Reader::new(client, Some(region));
                    progress.wait(client, format!("node {node_id} is not known in every Region yet")).await?;
                    continue;
                };
                if member.standing == Standing::Removed {
                    return Err(ClientError::failed(format!("node {node_id} of {region} is no longer a member")));
                }
                let receiving = if member.voter { None } else { snapshot(client, region).await };
                match missing(member, answer.last_log_index, receiving) {
                    None => return Ok(member.clone()),
                    Some(text) => text,
                }
            }
            Err(error) => error.to_string(),
        };
        progress.wait(client, text).await?;
    }
}

/// Returns what a member still lacks to be complete.
fn missing(member: &Member, last_index: u64, receiving: Option<(u64, u64)>) -> Option<String> {
    const KIB: u64 = 1024;
    let Member { region, applied_index, .. } = member;
    match (member.voter, member.reachable, receiving) {
        (true, true, _) if member.joining => {
            Some(format!("{region} answers, and waits until a leader has brought it up to date"))
        }
        (true, true, _) if member.registered => None,
        (true, true, _) => Some(format!("{region} votes, and enters the list of Regions")),
        (_, false, _) => Some(format!("{region} does not answer yet; its node must run and be reachable")),
        (false, true, Some((received, total))) => Some(format!(
            "{region} is catching up: it has received {} of {} KiB of the shared state",
            received / KIB,
            total.div_ceil(KIB)
        )),
        (false, true, None) => {
            Some(format!("{region} is catching up: it has applied {applied_index} of {last_index} entries"))
        }
    }
}

/// Returns received and total bytes of the snapshot that a node receives, if it does and answers.
async fn snapshot(client: &Client, region: &RegionName) -> Option<(u64, u64)> {
    let status = client.with_timeout(REPORT_TIMEOUT).status_of(region).await.ok()?;
    status.snapshot_received_bytes.zip(status.snapshot_total_bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_is_complete_when_it_votes_and_can_get_keys() {
        let member = |reachable, voter, registered| Member {
            region: "eu-west-1".to_owned(),
            applied_index: 5,
            reachable,
            voter,
            registered,
            ..Member::default()
        };
        let text = |member, receiving| missing(&member, 9, receiving).unwrap_or_default();
        assert!(text(member(false, false, false), None).contains("does not answer yet"));
        assert!(text(member(true, false, false), None).contains("applied 5 of 9 entries"));
        assert!(text(member(true, false, false), Some((2048, 4000))).contains("received 2 of 4 KiB"));
        assert!(text(member(true, true, false), None).contains("enters the list"));
        assert!(text(member(false, true, true), None).contains("does not answer yet"));
        assert_eq!(missing(&member(true, true, true), 9, None), None);
    }
}
