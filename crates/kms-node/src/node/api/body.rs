//! Reading the body of a request as far as its answer needs it.

use crate::listen::Usage;
use futures::FutureExt as _;
use hyper::body::{Body as _, Incoming};
use kms_aws::{BodyUse, WireError};
use kms_http::{Allowance, BodyError, Held, discard};
use std::time::Duration;
use tokio::time::Instant;

/// A body of at most so many bytes is read before anything is checked: it is usually there already.
const PROMPT_BYTES_MAX: u64 = 8 << 10;
/// Longest wait for such a body before the head is checked.
const PROMPT_TIMEOUT: Duration = Duration::from_millis(20);

/// Decides by the head of a request how much of its body is needed.
type Screen<'a> = dyn Fn() -> BodyUse + Sync + 'a;

/// Reads a body within `room` and `timeout`. Skips the body of an unknown caller, whose request is refused in any
/// case.
pub(super) async fn read(
    screen: &Screen<'_>,
    mut body: Incoming,
    room: &Allowance,
    usage: &Usage,
    timeout: Duration,
) -> Result<Held, WireError> {
    let mut held = Held::default();
    let declared = usize::try_from(body.size_hint().lower()).unwrap_or(usize::MAX);
    let read = read_into(&mut held, screen, &mut body, room, usage, timeout).await;
    // The client may still be sending.
    discard(body);
    match read {
        Ok(true) => Ok(held),
        Ok(false) => Ok(Held::default()),
        // Reading stops at the limit, but most requests state their whole length.
        Err(WireError::RequestEntityTooLarge(read)) => Err(WireError::RequestEntityTooLarge(read.max(declared))),
        Err(error) => Err(error),
    }
}

/// Answers whether the body is needed; it is in `held` then.
async fn read_into(
    held: &mut Held,
    screen: &Screen<'_>,
    body: &mut Incoming,
    room: &Allowance,
    usage: &Usage,
    timeout: Duration,
) -> Result<bool, WireError> {
    let is_small = body.size_hint().upper().is_some_and(|bytes| bytes <= PROMPT_BYTES_MAX);
    // Only a body that comes after its head needs a timer.
    if is_small && let Some(read) = room.read(body, held, true).now_or_never() {
        return read.map(|()| true).map_err(refusal);
    }
    let deadline = Instant::now() + timeout;
    if is_small {
        let prompt = (Instant::now() + PROMPT_TIMEOUT).min(deadline);
        if let Ok(read) = tokio::time::timeout_at(prompt, room.read(body, held, true)).await {
            return read.map(|()| true).map_err(refusal);
        }
    }
    let shared = match screen() {
        BodyUse::Unneeded => return Ok(false),
        BodyUse::Small => false,
        BodyUse::Needed => true,
    };
    let _waiting = usage.wait();
    room.wait(held, shared).map_err(refusal)?;
    let read = tokio::time::timeout_at(deadline, room.read(body, held, shared)).await;
    read.map_err(|_elapsed| WireError::RequestTimeout)?.map(|()| true).map_err(refusal)
}

const fn refusal(error: BodyError) -> WireError {
    match error {
        BodyError::TooLarge(bytes) => WireError::RequestEntityTooLarge(bytes),
        BodyError::NoRoom => WireError::Throttled,
        BodyError::Broken => WireError::MalformedHttpRequest,
    }
}
