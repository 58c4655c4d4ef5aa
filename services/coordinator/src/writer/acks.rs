//! The leader's responses to the batches that a shard writes.

use thalweg_proto::ApiError;
use thalweg_types::{ErrorCode, Offset};

/// Maximum number of batches that are sent and not acknowledged. A broker remembers this many batches of a
/// producer, so that each can be sent again.
pub const MAX_IN_FLIGHT: usize = 5;

/// The leader's response to one batch.
#[derive(Debug)]
pub struct AppendAck {
    /// The number of the batch.
    pub id: u64,
    /// The batch's base offset once it is durable, or an error.
    pub outcome: Result<Offset, ApiError>,
}

/// Why a stream returns no more acks.
#[derive(Debug, Clone)]
pub enum StreamError {
    /// A message was too large for the broker. Each writer must open its own stream.
    UseOwnStream,
    /// Any other error.
    Failed(ApiError),
}

impl StreamError {
    /// A temporary error.
    pub fn retriable(message: &str) -> StreamError {
        StreamError::Failed(ApiError::new(ErrorCode::LeaderNotAvailable, message))
    }
}
