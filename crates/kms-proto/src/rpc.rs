//! Connects the generated clients and services to tonic.
//!
//! tonic's code for a call is generic over both message types, so its own generator compiles that code again for every
//! method. Here unary calls pass their messages to tonic without their types, and all of them share one instance.

mod client;
mod codec;
mod server;

pub(crate) use client::Client;
pub use server::{HttpReply, Service, unknown_method};

/// The pending result of a call.
pub type Reply<'a, A> = futures::future::BoxFuture<'a, tonic::Result<tonic::Response<A>>>;

/// The messages with which a service answers a streaming call.
pub type Messages<A> = futures::stream::BoxStream<'static, tonic::Result<A>>;
