//! A partition's disk is full when its transaction is committed. The commit counts, and the partition catches
//! up when it has space again.

use super::observed::metric;
use crate::harness::{Api, Cluster, Setup, SmallDisk, Transactional, committed_values, within};
use std::time::Duration;
use thalweg_proto::v1;

/// The unit in which the file system allocates space.
const PAGE: u64 = 4096;
/// A marker takes more space than this.
const MARKER: u64 = 70;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs root, to mount a small disk"]
async fn a_marker_is_written_when_the_disk_has_space_again() {
    // The balancer would move the transactions' state to the small disk, and the partition off it when it is full.
    let controller_flags = vec!["--auto-balance=false"];
    let setup = Setup { coordinators: 2, metrics: true, controller_flags, ..Setup::default() };
    let mut cluster = Cluster::start_with(setup);
    let api = cluster.api(1).await;
    cluster.create_topic("safe", 1, &[]);
    // This creates the topic with the state of transactions on the first three brokers.
    let mut producer = Transactional::open(&api, "a").await;
    let disk = SmallDisk::mount(&cluster.broker_dir(4));
    cluster.join_broker(4, &[]);
    cluster.cli(&["topic", "create", "small", "--partitions", "4", "--replication-factor", "1"]).run().ok();
    let partitions = cluster.await_in_sync("small");
    let partition =
        partitions.iter().find(|one| one.leader == 4).expect("the empty broker leads one").partition;

    producer.write("safe", 0, &["1"]).await.unwrap();
    // The last page of the file has no room for the marker.
    let (mut size, mut overhead) = (log_bytes(&api, partition).await, 80);
    while size == 0 || PAGE - size % PAGE > MARKER {
        let room = PAGE - size % PAGE;
        let length = if room > overhead { room - overhead } else { room + PAGE - overhead };
        producer.write("small", partition, &[&"x".repeat(length as usize)]).await.unwrap();
        let after = log_bytes(&api, partition).await;
        overhead = after - size - length;
        size = after;
    }
    disk.fill();
    producer.commit().await.unwrap();
    assert_eq!(committed_values(&api, "safe", 0).await, ["1"], "the other partition does not wait");
    let open = || async {
        let request = v1::FetchRequest {
            isolation_level: v1::IsolationLevel::ReadCommitted.into(),
            ..crate::harness::fetch_request("small", partition, 0)
        };
        let answer = within("Fetch", api.consumer.clone().fetch(request)).await.unwrap().into_inner();
        answer.partitions.iter().all(|data| data.data.is_none())
    };
    tokio::time::sleep(Duration::from_millis(500)).await;
    assert!(open().await, "the marker cannot be written");
    let coordinators = cluster.metrics().iter().filter(|(server, _)| server.starts_with("coordinator"));
    let pending = || {
        coordinators.clone().map(|(_, address)| metric(address, "thalweg_transactions_pending_markers", ""))
    };
    crate::harness::eventually("the metric counts the marker", || {
        (pending().sum::<f64>() == 1.0).then_some(())
    });
    disk.free();
    assert!(!committed_values(&api, "small", partition).await.is_empty());
    // The next transaction waits for the marker, and works.
    producer.write("small", partition, &["2"]).await.unwrap();
    producer.commit().await.unwrap();
    assert_eq!(committed_values(&api, "small", partition).await.last().map(String::as_str), Some("2"));
}

/// Returns the size of a partition's segment files.
async fn log_bytes(api: &Api, partition: i32) -> u64 {
    let request = v1::ListOffsetsRequest {
        partitions: vec![v1::ListOffsetsPartition {
            topic: "small".into(),
            partition,
            spec: v1::OffsetSpec::Latest.into(),
            ..Default::default()
        }],
        ..Default::default()
    };
    let answer =
        within("ListOffsets", api.consumer.clone().list_offsets(request)).await.unwrap().into_inner();
    answer.results[0].log_bytes.unwrap().try_into().unwrap()
}
