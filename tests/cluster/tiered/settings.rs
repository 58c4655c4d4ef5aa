//! The settings of topics, retention and deletion.

use super::*;
use crate::harness::Dev;
use kafka_wire::AlterConfigsRequest;
use kafka_wire::alter_configs_request::{AlterConfigsResource, AlterableConfig};
use thalweg_tests::kafka_message as message;

const SMALL_SEGMENTS: &str = "segment.bytes=1048576";

#[test]
#[ignore = "slow"]
fn settings_that_cannot_work_are_refused_with_the_reason() {
    let store = Store::folder();
    let mut cluster = Cluster::start_with(Setup { variables: Vec::new(), ..setup(&store, 1) });
    let create = |cluster: &Cluster, name: &str, configs: &[&str]| {
        cluster.cli(&["topic", "create", name]).args(configs.iter().flat_map(|config| ["-c", config])).run()
    };
    create(&cluster, "t", &AT_ONCE).refused(&["--object-store"]);
    cluster.broker(1).stop();
    let by_default = ("THALWEG_REMOTE_STORAGE_BY_DEFAULT".to_owned(), "true".to_owned());
    cluster.broker(1).set_variables([store.variables(), vec![by_default]].concat());
    cluster.broker(1).start();
    create(&cluster, "t", &[AT_ONCE[0], "cleanup.policy=compact"]).refused(&["compacted"]);
    create(&cluster, "t", &[AT_ONCE[0], "retention.ms=5", "local.retention.ms=6"])
        .refused(&["local.retention.ms"]);
    for (name, configs, is_tiered) in [
        ("t", &[][..], true),
        ("c", &["cleanup.policy=compact"], false),
        ("off", &["remote.storage.enable=false"], false),
    ] {
        create(&cluster, name, configs).ok();
        let described = cluster.cli(&["topic", "describe", name]).run().ok().text();
        assert_eq!(described.contains(AT_ONCE[0]), is_tiered, "{described}");
    }
    cluster.cli(&["topic", "alter", "t", "-c", "cleanup.policy=compact"]).run().refused(&["compacted"]);
    cluster.cli(&["topic", "alter", "c", "-c", AT_ONCE[0]]).run().refused(&["compacted"]);
}

/// redpanda#29674, Aiven's tiered-storage-for-apache-kafka#699
#[test]
#[ignore = "slow"]
fn an_old_topic_is_uploaded_with_progress_and_loses_nothing_when_that_is_turned_off() {
    let store = Store::folder();
    let cluster = start(&store, 1);
    create(&cluster, 1, &[SMALL_SEGMENTS]);
    produce(&cluster, 0..40_000);
    alter(&cluster, "t", &[&AT_ONCE[..], &["remote.log.copy.disable=true"]].concat());
    let_rounds_pass(1);
    let usage = json(&cluster, &["topic", "usage", "t"])[0].take();
    assert!(
        usage["upload_lag_bytes"].as_u64() > Some(40_000_000) && usage["upload_lag_ms"].as_u64() > Some(0),
        "{usage}"
    );
    let written = usage["log_bytes"].as_u64().unwrap();
    assert_eq!(usage["total_bytes"], written);
    assert_eq!(offset_of(&cluster, OffsetSpec::EarliestLocal), 0);
    alter(&cluster, "t", &["remote.log.copy.disable=false"]);
    await_empty_disk(cluster.endpoint(1), 0);
    let usage = json(&cluster, &["topic", "usage", "t"])[0].take();
    assert!(usage["remote_bytes"].as_u64() > Some(40_000_000) && usage["upload_lag_bytes"] == 0, "{usage}");
    assert_eq!(usage["total_bytes"], written);

    alter(&cluster, "t", &["remote.storage.enable=false"]);
    cluster.cli(&["topic", "alter", "t", "-c", "cleanup.policy=compact"]).run().refused(&["compacted"]);
    produce(&cluster, 40_000..42_000);
    let_rounds_pass(1);
    assert_eq!(offset_of(&cluster, OffsetSpec::UploadedEnd), 40_000);
    let usage = json(&cluster, &["topic", "usage", "t"])[0].take();
    assert_eq!(usage["total_bytes"], written + usage["log_bytes"].as_u64().unwrap());
    assert_records(&cluster, 0..42_000);
    alter(&cluster, "t", &["remote.log.delete.on.disable=true"]);
    eventually("the objects are deleted", || store.objects("log").is_empty().then_some(()));
    assert_records(&cluster, 40_000..42_000);
}

/// KAFKA-20732, KAFKA-16146
#[test]
#[ignore = "slow"]
fn retention_counts_each_record_once_and_the_start_never_goes_back() {
    let store = Store::folder();
    let mut cluster = start(&store, 3);
    // The disks keep all records too.
    create(&cluster, 3, &[AT_ONCE[0], AT_ONCE[1], SMALL_SEGMENTS, "retention.bytes=6000000"]);
    produce(&cluster, 0..5_000);
    await_offset(&cluster, OffsetSpec::UploadedEnd, 5_000);
    let leader = cluster.describe("t")[0].leader;
    cluster.broker(leader).stop();
    cluster.broker(leader).start();
    cluster.await_in_sync("t");
    let_rounds_pass(1);
    assert_records(&cluster, 0..5_000);

    let first = store.objects("log").remove(0);
    produce(&cluster, 5_000..10_000);
    await_offset(&cluster, OffsetSpec::UploadedEnd, 10_000);
    let_rounds_pass(1);
    eventually("the first object is deleted", || (!first.exists()).then_some(()));
    let start = offset_of(&cluster, OffsetSpec::Earliest);
    assert!((3_000..=4_100).contains(&start), "{start}");
    assert_records(&cluster, start..10_000);
    cluster.cli(&["topic", "trim", "t", "--partition", "0", "--offset", "7777"]).run().ok();
    (1..=3).for_each(|id| cluster.broker(id).kill());
    (1..=3).for_each(|id| cluster.broker(id).spawn());
    (1..=3).for_each(|id| drop(cluster.broker(id).await_ready()));
    assert_eq!(offset_of(&cluster, OffsetSpec::Earliest), 7_777);
    assert_records(&cluster, 7_777..10_000);
}

/// redpanda#26052
#[test]
#[ignore = "slow"]
fn uploads_go_on_after_records_have_expired_in_a_pause() {
    let store = Store::folder();
    let cluster = start(&store, 1);
    create(&cluster, 1, &AT_ONCE);
    produce(&cluster, 0..10);
    await_empty_disk(cluster.endpoint(1), 0);
    alter(&cluster, "t", &["remote.log.copy.disable=true"]);
    produce(&cluster, 10..20);
    alter(&cluster, "t", &["retention.ms=1000"]);
    await_offset(&cluster, OffsetSpec::Earliest, 20);
    alter(&cluster, "t", &["remote.log.copy.disable=false", "retention.ms=-1"]);
    produce(&cluster, 20..30);
    await_offset(&cluster, OffsetSpec::EarliestLocal, 30);
    assert_records(&cluster, 20..30);
}

/// KAFKA-20609, KAFKA-17995
#[tokio::test]
#[ignore = "slow"]
async fn a_record_of_the_future_leaves_the_disk_and_a_huge_retention_keeps_it() {
    let store = Store::folder();
    let cluster = start(&store, 1);
    let huge =
        [format!("retention.ms={}", i64::MAX - 1), format!("message.timestamp.after.max.ms={}", i64::MAX)];
    create(&cluster, 1, &[&AT_ONCE[..], &[&huge[0], &huge[1]]].concat());
    let record = v1::Record {
        value: Some(lines(0..1).trim().to_owned().into()),
        timestamp_ms: Some(99_999_999_999_999),
        ..Default::default()
    };
    let payload = Some(v1::produce_request::Payload::Records(v1::RecordSet { records: vec![record] }));
    let request =
        v1::ProduceRequest { topic: "t".to_owned(), partition: Some(0), payload, ..Default::default() };
    cluster.api(1).await.produce(request).await.unwrap();
    await_offset(&cluster, OffsetSpec::EarliestLocal, 1);
    assert_records(&cluster, 0..1);
}

#[tokio::test]
async fn replacing_all_settings_ends_the_uploads_only_if_the_request_says_so() {
    let dev = Dev::start();
    let api = Api::connect(&dev).await;
    api.create_topic("t", 1, &[("remote.storage.enable", "true"), ("segment.ms", "777777")]).await;
    let mut connection = crate::kafka::connect(&api).await;
    for (name, value, is_tiered) in
        [("retention.ms", "999999", true), ("remote.storage.enable", "false", false)]
    {
        let configs = vec![message!(AlterableConfig { name: name.into(), value: Some(value.into()) })];
        let topic =
            message!(AlterConfigsResource { resource_type: 2, resource_name: "t".into(), configs: configs });
        connection.call(2, &message!(AlterConfigsRequest { resources: vec![topic] })).await.unwrap();
        let described = dev.cli(&["topic", "describe", "t"]).run().ok().text();
        assert_eq!(described.contains(AT_ONCE[0]), is_tiered, "{described}");
        assert!(!described.contains("segment.ms"), "{described}");
    }
}
