//! Tests the export from spans, events and a registry to a collector.

use parking_lot::Mutex;
use std::convert::Infallible;
use std::sync::Arc;

use http::{Request, Response};
use opentelemetry::trace::{Span, TraceContextExt, Tracer};
use opentelemetry::{Context, KeyValue};
use prost::Message;
use prost_types::{FileDescriptorProto, FileDescriptorSet, MethodDescriptorProto, ServiceDescriptorProto};
use tonic::body::Body;
use tonic::{Code, Status};
use tonic_types::{ErrorDetails, StatusExt};
use tower::{Layer as _, ServiceExt, service_fn};
use tracing_subscriber::Layer;
use tracing_subscriber::filter::LevelFilter;
use tracing_subscriber::layer::{Context as LayerContext, SubscriberExt};

#[path = "../../tests/it/certificates.rs"]
mod certificates;

use super::*;
use crate::layers::trace::TraceLayer;
use crate::methods::MethodTable;
use crate::metrics::CallMetrics;
use crate::observe::{Family, MetricSource, Samples};
use thalweg_otlp_receiver::{OtlpReceiver, Received};

const ABOUT: ServiceInfo = ServiceInfo { service: "thalweg-test", version: "1.2.3" };
const LIMIT: Duration = Duration::from_secs(30);
const TRACE: &str = "0af7651916cd43dd8448eb211c80319c";
const PARENT: &str = "b7ad6b7169203331";

static THINGS: Family = Family::counter("thalweg_things_total", "Things.", &["name"]);

struct Things;

impl MetricSource for Things {
    fn collect(&self, samples: &mut Samples<'_>) {
        samples.count(&THINGS, &["a"], 7);
    }
}

/// Keeps the messages that the telemetry module logs.
#[derive(Clone, Default)]
struct LogCapture(Arc<Mutex<Vec<String>>>);

impl<S: tracing::Subscriber> Layer<S> for LogCapture {
    fn on_event(&self, event: &tracing::Event<'_>, _: LayerContext<'_, S>) {
        struct Text(String);
        impl tracing::field::Visit for Text {
            fn record_debug(&mut self, field: &tracing::field::Field, value: &dyn std::fmt::Debug) {
                if field.name() == "message" {
                    self.0 = format!("{value:?}");
                }
            }
        }
        if event.metadata().target().starts_with("thalweg_runtime::telemetry") {
            let mut text = Text(String::new());
            event.record(&mut text);
            self.0.lock().push(text.0);
        }
    }
}

impl LogCapture {
    fn count(&self, start: &str) -> usize {
        self.0.lock().iter().filter(|line| line.starts_with(start)).count()
    }
}

fn settings(variables: &[(&str, &str)]) -> Settings {
    let (settings, warnings) = Settings::read(ABOUT.service, &|name| {
        variables.iter().find(|(known, _)| *known == name).map(|(_, value)| (*value).to_owned())
    });
    assert_eq!(warnings, []);
    settings
}

/// The method `Echo/Say` in a public and in an internal package.
fn methods() -> MethodTable {
    let file = |package: &str| FileDescriptorProto {
        package: Some(package.to_owned()),
        service: vec![ServiceDescriptorProto {
            name: Some("Echo".to_owned()),
            method: vec![MethodDescriptorProto { name: Some("Say".to_owned()), ..Default::default() }],
            ..Default::default()
        }],
        ..Default::default()
    };
    let set = FileDescriptorSet { file: vec![file("test.v1"), file("test.internal.v1")] };
    let mut table = MethodTable::default();
    table.add_descriptors(&set.encode_to_vec()).unwrap();
    table
}

/// Calls a handler that logs and makes its own span, behind the trace layer. Returns whether the handler ran
/// in a sampled span.
async fn call(export: &Export, path: &str, traceparent: Option<&str>) -> bool {
    global::set_text_map_propagator(propagator(&[Propagator::TraceContext]));
    let tracer = export.tracer_provider().unwrap().tracer("test");
    let handler_tracer = tracer.clone();
    let sampled = Arc::new(Mutex::new(false));
    let seen = Arc::clone(&sampled);
    let handler = service_fn(move |_: Request<Body>| {
        let (tracer, seen) = (handler_tracer.clone(), Arc::clone(&seen));
        async move {
            // A handler may wait. It must have the same context afterwards.
            tokio::task::yield_now().await;
            *seen.lock() = Context::map_current(|now| now.span().span_context().is_sampled());
            tracing::info!(topic = "events", count = 3_u64, "said");
            tracing::info!(target: "h2::client", "must not be exported");
            tracer.start("inner").end();
            let mut response = Response::new(Body::empty());
            response.headers_mut().insert("grpc-status", "14".parse().unwrap());
            Ok::<_, Infallible>(response)
        }
    });
    let metrics = CallMetrics::new(&methods());
    let mut request = Request::builder().uri(path);
    if let Some(traceparent) = traceparent {
        request = request.header("traceparent", traceparent);
    }
    let request = request.body(Body::empty()).unwrap();
    TraceLayer::with_tracer(metrics, tracer).layer(handler).oneshot(request).await.unwrap();
    *sampled.lock()
}

#[tokio::test]
async fn a_call_exports_a_span_a_log_line_and_metrics() {
    let collector = OtlpReceiver::start().unwrap();
    let endpoint = collector.endpoint();
    let settings = settings(&[
        ("OTEL_EXPORTER_OTLP_ENDPOINT", &endpoint),
        ("OTEL_EXPORTER_OTLP_HEADERS", "x-tenant=a%20b"),
        ("OTEL_RESOURCE_ATTRIBUTES", "zone=z1"),
        // These delays never pass. All data must be exported at the end.
        ("OTEL_BSP_SCHEDULE_DELAY", "86400000"),
        ("OTEL_BLRP_SCHEDULE_DELAY", "86400000"),
        ("OTEL_METRIC_EXPORT_INTERVAL", "86400000"),
    ]);
    let registry = Registry::new();
    registry.add("broker", 1, Arc::new(Things));
    let (export, lines) = Export::begin(&settings, ABOUT, Some(&registry));
    // The collector runs in this process too. Its own debug lines about each export would be exported in
    // turn.
    let logging = tracing_subscriber::registry().with(LevelFilter::INFO).with(lines);
    let logging = tracing::subscriber::set_default(logging);

    let parent = format!("00-{TRACE}-{PARENT}-01");
    assert!(call(&export, "/test.v1.Echo/Say", Some(&parent)).await);
    export.end(LIMIT).await;
    drop(logging);

    let Received { spans, points, logs, metadata } = collector.received();
    let [inner, server] = spans.as_slice() else { panic!("{spans:?}") };
    assert_eq!((server.name.as_str(), server.kind), ("test.v1.Echo/Say", "Server"));
    assert_eq!((server.trace_id.as_str(), server.parent_span_id.as_str()), (TRACE, PARENT));
    assert_eq!((inner.name.as_str(), &inner.trace_id), ("inner", &server.trace_id));
    assert_eq!(inner.parent_span_id, server.span_id);
    for (name, value) in [
        ("rpc.system.name", "grpc"),
        ("rpc.method", "test.v1.Echo/Say"),
        ("rpc.response.status_code", "UNAVAILABLE"),
        ("error.type", "UNAVAILABLE"),
    ] {
        assert_eq!(server.attributes[name], value);
    }
    assert!(server.failed && server.start <= inner.start && inner.end <= server.end);
    for (name, value) in [("service.name", "thalweg-test"), ("service.version", "1.2.3"), ("zone", "z1")] {
        assert_eq!(server.resource[name], value);
    }
    assert!(!server.resource["service.instance.id"].is_empty());

    assert!(logs.iter().all(|line| !line.target.starts_with("h2")), "{logs:?}");
    let own: Vec<_> = logs.iter().filter(|line| line.target == module_path!()).collect();
    let [said] = own.as_slice() else { panic!("{logs:?}") };
    assert_eq!((said.body.as_str(), said.severity.as_str()), ("said", "INFO"));
    assert_eq!((said.trace_id.as_str(), &said.span_id), (TRACE, &server.span_id));
    assert_eq!((said.attributes["topic"].as_str(), said.attributes["count"].as_str()), ("events", "3"));

    let things: Vec<_> = points.iter().filter(|point| point.name == THINGS.name).collect();
    let [things] = things.as_slice() else { panic!("{points:?}") };
    assert_eq!((things.kind, things.value, things.description.as_str()), ("counter", 7.0, "Things."));
    assert_eq!((things.attributes["service"].as_str(), things.attributes["name"].as_str()), ("broker", "a"));
    assert!(points.iter().any(|point| point.name == "thalweg_telemetry_dropped_total"));
    assert_eq!(metadata["x-tenant"], "a b");
}

#[tokio::test]
async fn internal_calls_start_no_trace() {
    let collector = OtlpReceiver::start().unwrap();
    let endpoint = collector.endpoint();
    let settings = settings(&[("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", &endpoint)]);
    let (export, lines) = Export::begin(&settings, ABOUT, None);
    assert!(lines.is_none(), "no log without its endpoint");
    let (sampled, not) = (format!("00-{TRACE}-{PARENT}-01"), format!("00-{TRACE}-{PARENT}-00"));
    for (path, traceparent, wanted) in [
        ("/test.internal.v1.Echo/Say", None, false),
        ("/test.internal.v1.Echo/Say", Some(&not), false),
        ("/test.internal.v1.Echo/Say", Some(&sampled), true),
        ("/test.v1.Echo/Say", Some(&not), false),
        ("/test.v1.Echo/Say", Some(&"nonsense".to_owned()), true),
        ("/test.v1.Echo/Say", None, true),
        ("/made.v1.Up/Say", Some(&sampled), false),
    ] {
        let traceparent = traceparent.map(String::as_str);
        assert_eq!(call(&export, path, traceparent).await, wanted, "{path} {traceparent:?}");
    }
    export.end(LIMIT).await;
    let received = collector.received();
    let servers: Vec<_> = received.spans.iter().filter(|span| span.kind == "Server").collect();
    let roots = servers.iter().filter(|span| span.parent_span_id.is_empty()).count();
    assert_eq!((servers.len(), roots), (3, 2));
}

#[tokio::test]
async fn the_sampler_applies_to_new_traces() {
    let collector = OtlpReceiver::start().unwrap();
    let endpoint = collector.endpoint();
    let settings = settings(&[
        ("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", &endpoint),
        ("OTEL_TRACES_SAMPLER", "parentbased_always_off"),
    ]);
    let (export, _) = Export::begin(&settings, ABOUT, None);
    assert!(!call(&export, "/test.v1.Echo/Say", None).await);
    assert!(call(&export, "/test.v1.Echo/Say", Some(&format!("00-{TRACE}-{PARENT}-01"))).await);
    export.end(LIMIT).await;
    let names: Vec<_> = collector.received().spans.into_iter().map(|span| span.name).collect();
    assert_eq!(names, ["inner", "test.v1.Echo/Say"]);
}

/// The number of dropped items of a signal, from the metric.
fn dropped(registry: &Registry, reason: &str, signal: &str) -> f64 {
    let gathered = registry.gather();
    let (_, points) = &gathered["thalweg_telemetry_dropped_total"];
    let point = points
        .iter()
        .find(|point| point.labels == [("signal", signal.to_owned()), ("reason", reason.to_owned())]);
    match point.unwrap().value {
        crate::observe::Value::Number(number) => number,
        crate::observe::Value::Histogram(_) => panic!("a number"),
    }
}

#[tokio::test]
async fn a_missing_collector_and_its_return_are_logged_once() {
    // Nothing listens on this port.
    let address = crate::bind("127.0.0.1:0".parse().unwrap()).unwrap().local_addr().unwrap();
    let endpoint = format!("http://{address}");
    let settings = settings(&[
        ("OTEL_EXPORTER_OTLP_ENDPOINT", &endpoint),
        ("OTEL_BSP_MAX_QUEUE_SIZE", "2"),
        ("OTEL_BSP_SCHEDULE_DELAY", "5"),
        ("OTEL_BSP_EXPORT_TIMEOUT", "1"),
        ("OTEL_BLRP_SCHEDULE_DELAY", "5"),
        ("OTEL_BLRP_EXPORT_TIMEOUT", "1"),
        ("OTEL_METRIC_EXPORT_INTERVAL", "5"),
    ]);
    let registry = Registry::new();
    let (export, lines) = Export::begin(&settings, ABOUT, Some(&registry));
    let captured = LogCapture::default();
    let logging = tracing_subscriber::registry().with(LevelFilter::INFO).with(lines).with(captured.clone());
    let logging = tracing::subscriber::set_default(logging);
    let tracer = export.tracer_provider().unwrap().tracer("test");
    let spans = |count: usize| {
        (0..count).for_each(|_| {
            let mut span = tracer.start("busy");
            span.set_attribute(KeyValue::new("a", 1));
            span.end();
        });
    };
    let dropped = |reason: &str, signal: &str| dropped(&registry, reason, signal);

    // There is no pause in between, so nothing empties the queue, and only two spans fit.
    spans(1_000);
    assert_eq!(dropped("queue_full", "traces"), 998.0);
    let undelivered = async {
        while ["traces", "metrics", "logs"].iter().any(|signal| dropped("undelivered", signal) == 0.0) {
            spans(1);
            tracing::info!("more");
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    };
    tokio::time::timeout(LIMIT, undelivered).await.unwrap();
    assert_eq!(captured.count("telemetry cannot be delivered"), 1, "{:?}", captured.0);

    let collector = OtlpReceiver::start_at(address).unwrap();
    let came = async {
        while captured.count("telemetry is delivered again") == 0 {
            spans(1);
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    };
    tokio::time::timeout(LIMIT, came).await.unwrap();
    export.end(LIMIT).await;
    drop(logging);
    assert_eq!(
        (captured.count("telemetry cannot be delivered"), captured.count("telemetry is delivered again")),
        (1, 1)
    );
    assert!(!collector.received().spans.is_empty());
}

/// The process's end does not wait for the collector, whatever the collector does.
#[tokio::test]
async fn the_end_does_not_wait_for_a_silent_collector() {
    // Nothing accepts connections here, so they stay in the backlog.
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let endpoint = format!("http://{}", silent.local_addr().unwrap());
    let settings = settings(&[
        ("OTEL_EXPORTER_OTLP_ENDPOINT", &endpoint),
        ("OTEL_EXPORTER_OTLP_TIMEOUT", "86400000"),
        ("OTEL_BSP_EXPORT_TIMEOUT", "86400000"),
    ]);
    let (export, _) = Export::begin(&settings, ABOUT, None);
    export.tracer_provider().unwrap().tracer("test").start("left").end();
    let ended = export.end(Duration::from_millis(50));
    tokio::time::timeout(LIMIT, ended).await.expect("it ends");
}

/// An overloaded collector requests a delay. Nothing is lost, and nothing arrives earlier.
#[tokio::test]
async fn refused_telemetry_is_sent_again_after_the_requested_delay() {
    let collector = OtlpReceiver::start().unwrap();
    let endpoint = collector.endpoint();
    let settings =
        settings(&[("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", &endpoint), ("OTEL_BSP_SCHEDULE_DELAY", "1")]);
    let registry = Registry::new();
    let (export, _) = Export::begin(&settings, ABOUT, Some(&registry));
    let tracer = export.tracer_provider().unwrap().tracer("test");
    let delay = Duration::from_millis(150);
    let busy = || {
        let details = ErrorDetails::with_retry_info(Some(delay));
        Status::with_error_details(Code::ResourceExhausted, "busy", details)
    };
    let begun = tokio::time::Instant::now();
    [busy(), busy()].into_iter().for_each(|status| collector.refuse(status));
    tracer.start("delayed").end();
    collector.spans("delayed", 1, LIMIT).await;
    assert!(begun.elapsed() >= 2 * delay, "it came after {:?}", begun.elapsed());

    // Without a delay, the request itself is wrong and is not retried.
    collector.refuse(Status::resource_exhausted("larger than 4 MiB"));
    tracer.start("too large").end();
    let refused = async {
        while dropped(&registry, "rejected", "traces") == 0.0 {
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    };
    tokio::time::timeout(LIMIT, refused).await.unwrap();
    tracer.start("after").end();
    let spans = collector.spans("after", 1, LIMIT).await;
    let names: Vec<_> = spans.iter().map(|span| span.name.as_str()).collect();
    assert_eq!(names, ["delayed", "after"]);
    assert_eq!(dropped(&registry, "undelivered", "traces"), 0.0);
    export.end(LIMIT).await;
}

/// The collector demands a client certificate. The files are missing at first, as in a pod whose Secret comes
/// late.
#[tokio::test]
async fn telemetry_is_exported_over_tls_when_the_files_are_there() {
    let certificate = certificates::Certificate::new();
    let tls = certificate.server();
    let collector = OtlpReceiver::start_with(([127, 0, 0, 1], 0).into(), Some(tls)).unwrap();
    let folder = tempfile::tempdir().unwrap();
    let (cert, key) = (folder.path().join("own.crt"), folder.path().join("own.key"));
    let endpoint = format!("https://localhost:{}", collector.address().port());
    let settings = settings(&[
        ("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", &endpoint),
        ("OTEL_EXPORTER_OTLP_CERTIFICATE", cert.to_str().unwrap()),
        ("OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE", cert.to_str().unwrap()),
        ("OTEL_EXPORTER_OTLP_CLIENT_KEY", key.to_str().unwrap()),
        ("OTEL_BSP_SCHEDULE_DELAY", "1"),
        ("OTEL_BSP_EXPORT_TIMEOUT", "1"),
    ]);
    let registry = Registry::new();
    let (export, _) = Export::begin(&settings, ABOUT, Some(&registry));
    let tracer = export.tracer_provider().unwrap().tracer("test");
    tracer.start("early").end();
    let undelivered = async {
        while dropped(&registry, "undelivered", "traces") == 0.0 {
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    };
    tokio::time::timeout(LIMIT, undelivered).await.unwrap();

    certificate.copy_to(folder.path());
    // No export is retried, so a late span can be dropped too.
    let delivered = async {
        loop {
            tracer.start("late").end();
            let pause = Duration::from_millis(200);
            if let Ok(received) = collector.wait(pause, |received| !received.spans.is_empty()).await {
                return received.spans;
            }
        }
    };
    let spans = tokio::time::timeout(LIMIT, delivered).await.unwrap();
    assert!(spans.iter().all(|span| span.name == "late"), "the early span was dropped");
    export.end(LIMIT).await;
}

#[tokio::test]
async fn over_http_a_busy_collector_is_asked_again_and_refusals_are_counted() {
    use http_body_util::{BodyExt, Full};
    use opentelemetry_proto::tonic::collector::trace::v1 as otlp;

    let partial_success =
        Some(otlp::ExportTracePartialSuccess { rejected_spans: 1, error_message: String::new() });
    let partly = otlp::ExportTraceServiceResponse { partial_success }.encode_to_vec();
    let answers =
        Arc::new(Mutex::new(vec![(200, Vec::new()), (200, partly), (400, Vec::new()), (503, Vec::new())]));
    let (arrived, mut names) = tokio::sync::mpsc::unbounded_channel();
    let collect = hyper::service::service_fn(move |request: Request<hyper::body::Incoming>| {
        let (arrived, (status, body)) = (arrived.clone(), answers.lock().pop().unwrap());
        async move {
            assert_eq!(request.uri(), "/v1/traces");
            assert_eq!(request.headers()["content-type"], "application/x-protobuf");
            assert_eq!(request.headers()["api-key"], "secret");
            let sent =
                otlp::ExportTraceServiceRequest::decode(request.collect().await.unwrap().to_bytes()).unwrap();
            arrived.send(sent.resource_spans[0].scope_spans[0].spans[0].name.clone()).unwrap();
            Response::builder()
                .status(status)
                .header("retry-after", "1")
                .body(Full::<bytes::Bytes>::from(body))
        }
    });
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoint = format!("http://{}", listener.local_addr().unwrap());
    // All requests must use one connection.
    tokio::spawn(async move {
        let stream = hyper_util::rt::TokioIo::new(listener.accept().await.unwrap().0);
        hyper::server::conn::http1::Builder::new().serve_connection(stream, collect).await
    });
    let settings = settings(&[
        ("OTEL_EXPORTER_OTLP_ENDPOINT", &endpoint),
        ("OTEL_EXPORTER_OTLP_PROTOCOL", "http/protobuf"),
        ("OTEL_EXPORTER_OTLP_HEADERS", "api-key=secret"),
        ("OTEL_METRICS_EXPORTER", "none"),
        ("OTEL_BSP_SCHEDULE_DELAY", "1"),
    ]);
    let registry = Registry::new();
    let (export, _) = Export::begin(&settings, ABOUT, Some(&registry));
    let tracer = export.tracer_provider().unwrap().tracer("test");
    for (name, attempts) in [("refused", 2), ("rejected", 1), ("accepted", 1)] {
        tracer.start(name).end();
        for _ in 0..attempts {
            assert_eq!(tokio::time::timeout(LIMIT, names.recv()).await.unwrap().unwrap(), name);
        }
    }
    export.end(LIMIT).await;
    assert_eq!(["rejected", "undelivered"].map(|reason| dropped(&registry, reason, "traces")), [2.0, 0.0]);
}
