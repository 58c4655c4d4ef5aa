//! CreateTopics, DeleteTopics and CreatePartitions.

mod configs;

pub(crate) use configs::{alter_configs, describe_configs, list_config_resources, replace_configs};

use crate::cluster::{MAX_TOPICS, look_up, topic_id};
use crate::codes;
use crate::names::name_of;
use crate::quorum::METADATA_TOPIC;
use crate::session::Call;
use kafka_wire::create_partitions_response::CreatePartitionsTopicResult;
use kafka_wire::create_topics_request::CreatableTopic;
use kafka_wire::create_topics_response::{CreatableTopicConfigs, CreatableTopicResult};
use kafka_wire::delete_topics_response::DeletableTopicResult;
use kafka_wire::{
    CreatePartitionsRequest, CreatePartitionsResponse, CreateTopicsRequest, CreateTopicsResponse,
    DeleteTopicsRequest, DeleteTopicsResponse,
};
use kafka_wire_core::{StrBytes, Uuid};
use std::collections::{BTreeMap, HashSet};
use std::hash::Hash;
use thalweg_proto::{ApiError, v1};
use thalweg_types::access::{Operation, Resource};
use thalweg_types::config::{Overrides, normalize};
use thalweg_types::{ErrorCode, TopicName};

/// Creates topics. Returns the result of each by its name.
pub(crate) async fn create_all(
    call: &Call,
    mut topics: Vec<v1::NewTopic>,
    validate_only: bool,
) -> BTreeMap<String, Result<v1::CreateTopicResult, ApiError>> {
    let mut results = BTreeMap::new();
    let set_aside = call.operations.set_aside_topics().await;
    let mut similar = SimilarNames::default();
    topics.retain(|topic| {
        // Many programs create their topics at each start. An empty topic would take the place of the old one.
        let message = "the topic is set aside; restore it or delete it with: thalweg cluster set-aside";
        let is_free = !set_aside.contains_key(&topic.name);
        let allowed = call.check_topic(Operation::Create, &topic.name).and_then(|()| {
            is_free.then_some(()).ok_or_else(|| ApiError::new(ErrorCode::TopicAlreadyExists, message))
        });
        let allowed = allowed.and_then(|()| similar.check(call, &topic.name));
        allowed.map_err(|error| results.insert(topic.name.clone(), Err(error))).is_ok()
    });
    for some in topics.chunks(MAX_TOPICS) {
        match call
            .operations
            .create_topics(v1::CreateTopicsRequest { topics: some.to_vec(), validate_only })
            .await
        {
            Ok(answer) => {
                results.extend(answer.results.into_iter().map(|result| {
                    (result.name.clone(), codes::outcome(result.error.as_ref()).map(|()| result))
                }))
            }
            Err(error) => results.extend(some.iter().map(|topic| (topic.name.clone(), Err(error.clone())))),
        }
    }
    results
}

/// The topics by their names with `_` for each `.`. It is filled when it is first needed.
#[derive(Default)]
struct SimilarNames(Option<BTreeMap<String, Vec<TopicName>>>);

impl SimilarNames {
    /// Refuses the names that Kafka refuses for a new topic though they are valid.
    fn check(&mut self, call: &Call, name: &str) -> Result<(), ApiError> {
        if name == METADATA_TOPIC {
            return Err(ApiError::invalid(
                "topics",
                "Kafka's protocol uses this name for the controllers' log",
            ));
        }
        if !name.contains(['.', '_']) {
            return Ok(());
        }
        let all = self.0.get_or_insert_with(|| {
            let mut all = BTreeMap::<_, Vec<_>>::new();
            for name in call.operations.topic_names() {
                all.entry(name.as_str().replace('.', "_")).or_default().push(name);
            }
            all
        });
        match all.get(&name.replace('.', "_")) {
            Some(similar) if similar.iter().all(|other| other.as_str() != name) => Err(ApiError::new(
                ErrorCode::InvalidTopicName,
                "the name differs from that of another topic only in '.' and '_'",
            )),
            _ => Ok(()),
        }
    }
}

pub(crate) async fn create(call: &Call, request: CreateTopicsRequest) -> CreateTopicsResponse {
    let mut wanted = BTreeMap::new();
    for topic in &request.topics {
        wanted
            .entry(topic.name.to_string())
            .and_modify(|first| {
                *first = Err(ApiError::invalid("topics", "the request names the topic twice"))
            })
            .or_insert_with(|| new_topic(call, topic));
    }
    let valid = wanted.values().flatten().cloned().collect();
    let mut results = create_all(call, valid, request.validate_only).await;
    let topics = wanted.into_iter().filter_map(|(name, topic)| {
        let result = match topic {
            Ok(topic) => results.remove(&name)?.map(|result| created(call, &topic, result)),
            Err(error) => Err(error),
        };
        let (error_code, error_message) = codes::of(&result, codes::of_topic);
        let mut result = result.unwrap_or_default();
        (result.name, result.error_code, result.error_message) = (name.into(), error_code, error_message);
        Some(result)
    });
    message!(CreateTopicsResponse { topics: topics.collect() })
}

fn new_topic(call: &Call, topic: &CreatableTopic) -> Result<v1::NewTopic, ApiError> {
    check_name(&topic.name)?;
    let mut assignments = topic.assignments.clone();
    assignments.sort_by_key(|assignment| assignment.partition_index);
    if !assignments.iter().zip(0..).all(|(assignment, index)| assignment.partition_index == index) {
        return Err(ApiError::invalid("assignments", "number the partitions from 0, without gaps"));
    }
    if !assignments.is_empty() && (topic.num_partitions, topic.replication_factor) != (-1, -1) {
        return Err(ApiError::invalid(
            "topics",
            "give either the replicas, or the numbers of partitions and replicas",
        ));
    }
    let settings = topic.configs.iter().map(|config| (&*config.name, config.value.as_deref()));
    Ok(v1::NewTopic {
        name: topic.name.to_string(),
        partitions: Some(topic.num_partitions).filter(|count| *count != -1),
        replication_factor: Some(topic.replication_factor.into()).filter(|count| *count != -1),
        configs: configs::to_set(settings)?.into_iter().collect(),
        assignments: assignments
            .into_iter()
            .map(|one| v1::ReplicaAssignment { broker_ids: one.broker_ids })
            .collect(),
        // With it, the broker can repeat the call if the controllers change their leader.
        request_id: format!("{:032x}", call.operations.random()),
    })
}

/// Describes a topic that was created, or only validated.
fn created(call: &Call, wanted: &v1::NewTopic, result: v1::CreateTopicResult) -> CreatableTopicResult {
    let set =
        wanted.configs.iter().filter_map(|(key, value)| Some((key.clone(), normalize(key, value).ok()?)));
    let replicas = result.replication_factor.unsigned_abs() as usize;
    let configs = configs::described(&Overrides::from_iter(set), |key| key.default_for(replicas))
        .into_iter()
        .map(|one| {
            message!(CreatableTopicConfigs {
                name: one.name,
                value: one.value,
                config_source: one.config_source
            })
        });
    let unused_id = || Uuid::from_bytes(call.operations.random().to_be_bytes());
    message!(CreatableTopicResult {
        topic_id: result.topic.as_ref().map_or_else(unused_id, topic_id),
        num_partitions: result.partition_count,
        replication_factor: i16::try_from(result.replication_factor).unwrap_or(-1),
        configs: Some(configs.collect()),
    })
}

/// The values that occur more than once.
pub(crate) fn repeated<T: Eq + Hash + Copy>(values: impl Iterator<Item = T>) -> HashSet<T> {
    let mut seen = HashSet::new();
    values.filter(|value| !seen.insert(*value)).collect()
}

pub(crate) async fn delete(call: &Call, request: DeleteTopicsRequest) -> DeleteTopicsResponse {
    let by_name = request.topic_names.into_iter().map(|name| (Some(name), Uuid::ZERO));
    let (mut named, mut responses) = (Vec::new(), Vec::new());
    let mut refuse = |name: Option<StrBytes>, topic_id, error_code, message: &str| {
        responses.push(message!(DeletableTopicResult {
            name,
            topic_id,
            error_code,
            error_message: Some(message.into())
        }));
    };
    for (name, id) in by_name.chain(request.topics.into_iter().map(|topic| (topic.name, topic.topic_id))) {
        match name {
            Some(name) if id.is_zero() => named.push((name.into_string(), id)),
            None if !id.is_zero() => match name_of(&*call.operations, id).await {
                name if name.is_empty() => refuse(None, id, codes::UNKNOWN_TOPIC_ID, "no topic has this id"),
                name if call.operations.check(Operation::Describe, Resource::topic(&name)).is_ok() => {
                    named.push((name.into_string(), id))
                }
                _ => refuse(
                    None,
                    id,
                    codes::TOPIC_AUTHORIZATION_FAILED,
                    "the caller has no right for this topic",
                ),
            },
            name => refuse(name, id, codes::INVALID_REQUEST, "give either a name or an id"),
        }
    }
    let twice = repeated(named.iter().map(|(name, _)| name));
    let mut wanted: BTreeMap<String, Uuid> = named.iter().cloned().collect();
    for (name, id) in twice.into_iter().filter_map(|name| wanted.remove_entry(name)) {
        refuse(Some(name.into()), id, codes::INVALID_REQUEST, "the request names the topic twice");
    }
    let existing =
        look_up(call, Some(&Vec::from_iter(wanted.keys().cloned()))).await.unwrap_or_default().topics;
    wanted.extend(existing.into_iter().filter_map(|one| Some((one.name, topic_id(&one.topic?)))));
    let (mut allowed, mut results) = (Vec::new(), Vec::new());
    for name in wanted.keys() {
        match call.check_topic(Operation::Delete, name) {
            Ok(()) => allowed.push(name.clone()),
            refused => results.push((name.clone(), refused)),
        }
    }
    for some in allowed.chunks(MAX_TOPICS) {
        match call
            .operations
            .delete_topics(v1::DeleteTopicsRequest { names: some.to_vec(), ..Default::default() })
            .await
        {
            Ok(answer) => results
                .extend(answer.results.into_iter().map(|one| (one.name, codes::outcome(one.error.as_ref())))),
            Err(error) => results.extend(some.iter().map(|name| (name.clone(), Err(error.clone())))),
        }
    }
    responses.extend(results.into_iter().map(|(name, outcome)| {
        let (error_code, error_message) = codes::of(&outcome, codes::of_topic);
        let topic_id = wanted.get(&name).copied().unwrap_or(Uuid::ZERO);
        message!(DeletableTopicResult { name: Some(name.into()), topic_id, error_code, error_message })
    }));
    message!(DeleteTopicsResponse { responses })
}

pub(crate) async fn add_partitions(
    call: &Call,
    request: CreatePartitionsRequest,
) -> CreatePartitionsResponse {
    let twice = repeated(request.topics.iter().map(|topic| &*topic.name));
    let mut results = Vec::from_iter(twice.iter().map(|name| {
        let error_message = Some("the request names the topic twice".into());
        message!(CreatePartitionsTopicResult {
            name: (*name).into(),
            error_code: codes::INVALID_REQUEST,
            error_message
        })
    }));
    for topic in request.topics.iter().filter(|topic| !twice.contains(&*topic.name)).cloned() {
        // One partition without replicas is refused, where the operation would take an empty list for no list.
        let assignments = topic
            .assignments
            .into_iter()
            .flat_map(|all| if all.is_empty() { vec![Default::default()] } else { all });
        let added = call.operations.create_partitions(v1::CreatePartitionsRequest {
            topic: topic.name.to_string(),
            total_partitions: topic.count,
            assignments: assignments
                .map(|one| v1::ReplicaAssignment { broker_ids: one.broker_ids })
                .collect(),
            validate_only: request.validate_only,
            // Kafka adds partitions without asking.
            force: true,
        });
        let (error_code, error_message) = codes::of(&added.await, codes::of_topic);
        results.push(message!(CreatePartitionsTopicResult { name: topic.name, error_code, error_message }));
    }
    message!(CreatePartitionsResponse { results })
}

fn invalid_config(message: String) -> ApiError {
    ApiError::new(ErrorCode::InvalidConfig, message)
}

fn check_name(topic: &str) -> Result<(), ApiError> {
    TopicName::new(topic)
        .map(drop)
        .map_err(|error| ApiError::new(ErrorCode::InvalidTopicName, error.to_string()))
}
