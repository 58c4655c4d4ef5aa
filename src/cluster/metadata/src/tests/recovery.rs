//! Tests of the recovery of metadata that was lost or restored from an older copy.

use super::coordinators::{coordinator, offsets_topic};
use super::*;
use crate::recovery::{Choice, ElectionConditions, ReplicaState, SKIPPED_EPOCHS, choose};
use proptest::prelude::*;
use std::collections::BTreeMap;
use thalweg_types::internal_topics::OFFSETS_TOPIC;

fn begin(outdated: MetadataVersion, parted: MetadataVersion) -> BeginRecovery {
    BeginRecovery { outdated, parted, skip_producer_ids: 1 << 32, configs: Vec::new() }
}

fn recover(recovery: Recovery) -> Command {
    Command::Recovery(recovery)
}

fn elect(topic: &str, partition: i32, leader: i32, epoch: i32) -> Command {
    recover(Recovery::Elect(ElectRecovered {
        partitions: vec![RecoveredPartition {
            topic_id: topic_id(topic),
            partition: PartitionId(partition),
            leader: BrokerId(leader),
            leader_epoch: LeaderEpoch(epoch),
            may_lack_records: false,
        }],
    }))
}

fn restored(topic: &str, replicas: &[&[i32]]) -> RestoreTopic {
    RestoreTopic {
        id: topic_id(topic),
        name: name(topic),
        internal: false,
        overrides: overrides(&[("retention.ms", "77")]),
        replicas: lists(replicas),
        skip_producer_ids: 0,
    }
}

#[test]
fn nobody_leads_before_the_replicas_were_compared() {
    let mut cluster = Cluster::with_brokers(&[1, 2, 3]);
    cluster.lead(1);
    cluster
        .run(Command::CreateTopic(topic("t", explicit(&[&[1, 2, 3]]), &[("min.insync.replicas", "2")])))
        .unwrap();
    let outdated = cluster.image.version();
    cluster.run(recover(Recovery::Begin(begin(outdated, outdated)))).unwrap();
    assert_eq!(cluster.state("t", 0), "-1 [] 1/1");
    assert_eq!(cluster.image.without_isr_count(), 1);

    // Broker failures do not lead to an election based on the old metadata.
    cluster.fence(1);
    cluster.start(1, 2);
    cluster.start_with_disks(2, 3, &["another-disk"]);
    cluster.run(Command::ElectLeaders(ElectLeaders { partitions: Vec::new(), unclean: true })).unwrap();
    cluster.run(alter("t", &[("unclean.leader.election.enable", "true")], &[])).unwrap();
    assert_eq!(cluster.state("t", 0), "-1 [] 1/1");
    assert_eq!(cluster.reassign("t", 0, Some(&[1, 2])).unwrap_err().code, ErrorCode::LeaderNotAvailable);

    // Another broker has noticed the same problem.
    cluster.run(recover(Recovery::Begin(begin(outdated, outdated)))).unwrap();
    let elected = cluster.run(elect("t", 0, 2, 9)).unwrap();
    assert_eq!(elected, Response::Elected(vec![TopicPartition::new(name("t"), PartitionId(0))]));
    assert_eq!(cluster.state("t", 0), "2 [2] 9/2");
    cluster.run(recover(Recovery::Begin(begin(outdated, outdated)))).unwrap();
    assert_eq!(cluster.run(elect("t", 0, 3, 99)), Ok(Response::Elected(Vec::new())), "it has a leader");
    cluster.set_isr("t", 0, &[1, 2, 3]);
    assert_eq!(cluster.image.without_isr_count(), 0);
}

#[test]
fn only_an_active_replica_is_elected_under_a_newer_epoch() {
    let mut cluster = Cluster::with_brokers(&[1, 2, 3]);
    cluster.run(create("t", explicit(&[&[1, 2]]))).unwrap();
    let version = cluster.image.version();
    cluster.run(recover(Recovery::Begin(begin(version, version)))).unwrap();
    cluster.fence(2);
    for (topic, partition, leader) in [("t", 0, 3), ("t", 0, 2), ("t", 1, 1), ("other", 0, 1)] {
        assert_eq!(cluster.run(elect(topic, partition, leader, 5)), Ok(Response::Elected(Vec::new())));
    }
    cluster.run(elect("t", 0, 1, 0)).unwrap();
    assert_eq!(cluster.state("t", 0), "1 [1] 2/2", "never an epoch again");
}

#[test]
fn a_reassignment_ends_with_the_election_if_its_new_replicas_are_in_sync() {
    let mut cluster = Cluster::with_brokers(&[1, 2, 3]);
    cluster.run(create("t", explicit(&[&[1, 2]]))).unwrap();
    cluster.reassign("t", 0, Some(&[3])).unwrap();
    let version = cluster.image.version();
    cluster.run(recover(Recovery::Begin(begin(version, version)))).unwrap();
    cluster.run(elect("t", 0, 3, 9)).unwrap();
    let partition = cluster.image.topic("t").unwrap().partition(PartitionId(0)).unwrap();
    assert!(!partition.is_reassigning(), "{partition:?}");
    assert_eq!((cluster.state("t", 0).as_str(), &*partition.replicas), ("3 [3] 9/3", &[BrokerId(3)][..]));
}

#[test]
fn producer_ids_of_the_lost_history_are_not_reused() {
    let mut cluster = Cluster::with_brokers(&[1]);
    cluster.run(Command::RegisterCoordinator(coordinator(7, 1))).unwrap();
    cluster.run(Command::CreateTopic(offsets_topic(3))).unwrap();
    let before = cluster.image.clone();
    let version = before.version();
    cluster.run(recover(Recovery::Begin(begin(version, version)))).unwrap();
    assert!(cluster.image.next_producer_id() > 1 << 32);
    for (shard, lease) in cluster.image.leases() {
        let old = before.lease(shard).unwrap();
        assert!(lease.producer_id.get() >= 1 << 32 && lease.epoch > old.epoch, "{lease:?}");
        assert_eq!(lease.coordinator, old.coordinator);
    }
}

#[test]
fn configurations_of_the_lost_history_return_unless_they_were_changed_since() {
    let mut cluster = Cluster::with_brokers(&[1]);
    for topic in ["lost", "changed"] {
        cluster.run(create(topic, counts(1, 1))).unwrap();
    }
    let parted = cluster.image.version();
    cluster.run(alter("changed", &[("retention.ms", "1")], &[])).unwrap();
    let newer = |topic: &str| RefreshedConfig {
        topic_id: topic_id(topic),
        overrides: overrides(&[("retention.ms", "9999")]),
    };
    let configs = ["lost", "changed", "deleted"].map(newer).to_vec();
    let begin = BeginRecovery { configs, ..begin(cluster.image.version(), parted) };
    cluster.run(recover(Recovery::Begin(begin))).unwrap();
    let retention = |topic: &str| cluster.image.topic(topic).unwrap().config.retention_ms;
    assert_eq!((retention("lost"), retention("changed")), (Some(9999), Some(1)));
}

#[test]
fn a_topic_is_restored_with_its_id_and_missing_partitions_are_added() {
    let mut cluster = Cluster::with_brokers(&[1, 2]);
    cluster.run(recover(Recovery::Restore(restored("t", &[&[1, 2], &[2]])))).unwrap();
    let topic = cluster.image.topic("t").unwrap();
    assert_eq!((topic.id, topic.config.retention_ms, topic.partitions.len()), (topic_id("t"), Some(77), 2));
    assert_eq!((cluster.state("t", 0), cluster.replicas("t", 0)), ("-1 [] 0/0".into(), "1 2".into()));
    cluster.run(elect("t", 0, 1, 3)).unwrap();
    // Later another broker reports more of the topic.
    cluster.run(recover(Recovery::Restore(restored("t", &[&[2], &[1, 2], &[1]])))).unwrap();
    assert_eq!(cluster.state("t", 0), "1 [1] 3/1", "what is served stays as it is");
    assert_eq!((cluster.replicas("t", 1), cluster.replicas("t", 2)), ("1 2".into(), "1".into()));
    assert_eq!(cluster.image.without_isr_count(), 2);

    let taken = RestoreTopic { name: name("t"), ..restored("u", &[&[1]]) };
    assert_eq!(cluster.refused(recover(Recovery::Restore(taken))).0, ErrorCode::TopicAlreadyExists);
    let renamed = RestoreTopic { name: name("u"), ..restored("t", &[&[1]]) };
    assert_eq!(cluster.refused(recover(Recovery::Restore(renamed))).0, ErrorCode::TopicAlreadyExists);
    assert_eq!(
        cluster.refused(recover(Recovery::Restore(restored("v", &[&[3]])))).0,
        ErrorCode::UnknownBroker
    );
    for replicas in [&[][..], &[&[][..]][..], &[&[1, 1][..]][..]] {
        cluster.refused(recover(Recovery::Restore(restored("v", replicas))));
    }
    cluster.run(Command::DeleteTopic(DeleteTopic { topic: TopicRef::Name(name("t")) })).unwrap();
    assert_eq!(cluster.image.without_isr_count(), 0);
}

#[test]
fn restored_group_offsets_are_shards_again() {
    let mut cluster = Cluster::with_brokers(&[1]);
    cluster.run(Command::RegisterCoordinator(coordinator(7, 1))).unwrap();
    let topic = RestoreTopic { internal: true, ..restored(OFFSETS_TOPIC, &[&[1], &[1]]) };
    cluster.run(recover(Recovery::Restore(topic))).unwrap();
    assert!(cluster.image.leases().all(|(_, lease)| lease.coordinator == Some(CoordinatorId(7))));
    assert_eq!(cluster.image.leases().len(), 2);
}

#[test]
fn a_recovery_is_needed_once_for_each_loss() {
    let mut cluster = Cluster::with_brokers(&[1]);
    cluster.lead(1);
    let mut restored = cluster.copy();
    cluster.run(create("t", counts(1, 1))).unwrap();
    restored.lead(2);
    assert!(restored.image.needs_recovery(&cluster.image));
    let version = restored.image.version();
    restored.run(recover(Recovery::Begin(begin(version, version)))).unwrap();
    assert!(!restored.image.needs_recovery(&cluster.image), "a broker that comes later finds it begun");

    // The controllers are restored once more, from a copy that includes the recovery.
    let mut again = restored.copy();
    restored.run(create("u", counts(1, 1))).unwrap();
    again.lead(3);
    assert!(again.image.needs_recovery(&restored.image));
    let mut elsewhere = Cluster { image: MetadataImage::new() };
    elsewhere.run(init("c2")).unwrap();
    elsewhere.lead(4);
    assert!(!elsewhere.image.needs_recovery(&cluster.image), "another cluster's metadata did not go back");
}

fn log(last_epoch: i32, log_end: i64) -> ReplicaState {
    let (last_epoch, log_end) = (LeaderEpoch(last_epoch), Offset(log_end));
    ReplicaState::Log { last_epoch, log_end, newest_epoch: last_epoch, damaged: false }
}

fn partition(replicas: &[i32]) -> PartitionImage {
    let mut cluster = Cluster::with_brokers(replicas);
    cluster.run(create("t", explicit(&[replicas]))).unwrap();
    let version = cluster.image.version();
    cluster.run(recover(Recovery::Begin(begin(version, version)))).unwrap();
    cluster.image.topic("t").unwrap().partitions[0].as_ref().clone()
}

fn chosen(
    told: &[(i32, ReplicaState)],
    min_insync: usize,
    change: impl Fn(&mut ElectionConditions<'_>),
) -> Choice {
    let told: BTreeMap<_, _> = told.iter().map(|(id, state)| (BrokerId(*id), *state)).collect();
    let active = |_| true;
    let mut circumstances = ElectionConditions { min_insync, active: &active, is_new: false, unclean: false };
    change(&mut circumstances);
    choose(&partition(&[1, 2, 3]), &told, circumstances)
}

#[test]
fn the_replica_that_has_everything_leads() {
    let leads = |leader, newest| Choice::Lead(BrokerId(leader), LeaderEpoch(newest + SKIPPED_EPOCHS));
    let wait = |ids: &[i32]| Choice::WaitFor(ids.iter().copied().map(BrokerId).collect());
    let nothing = ReplicaState::Nothing;
    // A newer epoch is more important than a longer log.
    assert_eq!(chosen(&[(1, log(4, 90)), (2, log(5, 50)), (3, log(5, 60))], 1, |_| ()), leads(3, 5));
    assert_eq!(chosen(&[(1, log(5, 60)), (2, log(5, 60)), (3, nothing)], 1, |_| ()), leads(1, 5));
    // Of any two replicas, one has every record that two have acknowledged. A replica that has lost records
    // does not count.
    assert_eq!(chosen(&[(1, log(4, 9)), (3, log(4, 8))], 2, |_| ()), leads(1, 4));
    assert_eq!(chosen(&[(1, log(4, 9)), (3, log(4, 8))], 1, |_| ()), wait(&[2]));
    let damaged = ReplicaState::Log {
        last_epoch: LeaderEpoch(4),
        log_end: Offset(9),
        newest_epoch: LeaderEpoch(7),
        damaged: true,
    };
    assert_eq!(chosen(&[(1, damaged), (3, log(4, 8))], 2, |_| ()), wait(&[2]));
    assert_eq!(chosen(&[(1, log(4, 9)), (3, nothing)], 2, |_| ()), wait(&[2]));
    assert_eq!(chosen(&[(1, damaged), (3, log(4, 8))], 2, |it| it.unclean = true), leads(1, 7));
    assert_eq!(
        chosen(&[(1, log(4, 9)), (3, log(4, 8))], 2, |it| it.active = &|id| id != BrokerId(1)),
        wait(&[1])
    );
    // A partition that never had data starts empty. A partition whose data may be on another broker does not.
    let empty = [(1, nothing), (2, nothing), (3, nothing)];
    assert_eq!(chosen(&empty, 1, |_| ()), Choice::NoData);
    assert_eq!(chosen(&empty, 1, |it| it.is_new = true), leads(1, 1));
    assert_eq!(chosen(&empty[..2], 3, |it| it.is_new = true), wait(&[3]));
}

proptest! {
    /// Replicas acknowledge records, fail and lead by the rules of clean elections. Then any of them may be
    /// down.
    #[test]
    fn no_committed_record_is_lost(
        steps in prop::collection::vec((0usize..3, prop::collection::vec(any::<bool>(), 3), 1i64..4), 1..12),
        min_insync in 1usize..4,
        away in prop::collection::vec(any::<bool>(), 3),
    ) {
        // The epoch of each record of each replica; the ISR; the number of committed records.
        let mut logs: [Vec<i32>; 3] = Default::default();
        let mut isr = [true; 3];
        let mut committed: Vec<i32> = Vec::new();
        for (epoch, (leader, answers, records)) in (0..).zip(steps) {
            // A member of the ISR leads. Members that do not answer leave the ISR.
            let Some(leader) = (0..3).map(|i| (leader + i) % 3).find(|id| isr[*id]) else { continue };
            let now: Vec<usize> = (0..3).filter(|id| *id == leader || answers[*id]).collect();
            let old = logs[leader].clone();
            logs[leader].extend((0..records).map(|_| epoch));
            for id in &now {
                logs[*id] = logs[leader].clone();
            }
            if now.len() < min_insync {
                // Nothing is committed, and replicas with all committed records stay in the ISR.
                for id in 0..3 {
                    isr[id] = (isr[id] && logs[id].starts_with(&committed)) || now.contains(&id);
                }
                prop_assert!(old.starts_with(&committed));
                continue;
            }
            isr = [0, 1, 2].map(|id| now.contains(&id));
            committed = logs[leader].clone();
        }
        let told: Vec<(i32, ReplicaState)> = (0..3)
            .filter(|id| !away[*id])
            .map(|id| (id as i32 + 1, log(logs[id].last().copied().unwrap_or(-1), logs[id].len() as i64)))
            .collect();
        if let Choice::Lead(leader, epoch) = chosen(&told, min_insync, |_| ()) {
            let has = &logs[leader.get() as usize - 1];
            prop_assert!(has.starts_with(&committed), "{has:?} lacks some of {committed:?}");
            prop_assert!(logs.iter().flatten().all(|known| epoch.get() > *known));
        } else {
            prop_assert!(away.contains(&true));
        }
    }
}
