//! The pages. Each turns a [`crate::visit::Visit`] into the fields of its template.

pub(crate) mod access;
pub(crate) mod audit;
pub(crate) mod drills;
pub(crate) mod explanation;
pub(crate) mod key;
pub(crate) mod keys;
pub(crate) mod moving;
pub(crate) mod overview;
pub(crate) mod readiness;
pub(crate) mod region;
pub(crate) mod review;
pub(crate) mod search;
