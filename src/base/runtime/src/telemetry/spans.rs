//! Exports spans: collects ended spans and converts them to OTLP requests.

use std::sync::Arc;
use std::time::Duration;

use opentelemetry::trace::{Link, SpanKind, TraceId};
use opentelemetry::{Context, KeyValue};
use opentelemetry_proto::tonic::Attributes;
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::resource::v1::Resource;
use opentelemetry_proto::transform::common::tonic::ResourceAttributesWithSchema;
use opentelemetry_proto::transform::trace::tonic::group_spans_by_resource_and_scope;
use opentelemetry_sdk::error::OTelSdkResult;
use opentelemetry_sdk::trace::{
    Sampler, SamplingResult, SdkTracerProvider, ShouldSample, Span, SpanData, SpanProcessor,
};

use super::queue::Queue;
use super::settings::Sampling;

/// Puts ended spans into the export queue.
#[derive(Debug)]
struct EndedSpans(Arc<Queue<SpanData>>);

impl SpanProcessor for EndedSpans {
    fn on_start(&self, _: &mut Span, _: &Context) {}

    fn on_end(&self, span: SpanData) {
        if span.span_context.is_sampled() {
            self.0.push(span);
        }
    }

    // The export task empties the queue, and the end of the process waits for that task.
    fn force_flush(&self) -> OTelSdkResult {
        Ok(())
    }

    fn shutdown_with_timeout(&self, _: Duration) -> OTelSdkResult {
        Ok(())
    }
}

/// A tracer provider whose spans go into `queue`.
pub(super) fn provider(sampling: Sampling, queue: Arc<Queue<SpanData>>) -> SdkTracerProvider {
    SdkTracerProvider::builder()
        .with_sampler(sampler(sampling))
        // The resource is empty, because each request adds the real one.
        .with_resource(opentelemetry_sdk::Resource::builder_empty().build())
        .with_span_processor(EndedSpans(queue))
        .build()
}

fn sampler(Sampling { parent_based, share }: Sampling) -> Sampler {
    let root = if share >= 1.0 {
        Sampler::AlwaysOn
    } else if share <= 0.0 {
        Sampler::AlwaysOff
    } else {
        Sampler::TraceIdRatioBased(share)
    };
    if parent_based { Sampler::ParentBased(Box::new(LinkBased(root))) } else { root }
}

/// Samples a span that links to a sampled one, and asks the inner sampler about all others. After a long wait, a
/// link takes the place of the parent. A new decision would lose most of the traced records there.
#[derive(Clone, Debug)]
struct LinkBased(Sampler);

impl ShouldSample for LinkBased {
    fn should_sample(
        &self,
        parent: Option<&Context>,
        trace_id: TraceId,
        name: &str,
        kind: &SpanKind,
        attributes: &[KeyValue],
        links: &[Link],
    ) -> SamplingResult {
        let has_sampled_link = links.iter().any(|link| link.span_context.is_sampled());
        let sampler = if has_sampled_link { &Sampler::AlwaysOn } else { &self.0 };
        sampler.should_sample(parent, trace_id, name, kind, attributes, links)
    }
}

/// One request with these spans.
pub(super) fn request(spans: Vec<SpanData>, resource: &Resource) -> ExportTraceServiceRequest {
    let resource = ResourceAttributesWithSchema {
        attributes: Attributes(resource.attributes.clone()),
        schema_url: None,
    };
    ExportTraceServiceRequest { resource_spans: group_spans_by_resource_and_scope(spans, &resource) }
}
