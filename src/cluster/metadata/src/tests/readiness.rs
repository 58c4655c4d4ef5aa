//! Tests of which brokers report that they are in sync.

use super::*;

fn three_topics() -> Cluster {
    let mut cluster = Cluster::with_brokers(&[1, 2, 3]);
    for (name, replicas) in [("a", [1, 2, 3]), ("b", [2, 3, 1]), ("c", [3, 1, 2])] {
        cluster.run(Command::CreateTopic(topic(name, explicit(&[&replicas]), &[]))).unwrap();
    }
    cluster
}

fn in_sync(cluster: &Cluster) -> Vec<i32> {
    (1..=4).filter(|id| cluster.image.reports_in_sync(BrokerId(*id))).collect()
}

#[test]
fn a_broker_with_an_empty_disk_is_in_sync_when_it_is_in_every_isr() {
    let mut cluster = three_topics();
    assert_eq!(in_sync(&cluster), [1, 2, 3]);
    cluster.fence(3);
    cluster.start_with_disks(3, 2, &["new"]);
    for name in ["a", "b", "c"] {
        assert_eq!(in_sync(&cluster), [1, 2]);
        cluster.set_isr(name, 0, &[1, 2, 3]);
    }
    assert_eq!(in_sync(&cluster), [1, 2, 3]);

    cluster.start(4, 1);
    cluster.reassign("a", 0, Some(&[1, 2, 4])).unwrap();
    assert_eq!(in_sync(&cluster), [1, 2, 3, 4], "a replica that is being added protects nothing yet");
}

#[test]
fn one_broker_stays_ready_if_all_lag() {
    let mut cluster = three_topics();
    cluster.set_isr("a", 0, &[1, 3]);
    cluster.set_isr("b", 0, &[2, 1]);
    assert_eq!(in_sync(&cluster), [1]);
    cluster.set_isr("c", 0, &[3, 2]);
    assert_eq!(in_sync(&cluster), [3]);
}

#[test]
fn after_a_stop_of_all_brokers_none_waits_for_a_partition_without_a_leader() {
    let mut cluster = three_topics();
    [1, 2, 3].into_iter().for_each(|id| cluster.fence(id));
    cluster.start_with_disks(1, 2, &["new"]);
    cluster.start_with_disks(2, 2, &["new"]);
    assert_eq!((cluster.image.counts().offline, in_sync(&cluster)), (3, vec![1, 2]));
}
