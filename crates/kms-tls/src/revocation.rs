//! Revoked certificates and dropped authorities, and connections that end with them.

use crate::pki::chain;
use crate::{PeerIdentity, Presented};
use arc_swap::ArcSwap;
use kms_types::{CertificateId, OperatorName};
use rustls::pki_types::CertificateDer;
use std::collections::BTreeSet;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// The revocations and the authorities in force. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct Revocations(Arc<ArcSwap<InForce>>);

#[derive(Clone, Debug, Default)]
struct InForce {
    operators: BTreeSet<OperatorName>,
    serials: BTreeSet<CertificateId>,
    authorities: Vec<CertificateDer<'static>>,
    /// When the authorities last changed.
    changed_at: Option<Instant>,
}

impl InForce {
    fn covers(&self, certificate: &Presented) -> bool {
        certificate.id.is_revoked(|id| self.serials.contains(id))
            || matches!(&certificate.identity, PeerIdentity::Operator(name, _) if self.operators.contains(name))
    }
}

impl Revocations {
    /// Starts with these authorities and no revocation.
    #[must_use]
    pub fn trusting(authorities: Vec<CertificateDer<'static>>) -> Self {
        Self(Arc::new(ArcSwap::from_pointee(InForce { authorities, ..InForce::default() })))
    }

    /// Replaces the revoked operators and certificates.
    pub fn replace(&self, operators: &BTreeSet<OperatorName>, serials: &BTreeSet<CertificateId>) {
        let changed = |former: &Arc<InForce>| InForce {
            operators: operators.clone(),
            serials: serials.clone(),
            ..InForce::clone(former)
        };
        drop(self.0.rcu(changed));
    }

    /// Replaces the authorities, so that open connections are verified again. Returns whether they differ.
    pub fn trust(&self, authorities: &[CertificateDer<'static>]) -> bool {
        let differ = self.0.load().authorities != authorities;
        if differ {
            let changed = |former: &Arc<InForce>| InForce {
                authorities: authorities.to_vec(),
                changed_at: Some(Instant::now()),
                ..InForce::clone(former)
            };
            drop(self.0.rcu(changed));
        }
        differ
    }

    /// Returns the authorities.
    #[must_use]
    pub fn authorities(&self) -> Vec<CertificateDer<'static>> {
        self.0.load().authorities.clone()
    }

    /// Returns whether a certificate is revoked.
    #[must_use]
    pub fn cover(&self, certificate: &Presented) -> bool {
        self.0.load().covers(certificate)
    }
}

/// A connection that carries no further byte once the certificate of its other end is revoked, or its authority is
/// dropped. The next ping ends an idle one.
#[derive(Debug)]
pub struct Revocable<S> {
    stream: S,
    certificate: Arc<Presented>,
    chain: Vec<CertificateDer<'static>>,
    revocations: Revocations,
    /// The change of the authorities after which the chain was last verified.
    verified: Option<Instant>,
    grace: Duration,
}

impl<S: Unpin> Revocable<S> {
    /// Wraps a connection to the holder of `certificate`, who has shown `chain`.
    pub const fn new(
        stream: S,
        certificate: Arc<Presented>,
        chain: Vec<CertificateDer<'static>>,
        revocations: Revocations,
    ) -> Self {
        Self { stream, certificate, chain, revocations, verified: None, grace: Duration::ZERO }
    }

    /// Keeps the connection for this long after its authority is dropped. A revocation still ends it at once.
    pub(crate) fn with_grace(self, grace: Duration) -> Self {
        Self { grace, ..self }
    }

    /// Returns the connection.
    pub const fn get_ref(&self) -> &S {
        &self.stream
    }

    /// Returns the connection unless the certificate is revoked or no longer trusted.
    pub(crate) fn checked(&mut self) -> io::Result<Pin<&mut S>> {
        let in_force = self.revocations.0.load();
        let refusal = |reason| {
            let text = format!("the certificate {} of the other end {reason}", self.certificate.id.serial);
            io::Error::new(io::ErrorKind::PermissionDenied, text)
        };
        if in_force.covers(&self.certificate) {
            return Err(refusal("is revoked"));
        }
        if self.verified != in_force.changed_at && in_force.changed_at.is_some_and(|at| at.elapsed() >= self.grace) {
            if chain::issuer(&self.chain, &in_force.authorities).is_none() {
                return Err(refusal("is from a CA that is no longer trusted"));
            }
            self.verified = in_force.changed_at;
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
