//! [`Operations`]: what this front end needs from a broker.

use bytes::Bytes;
use futures_util::future::BoxFuture;
use std::time::Duration;
use thalweg_core::stored_read::{StoredFetch, StoredPartition};
use thalweg_core::{LeaderEpoch, Offset, Timestamp, TopicPartition};
use thalweg_proto::internal::v1 as internal;
use thalweg_proto::{ApiError, v1};

/// The result of an operation that takes time.
pub type Outcome<'a, T> = BoxFuture<'a, Result<T, ApiError>>;

/// A batch that is in the leader's log.
pub struct Appended {
    /// The first record's offset.
    pub base_offset: Offset,
    /// The time that the records got, if the topic uses `LogAppendTime`.
    pub log_append_time: Timestamp,
    /// The first offset of the log.
    pub log_start: Offset,
    /// Ends when the in-sync replicas have the batch. `None` if the caller does not wait for them.
    pub replicated: Option<Outcome<'static, ()>>,
}

/// A data directory of the broker.
#[derive(Debug)]
pub struct LogDirectory {
    /// Its path.
    pub path: String,
    /// Whether the disk has failed.
    pub is_failed: bool,
    /// The size of the disk in bytes, if it is known.
    pub capacity_bytes: Option<u64>,
    /// The free bytes of the disk, if they are known.
    pub available_bytes: Option<u64>,
    /// The partitions in the directory, with their bytes.
    pub logs: Vec<(TopicPartition, u64)>,
}

/// Calls the macro `$each` with the operations that have one request and one answer of the public API.
#[macro_export]
macro_rules! with_api_operations {
    ($each:ident) => {
        $each! {
            metadata(MetadataRequest) -> MetadataResponse;
            init_producer(InitProducerRequest) -> InitProducerResponse;
            list_offsets(ListOffsetsRequest) -> ListOffsetsResponse;
            create_topics(CreateTopicsRequest) -> CreateTopicsResponse;
            delete_topics(DeleteTopicsRequest) -> DeleteTopicsResponse;
            create_partitions(CreatePartitionsRequest) -> CreatePartitionsResponse;
            delete_records(DeleteRecordsRequest) -> DeleteRecordsResponse;
            describe_configs(DescribeConfigsRequest) -> DescribeConfigsResponse;
            alter_configs(AlterConfigsRequest) -> AlterConfigsResponse;
            heartbeat(HeartbeatRequest) -> HeartbeatResponse;
            commit_offsets(CommitOffsetsRequest) -> CommitOffsetsResponse;
            fetch_offsets(FetchOffsetsRequest) -> FetchOffsetsResponse;
            delete_offsets(DeleteOffsetsRequest) -> DeleteOffsetsResponse;
            list_groups(ListGroupsRequest) -> ListGroupsResponse;
            describe_groups(DescribeGroupsRequest) -> DescribeGroupsResponse;
            delete_groups(DeleteGroupsRequest) -> DeleteGroupsResponse;
        }
    };
}

macro_rules! declare {
    ($($name:ident($Request:ident) -> $Answer:ident;)+) => {
        $(
            #[doc = concat!("Serves a [`v1::", stringify!($Request), "`].")]
            fn $name(&self, request: v1::$Request) -> Outcome<'_, v1::$Answer>;
        )+
    };
}

/// The operations of a broker, on behalf of the caller of one request. Each checks the caller's rights.
pub trait Operations: Send + Sync {
    with_api_operations!(declare);

    /// Appends one batch to a partition that the broker leads, before it returns. With `replicated_within`,
    /// the caller waits for the in-sync replicas for at most that time.
    fn append(
        &self,
        topic: &str,
        partition: i32,
        batch: Bytes,
        replicated_within: Option<Duration>,
    ) -> Result<Appended, ApiError>;

    /// Reads batches as they are stored. The results are in the order of the request.
    fn fetch_stored(&self, request: StoredFetch) -> BoxFuture<'_, Vec<Result<StoredPartition, ApiError>>>;

    /// The newest leader epoch of a partition that is not above `epoch`, and the offset at which it ends.
    /// `current` is the epoch in which the caller believes the broker to lead.
    fn epoch_end(
        &self,
        topic: &str,
        partition: i32,
        current: Option<i32>,
        epoch: LeaderEpoch,
    ) -> Result<Option<(LeaderEpoch, Offset)>, ApiError>;

    /// Describes the broker's data directories.
    fn log_directories(&self) -> Outcome<'_, Vec<LogDirectory>>;

    /// Takes a step of a member of a classic group.
    fn classic_group(&self, call: internal::ClassicCall) -> Outcome<'_, internal::ClassicReply>;

    /// A random number, for the id of a member.
    fn random(&self) -> u128;
}
