//! The commands about records in the object store.

use super::*;
use crate::tier::{PartitionLeader, TierChange};
use thalweg_types::tier::{ManifestId, TierState};

const ENABLED: [(&str, &str); 1] = [("remote.storage.enable", "true")];

fn with_topic() -> Cluster {
    let mut cluster = Cluster::with_brokers(&[1, 2]);
    cluster.run(Command::CreateTopic(topic("t", explicit(&[&[1, 2]]), &ENABLED))).unwrap();
    cluster
}

fn partition(cluster: &Cluster) -> PartitionImage {
    PartitionImage::clone(cluster.image.topic("t").unwrap().partition(PartitionId(0)).unwrap())
}

fn leader(cluster: &Cluster) -> PartitionLeader {
    let PartitionImage { leader, leader_epoch, .. } = partition(cluster);
    PartitionLeader {
        broker: cluster.broker(leader.get()),
        topic_id: topic_id("t"),
        partition: PartitionId(0),
        leader_epoch,
    }
}

/// The state after this number of uploads of ten records.
fn uploaded(number: u32) -> TierState {
    let manifest = ManifestId { number: number.into(), leader_epoch: LeaderEpoch(0), attempt: 7 };
    let (manifest, end) = ((number > 0).then_some(manifest), Offset(i64::from(number) * 10));
    TierState { manifest, end, bytes: 100, last_epoch: LeaderEpoch(4), ..TierState::EMPTY }
}

fn commit(by: PartitionLeader, number: u32) -> Command {
    Command::Tier(TierChange::Commit { by, replaces: uploaded(number - 1).manifest, state: uploaded(number) })
}

#[test]
fn only_the_present_leader_commits_and_only_on_top_of_the_last_manifest() {
    let mut cluster = with_topic();
    let first = leader(&cluster);
    cluster.run(commit(first, 1)).unwrap();
    cluster.run(commit(first, 1)).unwrap();
    assert_eq!(cluster.refused(commit(first, 3)).0, ErrorCode::InvalidRequest);
    cluster.fence(1);
    assert_eq!(cluster.refused(commit(first, 2)).0, ErrorCode::FencedLeaderEpoch);
    cluster.run(commit(leader(&cluster), 2)).unwrap();
    assert_eq!(partition(&cluster).tier.as_deref(), Some(&uploaded(2)));
    let stored = crate::codec::encode_image(&cluster.image);
    assert_eq!(crate::codec::decode_image(&stored).unwrap(), cluster.image);
}

#[test]
fn the_start_never_falls() {
    let mut cluster = with_topic();
    let by = leader(&cluster);
    for start in [Offset(5), Offset(3)] {
        cluster.run(Command::Tier(TierChange::RaiseStart { by, start })).unwrap();
    }
    cluster.run(commit(by, 1)).unwrap();
    assert_eq!(partition(&cluster).tier.unwrap().start, Offset(5));
}

#[test]
fn new_records_of_a_restored_topic_have_a_later_epoch() {
    let mut cluster = Cluster::with_brokers(&[1]);
    let restore = |partitions| {
        Command::Tier(TierChange::Restore { topic: topic("t", counts(1, 1), &ENABLED), partitions })
    };
    assert_eq!(cluster.refused(restore(vec![uploaded(1); 2])).0, ErrorCode::InvalidRequest);
    cluster.run(restore(vec![uploaded(1)])).unwrap();
    assert_eq!(partition(&cluster).leader_epoch, LeaderEpoch(5));
}

#[test]
fn a_restored_topic_awaits_its_offsets_also_in_a_snapshot() {
    let mut cluster = Cluster::with_brokers(&[1]);
    let topic = topic("t", counts(1, 1), &ENABLED);
    cluster.run(Command::Tier(TierChange::Restore { topic, partitions: vec![uploaded(1)] })).unwrap();
    let stored = crate::codec::encode_image(&cluster.image);
    assert!(crate::codec::decode_image(&stored).unwrap().topic("t").unwrap().awaits_offsets);

    let restored = Command::Tier(TierChange::OffsetsRestored(topic_id("t")));
    cluster.run(restored).unwrap();
    assert!(!cluster.image.topic("t").unwrap().awaits_offsets);
}
