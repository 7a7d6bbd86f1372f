//! A deadline for each HTTP/2 stream, including the time for sending its response.

use std::future::Future;
use std::time::Duration;

/// Runs the streams of HTTP/2 connections, and resets those that take longer than this: responses that a client never
/// reads must not stay in memory.
#[derive(Clone, Copy, Debug)]
pub struct StreamExecutor(pub(crate) Duration);

impl<F> hyper::rt::Executor<F> for StreamExecutor
where
    F: Future + Send + 'static,
    F::Output: Send + 'static,
{
    fn execute(&self, stream: F) {
        drop(tokio::spawn(tokio::time::timeout(self.0, stream)));
    }
}
