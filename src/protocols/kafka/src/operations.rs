//! [`Operations`]: what this front end needs from a broker.

use bytes::Bytes;
use futures_util::future::BoxFuture;
use std::any::Any;
use std::sync::Arc;
use std::time::Duration;
use thalweg_proto::internal::v1 as internal;
use thalweg_proto::{ApiError, v1};
use thalweg_types::access::{Operation, Principal, Resource, SaltedPassword, ScramMechanism};
use thalweg_types::queue::Holder;
use thalweg_types::stored_read::{StoredAnswer, StoredFetch};
use thalweg_types::topic_changes::SetAsideTopics;
use thalweg_types::transaction::{BatchToWrite, TransactionalWrite};
use thalweg_types::{Endpoint, LeaderEpoch, Offset, Timestamp, TopicId, TopicName, TopicPartition};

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

/// The controllers' Raft group.
#[derive(Debug)]
pub struct Quorum {
    /// What the controllers have answered.
    pub state: internal::DescribeQuorumResponse,
    /// When they have answered.
    pub at: Timestamp,
    /// The id and the address of each controller.
    pub endpoints: Vec<(u64, Endpoint)>,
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
            elect_leaders(ElectLeadersRequest) -> ElectLeadersResponse;
            reassign_partitions(ReassignPartitionsRequest) -> ReassignPartitionsResponse;
            list_reassignments(ListReassignmentsRequest) -> ListReassignmentsResponse;
            unregister_broker(UnregisterBrokerRequest) -> UnregisterBrokerResponse;
            add_voter(AddVoterRequest) -> AddVoterResponse;
            remove_voter(RemoveVoterRequest) -> RemoveVoterResponse;
            heartbeat(HeartbeatRequest) -> HeartbeatResponse;
            commit_offsets(CommitOffsetsRequest) -> CommitOffsetsResponse;
            fetch_offsets(FetchOffsetsRequest) -> FetchOffsetsResponse;
            delete_offsets(DeleteOffsetsRequest) -> DeleteOffsetsResponse;
            list_groups(ListGroupsRequest) -> ListGroupsResponse;
            describe_groups(DescribeGroupsRequest) -> DescribeGroupsResponse;
            delete_groups(DeleteGroupsRequest) -> DeleteGroupsResponse;
            reset_offsets(ResetOffsetsRequest) -> ResetOffsetsResponse;
            describe_queue(DescribeQueueRequest) -> DescribeQueueResponse;
            configure_queue(ConfigureQueueRequest) -> ConfigureQueueResponse;
            end_transaction(EndTransactionRequest) -> EndTransactionResponse;
            end_in_epoch(EndTransactionRequest) -> EndTransactionResponse;
            list_transactions(ListTransactionsRequest) -> ListTransactionsResponse;
            describe_transactions(DescribeTransactionsRequest) -> DescribeTransactionsResponse;
            add_access_rules(AddAccessRulesRequest) -> AddAccessRulesResponse;
            remove_access_rules(RemoveAccessRulesRequest) -> RemoveAccessRulesResponse;
            list_access_rules(ListAccessRulesRequest) -> ListAccessRulesResponse;
            set_quota(SetQuotaRequest) -> SetQuotaResponse;
            list_quotas(ListQuotasRequest) -> ListQuotasResponse;
            list_users(ListUsersRequest) -> ListUsersResponse;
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

    /// Appends batches to partitions that the broker leads. With `replicated_within`,
    /// the caller waits for the in-sync replicas for at most that time.
    fn append<'a>(
        &'a self,
        batches: Vec<BatchToWrite<'a>>,
        replicated_within: Option<Duration>,
    ) -> BoxFuture<'a, Vec<Result<Appended, ApiError>>>;

    /// The records for which a topic has refused a batch, each with its index and its error.
    fn invalid_records(&self, topic: &str, batch: &[u8]) -> Vec<(i32, ApiError)>;

    /// Waits a few seconds at most until readers can see the records that `acks=1` has acknowledged, in those of the
    /// partitions that have no other replica in sync.
    fn wait_until_readable<'a>(&'a self, partitions: &'a [(&'a str, i32)]) -> BoxFuture<'a, ()>;

    /// The leader epoch of the record at an offset, if the broker leads the partition and knows it.
    fn epoch_of_record(&self, topic: &str, partition: i32, offset: Offset) -> Option<LeaderEpoch>;

    /// The leader epoch of the last copied record, if the broker leads the partition and it is a mirror. Its next
    /// records can have a lower epoch than its leader.
    fn last_mirrored_epoch(&self, topic: &str, partition: i32) -> Option<LeaderEpoch>;

    /// The producers that the broker's replica of a partition knows, whether or not it leads.
    fn producers_of_replica(&self, topic: &str, partition: i32) -> Result<Vec<v1::ProducerState>, ApiError>;

    /// The name of the topic with this id. No right is checked.
    fn topic_name(&self, id: TopicId) -> Option<String>;

    /// The names of all topics. No right is checked.
    fn topic_names(&self) -> Vec<TopicName>;

    /// The first offset of a partition that the broker leads.
    fn log_start(&self, topic: &str, partition: i32) -> Option<Offset>;

    /// The topics that are set aside. No right is checked.
    fn set_aside_topics(&self) -> BoxFuture<'_, Arc<SetAsideTopics>>;

    /// Describes the controllers' Raft group.
    fn describe_quorum(&self) -> Outcome<'_, Quorum>;

    /// Reads batches as they are stored. `None` if the read continues a session that the broker has dropped.
    fn fetch_stored(&self, request: StoredFetch) -> BoxFuture<'_, Option<StoredAnswer<ApiError>>>;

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

    /// Checks that the broker leads a partition. No right is checked.
    fn check_leader(&self, topic: &str, partition: i32) -> Result<(), ApiError>;

    /// Takes a step of a share consumer: a heartbeat, settlements, or the end of its session or membership.
    fn share_step(
        &self,
        group: String,
        step: internal::queue_call::Step,
    ) -> Outcome<'_, internal::QueueReply>;

    /// Locks records of a queue. Returns the duration of the locks in milliseconds, and the locked records of each
    /// partition with the batches that contain them.
    fn share_fetch<'a>(
        &'a self,
        group: &'a str,
        wanted: internal::LockRecords,
    ) -> Outcome<'a, (u32, Vec<(internal::LockedRecords, Bytes)>)>;

    /// A value that tells a queue, when it is dropped, that the connection of this holder is gone.
    fn share_session(&self, group: &str, holder: Holder) -> Box<dyn Any + Send>;

    /// Adds partitions to the transaction of a transactional id, producer id and epoch: all or none. Returns for each
    /// why it cannot be added.
    fn add_to_transaction<'a>(
        &'a self,
        transaction: (&'a str, i64, i16),
        partitions: &'a [(&'a str, i32)],
    ) -> Outcome<'a, Vec<Result<(), ApiError>>>;

    /// Appends batches of a transaction. The caller waits for the in-sync replicas for at most `within`.
    fn append_in_transaction<'a>(
        &'a self,
        write: TransactionalWrite<'a>,
        within: Duration,
    ) -> BoxFuture<'a, Vec<Result<Appended, ApiError>>>;

    /// Commits offsets in a transaction. With `only_verifies`, the group must be part of it. A commit without
    /// offsets only adds the group.
    fn add_offsets(
        &self,
        request: v1::AddOffsetsRequest,
        only_verifies: bool,
    ) -> Outcome<'_, v1::AddOffsetsResponse>;

    /// Sets a user's keys for these mechanisms, or removes those without a password: all or none.
    fn set_scram(
        &self,
        user: Principal,
        passwords: Vec<(ScramMechanism, Option<SaltedPassword>)>,
    ) -> Outcome<'_, ()>;

    /// The numbers of partitions and replicas that a new topic gets by default, if the controllers tell them.
    fn topic_defaults(&self) -> Outcome<'_, Option<v1::CreateTopicResult>>;

    /// Whether the broker checks access at all.
    fn checks_access(&self) -> bool;

    /// The caller, if access is checked.
    fn reader(&self) -> Option<thalweg_types::access::Reader>;

    /// Checks a right of the caller. The audit log notes a refusal.
    fn check(&self, operation: Operation, resource: Resource<'_>) -> Result<(), ApiError>;

    /// Whether the caller has a right. The audit log notes nothing.
    fn may(&self, operation: Operation, resource: Resource<'_>) -> bool;

    /// Writes a refusal to the audit log that has another reason than the rules.
    fn audit_refusal(&self, operation: Operation, resource: Resource<'_>, why: &str);

    /// How long the caller's next request of this kind must wait for its quota, in milliseconds.
    fn throttle_time_ms(&self) -> i32;

    /// A random number, for the id of a member.
    fn random(&self) -> u128;
}
