//! The modules that `build.rs` generates from `proto/`.
#![expect(missing_docs, clippy::all, reason = "generated code; the documentation is in the .proto files")]

/// The data plane and Promote.
pub mod kms {
    /// Version 1.
    pub mod v1 {
        tonic::include_proto!("meridian.kms.v1");
    }
}

/// The API for operators.
pub mod cluster {
    /// Version 1.
    pub mod v1 {
        tonic::include_proto!("meridian.cluster.v1");
    }
}

/// The protocol between Regions.
pub mod peer {
    /// Version 1.
    pub mod v1 {
        tonic::include_proto!("meridian.peer.v1");
    }
}

/// The persisted formats.
pub mod state {
    /// Version 1.
    pub mod v1 {
        tonic::include_proto!("meridian.state.v1");
    }
}
