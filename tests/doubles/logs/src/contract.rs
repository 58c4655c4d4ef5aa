//! The contract of [`Logs`], as checks that panic. Each needs a new [`Fixture`] and a paused clock.
//!
//! A fixture has one broker that always leads, so nothing here checks changes of the leader or followers.

use super::{ALL_BYTES, START_TIME, append_values, batch, read_values, records, transactional_batch, values};
use std::ops::Range;
use std::time::Duration;
use thalweg_cluster_logs::logs::{
    AppendRequest, Deadlines, FoundOffset, Isolation, Logs, MAX_PARTITIONS, NewRecords, OffsetQuery,
    OffsetsRequest, PartitionRef, ReadBatches, ReadPosition, ReadRequest, ReadSource,
};
use thalweg_proto::ApiError;
use thalweg_types::batch::BatchIter;
use thalweg_types::internal_topics::OFFSETS_TOPIC;
use thalweg_types::stored_read::Ends;
use thalweg_types::transaction::Outcome;
use thalweg_types::{ErrorCode, LeaderEpoch, Offset, PartitionId, ProducerId, TopicId};
use tokio::time::{Instant, timeout};

const TOPIC: &str = "orders";
const PRODUCER: ProducerId = ProducerId(7);
/// A call that has not ended after this time is waiting.
const SHORT_WAIT: Duration = Duration::from_secs(1);
const LONG_WAIT: Duration = Duration::from_secs(60);

/// An implementation of [`Logs`], and the changes that `Logs` cannot make. They concern partition 0.
pub trait Fixture {
    /// The implementation.
    fn logs(&self) -> &dyn Logs;
    /// Creates a topic. It is internal if it has the name of an internal topic.
    fn create_topic(&self, name: &str, partitions: i32, settings: &[(&str, &str)]) -> TopicId;
    /// Deletes a topic.
    fn delete_topic(&self, name: &str);
    /// Moves the log start.
    fn delete_records(&self, topic: &str, before: Offset) -> impl Future<Output = ()>;
    /// Begins the producer's only transaction, with one batch.
    fn begin_transaction(
        &self,
        topic: &str,
        producer: ProducerId,
        values: &[&str],
    ) -> impl Future<Output = ()>;
    /// Appends the marker of that transaction.
    fn end_transaction(
        &self,
        topic: &str,
        producer: ProducerId,
        outcome: Outcome,
    ) -> impl Future<Output = ()>;
}

/// Each partition counts its own offsets, and reads and lookups reflect every append that has returned.
pub async fn appends_are_ordered(fixture: &impl Fixture) {
    let logs = with_topic(fixture, 2);
    assert_eq!(append_values(logs, TOPIC, 0, &["a", "b"]).await, Offset(0)..Offset(2));
    assert_eq!(append_values(logs, TOPIC, 1, &["other"]).await, Offset(0)..Offset(1));
    let appended = append(logs, partition(0), NewRecords::Batch(batch(&["c"]))).await;
    assert_eq!(appended, Ok(Offset(2)..Offset(3)));

    assert_eq!(read_values(logs, TOPIC, 0).await, ["a", "b", "c"]);
    assert_eq!(look_up(logs, OffsetQuery::Latest, Isolation::ReadUncommitted).await, Some(Offset(3)));
}

/// Records pass the checks of a client's, and internal topics refuse them.
pub async fn invalid_appends_write_nothing(fixture: &impl Fixture) {
    let logs = with_topic(fixture, 1);
    fixture.create_topic("compacted", 1, &[("cleanup.policy", "compact")]);
    fixture.create_topic(OFFSETS_TOPIC, 1, &[]);
    let mut corrupt = batch(&["a"]).to_vec();
    *corrupt.last_mut().expect("a batch is not empty") ^= 1;
    let cases = [
        (TOPIC, plain(&[]), ErrorCode::InvalidRequest),
        (TOPIC, NewRecords::Batch(corrupt.into()), ErrorCode::CorruptBatch),
        (TOPIC, NewRecords::Batch(transactional_batch(PRODUCER, &["a"])), ErrorCode::InvalidRequest),
        ("compacted", plain(&["no key"]), ErrorCode::InvalidRequest),
        (OFFSETS_TOPIC, plain(&["a"]), ErrorCode::PolicyViolation),
    ];
    for (topic, records, expected) in cases {
        assert_eq!(append(logs, PartitionRef::named(topic, PartitionId(0)), records).await, Err(expected));
        assert!(read_values(logs, topic, 0).await.is_empty(), "{expected:?}");
    }
}

/// Beyond `max.message.bytes`, plain records become several batches, and an encoded batch is refused.
pub async fn only_plain_records_are_split(fixture: &impl Fixture) {
    let logs = fixture.logs();
    fixture.create_topic(TOPIC, 1, &[("max.message.bytes", "1000")]);
    let large = "x".repeat(600);
    let too_large = "x".repeat(1_000);
    for records in [NewRecords::Batch(batch(&[&large, &large])), plain(&[&large, &too_large])] {
        assert_eq!(append(logs, partition(0), records).await, Err(ErrorCode::MessageTooLarge));
    }

    assert_eq!(append_values(logs, TOPIC, 0, &[&large, &large]).await, Offset(0)..Offset(2));
    assert_eq!(BatchIter::new(&read(logs, from_offset(0)).await.bytes).count(), 2);
}

/// A read has whole batches within its limit, but always the first one.
pub async fn reads_return_whole_batches(fixture: &impl Fixture) {
    let logs = with_topic(fixture, 1);
    for pair in [["a", "b"], ["c", "d"], ["e", "f"]] {
        append_values(logs, TOPIC, 0, &pair).await;
    }
    let first = read(logs, ReadRequest::one(partition(0), Offset(1), 1)).await;
    assert_eq!(values(&first), ["a", "b"]);
    assert_eq!(first.next_offset, Offset(2));

    let two = read(logs, ReadRequest::one(partition(0), Offset(0), 3 * first.bytes.len() - 1)).await;
    assert_eq!(values(&two), ["a", "b", "c", "d"]);

    let mut rest = from_offset(two.next_offset.get());
    rest.partitions[0].last_epoch = two.last_epoch;
    assert_eq!(values(&read(logs, rest).await), ["e", "f"]);
}

/// Earlier partitions get their share of `max_bytes` first, each within its own limit.
pub async fn earlier_partitions_are_read_first(fixture: &impl Fixture) {
    let logs = with_topic(fixture, 3);
    for index in [0, 0, 1, 1, 2, 2] {
        append_values(logs, TOPIC, index, &["a"]).await;
    }
    let batch_bytes = batch(&["a"]).len();
    let mut request = from_start(&[2, 1, 0]);
    request.max_bytes = 3 * batch_bytes;
    request.partitions[0].max_bytes = Some(batch_bytes);

    let response = logs.read(request).await.expect("the request is valid");
    let mut counts = [0; 3];
    for read in &response.partitions {
        counts[read.index.get() as usize] = values(read.result.as_ref().expect("the partition exists")).len();
    }
    assert_eq!(counts, [0, 2, 1]);
}

/// A read waits for `min_bytes`.
pub async fn reads_wait_for_min_bytes(fixture: &impl Fixture) {
    let logs = with_topic(fixture, 1);
    let min_bytes = batch(&["a"]).len() + 1;
    let mut reading = Box::pin(read(logs, ReadRequest { min_bytes, max_wait: LONG_WAIT, ..from_offset(0) }));
    for value in ["a", "b"] {
        assert!(timeout(SHORT_WAIT, &mut reading).await.is_err(), "the read ended before {value}");
        append_values(logs, TOPIC, 0, &[value]).await;
    }
    assert_eq!(values(&timeout(SHORT_WAIT, reading).await.expect("the append ends the wait")), ["a", "b"]);
}

/// `max_wait` and the deadline each end the wait. A partition with nothing to read has no result.
pub async fn waits_are_limited(fixture: &impl Fixture) {
    let logs = with_topic(fixture, 1);
    let deadline = Some(Instant::now() + SHORT_WAIT);
    let by_deadline = ReadRequest { max_wait: LONG_WAIT, deadline, ..from_offset(0) };
    let by_max_wait = ReadRequest { max_wait: SHORT_WAIT, ..from_offset(0) };
    for request in [by_deadline, by_max_wait] {
        let response = timeout(LONG_WAIT / 2, logs.read(request)).await.expect("the wait ends");
        assert!(response.expect("the request is valid").partitions.is_empty());
    }
}

/// A dropped read frees its memory and takes no records away.
pub async fn a_dropped_read_has_no_effect(fixture: &impl Fixture) {
    let logs = with_topic(fixture, 1);
    append_values(logs, TOPIC, 0, &["a"]).await;
    let request = ReadRequest { min_bytes: 1_000, max_wait: LONG_WAIT, ..from_offset(0) };
    assert!(timeout(SHORT_WAIT, logs.read(request)).await.is_err());

    assert_eq!(logs.context().answers.used(), 0);
    assert_eq!(read_values(logs, TOPIC, 0).await, ["a"]);
}

/// Responses count against the broker's memory, and reads are refused while it is used up.
pub async fn reads_are_charged_and_throttled(fixture: &impl Fixture) {
    let logs = with_topic(fixture, 1);
    let budget = &logs.context().answers;
    append_values(logs, TOPIC, 0, &["a"]).await;
    let response = logs.read(from_offset(0)).await.expect("the request is valid");
    assert_eq!(budget.used(), batch(&["a"]).len());
    drop(response);

    let _all = budget.charge(budget.limit());
    assert_eq!(error_code(&logs.read(from_offset(0)).await), Some(ErrorCode::Throttled));
}

/// Only the offsets from the log start to the log end can be read.
pub async fn offsets_outside_the_log_are_refused(fixture: &impl Fixture) {
    let logs = with_topic(fixture, 1);
    append_values(logs, TOPIC, 0, &["a", "b"]).await;
    append_values(logs, TOPIC, 0, &["c"]).await;
    fixture.delete_records(TOPIC, Offset(2)).await;

    assert_eq!(read_error(logs, from_offset(-1)).await, Some(ErrorCode::InvalidRequest));
    assert_eq!(read_error(logs, from_offset(1)).await, Some(ErrorCode::OffsetOutOfRange));
    assert_eq!(read(logs, from_offset(2)).await.ends.log_start_offset, Offset(2));
    assert_eq!(read_error(logs, from_offset(3)).await, None);
    assert_eq!(read_error(logs, from_offset(4)).await, Some(ErrorCode::OffsetOutOfRange));
    assert_eq!(look_up(logs, OffsetQuery::Earliest, Isolation::ReadUncommitted).await, Some(Offset(2)));
    assert_eq!(logs.local_log_start(&partition(0)), Some(Offset(2)));
}

/// With a topic id, no call reaches a new topic of the same name.
pub async fn a_topic_id_names_one_topic(fixture: &impl Fixture) {
    let logs = fixture.logs();
    let old = PartitionRef { topic_id: Some(fixture.create_topic(TOPIC, 1, &[])), ..partition(0) };
    append_values(logs, TOPIC, 0, &["old"]).await;
    fixture.delete_topic(TOPIC);
    assert_eq!(read_error(logs, from_offset(0)).await, Some(ErrorCode::UnknownTopic));
    let new = PartitionRef { topic_id: Some(fixture.create_topic(TOPIC, 1, &[])), ..partition(0) };
    assert_eq!(append(logs, new, plain(&["new"])).await, Ok(Offset(0)..Offset(1)));

    assert_eq!(append(logs, old.clone(), plain(&["late"])).await, Err(ErrorCode::UnknownTopic));
    let request = ReadRequest::one(old.clone(), Offset(0), ALL_BYTES);
    assert_eq!(read_error(logs, request).await, Some(ErrorCode::UnknownTopic));
    let found = logs.offsets(latest(vec![old.clone()])).await.expect("the request is valid");
    assert_eq!(error_code(&found[0]), Some(ErrorCode::UnknownTopic));
    assert_eq!(logs.local_log_start(&old), None);
    assert_eq!(read_values(logs, TOPIC, 0).await, ["new"]);
}

/// A partition has its own error, which ends the wait of a read. Lookups keep the order of the request.
pub async fn a_partition_fails_alone(fixture: &impl Fixture) {
    let logs = with_topic(fixture, 2);
    append_values(logs, TOPIC, 1, &["a"]).await;

    let request = ReadRequest { min_bytes: 1_000, max_wait: LONG_WAIT, ..from_start(&[1, 9, 0]) };
    let response = timeout(SHORT_WAIT, logs.read(request)).await.expect("the error ends the wait");
    let mut reads = response.expect("the request is valid").partitions;
    reads.sort_by_key(|read| read.index);
    let errors: Vec<_> = reads.iter().map(|read| (read.index.get(), error_code(&read.result))).collect();
    assert_eq!(errors, [(1, None), (9, Some(ErrorCode::UnknownPartition))]);

    let found = logs.offsets(latest([1, 9, 0].map(partition).into())).await.expect("the request is valid");
    let found: Vec<_> = found.into_iter().map(|result| result.map_err(|error| error.code)).collect();
    let end = |offset| FoundOffset {
        offset: Some(Offset(offset)),
        acknowledged_end: Some(Offset(offset)),
        log_start: Some(Offset(0)),
        leader_epoch: LeaderEpoch(0),
    };
    assert_eq!(found, [Ok(end(1)), Err(ErrorCode::UnknownPartition), Ok(end(0))]);
}

/// A call for no partitions or too many fails as a whole.
pub async fn the_partition_count_is_limited(fixture: &impl Fixture) {
    let logs = with_topic(fixture, 1);
    for count in [0, MAX_PARTITIONS + 1] {
        let read = logs.read(from_start(&vec![0; count])).await;
        assert_eq!(error_code(&read), Some(ErrorCode::InvalidRequest));
        let found = logs.offsets(latest(vec![partition(0); count])).await;
        assert_eq!(error_code(&found), Some(ErrorCode::InvalidRequest));
    }
}

/// With `read_committed`, the log ends before an open transaction. Its marker leaves a gap.
pub async fn an_open_transaction_ends_the_committed_log(fixture: &impl Fixture) {
    let logs = with_topic(fixture, 1);
    append_values(logs, TOPIC, 0, &["before"]).await;
    fixture.begin_transaction(TOPIC, PRODUCER, &["inside"]).await;
    append_values(logs, TOPIC, 0, &["after"]).await;

    let stable = read(logs, committed()).await;
    let ends = Ends { log_start_offset: Offset(0), last_stable_offset: Offset(1), high_watermark: Offset(3) };
    assert_eq!(values(&stable), ["before"]);
    assert_eq!(stable.ends, ends);
    assert_eq!(read_values(logs, TOPIC, 0).await, ["before", "inside", "after"]);
    assert_eq!(look_up(logs, OffsetQuery::Latest, Isolation::ReadCommitted).await, Some(Offset(1)));
    assert_eq!(look_up(logs, OffsetQuery::Latest, Isolation::ReadUncommitted).await, Some(Offset(3)));

    fixture.end_transaction(TOPIC, PRODUCER, Outcome::Commit).await;
    let all = read(logs, committed()).await;
    assert_eq!(values(&all), ["before", "inside", "after"]);
    assert_eq!(all.next_offset, Offset(4));
}

/// An aborted transaction is a gap for `read_committed`. It ends only a wait with `LocalLeader`.
pub async fn an_aborted_transaction_is_a_gap(fixture: &impl Fixture) {
    let logs = with_topic(fixture, 1);
    fixture.begin_transaction(TOPIC, PRODUCER, &["aborted"]).await;
    fixture.end_transaction(TOPIC, PRODUCER, Outcome::Abort).await;
    assert_eq!(read_values(logs, TOPIC, 0).await, ["aborted"]);

    let nearest = ReadRequest { max_wait: LONG_WAIT, ..committed() };
    let at_leader = ReadRequest { source: ReadSource::LocalLeader, ..nearest.clone() };
    let gap = timeout(SHORT_WAIT, read(logs, at_leader)).await.expect("the gap ends the wait");
    assert!(gap.bytes.is_empty());
    assert_eq!(gap.next_offset, Offset(2));

    let mut reading = Box::pin(read(logs, nearest));
    assert!(timeout(SHORT_WAIT, &mut reading).await.is_err());
    append_values(logs, TOPIC, 0, &["next"]).await;
    assert_eq!(values(&reading.await), ["next"]);
}

/// With `LocalLeader`, a read of 0 bytes returns no batch, and still notices an offset outside the log.
pub async fn a_read_of_no_bytes_only_checks_the_position(fixture: &impl Fixture) {
    let logs = with_topic(fixture, 1);
    append_values(logs, TOPIC, 0, &["a", "b"]).await;
    fixture.delete_records(TOPIC, Offset(1)).await;
    for (offset, expected) in [(0, Err(ErrorCode::OffsetOutOfRange)), (1, Ok(false)), (2, Ok(false))] {
        let request = ReadRequest::one(partition(0), Offset(offset), 0);
        let response = logs.read(ReadRequest { source: ReadSource::LocalLeader, ..request }).await;
        let result = response.expect("the request is valid").take_one();
        assert_eq!(result.map(|batches| batches.is_some()).map_err(|error| error.code), expected);
    }
}

/// Lookups by time find the first record by offset, from the log start to the isolation level's end.
pub async fn lookups_by_time_find_the_first_record(fixture: &impl Fixture) {
    use Isolation::{ReadCommitted, ReadUncommitted};
    let logs = with_topic(fixture, 1);
    let ago = |millis: i64| OffsetQuery::AtTime(START_TIME.saturating_add_millis(-millis));
    assert_eq!(look_up(logs, OffsetQuery::MaxTimestamp, ReadUncommitted).await, None);
    let mut old = records(&["a", "b", "c", "d"]);
    for (record, age) in old.iter_mut().zip([30_i64, 10, 20, 10]) {
        record.timestamp_ms = Some(START_TIME.as_millis() - age);
    }
    append(logs, partition(0), NewRecords::Plain(old)).await.expect("the records are valid");

    assert_eq!(look_up(logs, ago(30), ReadUncommitted).await, Some(Offset(0)));
    assert_eq!(look_up(logs, ago(20), ReadUncommitted).await, Some(Offset(1)));
    assert_eq!(look_up(logs, ago(9), ReadUncommitted).await, None);
    assert_eq!(look_up(logs, OffsetQuery::MaxTimestamp, ReadUncommitted).await, Some(Offset(1)));

    fixture.delete_records(TOPIC, Offset(2)).await;
    assert_eq!(look_up(logs, ago(30), ReadUncommitted).await, Some(Offset(2)));

    fixture.begin_transaction(TOPIC, PRODUCER, &["newest"]).await;
    for query in [ago(9), OffsetQuery::MaxTimestamp] {
        assert_eq!(look_up(logs, query, ReadUncommitted).await, Some(Offset(4)));
        assert_eq!(look_up(logs, query, ReadCommitted).await, None);
    }
}

fn with_topic(fixture: &impl Fixture, partitions: i32) -> &dyn Logs {
    fixture.create_topic(TOPIC, partitions, &[]);
    fixture.logs()
}

fn partition(index: i32) -> PartitionRef {
    PartitionRef::named(TOPIC, PartitionId(index))
}

fn plain(values: &[&str]) -> NewRecords {
    NewRecords::Plain(records(values))
}

fn from_offset(offset: i64) -> ReadRequest {
    ReadRequest::one(partition(0), Offset(offset), ALL_BYTES)
}

fn committed() -> ReadRequest {
    ReadRequest { isolation: Isolation::ReadCommitted, ..from_offset(0) }
}

fn from_start(indexes: &[i32]) -> ReadRequest {
    let position = |index| ReadPosition {
        partition: partition(index),
        offset: Offset(0),
        last_epoch: None,
        max_bytes: None,
    };
    ReadRequest { partitions: indexes.iter().copied().map(position).collect(), ..from_offset(0) }
}

fn latest(partitions: Vec<PartitionRef>) -> OffsetsRequest {
    let deadlines = Deadlines::at(Instant::now() + LONG_WAIT);
    OffsetsRequest {
        partitions,
        query: OffsetQuery::Latest,
        isolation: Isolation::ReadUncommitted,
        deadlines,
    }
}

fn error_code<T>(result: &Result<T, ApiError>) -> Option<ErrorCode> {
    result.as_ref().err().map(|error| error.code)
}

async fn append(
    logs: &dyn Logs,
    partition: PartitionRef,
    records: NewRecords,
) -> Result<Range<Offset>, ErrorCode> {
    logs.append(AppendRequest { partition, records, deadline: None }).await.map_err(|error| error.code)
}

async fn read(logs: &dyn Logs, request: ReadRequest) -> ReadBatches {
    let mut response = logs.read(request).await.expect("the request is valid");
    response.take_one().expect("the partition can be read").expect("the position advances")
}

async fn read_error(logs: &dyn Logs, request: ReadRequest) -> Option<ErrorCode> {
    error_code(&logs.read(request).await.expect("only the partition fails").take_one())
}

async fn look_up(logs: &dyn Logs, query: OffsetQuery, isolation: Isolation) -> Option<Offset> {
    let request = OffsetsRequest { query, isolation, ..latest(vec![partition(0)]) };
    let mut found = logs.offsets(request).await.expect("the request is valid");
    found.remove(0).expect("the partition exists").offset
}
