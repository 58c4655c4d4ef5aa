//! The span of the program that runs a command.

use thalweg_client::trace::opentelemetry::Context;
use thalweg_client::trace::{parse, remote};

/// Returns the span of the calling program, from `TRACEPARENT` and `TRACESTATE`. Malformed values are
/// ignored.
pub fn callers_span() -> Context {
    let variable = |name| std::env::var(name).unwrap_or_default();
    parse(&variable("TRACEPARENT"), &variable("TRACESTATE")).map_or_else(Context::new, remote)
}
