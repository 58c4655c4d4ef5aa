//! [`ShardMachine`]: the interface between a shard and its task. Groups and transactions implement it.

use crate::shard::{CallId, ClusterTopics, Now, WriteId};
use std::sync::Arc;
use std::time::Duration;
use thalweg_core::LeaseEpoch;
use thalweg_core::group::records::RecordError;
use thalweg_core::metadata::command::Refusal;
use thalweg_proto::internal::v1::group_reply::Reply;

/// An encoded record: key and value.
pub type Encoded = (Vec<u8>, Option<Vec<u8>>);

/// A call id and its reply.
pub type CallResult = (CallId, Result<Reply, Refusal>);

/// A request to a shard.
pub trait ShardRequest: std::fmt::Debug + Send + 'static {
    /// The approximate size in bytes.
    fn bytes(&self) -> usize;
    /// Whether the request causes a write, or waits for one.
    fn needs_write(&self) -> bool;
    /// Whether the request stays in memory until it is answered.
    fn is_kept(&self) -> bool;
}

/// The state machine of one shard: pure code without network, log or clock. Its task feeds it, writes its
/// records with acks=all, and sends its replies.
pub trait ShardMachine: Sized + Send + 'static {
    /// The requests to the shard.
    type Call: ShardRequest;

    /// The internal topic of these shards.
    const TOPIC: &'static str;
    /// Whether large batches of records are compressed.
    const COMPRESSES: bool;

    /// Applies one record of the log while the shard is loaded.
    ///
    /// Errors: the record is damaged.
    fn replay(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<(), RecordError>;
    /// Starts the shard after it is loaded.
    fn start(&mut self, now: Now);
    /// If set, this lease cannot be used: the shard needs one with an epoch above this one.
    fn needs_lease_above(&self) -> Option<LeaseEpoch> {
        None
    }

    /// Handles a call. The reply may come later.
    fn handle(&mut self, id: CallId, call: Self::Call, topics: &ClusterTopics, now: Now);
    /// The caller of this call is gone.
    fn cancel(&mut self, id: CallId, topics: &ClusterTopics, now: Now);
    /// The time of this call is over. Returns the error for the caller if the call has not been executed.
    fn expire(&mut self, id: CallId) -> Option<Refusal> {
        let _ = id;
        None
    }
    /// Handles new metadata.
    fn topics_changed(&mut self, topics: &Arc<ClusterTopics>, now: Now);
    /// When [`tick`](Self::tick) must be called, as [`Now::mono`].
    fn next_wake(&self) -> Option<Duration>;
    /// Handles all timers that are due.
    fn tick(&mut self, topics: &ClusterTopics, now: Now);
    /// The whole process stood still for this time, so callers could not be heard.
    fn postpone(&mut self, time: Duration) {
        let _ = time;
    }

    /// Removes and returns the replies that can be sent.
    fn take_replies(&mut self) -> Vec<CallResult>;
    /// Removes and encodes the unwritten records. Returns the last write among them, or `None` if there is
    /// none. A write may have no record: then it only asks whether this process still owns the log.
    fn take_writes(&mut self) -> Option<(WriteId, Vec<Encoded>)>;
    /// Whether there are unwritten records.
    fn has_writes(&self) -> bool;
    /// The approximate bytes of unwritten records, and of replies that wait for a write.
    fn backlog_bytes(&self) -> usize;
    /// All writes up to this one are durable.
    fn durable(&mut self, upto: WriteId, now: Now);
}
