//! Tokens of OpenID Connect providers: what a pod or a CI job shows to `AssumeRoleWithWebIdentity` instead of an access
//! key.
//!
//! A pure function: token, configured issuers and time in, a [`WebIdentity`] or the reason out. Nothing else makes a
//! [`WebIdentity`], so the token of each one has been verified. See `OVERVIEW.md`.

#![deny(clippy::indexing_slicing)]

mod condition_claims;
mod es512;
mod issuer;
mod keys;
mod session_claims;
mod token;

pub use issuer::{IssuerError, TokenIssuer, TokenIssuers};
pub use token::{CLOCK_SKEW_MAX, TOKEN_BYTES_MAX, TokenError, TokenKey, WebIdentity};
