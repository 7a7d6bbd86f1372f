//! Lets systemd keep the listening sockets of the API and the external key store across a restart, so that new
//! connections wait for the next process.
//!
//! A node passes the sockets to systemd's store of file descriptors only when it is asked to stop, and the next one takes
//! them out again. After a crash, connections are therefore refused at once, and clients can try another Region.
//! sd_notify(3) describes the messages.

use listenfd::ListenFd;
use rustix::net::{SendAncillaryBuffer, SendAncillaryMessage, SendFlags, sendmsg};
use std::io::{self, IoSlice};
use std::mem::MaybeUninit;
use std::net::SocketAddr;
use std::os::fd::{AsFd as _, BorrowedFd, OwnedFd};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::net::{self, UnixDatagram};
use std::time::Duration;
use tokio::net::TcpListener;

/// The names of the sockets in systemd's store.
pub(crate) const API: &str = "api";
pub(crate) const XKS: &str = "xks";
/// The variable with the address at which systemd receives a service's messages.
const NOTIFY_SOCKET: &str = "NOTIFY_SOCKET";
/// Longest wait for systemd to accept a message.
const SEND_TIMEOUT: Duration = Duration::from_secs(1);
/// Attempts to listen at a new address while systemd may still hold the former socket, and the pause after each.
const BIND_ATTEMPTS: u32 = 40;
const BIND_PAUSE: Duration = Duration::from_millis(50);

/// The sockets that the previous process has left.
#[derive(Debug, Default)]
pub(crate) struct Inherited {
    listeners: Vec<TcpListener>,
    /// Whether there were any. systemd closes its own descriptors a moment later.
    is_restart: bool,
}

impl Inherited {
    /// Takes the sockets out of systemd's store, and closes those whose address is no longer `wanted`.
    pub(crate) fn take(wanted: &[Option<SocketAddr>]) -> Self {
        let log = |error: &_| tracing::warn!(%error, "the listening sockets could not be taken over from systemd");
        let mut listeners = inherited().inspect_err(log).unwrap_or_default();
        let is_restart = !listeners.is_empty();
        listeners.retain(|listener| listener.local_addr().is_ok_and(|address| wanted.contains(&Some(address))));
        Self { listeners, is_restart }
    }

    /// Returns the socket with this address, or after a restart a new one.
    pub(crate) async fn listener(&mut self, address: SocketAddr) -> Option<TcpListener> {
        if let Some(place) = self.listeners.iter().position(|it| it.local_addr().is_ok_and(|it| it == address)) {
            return Some(self.listeners.swap_remove(place));
        }
        // A former address may have the same port.
        for _ in 0..if self.is_restart { BIND_ATTEMPTS } else { 0 } {
            if let Ok(listener) = TcpListener::bind(address).await {
                return Some(listener);
            }
            tokio::time::sleep(BIND_PAUSE).await;
        }
        None
    }
}

fn inherited() -> io::Result<Vec<TcpListener>> {
    let (mut passed, mut listeners) = (ListenFd::from_env(), Vec::new());
    for place in 0..passed.len() {
        let Some(listener) = passed.take_tcp_listener(place)? else { continue };
        listener.set_nonblocking(true)?;
        listeners.push(TcpListener::from_std(listener)?);
    }
    for name in [API, XKS].into_iter().filter(|_| !listeners.is_empty()) {
        notify(&format!("FDSTOREREMOVE=1\nFDNAME={name}"), &[])?;
    }
    Ok(listeners)
}

/// A second descriptor of a listening socket, with its name.
#[derive(Debug)]
pub(crate) struct KeptSocket(&'static str, OwnedFd);

impl KeptSocket {
    /// Returns `None` unless systemd receives messages from this process.
    pub(crate) fn of(name: &'static str, listener: &TcpListener) -> Option<Self> {
        std::env::var_os(NOTIFY_SOCKET)?;
        Some(Self(name, listener.as_fd().try_clone_to_owned().ok()?))
    }

    /// Passes the socket to systemd, which closes it unless the node is being restarted.
    pub(crate) fn hand_over(self) {
        let Self(socket, descriptor) = self;
        if let Err(error) = notify(&format!("FDSTORE=1\nFDNAME={socket}"), &[descriptor.as_fd()]) {
            tracing::warn!(%error, socket, "systemd did not get a socket; connections are refused until the next start");
        }
    }
}

/// Reports to a unit of `Type=notify` that the store is loaded and the listeners are open. It does not wait for other
/// Regions, because they may be started later.
pub(crate) fn report_start() {
    if let Err(error) = notify("READY=1", &[]) {
        tracing::warn!(%error, "the start could not be reported to systemd");
    }
}

/// Sends a message with at most one descriptor to systemd, if it receives any.
fn notify(message: &str, descriptors: &[BorrowedFd<'_>]) -> io::Result<()> {
    let Some(place) = std::env::var_os(NOTIFY_SOCKET) else { return Ok(()) };
    let address = match place.as_bytes().strip_prefix(b"@") {
        Some(name) => kms_platform::abstract_socket(name)?,
        None => net::SocketAddr::from_pathname(&place)?,
    };
    let socket = UnixDatagram::unbound()?;
    socket.set_write_timeout(Some(SEND_TIMEOUT))?;
    socket.connect_addr(&address)?;
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
    let mut attached = SendAncillaryBuffer::new(&mut space);
    if !descriptors.is_empty() && !attached.push(SendAncillaryMessage::ScmRights(descriptors)) {
        return Err(io::ErrorKind::InvalidInput.into());
    }
    sendmsg(&socket, &[IoSlice::new(message.as_bytes())], &mut attached, SendFlags::empty())?;
    Ok(())
}
