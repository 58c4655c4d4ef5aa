//! A source that no longer continues the copy is reported by name, and the copy keeps its records.

use super::{Site, await_copy, await_text, first_topic, numbers, read};
use crate::harness::{Api, Commands, Transactional, copy_folder, eventually};

/// A source whose topic `t` has five records, and its complete copy.
fn start() -> (Site, Site) {
    let source = Site::with_topic(&[]);
    source.write("t", &numbers(0..5));
    let copy = source.mirrored();
    await_copy(&source, &copy, "t");
    (source, copy)
}

#[test]
#[ignore = "slow"]
fn m06_a_recreated_topic_is_named_and_is_copied_on_request() {
    let (source, copy) = start();
    source.ok("topic delete t");
    source.ok("topic create t --partitions 1");
    source.write("t", &numbers(100..110));
    let id = source.json("topic describe t")["topic_id"].take();
    await_text(&copy, "cluster health", id.as_str().unwrap());
    assert_eq!(read(&copy, "t"), numbers(0..5));
    copy.command("mirror promote m").run().refused(&["has deleted topic t"]);

    copy.ok("mirror recopy m t");
    await_copy(&source, &copy, "t");
    copy.ok("cluster set-aside restore t --as before");
    assert_eq!(read(&copy, "before"), numbers(0..5));
}

#[test]
#[ignore = "slow"]
fn another_cluster_at_the_same_address_is_not_copied() {
    let (Site { dev, kafka }, copy) = start();
    drop(dev);
    let other = Site::start_at(kafka, &[]);
    other.ok("topic create t u --partitions 1");
    other.write("t", &numbers(100..110));
    let id = other.json("cluster describe")["cluster_id"].take();
    await_text(&copy, "cluster health", id.as_str().unwrap());
    assert_eq!((copy.ok("topic list").as_str(), read(&copy, "t")), ("t\n", numbers(0..5)));
}

#[test]
#[ignore = "slow"]
fn a_source_that_has_replaced_copied_records_stops_the_copy() {
    let (mut source, copy) = start();
    source.dev.stop();
    let saved = source.dev.data_dir().with_extension("saved");
    copy_folder(source.dev.data_dir(), &saved);
    source.dev.restart();
    source.write("t", "lost\n");
    await_copy(&source, &copy, "t");

    // The restored source uses the same leader epoch for other records.
    copy.ok("mirror pause m");
    source.dev.stop();
    copy_folder(&saved, source.dev.data_dir());
    source.dev.restart();
    source.write("t", "other\n");
    source.write("t", "more\n");
    copy.ok("mirror resume m");
    await_text(&copy, "cluster health", "topic t is not copied");
    assert_eq!(first_topic(&copy)["state"], "failed");
    assert_eq!(read(&copy, "t"), numbers(0..5) + "lost\n");
    copy.command("mirror promote m").run().refused(&["its copy has failed"]);
    let rehearsal = copy.ok("mirror promote m --force --dry-run");
    assert!(rehearsal.contains("a problem before the promotion: t-0: "), "{rehearsal}");
    copy.ok("mirror promote m --force");
    await_text(&copy, "cluster health", "its copy had failed before the promotion");
}

#[test]
#[ignore = "slow"]
fn records_that_the_source_has_deleted_before_their_copy_are_named() {
    let (source, copy) = start();
    copy.ok("mirror pause m");
    source.write("t", &numbers(5..20));
    source.ok("topic trim t --offset 12");
    copy.ok("mirror resume m");
    await_text(&copy, "cluster health", "the offsets 5 to 11 of t-0");
    await_copy(&source, &copy, "t");
    copy.ok("mirror alter m --clear-warnings");
    await_text(&copy, "cluster health", "healthy\n");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_transaction_whose_outcome_was_deleted_before_its_copy_is_named() {
    let (source, copy) = start();
    let mut producer = Transactional::open(&Api::connect(&source.dev).await, "a").await;
    producer.write("t", 0, &["open"]).await.unwrap();
    await_text(&copy, "consume t --from-beginning --until-end --isolation read_uncommitted", "open");
    copy.ok("mirror pause m");
    source.write("t", &numbers(6..10));
    producer.commit().await.unwrap();
    await_text(&source, "consume t --from-beginning --until-end --isolation read_committed", "9\n");
    source.write("t", "kept\n");
    source.ok("topic trim t --offset 11");
    copy.ok("mirror resume m");
    await_text(&copy, "cluster health", "has deleted the outcome of a transaction");
    copy.ok("mirror recopy m t");
    copy.ok("mirror promote m");
    assert_eq!(read(&copy, "t --isolation read_committed"), "kept\n");
}

#[test]
#[ignore = "slow"]
fn a_failback_copies_again_what_only_the_fenced_primary_has_deleted() {
    let first = Site::with_topic(&[]);
    first.ok("topic create jobs --partitions 1 -c retention.ms=1s -c segment.ms=1s");
    first.ok("queue configure workers --topic jobs");
    let second = first.mirrored();
    for topic in ["t", "jobs"] {
        first.write(topic, &numbers(0..5));
    }
    second.ok("mirror promote m");
    first.command("topic trim t --all").run().refused(&["read-only"]);
    first.ok("topic alter t -c retention.ms=1s -c segment.ms=1s");
    first.ok("queue work workers jobs --until-end");
    for topic in ["t", "jobs"] {
        eventually("retention has deleted the records", || read(&first, topic).is_empty().then_some(()));
    }
    first.ok(&format!("mirror failback back --from {}", second.kafka));
    for topic in ["t", "jobs"] {
        await_copy(&second, &first, topic);
    }
    first.ok("mirror promote back");
    assert_eq!([read(&first, "t"), read(&first, "jobs")], [numbers(0..5), numbers(0..5)]);
}
