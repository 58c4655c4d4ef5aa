//! Queues on logs with transactions, deleted records, an object store, and new partitions.

use super::{Queue, await_counts, start};
use crate::harness::{Api, Dev, Store, Transactional, eventually, within};
use crate::tiered;
use thalweg_proto::v1::{OffsetSpec, Outcome};
use thalweg_types::queue::settings::{FIRST_PAUSE, START};

#[tokio::test(flavor = "multi_thread")]
async fn only_committed_records_are_delivered_and_counted() {
    let dev = start("");
    let api = Api::connect(&dev).await;
    let (queue, mut producer) = (Queue::at(&api), Transactional::open(&api, "a").await);
    producer.write("t", 0, &["committed"]).await.unwrap();
    queue.expect_nothing().await;
    producer.commit().await.unwrap();
    queue.accept(&queue.expect(&["committed"]).await).await;
    // No record follows the markers. If each took a whole long poll of the queue, the harness would give up.
    let aborting = async {
        for _ in 0..3 {
            producer.write("t", 0, &["aborted"]).await.unwrap();
            producer.abort().await.unwrap();
            assert_eq!(dev.cli(&["queue", "work", "q", "t", "--until-end"]).run().ok().text(), "");
        }
        queue.expect_nothing().await;
    };
    within("passing the markers", aborting).await;
    await_counts(&dev, [0; 4]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn deleted_records_hold_nothing_up() {
    let dev = start("a\nb\nc\nd\n");
    let queue = Queue::at(&Api::connect(&dev).await);
    queue.configure(&[(FIRST_PAUSE, "0")]).await;
    let held = queue.expect(&["a", "b"]).await;
    queue.settle(&held[0], Outcome::Release).await.unwrap();
    dev.cli(&["topic", "trim", "t", "--offset", "3"]).run().ok();
    let printed = dev.cli(&["queue", "work", "q", "t", "--timeout-ms", "1000"]).run().ok().text();
    assert_eq!(printed, "d\n");
    queue.accept(&held[1..]).await;
    await_counts(&dev, [0; 4]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn new_partitions_and_a_recreated_topic_are_read_from_their_beginning() {
    let dev = start("before\n");
    let queue = Queue::at(&Api::connect(&dev).await);
    queue.configure(&[(START, "latest")]).await;
    queue.expect_nothing().await;
    dev.cli(&["topic", "alter", "t", "--partitions", "2"]).run().ok();
    dev.cli(&["produce", "t", "--partition", "1"]).input("added\n").run().ok();
    let old = queue.expect(&["added"]).await;
    dev.cli(&["topic", "delete", "t"]).run().ok();
    dev.cli(&["topic", "create", "t", "--partitions", "2"]).run().ok();
    dev.cli(&["produce", "t", "--partition", "1"]).input("again\n").run().ok();
    queue.expect(&["again"]).await;
    // It has the same name, partition and offset.
    queue.settle(&old[0], Outcome::Accept).await.unwrap_err();
    await_counts(&dev, [0, 1, 0, 0]);
}

#[test]
#[ignore = "slow"]
fn records_that_only_the_object_store_has_are_delivered() {
    let store = Store::folder();
    let variables = store.variables().into_iter().map(|(name, value)| (&*name.leak(), value));
    let dev = Dev::start_with_variables(variables.collect());
    dev.cli(&["topic", "create", "t", "--partitions", "1"])
        .args(tiered::AT_ONCE.iter().flat_map(|config| ["--config", config]))
        .run()
        .ok();
    let lines = String::from_iter((0..500).map(|n| format!("{n}\n")));
    dev.cli(&["produce", "t"]).input(lines.clone()).run().ok();
    eventually("the records have left the disk", || {
        (tiered::offset(&dev.addr().to_string(), "t", 0, OffsetSpec::EarliestLocal)? == 500).then_some(())
    });
    assert_eq!(dev.cli(&["queue", "work", "q", "t", "--until-end"]).run().ok().text(), lines);
}
