//! [`MessageStream`]: the type of all streams of requests and answers.

use futures_util::stream::BoxStream;
use tonic::Status;

/// One direction of a streaming call, wherever its messages come from.
pub type MessageStream<T> = BoxStream<'static, Result<T, Status>>;
