//! The gRPC API of Thalweg: generated messages and services, and their conversion to and from the domain.
#![forbid(unsafe_code)]

pub mod access;
pub mod calls;
pub mod codec;
#[cfg(test)]
mod descriptors;
pub mod error;
pub mod features;
mod header;
pub mod item_errors;
mod lag;
pub mod plain;
mod queue;
mod reply;
pub mod scan;
pub mod schema_calls;
mod secrets;
pub mod topic_ids;
mod transaction_writes;
mod unary;

pub use error::{ApiError, Detail, grpc_code};
pub use queue::PriorityBacklog;

/// The gRPC header with the epoch of the coordinator's lease, in decimal. A coordinator sends it when it
/// writes to an internal topic.
pub const LEASE_EPOCH_HEADER: &str = "thalweg-lease-epoch";

/// The public API, package `thalweg.v1`.
#[allow(
    missing_docs,
    clippy::all,
    clippy::unwrap_used,
    reason = "generated code; its comments are the protos'"
)]
pub mod v1 {
    include!("generated/thalweg.v1.rs");
}

/// The messages between the services, package `thalweg.internal.v1`.
pub mod internal {
    /// Messages of the public API that internal messages contain.
    pub use super::v1::{Error, OffsetRange};

    #[allow(
        missing_docs,
        clippy::all,
        clippy::unwrap_used,
        reason = "generated code; its comments are the protos'"
    )]
    pub mod v1 {
        include!("generated/thalweg.internal.v1.rs");
    }
}

/// All protos of this crate as an encoded `FileDescriptorSet`, for reflection.
pub const FILE_DESCRIPTOR_SET: &[u8] = include_bytes!("generated/thalweg_descriptor.bin");
