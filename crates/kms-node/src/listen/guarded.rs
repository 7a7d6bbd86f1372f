//! A socket that closes its connection after too long a time without a request, for every protocol.

use super::Usage;
use std::io;
use std::os::fd::AsFd as _;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::runtime::Handle;
use tokio::time::Sleep;

/// A socket with a deadline for requests. At the deadline reading returns the end of the stream, so that TLS and HTTP
/// close the connection normally. Received bytes do not extend the deadline: the head of a request must be complete by
/// then.
#[derive(Debug)]
pub struct Guarded<S> {
    stream: S,
    usage: Arc<Usage>,
    timer: Pin<Box<Sleep>>,
}

impl<S> Guarded<S> {
    /// Wraps a stream, which ends when `usage` says that its time is over.
    pub fn new(stream: S, usage: Arc<Usage>) -> Self {
        let timer = Box::pin(tokio::time::sleep_until(usage.next_check()));
        Self { stream, usage, timer }
    }

    pub(crate) const fn get_ref(&self) -> &S {
        &self.stream
    }
}

impl Guarded<TcpStream> {
    /// Lets another runtime watch the socket and its deadline. To be called while no read or write is in progress.
    pub(crate) fn move_to(&mut self, runtime: &Handle) -> io::Result<()> {
        let _entered = runtime.enter();
        // A socket stays registered with the runtime that has created it, so a duplicate replaces it.
        self.stream = TcpStream::from_std(self.stream.as_fd().try_clone_to_owned()?.into())?;
        self.timer = Box::pin(tokio::time::sleep_until(self.usage.next_check()));
        Ok(())
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Guarded<S> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        // A client cannot avoid the deadline by sending continuously, because the async runtime sometimes lets a busy
        // task wait.
        if let Poll::Ready(read) = Pin::new(&mut self.stream).poll_read(cx, buf) {
            return Poll::Ready(read);
        }
        if self.usage.watch(cx.waker()) {
            return Poll::Ready(Ok(()));
        }
        loop {
            ready!(self.timer.as_mut().poll(cx));
            // Requests change the deadline without setting the timer. The timer is set again only after it has ended.
            if self.usage.is_over() {
                return Poll::Ready(Ok(()));
            }
            let next = self.usage.next_check();
            self.timer.as_mut().reset(next);
        }
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Guarded<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffers: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(cx, buffers)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }
}
