//! Revoked certificates, and connections that end when theirs is revoked.

use crate::{PeerIdentity, Presented};
use arc_swap::ArcSwap;
use kms_types::{OperatorName, SerialNumber};
use std::collections::BTreeSet;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// The revocations in force. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct Revocations(Arc<ArcSwap<(BTreeSet<OperatorName>, BTreeSet<SerialNumber>)>>);

impl Revocations {
    /// Replaces the revoked operators and certificates.
    pub fn replace(&self, operators: BTreeSet<OperatorName>, serials: BTreeSet<SerialNumber>) {
        self.0.store(Arc::new((operators, serials)));
    }

    /// Returns whether a certificate is revoked.
    #[must_use]
    pub fn cover(&self, certificate: &Presented) -> bool {
        let revoked = self.0.load();
        revoked.1.contains(&certificate.serial)
            || matches!(&certificate.identity, PeerIdentity::Operator(name, _) if revoked.0.contains(name))
    }
}

/// A connection that carries no further byte once the certificate of its other end is revoked. The next ping ends an idle
/// one.
#[derive(Debug)]
pub struct Revocable<S> {
    stream: S,
    certificate: Arc<Presented>,
    revocations: Revocations,
}

impl<S: Unpin> Revocable<S> {
    /// Wraps a connection to the holder of `certificate`.
    pub const fn new(stream: S, certificate: Arc<Presented>, revocations: Revocations) -> Self {
        Self { stream, certificate, revocations }
    }

    /// Returns the connection.
    pub const fn get_ref(&self) -> &S {
        &self.stream
    }

    /// Returns the connection unless the certificate is revoked.
    pub(crate) fn checked(&mut self) -> io::Result<Pin<&mut S>> {
        if self.revocations.cover(&self.certificate) {
            let text = format!("the certificate {} of the other end is revoked", self.certificate.serial);
            return Err(io::Error::new(io::ErrorKind::PermissionDenied, text));
        }
        Ok(Pin::new(&mut self.stream))
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Revocable<S> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.checked()?.poll_read(cx, buf)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Revocable<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        self.checked()?.poll_write(cx, buf)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffers: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.checked()?.poll_write_vectored(cx, buffers)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
