//! Brokers and where topics are: Metadata, DescribeTopicPartitions, DescribeCluster and FindCoordinator.

use crate::access::authorized_operations;
use crate::codes;
use crate::names::name_of;
use crate::session::Call;
use kafka_wire::describe_cluster_response::DescribeClusterBroker;
use kafka_wire::describe_topic_partitions_response::{
    Cursor, DescribeTopicPartitionsResponsePartition, DescribeTopicPartitionsResponseTopic,
};
use kafka_wire::find_coordinator_response::Coordinator;
use kafka_wire::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use kafka_wire::{
    DescribeClusterRequest, DescribeClusterResponse, DescribeTopicPartitionsRequest,
    DescribeTopicPartitionsResponse, FindCoordinatorRequest, FindCoordinatorResponse, MetadataRequest,
    MetadataResponse,
};
use kafka_wire_core::{StrBytes, Uuid};
use std::collections::{BTreeMap, BTreeSet};
use thalweg_proto::{ApiError, v1};
use thalweg_types::access::{Operation, Resource};
use thalweg_types::internal_topics::INTERNAL_TOPICS;
use thalweg_types::{Endpoint, ErrorCode, TopicId, TopicName, crc32c};

/// The most topics that one Metadata request creates. The client asks again for the others.
const MAX_AUTO_CREATED: usize = 100;
/// The most topics that one operation may name.
pub(crate) const MAX_TOPICS: usize = 1_000;

/// The most partitions in an answer of DescribeTopicPartitions. It is Kafka's `max.request.partition.size.limit`.
const MAX_DESCRIBED_PARTITIONS: i32 = 2_000;

/// Describes these topics, or all. The answer also has the brokers. A topic that is set aside has no leader.
pub(crate) async fn look_up(call: &Call, names: Option<&[String]>) -> Result<v1::MetadataResponse, ApiError> {
    let mut found = look_up_existing(call, names).await?;
    if names.is_some() && !found.topics.iter().any(is_unknown) {
        return Ok(found);
    }
    let set_aside = call.operations.set_aside_topics().await;
    let unavailable = |name: &String| v1::DescribeTopicResult {
        name: name.clone(),
        error: Some(ApiError::new(ErrorCode::LeaderNotAvailable, "the topic is set aside").to_proto()),
        ..Default::default()
    };
    for result in found.topics.iter_mut().filter(|one| is_unknown(one) && set_aside.contains_key(&one.name)) {
        *result = unavailable(&result.name);
    }
    if names.is_none() {
        let is_listed = |name: &String| {
            call.operations.may(Operation::Describe, Resource::topic(name))
                && found.topics.iter().all(|one| one.name != *name)
        };
        let more = Vec::from_iter(set_aside.keys().filter(|name| is_listed(name)).map(unavailable));
        found.topics.extend(more);
    }
    Ok(found)
}

/// Whether the result says that its topic does not exist.
pub(crate) fn is_unknown(result: &v1::DescribeTopicResult) -> bool {
    codes::outcome(result.error.as_ref()).is_err_and(|error| error.code == ErrorCode::UnknownTopic)
}

async fn look_up_existing(call: &Call, names: Option<&[String]>) -> Result<v1::MetadataResponse, ApiError> {
    let ask = |topics: &[String]| call.operations.metadata(v1::MetadataRequest { topics: topics.to_vec() });
    let Some(names) = names else {
        // The operation describes internal topics only if they are named.
        let internal = INTERNAL_TOPICS.iter().map(|topic| topic.name);
        let visible =
            internal.filter(|topic| call.operations.may(Operation::Describe, Resource::topic(topic)));
        let visible = Vec::from_iter(visible.map(str::to_owned));
        let mut all = ask(&[]).await?;
        if !visible.is_empty() {
            let results = ask(&visible).await?.topics.into_iter();
            all.topics
                .extend(results.filter(|result| result.topic.as_ref().is_some_and(|topic| topic.internal)));
        }
        return Ok(all);
    };
    // No topic has the empty name, so this asks for the brokers alone.
    let mut answer = v1::MetadataResponse { topics: Vec::new(), ..ask(&[String::new()]).await? };
    for some in names.chunks(MAX_TOPICS) {
        let more = ask(some).await?;
        answer.topics.extend(more.topics);
        answer.brokers = more.brokers;
    }
    Ok(answer)
}

/// The id of a topic, as Kafka's messages have it.
pub(crate) fn topic_id(topic: &v1::Topic) -> Uuid {
    topic.topic_id.parse::<TopicId>().map_or(Uuid::ZERO, |id| Uuid::from_bytes(id.0))
}

/// The brokers that have a port like the one of this call, with its address.
fn with_address<'a>(
    call: &Call,
    brokers: &'a [v1::Broker],
) -> impl Iterator<Item = (&'a v1::Broker, Endpoint)> + use<'a> {
    let port = call.settings.port;
    brokers.iter().filter_map(move |broker| Some((broker, broker.kafka_endpoints.get(port)?.parse().ok()?)))
}

/// The brokers that Kafka's clients can use now.
fn live(call: &Call, brokers: &[v1::Broker]) -> Vec<MetadataResponseBroker> {
    let live = with_address(call, brokers).filter(|(broker, _)| !broker.fenced);
    live.map(|(broker, at)| {
        message!(MetadataResponseBroker {
            node_id: broker.id,
            host: at.host.into(),
            port: at.port.into(),
            rack: text(&broker.rack)
        })
    })
    .collect()
}

/// A text that is null if it is empty.
pub(crate) fn text(value: &str) -> Option<StrBytes> {
    (!value.is_empty()).then(|| value.into())
}

/// The broker that clients call for a group or a transactional id. Any broker can serve it. This choice spreads the groups, and
/// changes only for those of a broker that comes or goes.
fn broker_of<'a>(live: &'a [MetadataResponseBroker], group: &str) -> Option<&'a MetadataResponseBroker> {
    let group = u64::from(crc32c::of(group.as_bytes()));
    live.iter().max_by_key(|broker| {
        // A checksum alone is linear, and would prefer some brokers.
        let mixed =
            (group << 32 | u64::from(broker.node_id.cast_unsigned())).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        (mixed ^ mixed >> 32).wrapping_mul(0xd6e8_feb8_6659_fd93)
    })
}

/// The groups and transactional ids that this broker is named for. Admin clients ask all brokers and join their
/// lists, so each lists only these.
pub(crate) struct OwnShare {
    live: Vec<MetadataResponseBroker>,
    me: i32,
}

impl OwnShare {
    pub(crate) async fn of(call: &Call) -> OwnShare {
        let brokers = look_up(call, Some(&[])).await.unwrap_or_default().brokers;
        OwnShare { live: live(call, &brokers), me: call.settings.me.get() }
    }

    pub(crate) fn has(&self, id: &str) -> bool {
        broker_of(&self.live, id).is_none_or(|broker| broker.node_id == self.me)
    }
}

pub(crate) async fn metadata(call: &Call, request: MetadataRequest) -> MetadataResponse {
    let version = call.header.version;
    // Version 0 has no null, and asks for all topics with an empty list.
    let wanted = request.topics.filter(|topics| version > 0 || !topics.is_empty());
    let named = wanted.iter().flatten().filter(|topic| topic.topic_id.is_zero());
    let names = BTreeSet::from_iter(named.map(|topic| topic.name.as_deref().unwrap_or_default().to_owned()));
    let names = Vec::from_iter(names);
    let ids = wanted.iter().flatten().filter(|topic| !topic.topic_id.is_zero());
    let ids = BTreeSet::from_iter(ids.map(|topic| topic.topic_id.to_bytes()));
    let mut found = look_up(call, wanted.as_ref().map(|_| &names[..])).await;
    let mut not_created = BTreeMap::new();
    if call.settings.auto_create_topics
        && request.allow_auto_topic_creation
        && let Some(errors) = create_missing(call, found.as_ref().map_or(&[], |found| &found.topics)).await
    {
        (not_created, found) = (errors, look_up(call, Some(&names)).await);
    }
    // Without brokers, a client keeps the metadata that it has, and asks again.
    let found = found.unwrap_or_default();
    let cluster = Cluster { version, live: live(call, &found.brokers), brokers: &found.brokers };
    let mut topics = Vec::from_iter(found.topics.iter().map(|result| cluster.topic(result)));
    for topic in topics.iter_mut().filter(|topic| topic.error_code == codes::UNKNOWN_TOPIC_OR_PARTITION) {
        let name = topic.name.as_deref().unwrap_or_default();
        topic.error_code = not_created.get(name).copied().unwrap_or(topic.error_code);
    }
    if !ids.is_empty() {
        topics.extend(by_id(call, &cluster, ids).await);
    }
    for topic in topics.iter_mut().filter(|topic| topic.error_code == codes::NONE) {
        let resource = Resource::topic(topic.name.as_deref().unwrap_or_default());
        topic.topic_authorized_operations =
            authorized_operations(call, request.include_topic_authorized_operations, resource);
    }
    message!(MetadataResponse {
        cluster_authorized_operations: authorized_operations(
            call,
            request.include_cluster_authorized_operations,
            Resource::CLUSTER
        ),
        cluster_id: text(&call.settings.cluster_id.0),
        controller_id: controller(&cluster.live),
        brokers: cluster.live,
        topics,
    })
}

/// The broker to which admin clients send their changes. Any broker passes them on to the controllers.
fn controller(live: &[MetadataResponseBroker]) -> i32 {
    live.first().map_or(-1, |broker| broker.node_id)
}

/// Creates the topics that do not exist. Returns the codes of those that cannot be created; `None` if no topic
/// is missing.
async fn create_missing(call: &Call, results: &[v1::DescribeTopicResult]) -> Option<BTreeMap<String, i16>> {
    let is_missing =
        |result: &&v1::DescribeTopicResult| is_unknown(result) && TopicName::new(&result.name).is_ok();
    let missing = results.iter().filter(is_missing).take(MAX_AUTO_CREATED);
    let missing = Vec::from_iter(
        missing.map(|result| v1::NewTopic { name: result.name.clone(), ..Default::default() }),
    );
    if missing.is_empty() {
        return None;
    }
    let created = crate::topics::create_all(call, missing, false).await;
    for (topic, _) in created.iter().filter(|(_, created)| created.is_ok()) {
        tracing::info!(
            topic,
            "a Kafka client has asked for a missing topic; --kafka-auto-create-topics has created it"
        );
    }
    let code = |error: ApiError| match codes::of_topic(&error) {
        code @ (codes::INVALID_TOPIC_EXCEPTION | codes::TOPIC_AUTHORIZATION_FAILED) => code,
        _ => codes::UNKNOWN_TOPIC_OR_PARTITION,
    };
    Some(created.into_iter().filter_map(|(name, created)| Some((name, code(created.err()?)))).collect())
}

async fn by_id(call: &Call, cluster: &Cluster<'_>, ids: BTreeSet<[u8; 16]>) -> Vec<MetadataResponseTopic> {
    let mut topics = Vec::new();
    for topic_id in ids.into_iter().map(Uuid::from_bytes) {
        let name = name_of(&*call.operations, topic_id).await;
        let error_code = match &*name {
            "" => codes::UNKNOWN_TOPIC_ID,
            name if call.operations.check(Operation::Describe, Resource::topic(name)).is_err() => {
                codes::TOPIC_AUTHORIZATION_FAILED
            }
            _ => {
                let found = look_up(call, Some(&[name.to_string()])).await.unwrap_or_default();
                topics.extend(found.topics.iter().map(|result| cluster.topic(result)));
                continue;
            }
        };
        // The name can be null only from version 12 on.
        let name = (cluster.version < 12).then(StrBytes::default);
        topics.push(message!(MetadataResponseTopic { error_code, name, topic_id }));
    }
    topics
}

/// DescribeTopicPartitions: like Metadata, but in pages.
pub(crate) async fn describe_partitions(
    call: &Call,
    request: DescribeTopicPartitionsRequest,
) -> DescribeTopicPartitionsResponse {
    let names = BTreeSet::from_iter(request.topics.iter().map(|topic| topic.name.to_string()));
    let start = request.cursor.as_ref().map_or(("", 0), |at| (&*at.topic_name, at.partition_index));
    let refuse = |error_code| {
        let topics = request.topics.iter().map(|topic| {
            message!(DescribeTopicPartitionsResponseTopic { name: Some(topic.name.clone()), error_code })
        });
        message!(DescribeTopicPartitionsResponse { topics: topics.collect() })
    };
    if request.cursor.is_some() && (start.1 < 0 || !(names.is_empty() || names.contains(start.0))) {
        return refuse(codes::INVALID_REQUEST);
    }
    let names = Vec::from_iter(names);
    let mut found = match look_up(call, (!names.is_empty()).then_some(&names[..])).await {
        Ok(found) => found,
        Err(error) => return refuse(codes::of_topic(&error)),
    };
    found.topics.sort_by(|a, b| a.name.cmp(&b.name));
    let cluster = Cluster { version: i16::MAX, live: live(call, &found.brokers), brokers: &found.brokers };
    let mut room = request.response_partition_limit.clamp(1, MAX_DESCRIBED_PARTITIONS);
    let mut response = DescribeTopicPartitionsResponse::default();
    let cursor =
        |topic: &str, partition_index| Some(message!(Cursor { topic_name: topic.into(), partition_index }));
    for result in found.topics.iter().filter(|result| *result.name >= *start.0) {
        if room == 0 {
            response.next_cursor = response.next_cursor.or_else(|| cursor(&result.name, 0));
            break;
        }
        let MetadataResponseTopic { error_code, name, topic_id, is_internal, .. } = cluster.topic(result);
        let mut partitions = Vec::new();
        let all = result.topic.iter().flat_map(|topic| &topic.partitions);
        for partition in all.filter(|one| (&*result.name, one.partition) >= start) {
            if room == 0 {
                response.next_cursor = cursor(&result.name, partition.partition);
                break;
            }
            room -= 1;
            let known = cluster.partition(partition);
            partitions.push(message!(DescribeTopicPartitionsResponsePartition {
                partition_index: known.partition_index,
                leader_id: known.leader_id,
                leader_epoch: known.leader_epoch,
                replica_nodes: known.replica_nodes,
                isr_nodes: known.isr_nodes,
                eligible_leader_replicas: Some(partition.eligible_leader_replicas.clone()),
                last_known_elr: Some(Vec::new()),
                offline_replicas: known.offline_replicas,
            }));
        }
        let is_visible = error_code != codes::TOPIC_AUTHORIZATION_FAILED;
        response.topics.push(message!(DescribeTopicPartitionsResponseTopic {
            topic_authorized_operations: authorized_operations(
                call,
                is_visible,
                Resource::topic(&result.name)
            ),
            error_code,
            name,
            topic_id,
            is_internal,
            partitions,
        }));
    }
    response
}

/// The brokers, for the description of topics in one version of Metadata.
struct Cluster<'a> {
    version: i16,
    live: Vec<MetadataResponseBroker>,
    brokers: &'a [v1::Broker],
}

impl Cluster<'_> {
    fn topic(&self, result: &v1::DescribeTopicResult) -> MetadataResponseTopic {
        let name = Some(result.name.as_str().into());
        let Some(topic) = &result.topic else {
            let error_code = match codes::outcome(result.error.as_ref()) {
                _ if TopicName::new(&result.name).is_err() => codes::INVALID_TOPIC_EXCEPTION,
                Err(error) if error.code == ErrorCode::LeaderNotAvailable => codes::LEADER_NOT_AVAILABLE,
                outcome => codes::of(&outcome, codes::of_topic).0,
            };
            return message!(MetadataResponseTopic { name, error_code });
        };
        let partitions = topic.partitions.iter().map(|partition| self.partition(partition)).collect();
        message!(MetadataResponseTopic {
            name,
            topic_id: topic_id(topic),
            is_internal: topic.internal,
            partitions
        })
    }

    fn partition(&self, partition: &v1::Partition) -> MetadataResponsePartition {
        let is_live = |id: i32| self.live.iter().any(|broker| broker.node_id == id);
        let runs = |id: i32| self.brokers.iter().any(|broker| broker.id == id && !broker.fenced);
        let (error_code, leader_id) = match partition.leader_id {
            leader if is_live(leader) => (codes::NONE, leader),
            leader if runs(leader) && self.version >= 6 => (codes::LISTENER_NOT_FOUND, -1),
            _ => (codes::LEADER_NOT_AVAILABLE, -1),
        };
        message!(MetadataResponsePartition {
            error_code,
            partition_index: partition.partition,
            leader_id,
            leader_epoch: partition.leader_epoch,
            replica_nodes: partition.replicas.clone(),
            isr_nodes: partition.isr.clone(),
            offline_replicas: partition.replicas.iter().copied().filter(|id| !runs(*id)).collect(),
        })
    }
}

pub(crate) async fn describe(call: &Call, request: DescribeClusterRequest) -> DescribeClusterResponse {
    const BROKERS: i8 = 1;
    const CONTROLLERS: i8 = 2;
    if request.endpoint_type != BROKERS {
        let error_message = text("Thalweg's controllers do not speak Kafka's protocol");
        return message!(DescribeClusterResponse {
            error_code: if request.endpoint_type == CONTROLLERS {
                codes::MISMATCHED_ENDPOINT_TYPE
            } else {
                codes::UNSUPPORTED_ENDPOINT_TYPE
            },
            error_message
        });
    }
    let found = look_up(call, Some(&[])).await;
    let (error_code, error_message) = codes::of(&found, codes::of_topic);
    let found = found.unwrap_or_default();
    let listed = with_address(call, &found.brokers)
        .filter(|(broker, _)| !broker.fenced || request.include_fenced_brokers);
    let brokers = listed.map(|(broker, at)| {
        message!(DescribeClusterBroker {
            broker_id: broker.id,
            host: at.host.into(),
            port: at.port.into(),
            rack: text(&broker.rack),
            is_fenced: broker.fenced,
        })
    });
    message!(DescribeClusterResponse {
        error_code,
        error_message,
        cluster_authorized_operations: authorized_operations(
            call,
            request.include_cluster_authorized_operations,
            Resource::CLUSTER
        ),
        cluster_id: (&*call.settings.cluster_id.0).into(),
        controller_id: controller(&live(call, &found.brokers)),
        brokers: brokers.collect(),
    })
}

pub(crate) async fn find_coordinator(
    call: &Call,
    request: FindCoordinatorRequest,
) -> FindCoordinatorResponse {
    const GROUP: i8 = 0;
    const TRANSACTION: i8 = 1;
    let live = live(call, &look_up(call, Some(&[])).await.unwrap_or_default().brokers);
    let find = |key: StrBytes| {
        let check = |resource, code: fn(&ApiError) -> i16| {
            codes::of(&call.operations.check(Operation::Describe, resource), code)
        };
        let refusal = match request.key_type {
            GROUP => check(Resource::group(&key), codes::of_group),
            TRANSACTION => {
                check(Resource::transactional_id(&key), |error| codes::of_transaction(error, false))
            }
            _ => (codes::INVALID_REQUEST, text("only groups and transactional ids have a coordinator")),
        };
        let (error_code, error_message) = match (refusal, broker_of(&live, &key)) {
            ((codes::NONE, _), Some(broker)) => {
                let MetadataResponseBroker { node_id, host, port, .. } = broker.clone();
                return message!(Coordinator { key, node_id, host, port, error_message: None });
            }
            ((codes::NONE, _), None) => (codes::COORDINATOR_NOT_AVAILABLE, text("no broker is active")),
            (refusal, _) => refusal,
        };
        message!(Coordinator { key, node_id: -1, port: -1, error_code, error_message })
    };
    if call.header.version >= 4 {
        return message!(FindCoordinatorResponse {
            coordinators: request.coordinator_keys.into_iter().map(find).collect()
        });
    }
    let Coordinator { node_id, host, port, error_code, error_message, .. } = find(request.key);
    message!(FindCoordinatorResponse { node_id, host, port, error_code, error_message })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn groups_are_spread_evenly_and_stay_when_another_broker_goes() {
        let live = Vec::from_iter((0..4).map(|node_id| message!(MetadataResponseBroker { node_id })));
        let mut counts = [0; 4];
        for group in (0..4_000).map(|n| format!("group-{n}")) {
            let chosen = broker_of(&live, &group).unwrap().node_id;
            counts[chosen as usize] += 1;
            assert!(chosen == 3 || broker_of(&live[..3], &group).unwrap().node_id == chosen);
        }
        assert!(counts.iter().all(|count| (850..1_150).contains(count)), "{counts:?}");
    }
}
