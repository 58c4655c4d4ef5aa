//! Tests of handing over partitions that a live leader cannot serve.

use super::*;
use crate::codec::{decode_command, encode_command};

/// Two partitions on three brokers, with min.insync.replicas 2.
fn cluster() -> Cluster {
    let mut cluster = Cluster::with_brokers(&[1, 2, 3]);
    let placement = explicit(&[&[1, 2, 3], &[2, 3, 1]]);
    cluster.run(Command::CreateTopic(topic("a", placement, &[("min.insync.replicas", "2")]))).unwrap();
    cluster
}

fn one(cluster: &Cluster, partition: i32, successors: &[i32]) -> HandOver {
    let topic = cluster.image.topic("a").unwrap();
    HandOver {
        topic_id: topic.id,
        partition: PartitionId(partition),
        leader_epoch: topic.partitions[partition as usize].leader_epoch,
        damaged: false,
        successors: successors.iter().copied().map(BrokerId).collect(),
    }
}

/// The result for each partition: the new leader epoch, or the error code.
fn hand_over(cluster: &mut Cluster, leader: i32, partitions: Vec<HandOver>) -> Vec<Result<i32, ErrorCode>> {
    let broker = cluster.broker(leader);
    let command = Command::HandOverPartitions(HandOverPartitions { broker, partitions });
    let Ok(Response::Partitions(outcomes)) = cluster.run(command) else { panic!("refused as a whole") };
    outcomes
        .into_iter()
        .map(|outcome| outcome.map(|now| now.leader_epoch.get()).map_err(|refusal| refusal.code))
        .collect()
}

#[test]
fn partitions_are_handed_over_individually_and_late_requests_are_refused() {
    let mut cluster = cluster();
    let (led, not_led) = (one(&cluster, 0, &[3, 2]), one(&cluster, 1, &[3]));
    let gone = HandOver { topic_id: TopicId([9; 16]), ..led.clone() };
    let missing = HandOver { partition: PartitionId(7), ..led.clone() };
    let outcomes = hand_over(&mut cluster, 1, vec![not_led, led.clone(), gone, missing]);
    let refused = [ErrorCode::FencedLeaderEpoch, ErrorCode::UnknownTopic, ErrorCode::UnknownPartition];
    assert_eq!(outcomes, [Err(refused[0]), Ok(1), Err(refused[1]), Err(refused[2])]);
    assert_eq!(
        (cluster.state("a", 0), cluster.state("a", 1)),
        ("3 [2 3] 1/1".into(), "2 [2 3 1] 0/0".into())
    );
    assert_eq!(hand_over(&mut cluster, 1, vec![led]), [Err(ErrorCode::FencedLeaderEpoch)], "the same again");

    // The old leader is in sync again and may lead again. A request from before that is still refused.
    cluster.set_isr("a", 0, &[1, 2, 3]);
    cluster.run(Command::ElectLeaders(ElectLeaders { partitions: vec![], unclean: false })).unwrap();
    assert_eq!(cluster.state("a", 0), "1 [1 2 3] 2/3");
    let late = HandOver { leader_epoch: LeaderEpoch(0), ..one(&cluster, 0, &[2]) };
    assert_eq!(hand_over(&mut cluster, 1, vec![late]), [Err(ErrorCode::FencedLeaderEpoch)]);
}

#[test]
fn a_hand_over_never_loses_records() {
    let mut cluster = cluster();
    cluster.run(alter("a", &[("unclean.leader.election.enable", "true")], &[])).unwrap();
    cluster.set_isr("a", 0, &[1, 2]);
    cluster.fence(2);
    assert_eq!(cluster.state("a", 0), "1 [1] 2 0/2");
    let nobody = one(&cluster, 0, &[2, 3]);
    assert_eq!(hand_over(&mut cluster, 1, vec![nobody.clone()]), [Err(ErrorCode::LeaderNotAvailable)]);
    cluster.unfence(2);
    let damaged = HandOver { damaged: true, ..nobody };
    assert_eq!(hand_over(&mut cluster, 1, vec![damaged]), [Ok(1)]);
    assert_eq!(cluster.state("a", 0), "2 [2] 1/3", "the damaged replica is not eligible");
}

#[test]
fn a_hand_over_needs_the_current_epoch() {
    let mut cluster = cluster();
    let command = HandOverPartitions { broker: cluster.broker(1), partitions: vec![one(&cluster, 0, &[2])] };
    let command = Command::HandOverPartitions(command);
    assert_eq!(decode_command(&encode_command(&command).unwrap()), Ok(command.clone()));
    cluster.start(1, 2);
    assert_eq!(cluster.refused(command).0, ErrorCode::StaleBrokerEpoch);
    let partitions = vec![one(&cluster, 0, &[2]); limits::MAX_PARTITION_CHANGES + 1];
    let command = HandOverPartitions { broker: cluster.broker(1), partitions };
    assert_eq!(cluster.refused(Command::HandOverPartitions(command)).0, ErrorCode::InvalidRequest);
}

/// The maximum number of partitions and successors fits the size limit of the Raft log.
#[test]
fn the_largest_command_fits() {
    let successors = (0..limits::MAX_REPLICATION_FACTOR as i32).map(|id| BrokerId(i32::MAX - id)).collect();
    let largest = HandOver {
        topic_id: TopicId([0xff; 16]),
        partition: PartitionId(limits::MAX_PARTITIONS_PER_TOPIC as i32),
        leader_epoch: LeaderEpoch(i32::MAX),
        damaged: true,
        successors,
    };
    let broker = BrokerRef { id: BrokerId(i32::MAX), epoch: BrokerEpoch(i64::MAX) };
    let partitions = vec![largest; limits::MAX_PARTITION_CHANGES];
    encode_command(&Command::HandOverPartitions(HandOverPartitions { broker, partitions })).unwrap();
}
