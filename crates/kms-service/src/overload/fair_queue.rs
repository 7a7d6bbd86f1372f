//! A semaphore with fair queuing: the accounts in rotation, and within an account its principals.
//!
//! While a shared slot is free and no request waits, taking and returning it needs only atomics.

use super::CallerName;
use futures::channel::oneshot;
use kms_types::AccountId;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// An account can hold one in so many reserved slots.
const ACCOUNT_SHARE: usize = 4;
/// A principal can hold one in so many reserved slots.
const PRINCIPAL_SHARE: usize = 16;

/// The size of a [`FairQueue`].
#[derive(Clone, Copy, Debug)]
pub struct QueueLimits {
    /// Slots that any caller can take.
    pub shared: usize,
    /// Further slots, of which each caller can hold only a few. A quiet caller gets one at once, however long a busy one
    /// keeps the shared slots.
    pub reserved: usize,
    /// Most requests that wait. Beyond that, the caller with the most waiting requests loses its newest one.
    pub waiting: usize,
}

/// Hands out a limited number of slots.
#[derive(Debug)]
pub struct FairQueue {
    limits: QueueLimits,
    /// Shared slots that no request holds.
    free: AtomicUsize,
    /// Requests in `state`. A request raises this and then reads `free`, and a returned slot does the reverse. With
    /// `SeqCst` one of the two sees the other, so no request waits beside a free slot.
    waiting: AtomicUsize,
    state: Mutex<State>,
}

/// The permission to work. Dropping it passes it on.
#[derive(Debug)]
pub struct Slot {
    queue: Arc<FairQueue>,
    /// The holder of a reserved slot; `None` for a shared one.
    reserved_by: Option<CallerName>,
}

#[derive(Debug, Default)]
struct State {
    accounts: Rotation<AccountId, AccountLine>,
    next_ticket: u64,
    reserved: Reserved,
}

/// The waiting requests of one account.
#[derive(Debug, Default)]
struct AccountLine {
    /// Each principal's requests, by their tickets.
    principals: Rotation<Arc<str>, BTreeMap<u64, oneshot::Sender<Slot>>>,
    length: usize,
}

/// Lines that are served one after another. None of them is empty.
#[derive(Debug)]
struct Rotation<K, V> {
    lines: BTreeMap<K, V>,
    served_last: Option<K>,
}

/// The holders of reserved slots.
#[derive(Debug, Default)]
struct Reserved {
    total: usize,
    by_account: BTreeMap<AccountId, usize>,
    by_principal: BTreeMap<CallerName, usize>,
}

/// A request's place in the queue. Dropping it leaves the queue.
struct Place<'a> {
    queue: &'a FairQueue,
    caller: CallerName,
    ticket: u64,
    slot: oneshot::Receiver<Slot>,
}

impl FairQueue {
    /// Creates a queue whose slots are all free.
    #[must_use]
    pub fn new(limits: QueueLimits) -> Arc<Self> {
        let free = AtomicUsize::new(limits.shared);
        Arc::new(Self { limits, free, waiting: AtomicUsize::new(0), state: Mutex::default() })
    }

    /// Takes a shared slot if one is free and no request waits.
    pub(super) fn free_slot(self: &Arc<Self>) -> Option<Slot> {
        if self.waiting.load(Ordering::SeqCst) > 0 || !self.take_shared() {
            return None;
        }
        Some(Slot { queue: Arc::clone(self), reserved_by: None })
    }

    /// Waits for a slot. Returns `None` if the request loses its place. The wait has no deadline of its own.
    pub async fn slot(self: &Arc<Self>, caller: CallerName) -> Option<Slot> {
        if let Some(slot) = self.free_slot() {
            return Some(slot);
        }

        let (sender, slot) = oneshot::channel();
        let ticket = {
            let mut state = self.state.lock();
            if state.reserved.take(&caller, self.limits.reserved) {
                return Some(Slot { queue: Arc::clone(self), reserved_by: Some(caller) });
            }
            let ticket = state.push(&caller, sender);
            if self.waiting.load(Ordering::SeqCst) < self.limits.waiting {
                self.waiting.fetch_add(1, Ordering::SeqCst);
            } else {
                state.drop_newest_of_busiest(caller.account);
            }
            ticket
        };

        let mut place = Place { queue: self, caller, ticket, slot };
        self.hand_out_shared();
        (&mut place.slot).await.ok()
    }

    fn take_shared(&self) -> bool {
        self.free.try_update(Ordering::SeqCst, Ordering::SeqCst, |free| free.checked_sub(1)).is_ok()
    }

    /// Gives the free shared slots to the requests that are next.
    fn hand_out_shared(self: &Arc<Self>) {
        while self.waiting.load(Ordering::SeqCst) > 0 && self.free.load(Ordering::SeqCst) > 0 {
            let mut state = self.state.lock();
            if state.accounts.lines.is_empty() || !self.take_shared() {
                return;
            }
            let next = state.next_caller().and_then(|caller| self.pop_oldest(&mut state, &caller));
            drop(state);
            self.hand_over(next, None);
        }
    }

    /// Gives a reserved slot to the next request of its holder, or frees it.
    fn return_reserved(self: &Arc<Self>, holder: CallerName) {
        let mut state = self.state.lock();
        let Some(next) = self.pop_oldest(&mut state, &holder) else {
            return state.reserved.give_back(&holder);
        };
        drop(state);
        self.hand_over(Some(next), Some(holder));
    }

    fn pop_oldest(&self, state: &mut State, caller: &CallerName) -> Option<oneshot::Sender<Slot>> {
        let requests = state.accounts.lines.get(&caller.account)?.principals.lines.get(&caller.principal)?;
        let ticket = *requests.keys().next()?;
        self.waiting.fetch_sub(1, Ordering::SeqCst);
        state.remove(caller, ticket)
    }

    /// Sends a slot. The lock must not be held, because a slot that is not received is dropped and passed on.
    fn hand_over(self: &Arc<Self>, request: Option<oneshot::Sender<Slot>>, reserved_by: Option<CallerName>) {
        let slot = Slot { queue: Arc::clone(self), reserved_by };
        if let Some(request) = request {
            drop(request.send(slot));
        }
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        if let Some(holder) = self.reserved_by.take() {
            return self.queue.return_reserved(holder);
        }
        self.queue.free.fetch_add(1, Ordering::SeqCst);
        self.queue.hand_out_shared();
    }
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        let mut state = self.queue.state.lock();
        if state.remove(&self.caller, self.ticket).is_some() {
            self.queue.waiting.fetch_sub(1, Ordering::SeqCst);
        }
    }
}

impl State {
    /// Adds a request to its caller's line, and returns its ticket.
    fn push(&mut self, caller: &CallerName, request: oneshot::Sender<Slot>) -> u64 {
        self.next_ticket += 1;
        let account = self.accounts.lines.entry(caller.account).or_default();
        account.length += 1;
        account.principals.lines.entry(Arc::clone(&caller.principal)).or_default().insert(self.next_ticket, request);
        self.next_ticket
    }

    fn remove(&mut self, caller: &CallerName, ticket: u64) -> Option<oneshot::Sender<Slot>> {
        let account = self.accounts.lines.get_mut(&caller.account)?;
        let requests = account.principals.lines.get_mut(&caller.principal)?;
        let request = requests.remove(&ticket)?;

        if requests.is_empty() {
            account.principals.lines.remove(&caller.principal);
        }
        account.length -= 1;
        if account.length == 0 {
            self.accounts.lines.remove(&caller.account);
        }
        Some(request)
    }

    /// Advances both rotations, and returns the caller who is next.
    fn next_caller(&mut self) -> Option<CallerName> {
        let account = self.accounts.advance()?;
        let principal = self.accounts.lines.get_mut(&account)?.principals.advance()?;
        Some(CallerName { account, principal })
    }

    /// Refuses the newest request of the busiest principal of the busiest account. Among equals, the request that has just
    /// arrived from the account `arrived` is refused.
    fn drop_newest_of_busiest(&mut self, arrived: AccountId) {
        let accounts = self.accounts.lines.iter();
        let Some((account, line)) = accounts.max_by_key(|(account, line)| (line.length, **account == arrived)) else {
            return;
        };

        let principals = line.principals.lines.iter();
        let newest =
            principals.filter_map(|(name, requests)| Some((requests.len(), *requests.keys().next_back()?, name)));
        let Some((_, ticket, principal)) = newest.max() else { return };

        let caller = CallerName { account: *account, principal: Arc::clone(principal) };
        drop(self.remove(&caller, ticket));
    }
}

impl<K, V> Default for Rotation<K, V> {
    fn default() -> Self {
        Self { lines: BTreeMap::new(), served_last: None }
    }
}

impl<K: Clone + Ord, V> Rotation<K, V> {
    /// Returns the key that follows the one served last; after the last key, the first.
    fn advance(&mut self) -> Option<K> {
        let after = self.served_last.as_ref().map_or(Bound::Unbounded, Bound::Excluded);
        let following = self.lines.range::<K, _>((after, Bound::Unbounded));
        let (next, _) = following.chain(&self.lines).next()?;
        self.served_last = Some(next.clone());
        self.served_last.clone()
    }
}

impl Reserved {
    /// Takes one of `limit` slots, unless the caller or its account holds its share already.
    fn take(&mut self, caller: &CallerName, limit: usize) -> bool {
        let of_account = self.by_account.get(&caller.account).copied().unwrap_or_default();
        let of_principal = self.by_principal.get(caller).copied().unwrap_or_default();
        if self.total >= limit
            || of_account >= limit.div_ceil(ACCOUNT_SHARE)
            || of_principal >= limit.div_ceil(PRINCIPAL_SHARE)
        {
            return false;
        }

        self.total += 1;
        self.by_account.insert(caller.account, of_account + 1);
        self.by_principal.insert(caller.clone(), of_principal + 1);
        true
    }

    fn give_back(&mut self, caller: &CallerName) {
        self.total -= 1;
        count_down(&mut self.by_account, &caller.account);
        count_down(&mut self.by_principal, caller);
    }
}

fn count_down<K: Ord>(counts: &mut BTreeMap<K, usize>, key: &K) {
    match counts.get_mut(key) {
        Some(count) if *count > 1 => *count -= 1,
        Some(_) | None => drop(counts.remove(key)),
    }
}

#[cfg(test)]
mod tests {
    use super::super::test_caller;
    use super::*;
    use futures::FutureExt as _;
    use futures::future::BoxFuture;

    type Request = BoxFuture<'static, Option<Slot>>;

    fn request(queue: &Arc<FairQueue>, account: u64, user: &str) -> Request {
        let queue = Arc::clone(queue);
        let caller = test_caller(account, user);
        async move { queue.slot(caller).await }.boxed()
    }

    fn granted(queue: &Arc<FairQueue>, account: u64, user: &str) -> Slot {
        request(queue, account, user).now_or_never().unwrap().unwrap()
    }

    fn waiting(queue: &Arc<FairQueue>, account: u64, user: &str) -> Request {
        let mut request = request(queue, account, user);
        assert!((&mut request).now_or_never().is_none(), "{account} {user} does not wait");
        request
    }

    fn assert_idle(queue: &FairQueue) {
        let state = queue.state.lock();
        assert!(state.accounts.lines.is_empty() && state.reserved.by_principal.is_empty(), "{state:?}");
        assert_eq!((state.reserved.total, queue.waiting.load(Ordering::SeqCst)), (0, 0));
        assert_eq!(queue.free.load(Ordering::SeqCst), queue.limits.shared);
    }

    #[test]
    fn accounts_are_served_in_rotation_and_so_are_the_principals_of_an_account() {
        let queue = FairQueue::new(QueueLimits { shared: 1, reserved: 0, waiting: 100 });
        let mut slot = granted(&queue, 1, "job");
        let arrivals = [(1, "job"), (1, "job"), (1, "job"), (1, "web"), (2, "shop"), (2, "shop")];
        let mut requests = Vec::from(arrivals.map(|(account, user)| (user, waiting(&queue, account, user))));

        let mut order = Vec::new();
        while !requests.is_empty() {
            drop(slot);
            let mut polled = requests.iter_mut().enumerate();
            let (index, next) = polled.find_map(|(index, (_, it))| Some((index, it.now_or_never()?))).unwrap();
            slot = next.unwrap();
            order.push(requests.remove(index).0);
        }
        assert_eq!(order, ["job", "shop", "web", "shop", "job", "job"]);
        drop(slot);
        assert_idle(&queue);
    }

    #[test]
    fn a_full_queue_refuses_the_newest_request_of_the_busiest_caller() {
        let queue = FairQueue::new(QueueLimits { shared: 1, reserved: 0, waiting: 4 });
        let _slot = granted(&queue, 1, "job");
        let mut jobs: Vec<Request> = (0..4).map(|_| waiting(&queue, 1, "job")).collect();
        assert!(request(&queue, 1, "job").now_or_never().unwrap().is_none());

        let mut others = Vec::new();
        for (account, user) in [(2, "shop"), (1, "web")] {
            others.push(waiting(&queue, account, user));
            assert!(jobs.pop().unwrap().now_or_never().unwrap().is_none());
        }
        assert!(jobs.iter_mut().chain(&mut others).all(|request| request.now_or_never().is_none()));
    }

    #[test]
    fn many_principals_give_an_account_no_more_places() {
        let queue = FairQueue::new(QueueLimits { shared: 1, reserved: 0, waiting: 6 });
        let _slot = granted(&queue, 1, "job");
        let mut shop = [waiting(&queue, 2, "shop"), waiting(&queue, 2, "shop")];
        let _jobs = ["a", "b", "c", "d"].map(|user| waiting(&queue, 1, user));

        assert!(request(&queue, 1, "e").now_or_never().unwrap().is_none());
        assert!(shop.iter_mut().all(|request| request.now_or_never().is_none()));
    }

    #[test]
    fn a_quiet_caller_does_not_wait_for_slots_that_a_busy_one_keeps() {
        let queue = FairQueue::new(QueueLimits { shared: 2, reserved: 16, waiting: 10 });
        let mut jobs: Vec<Slot> = (0..3).map(|_| granted(&queue, 1, "job")).collect();
        let next_job = waiting(&queue, 1, "job");

        let colleagues = ["a", "b", "c"].map(|user| granted(&queue, 1, user));
        drop(waiting(&queue, 1, "d"));
        drop(granted(&queue, 2, "shop"));

        // The last slot is the reserved one.
        drop(jobs.pop());
        jobs.push(next_job.now_or_never().unwrap().unwrap());
        drop((jobs, colleagues));
        assert_idle(&queue);
    }

    #[test]
    fn a_request_that_ends_frees_its_place_and_a_slot_that_it_has_not_seen() {
        let queue = FairQueue::new(QueueLimits { shared: 1, reserved: 0, waiting: 2 });
        let slot = granted(&queue, 1, "job");
        (0..10).for_each(|_| drop(waiting(&queue, 1, "job")));

        let first = waiting(&queue, 1, "job");
        let second = waiting(&queue, 1, "job");
        drop(slot);
        drop(first);
        assert!(second.now_or_never().unwrap().is_some());
        assert_idle(&queue);
    }

    #[test]
    fn threads_never_hold_more_slots_than_exist_and_lose_none() {
        let queue = FairQueue::new(QueueLimits { shared: 2, reserved: 1, waiting: 3 });
        let held = AtomicUsize::new(0);
        let work = |account: u64| {
            let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
            for _ in 0..2_000 {
                let Some(_slot) = runtime.block_on(request(&queue, account % 3, "job")) else { continue };
                assert!(held.fetch_add(1, Ordering::SeqCst) < 3);
                held.fetch_sub(1, Ordering::SeqCst);
            }
        };
        std::thread::scope(|scope| (0..8).for_each(|account| drop(scope.spawn(move || work(account)))));
        assert_idle(&queue);
    }
}
