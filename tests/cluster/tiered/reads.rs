//! Old records through each front end.

use super::*;
use crate::harness::{Dev, Transactional, committed_values, fetch_request};
use crate::http::Web;
use kafka_wire::ListOffsetsRequest;
use kafka_wire::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use thalweg_tests::{kafka, kafka_message as message};
use thalweg_types::batch::BatchIter;

async fn create_in_dev(dev: &Dev, partitions: i32) -> Api {
    let api = Api::connect(dev).await;
    api.create_topic("t", partitions, &AT_ONCE.map(|config| config.split_once('=').unwrap())).await;
    api
}

#[tokio::test]
async fn dev_needs_no_setup_and_each_front_end_reads_its_store() {
    let web = Web::free();
    let mut dev = Dev::start_with_variables(vec![("THALWEG_HTTP_LISTEN", web.0.clone())]);
    let api = create_in_dev(&dev, 1).await;
    let mut writer = Transactional::open(&api, "w").await;
    writer.write("t", 0, &["aborted"]).await.unwrap();
    writer.abort().await.unwrap();
    tokio::time::sleep(std::time::Duration::from_millis(20)).await;
    writer.write("t", 0, &["a", "b"]).await.unwrap();
    writer.commit().await.unwrap();
    assert_eq!(committed_values(&api, "t", 0).await, ["a", "b"]);
    await_empty_disk(&dev.addr().to_string(), 0);
    dev.kill();
    dev.restart();

    let api = Api::connect(&dev).await;
    let consume = |more: &[&str]| dev.cli(&["consume", "t", "--until-end"]).args(more).run().ok().text();
    assert_eq!(consume(&["--isolation", "read_uncommitted"]), "aborted\na\nb\n");
    assert_eq!(consume(&["--from-beginning", "--group", "g", "--isolation", "read_committed"]), "a\nb\n");
    assert_eq!(consume(&["--tail", "2"]), "a\nb\n");
    let time = consume(&["--offset", "2", "-n", "1", "-f", "%T"]);
    assert_eq!(consume(&["--time", &time]), "a\nb\n");
    assert_eq!(committed_values(&api, "t", 0).await, ["a", "b"]);
    assert_eq!(web.values("from=earliest&isolation=read_committed").await, ["a", "b"]);

    let mut connection = crate::kafka::connect(&api).await;
    // The first offset, the first local one, the last uploaded one, the first one that waits, and a time.
    for (timestamp, expected) in [(-2, 0), (-4, 5), (-5, 4), (-6, 5), (time.parse().unwrap(), 2)] {
        let partitions = vec![message!(ListOffsetsPartition { timestamp: timestamp })];
        let topics = vec![message!(ListOffsetsTopic { name: "t".into(), partitions: partitions })];
        let answer = connection.call(11, &message!(ListOffsetsRequest { topics: topics })).await.unwrap();
        assert_eq!(answer.topics[0].partitions[0].offset, expected, "{timestamp}: {answer:?}");
    }
    let mut fetch = kafka::fetch_request("t", 0, 0);
    fetch.isolation_level = 1;
    let data = connection.call(12, &fetch).await.unwrap().responses.remove(0).partitions.remove(0);
    assert_eq!((data.error_code, data.log_start_offset, data.aborted_transactions.unwrap().len()), (0, 0, 1));
    assert_eq!(BatchIter::new(&data.records.unwrap()).next().unwrap().unwrap().header.base_offset.get(), 0);
}

/// KAFKA-19763, KAFKA-19795
#[tokio::test]
#[ignore = "slow"]
async fn a_fetch_of_many_old_partitions_has_one_oversized_batch_at_most() {
    let dev = Dev::start_with_variables(vec![("THALWEG_OBJECT_STORE_INTERVAL", "100ms".to_owned())]);
    let api = create_in_dev(&dev, 5).await;
    for partition in 0..5 {
        api.produce_values("t", partition, &[&"x".repeat(500_000)]).await.unwrap();
    }
    (0..5).for_each(|partition| await_empty_disk(&dev.addr().to_string(), partition));
    let mut waiting =
        Vec::from_iter((0..5).flat_map(|partition| fetch_request("t", partition, 0).partitions));
    for _ in 0..100 {
        let request = v1::FetchRequest {
            partitions: waiting.clone(),
            max_bytes: Some(1_000),
            max_wait_ms: Some(5_000),
            ..Default::default()
        };
        let mut answer = api.consumer.clone().fetch(request).await.unwrap().into_inner().partitions;
        answer.retain(|data| data.next_offset > 0);
        assert!(answer.len() <= 1, "{} partitions have records", answer.len());
        waiting.retain(|wanted| answer.iter().all(|data| data.partition != wanted.partition));
        if waiting.is_empty() {
            return;
        }
    }
    panic!("these partitions are never read: {waiting:?}");
}

#[test]
#[ignore = "slow"]
fn a_follower_reads_the_store_for_its_rack() {
    let store = Store::folder();
    let mut cluster = Cluster::start_with(Setup { metrics: true, ..setup(&store, 0) });
    (1..=2).for_each(|id| cluster.join_broker(id, &["--rack", &format!("rack-{id}")]));
    create(&cluster, 2, &AT_ONCE);
    produce(&cluster, 0..500);
    await_empty_disks(&cluster);
    let follower = 3 - cluster.describe("t")[0].leader;
    let consume = ["consume", "t", "--from-beginning", "--until-end", "--rack", &format!("rack-{follower}")];
    assert!(cluster.cli(&consume).run().ok().text() == lines(0..500));
    assert!(metric(&cluster, follower, "thalweg_store_cache_bytes") > 400_000.0);
    assert!(metric(&cluster, 3 - follower, "thalweg_store_cache_bytes") < 100_000.0);
    assert!(metric(&cluster, follower, "thalweg_store_downloaded_bytes_total") > 400_000.0);
    assert!(metric(&cluster, 3 - follower, "thalweg_store_downloaded_bytes_total") < 100_000.0);
}
