//! Locks, retries, order and limits, through the unary calls.

use super::{Queue, await_counts, start};
use crate::harness::{Api, refused};
use thalweg_proto::v1::Outcome;
use thalweg_types::ErrorCode;
use thalweg_types::queue::settings::{FIRST_PAUSE, LOCK_DURATION, MAX_LOCKS, ORDER_BY_KEY};
use tonic::Code;

#[tokio::test(flavor = "multi_thread")]
async fn an_expired_lock_settles_nothing_after_the_next_delivery() {
    let dev = start("a\n");
    let queue = Queue::at(&Api::connect(&dev).await);
    queue.configure(&[(LOCK_DURATION, "1s"), (FIRST_PAUSE, "0")]).await;
    let first = queue.expect(&["a"]).await;
    queue.configure(&[(LOCK_DURATION, "1h")]).await;
    let second = queue.expect(&["a"]).await;
    assert_eq!((first[0].delivery_count, second[0].delivery_count), (1, 2));
    for outcome in [Outcome::Accept, Outcome::Release, Outcome::Reject, Outcome::Renew, Outcome::Return] {
        refused(queue.settle(&first[0], outcome).await, Code::FailedPrecondition, ErrorCode::LockLost);
    }
    queue.settle(&second[0], Outcome::Return).await.unwrap();
    let third = queue.expect(&["a"]).await;
    assert_eq!(third[0].delivery_count, 2);
    queue.accept(&third).await;
    await_counts(&dev, [0; 4]);
}

// KAFKA-19227: a fetch that waited for room was not woken by an acknowledgement.
#[tokio::test(flavor = "multi_thread")]
async fn a_settlement_wakes_a_call_that_waits() {
    let dev = start("");
    dev.cli(&["produce", "t", "--key", "k"]).input("a\nb\n").run().ok();
    let queue = Queue::at(&Api::connect(&dev).await);
    queue.configure(&[(ORDER_BY_KEY, "true"), (FIRST_PAUSE, "0"), (LOCK_DURATION, "1h")]).await;
    let mut held = queue.expect(&["a"]).await;
    for (outcome, next) in [(Outcome::Release, "a"), (Outcome::Accept, "b")] {
        let settling = async {
            queue.expect_nothing().await;
            queue.settle(&held[0], outcome).await.unwrap();
        };
        // If nothing wakes the call, the harness gives up before it ends.
        held = tokio::join!(queue.poll(10, 60_000), settling).0.unwrap();
        assert_eq!(Vec::from_iter(held.iter().map(|one| &one.value)), [next]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_limit_on_locks_is_an_error_and_retries_do_not_count() {
    let dev = start("a\nb\nc\nd\n");
    let queue = Queue::at(&Api::connect(&dev).await);
    queue.configure(&[(MAX_LOCKS, "2"), (FIRST_PAUSE, "10m")]).await;
    let held = queue.expect(&["a", "b"]).await;
    let error = refused(queue.poll(1, 100).await, Code::ResourceExhausted, ErrorCode::Throttled);
    assert!(error.message.contains(MAX_LOCKS), "{error}");
    queue.settle(&held[0], Outcome::Release).await.unwrap();
    queue.expect(&["c"]).await;
    await_counts(&dev, [1, 2, 1, 0]);
}
