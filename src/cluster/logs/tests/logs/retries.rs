//! The retry loop, and its rules for one partition and for many.

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, ready};
use parking_lot::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use thalweg_cluster_logs::peers::failure::PeerError;
use thalweg_cluster_logs::retry::{Leader, LeaderCall, Next, PartitionRequest, Retryable, scatter};
use thalweg_memory_logs::MemoryBroker;
use thalweg_proto::{ApiError, v1};
use thalweg_types::ErrorCode;
use tokio::time::Instant;

const TOPIC: &str = "orders";

async fn start() -> MemoryBroker {
    let broker = MemoryBroker::start().await;
    broker.create_topic(TOPIC, 3, &[]);
    broker
}

fn deadline() -> Instant {
    Instant::now() + Duration::from_secs(10)
}

fn error(code: ErrorCode) -> ApiError {
    ApiError::new(code, "injected")
}

fn not_done() -> PeerError {
    PeerError::NotDone(error(ErrorCode::LeaderNotAvailable))
}

fn unknown() -> PeerError {
    PeerError::Unknown(error(ErrorCode::RequestTimedOut))
}

fn rejected(code: ErrorCode) -> PeerError {
    PeerError::Rejected(error(code))
}

/// A call whose attempts have these results.
struct Script(Vec<Next<&'static str>>);

impl Retryable for Script {
    type Output = &'static str;

    fn attempt(&mut self) -> BoxFuture<'_, Next<&'static str>> {
        ready(self.0.remove(0)).boxed()
    }
}

#[tokio::test(start_paused = true)]
async fn after_the_deadline_only_the_call_itself_can_ask_for_more_attempts() {
    let local = start().await.local();
    let cases = [
        (Next::Retry("first"), "first"),
        (Next::RetryNow, "second"),
        (Next::RetryUntil("first", deadline()), "second"),
    ];
    for (first, expected) in cases {
        let mut script = Script(vec![first, Next::Done("second")]);
        assert_eq!(local.retry::<&str>(Instant::now(), &mut script).await, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn new_metadata_and_a_shutdown_end_a_backoff() {
    let broker = start().await;
    let local = broker.local();
    let mut script = Script(vec![Next::Retry("first"), Next::Retry("second"), Next::Done("third")]);
    let mut retrying = Box::pin(local.retry::<&str>(deadline(), &mut script));
    assert_eq!((&mut retrying).now_or_never(), None);
    broker.create_topic("another", 1, &[]);
    assert_eq!((&mut retrying).now_or_never(), None);
    broker.supervisor().shutdown().trigger();
    assert_eq!(retrying.now_or_never(), Some("second"));
}

fn call() -> LeaderCall<'static> {
    LeaderCall {
        topic: TOPIC,
        topic_id: &[],
        partition: 0,
        is_idempotent: false,
        if_invalid: PeerError::Rejected,
        until: deadline(),
    }
}

fn idempotent_call() -> LeaderCall<'static> {
    LeaderCall { is_idempotent: true, ..call() }
}

/// Calls a leader that succeeds after these failures. Returns the result and the number of attempts.
async fn send(call: LeaderCall<'static>, failures: &[PeerError]) -> (Result<(), ErrorCode>, usize) {
    let local = start().await.local();
    let attempts = AtomicUsize::new(0);
    let attempt = |leader: Leader| {
        assert_eq!(leader, Leader::Local);
        let failure = failures.get(attempts.fetch_add(1, Ordering::Relaxed)).cloned();
        ready(failure.map_or(Ok(()), Err)).boxed()
    };
    let result = local.at_leader(call, attempt).await;
    (result.map_err(|error| error.code), attempts.load(Ordering::Relaxed))
}

#[tokio::test(start_paused = true)]
async fn a_call_is_repeated_while_no_leader_has_done_anything() {
    assert_eq!(send(call(), &[not_done(), not_done()]).await, (Ok(()), 3));
}

#[tokio::test(start_paused = true)]
async fn a_rejected_call_is_not_repeated() {
    let failures = [rejected(ErrorCode::NotEnoughReplicas)];
    assert_eq!(send(idempotent_call(), &failures).await, (Err(ErrorCode::NotEnoughReplicas), 1));
}

#[tokio::test(start_paused = true)]
async fn only_an_idempotent_call_is_repeated_after_an_unknown_outcome() {
    // NOT_LEADER without the new leader means that the leader has changed after the append.
    for failures in [[unknown()], [rejected(ErrorCode::NotLeader)]] {
        assert_eq!(send(call(), &failures).await, (Err(ErrorCode::WriteInterrupted), 1));
        assert_eq!(send(idempotent_call(), &failures).await, (Ok(()), 2));
    }
}

#[tokio::test(start_paused = true)]
async fn an_unknown_outcome_is_reported_unless_a_later_error_explains_it() {
    let refused = [unknown(), not_done(), rejected(ErrorCode::NotEnoughReplicas)];
    assert_eq!(send(idempotent_call(), &refused).await, (Err(ErrorCode::WriteInterrupted), 3));
    let duplicate = [unknown(), rejected(ErrorCode::DuplicateSequence)];
    assert_eq!(send(idempotent_call(), &duplicate).await, (Err(ErrorCode::DuplicateSequence), 2));
}

#[tokio::test(start_paused = true)]
async fn the_deadline_ends_the_attempts() {
    let mut failures = vec![not_done(); 100];
    let (result, attempts) = send(call(), &failures).await;
    assert_eq!(result, Err(ErrorCode::LeaderNotAvailable));
    assert!(attempts > 1);

    failures[0] = unknown();
    let (result, _) = send(idempotent_call(), &failures).await;
    assert_eq!(result, Err(ErrorCode::WriteInterrupted));

    let expired = LeaderCall { until: Instant::now(), ..idempotent_call() };
    assert_eq!(send(expired, &failures).await, (Err(ErrorCode::RequestTimedOut), 1));
}

#[tokio::test(start_paused = true)]
async fn a_call_for_a_missing_partition_is_not_sent() {
    assert_eq!(send(LeaderCall { partition: 9, ..call() }, &[]).await, (Err(ErrorCode::UnknownPartition), 0));
    assert_eq!(
        send(LeaderCall { topic_id: &[1; 16], ..call() }, &[]).await,
        (Err(ErrorCode::UnknownTopic), 0)
    );
}

fn wanted(indexes: &[i32]) -> Vec<v1::ListOffsetsPartition> {
    let one =
        |partition| v1::ListOffsetsPartition { topic: TOPIC.to_owned(), partition, ..Default::default() };
    indexes.iter().copied().map(one).collect()
}

fn error_codes(results: &[v1::ListOffsetsResult]) -> Vec<Option<ErrorCode>> {
    results.iter().map(|result| result.error.as_ref().map(|error| ApiError::from_proto(error).code)).collect()
}

#[tokio::test(start_paused = true)]
async fn scatter_asks_again_only_for_partitions_that_have_moved() {
    let local = start().await.local();
    let requests: Mutex<Vec<Vec<i32>>> = Mutex::default();
    let ask = |_: Leader, partitions: Vec<v1::ListOffsetsPartition>| {
        let is_first = requests.lock().is_empty();
        requests.lock().push(partitions.iter().map(|one| one.partition).collect());
        let result = |one: &v1::ListOffsetsPartition| match one.partition {
            1 => one.failed(&error(ErrorCode::StorageError)),
            2 if is_first => one.failed(&error(ErrorCode::LeaderNotAvailable)),
            partition => v1::ListOffsetsResult { partition, ..Default::default() },
        };
        let results: Vec<_> = partitions.iter().map(result).collect();
        ready(Ok(results)).boxed()
    };
    let results = scatter(&local, wanted(&[2, 9, 1, 0]), deadline(), ask).await.unwrap();

    assert_eq!(*requests.lock(), [vec![2, 1, 0], vec![2]]);
    assert_eq!(Vec::from_iter(results.iter().map(|result| result.partition)), [2, 9, 1, 0]);
    assert_eq!(
        error_codes(&results),
        [None, Some(ErrorCode::UnknownPartition), Some(ErrorCode::StorageError), None]
    );
}

#[tokio::test(start_paused = true)]
async fn scatter_repeats_unknown_outcomes_until_the_deadline() {
    let local = start().await.local();
    let attempts = AtomicUsize::new(0);
    let ask = |_: Leader, _: Vec<v1::ListOffsetsPartition>| {
        attempts.fetch_add(1, Ordering::Relaxed);
        ready(Err::<Vec<v1::ListOffsetsResult>, _>(unknown())).boxed()
    };
    let results = scatter(&local, wanted(&[0, 1]), deadline(), ask).await.unwrap();
    assert_eq!(error_codes(&results), [Some(ErrorCode::RequestTimedOut); 2]);
    assert!(attempts.load(Ordering::Relaxed) > 1);

    let single = scatter(&local, wanted(&[0]), deadline(), ask).await;
    assert_eq!(single.unwrap_err().code, ErrorCode::RequestTimedOut, "a single partition fails the call");
}
