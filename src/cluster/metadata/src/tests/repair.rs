//! More replicas, slow brokers, and the copies of deleted topics on draining brokers.

use super::*;
use crate::balancer_state::{BalancerChange, Shortage};
use crate::codec::{decode_image, encode_image};
use crate::deleted::{Deletion, GracePeriod};
use crate::successors::{BrokerReport, BrokerReports, is_preferred_worse};
use std::time::Duration;

/// Applies the plan for more replicas of topic "t". Returns how many partitions are extended, and how many lack replicas.
fn add_replicas(cluster: &mut Cluster, wanted: usize) -> (usize, usize) {
    let image = cluster.image.clone();
    let plan = more_replicas::raise(&image, &[image.topic("t").unwrap().as_ref()], wanted);
    for command in plan.commands() {
        cluster.run(command).unwrap();
    }
    (plan.moves.len(), plan.lacking)
}

fn min_insync(cluster: &Cluster) -> Vec<usize> {
    let topic = cluster.image.topic("t").unwrap();
    topic.partitions.iter().map(|partition| topic.min_insync(partition)).collect()
}

fn set_slow(cluster: &mut Cluster, ids: &[i32]) {
    cluster.run(Command::SetSlowBrokers(ids.iter().copied().map(BrokerId).collect())).unwrap();
}

/// The slow brokers, if brokers 1, 2, ... report stalls of so many seconds.
fn judge(cluster: &Cluster, seconds: &[u64]) -> Vec<i32> {
    let report = |(id, seconds): (i32, &u64)| {
        (BrokerId(id), BrokerReport { stalled: Duration::from_secs(*seconds), ..BrokerReport::default() })
    };
    let reports: BrokerReports = (1..).zip(seconds).map(report).collect();
    slow_brokers::judge(&cluster.image, &reports).iter().map(|id| id.get()).collect()
}

fn drain(cluster: &mut Cluster, id: i32) {
    cluster.run(Command::DrainBroker(DrainBroker { id: BrokerId(id), cancel: false })).unwrap();
}

#[test]
fn min_insync_of_an_internal_topic_rises_when_a_partition_has_its_new_replicas_in_sync() {
    for (internal, expected) in [(true, [2, 1]), (false, [1, 1])] {
        let mut cluster = Cluster::with_brokers(&[1, 2, 3]);
        let created = topic("t", explicit(&[&[1], &[1]]), &[("min.insync.replicas", "1")]);
        cluster.run(Command::CreateTopic(CreateTopic { internal, ..created })).unwrap();
        assert_eq!(add_replicas(&mut cluster, 3), (2, 0));
        assert_eq!(cluster.replicas("t", 0), "1 2 3 +2 +3");
        assert_eq!(min_insync(&cluster), [1, 1], "writes continue");
        assert_eq!(add_replicas(&mut cluster, 3), (0, 0));
        cluster.set_isr("t", 0, &[1, 2, 3]);
        assert_eq!(min_insync(&cluster), expected);
    }
}

#[test]
fn draining_brokers_lose_the_replicas_that_have_nowhere_to_go_down_to_the_minimum() {
    let mut cluster = Cluster::with_brokers(&[1, 2, 3]);
    let created = topic("t", explicit(&[&[3, 2, 1]]), &[("min.insync.replicas", "2")]);
    cluster.run(Command::CreateTopic(CreateTopic { internal: true, ..created })).unwrap();
    for (drained, replicas) in [(3, "2 1"), (2, "2 1")] {
        drain(&mut cluster, drained);
        let changes = more_replicas::lower_for_drains(&cluster.image, cluster.image.topic("t").unwrap(), 2);
        for command in changes.commands() {
            cluster.run(command).unwrap();
        }
        assert_eq!(cluster.replicas("t", 0), replicas);
        assert_eq!(min_insync(&cluster), [1]);
    }
}

#[test]
fn new_replicas_use_other_racks_and_avoid_full_disks() {
    let mut cluster = Cluster::with_brokers(&[]);
    for (id, rack) in [(1, "a"), (2, "a"), (3, "b"), (4, "b"), (5, "c")] {
        let in_rack = RegisterBroker { rack: Some(rack.to_owned()), ..registration(id, 1) };
        cluster.run(Command::RegisterBroker(in_rack)).unwrap();
        cluster.unfence(id);
    }
    cluster.run(create("t", explicit(&[&[1], &[1]]))).unwrap();
    let short = [(BrokerId(5), Shortage::Full)].into();
    cluster.run(Command::Balancer(BalancerChange::ShortOfSpace(short))).unwrap();
    assert_eq!(add_replicas(&mut cluster, 2), (2, 0));
    assert_eq!([0, 1].map(|partition| cluster.replicas("t", partition)), ["1 3 +3", "1 4 +4"]);
    assert_eq!(add_replicas(&mut cluster, 5), (2, 2));
}

#[test]
fn a_broker_is_slow_only_if_it_stalls_much_longer_than_most_others() {
    let cluster = Cluster::with_brokers(&[1, 2, 3, 4, 5, 6]);
    assert_eq!(judge(&cluster, &[0, 0, 1, 20, 0, 0]), [4]);
    assert_eq!(judge(&cluster, &[20, 0, 1, 20, 0, 0]), [1, 4]);
    assert!(judge(&cluster, &[0, 0, 0, 9, 0, 0]).is_empty());
    assert!(judge(&cluster, &[12, 8, 6, 24, 7, 9]).is_empty(), "the whole machine is overloaded");
    assert!(judge(&cluster, &[20, 20, 20, 0, 0, 0]).is_empty());
    assert!(judge(&Cluster::with_brokers(&[1]), &[20]).is_empty());
    assert_eq!(judge(&Cluster::with_brokers(&[1, 2]), &[20, 0]), [1]);
}

#[test]
fn a_broker_stays_slow_until_its_stalls_end_or_it_restarts() {
    let mut cluster = Cluster::with_brokers(&[1, 2, 3]);
    set_slow(&mut cluster, &[1]);
    assert_eq!(decode_image(&encode_image(&cluster.image)).unwrap(), cluster.image);
    assert_eq!(judge(&cluster, &[5, 0, 0]), [1]);
    assert!(judge(&cluster, &[0, 0, 0]).is_empty());
    cluster.fence(1);
    assert_eq!(judge(&cluster, &[]), [1]);
    cluster.start(1, 2);
    assert!(!cluster.image.is_slow(BrokerId(1)));
}

#[test]
fn a_slow_broker_keeps_only_the_roles_that_no_other_replica_can_take() {
    let mut cluster = Cluster::with_brokers(&[1, 2, 3]);
    cluster.run(create("t", explicit(&[&[1, 2, 3], &[2, 1, 3], &[1, 2, 3]]))).unwrap();
    cluster.run(create("lone", explicit(&[&[1]]))).unwrap();
    cluster.set_isr("t", 2, &[1, 2]);
    set_slow(&mut cluster, &[1]);
    let states = |cluster: &Cluster| [0, 1, 2].map(|partition| cluster.state("t", partition));
    let relieved = ["2 [2 3] 1/1", "2 [2 3] 0/1", "2 [1 2] 1/2"];
    assert_eq!(states(&cluster), relieved);
    assert_eq!(cluster.state("lone", 0), "1 [1] 0/0");
    assert_eq!(slow_brokers::command(&cluster.image, &[BrokerId(1)]), None);

    cluster.run(Command::ElectLeaders(ElectLeaders { partitions: Vec::new(), unclean: false })).unwrap();
    assert_eq!(states(&cluster), relieved);
    let in_sync = &cluster.image.topic("t").unwrap().partitions[2];
    assert!(is_preferred_worse(&cluster.image, &BrokerReports::default(), in_sync));

    cluster.set_isr("t", 2, &[1, 2, 3]);
    cluster.run(slow_brokers::command(&cluster.image, &[BrokerId(1)]).unwrap()).unwrap();
    assert_eq!(cluster.state("t", 2), "2 [2 3] 1/4");
}

#[test]
fn a_slow_broker_may_join_an_isr_that_needs_it() {
    let mut cluster = Cluster::with_brokers(&[1, 2, 3]);
    cluster.run(create("t", explicit(&[&[1, 2, 3]]))).unwrap();
    set_slow(&mut cluster, &[1]);
    let is_left_out = |cluster: &Cluster| {
        let topic = cluster.image.topic("t").unwrap();
        cluster.image.leaves_out_of_isr(topic, &topic.partitions[0], BrokerId(1))
    };
    assert!(is_left_out(&cluster));
    cluster.fence(3);
    assert!(!is_left_out(&cluster));
}

#[test]
fn a_copy_of_a_deleted_topic_is_needed_unless_a_broker_that_stays_has_one() {
    let mut cluster = Cluster::with_brokers(&[1, 2, 3, 4]);
    cluster.run(create("t", explicit(&[&[1, 2], &[1, 3], &[1, 4]]))).unwrap();
    cluster.set_isr("t", 2, &[1]);
    let grace = GracePeriod::default();
    cluster.run(Command::Deletion(Deletion::Begin { name: name("t"), grace })).unwrap();
    let needed = |cluster: &Cluster| [1, 2, 4].map(|id| cluster.image.needed_deleted_copies(BrokerId(id)));
    assert_eq!(needed(&cluster), [1, 0, 0], "the copy of broker 4 is incomplete");
    drain(&mut cluster, 1);
    drain(&mut cluster, 2);
    assert_eq!(needed(&cluster), [2, 1, 0]);
    cluster.fence(3);
    assert_eq!(needed(&cluster), [3, 1, 0]);
    cluster.run(Command::Deletion(Deletion::Purge(vec![topic_id("t")]))).unwrap();
    assert_eq!(needed(&cluster), [0, 0, 0]);
}
