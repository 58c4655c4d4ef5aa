//! Delayed records: the parameters of a write, and the calls that list, reschedule and cancel them.

use crate::error::HttpError;
use crate::query::{Query, parse_time};
use crate::upstream::Upstream;
use crate::{items_response, json_response};
use http::{HeaderMap, Response, StatusCode};
use serde_json::{Value, json};
use thalweg_json::{cancellation_json, delayed_json, delays_json, rescheduling_json};
use thalweg_proto::v1;
use thalweg_proto::v1::delay::Due;
use thalweg_proto::v1::delay_service_client::DelayServiceClient;
use thalweg_proto::v1::reschedule_delayed_records_request::Due as NewDue;
use thalweg_types::delay::{AFTER_HEADER, AT_HEADER, ID_HEADER};
use thalweg_types::units::{parse_duration, whole_millis};
use tonic::body::Body;

/// The record headers of a delay, each with the parameter that does the same.
const HEADERS: [(&str, &str); 3] =
    [(AFTER_HEADER, "delay"), (AT_HEADER, "deliver_at"), (ID_HEADER, "delay_id")];
/// The topic setting with which these headers delay a record.
const HEADERS_SETTING: &str = "delay.header.enable";

fn delays(upstream: Upstream) -> DelayServiceClient<Upstream> {
    DelayServiceClient::new(upstream).max_decoding_message_size(usize::MAX)
}

/// Takes the parameters `delay`, `deliver_at`, `delay_id` and `replace` of a write.
pub(crate) fn parse(query: &mut Query) -> Result<Option<v1::Delay>, HttpError> {
    let due = take_due(query)?;
    let id = query.text("delay_id")?;
    let replace = query.flag("replace")?.unwrap_or(false);
    match due {
        Some(_) => Ok(Some(v1::Delay { due, id, replace })),
        None if id.is_empty() && !replace => Ok(None),
        None => Err(needs_one_time()),
    }
}

/// Refuses a delay header that would have no effect: one of the `request` that is not among the headers
/// `of_records`, or one beside a `delay` from the parameters.
pub(crate) fn check_headers(
    request: &HeaderMap,
    of_records: &[v1::Header],
    delay: Option<&v1::Delay>,
) -> Result<(), HttpError> {
    for (name, parameter) in HEADERS {
        let message = match of_records.iter().any(|header| header.key == name) {
            true if delay.is_some() => format!("the header {name} has no effect with delay or deliver_at"),
            false if request.contains_key(name) => format!("the request header {name} has no effect"),
            _ => continue,
        };
        return Err(HttpError::invalid(
            format!("{message}; use the parameter {parameter}"),
            "remove the header",
        ));
    }
    Ok(())
}

/// Refuses a delay among the headers `of_records` if the topic would deliver the records at once.
pub(crate) async fn check_topic(
    upstream: Upstream,
    topic: &str,
    of_records: &[v1::Header],
) -> Result<(), HttpError> {
    let Some(header) = of_records.iter().find(|header| [AFTER_HEADER, AT_HEADER].contains(&&*header.key))
    else {
        return Ok(());
    };
    let configs = crate::topics::description(upstream, topic).await?.configs;
    if configs.get(HEADERS_SETTING).is_some_and(|value| value == "true") {
        return Ok(());
    }
    let message =
        format!("the header {} has no effect without the topic setting {HEADERS_SETTING}", header.key);
    Err(HttpError::invalid(message, "use the parameter delay or deliver_at"))
}

/// The response to a change of delayed records. It is an error if the change has not reached all of them.
fn change_response(answer: Value, error: Option<&v1::Error>) -> Response<Body> {
    items_response(answer, error.map(HttpError::from).as_slice())
}

/// Takes the parameters `delay` and `deliver_at`.
fn take_due(query: &mut Query) -> Result<Option<Due>, HttpError> {
    let millis = |text: &str| whole_millis(parse_duration(text).ok()?);
    let after = query.with("delay", "a duration with a unit, such as 500ms, 10m or 7d", millis)?;
    let expected = "a time like 2026-01-31T12:00:00Z, or milliseconds since 1970";
    let at = query.with("deliver_at", expected, |text| text.parse().ok().or_else(|| parse_time(text)))?;
    if after.is_some() && at.is_some() {
        return Err(needs_one_time());
    }
    Ok(after.map(Due::AfterMs).or(at.map(Due::AtMs)))
}

fn needs_one_time() -> HttpError {
    HttpError::invalid("a delayed record needs either delay or deliver_at", "name exactly one of them")
}

/// Takes all parameters `id`.
fn take_ids(query: &mut Query) -> Result<Vec<String>, HttpError> {
    let ids = query.all("id").into_iter().map(|id| String::from_utf8(id.into())).collect::<Result<_, _>>();
    ids.map_err(|_| HttpError::invalid("an id is not UTF-8", "encode it as UTF-8"))
}

/// Serves `GET /topics/NAME/delayed`.
pub(crate) async fn list(
    upstream: Upstream,
    topic: &str,
    mut query: Query,
) -> Result<Response<Body>, HttpError> {
    let request = v1::ListDelayedRecordsRequest {
        topic: topic.to_owned(),
        partition: query.number("partition")?,
        id: query.text("id")?,
        limit: query.number("limit")?.unwrap_or(0),
        page_token: query.text("page_token")?,
    };
    query.finish()?;
    let page = delays(upstream.clone()).list_delayed_records(request).await?.into_inner();
    let counts = delays(upstream)
        .describe_delays(v1::DescribeDelaysRequest { topic: topic.to_owned() })
        .await?
        .into_inner()
        .topics
        .pop();
    let mut answer = delays_json(
        &counts.unwrap_or_else(|| v1::TopicDelays { topic: topic.to_owned(), ..Default::default() }),
    );
    answer["next"] = Value::from_iter(page.records.iter().map(delayed_json));
    answer["next_page_token"] = json!(Some(page.next_page_token).filter(|token| !token.is_empty()));
    Ok(json_response(StatusCode::OK, &answer))
}

/// Serves `DELETE /topics/NAME/delayed`.
pub(crate) async fn cancel(
    upstream: Upstream,
    topic: &str,
    mut query: Query,
) -> Result<Response<Body>, HttpError> {
    let request = v1::CancelDelayedRecordsRequest {
        topic: topic.to_owned(),
        ids: take_ids(&mut query)?,
        all: query.flag("all")?.unwrap_or(false),
        undeliverable: query.flag("undeliverable")?.unwrap_or(false),
        partition: query.number("partition")?,
    };
    query.finish()?;
    let response = delays(upstream).cancel_delayed_records(request).await?.into_inner();
    Ok(change_response(cancellation_json(&response), response.error.as_ref()))
}

/// Serves `PATCH /topics/NAME/delayed`.
pub(crate) async fn reschedule(
    upstream: Upstream,
    topic: &str,
    mut query: Query,
) -> Result<Response<Body>, HttpError> {
    let due = take_due(&mut query)?;
    let ids = take_ids(&mut query)?;
    let partition = query.number("partition")?;
    query.finish()?;
    let due = match due.ok_or_else(needs_one_time)? {
        Due::AfterMs(millis) => NewDue::AfterMs(millis),
        Due::AtMs(time) => NewDue::AtMs(time),
    };
    let request =
        v1::RescheduleDelayedRecordsRequest { topic: topic.to_owned(), ids, partition, due: Some(due) };
    let response = delays(upstream).reschedule_delayed_records(request).await?.into_inner();
    Ok(change_response(rescheduling_json(&response), response.error.as_ref()))
}
