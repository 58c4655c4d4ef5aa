//! [`ShardMachine`]: the interface between a shard and its task. Groups, transactions and the schema
//! log implement it.

use crate::shard::{CallId, ClusterTopics, Now, WriteId};
use std::sync::Arc;
use std::time::Duration;
use thalweg_proto::internal::v1::group_reply::Reply;
use thalweg_types::shard::RecordError;
use thalweg_types::{LeaseEpoch, Refusal};

/// An encoded record: key and value.
pub type Encoded = (Vec<u8>, Option<Vec<u8>>);

/// A call id and its reply.
pub type CallResult = (CallId, Result<Reply, Refusal>);

/// A request to a shard. The shard's task uses these methods to bound its memory. Each depends only on the
/// request, and not on the state of the shard.
pub trait ShardRequest: std::fmt::Debug + Send + 'static {
    /// The approximate size in bytes. It counts against a limit while the request waits for the shard to load.
    fn bytes(&self) -> usize;
    /// Whether the request may cause a write, or wait for one. The task refuses such requests while the
    /// shard's backlog is full.
    fn needs_write(&self) -> bool;
    /// Whether the request stays in memory until its reply is sent. If not, the task releases most of the
    /// request's share of the call budget as soon as the shard has handled it.
    fn is_kept(&self) -> bool;
}

/// The state machine of one shard: pure code without network, log or clock. Its task feeds it, writes its
/// records with acks=all, and sends its replies.
///
/// The task promises:
/// - It calls [`replay`](Self::replay) for each record in the order of the log, then [`start`](Self::start)
///   once, then [`topics_changed`](Self::topics_changed). Calls come only after that.
/// - It writes records in the order in which it took them, and reports them as [`durable`](Self::durable) in
///   that order.
/// - It drops the machine when the lease ends or a write fails permanently, and fails the pending calls. So a
///   machine never has to undo a change.
///
/// An implementation must:
/// - return at most one reply for each call, and acknowledge a change only when it is durable;
/// - order its records so that every prefix of the log is a valid state, because a write can be cut off;
/// - never block.
pub trait ShardMachine: Sized + Send + 'static {
    /// The requests to the shard.
    type Call: ShardRequest;

    /// The internal topic of these shards.
    const TOPIC: &'static str;
    /// Whether large batches of records are compressed.
    const COMPRESSES: bool;

    /// Applies one record of the log while the shard is loaded. Must accept lease markers, and the records of
    /// all releases.
    ///
    /// Errors: the record is damaged. The task then drops the machine, and loads a new one after a pause.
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
