//! The steps of a restore from a backup.

use super::*;
use crate::backup::{BackupChange, RestoreScope, RestoreSpec, RestoreStep, Restoring};
use crate::codec::{decode_command, decode_image, encode_command, encode_image};

const ID: u64 = 7;

fn begin(id: u64) -> Command {
    Command::Backup(BackupChange::BeginRestore(RestoreSpec {
        id,
        request_hash: 1,
        resolved_hash: 2,
        begun_at: Timestamp(3),
        point: "point".to_owned(),
        source_cluster: "old".to_owned(),
        scope: RestoreScope::Cluster { except: Vec::new(), with_access: true },
        with_groups: true,
        without_schemas: false,
        skips_lost_records: false,
        min_internal_replicas: 1,
        min_replicas: 1,
        max_replicas: 2,
    }))
}

fn step(step: RestoreStep) -> Command {
    Command::Backup(BackupChange::Step(ID, step))
}

fn add_topic() -> Command {
    let restoring = Restoring {
        source: topic_id("t"),
        first_offsets: vec![Offset(5)],
        first_epochs: vec![LeaderEpoch(1_000)],
    };
    step(RestoreStep::AddTopic { topic: topic("t", counts(1, 2), &[]), restoring })
}

fn finish(leader_epochs: i64) -> Command {
    step(RestoreStep::Finish { leader_epochs, warnings: Vec::new() })
}

/// Two brokers, and a restore that has created the topic "t".
fn restoring() -> Cluster {
    let mut cluster = Cluster::with_brokers(&[1, 2]);
    for command in [begin(ID), begin(ID), add_topic(), add_topic()] {
        assert_eq!(decode_command(&encode_command(&command).unwrap()).unwrap(), command);
        cluster.run(command).unwrap();
    }
    assert_eq!(decode_image(&encode_image(&cluster.image)).unwrap(), cluster.image);
    cluster
}

#[test]
fn a_whole_restore_needs_the_cluster_for_itself() {
    let mut cluster = Cluster::with_brokers(&[1]);
    cluster.run(create("other", counts(1, 1))).unwrap();
    assert!(cluster.refused(begin(ID)).1.contains("has topics: other"));
    let mut cluster = restoring();
    assert_eq!(cluster.refused(create("other", counts(1, 1))).0, ErrorCode::PolicyViolation);
    assert_eq!(cluster.refused(begin(ID + 1)).0, ErrorCode::PolicyViolation);
}

#[test]
fn a_restore_finishes_only_with_the_leaders_that_have_all_records() {
    let mut cluster = restoring();
    let before = cluster.image.restoring_epochs();
    cluster.fence(cluster.image.topic("t").unwrap().partitions[0].leader.get());
    assert_eq!(cluster.refused(finish(before)).0, ErrorCode::FencedLeaderEpoch);
    let epochs = cluster.image.restoring_epochs();
    for _ in 0..2 {
        cluster.run(finish(epochs)).unwrap();
    }
    let topic = cluster.image.topic("t").unwrap();
    assert!(!topic.is_restoring());
    assert_eq!(i64::from(topic.partitions[0].leader_epoch.get()), epochs + 1);
    assert_eq!(cluster.image.backup().restored_from.as_deref(), Some("old"));
    assert_eq!(cluster.refused(step(RestoreStep::Cancel)).0, ErrorCode::PolicyViolation);
}

#[test]
fn a_cancelled_restore_leaves_an_empty_cluster_and_takes_no_late_step() {
    let mut cluster = restoring();
    cluster.run(step(RestoreStep::Cancel)).unwrap();
    assert_eq!(cluster.refused(add_topic()).0, ErrorCode::PolicyViolation);
    assert_eq!(cluster.image.backup().restored_from, None);
    cluster.run(begin(ID + 1)).unwrap();
    assert_eq!(cluster.refused(add_topic()).0, ErrorCode::PolicyViolation);
    assert_eq!(cluster.image.partition_count(), 0);
}
