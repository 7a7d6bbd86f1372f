//! Writes the names of headers in HTTP/1.1 responses with AWS's capitalisation. HTTP ignores case, but some clients do
//! not: libmongocrypt requires exactly `Content-Length`.

use crate::{plain_http_server, serve_http};
use bytes::Bytes;
use http::{Extensions, Response};
use std::future::ready;
use std::sync::Arc;
use std::sync::mpsc;
use std::time::Duration;
use tokio::io::AsyncWriteExt as _;

/// A request with the names that AWS does not write in title case. The server's `title_case_headers` writes the others.
const SPECIMEN: &[u8] = b"GET / HTTP/1.1\r\nx-amzn-RequestId: 1\r\nx-amzn-ErrorType: 1\r\nConnection: close\r\n\r\n";

/// The names that are not in title case.
#[derive(Clone, Debug)]
pub struct HeaderNames(Arc<Extensions>);

impl HeaderNames {
    /// Lets hyper parse the names in a request. Its server takes the spelling of names in a response from an extension
    /// with a private type, which only its parser creates
    /// (`hyper::server::conn::http1::Builder::preserve_header_case`).
    pub async fn of_aws() -> Self {
        let (mut client, socket) = tokio::io::duplex(SPECIMEN.len() * 4);
        let (parsed, spelling) = mpsc::channel();
        let mut server = plain_http_server(Duration::ZERO).http1_only();
        server.http1().preserve_header_case(true);
        let server = serve_http(&server, Box::new(socket), None, move |request| {
            drop(parsed.send(request.into_parts().0.extensions));
            Box::pin(ready(Response::default()))
        });
        // Neither can fail in memory. Without the extension these names would be in title case too.
        let (_written, _served) = tokio::join!(client.write_all(SPECIMEN), server);
        Self(Arc::new(spelling.try_recv().unwrap_or_default()))
    }

    /// Lets the server send the response's names in this spelling, by replacing its extensions. HTTP/2 has only lower-case
    /// names and ignores it.
    pub fn spell(&self, answer: &mut Response<Bytes>) {
        *answer.extensions_mut() = Extensions::clone(&self.0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::http_server;
    use futures::future::BoxFuture;
    use http_body_util::Full;
    use tokio::io::AsyncReadExt as _;

    #[tokio::test]
    async fn names_of_headers_are_spelt_as_aws_spells_them() {
        let names = HeaderNames::of_aws().await;
        let (mut client, server) = tokio::io::duplex(4_096);
        let answer = move |_| -> BoxFuture<'static, _> {
            let answer = Response::builder().header("content-type", "text/xml").header("x-amzn-requestid", "1");
            let mut answer = answer.body(Bytes::from_static(b"ok")).unwrap();
            names.spell(&mut answer);
            Box::pin(ready(answer.map(Full::new)))
        };
        client.write_all(b"GET / HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n").await.unwrap();
        serve_http(&http_server(Duration::from_secs(10)), Box::new(server), None, answer).await.unwrap();
        let mut answer = String::new();
        client.read_to_string(&mut answer).await.unwrap();
        let mut found: Vec<&str> = answer.lines().filter_map(|line| Some(line.split_once(": ")?.0)).collect();
        found.sort_unstable();
        assert_eq!(found, ["Connection", "Content-Length", "Content-Type", "Date", "x-amzn-RequestId"], "{answer}");
    }
}
