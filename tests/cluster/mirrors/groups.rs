//! Group offsets follow, and are never ahead of the records.

use super::{Site, await_committed, await_copy, await_text, commit, committed, numbers, start_cluster};
use crate::harness::{Api, Commands, Transactional, eventually};

/// Waits until the mirror has copied both the offsets and the state.
fn await_known_age(copy: &Site) {
    eventually("the age is known", || copy.json("mirror describe m")["offsets_age_ms"].as_i64());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn m10_an_offset_waits_for_the_records_that_were_written_before_it() {
    let source = Site::with_topic(&[]);
    source.ok("topic create output --partitions 1");
    source.write("t", &numbers(0..10));
    commit(&source, "g", 2);
    let copy = source.mirrored();
    await_committed(&copy, "g", 2);
    await_known_age(&copy);

    let mut producer = Transactional::open(&Api::connect(&source.dev).await, "pipeline").await;
    producer.write("output", 0, &["undecided"]).await.unwrap();
    commit(&source, "g", 9);
    eventually("several rounds have passed", || {
        (copy.json("mirror describe m")["offsets_age_ms"].as_i64() > Some(3_000)).then_some(())
    });
    assert_eq!(committed(&copy, "g"), Some(2));
    producer.commit().await.unwrap();
    await_committed(&copy, "g", 9);
}

#[test]
#[ignore = "slow"]
fn an_offset_waits_for_a_topic_that_cannot_be_copied() {
    let source = Site::with_topic(&[]);
    source.write("t", &numbers(0..10));
    commit(&source, "g", 2);
    let copy = source.mirrored();
    await_committed(&copy, "g", 2);
    await_known_age(&copy);
    let assert_waits = |reason: &str, old: i64| {
        await_text(&copy, "mirror describe m", reason);
        commit(&source, "g", old + 1);
        eventually("several rounds have passed", || {
            (copy.json("mirror describe m")["offsets_age_ms"].as_i64() > Some(3_000)).then_some(())
        });
        assert_eq!(committed(&copy, "g"), Some(old));
        copy.ok("topic delete output");
        await_committed(&copy, "g", old + 1);
    };

    copy.ok("topic create output --partitions 1");
    source.ok("topic create output --partitions 1");
    assert_waits("a topic with its name exists here", 2);
    source.ok("topic delete output");
    source.ok("topic create output --partitions 1");
    assert_waits("which the source has created again", 3);
}

#[test]
#[ignore = "slow"]
fn m11_a_group_that_has_moved_keeps_its_own_commits() {
    let source = Site::with_topic(&[]);
    source.write("t", &numbers(0..10));
    commit(&source, "moved", 2);
    let mut copy = source.mirrored();
    await_committed(&copy, "moved", 2);
    assert_eq!(copy.ok("consume t --group moved -n 5"), numbers(2..7));
    copy.dev.kill();
    copy.dev.restart();
    commit(&source, "moved", 3);
    commit(&source, "other", 8);
    await_committed(&copy, "other", 8);
    commit(&source, "other", 1);
    await_committed(&copy, "other", 1);
    copy.ok("mirror promote m");
    assert_eq!(copy.ok("consume t --group moved --until-end"), numbers(7..10));
}

#[test]
#[ignore = "slow"]
fn a_queue_continues_at_its_first_unsettled_record() {
    let source = Site::with_topic(&[]);
    source.write("t", "done\n");
    source.ok("queue configure q --topic t");
    assert_eq!(source.ok("queue work q t --until-end"), "done\n");
    source.write("t", "waiting\n");
    let copy = source.mirrored();
    await_copy(&source, &copy, "t");
    await_text(&copy, "queue list", "q");
    copy.ok("mirror promote m");
    assert_eq!(copy.ok("queue work q t --until-end"), "waiting\n");
}

#[test]
#[ignore = "slow"]
fn m11_a_queue_whose_workers_have_moved_runs_no_job_again() {
    let source = Site::with_topic(&[]);
    source.ok("queue configure q --topic t");
    source.write("t", "first\n");
    assert_eq!(source.ok("queue work q t --until-end"), "first\n");
    source.write("t", "second\n");
    let copy = source.mirrored();
    await_copy(&source, &copy, "t");
    await_text(&copy, "queue list", "q");
    assert_eq!(copy.ok("queue work q t --until-end"), "second\n");
    assert!(copy.ok("mirror promote m").contains("queue q keeps its own offsets and dead jobs"));
    assert_eq!(copy.ok("queue work q t --until-end"), "");
}

#[test]
#[ignore = "slow"]
fn retention_waits_for_a_queue_in_the_copy_too() {
    let source = Site::with_topic(&["retention.queues=q", "retention.queues.max.bytes=5000000"]);
    let copy = source.mirrored();
    copy.ok("mirror promote m");
    let described = copy.ok("topic describe t");
    assert!(
        described.contains("retention.queues=q") && described.contains("max.bytes=5000000"),
        "{described}"
    );
}

#[test]
#[ignore = "slow"]
fn the_offsets_grow_old_while_the_source_cannot_tell_them() {
    let mut source = start_cluster();
    source.ok("topic create t --partitions 1");
    commit(&source, "g", 0);
    let copy = Site::start();
    let brokers = source.json("broker list");
    copy.ok(&format!("mirror create m --from {}", brokers[0]["kafka_endpoints"][0].as_str().unwrap()));
    await_committed(&copy, "g", 0);
    await_known_age(&copy);
    source.coordinator(1).kill();
    eventually("the offsets are old", || {
        (copy.json("mirror describe m")["offsets_age_ms"].as_i64() > Some(12_000)).then_some(())
    });
}

#[test]
#[ignore = "slow"]
fn a_job_that_was_retried_at_the_standby_runs_after_the_switch_back() {
    let reject = |site: &Site| {
        site.command("queue work q t -n 1 --reject-status 1").args(["--", "false"]).run().ok();
    };
    let await_start = |site: &Site, offset: i64| {
        await_text(site, "queue describe q -o json", &format!(r#""start_offset":{offset}"#));
    };
    let first = Site::with_topic(&[]);
    first.ok("topic create failed --partitions 1");
    first.ok("queue configure q --topic t --dead-letter-topic failed");
    first.write("t", "done\n");
    first.ok("queue work q t --until-end");
    let second = first.mirrored();
    await_start(&second, 1);
    second.ok("mirror pause m");
    first.write("t", "divergent\n");
    second.ok("mirror promote m --force");
    await_text(&first, "topic describe failed", "mirror.replaced.by");
    // Its dead letter cannot be written, which must not block the failback.
    reject(&first);

    second.write("t", "retried\n");
    reject(&second);
    first.ok(&format!("mirror failback back --from {}", second.kafka));
    await_copy(&second, &first, "t");
    await_start(&first, 2);
    second.ok("queue retry q");
    first.ok("mirror promote back");
    assert_eq!(first.ok("queue work q t --until-end"), "retried\n");
}
