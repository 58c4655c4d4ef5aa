//! The copy has the records of its source, and only these.

use super::{Site, await_copy, await_text, first_topic, numbers, read};
use crate::harness::{Api, Commands, Store, Transactional, batch, eventually, refused, segments};
use crate::http::Web;
use crate::kafka;
use crate::tiered::AT_ONCE;
use std::fs::File;
use std::time::{Duration, SystemTime};
use thalweg_tests::kafka::{fetch_request, produce_request};
use thalweg_types::ErrorCode;

/// The stored batches of the topic `t`.
async fn batches(site: &Site) -> bytes::Bytes {
    let mut kafka = kafka::connect(&Api::connect(&site.dev).await).await;
    let mut response = kafka.call(12, &fetch_request("t", 0, 0)).await.unwrap();
    response.responses.remove(0).partitions.remove(0).records.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn batches_keep_their_bytes_in_all_codecs_and_epochs() {
    let mut source = Site::with_topic(&[]);
    let mut copy = source.mirrored();
    for codec in ["none", "gzip", "snappy", "lz4", "zstd"] {
        source.write(&format!("t --compression {codec} --key k -H name=value"), &numbers(0..50));
        let restarted = if codec == "gzip" { &mut copy } else { &mut source };
        restarted.dev.kill();
        restarted.dev.restart();
    }
    await_copy(&source, &copy, "t");
    assert_eq!(batches(&copy).await, batches(&source).await);
    await_text(&copy, "cluster health", "healthy\n");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn no_front_end_writes_to_a_mirror_topic() {
    let source = Site::with_topic(&[]);
    source.write("t", "copied\n");
    let web = Web::free();
    let copy = Site::start_with(&[("THALWEG_HTTP_LISTEN", &web.0)]);
    copy.ok(&format!("mirror create m --from {}", source.kafka));
    await_copy(&source, &copy, "t");
    let why = "read-only, because mirror m";

    for line in [
        "produce t",
        "produce t --delay 1ms",
        "produce t --message-id one",
        "topic trim t --all",
        "topic alter t --partitions 2",
    ] {
        copy.command(line).input("refused\n").run().refused(&[why]);
    }
    copy.command("topic alter t -c retention.ms=1").run().refused(&["follows the source"]);
    let api = Api::connect(&copy.dev).await;
    let written = Transactional::open(&api, "local").await.write("t", 0, &["refused"]).await;
    assert!(
        refused(written, tonic::Code::FailedPrecondition, ErrorCode::PolicyViolation).message.contains(why)
    );
    let answer = web.call("POST /topics/t/records", &["content-type: text/plain"], "refused").await;
    assert!(String::from_utf8_lossy(&answer.body).contains(why), "{:?}", answer.json());
    let request = produce_request("t", 0, -1, batch(&[b"refused"]));
    let response = kafka::connect(&api).await.call(12, &request).await.unwrap();
    assert!(format!("{response:?}").contains(why), "{response:?}");

    source.write("t", "next\n");
    await_copy(&source, &copy, "t");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn m12_committed_readers_see_no_aborted_or_open_record() {
    let source = Site::with_topic(&[]);
    let copy = source.mirrored();
    let api = Api::connect(&source.dev).await;
    let mut first = Transactional::open(&api, "first").await;
    let mut second = Transactional::open(&api, "second").await;
    first.write("t", 0, &["aborted"]).await.unwrap();
    second.write("t", 0, &["committed"]).await.unwrap();
    first.abort().await.unwrap();
    second.commit().await.unwrap();
    second.write("t", 0, &["open"]).await.unwrap();
    await_text(&copy, "consume t --from-beginning --until-end --isolation read_uncommitted", "open");
    let committed = "consume t --from-beginning --timeout-ms 500 --isolation read_committed";
    assert_eq!(copy.command(committed).run().text(), "committed\n");
    second.commit().await.unwrap();
    assert_eq!(await_text(&copy, committed, "open"), "committed\nopen\n");
}

#[test]
#[ignore = "slow"]
fn m02_m03_m09_the_log_start_follows_also_inside_a_batch_and_without_traffic() {
    let source = Site::with_topic(&[]);
    source.write("t", &numbers(0..10));
    source.ok("topic trim t --offset 3");
    let mut copy = source.mirrored();
    await_copy(&source, &copy, "t");
    source.ok("topic trim t --offset 6");
    await_copy(&source, &copy, "t");
    copy.dev.kill();
    copy.dev.restart();
    source.write("t", "10\n");
    await_copy(&source, &copy, "t");
    assert_eq!(read(&copy, "t"), numbers(6..11));
    assert_eq!(first_topic(&copy)["warnings"], serde_json::json!([]));
}

#[test]
#[ignore = "slow"]
fn m07_a_copy_begins_at_a_high_offset() {
    const FIRST: i64 = 1 << 40;
    let mut source = Site::with_topic(&[]);
    source.dev.stop();
    let segment = segments(&source.dev.data_dir().join("logs"), "t", 0).remove(0);
    std::fs::rename(&segment, segment.with_file_name(format!("{FIRST:020}.log"))).unwrap();
    source.dev.restart();
    source.ok(&format!("topic trim t --offset {FIRST}"));
    source.write("t", "first\n");
    let copy = source.mirrored();
    await_copy(&source, &copy, "t");
    assert_eq!(read(&copy, "t -f %o"), FIRST.to_string());
}

/// The settings of a topic that is compacted at once, and keeps no tombstone.
const COMPACTED: [&str; 4] =
    ["cleanup.policy=compact", "max.compaction.lag.ms=100", "delete.retention.ms=100", "segment.ms=100"];

#[test]
#[ignore = "slow"]
fn m13_a_copy_that_may_have_missed_a_tombstone_says_so_and_is_copied_again() {
    let source = Site::with_topic(&COMPACTED);
    source.write("t --key deleted", "old\n");
    let copy = source.mirrored();
    await_copy(&source, &copy, "t");
    copy.ok("mirror pause m");
    source.write("t --key deleted --null-value", "\n");
    eventually("the tombstone is gone", || {
        source.write("t --key kept", "new\n");
        (!read(&source, "t -f %k").contains("deleted")).then_some(())
    });
    copy.ok("mirror resume m");
    await_text(&copy, "cluster health", "may still have keys that the source has deleted");
    copy.ok("mirror recopy m t");
    let keys = await_text(&copy, "consume t --from-beginning --until-end -f %k", "kept");
    assert!(!keys.contains("deleted"), "{keys}");
}

#[test]
#[ignore = "slow"]
fn a_tiered_copy_continues_after_a_restart_and_after_its_promotion() {
    let (source, store) = (Site::with_topic(&[]), Store::folder());
    let mut copy =
        Site::start_with(&[("THALWEG_OBJECT_STORE", &store.url), ("THALWEG_OBJECT_STORE_INTERVAL", "100ms")]);
    copy.ok(&format!(
        "mirror create m --from {} --topic-config {}",
        source.kafka,
        AT_ONCE.join(" --topic-config ")
    ));
    for round in 0..2 {
        source.write("t", &numbers(round * 100..round * 100 + 100));
        await_copy(&source, &copy, "t");
        eventually("only the store has the records", || {
            (copy.json("topic usage t")[0]["log_bytes"] == 0).then_some(())
        });
        copy.dev.kill();
        copy.dev.restart();
    }
    source.ok("topic trim t --offset 150");
    await_copy(&source, &copy, "t");
    copy.ok("mirror promote m");
    copy.write("t", "200\n");
    assert_eq!(read(&copy, "t"), numbers(150..201));
}

#[test]
#[ignore = "slow"]
fn records_keep_their_age_whatever_their_timestamps_are() {
    let mut source = Site::with_topic(&["retention.ms=1d", "cleanup.policy=compact,delete"]);
    source.ok("topic create recent --partitions 1 -c retention.ms=1d");
    for topic in ["t", "recent"] {
        source.write(
            &format!("{topic} --input json"),
            "{\"key\":\"k\",\"value\":\"x\",\"timestamp\":1500000000000}\n",
        );
    }
    source.dev.stop();
    let segment = segments(&source.dev.data_dir().join("logs"), "t", 0).remove(0);
    let written = SystemTime::now() - Duration::from_secs(20 * 3_600);
    File::options().write(true).open(segment).unwrap().set_modified(written).unwrap();
    source.dev.restart();

    let mut copy = source.mirrored();
    copy.ok("mirror promote m");
    copy.dev.kill();
    copy.dev.restart();
    assert_eq!(read(&copy, "t"), "x\n");
    for topic in ["t", "recent"] {
        copy.ok(&format!("topic alter {topic} -c retention.ms=10h"));
    }
    eventually("the old record has expired", || read(&copy, "t").is_empty().then_some(()));
    assert_eq!(read(&copy, "recent"), "x\n");
}
