//! OpenTelemetry traces of the SDK.
//!
//! ```text
//!   send TOPIC (producer) ──traceparent in the record──────────────► link ── poll TOPIC (client)
//!        │                                                           link ── process TOPIC (consumer)
//!        └─traceparent beside the batch──► append, replicate, commit: the brokers' spans
//! ```
//!
//! A [`Worker`](crate::Worker) runs each job in a span `process TOPIC`. That span is also a child of the sender,
//! unless the job was delayed or redriven, or is older than 10 minutes. A [`Processor`](crate::Processor) does the
//! same for each call of its handler, whatever the record's age. The span of a batch only links to the senders.
//!
//! To get these spans, install a tracer provider (`opentelemetry::global::set_tracer_provider`) before the
//! client connects. To link them across processes, also install a propagator
//! (`opentelemetry::global::set_text_map_propagator`). It decides which headers carry the context to the handler,
//! such as `traceparent` and `baggage`. The brokers' spans need the one for W3C Trace Context. Without a provider,
//! the SDK does no tracing work and adds no headers to records.
//!
//! The headers are stored with the record. A send that is not sampled passes on the context of its caller, if any.

mod call;
mod job;
mod propagation;
mod receive;
mod send;

pub(crate) use call::Traced;
pub(crate) use job::{JobSpan, SpanFailure};
pub(crate) use propagation::ContextHeaders;
pub use propagation::extract;
pub(crate) use receive::{Receiver, Receiving, process};
pub(crate) use send::{BatchContext, SendSpan};
pub use thalweg_trace::{
    MAX_OPEN_SENDS, MAX_TRACEPARENT, MAX_TRACESTATE, SYSTEM, TRACEPARENT, TRACESTATE, Tracing, context_of,
    inject, messaging, opentelemetry, parse, parse_bytes, partition_id, remote, to_wire,
};
pub(crate) use thalweg_trace::{current, operation_type, wire_size};
