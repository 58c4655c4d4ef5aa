//! Tests of the choice of a better leader from the reports of the brokers, and that leaderships stop moving
//! with any combination of failures.

use super::*;
use crate::successors::*;
use proptest::prelude::*;

/// One partition on brokers 1, 2 and 3, with min.insync.replicas 2.
fn cluster() -> Cluster {
    let mut cluster = Cluster::with_brokers(&[1, 2, 3]);
    let config = [("min.insync.replicas", "2")];
    cluster.run(Command::CreateTopic(topic("a", explicit(&[&[1, 2, 3]]), &config))).unwrap();
    cluster
}

/// Reports of brokers, for example "1 full", or "2 full not 1 3": broker 2 has a full disk and cannot reach
/// brokers 1 and 3.
fn reports(texts: &[&str]) -> BrokerReports {
    let report = |text: &&str| {
        let (well, unreachable) = text.split_once(" not ").unwrap_or((text, ""));
        let (id, full) = well.split_once(' ').unwrap_or((well, ""));
        let broker = |text: &str| BrokerId(text.parse().unwrap());
        let unreachable = unreachable.split_whitespace().map(broker).collect();
        (broker(id), BrokerReport { has_full_disk: full == "full", unreachable, ..BrokerReport::default() })
    };
    texts.iter().map(report).collect()
}

/// The partition's leader asks to be replaced. Returns whether it was replaced.
fn step_back(cluster: &mut Cluster, reports: &BrokerReports, fit: &[BrokerId]) -> bool {
    let topic = cluster.image.topic("a").unwrap();
    let partition = &topic.partitions[0];
    let one = HandOver {
        topic_id: topic.id,
        partition: PartitionId(0),
        leader_epoch: partition.leader_epoch,
        damaged: false,
        successors: successors(&cluster.image, reports, partition, fit),
    };
    let command =
        HandOverPartitions { broker: cluster.broker(partition.leader.get()), partitions: vec![one] };
    match cluster.run(Command::HandOverPartitions(command)) {
        Ok(Response::Partitions(outcomes)) => outcomes[0].is_ok(),
        other => panic!("{other:?}"),
    }
}

/// Moves the leadership according to these reports, as controllers and leaders do, until it stays. Returns
/// the number of moves.
fn settle(cluster: &mut Cluster, reports: &BrokerReports) -> usize {
    for moves in 0..20 {
        let leader = cluster.image.topic("a").unwrap().partitions[0].leader;
        let unreached = unreachable_leaders(&cluster.image, reports);
        if let Some(command) = unreached.into_iter().next() {
            let outcome = cluster.run(Command::HandOverPartitions(command)).unwrap();
            assert!(matches!(outcome, Response::Partitions(outcomes) if outcomes[0].is_ok()));
        } else if !(reports.has_full_disk(leader) && step_back(cluster, reports, &[])) {
            return moves;
        }
    }
    panic!("the leadership does not come to rest: {}", cluster.state("a", 0));
}

#[test]
fn a_leader_that_followers_do_not_reach_is_replaced_by_one_that_they_reach() {
    let cases: &[(&[&str], &str, usize)] = &[
        (&[], "1 [1 2 3] 0/0", 0),
        (&["2 not 1", "3 not 1"], "2 [2 3] 1/1", 1),
        (&["1 not 2 3", "2 not 1", "3 not 1"], "2 [2 3] 1/1", 1),
        // One of two followers cannot reach the leader, but can reach the other follower.
        (&["3 not 1", "1 not 3"], "2 [2 3] 1/1", 1),
        (&["3 not 1 2", "1 not 3", "2 not 3"], "1 [1 2 3] 0/0", 0),
        // No broker can reach another one: the leadership stays.
        (&["1 not 2 3", "2 not 1 3", "3 not 1 2"], "1 [1 2 3] 0/0", 0),
        // The replica that followers could reach accepts no records.
        (&["2 full not 1", "3 not 1"], "3 [2 3] 1/1", 1),
        // The leader cannot reach the others, but they can copy from it.
        (&["1 not 2 3"], "1 [1 2 3] 0/0", 0),
    ];
    for (told, state, moves) in cases {
        let mut cluster = cluster();
        let moved = settle(&mut cluster, &reports(told));
        assert_eq!((cluster.state("a", 0).as_str(), moved), (*state, *moves), "{told:?}");
    }
}

#[test]
fn a_leader_with_a_full_disk_is_replaced_by_one_with_room() {
    let cases: &[(&[&str], &str)] = &[
        (&["1 full"], "2 [2 3] 1/1"),
        (&["1 full", "2 full"], "3 [2 3] 1/1"),
        (&["1 full", "2 full", "3 full"], "1 [1 2 3] 0/0"),
        // No follower can reach the first replica with free disk space.
        (&["1 full", "3 not 2"], "3 [2 3] 1/1"),
    ];
    for (told, state) in cases {
        let mut cluster = cluster();
        settle(&mut cluster, &reports(told));
        assert_eq!(cluster.state("a", 0), *state, "{told:?}");
    }
    // Another disk of broker 2 is full. The leader knows that this replica accepts records.
    let mut cluster = cluster();
    assert!(step_back(&mut cluster, &reports(&["1 full", "2 full", "3 full"]), &[BrokerId(2)]));
    assert_eq!(cluster.state("a", 0), "2 [2 3] 1/1");
}

#[test]
fn the_preferred_replica_waits_until_it_is_no_worse() {
    let mut cluster = cluster();
    let cut_off = reports(&["2 not 1", "3 not 1"]);
    settle(&mut cluster, &cut_off);
    let partition = cluster.image.topic("a").unwrap().partitions[0].clone();
    assert!(is_preferred_worse(&cluster.image, &cut_off, &partition));
    assert!(is_preferred_worse(&cluster.image, &reports(&["1 full"]), &partition));
    assert!(!is_preferred_worse(&cluster.image, &reports(&["3 full"]), &partition));
    assert!(!is_preferred_worse(&cluster.image, &reports(&[]), &partition));
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 500, ..ProptestConfig::default() })]

    /// With any combination of failures, leaderships do not circle among brokers that cannot serve. A report
    /// that a broker has recovered is enough to move leaderships again.
    #[test]
    fn leaderships_stop_moving(
        full in prop::collection::vec(any::<bool>(), 4),
        cut in prop::collection::vec(prop::collection::btree_set(0i32..4, 0..4), 4),
        min in 1usize..4,
        isr in prop::collection::btree_set(1i32..4, 0..4),
    ) {
        let mut cluster = Cluster::with_brokers(&[0, 1, 2, 3]);
        let min = min.to_string();
        let placement = explicit(&[&[0, 1, 2, 3]]);
        cluster.run(Command::CreateTopic(topic("a", placement, &[("min.insync.replicas", &min)]))).unwrap();
        let members: Vec<i32> = [0].into_iter().chain(isr).collect();
        cluster.set_isr("a", 0, &members);
        let reports: BrokerReports = (0..4)
            .map(|id| {
                let unreachable = cut[id].iter().copied().filter(|other| *other != id as i32);
                let unreachable = unreachable.map(BrokerId).collect();
                (BrokerId(id as i32), BrokerReport { has_full_disk: full[id], unreachable, ..BrokerReport::default() })
            })
            .collect();
        let moves = settle(&mut cluster, &reports);
        prop_assert!(moves <= 3, "{} moves", moves);
        prop_assert_eq!(settle(&mut cluster, &reports), 0);
    }
}
