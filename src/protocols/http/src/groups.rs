//! Lists and describes groups, with their lag, and sets their filters.

use crate::error::HttpError;
use crate::query::Query;
use crate::upstream::Upstream;
use crate::{items_response, json_response};
use http::{Response, StatusCode};
use serde::Deserialize;
use serde_json::{Value, json};
use thalweg_json::group_filter_json;
use thalweg_proto::v1;
use thalweg_proto::v1::group_service_client::GroupServiceClient;
use tonic::body::Body;

/// The most groups of one page.
const MAX_PAGE_SIZE: u32 = 100;

/// The page of groups that a query asks for. Without `kinds`, it has consumer groups.
pub(crate) async fn page(
    upstream: Upstream,
    mut query: Query,
    kinds: Vec<i32>,
) -> Result<v1::ListGroupsResponse, HttpError> {
    let request = v1::ListGroupsRequest {
        kinds,
        id_contains: query.text("search")?,
        topic: query.text("topic")?,
        page_size: query
            .number("page_size")?
            .filter(|size| (1..MAX_PAGE_SIZE).contains(size))
            .unwrap_or(MAX_PAGE_SIZE),
        page_token: query.text("page_token")?,
        ..Default::default()
    };
    query.finish()?;
    Ok(GroupServiceClient::new(upstream).list_groups(request).await?.into_inner())
}

/// Serves `GET /groups`.
pub(crate) async fn list(upstream: Upstream, query: Query) -> Result<Response<Body>, HttpError> {
    let page = page(upstream.clone(), query, Vec::new()).await?;
    let ids = Vec::from_iter(page.groups.iter().map(|group| group.group_id.clone()));
    let described = match ids.is_empty() {
        true => Vec::new(),
        false => descriptions(upstream, ids).await?,
    };
    let mut groups = Vec::new();
    let mut failures = Vec::new();
    for (listed, result) in page.groups.iter().zip(described) {
        let lag = result.group.and_then(|group| group.total_lag());
        let mut group = summary(&listed.group_id, listed.state(), listed.members as usize, lag);
        if let Some(error) = result.error.as_ref().map(HttpError::from) {
            if is_left_out(&error) {
                continue;
            }
            group["error"] = error.to_json();
            failures.push(error);
        }
        groups.push(group);
    }
    let next = Some(&page.next_page_token).filter(|token| !token.is_empty());
    Ok(items_response(json!({"groups": groups, "next_page_token": next}), &failures))
}

/// Whether a listed group or queue was deleted a moment ago, or the caller may not describe it.
pub(crate) fn is_left_out(error: &HttpError) -> bool {
    matches!(error.status, StatusCode::NOT_FOUND | StatusCode::FORBIDDEN)
}

/// Serves `GET /groups/ID`. The fields have the names that `thalweg group describe -o json` gives them.
pub(crate) async fn describe(
    upstream: Upstream,
    id: &str,
    query: Query,
) -> Result<Response<Body>, HttpError> {
    query.finish()?;
    // The error of the only group is that of the call.
    let result = descriptions(upstream, vec![id.to_owned()]).await?.pop();
    let group = result.and_then(|result| result.group).unwrap_or_default();
    let partition = |partition: &v1::GroupPartition| {
        json!({
            "topic": partition.topic,
            "partition": partition.partition,
            "current_offset": partition.committed_offset,
            "log_end_offset": partition.log_end_offset,
            "lag": partition.lag,
            "member": Some(&partition.member_id).filter(|id| !id.is_empty()),
            "committed_at_ms": partition.committed_at_ms,
        })
    };
    let uncommitted = |some: &v1::UncommittedPartitions| json!({"topic": some.topic, "partitions": some.partitions, "records": some.records});
    let mut described = summary(id, group.state(), group.members.len(), group.total_lag());
    described["filter"] = json!(Some(&group.filter).filter(|filter| !filter.is_empty()));
    described["partitions"] = group.partitions.iter().map(partition).collect();
    described["uncommitted"] = group.uncommitted.iter().map(uncommitted).collect();
    Ok(json_response(StatusCode::OK, &described))
}

/// The body of `PATCH /groups/ID`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Change {
    /// Null removes the filter. The attribute makes the field required, so that an empty object does not.
    #[serde(deserialize_with = "Option::deserialize")]
    filter: Option<String>,
}

/// Serves `PATCH /groups/ID`.
pub(crate) async fn configure(
    upstream: Upstream,
    id: &str,
    query: Query,
    body: &[u8],
) -> Result<Response<Body>, HttpError> {
    query.finish()?;
    let remedy = r#"send {"filter": "header.kind=paid"}, or {"filter": null} to remove the filter"#;
    let change: Change = serde_json::from_slice(body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(body))
        .map_err(|error| HttpError::invalid(format!("the body is not valid: {error}"), remedy))?;
    let request = v1::ConfigureGroupRequest {
        group_id: id.to_owned(),
        filter: Some(change.filter.unwrap_or_default()),
    };
    let mut client = GroupServiceClient::new(upstream).max_decoding_message_size(usize::MAX);
    let answer = client.configure_group(request).await?.into_inner();
    Ok(json_response(StatusCode::OK, &group_filter_json(id, &answer.filter, &answer.offsets)))
}

async fn descriptions(upstream: Upstream, group_ids: Vec<String>) -> Result<Vec<v1::GroupResult>, HttpError> {
    let mut client = GroupServiceClient::new(upstream).max_decoding_message_size(usize::MAX);
    Ok(client.describe_groups(v1::DescribeGroupsRequest { group_ids }).await?.into_inner().groups)
}

fn summary(id: &str, state: v1::GroupState, members: usize, lag: Option<i64>) -> Value {
    let state = state.as_str_name().trim_start_matches("GROUP_STATE_").to_ascii_lowercase();
    json!({"group": id, "state": state, "member_count": members, "lag": lag})
}
