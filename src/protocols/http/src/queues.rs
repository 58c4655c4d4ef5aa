//! Queues: receives and settles records, and describes and configures a queue.

use crate::error::HttpError;
use crate::groups;
use crate::query::Query;
use crate::schemas::Decoding;
use crate::upstream::Upstream;
use crate::{items_response, json_response};
use futures_util::{StreamExt, stream};
use http::header::CONTENT_TYPE;
use http::{HeaderValue, Response, StatusCode};
use serde_json::{Map, Value, json};
use std::fmt::Write;
use thalweg_json::{decoded_line, fields_json, filter_starts_json, priorities_json, tenants_json};
use thalweg_proto::v1;
use thalweg_proto::v1::queue_service_client::QueueServiceClient;
use thalweg_types::queue::settings::{FILTER, PAUSED};
use thalweg_types::units::{parse_duration, whole_millis};
use tonic::body::Body;

/// How long a request waits for a record if it does not say, in milliseconds. Proxies usually allow 30 s or more.
const DEFAULT_WAIT_MS: u32 = 20_000;
/// How many queues of a list are described at the same time.
const QUEUES_AT_ONCE: usize = 16;

pub(crate) fn queues(upstream: Upstream) -> QueueServiceClient<Upstream> {
    QueueServiceClient::new(upstream).max_decoding_message_size(usize::MAX)
}

fn millis(query: &mut Query, name: &'static str) -> Result<Option<u32>, HttpError> {
    query.with(name, "a duration with a unit, such as 500ms, 30s or 5m", |text| {
        whole_millis(parse_duration(text).ok()?)?.try_into().ok()
    })
}

fn no_content() -> Response<Body> {
    let mut response = Response::new(Body::empty());
    *response.status_mut() = StatusCode::NO_CONTENT;
    response
}

/// Serves `POST /queues/ID/receive`: one line of JSON for each record, with its receipt.
pub(crate) async fn receive(
    upstream: Upstream,
    id: &str,
    mut query: Query,
    body: &[u8],
) -> Result<Response<Body>, HttpError> {
    let request = v1::ReceiveRequest {
        group_id: id.to_owned(),
        topics: query.all("topic").iter().map(|name| String::from_utf8_lossy(name).into_owned()).collect(),
        max_records: query.number("limit")?,
        max_wait_ms: millis(&mut query, "wait")?.or(Some(DEFAULT_WAIT_MS)),
        lock_ms: millis(&mut query, "lock")?,
        max_bytes: None,
        decoding: None,
    };
    let decoding = Decoding::parse(&mut query)?;
    query.finish()?;
    if request.topics.is_empty() || !body.trim_ascii().is_empty() {
        return Err(HttpError::invalid(
            "the request needs the parameter topic, and has no body",
            "use /queues/ID/receive?topic=NAME",
        ));
    }
    let mut lines = String::new();
    for delivery in queues(upstream.clone()).receive(request).await?.into_inner().deliveries {
        let v1::Delivery { topic, partition, lock_id, .. } = &delivery;
        let decoded = match decoding {
            // The records are locked already, so the worker gets them in any case.
            Some(decoding) => {
                decoding.apply(upstream.clone(), &delivery.records).await.unwrap_or_else(|error| {
                    let value = Some(v1::DecodedData { problem: error.with_remedy(), ..Default::default() });
                    vec![v1::DecodedRecord { key: None, value }; delivery.records.len()]
                })
            }
            None => Vec::new(),
        };
        for (index, record) in delivery.records.iter().enumerate() {
            let headers = record.headers.iter().map(|header| (header.stored_key(), header.value.as_deref()));
            let mut line = fields_json(
                (*partition, record.offset, record.timestamp_ms()),
                record.key.as_deref(),
                record.value.as_deref(),
                headers,
            );
            (line["topic"], line["receipt"]) =
                (json!(topic), json!(format!("{topic}:{partition}:{}:{lock_id:016x}", record.offset)));
            (line["delivery_count"], line["is_last_delivery"]) =
                (json!(delivery.delivery_count), json!(delivery.is_last_delivery));
            line["lock_ms"] = json!(delivery.lock_ms);
            line["timeout_ms"] = json!(delivery.timeout_ms);
            let _ = match decoded.get(index) {
                Some(decoded) => writeln!(lines, "{}", decoded_line(line, decoded)),
                None => writeln!(lines, "{line}"),
            };
        }
    }
    if lines.is_empty() {
        return Ok(no_content());
    }
    let mut response = Response::new(Body::new(lines));
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/x-ndjson"));
    Ok(response)
}

/// The receipts of a request to settle, and their settlements.
pub(crate) fn settlements(
    mut query: Query,
    body: &[u8],
) -> Result<(Vec<String>, Vec<v1::Settlement>), HttpError> {
    let named = |text: &str| {
        v1::Outcome::from_str_name(&format!("OUTCOME_{}", text.to_ascii_uppercase()))
            .filter(|_| !text.eq_ignore_ascii_case("unspecified"))
    };
    let outcome = query
        .with("outcome", "accept, release, reject, renew, return or snooze", named)?
        .unwrap_or(v1::Outcome::Accept);
    let (pause, lock, reason) =
        (millis(&mut query, "pause")?, millis(&mut query, "lock")?, query.text("reason")?);
    let is_failure = matches!(outcome, v1::Outcome::Release | v1::Outcome::Reject);
    if (pause.is_some() && !matches!(outcome, v1::Outcome::Release | v1::Outcome::Snooze))
        || (pause.is_none() && outcome == v1::Outcome::Snooze)
        || (lock.is_some() && outcome != v1::Outcome::Renew)
        || !(reason.is_empty() || is_failure)
    {
        return Err(HttpError::invalid(
            "a parameter does not fit the outcome",
            "snooze needs pause; pause also goes with release, lock with renew, and reason with release or reject",
        ));
    }
    let duration_ms = pause.or(lock);
    let reason = String::from_iter(reason.chars().take(thalweg_types::queue::MAX_REASON_BYTES));
    let mut receipts = Vec::from_iter(
        query.all("receipt").iter().map(|receipt| String::from_utf8_lossy(receipt).into_owned()),
    );
    query.finish()?;
    receipts.extend(
        String::from_utf8_lossy(body).trim_start_matches('\u{feff}').split_whitespace().map(str::to_owned),
    );
    let settlement = |receipt: &String| {
        let [topic, partition, offset, lock_id] = Vec::from_iter(receipt.splitn(4, ':')).try_into().ok()?;
        Some(v1::Settlement {
            topic: topic.to_owned(),
            partition: partition.parse().ok()?,
            offset: offset.parse().ok()?,
            last_offset: None,
            lock_id: u64::from_str_radix(lock_id, 16).ok()?,
            outcome: outcome as i32,
            duration_ms,
            reason: reason.clone(),
        })
    };
    match receipts.iter().map(settlement).collect::<Option<Vec<_>>>().filter(|all| !all.is_empty()) {
        Some(settlements) => Ok((receipts, settlements)),
        None => Err(HttpError::invalid(
            "a receipt is missing or not valid",
            "send the field receipt of a received record as the parameter receipt, or one on each line of the body",
        )),
    }
}

/// Serves `POST /queues/ID/settle`.
pub(crate) async fn settle(
    upstream: Upstream,
    id: &str,
    query: Query,
    body: &[u8],
) -> Result<Response<Body>, HttpError> {
    let (receipts, settlements) = settlements(query, body)?;
    let failures = queues(upstream)
        .settle(v1::SettleRequest { group_id: id.to_owned(), settlements })
        .await?
        .into_inner()
        .failures;
    let mut failed = Vec::new();
    let mut errors = Vec::new();
    for failure in failures {
        let error = HttpError::from(&failure.error.unwrap_or_default());
        let mut item = error.to_json();
        item["receipt"] = json!(receipts.get(failure.index as usize));
        failed.push(item);
        errors.push(error);
    }
    let answer = json!({"settled": receipts.len().saturating_sub(failed.len()), "failed": failed});
    Ok(items_response(answer, &errors))
}

/// Serves `GET /queues/ID`. The fields have the names that `thalweg queue describe -o json` gives them.
pub(crate) async fn describe(
    upstream: Upstream,
    id: &str,
    query: Query,
) -> Result<Response<Body>, HttpError> {
    query.finish()?;
    let request =
        v1::DescribeQueueRequest { group_id: id.to_owned(), settings_only: false, with_tenants: true };
    let queue = queues(upstream).describe_queue(request).await?.into_inner();
    let mut described = summary(&queue);
    described["tenants"] = tenants_json(&queue);
    described["settings"] = settings_json(queue.settings);
    Ok(json_response(StatusCode::OK, &described))
}

/// Serves `GET /queues`.
pub(crate) async fn list(upstream: Upstream, query: Query) -> Result<Response<Body>, HttpError> {
    let page = groups::page(upstream.clone(), query, vec![v1::GroupKind::Queue.into()]).await?;
    let mut calls = Vec::new();
    for listed in &page.groups {
        calls.push(description(upstream.clone(), listed.group_id.clone()));
    }
    let mut descriptions = stream::iter(calls).buffered(QUEUES_AT_ONCE);
    let mut summaries = Vec::new();
    let mut failures = Vec::new();
    for listed in &page.groups {
        let Some(described) = descriptions.next().await else { break };
        match described.map_err(HttpError::from) {
            Ok(queue) => summaries.push(summary(&queue)),
            Err(error) if groups::is_left_out(&error) => {}
            Err(error) => {
                summaries.push(json!({"queue": listed.group_id, "error": error.to_json()}));
                failures.push(error);
            }
        }
    }
    let next = Some(page.next_page_token).filter(|token| !token.is_empty());
    Ok(items_response(json!({"queues": summaries, "next_page_token": next}), &failures))
}

async fn description(upstream: Upstream, id: String) -> tonic::Result<v1::DescribeQueueResponse> {
    let request = v1::DescribeQueueRequest { group_id: id, ..Default::default() };
    Ok(queues(upstream).describe_queue(request).await?.into_inner())
}

fn summary(queue: &v1::DescribeQueueResponse) -> Value {
    let sum = queue.sum();
    let mut summary = Value::from_iter(sum.figures());
    summary["queue"] = json!(queue.group_id);
    summary["topics"] = json!(queue.topics());
    summary["backlog"] = json!(queue.backlog);
    summary["priorities"] = priorities_json(queue);
    summary["lookahead_full"] = json!(sum.is_lookahead_full);
    summary["paused"] = json!(queue.is_paused);
    summary["worker_count"] = json!(queue.workers.len());
    summary["problem"] = json!(Some(sum.problem).filter(|text| !text.is_empty()));
    summary
}

/// Serves `PATCH /queues/ID`. The body is an object with settings, in which null resets one.
pub(crate) async fn configure(
    upstream: Upstream,
    id: &str,
    mut query: Query,
    body: &[u8],
) -> Result<Response<Body>, HttpError> {
    let topics = query.all("topic").iter().map(|name| String::from_utf8_lossy(name).into_owned()).collect();
    query.finish()?;
    let remedy = r#"send an object of settings, such as {"share.delivery.count.limit": 10}"#;
    let given: Map<String, Value> =
        serde_json::from_slice(body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(body))
            .map_err(|error| HttpError::invalid(format!("the body is not valid: {error}"), remedy))?;
    let changes_filter = given.contains_key(FILTER);
    let mut request = v1::ConfigureQueueRequest { group_id: id.to_owned(), topics, ..Default::default() };
    for (name, value) in given {
        match value {
            Value::Null => request.unset.push(name),
            Value::String(text) => drop(request.set.insert(name, text)),
            other => drop(request.set.insert(name, other.to_string())),
        }
    }
    if only_pauses_or_resumes(&request) {
        // With a mistyped id, the change would create a queue, and the intended one would run on.
        let existing =
            v1::DescribeQueueRequest { group_id: id.to_owned(), settings_only: true, ..Default::default() };
        queues(upstream.clone()).describe_queue(existing).await?;
    }
    let answer = queues(upstream).configure_queue(request).await?.into_inner();
    let mut configured = json!({"queue": id, "settings": settings_json(answer.settings)});
    if changes_filter {
        configured["filter_starts"] = filter_starts_json(&answer.filter_starts);
    }
    Ok(json_response(StatusCode::OK, &configured))
}

fn only_pauses_or_resumes(request: &v1::ConfigureQueueRequest) -> bool {
    request.topics.is_empty() && request.set.keys().chain(&request.unset).map(String::as_str).eq([PAUSED])
}

fn settings_json(settings: Vec<v1::QueueSetting>) -> Value {
    settings.into_iter().map(|one| (one.name, one.value)).collect()
}
