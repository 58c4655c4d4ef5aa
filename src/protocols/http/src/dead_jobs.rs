//! The dead records of a queue: lists, shows, retries, redrives and discards them.

use crate::error::HttpError;
use crate::query::Query;
use crate::queues::queues;
use crate::upstream::Upstream;
use crate::{items_response, json_response};
use http::{Response, StatusCode};
use serde_json::json;
use thalweg_json::{dead_range_json, dead_record_json, redrive_json, retry_json};
use thalweg_proto::v1;
use tonic::body::Body;

/// How many refused letters the answer to a redrive lists.
const MAX_LISTED_REFUSALS: usize = 1_000;

/// The parameters that select dead records.
struct Selection {
    topic: String,
    partition: Option<i32>,
    offset: Option<i64>,
}

impl Selection {
    /// Reads the remaining parameters. A body is refused: if it was meant as a selection, the request would
    /// affect all records.
    fn parse(mut query: Query, body: &[u8]) -> Result<Selection, HttpError> {
        if !body.trim_ascii().is_empty() {
            return Err(HttpError::invalid("the request takes no body", "put the parameters into the URL"));
        }
        let selection = Selection {
            topic: query.text("topic")?,
            partition: query.number("partition")?,
            offset: query.number("offset")?,
        };
        query.finish()?;
        Ok(selection)
    }
}

/// Serves `GET /queues/ID/dead`: a page of the list, or one record with its content.
pub(crate) async fn list(
    upstream: Upstream,
    id: &str,
    mut query: Query,
) -> Result<Response<Body>, HttpError> {
    let page_size = query.number("limit")?;
    let after = query.with("after", "the field next of the previous page", parse_after)?;
    let Selection { topic, partition, offset } = Selection::parse(query, &[])?;
    let group_id = id.to_owned();
    let answer = match (partition, offset) {
        (None, None) => {
            let request = v1::ListDeadRecordsRequest { group_id, topic, page_size, after };
            let page = queues(upstream).list_dead_records(request).await?.into_inner();
            let last = if page.has_more { page.ranges.last() } else { None };
            json!({
                "dead": Vec::from_iter(page.ranges.iter().map(dead_range_json)),
                "only_in_letters": page.only_in_letters,
                "next": last.map(|last| format!("{}:{}:{}", last.topic, last.partition, last.last_offset)),
            })
        }
        (Some(partition), Some(offset)) if page_size.is_none() && after.is_none() => {
            let request = v1::GetDeadRecordRequest { group_id, topic, partition, offset };
            dead_record_json(queues(upstream).get_dead_record(request).await?.into_inner())
        }
        _ => {
            let remedy =
                "for one record, give topic, partition and offset; for the list, topic, limit and after";
            return Err(HttpError::invalid("the parameters do not fit together", remedy));
        }
    };
    Ok(json_response(StatusCode::OK, &answer))
}

/// Reads the end of the previous page.
pub(crate) fn parse_after(text: &str) -> Option<v1::DeadRecords> {
    let (topic, numbers) = text.split_once(':')?;
    let (partition, last_offset) = numbers.split_once(':')?;
    Some(v1::DeadRecords {
        topic: topic.to_owned(),
        partition: partition.parse().ok()?,
        last_offset: last_offset.parse().ok()?,
        ..Default::default()
    })
}

/// Serves `POST /queues/ID/retry`.
pub(crate) async fn retry(
    upstream: Upstream,
    id: &str,
    query: Query,
    body: &[u8],
) -> Result<Response<Body>, HttpError> {
    let Selection { topic, partition, offset } = Selection::parse(query, body)?;
    let request = v1::RetryDeadRecordsRequest { group_id: id.to_owned(), topic, partition, offset };
    let result = queues(upstream).retry_dead_records(request).await?.into_inner();
    Ok(json_response(StatusCode::OK, &retry_json(id, &result)))
}

/// Serves `POST /queues/ID/redrive`. Answers when the redrive is complete.
pub(crate) async fn redrive(
    upstream: Upstream,
    id: &str,
    mut query: Query,
    body: &[u8],
) -> Result<Response<Body>, HttpError> {
    let include_unknown = query.flag("include_unknown")?.unwrap_or(false);
    let Selection { topic, partition, offset } = Selection::parse(query, body)?;
    let group_id = id.to_owned();
    let mut request =
        v1::RedriveDeadLettersRequest { group_id, topic, partition, offset, include_unknown, resume: None };
    let mut total = v1::RedriveDeadLettersResponse::default();
    let mut failures = Vec::new();
    loop {
        match queues(upstream.clone()).redrive_dead_letters(request.clone()).await {
            Ok(step) => request.resume = total.add_step(step.into_inner()),
            Err(status) if request.resume.is_none() => return Err(status.into()),
            // The caller must also learn what the earlier steps have written.
            Err(status) => {
                failures.push(status.into());
                break;
            }
        }
        total.refused.truncate(MAX_LISTED_REFUSALS);
        if request.resume.is_none() {
            break;
        }
    }
    failures.extend(total.refused.iter().filter_map(|letter| letter.error.as_ref()).map(HttpError::from));
    Ok(items_response(redrive_json(id, &total), &failures))
}

/// Serves `POST /queues/ID/discard`.
pub(crate) async fn discard(
    upstream: Upstream,
    id: &str,
    mut query: Query,
    body: &[u8],
) -> Result<Response<Body>, HttpError> {
    let all = query.flag("all")?.unwrap_or(false);
    let Selection { topic, partition, offset } = Selection::parse(query, body)?;
    let request = v1::DiscardDeadRecordsRequest { group_id: id.to_owned(), topic, partition, offset, all };
    let records = queues(upstream).discard_dead_records(request).await?.into_inner().records;
    Ok(json_response(StatusCode::OK, &json!({"queue": id, "records": records})))
}
