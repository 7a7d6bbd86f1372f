//! The code that is generated from `proto/`. It is committed, so that a build needs no compiler for `.proto` files.
//! `cargo test -p kms-proto --test suite generated_code` rewrites it.
#![expect(missing_docs, clippy::all, reason = "generated code; the documentation is in the .proto files")]

/// Encoded `FileDescriptorSet` of all services, for gRPC reflection.
pub const FILE_DESCRIPTOR_SET: &[u8] = include_bytes!("generated/descriptors.bin");

/// The data plane and Promote.
pub mod kms {
    pub mod v1;
}

/// The API for operators.
pub mod cluster {
    pub mod v1;
}

/// The service that Kubernetes' API server calls on a KMS plugin.
pub mod kubernetes {
    pub mod v2;
}

/// The protocol between Regions.
pub mod peer {
    pub mod v1;
}

/// The persisted formats.
pub mod state {
    pub mod v1;
}
