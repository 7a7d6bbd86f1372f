//! The checks of the fuzz targets, and their seeds from `tests/vectors`.
//!
//! Each module is a target. Its `check` panics if the product mishandles an input, and returns whether the product
//! accepted the input. Its `seeds` returns inputs that the product accepts.

pub mod audit_line;
pub mod audit_record;
pub mod aws_profiles;
pub mod backup_file;
pub mod ciphertext_blob;
pub mod control_log;
pub mod policy;
pub mod proxy_header;
pub mod regional_log;
pub mod sigv4_header;
pub mod sigv4_query;
pub mod xks_request;

mod audit_log;
mod signed_request;
mod vectors;

#[cfg(test)]
mod tests;
