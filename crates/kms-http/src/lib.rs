//! The HTTP server of all listeners, its limits on request bodies, the PROXY protocol, and the HTTP client.
//!
//! hyper is generic, so the crate that uses it compiles it. This crate is compiled for speed, unlike the binary.

mod bodies;
mod client;
mod header_names;
mod proxy_header;
mod server;
mod streams;

pub use bodies::{Allowance, Bodies, BodyError, Held, discard};
pub use client::{HttpClient, HttpError};
pub use header_names::HeaderNames;
pub use proxy_header::{ProxyHeaderError, ProxySender, read_proxy_header, skip_proxy_header};
pub use server::{Socket, http_server, plain_http_server, serve_http};
pub use streams::StreamExecutor;
