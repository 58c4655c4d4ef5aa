//! Tests of the queues: which marker goes where, and when.

use super::*;
use crate::transactions::MarkerOrder;
use std::time::Duration;
use thalweg_metadata::command::{
    BrokerRef, CreateTopic, DeleteTopic, InitCluster, PlacementSpec, RegisterBroker, TopicRef,
};
use thalweg_metadata::{Command, MetadataImage, apply};
use thalweg_types::feature_level::FEATURE_LEVEL;
use thalweg_types::transaction::{EndMarker, Outcome, TransactionalId};
use thalweg_types::{
    BrokerEpoch, BrokerId, ClusterId, ErrorCode, LeaseEpoch, MetadataVersion, PartitionId, ProducerEpoch,
    ProducerId, TopicId, TopicName, TopicPartition,
};

const MS: Duration = Duration::from_millis(1);

/// The queues, and a cluster with brokers 0 and 1.
struct World {
    queues: MarkerQueues,
    image: MetadataImage,
    now: Duration,
}

impl World {
    /// Broker 0 leads all partitions of "t", and broker 1 those of "u".
    fn new() -> World {
        let pauses = Pauses { first: 10 * MS, most: 100 * MS };
        let mut world = World { queues: MarkerQueues::new(pauses), image: MetadataImage::new(), now: MS };
        world.run(Command::InitCluster(InitCluster {
            cluster_id: ClusterId("c".into()),
            feature_level: FEATURE_LEVEL,
        }));
        for id in 0..2 {
            world.run(Command::RegisterBroker(RegisterBroker {
                id: BrokerId(id),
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
            }));
            world.run(Command::UnfenceBroker(world.broker(id)));
        }
        for (name, leader) in [("t", 0), ("u", 1)] {
            let replicas = [leader, 1 - leader].map(BrokerId).to_vec();
            world.run(Command::CreateTopic(CreateTopic {
                name: TopicName::new(name).unwrap(),
                id: TopicId([name.as_bytes()[0]; 16]),
                placement: PlacementSpec::Explicit(vec![replicas; 3]),
                overrides: Default::default(),
                seed: 0,
                internal: false,
            }));
        }
        world
    }

    fn run(&mut self, command: Command) {
        let version = MetadataVersion(self.image.version().get() + 1);
        apply(&mut self.image, version, &command).unwrap();
    }

    fn broker(&self, id: i32) -> BrokerRef {
        let epoch = self.image.broker(BrokerId(id)).map_or(BrokerEpoch(0), |broker| broker.epoch);
        BrokerRef { id: BrokerId(id), epoch }
    }

    /// Takes the end of transaction `id`, whose markers these partitions need.
    fn order(&mut self, id: &str, partitions: &[(&str, i32)]) -> usize {
        self.order_in_epoch(id, 1, partitions)
    }

    fn order_in_epoch(&mut self, id: &str, epoch: i16, partitions: &[(&str, i32)]) -> usize {
        let at = |(topic, partition): &(&str, i32)| {
            TopicPartition::new(TopicName::new(topic).unwrap(), PartitionId(*partition))
        };
        let order = MarkerOrder {
            shard: PartitionId(3),
            id: TransactionalId::new(id).unwrap(),
            marker: EndMarker {
                producer_id: ProducerId(id.len() as i64),
                producer_epoch: ProducerEpoch(epoch),
                outcome: Outcome::Commit,
                coordinator_epoch: 7,
                keeps_epoch: false,
                began_after: None,
            },
            partitions: partitions.iter().map(at).collect(),
            metadata_version: self.image.version(),
            lease: LeaseEpoch(7),
        };
        self.queues.add(order, &self.image, self.now).len()
    }

    fn requests(&mut self) -> Vec<MarkerRequest> {
        self.queues.next_requests(self.now, |shard, lease| (shard, lease) == (PartitionId(3), LeaseEpoch(7)))
    }

    /// Responds to a request. Returns the partitions that are settled, with a `!` if one refuses its marker.
    fn respond(
        &mut self,
        request: &MarkerRequest,
        response: Result<Vec<Option<ErrorCode>>, ErrorCode>,
    ) -> Vec<String> {
        let receipts = self.queues.handle_response(request.number, response, self.now);
        let told = |Receipt { shard, marked }: Receipt| {
            assert_eq!(shard, PartitionId(3));
            format!("{} {}{}", marked.id, marked.at, if marked.is_refused { "!" } else { "" })
        };
        receipts.into_iter().map(told).collect()
    }
}

/// "broker: epoch/topic-partitions ..." of a request.
fn text(request: &MarkerRequest) -> String {
    let markers = request.markers.markers.iter().flat_map(|marker| {
        let one = |topic: &thalweg_proto::v1::TopicPartitions| {
            format!("{}/{}{:?}", marker.producer_id, topic.topic, topic.partitions)
        };
        marker.topics.iter().map(one).collect::<Vec<_>>()
    });
    format!("{}: {}", request.leader, markers.collect::<Vec<_>>().join(" "))
}

#[test]
fn markers_of_many_transactions_go_to_each_leader_in_one_request() {
    let mut world = World::new();
    world.order("a", &[("t", 0), ("t", 2), ("u", 1)]);
    world.order("bb", &[("t", 1)]);
    let requests = world.requests();
    assert_eq!(requests.iter().map(text).collect::<Vec<_>>(), ["0: 1/t[0, 2] 2/t[1]", "1: 1/u[1]"]);
    assert!(world.requests().is_empty(), "they are under way");
    // Results are in the order of the request.
    let results = vec![None, Some(ErrorCode::StorageError), Some(ErrorCode::StaleCoordinatorEpoch)];
    assert_eq!(world.respond(&requests[0], Ok(results)), ["a t-0", "bb t-1!"]);
    assert_eq!(world.respond(&requests[1], Ok(vec![Some(ErrorCode::InvalidProducerEpoch)])), ["a u-1"]);
    assert_eq!(world.queues.next_wake(), Some(11 * MS));
    world.now = 11 * MS;
    assert_eq!(world.requests().iter().map(text).collect::<Vec<_>>(), ["0: 1/t[2]"]);
}

#[test]
fn pauses_grow_while_a_partition_does_not_take_its_marker() {
    let mut world = World::new();
    world.order("a", &[("t", 0)]);
    let mut pauses = Vec::new();
    for _ in 0..6 {
        let requests = world.requests();
        assert!(world.respond(&requests[0], Err(ErrorCode::RequestTimedOut)).is_empty());
        let wake = world.queues.next_wake().unwrap();
        pauses.push((wake - world.now).as_millis());
        world.now = wake;
    }
    assert_eq!(pauses, [10, 20, 40, 80, 100, 100]);
}

#[test]
fn a_marker_goes_to_the_new_leader_at_once() {
    let mut world = World::new();
    world.order("a", &[("t", 0)]);
    let former = world.requests().remove(0);
    world.run(Command::FenceBroker(world.broker(0)));
    assert!(world.queues.image_changed(&world.image, world.now).is_empty());
    let now = world.requests().remove(0);
    assert_eq!((former.leader, now.leader), (BrokerId(0), BrokerId(1)));
    // The former leader's late response does not delay the marker.
    assert!(world.respond(&former, Err(ErrorCode::LeaderNotAvailable)).is_empty());
    assert_eq!(world.queues.next_wake(), None);
    assert_eq!(world.respond(&now, Ok(vec![None])), ["a t-0"]);
    assert!(world.respond(&now, Ok(vec![None])).is_empty(), "once");
}

#[test]
fn only_newer_metadata_shows_that_a_topic_is_deleted() {
    let mut world = World::new();
    let before = world.image.clone();
    let delete = DeleteTopic { topic: TopicRef::Name(TopicName::new("t").unwrap()) };
    world.run(Command::DeleteTopic(delete.clone()));
    assert_eq!(world.order("a", &[("t", 0), ("u", 0)]), 1);
    // The leader of the partition knew newer metadata than this coordinator.
    let newer = World { image: before, ..World::new() };
    let mut world = World { queues: MarkerQueues::new(Pauses { first: MS, most: MS }), ..newer };
    world.order("b", &[("v", 0)]);
    assert_eq!(world.queues.next_wake(), None, "the topic is unknown, and the metadata is not older");
    let version = MetadataVersion(world.image.version().get() + 1);
    let order = MarkerOrder {
        shard: PartitionId(3),
        id: TransactionalId::new("c").unwrap(),
        marker: EndMarker {
            producer_id: ProducerId(1),
            producer_epoch: ProducerEpoch(1),
            outcome: Outcome::Abort,
            coordinator_epoch: 7,
            keeps_epoch: false,
            began_after: None,
        },
        partitions: vec![TopicPartition::new(TopicName::new("v").unwrap(), PartitionId(0))],
        metadata_version: version,
        lease: LeaseEpoch(7),
    };
    assert!(world.queues.add(order.clone(), &world.image, world.now).is_empty());
    assert!(world.requests().is_empty(), "it waits for that metadata");
    let check = world.queues.take_version_check().unwrap();
    assert!(world.queues.finish_version_check(check, version, &world.image, world.now).is_empty());
    assert!(world.queues.take_version_check().is_none(), "the controllers are asked once");
    world.run(Command::DeleteTopic(delete));
    assert_eq!(world.queues.image_changed(&world.image, world.now).len(), 1);

    // The controllers were restored, and do not reach the version. Their response says nothing about a later order.
    let lost = MarkerOrder { metadata_version: MetadataVersion(1_000), ..order };
    assert!(world.queues.add(lost.clone(), &world.image, world.now).is_empty());
    let check = world.queues.take_version_check().unwrap();
    world.queues.add(MarkerOrder { id: TransactionalId::new("d").unwrap(), ..lost }, &world.image, world.now);
    assert_eq!(world.queues.finish_version_check(check, version, &world.image, world.now).len(), 1);
    assert!(world.queues.take_version_check().is_some());
}

#[test]
fn a_silent_leader_and_a_slow_partition_delay_no_others() {
    let mut world = World::new();
    world.order("a", &[("t", 0), ("u", 0)]);
    let silent = world.requests();
    assert_eq!(silent.len(), 2);
    // Broker 0 does not respond. Markers for broker 1 and new ones for broker 0 are sent.
    world.respond(&silent[1], Ok(vec![None]));
    for id in ["bb", "ccc"] {
        world.order(id, &[("t", 1), ("u", 1)]);
        assert_eq!(world.requests().len(), 2);
    }
    // A marker that failed is repeated in a request of its own.
    world.respond(&silent[0], Ok(vec![Some(ErrorCode::NotEnoughReplicas)]));
    world.now = 50 * MS;
    world.order("dddd", &[("t", 2)]);
    assert_eq!(world.requests().iter().map(text).collect::<Vec<_>>(), ["0: 4/t[2]", "0: 1/t[0]"]);
}

#[test]
fn markers_of_a_lease_that_is_over_are_not_repeated() {
    let mut world = World::new();
    world.order("a", &[("t", 0)]);
    let request = world.requests().remove(0);
    world.respond(&request, Err(ErrorCode::RequestTimedOut));
    world.now = 50 * MS;
    assert!(world.queues.next_requests(world.now, |_, _| false).is_empty());
    assert_eq!(world.queues.next_wake(), None);
}

#[test]
fn markers_that_cannot_be_sent_are_dropped_when_the_next_transaction_is_decided() {
    let mut world = World::new();
    for epoch in 1..=100 {
        world.order_in_epoch("a", epoch, &[("t", 0)]);
        for request in world.requests() {
            world.respond(&request, Err(ErrorCode::LeaderNotAvailable));
        }
    }
    world.now += 1_000 * MS;
    let requests = world.requests();
    let markers = requests.iter().flat_map(|request| &request.markers.markers);
    assert_eq!(markers.map(|marker| marker.producer_epoch).collect::<Vec<_>>(), [100]);
    assert_eq!(world.respond(&requests[0], Ok(vec![None])), ["a t-0"]);
}
