//! Reads request bodies within a memory limit that all connections share.

use bytes::{Bytes, BytesMut};
use futures::FutureExt as _;
use http_body_util::BodyExt as _;
use hyper::body::{Body, Incoming};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Bytes of bodies that each connection can buffer in addition to the shared limit, so that large bodies of other
/// connections do not block small requests.
const OWN_BYTES: usize = 32 << 10;
/// Added to the size of a body while it is being received, for the memory of its request.
const WAITING_BYTES: usize = 4 << 10;
/// Longest time for reading and discarding the rest of a body.
const DISCARD_TIMEOUT: Duration = Duration::from_secs(2);

/// The memory for bodies of one listener.
#[derive(Clone, Debug)]
pub struct Bodies {
    shared: Arc<Semaphore>,
    longest: usize,
}

/// The memory of one connection.
#[derive(Clone, Debug)]
pub struct Allowance {
    own: Arc<Semaphore>,
    bodies: Bodies,
}

/// Why a body was not read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BodyError {
    /// It has this many bytes or more, which is beyond the limit for one body.
    TooLarge(usize),
    /// The bodies of other requests use all memory.
    NoRoom,
    /// The client aborted it or sent an invalid one.
    Broken,
}

/// A body in memory, and its share of the limit.
#[derive(Debug, Default)]
pub struct Held {
    /// A body that arrived in one piece.
    first: Bytes,
    /// Any other.
    pieces: BytesMut,
    room: Vec<OwnedSemaphorePermit>,
}

impl Bodies {
    /// Creates a limit of `all` bytes for all bodies together and `longest` bytes for each.
    pub fn new(all: usize, longest: usize) -> Self {
        Self { shared: Arc::new(Semaphore::new(all.min(Semaphore::MAX_PERMITS))), longest }
    }

    /// Returns the share of a new connection.
    pub fn connection(&self) -> Allowance {
        Allowance { own: Arc::new(Semaphore::new(OWN_BYTES)), bodies: self.clone() }
    }
}

impl Allowance {
    /// Reads a body to its end. `shared` is whether it can use the memory that all connections share. If the future is
    /// dropped, `held` keeps the data that was read.
    ///
    /// # Errors
    /// [`BodyError`].
    pub async fn read<B>(&self, body: &mut B, held: &mut Held, shared: bool) -> Result<(), BodyError>
    where
        B: Body<Data = Bytes> + Unpin,
    {
        while let Some(frame) = body.frame().await {
            self.hold(frame.map_err(|_broken| BodyError::Broken)?, held, shared)?;
        }
        Ok(())
    }

    /// Reserves memory for a request whose body is being received.
    ///
    /// # Errors
    /// [`BodyError::NoRoom`].
    pub fn wait(&self, held: &mut Held, shared: bool) -> Result<(), BodyError> {
        held.room.push(self.take(WAITING_BYTES, shared)?);
        Ok(())
    }

    fn hold(&self, frame: hyper::body::Frame<Bytes>, held: &mut Held, shared: bool) -> Result<(), BodyError> {
        // Trailers are ignored.
        let Ok(data) = frame.into_data() else { return Ok(()) };
        if held.len() + data.len() > self.bodies.longest {
            return Err(BodyError::TooLarge(held.len() + data.len()));
        }
        let room = self.take(data.len(), shared)?;
        match held.room.last_mut() {
            Some(last) if Arc::ptr_eq(last.semaphore(), room.semaphore()) => last.merge(room),
            Some(_) | None => held.room.push(room),
        }
        if held.len() == 0 {
            // Nearly every body arrives in one piece, which is not copied.
            held.first = data;
        } else {
            held.pieces.extend_from_slice(&std::mem::take(&mut held.first));
            held.pieces.extend_from_slice(&data);
        }
        Ok(())
    }

    fn take(&self, bytes: usize, shared: bool) -> Result<OwnedSemaphorePermit, BodyError> {
        let bytes = u32::try_from(bytes).map_err(|_large| BodyError::TooLarge(bytes))?;
        let own = Arc::clone(&self.own).try_acquire_many_owned(bytes);
        own.or_else(
            |full| if shared { Arc::clone(&self.bodies.shared).try_acquire_many_owned(bytes) } else { Err(full) },
        )
        .map_err(|_full| BodyError::NoRoom)
    }
}

impl Held {
    fn len(&self) -> usize {
        self.first.len() + self.pieces.len()
    }

    /// Returns the body. It counts for the limit until `self` is dropped.
    pub fn take(&mut self) -> Bytes {
        if self.pieces.is_empty() { std::mem::take(&mut self.first) } else { std::mem::take(&mut self.pieces).freeze() }
    }
}

/// Reads and discards the rest of a body. Otherwise a client that is still sending would get a reset connection instead
/// of its response.
pub fn discard(mut body: Incoming) {
    if !body.is_end_stream() {
        let reading = async move { while let Some(Ok(_)) = body.frame().await {} };
        drop(tokio::spawn(tokio::time::timeout(DISCARD_TIMEOUT, reading).map(drop).boxed()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use http_body_util::Full;

    #[tokio::test]
    async fn bodies_of_all_connections_share_a_limit_and_small_ones_always_fit() {
        let bodies = Bodies::new(1 << 20, 1 << 20);
        let read = async |room: &Allowance, bytes: usize, shared: bool| {
            let mut held = Held::default();
            let mut body = Full::new(Bytes::from(vec![7; bytes])).map_err(|never| match never {});
            room.read(&mut body, &mut held, shared).await.map(|()| held)
        };
        let (one, other) = (bodies.connection(), bodies.connection());
        assert_eq!(read(&one, (1 << 20) + 1, true).await.unwrap_err(), BodyError::TooLarge((1 << 20) + 1));
        let mut most = read(&one, 1 << 20, true).await.unwrap();
        assert_eq!(most.take().len(), 1 << 20);
        assert_eq!(read(&other, 100_000, true).await.unwrap_err(), BodyError::NoRoom);
        let small = read(&other, 20_000, true).await.unwrap();
        assert_eq!(
            read(&other, 20_000, true).await.unwrap_err(),
            BodyError::NoRoom,
            "a second body exceeds its own share"
        );
        // The body was returned and still counts for the limit.
        drop(most);
        assert_eq!(read(&other, 20_000, false).await.unwrap_err(), BodyError::NoRoom, "not for strangers");
        drop((small, read(&other, 100_000, true).await.unwrap()));
    }
}
