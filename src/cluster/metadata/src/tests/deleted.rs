//! Deleted topics: the grace period, undelete and purge.

use super::*;
use crate::codec::{decode_image, encode_image};
use crate::deleted::{Deletion, GracePeriod};
use thalweg_types::limits::{MAX_DELETED_PARTITIONS, MAX_PARTITIONS_PER_TOPIC};

fn delete(topic: &str) -> Command {
    Command::Deletion(Deletion::Begin { name: name(topic), grace: GracePeriod::default() })
}

fn undelete(accept_loss: bool) -> Command {
    Command::Deletion(Deletion::Undo { id: topic_id("t"), accept_loss })
}

fn lose_copy(cluster: &Cluster, broker: i32) -> Command {
    Command::Deletion(Deletion::LoseCopies {
        broker: cluster.broker(broker),
        compared: cluster.image.version(),
        topics: vec![(topic_id("t"), vec![PartitionId(0), PartitionId(-1), PartitionId(9)])],
    })
}

/// Four brokers. The tiered topic "t" was deleted while its third replica was not in sync.
fn with_deleted_topic() -> Cluster {
    let mut cluster = Cluster::with_brokers(&[1, 2, 3, 4]);
    let settings = [("remote.storage.enable", "true"), ("min.insync.replicas", "2")];
    cluster.run(Command::CreateTopic(topic("t", explicit(&[&[1, 2, 3]]), &settings))).unwrap();
    cluster.set_isr("t", 0, &[1, 2]);
    cluster.run(delete("t")).unwrap();
    cluster
}

#[test]
fn a_deleted_topic_frees_its_name_and_returns_in_a_new_epoch() {
    let mut cluster = with_deleted_topic();
    assert_eq!(cluster.image.partition_count(), 0);
    assert_eq!(decode_image(&encode_image(&cluster.image)).unwrap(), cluster.image);
    assert_eq!(cluster.refused(create("t", counts(1, 1))).0, ErrorCode::InvalidRequest, "the id is in use");
    let new = CreateTopic { id: topic_id("new"), ..topic("t", counts(1, 1), &[]) };
    cluster.run(Command::CreateTopic(new)).unwrap();
    assert_eq!(cluster.refused(undelete(false)).0, ErrorCode::TopicAlreadyExists);

    cluster.run(delete("t")).unwrap();
    cluster.run(undelete(false)).unwrap();
    assert_eq!(cluster.state("t", 0), "1 [1] 2 2/3");
    assert!(cluster.image.topic("t").unwrap().config.remote_storage_enable);
    assert_eq!(cluster.image.deleted_topics().len(), 1);
}

#[test]
fn objects_are_deleted_only_after_the_purge() {
    let mut cluster = with_deleted_topic();
    assert!(cluster.image.topics_to_purge().is_empty());
    cluster.run(Command::Deletion(Deletion::Purge(vec![topic_id("t")]))).unwrap();
    assert!(cluster.image.topics_to_purge().contains(&topic_id("t")));
    assert_eq!(cluster.refused(undelete(true)).0, ErrorCode::UnknownTopic);
}

#[test]
fn only_a_complete_copy_leads() {
    let mut cluster = with_deleted_topic();
    cluster.run(lose_copy(&cluster, 1)).unwrap();
    cluster.fence(2);
    cluster.run(undelete(false)).unwrap();
    assert_eq!(cluster.state("t", 0), "-1 [2] 1/2");
    cluster.unfence(2);
    assert_eq!(cluster.state("t", 0), "2 [2] 2/3");
}

#[test]
fn a_copy_that_may_have_lost_cached_writes_leads_only_if_it_is_the_last() {
    let mut cluster = Cluster::with_brokers(&[1, 2]);
    let cached = topic("t", explicit(&[&[1, 2], &[1, 2]]), &[("write.caching", "true")]);
    cluster.run(Command::CreateTopic(cached)).unwrap();
    cluster.set_isr("t", 1, &[1]);
    cluster.run(delete("t")).unwrap();
    cluster.start(1, 2);
    cluster.run(undelete(false)).unwrap();
    assert_eq!(cluster.state("t", 0), "2 [2] 2/2");
    assert_eq!(cluster.state("t", 1), "1 [1] 2/3");
}

#[test]
fn a_loss_must_be_accepted_and_then_the_replicas_are_compared() {
    let mut cluster = with_deleted_topic();
    cluster.run(lose_copy(&cluster, 1)).unwrap();
    cluster.run(Command::UnregisterBroker(cluster.broker(2))).unwrap();
    assert_eq!(cluster.refused(undelete(false)).0, ErrorCode::PolicyViolation);
    cluster.run(undelete(true)).unwrap();
    assert_eq!(cluster.state("t", 0), "-1 [] 1/2");
    assert_eq!(cluster.replicas("t", 0), "1 3 4");
}

#[test]
fn late_commands_change_neither_an_undeleted_topic_nor_its_next_deletion() {
    let mut cluster = with_deleted_topic();
    let late_report = lose_copy(&cluster, 1);
    cluster.run(undelete(false)).unwrap();
    cluster.run(Command::Deletion(Deletion::Purge(vec![topic_id("t")]))).unwrap();
    assert!(cluster.image.topics_to_purge().is_empty());
    cluster.run(delete("t")).unwrap();
    cluster.run(late_report).unwrap();
    cluster.run(undelete(false)).unwrap();
    assert_eq!(cluster.state("t", 0), "1 [1] 2 4/5");
}

#[test]
fn restored_controllers_trust_neither_the_isr_nor_the_manifest() {
    let mut cluster = with_deleted_topic();
    let version = cluster.image.version();
    let begin = BeginRecovery { outdated: version, parted: version, skip_producer_ids: 0, configs: vec![] };
    cluster.run(Command::Recovery(Recovery::Begin(begin))).unwrap();
    cluster.run(undelete(false)).unwrap();
    assert_eq!(cluster.state("t", 0), "-1 [] 1/2");
    assert!(cluster.image.topic("t").unwrap().partitions[0].tier.as_ref().unwrap().is_outdated);
}

#[test]
fn above_the_limit_the_oldest_topic_is_purged() {
    let mut cluster = with_deleted_topic();
    let count = MAX_DELETED_PARTITIONS / MAX_PARTITIONS_PER_TOPIC;
    for topic in (0..count).map(|index| format!("large{index}")) {
        assert!(cluster.image.topics_to_purge().is_empty());
        cluster.run(create(&topic, counts(MAX_PARTITIONS_PER_TOPIC as i32, 1))).unwrap();
        cluster.run(delete(&topic)).unwrap();
    }
    assert_eq!(cluster.image.deleted_topics().len(), count);
    assert!(cluster.image.topics_to_purge().contains(&topic_id("t")));
}
