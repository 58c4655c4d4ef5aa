//! The broker's side of a move: the throttle, the choice of a directory, and disks that fill.

use crate::harness::{Cluster, Commands, PartitionState, Setup, SmallDisk, eventually};
use std::fs;
use thalweg_proto::v1;

const MB: usize = 1_000_000;

/// Starts a cluster with this throttle, in which only the test moves replicas.
fn start(brokers: i32, rate: &'static str) -> Cluster {
    let broker_flags = vec!["--replication-throttled-rate", rate];
    let cluster = Cluster::start_with(Setup { controllers: 1, brokers, broker_flags, ..Setup::default() });
    cluster.ok("cluster balancer pause");
    cluster
}

/// Creates a topic with one partition on these brokers.
fn create(cluster: &Cluster, topic: &str, replicas: &str) {
    let settings = "--config compression.type=uncompressed --config min.insync.replicas=1";
    cluster.ok(&format!("topic create {topic} --partitions 1 --replication-factor 1 {settings}"));
    cluster.await_in_sync(topic);
    cluster.ok(&format!("topic reassign {topic} --replicas {replicas} --wait"));
}

fn write(cluster: &Cluster, topic: &str, megabytes: usize) {
    cluster.write(topic, &format!("{}\n", "x".repeat(MB / 10)).repeat(10 * megabytes));
}

/// Writes several megabytes per second to the topic `t` while broker 2 copies it, until its partition satisfies a
/// condition.
fn write_until(cluster: &Cluster, what: &str, is_reached: impl Fn(&PartitionState) -> bool) {
    // Earlier writes would add to the backlog, which is throttled.
    await_first_batches(cluster, 2);
    eventually(what, || {
        write(cluster, "t", 2);
        is_reached(&cluster.describe("t")[0]).then_some(())
    });
}

#[test]
#[ignore = "slow"]
fn a_move_ends_although_producers_are_faster_than_the_throttle() {
    let cluster = start(2, "512KiB");
    create(&cluster, "t", "1");
    write(&cluster, "t", 2);
    cluster.ok("topic reassign t --replicas 2");
    write_until(&cluster, "the move ends", |partition| partition.replicas == [2]);
}

#[test]
#[ignore = "slow"]
fn a_restarted_follower_catches_up_although_producers_are_faster_than_the_throttle() {
    let mut cluster = start(2, "512KiB");
    create(&cluster, "t", "1,2");
    cluster.broker(2).stop();
    cluster.await_topic("t", "without broker 2", |partitions| partitions[0].isr == [1]);
    // This is more than the throttle copies in five seconds, so the follower counts as far behind.
    write(&cluster, "t", 5);
    cluster.broker(2).start();
    write_until(&cluster, "the follower is in sync", |partition| partition.isr.len() == 2);
}

#[test]
#[ignore = "slow"]
fn a_move_in_progress_follows_the_clusters_throttle() {
    let cluster = start(2, "1KiB");
    create(&cluster, "t", "1");
    write(&cluster, "t", 5);
    cluster.ok("topic reassign t --replicas 2");
    await_first_batches(&cluster, 2);
    assert_eq!(cluster.describe("t")[0].isr, [1]);
    cluster.ok("cluster balancer throttle 100MiB");
    cluster.await_topic("t", "moved", |partitions| partitions[0].replicas == [2]);
}

fn await_first_batches(cluster: &Cluster, broker: i32) {
    let segment = cluster.broker_dir(broker).join(format!("t-0/{:020}.log", 0));
    eventually("the copy begins", || fs::metadata(&segment).ok().filter(|file| file.len() > 0));
}

#[test]
#[ignore = "needs root, to mount a small disk"]
fn a_move_stops_before_it_fills_a_disk_that_has_shrunk() {
    let mut cluster = start(1, "256KiB");
    create(&cluster, "t", "1");
    write(&cluster, "t", 25);
    let disk = SmallDisk::mount(&cluster.broker_dir(2));
    cluster.join_broker(2, &[]);
    create(&cluster, "other", "2");
    cluster.ok("topic reassign t --replicas 2");
    await_first_batches(&cluster, 2);
    fs::write(disk.path().join("ballast"), vec![1; 45 * MB]).unwrap();
    cluster.ok("cluster balancer throttle unlimited");
    eventually("the move is paused", || cluster.broker(2).log().contains("the move is paused").then_some(()));
    write(&cluster, "other", 1);
    assert_eq!(cluster.describe("t")[0].isr, [1]);
    disk.free();
    cluster.await_topic("t", "moved", |partitions| partitions[0].replicas == [2]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root, to mount a small disk"]
async fn directories_are_reported_and_chosen_by_their_file_systems() {
    let mut cluster = start(1, "50MiB");
    let crowded = SmallDisk::mount(&cluster.broker_dir(2));
    fs::write(crowded.path().join("ballast"), vec![1; 50 * MB]).unwrap();
    let empty = SmallDisk::mount(&cluster.broker_dir(3));
    let dirs = [empty.path().join("a"), empty.path().join("b")];
    cluster
        .join_broker(2, &["--data-dir", dirs[0].to_str().unwrap(), "--data-dir", dirs[1].to_str().unwrap()]);
    for topic in ["first", "second"] {
        create(&cluster, topic, "2");
    }
    for dir in &dirs {
        let here = ["first-0", "second-0"].into_iter().filter(|name| dir.join(name).exists());
        assert_eq!(here.count(), 1, "{}", dir.display());
    }

    write(&cluster, "first", 3);
    let mut admin = cluster.api(1).await.admin;
    let handle = tokio::runtime::Handle::current();
    let load = tokio::task::block_in_place(|| {
        eventually("the records are reported", || {
            let described = handle.block_on(admin.describe_balancer(v1::DescribeBalancerRequest::default()));
            let mut brokers = described.unwrap().into_inner().brokers.into_iter();
            brokers.find(|broker| broker.broker_id == 2 && broker.log_bytes >= 3 * MB as u64)
        })
    });
    assert_eq!(load.capacity_bytes, 2 * (64 << 20));
    assert!(
        load.free_bytes < load.capacity_bytes - 53 * MB as u64 && load.bytes_in_per_second > 0,
        "{load:?}"
    );
}
