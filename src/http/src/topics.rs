//! Lists, describes, creates and deletes topics.

use crate::body::as_utf8;
use crate::error::HttpError;
use crate::query::Query;
use crate::upstream::Upstream;
use crate::{json_response, response_with_warnings};
use http::{Response, StatusCode};
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use thalweg_proto::v1;
use thalweg_proto::v1::admin_service_client::AdminServiceClient;
use thalweg_proto::v1::consumer_service_client::ConsumerServiceClient;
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
    let mut response = response_with_warnings(topic, &created.warnings);
    *response.status_mut() = StatusCode::CREATED;
    Ok(response)
}

/// Serves `GET /topics/NAME`. What is not known of a partition is null.
pub(crate) async fn describe(
    upstream: Upstream,
    name: &str,
    query: Query,
) -> Result<Response<Body>, HttpError> {
    query.finish()?;
    let request = v1::DescribeTopicsRequest { names: vec![name.to_owned()] };
    let result =
        AdminServiceClient::new(upstream.clone()).describe_topics(request).await?.into_inner().results.pop();
    let topic = result.and_then(|result| result.topic).unwrap_or_default();
    let ends = ends(upstream, &topic).await?;
    let state = |partition: &v1::Partition| {
        let end = ends.get(&partition.partition);
        json!({
            "partition": partition.partition,
            "leader": Some(partition.leader_id).filter(|id| *id >= 0),
            "replicas": partition.replicas,
            "isr": partition.isr,
            "first_offset": end.and_then(|end| end.log_start_offset),
            "next_offset": end.map(|end| end.offset),
            "bytes": end.and_then(|end| end.log_bytes),
            "total_bytes": end.and_then(|end| end.total_bytes),
        })
    };
    let mut described = topic_json(name, topic.partitions.len() as i32, topic.replication_factor);
    described["configs"] = json!(topic.configs);
    described["partition_states"] = topic.partitions.iter().map(state).collect();
    Ok(response_with_warnings(described, &topic.warnings))
}

/// The ends of the partitions whose leaders answer.
async fn ends(
    upstream: Upstream,
    topic: &v1::Topic,
) -> Result<BTreeMap<i32, v1::ListOffsetsResult>, HttpError> {
    let led = topic.partitions.iter().filter(|partition| partition.leader_id >= 0);
    let partitions = Vec::from_iter(led.map(|led| v1::ListOffsetsPartition {
        topic: topic.name.clone(),
        partition: led.partition,
        ..Default::default()
    }));
    if partitions.is_empty() {
        return Ok(BTreeMap::new());
    }
    let request = v1::ListOffsetsRequest { partitions, ..Default::default() };
    let results =
        match ConsumerServiceClient::new(upstream).list_offsets(request).await.map_err(HttpError::from) {
            Ok(answer) => answer.into_inner().results,
            // The error of a single partition is that of the call.
            Err(error) if error.status.is_server_error() => Vec::new(),
            Err(error) => return Err(error),
        };
    Ok(results.into_iter().filter(|end| end.error.is_none()).map(|end| (end.partition, end)).collect())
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
