//! CreateTopics, DeleteTopics and CreatePartitions.

mod configs;

pub(crate) use configs::{alter_configs, describe_configs, replace_configs};

use crate::cluster::{MAX_TOPICS, look_up, topic_id};
use crate::codes;
use crate::session::Call;
use kafka_wire::create_partitions_response::CreatePartitionsTopicResult;
use kafka_wire::create_topics_request::CreatableTopic;
use kafka_wire::create_topics_response::{CreatableTopicConfigs, CreatableTopicResult};
use kafka_wire::delete_topics_response::DeletableTopicResult;
use kafka_wire::{
    CreatePartitionsRequest, CreatePartitionsResponse, CreateTopicsRequest, CreateTopicsResponse,
    DeleteTopicsRequest, DeleteTopicsResponse,
};
use kafka_wire_core::Uuid;
use std::collections::BTreeMap;
use thalweg_core::ErrorCode;
use thalweg_core::access::Operation;
use thalweg_core::config::CATALOGUE;
use thalweg_proto::{ApiError, v1};

/// Creates topics. Returns the result of each by its name.
pub(crate) async fn create_all(
    call: &Call,
    mut topics: Vec<v1::NewTopic>,
    validate_only: bool,
) -> BTreeMap<String, Result<v1::CreateTopicResult, ApiError>> {
    let mut results = BTreeMap::new();
    topics.retain(|topic| {
        let allowed = call.check_topic(Operation::Create, &topic.name);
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
    results.extend(wanted.into_iter().filter_map(|(name, topic)| Some((name, Err(topic.err()?)))));
    message!(CreateTopicsResponse { topics: results.into_iter().map(created).collect() })
}

fn new_topic(call: &Call, topic: &CreatableTopic) -> Result<v1::NewTopic, ApiError> {
    let mut assignments = topic.assignments.clone();
    assignments.sort_by_key(|assignment| assignment.partition_index);
    if !assignments.iter().zip(0..).all(|(assignment, index)| assignment.partition_index == index) {
        return Err(ApiError::invalid("assignments", "number the partitions from 0, without gaps"));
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

fn created((name, result): (String, Result<v1::CreateTopicResult, ApiError>)) -> CreatableTopicResult {
    let (error_code, error_message) = codes::of(&result, codes::of_topic);
    let Ok(v1::CreateTopicResult { topic, partition_count, replication_factor, .. }) = result else {
        return message!(CreatableTopicResult { name: name.into(), error_code, error_message });
    };
    // A topic that is only validated has no id and no settings.
    let (exists, topic) = (topic.is_some(), topic.unwrap_or_default());
    let configs = CATALOGUE.iter().filter(|_| exists).map(|key| {
        let set = topic.configs.get(key.name);
        let value = Some(set.map_or(key.default, String::as_str).into());
        message!(CreatableTopicConfigs {
            name: key.name.into(),
            value,
            config_source: configs::source(set.is_some())
        })
    });
    message!(CreatableTopicResult {
        name: name.into(),
        topic_id: topic_id(&topic),
        error_message,
        num_partitions: partition_count,
        replication_factor: i16::try_from(replication_factor).unwrap_or(-1),
        configs: Some(configs.collect()),
    })
}

pub(crate) async fn delete(call: &Call, request: DeleteTopicsRequest) -> DeleteTopicsResponse {
    // The id of each topic, if the request names it by that.
    let mut wanted: BTreeMap<String, Uuid> = BTreeMap::new();
    let mut responses = Vec::new();
    let has_ids = request.topics.iter().any(|topic| topic.name.is_none());
    let all = if has_ids { look_up(call, None).await.unwrap_or_default().topics } else { Vec::new() };
    let names = BTreeMap::from_iter(
        all.iter().flat_map(|one| &one.topic).map(|topic| (topic_id(topic).to_bytes(), &topic.name)),
    );
    wanted.extend(request.topic_names.iter().map(|name| (name.to_string(), Uuid::ZERO)));
    for topic in request.topics {
        let by_id = || names.get(topic.topic_id.as_bytes()).map(|name| (*name).clone());
        match topic.name.as_ref().map(ToString::to_string).or_else(by_id) {
            Some(name) => drop(wanted.insert(name, topic.topic_id)),
            None => responses.push(message!(DeletableTopicResult {
                name: None,
                topic_id: topic.topic_id,
                error_code: codes::UNKNOWN_TOPIC_ID
            })),
        }
    }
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
            .delete_topics(v1::DeleteTopicsRequest { names: some.to_vec(), validate_only: false })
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
    let mut results = Vec::new();
    for topic in request.topics {
        let assignments = topic.assignments.into_iter().flatten();
        let added = call.operations.create_partitions(v1::CreatePartitionsRequest {
            topic: topic.name.to_string(),
            total_partitions: topic.count,
            assignments: assignments
                .map(|one| v1::ReplicaAssignment { broker_ids: one.broker_ids })
                .collect(),
            validate_only: request.validate_only,
        });
        let (error_code, error_message) = codes::of(&added.await, codes::of_topic);
        results.push(message!(CreatePartitionsTopicResult { name: topic.name, error_code, error_message }));
    }
    message!(CreatePartitionsResponse { results })
}

fn invalid_config(message: String) -> ApiError {
    ApiError::new(ErrorCode::InvalidConfig, message)
}
