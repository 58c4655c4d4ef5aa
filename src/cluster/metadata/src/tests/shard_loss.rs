//! Tests of the note that a shard may have lost records.

use super::coordinators::{coordinator, offsets_topic};
use super::*;
use crate::codec::{decode_image, encode_image};
use crate::tier::TierChange;
use thalweg_types::feature_level::SHARD_LOSS_LEVEL;
use thalweg_types::internal_topics::{OFFSETS_TOPIC, SCHEMAS_TOPIC};

fn create_registry(cluster: &mut Cluster) {
    let registry = CreateTopic { internal: true, ..topic(SCHEMAS_TOPIC, explicit(&[&[1, 2]]), &[]) };
    cluster.run(Command::CreateTopic(registry)).unwrap();
}

fn with_registry() -> Cluster {
    let mut cluster = Cluster::with_brokers(&[1, 2, 3]);
    cluster.run(Command::RegisterCoordinator(coordinator(1, 1))).unwrap();
    create_registry(&mut cluster);
    cluster
}

fn lease(cluster: &Cluster) -> ShardLease {
    *cluster.image.leases().next().unwrap().1
}

fn begin_recovery(cluster: &mut Cluster) {
    let now = cluster.image.version();
    let begin = BeginRecovery { outdated: now, parted: now, skip_producer_ids: 1, configs: Vec::new() };
    cluster.run(Command::Recovery(Recovery::Begin(begin))).unwrap();
}

fn elect_stale_replica(cluster: &mut Cluster) {
    cluster.set_isr(SCHEMAS_TOPIC, 0, &[1]);
    cluster.fence(1);
    cluster.run(Command::ElectLeaders(ElectLeaders { partitions: vec![], unclean: true })).unwrap();
}

#[test]
fn an_unclean_election_is_a_loss_that_later_owners_see() {
    let mut cluster = with_registry();
    let before = lease(&cluster);
    elect_stale_replica(&mut cluster);
    let lost_at = cluster.image.version();
    assert!(lease(&cluster).epoch > before.epoch);
    cluster.run(Command::RegisterCoordinator(coordinator(2, 1))).unwrap();
    begin_recovery(&mut cluster);
    assert_eq!(lease(&cluster).lost_at, lost_at);
    assert_eq!(decode_image(&encode_image(&cluster.image)).unwrap(), cluster.image);
}

#[test]
fn offsets_are_unreliable_across_dropped_records_or_a_change_of_the_leader() {
    let mut cluster = Cluster::with_brokers(&[1]);
    cluster.run(Command::CreateTopic(offsets_topic(2))).unwrap();
    let intact = cluster.image.clone();
    assert_eq!(cluster.image.unreliable_offset_shards(&intact), []);

    let shard = TopicPartition::new(name(OFFSETS_TOPIC), PartitionId(1));
    cluster.run(Command::Tier(TierChange::RecordsDropped(shard))).unwrap();
    let after_loss = cluster.image.clone();
    assert_eq!(cluster.image.unreliable_offset_shards(&intact), [PartitionId(1)]);
    assert_eq!(cluster.image.unreliable_offset_shards(&after_loss), []);

    cluster.fence(1);
    assert_eq!(cluster.image.unreliable_offset_shards(&after_loss), [PartitionId(0), PartitionId(1)]);
}

#[test]
fn an_older_feature_level_notes_nothing() {
    let mut cluster = with_registry();
    cluster.image.feature_level = SHARD_LOSS_LEVEL - 1;
    let before = lease(&cluster);
    elect_stale_replica(&mut cluster);
    assert_eq!(lease(&cluster), before);
}

#[test]
fn clean_elections_and_reassignments_are_no_loss() {
    let mut cluster = with_registry();
    cluster.fence(1);
    cluster.reassign(SCHEMAS_TOPIC, 0, Some(&[3])).unwrap();
    cluster.set_isr(SCHEMAS_TOPIC, 0, &[2, 3]);
    assert!(cluster.state(SCHEMAS_TOPIC, 0).starts_with("3 "));
    assert_eq!(lease(&cluster).lost_at, MetadataVersion(0));
}

#[test]
fn a_recovery_is_a_loss_only_without_enough_logs() {
    for may_lack_records in [false, true] {
        let mut cluster = with_registry();
        begin_recovery(&mut cluster);
        let partitions = vec![RecoveredPartition {
            topic_id: topic_id(SCHEMAS_TOPIC),
            partition: PartitionId(0),
            leader: BrokerId(2),
            leader_epoch: LeaderEpoch(9),
            may_lack_records,
        }];
        cluster.run(Command::Recovery(Recovery::Elect(ElectRecovered { partitions }))).unwrap();
        assert_eq!(lease(&cluster).lost_at == cluster.image.version(), may_lack_records);
    }
}

#[test]
fn a_new_topic_in_recovered_metadata_is_a_loss() {
    let mut cluster = Cluster::with_brokers(&[1, 2]);
    begin_recovery(&mut cluster);
    create_registry(&mut cluster);
    assert_eq!(lease(&cluster).lost_at, cluster.image.version());
}
