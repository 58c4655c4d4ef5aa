//! The environment variables that describe a job to its command.

use serde_json::{Value, json};
use thalweg_client::proto::TraceContext;
use thalweg_client::trace::opentelemetry::Context;
use thalweg_client::trace::opentelemetry::trace::TraceContextExt;
use thalweg_client::{Job, trace};
use thalweg_json::bytes_json;
use tokio::process::Command;

/// The longest key that a command gets, in bytes.
const MAX_KEY_BYTES: usize = 4 << 10;
/// The longest baggage that W3C Baggage allows, in bytes.
const MAX_BAGGAGE_BYTES: usize = 8 << 10;
/// The most bytes of headers that a command gets, as JSON. Linux does not start a program that has a variable
/// of 128 KiB.
const MAX_HEADERS_BYTES: usize = 64 << 10;

/// Sets the variables of a job with this key.
pub fn describe_job(command: &mut Command, job: &Job, key: Option<&[u8]>) {
    // The worker itself may be the command of another job.
    for (name, _) in std::env::vars_os() {
        if name == "QUEUE_KEY" || name.as_encoded_bytes().starts_with(b"QUEUE_HEADER") {
            command.env_remove(name);
        }
    }
    command.env("QUEUE_TOPIC", &*job.topic);
    command.env("QUEUE_PARTITION", job.partition.to_string());
    command.env("QUEUE_OFFSET", job.record.offset.to_string());
    command.env("QUEUE_DELIVERY", job.delivery_count.to_string());
    if let Some(key) = key.filter(|key| key.len() <= MAX_KEY_BYTES).and_then(text) {
        command.env("QUEUE_KEY", key);
    }
    if let Some(context) = trace_context(job) {
        command.env("TRACEPARENT", context.traceparent).env("TRACESTATE", context.tracestate);
    }
    let baggage = job.record.stored_headers().find(|header| header.key == b"baggage");
    if let Some(baggage) =
        baggage.and_then(|header| header.value).filter(|value| value.len() <= MAX_BAGGAGE_BYTES)
        && let Some(baggage) = text(baggage)
    {
        command.env("BAGGAGE", baggage);
    }
    set_headers(command, job);
}

fn set_headers(command: &mut Command, job: &Job) {
    let headers = job.record.stored_headers();
    let all =
        headers.map(|header| json!({"key": bytes_json(Some(header.key)), "value": bytes_json(header.value)}));
    let all = Value::from_iter(all).to_string();
    if all.len() > MAX_HEADERS_BYTES {
        let limit = MAX_HEADERS_BYTES >> 10;
        eprintln!("warning: {} has more than {limit} KiB of headers; its command gets none", job.position());
        return;
    }
    command.env("QUEUE_HEADERS", all);
    for header in job.record.stored_headers() {
        match header.value.and_then(text) {
            Some(value) => command.env(header_variable(header.key), value),
            None => command.env_remove(header_variable(header.key)),
        };
    }
}

/// `QUEUE_HEADER_CONTENT_TYPE` for `content-type`.
fn header_variable(name: &[u8]) -> String {
    let letter =
        |byte: &u8| if byte.is_ascii_alphanumeric() { byte.to_ascii_uppercase().into() } else { '_' };
    "QUEUE_HEADER_".chars().chain(name.iter().map(letter)).collect()
}

/// The parent of the command's spans: the job's span if the worker exports spans, and otherwise the record's
/// sender.
fn trace_context(job: &Job) -> Option<TraceContext> {
    let own = Context::map_current(|context| context.span().span_context().clone());
    let span = if own.is_valid() { own } else { job.trace_context()? };
    let mut context = trace::to_wire(&span);
    context.tracestate.retain(|letter| letter != '\0');
    Some(context)
}

/// The bytes as text, if a variable can hold them.
fn text(bytes: &[u8]) -> Option<&str> {
    str::from_utf8(bytes).ok().filter(|text| !text.contains('\0'))
}
