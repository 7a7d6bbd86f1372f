//! Many requests on blocking connections. They are signed in advance, so that the client takes little of the machine.

use crate::Cluster;
use crate::sigv4::{self, Signer};
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;
use std::time::{Duration, Instant};

/// Signed requests to one Region.
#[derive(Debug)]
pub struct Requests {
    /// Address of the Region's API.
    pub address: String,
    /// The requests as they are sent.
    pub texts: Vec<String>,
}

impl Requests {
    /// Signs requests to a Region of a development cluster.
    pub fn new(cluster: &Cluster, region: &str, operation: &str, bodies: impl Iterator<Item = String>) -> Self {
        Self::to(cluster.api(region), &Signer::administrator(region), operation, bodies)
    }

    /// Signs requests to any address.
    pub fn to(address: String, signer: &Signer, operation: &str, bodies: impl Iterator<Item = String>) -> Self {
        let time = sigv4::time(0);
        let (key, target) = (signer.signing_key(&time[..8]), format!("TrentService.{operation}"));
        let json = "application/x-amz-json-1.1";
        let headers = [("content-type", json), ("host", &address), ("x-amz-date", &time), ("x-amz-target", &target)];
        let head: String = headers.iter().map(|(name, value)| format!("{name}: {value}\r\n")).collect();
        let texts = bodies.map(|body| {
            let (signed, length) = (signer.authorization_with(&key, &time, &headers, body.as_bytes()), body.len());
            format!("POST / HTTP/1.1\r\n{head}authorization: {signed}\r\ncontent-length: {length}\r\n\r\n{body}")
        });
        Self { texts: texts.collect(), address }
    }

    /// Sends all requests, which must succeed, and returns the bodies of the answers in order.
    pub fn send(&self, connections: usize) -> Vec<String> {
        std::thread::scope(|scope| {
            let shares = self.texts.chunks(self.texts.len().div_ceil(connections));
            let threads: Vec<_> =
                shares.map(|share| scope.spawn(|| share.iter().map(self.connect()).collect::<Vec<_>>())).collect();
            threads.into_iter().flat_map(|thread| thread.join().unwrap()).collect()
        })
    }

    /// Sends all requests on one connection, and returns how long each took.
    pub fn times(&self) -> Vec<Duration> {
        let mut exchange = self.connect();
        let time = |text| {
            let started = Instant::now();
            exchange(text);
            started.elapsed()
        };
        self.texts.iter().map(time).collect()
    }

    /// Opens a connection. Returns a function that sends a request on it and returns the body of the answer.
    fn connect(&self) -> impl FnMut(&String) -> String {
        let socket = TcpStream::connect(&self.address).unwrap();
        socket.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
        let mut reader = BufReader::new(socket);
        move |text| {
            reader.get_mut().write_all(text.as_bytes()).unwrap();
            let mut head = String::with_capacity(512);
            while reader.read_line(&mut head).unwrap() > "\r\n".len() {}
            let mut body = vec![0; body_length(&head)];
            reader.read_exact(&mut body).unwrap();
            let body = String::from_utf8(body).unwrap();
            assert!(head.starts_with("HTTP/1.1 200"), "{body}");
            body
        }
    }
}

/// Returns a text member of an answer, at any depth.
pub fn member(body: &str, name: &str) -> Option<String> {
    Some(body.split_once(&format!("\"{name}\":\""))?.1.split_once('"')?.0.to_owned())
}

/// Returns the length that the head of an answer announces.
pub fn body_length(head: &str) -> usize {
    head.rsplit_once("Content-Length: ").and_then(|(_, rest)| rest.lines().next()).unwrap().parse().unwrap()
}
