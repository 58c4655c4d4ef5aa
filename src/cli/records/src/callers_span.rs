//! The span of the program that runs a command.

use thalweg_client::trace::opentelemetry::Context;
use thalweg_client::trace::{extract, parse, remote};

/// Returns the span of the calling program, from `TRACEPARENT` and `TRACESTATE`, with its `BAGGAGE`. Malformed
/// values are ignored.
pub fn callers_span() -> Context {
    let variable = |name| std::env::var(name).unwrap_or_default();
    let span = parse(&variable("TRACEPARENT"), &variable("TRACESTATE")).map_or_else(Context::new, remote);
    let baggage = std::env::var("BAGGAGE").ok();
    extract(&span, [("baggage".as_bytes(), baggage.as_deref().map(str::as_bytes))])
}
