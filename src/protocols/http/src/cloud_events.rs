//! The content modes of CloudEvents over HTTP. The records follow the binding of CloudEvents to Kafka.

use crate::error::HttpError;
use crate::input::media_type;
use bytes::Bytes;
use http::HeaderMap;
use thalweg_proto::v1::Header;

/// The start of the media types of events in structured mode, and of batches.
pub(crate) const TYPE_PREFIX: &str = "application/cloudevents";
/// The media type of a JSON array of events.
pub(crate) const JSON_BATCH: &str = "application/cloudevents-batch+json";
/// The media type of one event as JSON.
const JSON_EVENT: &[u8] = b"application/cloudevents+json";

/// Whether the request is a CloudEvent in binary mode.
pub(crate) fn is_binary(request: &HeaderMap) -> bool {
    request.contains_key("ce-specversion")
}

/// Replaces the content type of a batch in the headers of its records.
pub(crate) fn set_type_of_one_event(headers: &mut Vec<Header>) {
    headers.retain(|header| header.key != "content-type");
    headers.push(Header::new(b"content-type", Some(Bytes::from_static(JSON_EVENT))));
}

/// Checks the attributes in the request's headers that are missing from the `stored` headers. Returns a warning for
/// each that may be a credential. They are an error if the request is no CloudEvent.
pub(crate) fn check_attributes(request: &HeaderMap, stored: &[Header]) -> Result<Vec<String>, HttpError> {
    // An event in structured mode has its attributes in the body.
    if !is_binary(request) && media_type(request).starts_with(TYPE_PREFIX) {
        return Ok(Vec::new());
    }
    // The parameter `copy_header` keeps the name of the request's header.
    let is_stored = |name: &str| {
        let mut keys = stored.iter().map(|header| header.key.as_str());
        keys.any(|key| key.strip_prefix("ce_").or(key.strip_prefix("ce-")) == Some(name))
    };
    let attributes = request.keys().filter_map(|name| name.as_str().strip_prefix("ce-"));
    let dropped = Vec::from_iter(attributes.filter(|name| !is_stored(name)));
    if let Some(name) = dropped.first().filter(|_| !is_binary(request)) {
        let message =
            format!("the header ce-{name} has no effect, because the header ce-specversion is missing");
        return Err(HttpError::invalid(message, "send ce-specversion, or name the header in copy_header"));
    }
    let warning = |name| format!("the attribute {name} is not stored, because it may be a credential");
    Ok(dropped.into_iter().map(warning).collect())
}
