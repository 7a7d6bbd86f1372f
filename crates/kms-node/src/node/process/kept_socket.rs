//! Lets systemd keep the API's listening socket across a restart, so that new connections wait for the next process.
//!
//! A node passes the socket to systemd's store of file descriptors only when it is asked to stop, and the next one takes
//! it out again. After a crash, connections are therefore refused at once, and clients can try another Region.
//! sd_notify(3) describes the messages.

use listenfd::ListenFd;
use rustix::net::{SendAncillaryBuffer, SendAncillaryMessage, SendFlags, sendmsg};
use std::io::{self, IoSlice};
use std::mem::MaybeUninit;
use std::net::SocketAddr;
use std::os::fd::{AsFd as _, BorrowedFd, OwnedFd};
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::net::{self, UnixDatagram};
use std::time::Duration;
use tokio::net::TcpListener;

/// The variable with the address at which systemd receives a service's messages.
const NOTIFY_SOCKET: &str = "NOTIFY_SOCKET";
/// Longest wait for systemd to accept a message.
const SEND_TIMEOUT: Duration = Duration::from_secs(1);
/// Attempts to listen at a new address while systemd may still hold the former socket, and the pause after each.
const BIND_ATTEMPTS: u32 = 40;
const BIND_PAUSE: Duration = Duration::from_millis(50);

/// Returns the socket that the previous process has left, or a new one in its place if `address` has changed.
pub(crate) async fn take(address: SocketAddr) -> Option<TcpListener> {
    let log = |error: &_| tracing::warn!(%error, "the API's socket could not be taken over from systemd");
    let listener = inherited().inspect_err(log).ok()??;
    if listener.local_addr().is_ok_and(|former| former == address) {
        return Some(listener);
    }
    drop(listener);
    // The two addresses may have the same port.
    for _ in 0..BIND_ATTEMPTS {
        if let Ok(listener) = TcpListener::bind(address).await {
            return Some(listener);
        }
        tokio::time::sleep(BIND_PAUSE).await;
    }
    None
}

fn inherited() -> io::Result<Option<TcpListener>> {
    let Some(listener) = ListenFd::from_env().take_tcp_listener(0)? else { return Ok(None) };
    notify("FDSTOREREMOVE=1\nFDNAME=api", &[])?;
    listener.set_nonblocking(true)?;
    TcpListener::from_std(listener).map(Some)
}

/// A second descriptor of the API's listening socket.
#[derive(Debug)]
pub(crate) struct KeptSocket(OwnedFd);

impl KeptSocket {
    /// Returns `None` unless systemd receives messages from this process.
    pub(crate) fn of(listener: &TcpListener) -> Option<Self> {
        std::env::var_os(NOTIFY_SOCKET)?;
        listener.as_fd().try_clone_to_owned().ok().map(Self)
    }

    /// Passes the socket to systemd, which closes it unless the node is being restarted.
    pub(crate) fn hand_over(self) {
        if let Err(error) = notify("FDSTORE=1\nFDNAME=api", &[self.0.as_fd()]) {
            tracing::warn!(%error, "systemd did not get the API's socket; connections are refused until the next start");
        }
    }
}

/// Sends a message with at most one descriptor to systemd, if it receives any.
fn notify(message: &str, descriptors: &[BorrowedFd<'_>]) -> io::Result<()> {
    let Some(place) = std::env::var_os(NOTIFY_SOCKET) else { return Ok(()) };
    let address = match place.as_bytes().strip_prefix(b"@") {
        Some(name) => net::SocketAddr::from_abstract_name(name)?,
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
    sendmsg(&socket, &[IoSlice::new(message.as_bytes())], &mut attached, SendFlags::NOSIGNAL)?;
    Ok(())
}
