//! Tests of the balancer's settings, and of new partitions on brokers that are short of disk space.

use super::*;
use crate::balancer_state::{BalancerChange, Shortage, Throttle};
use crate::codec::{decode_image, encode_image};
use std::collections::BTreeSet;

fn short_of_space(brokers: &[(i32, Shortage)]) -> Command {
    let brokers = brokers.iter().map(|(id, shortage)| (BrokerId(*id), *shortage));
    Command::Balancer(BalancerChange::ShortOfSpace(brokers.collect()))
}

/// The brokers with replicas, and the leaders, of a topic's partitions from `first` on.
fn used(cluster: &Cluster, topic: &str, first: usize) -> (Vec<i32>, Vec<i32>) {
    let partitions = &cluster.image.topic(topic).unwrap().partitions[first..];
    let replicas: BTreeSet<i32> =
        partitions.iter().flat_map(|one| &one.replicas).map(|id| id.get()).collect();
    let leaders: BTreeSet<i32> = partitions.iter().map(|one| one.leader.get()).collect();
    (Vec::from_iter(replicas), Vec::from_iter(leaders))
}

#[test]
fn new_partitions_use_the_fullest_brokers_last() {
    let mut cluster = Cluster::with_brokers(&[1, 2, 3, 4]);
    cluster.run(create("old", counts(4, 1))).unwrap();
    cluster.run(short_of_space(&[(1, Shortage::Full), (2, Shortage::Low)])).unwrap();
    cluster.run(grow("old", 12)).unwrap();
    assert_eq!(used(&cluster, "old", 4), (vec![3, 4], vec![3, 4]));
    for (topic, factor, replicas, leaders) in [
        ("two", 2, vec![3, 4], vec![3, 4]),
        ("three", 3, vec![2, 3, 4], vec![2, 3, 4]),
        ("four", 4, vec![1, 2, 3, 4], vec![2, 3, 4]),
    ] {
        cluster.run(create(topic, counts(12, factor))).unwrap();
        assert_eq!(used(&cluster, topic, 0), (replicas, leaders), "{topic}");
    }
    cluster.run(short_of_space(&[])).unwrap();
    cluster.run(create("later", counts(4, 1))).unwrap();
    assert_eq!(used(&cluster, "later", 0).0, [1, 2, 3, 4]);
}

#[test]
fn each_setting_changes_alone_and_survives_a_snapshot() {
    let mut cluster = Cluster::with_brokers(&[1]);
    let mentions_balancer = |bytes: Vec<u8>| bytes.windows(8).any(|window| window == b"balancer");
    assert!(
        !mentions_balancer(encode_image(&cluster.image)),
        "the previous release writes the same snapshot"
    );
    let throttle = Throttle::BytesPerSecond(4096);
    let chosen = (topic_id("t"), PartitionId(3));
    for command in [
        Command::Balancer(BalancerChange::Settings { paused: Some(true), throttle: None }),
        Command::Balancer(BalancerChange::Settings { paused: None, throttle: Some(throttle) }),
        short_of_space(&[(1, Shortage::Low)]),
        Command::Balancer(BalancerChange::Chosen { added: vec![chosen], removed: Vec::new() }),
    ] {
        assert!(command.check_level(feature_level::BALANCER_LEVEL - 1).is_err());
        let stored = crate::codec::encode_command(&command).unwrap();
        cluster.run(crate::codec::decode_command(&stored).unwrap()).unwrap();
    }
    let restored = decode_image(&encode_image(&cluster.image)).unwrap();
    assert_eq!(restored, cluster.image);
    assert!(restored.balancer().paused);
    assert_eq!(restored.balancer().throttle, throttle);
    assert_eq!(restored.balancer().chosen, BTreeSet::from([chosen]));
}
