//! Lists, describes, creates and deletes topics.

use crate::body::as_utf8;
use crate::error::HttpError;
use crate::query::Query;
use crate::upstream::Upstream;
use crate::{items_response, json_response, with_warnings};
use http::{Response, StatusCode};
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use thalweg_proto::v1::admin_service_client::AdminServiceClient;
use thalweg_proto::v1::consumer_service_client::ConsumerServiceClient;
use thalweg_proto::{ApiError, v1};
use thalweg_types::ErrorCode;
use tonic::body::Body;

/// Serves `GET /topics`.
pub(crate) async fn list(upstream: Upstream, mut query: Query) -> Result<Response<Body>, HttpError> {
    let request = v1::ListTopicsRequest {
        name_contains: query.text("search")?,
        page_size: query.number("page_size")?.unwrap_or(0),
        page_token: query.text("page_token")?,
        ..Default::default()
    };
    query.finish()?;
    let page = AdminServiceClient::new(upstream).list_topics(request).await?.into_inner();
    let topics = page
        .topics
        .iter()
        .map(|topic| topic_json(&topic.name, topic.partition_count, topic.replication_factor));
    let next = Some(page.next_page_token).filter(|token| !token.is_empty());
    Ok(json_response(StatusCode::OK, &json!({"topics": Vec::from_iter(topics), "next_page_token": next})))
}

/// The body of `PUT /topics/NAME`.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct NewTopic {
    partitions: Option<i32>,
    replication_factor: Option<i32>,
    configs: BTreeMap<String, Value>,
}

/// Serves `PUT /topics/NAME`. The numbers can be in the query or in the body.
pub(crate) async fn create(
    upstream: Upstream,
    name: &str,
    mut query: Query,
    body: &[u8],
) -> Result<Response<Body>, HttpError> {
    let wanted: NewTopic = match as_utf8(body)?.trim_ascii() {
        [] => NewTopic::default(),
        json => serde_json::from_slice(json).map_err(|error| {
            let remedy = r#"send no body, or JSON like {"partitions": 3, "configs": {"retention.ms": "7d"}}"#;
            HttpError::invalid(format!("the body does not describe a topic: {error}"), remedy)
        })?,
    };
    let mut once = |name, in_body: Option<i32>| match (query.number(name)?, in_body) {
        (Some(_), Some(_)) => {
            Err(HttpError::invalid(format!("{name} is in the URL and in the body"), "remove one"))
        }
        (in_query, _) => Ok(in_query.or(in_body)),
    };
    let as_text = |value: Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    let topic = v1::NewTopic {
        name: name.to_owned(),
        partitions: once("partitions", wanted.partitions)?,
        replication_factor: once("replication_factor", wanted.replication_factor)?,
        configs: wanted.configs.into_iter().map(|(key, value)| (key, as_text(value))).collect(),
        ..Default::default()
    };
    query.finish()?;
    let request = v1::CreateTopicsRequest { topics: vec![topic], validate_only: false };
    // The error of the only topic is that of the call.
    let created = AdminServiceClient::new(upstream).create_topics(request).await?.into_inner().results.pop();
    let created = created.unwrap_or_default();
    let topic = topic_json(name, created.partition_count, created.replication_factor);
    Ok(json_response(StatusCode::CREATED, &with_warnings(topic, &created.warnings)))
}

/// Serves `GET /topics/NAME`. A partition whose offsets and sizes are not known has an error in their place.
pub(crate) async fn describe(
    upstream: Upstream,
    name: &str,
    query: Query,
) -> Result<Response<Body>, HttpError> {
    query.finish()?;
    let topic = description(upstream.clone(), name).await?;
    let mut ends = ends(upstream, &topic).await?;
    let mut failures = Vec::new();
    let state = |partition: &v1::Partition| {
        let result = ends.remove(&partition.partition).unwrap_or_else(|| {
            let message = format!("partition {} of {name} has no leader", partition.partition);
            Err(ApiError::new(ErrorCode::LeaderNotAvailable, message).into())
        });
        let end = result.as_ref().ok();
        let mut state = json!({
            "partition": partition.partition,
            "leader": Some(partition.leader_id).filter(|id| *id >= 0),
            "replicas": partition.replicas,
            "isr": partition.isr,
            "first_offset": end.and_then(|end| end.log_start_offset),
            "next_offset": end.map(|end| end.offset),
            "bytes": end.and_then(|end| end.log_bytes),
            "total_bytes": end.and_then(|end| end.total_bytes),
        });
        if let Err(error) = result {
            state["error"] = error.to_json();
            failures.push(error);
        }
        state
    };
    let mut described = topic_json(name, topic.partitions.len() as i32, topic.replication_factor);
    described["configs"] = json!(topic.configs);
    described["partition_states"] = topic.partitions.iter().map(state).collect();
    Ok(items_response(with_warnings(described, &topic.warnings), &failures))
}

/// The partitions and settings of a topic.
pub(crate) async fn description(upstream: Upstream, name: &str) -> Result<v1::Topic, HttpError> {
    let request = v1::DescribeTopicsRequest { names: vec![name.to_owned()] };
    // The error of the only topic is that of the call.
    let result = AdminServiceClient::new(upstream).describe_topics(request).await?.into_inner().results.pop();
    Ok(result.and_then(|result| result.topic).unwrap_or_default())
}

/// The high watermarks of the partitions that have a leader.
async fn ends(
    upstream: Upstream,
    topic: &v1::Topic,
) -> Result<BTreeMap<i32, Result<v1::ListOffsetsResult, HttpError>>, HttpError> {
    let led =
        Vec::from_iter(topic.partitions.iter().filter(|one| one.leader_id >= 0).map(|one| one.partition));
    if led.is_empty() {
        return Ok(BTreeMap::new());
    }
    let partitions = Vec::from_iter(led.iter().map(|&partition| v1::ListOffsetsPartition {
        topic: topic.name.clone(),
        partition,
        ..Default::default()
    }));
    let isolation_level = v1::IsolationLevel::ReadUncommitted.into();
    let request = v1::ListOffsetsRequest { partitions, isolation_level, ..Default::default() };
    let checked = |end: v1::ListOffsetsResult| match &end.error {
        Some(error) => (end.partition, Err(error.into())),
        None => (end.partition, Ok(end)),
    };
    match ConsumerServiceClient::new(upstream).list_offsets(request).await.map_err(HttpError::from) {
        Ok(answer) => Ok(answer.into_inner().results.into_iter().map(checked).collect()),
        // The error of a single partition is that of the call.
        Err(error) if error.status.is_server_error() => {
            Ok(led.into_iter().map(|partition| (partition, Err(error.clone()))).collect())
        }
        Err(error) => Err(error),
    }
}

/// Serves `DELETE /topics/NAME`.
pub(crate) async fn delete(
    upstream: Upstream,
    name: &str,
    query: Query,
) -> Result<Response<Body>, HttpError> {
    query.finish()?;
    let request = v1::DeleteTopicsRequest { names: vec![name.to_owned()], ..Default::default() };
    AdminServiceClient::new(upstream).delete_topics(request).await?;
    Ok(json_response(StatusCode::OK, &json!({"deleted": name})))
}

fn topic_json(name: &str, partitions: i32, replication_factor: i32) -> Value {
    json!({"name": name, "partitions": partitions, "replication_factor": replication_factor})
}
