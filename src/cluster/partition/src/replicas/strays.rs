//! Decides whether a log that the metadata does not place on this broker is deleted or set aside.

use thalweg_log::KnownTopic;
use thalweg_metadata::{Continuity, MetadataImage, TopicImage};
use thalweg_types::{BrokerId, MetadataVersion, PartitionId, TopicId, TopicPartition};

/// What to do with a log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    /// Keep it: the metadata places it here.
    Keep,
    /// Delete it: its topic was deleted, or its replica was moved away, while the broker was down. A deleted
    /// topic's grace period applies.
    Delete,
    /// Set it aside: nothing proves that anyone wanted to delete it.
    SetAside,
}

/// Decides about one log, by the current metadata `now` and the metadata `known` that this broker had before
/// it started.
///
/// Only a command removes a replica from the metadata. So if `now` continues `known`, and `known` has the
/// replica, a command has removed it, and the log can be deleted. In every other case the metadata may have
/// gone back in time, and the data must be kept.
pub fn judge(
    log: (&TopicPartition, Option<TopicId>),
    now: &MetadataImage,
    known: Option<&MetadataImage>,
    me: BrokerId,
) -> Verdict {
    if has_replica(now, log, me) {
        return Verdict::Keep;
    }
    let was_removed = |known: &MetadataImage| {
        known.cluster_id() == now.cluster_id()
            && now.continues(known.position()) == Continuity::Continues
            && log.1.is_some_and(|id| has_replica(known, log, me) || now.deleted_topic(id).is_some())
    };
    if known.is_some_and(was_removed) { Verdict::Delete } else { Verdict::SetAside }
}

fn has_replica(
    image: &MetadataImage,
    (partition, topic_id): (&TopicPartition, Option<TopicId>),
    me: BrokerId,
) -> bool {
    let topic = image.topic(partition.topic.as_str());
    let topic = topic.filter(|topic| topic_id.is_none_or(|id| id == topic.id));
    let state = topic.and_then(|topic| topic.partition(partition.partition));
    state.is_some_and(|state| state.replicas.contains(&me))
}

/// What is stored about a topic beside data that is set aside.
pub fn known_topic(
    image: &MetadataImage,
    partition: &TopicPartition,
    topic_id: Option<TopicId>,
) -> Option<KnownTopic> {
    describe_topic(image.topic_by_id(topic_id?)?, partition.partition, image.version())
}

/// The same for a topic as it was at the version `known_at`.
pub fn describe_topic(
    topic: &TopicImage,
    index: PartitionId,
    known_at: MetadataVersion,
) -> Option<KnownTopic> {
    let state = topic.partition(index)?;
    Some(KnownTopic {
        known_at,
        internal: topic.internal,
        is_restoring: topic.is_restoring(),
        partitions: u32::try_from(topic.partitions.len()).unwrap_or(u32::MAX),
        replicas: state.replicas.clone(),
        overrides: topic.overrides.as_ref().clone(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use thalweg_metadata::command::{
        BeginLeadership, CreateTopic, DeleteTopic, InitCluster, PlacementSpec, RegisterBroker, TopicRef,
    };
    use thalweg_metadata::{Command, LeadershipId, apply};
    use thalweg_types::feature_level::FEATURE_LEVEL;
    use thalweg_types::{ClusterId, TopicName};

    const ME: BrokerId = BrokerId(1);

    fn run(image: &mut MetadataImage, command: Command) {
        let version = MetadataVersion(image.version().get() + 1);
        apply(image, version, &command).unwrap();
    }

    fn begin_leadership(image: &mut MetadataImage, id: u8) {
        run(image, Command::BeginLeadership(BeginLeadership { id: LeadershipId([id; 16]) }));
    }

    fn create(image: &mut MetadataImage, name: &str, id: u8) {
        run(
            image,
            Command::CreateTopic(CreateTopic {
                name: TopicName::new(name).unwrap(),
                id: TopicId([id; 16]),
                placement: PlacementSpec::Explicit(vec![vec![ME]]),
                overrides: Default::default(),
                seed: 0,
                internal: false,
            }),
        );
    }

    fn delete(image: &mut MetadataImage, name: &str) {
        let topic = TopicRef::Name(TopicName::new(name).unwrap());
        run(image, Command::DeleteTopic(DeleteTopic { topic }));
    }

    fn new_cluster() -> MetadataImage {
        let mut image = MetadataImage::new();
        let init = InitCluster { cluster_id: ClusterId("c".into()), feature_level: FEATURE_LEVEL };
        run(&mut image, Command::InitCluster(init));
        begin_leadership(&mut image, 1);
        for id in [ME, BrokerId(2)] {
            run(
                &mut image,
                Command::RegisterBroker(RegisterBroker {
                    id,
                    cluster_id: None,
                    incarnation: [1; 16],
                    endpoint: "b:1".parse().unwrap(),
                    internal_endpoint: "b:2".parse().unwrap(),
                    rack: None,
                    log_dirs: vec![format!("disk-{id}")],
                    clean_shutdown_epoch: None,
                    damaged: false,
                    requires_access: false,
                    kafka_endpoints: Vec::new(),
                }),
            );
            let epoch = image.broker(id).unwrap().epoch;
            run(&mut image, Command::UnfenceBroker(thalweg_metadata::command::BrokerRef { id, epoch }));
        }
        image
    }

    fn verdict(id: u8, now: &MetadataImage, known: Option<&MetadataImage>, me: BrokerId) -> Verdict {
        let partition = TopicPartition::new(TopicName::new("t").unwrap(), PartitionId(0));
        judge((&partition, Some(TopicId([id; 16]))), now, known, me)
    }

    #[test]
    fn only_logs_that_a_command_removed_are_deleted() {
        let mut now = new_cluster();
        let copy = now.clone();
        create(&mut now, "t", 5);
        let known = now.clone();
        assert_eq!(verdict(5, &now, Some(&known), ME), Verdict::Keep);
        assert_eq!(verdict(5, &now, None, ME), Verdict::Keep);
        assert_eq!(
            verdict(5, &now, Some(&known), BrokerId(2)),
            Verdict::SetAside,
            "this broker never had the replica"
        );

        // Deleted while the broker was down, and created again with the same name.
        delete(&mut now, "t");
        assert_eq!(verdict(5, &now, Some(&known), ME), Verdict::Delete);
        create(&mut now, "t", 6);
        assert_eq!(verdict(5, &now, Some(&known), ME), Verdict::Delete);
        assert_eq!(verdict(6, &now, Some(&known), ME), Verdict::Keep);
        assert_eq!(verdict(5, &now, None, ME), Verdict::SetAside, "there is no earlier metadata");

        // The controllers were restored from a copy that lacks the topic, and have accepted commands since.
        let mut restored = copy;
        begin_leadership(&mut restored, 2);
        for _ in 0..20 {
            create(&mut restored, "other", 7);
            delete(&mut restored, "other");
        }
        assert_eq!(verdict(5, &restored, Some(&known), ME), Verdict::SetAside);
        create(&mut restored, "t", 8);
        assert_eq!(verdict(5, &restored, Some(&known), ME), Verdict::SetAside);
    }
}
