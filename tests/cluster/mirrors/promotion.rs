//! Switchover, failover and failback.

use super::{Site, await_committed, await_copy, await_text, commit, first_topic, numbers, read};
use crate::harness::{Api, Commands, Transactional, eventually, stamped};
use serde_json::json;
use thalweg_proto::ApiError;
use thalweg_types::ErrorCode;

#[test]
fn after_a_switchover_a_group_continues_at_its_next_record() {
    let source = Site::with_topic(&[]);
    source.write("t", &numbers(0..10));
    let copy = source.mirrored();
    assert_eq!(source.ok("consume t --group g --auto-offset-reset earliest -n 4"), numbers(0..4));
    copy.ok("mirror promote m");
    source.command("produce t").input("refused\n").run().refused(&["read-only", "has replaced it"]);
    copy.write("t", "10\n");
    assert_eq!(copy.ok("consume t --group g --until-end"), numbers(4..11));
}

#[test]
#[ignore = "slow"]
fn a_dry_run_changes_nothing_and_topics_move_one_by_one() {
    let source = Site::with_topic(&[]);
    source.ok("topic create u --partitions 2");
    let copy = source.mirrored();
    await_copy(&source, &copy, "u");
    await_copy(&source, &copy, "t");
    assert!(copy.ok("mirror promote m --dry-run").contains("would promote 2 topics"));
    source.write("t", "0\n");
    copy.command("mirror delete m").run().refused(&["still copies"]);

    copy.ok("mirror promote m --topic t");
    copy.write("t", "1\n");
    source.write("u", "later\n");
    await_copy(&source, &copy, "u");
    for _repeat in 0..2 {
        copy.ok("mirror promote m");
    }
    copy.ok("mirror delete m");
    assert_eq!(read(&copy, "t"), numbers(0..2));
    assert_eq!(copy.ok("cluster health"), "healthy\n");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_switchover_under_load_loses_no_acknowledged_record_and_waits_for_transactions() {
    let source = Site::with_topic(&[]);
    source.ok("topic create u --partitions 1");
    let copy = source.mirrored();
    let api = Api::connect(&source.dev).await;
    let mut open = Transactional::open(&api, "open").await;
    open.write("u", 0, &["committed"]).await.unwrap();
    let load = tokio::spawn(async move {
        let mut acknowledged = 0;
        loop {
            match api.produce_values("t", 0, &[&acknowledged.to_string()]).await {
                Ok(_) => acknowledged += 1,
                Err(status) => return (acknowledged, ApiError::from_status(&status).unwrap()),
            }
        }
    });
    await_text(&copy, "consume t --from-beginning --until-end", "9\n");
    assert!(copy.ok("mirror promote m --dry-run").contains("a transaction is open in topic u"));
    copy.command("mirror promote m --wait 1ms").run().refused(&["a transaction is open in topic u"]);
    open.commit().await.unwrap();
    copy.ok("mirror promote m");
    let (acknowledged, error) = load.await.unwrap();
    let copied = read(&copy, "t");
    assert_eq!(copied, read(&source, "t"));
    // The fence can interrupt a write that is stored. A refused write must not be stored.
    let is_last_stored = error.code == ErrorCode::WriteInterrupted && copied == numbers(0..acknowledged + 1);
    assert!(is_last_stored || copied == numbers(0..acknowledged), "{acknowledged}, {error}: {copied}");
    assert_eq!(read(&copy, "u --isolation read_committed"), "committed\n");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn m01_m15_a_failover_aborts_open_transactions_raises_the_epoch_and_stores_new_producers() {
    let mut source = Site::with_topic(&[]);
    let copy = source.mirrored();
    let api = Api::connect(&source.dev).await;
    let (id, epoch) = api.init_producer(None).await;
    api.produce_batch("t", 0, stamped(id, epoch, 0, &[b"before"])).await.unwrap();
    let mut open = Transactional::open(&api, "open").await;
    open.write("t", 0, &["aborted"]).await.unwrap();
    await_text(&copy, "consume t --from-beginning --until-end --isolation read_uncommitted", "aborted");
    let leader_epoch =
        |site: &Site| site.json("topic describe t")["partitions"][0]["leader_epoch"].as_i64().unwrap();
    let epoch_before = leader_epoch(&source).max(leader_epoch(&copy));
    source.dev.kill();

    let promoted = copy.json("mirror promote m --force")["topics"][0].take();
    assert_eq!(
        promoted["aborted"],
        json!([{"partition": 0, "producer_id": open.producer_id, "first_offset": 1}])
    );
    assert_eq!(promoted["lag"], 0);
    assert!(leader_epoch(&copy) > epoch_before);
    let api = Api::connect(&copy.dev).await;
    let (id, epoch) = api.init_producer(None).await;
    api.produce_batch("t", 0, stamped(id, epoch, 0, &[b"after"])).await.unwrap();
    assert_eq!(read(&copy, "t --isolation read_committed"), "before\nafter\n");
    source.dev.restart();
    await_text(&copy, "cluster health", "the failover has aborted, such as that in t-0 from offset 1");
}

#[test]
#[ignore = "slow"]
fn a_failback_sets_the_divergent_records_aside_and_the_clusters_switch_again() {
    let mut first = Site::with_topic(&[]);
    first.write("t", &numbers(0..5));
    commit(&first, "g", 1);
    let second = first.mirrored();
    await_committed(&second, "g", 1);
    second.ok("mirror pause m");
    first.write("t", "divergent\n");
    commit(&first, "left-behind", 6);
    first.dev.kill();
    second.ok("mirror promote m --force");
    second.write("t", &numbers(5..8));
    commit(&second, "g", 7);
    second.command("mirror delete m").run().refused(&["both clusters could take writes"]);

    first.dev.restart();
    await_text(&second, "mirror describe m", "the source has 1 offsets that were not copied");
    assert_eq!(first_topic(&second)["is_source_fenced"], true);
    first.command("produce t").input("refused\n").run().refused(&["has replaced it"]);
    first.ok(&format!("mirror failback back --from {}", second.kafka));
    await_copy(&second, &first, "t");
    first.ok("mirror promote back");
    first.write("t", "8\n");
    assert_eq!(first.ok("consume t --group g --until-end"), numbers(7..9));
    assert_eq!(first.ok("consume t --group left-behind --until-end"), numbers(5..9));
    assert_eq!(read(&first, "t"), numbers(0..9));
    second.command("produce t").input("refused\n").run().refused(&["has replaced it"]);
    second.ok("topic copy t saved");

    first.ok("cluster set-aside restore t --as divergent");
    assert_eq!(read(&first, "divergent"), "divergent\n");
}

#[test]
#[ignore = "slow"]
fn after_a_failover_each_topic_is_fenced_as_soon_as_that_is_possible() {
    let source = Site::with_topic(&[]);
    source.ok("topic create moved --partitions 1");
    source.ok("topic create deleted --partitions 1");
    source.write("deleted", "record\n");
    let copy = source.mirrored();
    let third = Site::start();
    for topic in ["t", "moved", "deleted"] {
        await_copy(&source, &copy, topic);
    }
    third.ok(&format!("mirror create m --from {} --topic moved", source.kafka));
    third.ok("mirror promote m");
    source.ok("topic delete deleted");
    copy.ok("mirror promote m --force");

    await_text(&source, "topic describe t", "mirror.replaced.by");
    await_text(&copy, "cluster health", "topic moved: cluster");
    await_text(&copy, "mirror describe m", "topic deleted is not fenced");
    source.ok("topic undelete deleted");
    await_text(&source, "topic describe deleted", "mirror.replaced.by");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_schema_that_is_registered_during_a_switchover_is_copied() {
    let source = Site::with_topic(&[]);
    // A source without a writable topic would refuse the schema.
    source.ok("topic create own --partitions 1");
    let copy = Site::start();
    copy.ok(&format!("mirror create m --from {} --exclude own", source.kafka));
    let mut open = Transactional::open(&Api::connect(&source.dev).await, "open").await;
    open.write("t", 0, &["holds up the promotion"]).await.unwrap();
    let command = copy.command("mirror promote m");
    let promotion = std::thread::spawn(move || command.run().ok());
    await_text(&source, "topic describe t", "mirror.replaced.by");
    source.command("schema register late - --format avro").input(r#""int""#).run().ok();
    open.commit().await.unwrap();
    promotion.join().unwrap();
    assert!(copy.ok("schema list").contains("late"));
}

#[test]
#[ignore = "slow"]
fn after_two_failovers_in_a_chain_the_first_cluster_is_fenced_and_its_new_topics_are_named() {
    let mut first = Site::with_topic(&[]);
    let second = first.mirrored();
    await_copy(&first, &second, "t");
    let third = second.mirrored();
    await_copy(&first, &third, "t");
    second.ok("mirror pause m");
    first.ok("topic create late --partitions 1");
    first.dev.kill();
    second.ok("mirror promote m --force");
    third.ok("mirror promote m --force");
    await_text(&second, "topic describe t", "mirror.replaced.by");
    second.command("mirror promote m --force").run().refused(&["promoted earlier", "has replaced it"]);
    second.ok(&format!("mirror failback back --from {}", third.kafka));
    await_text(&second, "mirror describe back", "mirror m has not fenced its earlier source");

    first.dev.restart();
    await_text(&first, "topic describe t", "mirror.replaced.by");
    await_text(&second, "cluster health", "a topic late that was not copied");
}

#[test]
#[ignore = "slow"]
fn divergent_records_are_restored_although_other_partitions_have_none() {
    let mut first = Site::start();
    first.ok("topic create t --partitions 3");
    let second = first.mirrored();
    await_copy(&first, &second, "t");
    second.ok("mirror pause m");
    first.dev.kill();
    first.dev.restart();
    first.write("t -p 1", "divergent\n");
    second.ok("mirror promote m --force");
    await_text(&first, "topic describe t", "mirror.replaced.by");
    first.ok(&format!("mirror failback back --from {}", second.kafka));
    await_text(&first, "cluster set-aside", "t-1");
    eventually("the controllers know the folder", || {
        (first.command("cluster set-aside restore t --as divergent").run().code == 0).then_some(())
    });
    assert_eq!(read(&first, "divergent"), "divergent\n");
}
