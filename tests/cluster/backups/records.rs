//! The records and settings of topics return as they were.

use super::{numbers, offline, read, read_exactly, replace, start, start_with, take_point};
use crate::harness::{Api, Commands, Store, Transactional, eventually, stamped};
use serde_json::json;
use thalweg_proto::v1;
use thalweg_types::Timestamp;
use thalweg_types::batch::{BatchBuilder, Header, ProducerStamp};
use thalweg_types::compression::Compression;

#[test]
fn b02_b03_b07_b08_a_cluster_returns_with_its_settings_and_offsets_again_and_again() {
    let store = Store::folder();
    let mut dev = start(&store);
    dev.ok("topic create t --partitions 2 -c retention.ms=1d -c max.message.bytes=50000");
    dev.ok("topic create empty trimmed excluded --partitions 1");
    dev.ok("topic alter excluded -c backup.enable=false");
    for topic in ["t -p 0", "trimmed", "excluded"] {
        dev.write(topic, &numbers(0..10));
    }
    dev.ok("group reset-offsets g --topic t:0 --to-offset 7 --execute");
    take_point(&dev);
    dev.ok("topic alter t -c retention.ms=30d");
    dev.ok("topic trim trimmed --all");
    dev.ok("topic trim t -p 0 --offset 2");
    // The topic gets no new record for this point.
    dev.ok("group reset-offsets g --topic t:0 --to-offset 4 --execute");
    for round in 0..2 {
        take_point(&dev);
        let records = read_exactly(&dev, "t");
        let configs = dev.json("topic describe t")["configs"].clone();
        dev.write("t -p 0", "lost\n");
        dev = replace(&store, dev);
        assert_eq!(read_exactly(&dev, "t"), records);
        assert_eq!(dev.json("topic describe t")["configs"], configs);
        assert_eq!(dev.ok("consume t --group g -n 1"), format!("{}\n", 4 + round));
        dev.write("t -p 0", &format!("new {round}\n"));
    }
    for (topic, next) in [("empty", 0), ("trimmed", 10), ("excluded", 10)] {
        dev.write(topic, "next\n");
        assert_eq!(read(&dev, &format!("{topic} -f %o")), next.to_string(), "{topic}");
    }
    assert_eq!(dev.ok("cluster health"), "healthy\n");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn b01_aborted_and_open_transactions_stay_hidden_from_every_offset() {
    let store = Store::folder();
    let dev = start(&store);
    dev.ok("topic create t --partitions 1");
    let api = Api::connect(&dev).await;
    let mut first = Transactional::open(&api, "first").await;
    let mut second = Transactional::open(&api, "second").await;
    first.write("t", 0, &["aborted", "aborted"]).await.unwrap();
    take_point(&dev);
    second.write("t", 0, &["committed"]).await.unwrap();
    first.write("t", 0, &["aborted"]).await.unwrap();
    take_point(&dev);
    first.abort().await.unwrap();
    second.commit().await.unwrap();
    second.write("t", 0, &["open"]).await.unwrap();
    dev.write("t", "plain\n");
    take_point(&dev);
    second.commit().await.unwrap();
    dev.ok("backup restore t --as copy");
    assert_eq!(read(&dev, "copy --isolation read_committed"), "committed\nplain\n");

    let dev = replace(&store, dev);
    let api = Api::connect(&dev).await;
    let mut again = Transactional::open(&api, "second").await;
    again.write("t", 0, &["new"]).await.unwrap();
    again.commit().await.unwrap();
    let from = |offset| dev.ok(&format!("consume t -p 0 --offset {offset} -e --isolation read_committed"));
    eventually("the marker is written", || from(0).ends_with("new\n").then_some(()));
    for offset in 0..=7 {
        assert_eq!(
            from(offset),
            if offset <= 2 { "committed\nplain\nnew\n" } else { "plain\nnew\n" },
            "{offset}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn b04_no_new_write_counts_as_a_retry() {
    let store = Store::folder();
    let dev = start(&store);
    dev.ok("topic create t --partitions 1");
    let api = Api::connect(&dev).await;
    let (old, epoch) = api.init_producer(None).await;
    api.produce_batch("t", 0, stamped(old, epoch, 0, &[b"first"])).await.unwrap();
    take_point(&dev);
    dev.ok("backup restore t --as copy");
    api.produce_batch("copy", 0, stamped(old, epoch, 0, &[b"second"])).await.unwrap();
    assert_eq!(read(&dev, "copy"), "first\nsecond\n");

    let dev = replace(&store, dev);
    let api = Api::connect(&dev).await;
    let (new, epoch) = api.init_producer(None).await;
    api.produce_batch("t", 0, stamped(new, epoch, 0, &[b"second"])).await.unwrap();
    assert_eq!(read(&dev, "t"), "first\nsecond\n");
}

#[test]
#[ignore = "slow"]
fn b06_every_legal_name_returns() {
    let store = Store::folder();
    let dev = start(&store);
    let longest = "x".repeat(249);
    let names = ["a", "A", ".a", "a..b", "...", "_", "a-0", "points", "0", &longest];
    let group = "a/../b%20ü*";
    for name in names {
        dev.ok(&format!("topic create {name} --partitions 1"));
        dev.write(name, &format!("skipped\n{name}\n"));
        dev.ok(&format!("group reset-offsets {group} --topic {name} --to-offset 1 --execute"));
    }
    take_point(&dev);
    let dev = replace(&store, dev);
    let read = dev.ok(&format!("consume {} --group {group} --until-end", names.join(" ")));
    let (mut found, mut wanted) = (Vec::from_iter(read.lines()), names.to_vec());
    found.sort_unstable();
    wanted.sort_unstable();
    assert_eq!(found, wanted);
}

#[test]
#[ignore = "slow"]
fn b10_records_that_were_deleted_before_their_upload_are_named() {
    let store = Store::folder();
    let dev = start(&store);
    dev.ok("topic create t --partitions 1");
    dev.write("t", &numbers(0..5));
    take_point(&dev);
    dev.write("t", &numbers(5..20));
    dev.ok("topic trim t --offset 12");
    let gaps = json!([{"topic": "t", "partition": 0, "first_offset": 5, "next_offset": 12}]);
    assert_eq!(take_point(&dev)["point"]["gaps"], gaps);
    assert!(offline(&store, "verify").run().ok().stderr.contains("t-0, offsets 5 to 11"));
    assert!(dev.command("backup restore t --as copy").run().ok().stderr.contains("records were deleted"));
    assert_eq!(read(&dev, "copy"), numbers(12..20));
    dev.write("t", &numbers(20..21));
    assert_eq!(take_point(&dev)["point"]["gaps"], json!([]));
}

#[test]
#[ignore = "slow"]
fn b11_a_compacted_topic_returns_with_its_keys_and_without_the_deleted_ones() {
    let store = Store::folder();
    let dev = start_with(&store, &[("THALWEG_CLEANER_BACKOFF", "50ms")]);
    let configs = "-c cleanup.policy=compact -c segment.ms=100 -c min.cleanable.dirty.ratio=0.01";
    dev.ok(&format!("topic create t --partitions 1 {configs} -c delete.retention.ms=100"));
    let write = |records: &str| dev.write("t --key-separator =", records);
    write("kept=1\nreplaced=1\ndeleted=1\n");
    take_point(&dev);
    write("replaced=2\n");
    dev.write("t --null-value", "deleted\n");
    // The tombstone comes and goes between two points.
    eventually("the tombstone is removed", || {
        write("filler=1\n");
        (!read(&dev, "t -f %k,").contains("deleted")).then_some(())
    });
    take_point(&dev);
    write("replaced=3\n");
    take_point(&dev);
    let dev = replace(&store, dev);
    let records = read(&dev, "t -f %k=%s,");
    let last =
        std::collections::BTreeMap::from_iter(records.split(',').filter_map(|one| one.split_once('=')));
    assert_eq!(last, [("filler", "1"), ("kept", "1"), ("replaced", "3")].into());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn b12_b13_batches_keep_their_bytes_whatever_their_headers_and_timestamps() {
    let store = Store::folder();
    let dev = start(&store);
    dev.ok("topic create t --partitions 1");
    let api = Api::connect(&dev).await;
    for codec in Compression::ALL {
        let mut batch = BatchBuilder::new(codec, 1024);
        let headers = [Header { key: b"null", value: None }, Header { key: b"empty", value: Some(b"") }];
        batch.append(Timestamp(1_700_000_000_000), None, Some(b""), &headers);
        batch.append(Timestamp(1_700_000_000_000 + 25 * 86_400_000), Some(b""), None, &[]);
        batch.append(Timestamp(0), Some(b"\xff"), Some(b"\0"), &[]);
        api.produce_batch("t", 0, batch.finish(ProducerStamp::NONE)).await.unwrap();
    }
    let stored = async |api: &Api| {
        let request = v1::FetchRequest {
            format: v1::RecordFormat::Batches.into(),
            ..crate::harness::fetch_request("t", 0, 0)
        };
        api.consumer.clone().fetch(request).await.unwrap().into_inner().partitions.remove(0).data.unwrap()
    };
    let before = stored(&api).await;
    take_point(&dev);
    let dev = replace(&store, dev);
    assert_eq!(stored(&Api::connect(&dev).await).await, before);
    assert_eq!(read_exactly(&dev, "t").len(), 3 * Compression::ALL.len());
}
