//! Connecting to a name with several addresses, of which some may swallow connections.

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use std::future::Future;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

/// Most addresses of a name that are tried.
const ADDRESSES_MAX: usize = 8;
/// Pause before the next address is tried beside those that haven't answered; RFC 8305, section 5, recommends 250 ms.
/// Eight addresses are all being tried after half of the time for connecting.
const NEXT_ADDRESS: Duration = Duration::from_millis(125);

/// Tries the addresses in their order, each a moment after the one before or as soon as that one has failed, and
/// answers the first connection that is complete. The other attempts are dropped.
///
/// # Errors
/// The error of the first attempt that failed, when all have.
pub async fn first_to_answer<T, F: Future<Output = io::Result<T>>>(
    addresses: impl Iterator<Item = SocketAddr>,
    connect: impl Fn(SocketAddr) -> F,
) -> io::Result<T> {
    let mut addresses = addresses.take(ADDRESSES_MAX).peekable();
    let mut attempts = FuturesUnordered::new();
    let mut failure = None;
    loop {
        attempts.extend(addresses.next().map(&connect));
        let ended = match addresses.peek() {
            Some(_) => tokio::time::timeout(NEXT_ADDRESS, attempts.next()).await,
            None => Ok(attempts.next().await),
        };
        match ended {
            Ok(Some(Ok(connection))) => return Ok(connection),
            Ok(Some(Err(error))) => failure = failure.or(Some(error)),
            Ok(None) => return Err(failure.unwrap_or_else(|| io::ErrorKind::AddrNotAvailable.into())),
            Err(_still_trying) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address(port: u16) -> SocketAddr {
        SocketAddr::from(([127, 0, 0, 1], port))
    }

    /// Simulates a connection. Port 1 never responds, port 2 refuses, and every other port accepts after its number in
    /// milliseconds.
    async fn connect(address: SocketAddr) -> io::Result<u16> {
        match address.port() {
            1 => std::future::pending().await,
            2 => Err(io::ErrorKind::ConnectionRefused.into()),
            port => {
                tokio::time::sleep(Duration::from_millis(u64::from(port))).await;
                Ok(port)
            }
        }
    }

    async fn first(ports: &[u16]) -> io::Result<u16> {
        let addresses: Vec<_> = ports.iter().copied().map(address).collect();
        tokio::time::timeout(Duration::from_secs(10), first_to_answer(addresses.into_iter(), connect)).await?
    }

    #[tokio::test]
    async fn address_that_answers_is_found_behind_those_that_do_not() {
        assert_eq!(first(&[1, 50]).await.unwrap(), 50);
        assert_eq!(first(&[2, 50]).await.unwrap(), 50);
        assert_eq!(first(&[1, 2, 1, 1, 2, 50]).await.unwrap(), 50);
        assert_eq!(first(&[60, 50]).await.unwrap(), 60, "the first address is preferred while it answers soon");
        assert_eq!(first(&[800, 50]).await.unwrap(), 50);
        assert_eq!(first(&[2, 2]).await.unwrap_err().kind(), io::ErrorKind::ConnectionRefused);
        assert_eq!(first(&[]).await.unwrap_err().kind(), io::ErrorKind::AddrNotAvailable);
    }
}
