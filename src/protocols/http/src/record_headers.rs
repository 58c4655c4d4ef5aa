//! The headers of a request that become headers of its records. Credentials and cookies never do.

use crate::cloud_events;
use crate::credential;
use crate::error::HttpError;
use crate::input::media_type;
use bytes::Bytes;
use http::header::{AUTHORIZATION, CONTENT_TYPE};
use http::{HeaderMap, HeaderValue};
use percent_encoding::percent_decode;
use thalweg_proto::v1::Header;

/// The headers of a trace context (W3C).
pub(crate) const TRACE_HEADERS: [&str; 2] = ["traceparent", "tracestate"];
/// The header with OpenTelemetry's baggage (W3C).
const BAGGAGE: &str = "baggage";
/// Parts of the names of credentials and cookies.
const SECRET_NAMES: [&str; 9] =
    ["authoriz", "cookie", "token", "secret", "passw", "credential", "apikey", "authkey", "jwt"];
/// Parts of further names under which senders and proxies may pass credentials on. A URL can have one in its query.
const SUSPECT_NAMES: [&str; 7] = ["auth", "-key-", "session", "oidc", "referer", "-url-", "-uri-"];
/// Names that only look like those.
const HARMLESS_NAMES: [&str; 3] = ["author-", "auth-algo-", "idempotency-key-"];
/// Headers that are not true of a stored value, so `*` leaves them out.
const OF_TRANSPORT: [&str; 3] = ["content-encoding", "content-length", "transfer-encoding"];
/// A shorter credential can be in any header by chance.
const MIN_SECRET_BYTES: usize = 8;

/// The headers that `chosen` names, and the attributes of a CloudEvent. A name that ends with `*` stands for all that
/// begin with it.
pub(crate) fn of_request(request: &HeaderMap, chosen: &[Bytes]) -> Result<Vec<Header>, HttpError> {
    let lists = Vec::from_iter(chosen.iter().map(|list| String::from_utf8_lossy(list).to_ascii_lowercase()));
    let chosen = Vec::from_iter(lists.iter().flat_map(|list| list.split(',')).map(str::trim));
    if let Some(name) = chosen.iter().find(|name| is_secret(name)) {
        let message = format!("the header {name} may be a credential, and those are never stored");
        return Err(HttpError::invalid(message, "remove it from copy_header"));
    }
    let is_chosen = |name: &str| {
        chosen.iter().any(|one| {
            one.strip_suffix('*')
                .map_or(*one == name, |start| name.starts_with(start) && !OF_TRANSPORT.contains(&name))
        })
    };
    let is_event = cloud_events::is_binary(request);
    let is_structured = media_type(request).starts_with(cloud_events::TYPE_PREFIX);
    let mut credentials = credential::of_request(request);
    credentials.extend(request.get_all(AUTHORIZATION).iter().cloned());
    let mut headers = Vec::new();
    for (name, value) in
        request.iter().filter(|(_, value)| !credentials.iter().any(|own| has_token(value, own)))
    {
        let name = name.as_str();
        // The names and values are those of the binding of CloudEvents to Kafka.
        if let Some(attribute) = name
            .strip_prefix("ce-")
            .filter(|_| is_event && !SECRET_NAMES.iter().any(|part| name.contains(part)))
        {
            headers.push(Header::new(
                format!("ce_{attribute}").as_bytes(),
                Some(attribute_value(value.as_bytes())),
            ));
        } else if (name == CONTENT_TYPE && (is_event || is_structured))
            || (is_chosen(name) && !is_secret(name))
        {
            headers.push(copy(name, value));
        }
    }
    Ok(headers)
}

/// The value of the header that `id_header` names. It is stored, so the rules for credentials apply.
pub(crate) fn required(request: &HeaderMap, name: &Bytes) -> Result<Bytes, HttpError> {
    let lowercase = String::from_utf8_lossy(name).to_ascii_lowercase();
    let mut credentials = credential::of_request(request);
    credentials.extend(request.get_all(AUTHORIZATION).iter().cloned());
    let problem = match request.get(&lowercase) {
        None => "is missing",
        Some(value) if is_secret(&lowercase) || credentials.iter().any(|own| has_token(value, own)) => {
            "may be a credential, and those are never stored"
        }
        Some(value) => return Ok(Bytes::copy_from_slice(value.as_bytes())),
    };
    Err(HttpError::invalid(format!("the header {lowercase} {problem}"), "correct id_header"))
}

/// The request's trace context and its baggage, for records that have none. Empty if the trace context is not valid.
pub(crate) fn trace_context(request: &HeaderMap) -> Vec<Header> {
    let is_valid = |parent: &HeaderValue| {
        let fields = parent.as_bytes().split(|byte| *byte == b'-').take(4);
        fields.clone().map(<[u8]>::len).eq([2, 32, 16, 2]) && fields.flatten().all(u8::is_ascii_hexdigit)
    };
    let names = TRACE_HEADERS.into_iter().chain([BAGGAGE]);
    let names = names.filter(|_| request.get(TRACE_HEADERS[0]).is_some_and(is_valid));
    names.filter_map(|name| Some(copy(name, request.get(name)?))).collect()
}

fn copy(name: &str, value: &HeaderValue) -> Header {
    Header::new(name.as_bytes(), Some(Bytes::copy_from_slice(value.as_bytes())))
}

/// Whether a header may be a credential, by its name.
fn is_secret(name: &str) -> bool {
    let name = format!("-{}-", name.replace('_', "-"));
    let has = |parts: &[&str]| parts.iter().any(|part| name.contains(part));
    has(&SECRET_NAMES) || (has(&SUSPECT_NAMES) && !has(&HARMLESS_NAMES))
}

/// Whether a header repeats the token of the request's `credential`, also in a URL.
fn has_token(value: &HeaderValue, credential: &HeaderValue) -> bool {
    let token = credential.as_bytes().rsplit(|byte| *byte == b' ').next().unwrap_or_default();
    let texts =
        [String::from_utf8_lossy(value.as_bytes()), percent_decode(value.as_bytes()).decode_utf8_lossy()];
    token.len() >= MIN_SECRET_BYTES
        && texts.iter().any(|text| text.contains(&*String::from_utf8_lossy(token)))
}

/// Removes the quotes and the percent signs with which HTTP carries an attribute.
fn attribute_value(value: &[u8]) -> Bytes {
    let Some(quoted) = value.strip_prefix(b"\"").and_then(|rest| rest.strip_suffix(b"\"")) else {
        return percent_decode(value).collect();
    };
    let mut bytes = quoted.iter().copied();
    let unquoted = std::iter::from_fn(|| {
        bytes.next().and_then(|byte| if byte == b'\\' { bytes.next() } else { Some(byte) })
    });
    percent_decode(&Vec::from_iter(unquoted)).collect()
}
