//! [`OtlpExporter`]: sends one signal to its collector.

use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;

use http::Uri;
use opentelemetry_proto::tonic::collector::logs::v1::logs_service_client::LogsServiceClient;
use opentelemetry_proto::tonic::collector::logs::v1::{ExportLogsServiceRequest, ExportLogsServiceResponse};
use opentelemetry_proto::tonic::collector::metrics::v1::metrics_service_client::MetricsServiceClient;
use opentelemetry_proto::tonic::collector::metrics::v1::{
    ExportMetricsServiceRequest, ExportMetricsServiceResponse,
};
use opentelemetry_proto::tonic::collector::trace::v1::trace_service_client::TraceServiceClient;
use opentelemetry_proto::tonic::collector::trace::v1::{
    ExportTraceServiceRequest, ExportTraceServiceResponse,
};
use prost::Message;
use tokio::time::{Instant, sleep_until, timeout};
use tonic::metadata::MetadataMap;
use tonic::transport::{Channel, Endpoint};
use tonic::{Request, Response, Status};

use super::collector_tls::CollectorTls;
use super::counts::{Counts, Reason, Signal};
use super::http_transport::HttpTransport;
use super::outage_log::OutageLog;
use super::retry::{OtlpBackoff, Retry};
use super::settings::Target;
use crate::Shutdown;

/// Time limit for opening a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// A collector. Signals with the same endpoint and certificates share it.
#[derive(Debug)]
pub(super) struct Collector {
    endpoint: Uri,
    tls: Option<CollectorTls>,
    channel: Channel,
    outage_log: Mutex<OutageLog>,
}

/// An OTLP request of one signal.
pub(super) trait Payload: Message + Clone + 'static {
    /// The collector's answer.
    type Answer: Message + Default;

    /// Sends the request over gRPC.
    fn send(
        channel: Channel,
        request: Request<Self>,
    ) -> impl Future<Output = Result<Response<Self::Answer>, Status>> + Send;

    /// The number of rejected items, and the collector's reason.
    fn rejected(answer: Self::Answer) -> (i64, String);
}

/// Exports one signal.
#[derive(Debug)]
pub(super) struct OtlpExporter {
    collector: Arc<Collector>,
    /// `None`: the signal uses gRPC.
    http: Option<HttpTransport>,
    signal: Signal,
    headers: MetadataMap,
    timeout: Duration,
    counts: Arc<Counts>,
    /// The end of the delay that the collector requested.
    not_before: Option<Instant>,
    /// Triggered when the process is ending. Then nothing is retried.
    closing: Shutdown,
}

impl Collector {
    /// Connects at the first use. Call this inside a tokio runtime.
    pub(super) fn new(target: &Target) -> Arc<Collector> {
        let (endpoint, tls) = (target.endpoint.clone(), target.tls.clone());
        let channel = match &tls {
            Some(tls) => tls.clone().channel(&endpoint, CONNECT_TIMEOUT),
            None => Endpoint::from(endpoint.clone()).connect_timeout(CONNECT_TIMEOUT).connect_lazy(),
        };
        Arc::new(Collector { endpoint, tls, channel, outage_log: Mutex::default() })
    }

    /// Whether this is the collector of `target`, with the same certificates.
    pub(super) fn is_of(&self, target: &Target) -> bool {
        (&self.endpoint, &self.tls) == (&target.endpoint, &target.tls)
    }
}

impl OtlpExporter {
    pub(super) fn new(
        collector: Arc<Collector>,
        signal: Signal,
        target: &Target,
        counts: Arc<Counts>,
        closing: Shutdown,
    ) -> OtlpExporter {
        let (headers, timeout) = (target.headers.clone(), target.timeout);
        let http = target.http_path.clone();
        let http = http.map(|path| HttpTransport::new(target.endpoint.clone(), path, target.tls.clone()));
        OtlpExporter { collector, http, signal, headers, timeout, counts, not_before: None, closing }
    }

    /// Whether the delay that the collector requested is still running.
    pub(super) fn is_delayed(&self) -> bool {
        self.not_before.is_some_and(|not_before| Instant::now() < not_before)
    }

    /// Sends `payload` with its `items`, and counts the result. Retries for at most `max_retry_time` while a
    /// retry may succeed. If the collector has requested a delay, this waits for it first. The delay does not
    /// count towards `max_retry_time`.
    pub(super) async fn export<P: Payload>(&mut self, payload: P, items: u64, max_retry_time: Duration) {
        if let Some(not_before) = self.not_before {
            self.pause_until(not_before).await;
        }
        let until = Instant::now() + max_retry_time;
        let mut backoff = OtlpBackoff::new();
        loop {
            if self.is_delayed() {
                // The process is ending before the collector's delay is over.
                return self.counts.dropped(self.signal, Reason::Undelivered, items);
            }
            let last = self.closing.is_triggered();
            let status = match self.attempt(payload.clone()).await {
                Ok((rejected, reason)) => return self.delivered(items, rejected, &reason),
                Err(status) => status,
            };
            self.failed(&status);
            let failure = Retry::of(&status);
            let Some(pause) = backoff.after(failure, rand::random()) else {
                return self.counts.dropped(self.signal, Reason::Rejected, items);
            };
            let next = Instant::now() + pause;
            self.not_before = matches!(failure, Retry::After(_)).then_some(next);
            if last || next >= until {
                return self.counts.dropped(self.signal, Reason::Undelivered, items);
            }
            self.pause_until(next).await;
        }
    }

    /// Waits until `next`, or until the process is ending.
    async fn pause_until(&self, next: Instant) {
        tokio::select! {
            () = sleep_until(next) => {}
            () = self.closing.triggered() => {}
        }
    }

    async fn attempt<P: Payload>(&mut self, payload: P) -> Result<(i64, String), Status> {
        let sent = async {
            if let Some(http) = &mut self.http {
                let answer = http.post(self.headers.clone().into_headers(), payload.encode_to_vec()).await?;
                // The status says that the request was accepted, whatever else a receiver answers.
                return Ok(P::rejected(P::Answer::decode(answer).unwrap_or_default()));
            }
            let mut request = Request::new(payload);
            *request.metadata_mut() = self.headers.clone();
            Ok(P::rejected(P::send(self.collector.channel.clone(), request).await?.into_inner()))
        };
        timeout(self.timeout, sent)
            .await
            .unwrap_or_else(|_| Err(Status::deadline_exceeded("no answer within the timeout")))
    }

    fn delivered(&self, items: u64, rejected: i64, reason: &str) {
        let rejected = u64::try_from(rejected).unwrap_or(0).min(items);
        self.counts.exported(self.signal, items - rejected);
        self.counts.dropped(self.signal, Reason::Rejected, rejected);
        if rejected > 0 {
            tracing::debug!(signal = ?self.signal, rejected, reason, "the telemetry collector rejected a part");
        }
        let report = self.collector.outage_log.lock().succeeded(self.signal);
        if report {
            let dropped = self.counts.all_dropped();
            tracing::info!(endpoint = %self.collector.endpoint, dropped, "telemetry is delivered again");
        }
    }

    fn failed(&self, status: &Status) {
        let report = self.collector.outage_log.lock().failed(self.signal, Instant::now());
        if report {
            tracing::warn!(
                endpoint = %self.collector.endpoint,
                signal = ?self.signal,
                code = ?status.code(),
                error = causes(status),
                "telemetry cannot be delivered; what the queues do not hold is dropped until it can, and the service goes on",
            );
        }
    }
}

/// The status's message with its causes.
fn causes(status: &Status) -> String {
    let mut text = status.message().to_owned();
    let mut source = std::error::Error::source(status);
    while let Some(error) = source {
        let cause = error.to_string();
        if !text.contains(&cause) {
            text = format!("{text}: {cause}");
        }
        source = error.source();
    }
    text
}

// === impl Payload ===

impl Payload for ExportTraceServiceRequest {
    type Answer = ExportTraceServiceResponse;

    async fn send(channel: Channel, request: Request<Self>) -> Result<Response<Self::Answer>, Status> {
        TraceServiceClient::new(channel).export(request).await
    }

    fn rejected(answer: Self::Answer) -> (i64, String) {
        let partial = answer.partial_success.unwrap_or_default();
        (partial.rejected_spans, partial.error_message)
    }
}

impl Payload for ExportMetricsServiceRequest {
    type Answer = ExportMetricsServiceResponse;

    async fn send(channel: Channel, request: Request<Self>) -> Result<Response<Self::Answer>, Status> {
        MetricsServiceClient::new(channel).export(request).await
    }

    fn rejected(answer: Self::Answer) -> (i64, String) {
        let partial = answer.partial_success.unwrap_or_default();
        (partial.rejected_data_points, partial.error_message)
    }
}

impl Payload for ExportLogsServiceRequest {
    type Answer = ExportLogsServiceResponse;

    async fn send(channel: Channel, request: Request<Self>) -> Result<Response<Self::Answer>, Status> {
        LogsServiceClient::new(channel).export(request).await
    }

    fn rejected(answer: Self::Answer) -> (i64, String) {
        let partial = answer.partial_success.unwrap_or_default();
        (partial.rejected_log_records, partial.error_message)
    }
}
