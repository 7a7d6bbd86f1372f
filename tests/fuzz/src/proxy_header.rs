//! The header of the PROXY protocol. An input is the start of a connection.

use futures::FutureExt as _;
use kms_http::{ProxyHeaderError, ProxySender, read_proxy_header};
use std::assert_matches;
use std::net::IpAddr;

const SIGNATURE: &[u8] = b"\r\n\r\n\0\r\nQUIT\n";

/// Returns the sender and the length of the header.
fn read(connection: &[u8]) -> Result<(ProxySender, usize), ProxyHeaderError> {
    let mut rest = connection;
    let sender = read_proxy_header(&mut rest).now_or_never().expect("bytes in memory are ready")?;
    Ok((sender, connection.len() - rest.len()))
}

/// Returns the headers of both versions for a client.
fn headers(client: IpAddr) -> [Vec<u8>; 2] {
    let (name, family, address) = match client {
        IpAddr::V4(address) => ("TCP4", 0x11, address.octets().to_vec()),
        IpAddr::V6(address) => ("TCP6", 0x21, address.octets().to_vec()),
    };
    let rest = [&address[..], &address, &[0xc3, 0x50, 0x01, 0xbb]].concat();
    let length = u16::try_from(rest.len()).unwrap().to_be_bytes();
    [
        format!("PROXY {name} {client} {client} 50000 443\r\n").into_bytes(),
        [SIGNATURE, &[0x21, family], &length, &rest].concat(),
    ]
}

/// Checks that a header ends where the protocol says, and that both versions give the same address for its client.
pub fn check(input: &[u8]) -> bool {
    let Ok((sender, length)) = read(input) else { return false };
    let end = match input.strip_prefix(SIGNATURE) {
        Some(rest) => SIGNATURE.len() + 4 + usize::from(u16::from_be_bytes([rest[2], rest[3]])),
        None => input.windows(2).position(|pair| pair == b"\r\n").unwrap() + 2,
    };
    assert_eq!(length, end, "the header and nothing else is read");
    assert_eq!(read(&input[..length]).unwrap(), (sender, length));
    assert_matches!(read(&input[..length - 1]), Err(ProxyHeaderError::Ended(_)));
    if let ProxySender::Client(client) = sender {
        for header in headers(client) {
            assert_eq!(read(&header).unwrap(), (sender, header.len()));
        }
    }
    true
}

/// Returns headers of both versions, each before a request.
pub fn seeds() -> Vec<Vec<u8>> {
    let clients = ["192.0.2.1", "2001:db8::1", "::ffff:192.0.2.1"].map(|client| headers(client.parse().unwrap()));
    let own = [b"PROXY UNKNOWN\r\n".to_vec(), [SIGNATURE, &[0x20, 0, 0, 0]].concat()];
    clients.into_iter().flatten().chain(own).map(|header| [&header[..], b"GET / HTTP/1.1\r\n"].concat()).collect()
}
