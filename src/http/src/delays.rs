//! Delayed records: the parameters of a write, and the calls that list and cancel them.

use crate::error::HttpError;
use crate::json_response;
use crate::query::{Query, parse_time};
use crate::upstream::Upstream;
use http::{Response, StatusCode};
use serde_json::{Value, json};
use thalweg_core::units::parse_duration;
use thalweg_json::{delayed_json, delays_json};
use thalweg_proto::v1;
use thalweg_proto::v1::delay::Due;
use thalweg_proto::v1::delay_service_client::DelayServiceClient;
use tonic::body::Body;

fn delays(upstream: Upstream) -> DelayServiceClient<Upstream> {
    DelayServiceClient::new(upstream).max_decoding_message_size(usize::MAX)
}

/// Takes the parameters `delay`, `deliver_at` and `delay_id` of a write.
pub(crate) fn parse(query: &mut Query) -> Result<Option<v1::Delay>, HttpError> {
    let millis = |text: &str| parse_duration(text).ok()?.as_nanos().div_ceil(1_000_000).try_into().ok();
    let after = query.with("delay", "a time such as 500ms, 10m or 7d", millis)?;
    let expected = "a time like 2026-01-31T12:00:00Z, or milliseconds since 1970";
    let at = query.with("deliver_at", expected, |text| text.parse().ok().or_else(|| parse_time(text)))?;
    let id = query.text("delay_id")?;
    let due = match (after, at) {
        (None, None) if id.is_empty() => return Ok(None),
        (Some(millis), None) => Due::AfterMs(millis),
        (None, Some(time)) => Due::AtMs(time),
        _ => {
            return Err(HttpError::invalid(
                "a delayed write needs either delay or deliver_at",
                "name exactly one of them",
            ));
        }
    };
    Ok(Some(v1::Delay { due: Some(due), id }))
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
    let ids = query.all("id").into_iter().map(|id| String::from_utf8(id.into())).collect::<Result<_, _>>();
    let request = v1::CancelDelayedRecordsRequest {
        topic: topic.to_owned(),
        ids: ids.map_err(|_| HttpError::invalid("an id is not UTF-8", "encode it as UTF-8"))?,
        all: query.flag("all")?.unwrap_or(false),
        undeliverable: query.flag("undeliverable")?.unwrap_or(false),
        partition: query.number("partition")?,
    };
    query.finish()?;
    let counts = delays(upstream).cancel_delayed_records(request).await?.into_inner();
    Ok(json_response(StatusCode::OK, &json!({"cancelled": counts.cancelled, "too_late": counts.too_late})))
}
