//! New replicas, lost disks, and damage on a disk or in the store.

use super::*;
use std::fs;
use std::path::Path;

/// Uploads at once, and keeps all records on the disks too.
const KEPT: [&str; 2] = [AT_ONCE[0], AT_ONCE[1]];

fn local_bytes(cluster: &Cluster, broker: i32) -> u64 {
    segments(&cluster.broker_dir(broker), "t", 0).iter().flat_map(fs::metadata).map(|file| file.len()).sum()
}

fn flip_a_bit(file: &Path) -> Vec<u8> {
    let good = fs::read(file).unwrap();
    let mut bad = good.clone();
    bad[good.len() / 2] ^= 1;
    fs::write(file, bad).unwrap();
    good
}

fn move_to(cluster: &Cluster, replicas: &str) {
    cluster.cli(&["topic", "reassign", "t", "--replicas", replicas, "--wait"]).run().ok();
}

#[tokio::test]
#[ignore = "slow"]
async fn a_moved_replica_copies_only_what_is_not_uploaded_and_knows_the_producers() {
    let store = Store::folder();
    let cluster = start(&store, 2);
    create(&cluster, 1, &KEPT);
    produce(&cluster, 0..2_000);
    let api = cluster.api(1).await;
    let (producer_id, producer_epoch) = api.init_producer(None).await;
    let request = v1::ProduceRequest {
        topic: "t".to_owned(),
        partition: Some(0),
        payload: Some(v1::produce_request::Payload::Records(crate::harness::records(&[
            lines(2_000..2_001).trim()
        ]))),
        producer: Some(v1::ProducerSequence { producer_id, producer_epoch, sequence: 0 }),
        ..Default::default()
    };
    api.produce(request.clone()).await.unwrap();
    await_offset(&cluster, OffsetSpec::UploadedEnd, 2_001);
    alter(&cluster, "t", &["remote.max.lag.ms=1h"]);
    produce(&cluster, 2_001..2_010);
    let other = 3 - cluster.describe("t")[0].leader;
    move_to(&cluster, &other.to_string());
    await_offset(&cluster, OffsetSpec::EarliestLocal, 2_001);
    assert!(local_bytes(&cluster, other) < 20_000);
    assert_eq!(
        api.produce(request).await.unwrap().results[0].base_offset,
        2_000,
        "the repeated write is known"
    );
    assert_records(&cluster, 0..2_010);
}

/// KAFKA-19858
#[test]
#[ignore = "slow"]
fn the_only_replica_loses_its_disk_and_no_uploaded_record() {
    let store = Store::folder();
    let mut cluster = start(&store, 1);
    create(&cluster, 1, &KEPT);
    produce(&cluster, 0..100);
    await_offset(&cluster, OffsetSpec::UploadedEnd, 100);
    cluster.broker(1).kill();
    fs::remove_dir_all(cluster.broker_dir(1)).unwrap();
    cluster.broker(1).start();
    eventually("the partition has a leader", || {
        cluster.cli(&["topic", "elect-leaders", "t", "--unclean"]).run();
        offset(cluster.endpoint(1), "t", 0, OffsetSpec::Latest)
    });
    produce(&cluster, 100..110);
    assert_records(&cluster, 0..110);
}

/// KAFKA-16511, KAFKA-17428
#[test]
#[ignore = "slow"]
fn leaders_are_killed_while_they_upload_and_retention_still_removes_all_objects() {
    let store = Store::folder();
    let mut cluster = start(&store, 3);
    create(&cluster, 3, &[&AT_ONCE[..], &["segment.bytes=1048576"]].concat());
    for round in 0..2 {
        produce(&cluster, round * 10_000..(round + 1) * 10_000);
        let leader = cluster.describe("t")[0].leader;
        cluster.broker(leader).kill();
        if round == 1 {
            fs::remove_dir_all(cluster.broker_dir(leader)).unwrap();
        }
        cluster.broker(leader).start();
        cluster.await_in_sync("t");
    }
    await_empty_disk(cluster.endpoint(1), 0);
    assert_records(&cluster, 0..20_000);
    alter(&cluster, "t", &["retention.ms=1"]);
    eventually("all segments are deleted", || {
        (store.objects("log").len() + store.objects("bundle").len() == 0).then_some(())
    });
    assert_eq!(offset_of(&cluster, OffsetSpec::Earliest), 20_000);
}

#[test]
#[ignore = "slow"]
fn a_damaged_segment_is_repaired_from_the_store() {
    let store = Store::folder();
    let mut cluster = start(&store, 1);
    create(&cluster, 1, &KEPT);
    produce(&cluster, 0..100);
    await_offset(&cluster, OffsetSpec::UploadedEnd, 100);
    cluster.broker(1).stop();
    let file = segments(&cluster.broker_dir(1), "t", 0).remove(0);
    let good = flip_a_bit(&file);
    cluster.broker(1).start();
    assert_records(&cluster, 0..100);
    assert!(fs::read(file).unwrap() == good);
}

/// redpanda#15422
#[test]
#[ignore = "slow"]
fn a_damaged_object_is_repaired_from_a_replica_or_else_reported() {
    let store = Store::folder();
    let mut cluster = start(&store, 2);
    create(&cluster, 1, &KEPT);
    produce(&cluster, 0..100);
    await_offset(&cluster, OffsetSpec::UploadedEnd, 100);
    // The new leader has none of the records.
    let old = cluster.describe("t")[0].leader;
    move_to(&cluster, &format!("{},{old}", 3 - old));
    eventually("the new replica leads", || {
        cluster.cli(&["topic", "elect-leaders", "t"]).run();
        (cluster.describe("t")[0].leader != old).then_some(())
    });
    let damaged = store.objects("log").remove(0);
    flip_a_bit(&damaged);
    assert_records(&cluster, 0..100);
    eventually("the damaged object is deleted", || (!damaged.exists()).then_some(()));

    move_to(&cluster, &(3 - old).to_string());
    cluster.broker(3 - old).stop();
    let damaged = store.objects("log").remove(0);
    let good = flip_a_bit(&damaged);
    cluster.broker(3 - old).start();
    assert_eq!(cluster.cli(&["consume", "t", "--from-beginning", "--timeout-ms", "2000"]).run().text(), "");
    await_problem(&cluster, "damaged or missing");
    fs::write(damaged, good).unwrap();
    await_health(&cluster);
    assert_records(&cluster, 0..100);
}

/// redpanda#29831
#[test]
#[ignore = "slow"]
fn lost_manifests_are_made_again() {
    let store = Store::folder();
    let mut cluster = start(&store, 1);
    create(&cluster, 1, &AT_ONCE);
    for round in 0..2 {
        produce(&cluster, round * 10..round * 10 + 10);
        await_empty_disk(cluster.endpoint(1), 0);
    }
    cluster.broker(1).stop();
    store.objects("manifest").into_iter().for_each(|file| fs::remove_file(file).unwrap());
    cluster.broker(1).start();
    assert_records(&cluster, 0..20);
}
