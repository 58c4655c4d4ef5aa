//! [`OtlpReceiver`]: an OTLP collector for tests. It keeps everything in memory as plain values.
#![forbid(unsafe_code)]

use data_encoding::HEXLOWER;
use parking_lot::Mutex;
use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use opentelemetry_proto::tonic::collector::logs::v1 as logs_service;
use opentelemetry_proto::tonic::collector::metrics::v1 as metrics_service;
use opentelemetry_proto::tonic::collector::trace::v1 as trace_service;
use opentelemetry_proto::tonic::common::v1::{AnyValue, KeyValue, any_value};
use opentelemetry_proto::tonic::metrics::v1::{Metric, metric, number_data_point};
use opentelemetry_proto::tonic::resource::v1::Resource;
use opentelemetry_proto::tonic::trace::v1::{Span, span, status};
use tokio::sync::watch;
use tonic::{Request, Response, Status};

use thalweg_runtime::ServerTls;
use thalweg_runtime::net::BindError;
use thalweg_runtime::{GrpcServer, Incoming, Shutdown};
use thalweg_tls::Tls;

/// Names and values, all as text.
pub type Attributes = BTreeMap<String, String>;

/// A received span.
#[derive(Clone, Debug, PartialEq)]
pub struct ReceivedSpan {
    /// The `service.name` of the sending process.
    pub service: String,
    /// All resource attributes of the sending process.
    pub resource: Attributes,
    /// The trace id: 32 hexadecimal digits.
    pub trace_id: String,
    /// The span id: 16 hexadecimal digits.
    pub span_id: String,
    /// The parent's span id. Empty for a root span.
    pub parent_span_id: String,
    /// The span's name.
    pub name: String,
    /// `Server`, `Client`, `Producer`, `Consumer` or `Internal`.
    pub kind: &'static str,
    /// The span's attributes.
    pub attributes: Attributes,
    /// The trace id and span id of each link.
    pub links: Vec<(String, String)>,
    /// Whether the span's status is an error.
    pub failed: bool,
    /// The start time, in nanoseconds since 1970.
    pub start: u64,
    /// The end time, in nanoseconds since 1970.
    pub end: u64,
}

/// A received value of a metric's series.
#[derive(Clone, Debug, PartialEq)]
pub struct ReceivedPoint {
    /// The `service.name` of the sending process.
    pub service: String,
    /// The metric's name.
    pub name: String,
    /// The unit in UCUM.
    pub unit: String,
    /// The metric's description.
    pub description: String,
    /// The labels.
    pub attributes: Attributes,
    /// `counter`, `gauge` or `histogram`. Thalweg does not send other kinds, which would be `other`.
    pub kind: &'static str,
    /// The value, or the sum of a histogram.
    pub value: f64,
    /// The number of values in a histogram. 0 for other kinds.
    pub count: u64,
}

/// A received log line.
#[derive(Clone, Debug, PartialEq)]
pub struct ReceivedLog {
    /// The `service.name` of the sending process.
    pub service: String,
    /// The target, which is the scope's name.
    pub target: String,
    /// The level, such as `INFO`.
    pub severity: String,
    /// The message.
    pub body: String,
    /// The fields.
    pub attributes: Attributes,
    /// The trace id: 32 hexadecimal digits. Empty outside a trace.
    pub trace_id: String,
    /// The span id: 16 hexadecimal digits. Empty outside a trace.
    pub span_id: String,
}

/// Everything that was received so far.
#[derive(Clone, Debug, Default)]
pub struct Received {
    /// The spans in the order of their arrival. A span arrives after its end.
    pub spans: Vec<ReceivedSpan>,
    /// The values of every export, in the order of their arrival.
    pub points: Vec<ReceivedPoint>,
    /// The log lines in the order of their arrival.
    pub logs: Vec<ReceivedLog>,
    /// The text metadata of the last request.
    pub metadata: Attributes,
}

/// An OTLP collector on its own port. It stops when it is dropped.
#[derive(Debug)]
pub struct OtlpReceiver {
    address: SocketAddr,
    store: Store,
    shutdown: Shutdown,
}

#[derive(Clone, Debug)]
struct Store {
    received: Arc<Mutex<Received>>,
    /// Errors for the next requests, one each.
    refusals: Arc<Mutex<VecDeque<Status>>>,
    changed: watch::Sender<()>,
}

impl OtlpReceiver {
    /// Listens on a free port of 127.0.0.1. Call this inside a tokio runtime.
    pub fn start() -> Result<OtlpReceiver, BindError> {
        Self::start_at(SocketAddr::from(([127, 0, 0, 1], 0)))
    }

    /// Listens on `address`. Use this to start a collector late, or to restart one.
    pub fn start_at(address: SocketAddr) -> Result<OtlpReceiver, BindError> {
        Self::start_with(address, None)
    }

    /// Listens on `address`, and demands a client certificate if there is `tls`.
    pub fn start_with(address: SocketAddr, tls: Option<Tls>) -> Result<OtlpReceiver, BindError> {
        let listener = thalweg_runtime::bind(address)?;
        let address = listener.local_addr().unwrap_or(address);
        let store =
            Store { received: Arc::default(), refusals: Arc::default(), changed: watch::Sender::new(()) };
        let server = GrpcServer::builder("otlp-receiver")
            .service(trace_service::trace_service_server::TraceServiceServer::new(store.clone()))
            .service(metrics_service::metrics_service_server::MetricsServiceServer::new(store.clone()))
            .service(logs_service::logs_service_server::LogsServiceServer::new(store.clone()))
            .build()
            .expect("three services with the default bounds go together");
        let shutdown = Shutdown::new();
        let tls = tls.map(|tls| ServerTls::required(tls).internal_port());
        let incoming = Incoming::from_listener(listener, true).with_tls(tls);
        tokio::spawn(server.serve(incoming, shutdown.clone()));
        Ok(OtlpReceiver { address, store, shutdown })
    }

    /// The address on which the collector listens.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// The collector's endpoint, as a value for `OTEL_EXPORTER_OTLP_ENDPOINT`.
    pub fn endpoint(&self) -> String {
        format!("http://{}", self.address)
    }

    /// Environment variables for a process that exports everything to this collector with little delay.
    pub fn variables(&self) -> Vec<(&'static str, String)> {
        let soon = || "100".to_owned();
        vec![
            ("OTEL_EXPORTER_OTLP_ENDPOINT", self.endpoint()),
            ("OTEL_BSP_SCHEDULE_DELAY", soon()),
            ("OTEL_BLRP_SCHEDULE_DELAY", soon()),
            ("OTEL_METRIC_EXPORT_INTERVAL", soon()),
        ]
    }

    /// Refuses one of the next requests with `status`.
    pub fn refuse(&self, status: Status) {
        self.store.refusals.lock().push_back(status);
    }

    /// Everything that was received so far.
    pub fn received(&self) -> Received {
        self.store.received.lock().clone()
    }

    /// Waits until `enough` returns true, and returns everything received. After `limit` it returns the
    /// same as `Err`.
    pub async fn wait(
        &self,
        limit: Duration,
        enough: impl Fn(&Received) -> bool,
    ) -> Result<Received, Received> {
        let mut changed = self.store.changed.subscribe();
        let reached = async {
            loop {
                changed.mark_unchanged();
                if enough(&self.store.received.lock()) {
                    return;
                }
                if changed.changed().await.is_err() {
                    return;
                }
            }
        };
        match tokio::time::timeout(limit, reached).await {
            Ok(()) => Ok(self.received()),
            Err(_) => Err(self.received()),
        }
    }

    /// Waits until `count` spans with this name have arrived, and returns all spans. Panics after `limit`,
    /// with the names of the spans that arrived.
    pub async fn spans(&self, name: &str, count: usize, limit: Duration) -> Vec<ReceivedSpan> {
        let named = |received: &Received| received.spans.iter().filter(|span| span.name == name).count();
        match self.wait(limit, |received| named(received) >= count).await {
            Ok(received) => received.spans,
            Err(received) => {
                let names: Vec<_> = received.spans.iter().map(|span| span.name.as_str()).collect();
                panic!("{count} spans {name:?} did not come; these did: {names:?}");
            }
        }
    }
}

impl Drop for OtlpReceiver {
    fn drop(&mut self) {
        self.shutdown.trigger();
    }
}

// === impl Store ===

impl Store {
    fn take<T, A: Default>(
        &self,
        request: Request<T>,
        into: impl FnOnce(&mut Received, T),
    ) -> Result<Response<A>, Status> {
        let refusal = self.refusals.lock().pop_front();
        if let Some(status) = refusal {
            return Err(status);
        }
        let metadata = request.metadata().clone().into_headers();
        let mut received = self.received.lock();
        received.metadata = metadata
            .iter()
            .filter_map(|(name, value)| Some((name.to_string(), value.to_str().ok()?.to_owned())))
            .collect();
        into(&mut received, request.into_inner());
        drop(received);
        self.changed.send_replace(());
        Ok(Response::new(A::default()))
    }
}

#[tonic::async_trait]
impl trace_service::trace_service_server::TraceService for Store {
    async fn export(
        &self,
        request: Request<trace_service::ExportTraceServiceRequest>,
    ) -> Result<Response<trace_service::ExportTraceServiceResponse>, Status> {
        self.take(request, |received, request| {
            for of_resource in request.resource_spans {
                let (service, resource) = resource_of(of_resource.resource);
                let spans = of_resource.scope_spans.into_iter().flat_map(|of_scope| of_scope.spans);
                received.spans.extend(spans.map(|span| span_of(&service, &resource, span)));
            }
        })
    }
}

#[tonic::async_trait]
impl metrics_service::metrics_service_server::MetricsService for Store {
    async fn export(
        &self,
        request: Request<metrics_service::ExportMetricsServiceRequest>,
    ) -> Result<Response<metrics_service::ExportMetricsServiceResponse>, Status> {
        self.take(request, |received, request| {
            for of_resource in request.resource_metrics {
                let (service, _) = resource_of(of_resource.resource);
                let metrics = of_resource.scope_metrics.into_iter().flat_map(|of_scope| of_scope.metrics);
                received.points.extend(metrics.flat_map(|metric| points_of(&service, metric)));
            }
        })
    }
}

#[tonic::async_trait]
impl logs_service::logs_service_server::LogsService for Store {
    async fn export(
        &self,
        request: Request<logs_service::ExportLogsServiceRequest>,
    ) -> Result<Response<logs_service::ExportLogsServiceResponse>, Status> {
        self.take(request, |received, request| {
            for of_resource in request.resource_logs {
                let (service, _) = resource_of(of_resource.resource);
                for of_scope in of_resource.scope_logs {
                    let target = of_scope.scope.unwrap_or_default().name;
                    received.logs.extend(of_scope.log_records.into_iter().map(|record| ReceivedLog {
                        service: service.clone(),
                        target: target.clone(),
                        severity: record.severity_text,
                        body: record.body.map(text).unwrap_or_default(),
                        attributes: attributes(record.attributes),
                        trace_id: HEXLOWER.encode(&record.trace_id),
                        span_id: HEXLOWER.encode(&record.span_id),
                    }));
                }
            }
        })
    }
}

fn resource_of(resource: Option<Resource>) -> (String, Attributes) {
    let resource = attributes(resource.unwrap_or_default().attributes);
    (resource.get("service.name").cloned().unwrap_or_default(), resource)
}

fn span_of(service: &str, resource: &Attributes, span: Span) -> ReceivedSpan {
    ReceivedSpan {
        service: service.to_owned(),
        resource: resource.clone(),
        trace_id: HEXLOWER.encode(&span.trace_id),
        span_id: HEXLOWER.encode(&span.span_id),
        parent_span_id: HEXLOWER.encode(&span.parent_span_id),
        kind: match span.kind() {
            span::SpanKind::Server => "Server",
            span::SpanKind::Client => "Client",
            span::SpanKind::Producer => "Producer",
            span::SpanKind::Consumer => "Consumer",
            span::SpanKind::Internal | span::SpanKind::Unspecified => "Internal",
        },
        links: span
            .links
            .iter()
            .map(|link| (HEXLOWER.encode(&link.trace_id), HEXLOWER.encode(&link.span_id)))
            .collect(),
        failed: span.status.as_ref().is_some_and(|status| status.code() == status::StatusCode::Error),
        start: span.start_time_unix_nano,
        end: span.end_time_unix_nano,
        name: span.name,
        attributes: attributes(span.attributes),
    }
}

fn points_of(service: &str, metric: Metric) -> Vec<ReceivedPoint> {
    let point = |kind, labels, value, count| ReceivedPoint {
        service: service.to_owned(),
        name: metric.name.clone(),
        unit: metric.unit.clone(),
        description: metric.description.clone(),
        attributes: attributes(labels),
        kind,
        value,
        count,
    };
    let number = |value: Option<number_data_point::Value>| match value {
        Some(number_data_point::Value::AsDouble(value)) => value,
        Some(number_data_point::Value::AsInt(value)) => value as f64,
        None => f64::NAN,
    };
    match metric.data.clone() {
        Some(metric::Data::Sum(sum)) => {
            let kind = if sum.is_monotonic { "counter" } else { "other" };
            sum.data_points.into_iter().map(|at| point(kind, at.attributes, number(at.value), 0)).collect()
        }
        Some(metric::Data::Gauge(gauge)) => {
            let points = gauge.data_points.into_iter();
            points.map(|at| point("gauge", at.attributes, number(at.value), 0)).collect()
        }
        Some(metric::Data::Histogram(histogram)) => {
            let points = histogram.data_points.into_iter();
            points.map(|at| point("histogram", at.attributes, at.sum.unwrap_or(f64::NAN), at.count)).collect()
        }
        _ => vec![point("other", Vec::new(), f64::NAN, 0)],
    }
}

fn attributes(pairs: Vec<KeyValue>) -> Attributes {
    pairs.into_iter().map(|pair| (pair.key, pair.value.map(text).unwrap_or_default())).collect()
}

fn text(value: AnyValue) -> String {
    match value.value {
        Some(any_value::Value::StringValue(value)) => value,
        Some(any_value::Value::BoolValue(value)) => value.to_string(),
        Some(any_value::Value::IntValue(value)) => value.to_string(),
        Some(any_value::Value::DoubleValue(value)) => value.to_string(),
        other => format!("{other:?}"),
    }
}
