//! The AWS protocols: SigV4, JSON 1.1 and the table of error codes.
//!
//! STS, IAM, CloudTrail's LookupEvents and CloudWatch's figures of keys are served beside KMS. [`Xks`] answers
//! AWS KMS itself, as its external key store.
//!
//! [`Api::handle`] turns an HTTP request into a call of [`kms_service::Service`] and its answer back into an HTTP
//! response. Every request is authenticated before its body is parsed. Every failure is an AWS error. This crate opens
//! no sockets, accesses no storage, and makes no decisions about keys.

mod answer;
mod cbor;
mod cloudtrail;
mod cloudwatch;
mod error;
mod handler;
mod iam;
mod issuer_keys;
mod json;
mod next_token;
mod operations;
mod path;
mod principals;
mod session_cache;
mod sigv4;
mod sts;
mod tagging;
mod xks;

pub use cloudtrail::{CloudTrailFault, CloudTrailOperation, EventHistory, HistoryFault};
pub use cloudwatch::{
    CloudWatchFault, CloudWatchOperation, CloudWatchProtocol, FiguresFault, KeyFigures, KnownMetrics,
};
pub use error::{ErrorRow, Fault, MessageMember, WireError};
pub use handler::agent::{CANNOT_SIGN, FAILOVER_CHECK, FAILOVER_FROM, KEY_REGIONS};
pub use handler::{
    Api, ApiOperation, BODY_BYTES_MAX, BodyUse, Content, Outcome, Protocol, RequestIds, RequestKind, refusal,
};
pub use iam::IamOperation;
pub use issuer_keys::IssuerKeys;
pub use json::blob_codec;
pub use principals::{DuplicateAccessKey, Principal, Principals};
pub use sigv4::relay::{SignedRequest, SigningSecret};
pub use sigv4::{CLOCK_SKEW_MAX, DateFault, ScopeFault, SignatureFault, Verifier as SignatureVerifier};
pub use sts::StsOperation;
pub use xks::{
    XKS_BODY_BYTES_MAX, XKS_INVALID_CALL, XKS_PATH, Xks, XksCall, XksFault, XksOperation, XksOutcome, XksRequest,
};
