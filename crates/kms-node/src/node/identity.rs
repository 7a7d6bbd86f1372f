//! The callers that this Region accepts: the directory of principals, its lease, and the keys of identity providers.

pub(crate) mod identities;
pub(crate) mod issuers;
pub(crate) mod lease;

use identities::KnownPrincipals;
use issuers::Issuers;
use lease::StoredLease;
use std::sync::Arc;

/// What authenticates callers.
#[derive(Debug)]
pub(crate) struct Identity {
    /// The principals of the directory and of the file.
    pub(crate) known: Arc<KnownPrincipals>,
    /// The lease on the directory.
    pub(crate) lease: Arc<StoredLease>,
    /// The keys of identity providers.
    pub(crate) issuers: Arc<Issuers>,
    /// The operators that this Region has lately tried to list.
    pub(crate) new_operators: crate::grpc::NewOperators,
}
