//! Finds a Region that reaches a majority, and makes shared changes through it.
//!
//! A Region that is cut off still answers operators. A change that it gets has an unknown outcome, because the Region may
//! have sent it to a peer. So a change goes only to a Region that a majority has just confirmed.

use crate::client::version;
use crate::client::wait_for_silent;
use crate::{Answer, Client, ClientError, Event, Result, Role};
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use kms_proto::cluster::v1::{StatusRequest, SyncRequest};
use kms_types::RegionName;
use parking_lot::Mutex;
use std::time::Duration;
use tokio::time::{Instant, timeout, timeout_at};

/// Time for which only the first Region is asked, so that a healthy cluster records all changes in one audit log.
const HEAD_START: Duration = Duration::from_secs(1);
/// Longest time that a Region gets to reach a majority. It includes an election.
const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(10);

/// The Region through which a command makes its shared changes, and those that can take its place.
#[derive(Debug)]
pub struct Majority {
    client: Client,
    candidates: Vec<RegionName>,
    region: Mutex<RegionName>,
}

impl Majority {
    /// Finds a Region that reaches a majority. It has applied every change that was committed before this call.
    ///
    /// # Errors
    /// Fails with the cause for each Region when none does.
    pub async fn find(client: &Client) -> Result<Self> {
        Self::find_among(client, client.regions_except(None)).await
    }

    /// Finds such a Region among `candidates`, preferably the first.
    pub(crate) async fn find_among(client: &Client, candidates: Vec<RegionName>) -> Result<Self> {
        client.statuses_once_started(&candidates).await?;
        let region = search(client, &candidates).await?;
        Ok(Self::starting_at(client, region, candidates))
    }

    /// Begins with a Region without asking it, such as the one that has made a plan.
    pub(crate) fn starting_at(client: &Client, region: RegionName, candidates: Vec<RegionName>) -> Self {
        Self { client: client.clone(), candidates, region: Mutex::new(region) }
    }

    /// Uses this Region and no other, whether or not it reaches a majority.
    pub fn only_through(client: &Client, region: RegionName) -> Self {
        Self::starting_at(client, region, Vec::new())
    }

    /// Returns the Region that is asked. It has applied the changes that have succeeded.
    pub fn region(&self) -> RegionName {
        self.region.lock().clone()
    }

    /// Makes a change with `call`. If the Region fails meanwhile, repeats it through another one that reaches a majority.
    /// The first call can still arrive after that, and after later changes. It must then be refused, or give no access.
    ///
    /// # Errors
    /// Returns the Region's refusal. The error is `Unavailable` whenever the change may have taken effect.
    pub async fn change<T, F>(&self, call: impl Fn(RegionName) -> F) -> Result<T>
    where
        F: Future<Output = Result<T>>,
    {
        let first = self.region();
        match self.ask(call).await {
            // The first call may be the reason, as when a user exists already.
            Err(refusal) if self.region() != first && !refusal.has_unknown_outcome() => Err(ClientError::unavailable(
                format!("the attempt through {first} may have taken effect, and its repetition was refused: {refusal}"),
            )),
            outcome => outcome,
        }
    }

    /// Makes a call that needs a majority. If the Region gives no answer, repeats it in another one that reaches a majority.
    pub(crate) async fn ask<T, F>(&self, call: impl Fn(RegionName) -> F) -> Result<T>
    where
        F: Future<Output = Result<T>>,
    {
        let mut untried = self.candidates.clone();
        loop {
            let region = self.region();
            untried.retain(|other| *other != region);
            let failure = match call(region).await {
                Err(error) if error.has_unknown_outcome() => error,
                outcome => return outcome,
            };

            let Ok(next) = search(&self.client, &untried).await else { return Err(failure) };
            self.client.report(Event::Setback(failure));
            *self.region.lock() = next;
        }
    }

    /// Makes a change that must not take effect twice, such as a new access key or a policy.
    ///
    /// # Errors
    /// Returns the Region's refusal, or an error that says that the change may have taken effect.
    pub async fn change_once<T, F>(&self, call: impl FnOnce(RegionName) -> F) -> Result<T>
    where
        F: Future<Output = Result<T>>,
    {
        match call(self.region()).await {
            Err(error) if error.has_unknown_outcome() => Err(ClientError::unavailable(format!(
                "{error}. The change can still take effect when that Region reaches a majority again. Check it then, even if you repeat or undo it now"
            ))),
            outcome => outcome,
        }
    }
}

/// Returns for each Region, in their order, whether it reaches a majority. Once one does, much slower ones are given up.
pub(crate) async fn confirm_each(client: &Client, regions: &[RegionName]) -> Vec<Answer<()>> {
    let began = Instant::now();
    let longest = client.change_timeout();
    let mut give_up = began + longest;
    let mut answers: Vec<Answer<()>> =
        regions.iter().map(|region| (region.clone(), Err(unconfirmed(region)))).collect();

    let mut asked: FuturesUnordered<_> = regions.iter().map(|region| confirm(client, region)).collect();
    while let Ok(Some((region, role))) = timeout_at(give_up, asked.next()).await {
        if role.is_ok() {
            give_up = began + wait_for_silent(began.elapsed(), longest);
        }
        if let Some((_, answer)) = answers.iter_mut().find(|(known, _)| *known == region) {
            *answer = role.map(drop);
        }
    }
    answers
}

/// Returns the first Region that a majority confirms. A witness is the last choice, because the control log refuses most
/// changes from it.
async fn search(client: &Client, candidates: &[RegionName]) -> Result<RegionName> {
    let Some((first, mut not_asked)) = candidates.split_first() else {
        return Err(ClientError::failed("the cluster has no other Region"));
    };
    let head_start = HEAD_START.min(client.answer_timeout() / 4);
    let mut asked = FuturesUnordered::new();
    asked.push(confirm(client, first));

    let mut witness = None;
    let mut errors = Vec::new();
    while !asked.is_empty() {
        let answer = if not_asked.is_empty() {
            asked.next().await
        } else {
            timeout(head_start, asked.next()).await.unwrap_or_default()
        };
        match answer {
            Some((region, Ok(Role::Witness))) => witness = Some(region),
            Some((region, Ok(_))) => return Ok(region),
            Some((_, Err(error))) => errors.push(error),
            None => {}
        }
        for region in std::mem::take(&mut not_asked) {
            asked.push(confirm(client, region));
        }
    }
    witness.ok_or_else(|| none_confirmed(&errors))
}

/// Waits until a Region has caught up with a majority, and returns its role.
async fn confirm(client: &Client, region: &RegionName) -> Answer<Role> {
    let mut for_sync = match client.operator(region) {
        Ok(service) => service,
        Err(error) => return (region.clone(), Err(error)),
    };
    let mut for_status = for_sync.clone();

    // The Region's own deadline comes first, so that it can report that it has no majority. Zero would mean its default.
    let longest = client.change_timeout().min(CONFIRMATION_TIMEOUT * 5 / 4);
    let timeout_ms = u32::try_from(longest.as_millis() * 4 / 5).unwrap_or(u32::MAX).max(1);
    let calls = async {
        let synced = for_sync.sync(SyncRequest { timeout_ms });
        let (_, status) = futures::future::try_join(synced, for_status.status(StatusRequest {})).await?;
        Ok(status)
    };
    let status = client.within(region, longest, calls).await.and_then(|status| version::checked(region, status));
    (region.clone(), status.map(|status| status.role))
}

fn unconfirmed(region: &RegionName) -> ClientError {
    ClientError::unavailable(format!("Region {region} did not reach a majority in time"))
}

fn none_confirmed(errors: &[ClientError]) -> ClientError {
    let causes: Vec<String> = errors.iter().map(ToString::to_string).collect();
    let causes = causes.join("\n  ");
    if errors.iter().all(ClientError::is_unavailable) {
        ClientError::unavailable(format!("nothing was changed, because no Region reaches a majority:\n  {causes}"))
    } else {
        ClientError::failed(format!("nothing was changed:\n  {causes}"))
    }
}
