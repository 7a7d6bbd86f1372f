//! The PROXY protocol, versions 1 and 2: a load balancer first sends the client's address
//! (<https://www.haproxy.org/download/3.2/doc/proxy-protocol.txt>).
//!
//! The parser is our own because the libraries do not distinguish a proxy's own connection from one whose client has no
//! IP address. The second kind must not get the proxy's address in conditions on `aws:SourceIp`.

use crate::Socket;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use tokio::io::{AsyncRead, AsyncReadExt as _};

/// The first bytes of a header of version 2.
const SIGNATURE: [u8; 12] = *b"\r\n\r\n\0\r\nQUIT\n";
/// Longest header of version 1, its line break included.
const LINE_BYTES_MAX: usize = 107;
/// Longest variable part of a version 2 header: two addresses and the proxy's information about TLS.
const REST_BYTES_MAX: usize = 4_096;

/// The origin of a connection according to its header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProxySender {
    /// A client with this address.
    Client(IpAddr),
    /// The proxy itself, as for its health checks.
    Proxy,
}

/// Why a connection of a proxy is refused.
#[derive(Debug, thiserror::Error)]
pub enum ProxyHeaderError {
    /// Health checks that only test whether the port is open do this.
    #[error("it ended before its PROXY protocol header")]
    Ended(#[from] io::Error),
    /// The peer sent something else first.
    #[error("it doesn't begin with a PROXY protocol header")]
    Missing,
    /// The header is invalid, too long, or names no client over TCP.
    #[error("its PROXY protocol header is damaged, or its client has no TCP address")]
    Damaged,
}

/// Returns an HTTP connection without its header, if it has one. For a listener that does not use the client's address,
/// and so need not know its proxies. `None` if the connection has ended.
pub async fn skip_proxy_header(mut socket: impl Socket + 'static) -> Option<Box<dyn Socket>> {
    // Every HTTP request is longer than this.
    let mut start = [0; SIGNATURE.len()];
    socket.read_exact(&mut start).await.ok()?;
    match read_rest(start, &mut socket).await {
        Ok(_) | Err(ProxyHeaderError::Damaged) => Some(Box::new(socket)),
        Err(ProxyHeaderError::Missing) => {
            let (reader, writer) = tokio::io::split(socket);
            Some(Box::new(tokio::io::join(io::Cursor::new(start).chain(reader), writer)))
        }
        Err(ProxyHeaderError::Ended(_)) => None,
    }
}

/// Reads a header and no data after it.
///
/// # Errors
/// [`ProxyHeaderError`] if the connection does not begin with a valid header.
pub async fn read_proxy_header<S: AsyncRead + Unpin>(socket: &mut S) -> Result<ProxySender, ProxyHeaderError> {
    let mut start = [0; SIGNATURE.len()];
    socket.read_exact(&mut start).await?;
    read_rest(start, socket).await
}

/// Reads the rest of a header that begins with `start`.
async fn read_rest<S: AsyncRead + Unpin>(
    start: [u8; SIGNATURE.len()],
    socket: &mut S,
) -> Result<ProxySender, ProxyHeaderError> {
    if start == SIGNATURE {
        let (command, family, length) = (socket.read_u8().await?, socket.read_u8().await?, socket.read_u16().await?);
        let length = usize::from(length);
        if length > REST_BYTES_MAX {
            return Err(ProxyHeaderError::Damaged);
        }
        let mut rest = vec![0; length];
        socket.read_exact(&mut rest).await?;
        return version_2(command, family, &rest).ok_or(ProxyHeaderError::Damaged);
    }
    if !start.starts_with(b"PROXY ") {
        return Err(ProxyHeaderError::Missing);
    }
    let mut line = start.to_vec();
    while !line.ends_with(b"\r\n") {
        if line.len() == LINE_BYTES_MAX {
            return Err(ProxyHeaderError::Damaged);
        }
        line.push(socket.read_u8().await?);
    }
    version_1(&line).ok_or(ProxyHeaderError::Damaged)
}

/// Reads what follows the signature: version and command, address family and protocol, addresses and ports.
fn version_2(command: u8, family: u8, rest: &[u8]) -> Option<ProxySender> {
    match (command, family) {
        (0x20, _) => Some(ProxySender::Proxy),
        (0x21, 0x11) if rest.len() >= 12 => {
            let source: [u8; 4] = *rest.first_chunk()?;
            Some(ProxySender::Client(Ipv4Addr::from(source).into()))
        }
        (0x21, 0x21) if rest.len() >= 36 => {
            let source: [u8; 16] = *rest.first_chunk()?;
            Some(ProxySender::Client(Ipv6Addr::from(source).to_canonical()))
        }
        _ => None,
    }
}

/// Parses a line such as `PROXY TCP4 192.0.2.1 192.0.2.2 50000 443`. A proxy's own connection has `UNKNOWN`.
fn version_1(line: &[u8]) -> Option<ProxySender> {
    let text = str::from_utf8(line).ok()?.strip_suffix("\r\n")?;
    let parts: Vec<&str> = text.split(' ').collect();
    match parts.as_slice() {
        ["PROXY", "UNKNOWN", ..] => Some(ProxySender::Proxy),
        ["PROXY", family, source, destination, from, to] => {
            let (source, destination): (IpAddr, IpAddr) = (source.parse().ok()?, destination.parse().ok()?);
            let _ports: (u16, u16) = (from.parse().ok()?, to.parse().ok()?);
            let is_family = match *family {
                "TCP4" => source.is_ipv4() && destination.is_ipv4(),
                "TCP6" => source.is_ipv6() && destination.is_ipv6(),
                _ => false,
            };
            is_family.then(|| ProxySender::Client(source.to_canonical()))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::assert_matches;

    const REQUEST: &[u8] = b"GET / HTTP/1.1\r\n";

    fn block<T>(future: impl Future<Output = T>) -> T {
        tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(future)
    }

    /// Reads the header of a connection. Returns the data after it too.
    fn read(bytes: &[u8]) -> Result<(ProxySender, &[u8]), ProxyHeaderError> {
        let mut rest = bytes;
        let sender = block(read_proxy_header(&mut rest))?;
        Ok((sender, rest))
    }

    fn header(command: u8, family: u8, rest: &[u8]) -> Vec<u8> {
        let length = u16::try_from(rest.len()).unwrap().to_be_bytes();
        [&SIGNATURE[..], &[command, family], &length, rest].concat()
    }

    fn addresses(source: IpAddr, more: &[u8]) -> Vec<u8> {
        let (family, source, destination) = match source {
            IpAddr::V4(source) => (0x11, source.octets().to_vec(), vec![9; 4]),
            IpAddr::V6(source) => (0x21, source.octets().to_vec(), vec![9; 16]),
        };
        header(0x21, family, &[&source[..], &destination, &[1, 2, 3, 4], more].concat())
    }

    #[test]
    fn both_versions_name_the_client_and_leave_the_rest() {
        for (bytes, client) in [
            (b"PROXY TCP4 192.0.2.1 192.0.2.9 50000 443\r\n".to_vec(), "192.0.2.1"),
            (b"PROXY TCP6 2001:db8::1 2001:db8::9 50000 443\r\n".to_vec(), "2001:db8::1"),
            (b"PROXY TCP6 ::ffff:192.0.2.1 ::1 1 2\r\n".to_vec(), "192.0.2.1"),
            (addresses("192.0.2.1".parse().unwrap(), b""), "192.0.2.1"),
            (addresses("2001:db8::1".parse().unwrap(), b"\x04\x00\x01x"), "2001:db8::1"),
        ] {
            let connection = [&bytes, REQUEST].concat();
            let found = read(&connection).unwrap();
            assert_eq!(found, (ProxySender::Client(client.parse().unwrap()), REQUEST), "{client}");
        }
        for own in [
            &b"PROXY UNKNOWN\r\n"[..],
            b"PROXY UNKNOWN ::1 ::1 1 2\r\n",
            &header(0x20, 0, b""),
            &header(0x20, 0x11, &[0; 12]),
        ] {
            assert_eq!(read(&[own, REQUEST].concat()).unwrap().0, ProxySender::Proxy, "{own:?}");
        }
    }

    #[test]
    fn a_header_without_a_client_is_refused() {
        for bytes in [
            b"PROXY TCP4 192.0.2.1 192.0.2.9 50000\r\n".to_vec(),
            b"PROXY TCP4 2001:db8::1 2001:db8::9 1 2\r\n".to_vec(),
            b"PROXY TCP4 192.0.2.1 192.0.2.9 1 65536\r\n".to_vec(),
            b"PROXY  TCP4 192.0.2.1 192.0.2.9 1 2\r\n".to_vec(),
            b"PROXY UDP4 192.0.2.1 192.0.2.9 1 2\r\n".to_vec(),
            [b"PROXY TCP4 ".to_vec(), vec![b'1'; 200]].concat(),
            // No family, datagrams, a socket of the file system, another version, a short address, a long header.
            header(0x21, 0x00, b""),
            header(0x21, 0x12, &[0; 12]),
            header(0x21, 0x31, &[0; 216]),
            header(0x11, 0x11, &[0; 12]),
            header(0x21, 0x11, &[0; 11]),
            header(0x21, 0x11, &vec![0; REST_BYTES_MAX + 1]),
        ] {
            assert_matches!(read(&bytes), Err(ProxyHeaderError::Damaged), "{bytes:?}");
        }
        assert_matches!(read(b"POST / HTTP/1.1\r\n\r\n"), Err(ProxyHeaderError::Missing));
        assert_matches!(read(&[0x16, 3, 1, 2, 0, 1, 0, 1, 0xfc, 3, 3, 0, 0]), Err(ProxyHeaderError::Missing));
        for ended in [&b""[..], b"PROXY TCP4 192.", &SIGNATURE, &header(0x21, 0x11, &[0; 12])[..20]] {
            assert_matches!(read(ended), Err(ProxyHeaderError::Ended(_)), "{ended:?}");
        }
    }

    proptest! {
        #[test]
        fn any_client_address_is_read_whatever_follows(source: IpAddr, more in proptest::collection::vec(any::<u8>(), 0..300)) {
            let connection = [&addresses(source, &more), REQUEST].concat();
            prop_assert_eq!(read(&connection).unwrap(), (ProxySender::Client(source.to_canonical()), REQUEST));
        }

        #[test]
        fn no_bytes_end_in_a_panic(
            start in prop_oneof![Just(&b""[..]), Just(&b"PROXY "[..]), Just(&b"PROXY TCP4 "[..]), Just(&SIGNATURE[..])],
            bytes in proptest::collection::vec(any::<u8>(), 0..200),
        ) {
            let connection = [start, &bytes].concat();
            if let Ok((_, rest)) = read(&connection) {
                prop_assert!(connection.ends_with(rest) && rest.len() < connection.len());
            }
        }

        #[test]
        fn an_altered_header_names_an_address_or_is_refused(place in 0_usize..28, byte: u8) {
            let mut header = addresses("192.0.2.1".parse().unwrap(), b"");
            header[place] = byte;
            if let Ok((ProxySender::Client(client), _)) = read(&header) {
                prop_assert!(client.is_ipv4() && (place >= 16 || client.to_string() == "192.0.2.1"));
            }
        }
    }
}
