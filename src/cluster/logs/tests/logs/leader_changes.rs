//! The statements of the contract about changes of the leader, which only `ClusterLogs` has.

use futures_util::FutureExt;
use std::sync::Arc;
use std::time::Duration;
use thalweg_cluster_logs::logs::{
    AppendRequest, Deadlines, Isolation, NewRecords, OffsetQuery, OffsetsRequest, PartitionRef, ReadRequest,
    ReadSource,
};
use thalweg_cluster_logs::{ClusterLogs, Logs};
use thalweg_memory_logs::{MemoryBroker, append_values, no_hooks, read_values, records};
use thalweg_proto::Detail;
use thalweg_types::{ErrorCode, Offset, PartitionId};
use tokio::time::{Instant, sleep};

const TOPIC: &str = "orders";
const SECOND: Duration = Duration::from_secs(1);

/// A broker whose partition 0 has the record "a".
async fn start() -> (MemoryBroker, Arc<ClusterLogs>) {
    let broker = MemoryBroker::start().await;
    broker.create_topic(TOPIC, 2, &[]);
    let logs = broker.logs(no_hooks());
    append_values(&*logs, TOPIC, 0, &["a"]).await;
    (broker, logs)
}

fn partition() -> PartitionRef {
    PartitionRef::named(TOPIC, PartitionId(0))
}

fn append_request(value: &str) -> AppendRequest {
    let deadline = Some(Instant::now() + 3 * SECOND);
    AppendRequest { partition: partition(), records: NewRecords::Plain(records(&[value])), deadline }
}

fn read_request(offset: i64) -> ReadRequest {
    ReadRequest::one(partition(), Offset(offset), 1 << 20)
}

fn offsets_request() -> OffsetsRequest {
    OffsetsRequest {
        partitions: vec![partition()],
        query: OffsetQuery::Latest,
        isolation: Isolation::ReadUncommitted,
        deadlines: Deadlines::at(Instant::now() + 3 * SECOND),
    }
}

#[tokio::test(start_paused = true)]
async fn calls_wait_for_the_next_leader() {
    let (broker, logs) = start().await;
    broker.fence();
    let election = async {
        sleep(SECOND).await;
        broker.unfence();
    };
    let (appended, read, found, ()) = tokio::join!(
        append_values(&*logs, TOPIC, 1, &["b"]),
        read_values(&*logs, TOPIC, 0),
        logs.offsets(offsets_request()),
        election,
    );
    assert_eq!(appended, Offset(0)..Offset(1));
    assert_eq!(read, ["a"]);
    assert_eq!(found.unwrap().remove(0).unwrap().offset, Some(Offset(1)));
}

#[tokio::test(start_paused = true)]
async fn calls_give_up_without_a_leader() {
    let (broker, logs) = start().await;
    broker.fence();
    let refused = logs.append(append_request("b")).await.unwrap_err();
    assert_eq!(refused.code, ErrorCode::LeaderNotAvailable);
    for source in [ReadSource::Nearest, ReadSource::LocalLeader] {
        let mut response = logs.read(ReadRequest { source, ..read_request(0) }).await.unwrap();
        assert_eq!(response.take_one().unwrap_err().code, ErrorCode::LeaderNotAvailable);
    }
    let mut found = logs.offsets(offsets_request()).await.unwrap();
    assert_eq!(found.remove(0).unwrap_err().code, ErrorCode::LeaderNotAvailable);
    assert_eq!(logs.local_log_start(&partition()), None);

    broker.unfence();
    assert_eq!(append_values(&*logs, TOPIC, 0, &["c"]).await, Offset(1)..Offset(2));
}

#[tokio::test(start_paused = true)]
async fn an_interrupted_append_is_not_written_twice() {
    let (broker, logs) = start().await;
    let mut appending = logs.append(append_request("b"));
    assert!((&mut appending).now_or_never().is_none(), "it waits for the sync");
    broker.fence();
    let election = async {
        sleep(SECOND).await;
        broker.unfence();
    };
    let (appended, ()) = tokio::join!(appending, election);
    assert!(appended.unwrap_err().maybe_written());

    append_values(&*logs, TOPIC, 0, &["c"]).await;
    assert_eq!(read_values(&*logs, TOPIC, 0).await, ["a", "b", "c"]);
}

#[tokio::test(start_paused = true)]
async fn a_reader_learns_where_the_log_diverges_from_its_last_epoch() {
    let (broker, logs) = start().await;
    let first = logs.read(read_request(0)).await.unwrap().take_one().unwrap().unwrap();
    broker.restart_leaderships();
    append_values(&*logs, TOPIC, 0, &["b", "c"]).await;

    // This reader has two records of the first epoch, but the log has only one.
    let mut request = read_request(2);
    request.partitions[0].last_epoch = first.last_epoch;
    let error = logs.read(request).await.unwrap().take_one().unwrap_err();
    assert_eq!(error.code, ErrorCode::OffsetOutOfRange);
    assert!(
        matches!(error.detail, Some(Detail::OffsetRange { parted_at: Some(Offset(1)), .. })),
        "{error:?}"
    );
}
