//! Reads the settings of the export from the standard `OTEL_*` variables.
//!
//! Pure: the environment is passed in as a function. An invalid value causes one warning and is replaced by a
//! safe one. It never stops a service.

use std::time::Duration;

use http::Uri;
use tonic::metadata::{Ascii, MetadataKey, MetadataMap, MetadataValue};

use super::collector_tls::CollectorTls;
pub use super::variables::Warning;
use super::variables::{Variables, pairs};

const DEFAULT_GRPC_ENDPOINT: &str = "http://localhost:4317";
const DEFAULT_HTTP_ENDPOINT: &str = "http://localhost:4318";
const DEFAULT_TIMEOUT_MS: u64 = 10_000;
const DEFAULT_EXPORT_TIMEOUT_MS: u64 = 30_000;
const DEFAULT_QUEUE: u64 = 2_048;
const DEFAULT_BATCH: u64 = 512;
const DEFAULT_SPAN_DELAY_MS: u64 = 5_000;
const DEFAULT_LOG_DELAY_MS: u64 = 1_000;
const DEFAULT_METRIC_INTERVAL_MS: u64 = 60_000;
/// The largest accepted time: one day.
const MAX_MS: u64 = 24 * 60 * 60 * 1_000;
/// The longest queue. With about 500 bytes for each span this is 50 MB.
const MAX_QUEUE: u64 = 100_000;

/// What a process exports, and where to.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The process's resource attributes, including `service.name`.
    pub resource: Vec<(String, String)>,
    /// The export of spans, if enabled.
    pub traces: Option<Traces>,
    /// The export of metrics, if enabled.
    pub metrics: Option<Metrics>,
    /// The export of the log, if enabled.
    pub logs: Option<Logs>,
    /// The formats for trace contexts in headers.
    pub propagators: Vec<Propagator>,
}

/// Settings for the export of spans.
#[derive(Clone, Debug)]
pub struct Traces {
    /// The collector.
    pub target: Target,
    /// How spans are combined into requests.
    pub batching: Batching,
    /// Which spans are recorded.
    pub sampling: Sampling,
}

/// Settings for the export of metrics.
#[derive(Clone, Debug)]
pub struct Metrics {
    /// The collector.
    pub target: Target,
    /// The time between two exports.
    pub interval: Duration,
    /// Time limit for one export.
    pub timeout: Duration,
}

/// Settings for the export of the log.
#[derive(Clone, Debug)]
pub struct Logs {
    /// The collector.
    pub target: Target,
    /// How records are combined into requests.
    pub batching: Batching,
}

/// A collector, with the settings of one signal.
#[derive(Clone, Debug)]
pub struct Target {
    /// The collector's address, as `http://host:port` or `https://host:port`.
    pub endpoint: Uri,
    /// The path of the requests, if the protocol is `http/protobuf`. `None` means gRPC.
    pub http_path: Option<String>,
    /// The certificates, if the address begins with `https`.
    pub tls: Option<CollectorTls>,
    /// Headers that are sent with each request.
    pub headers: MetadataMap,
    /// Time limit for one request.
    pub timeout: Duration,
}

/// How items are combined into requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Batching {
    /// The longest time between two exports.
    pub delay: Duration,
    /// How long a batch is retried before it is dropped.
    pub timeout: Duration,
    /// The most items that wait. Further items are dropped.
    pub queue: usize,
    /// The most items in one request.
    pub batch: usize,
}

/// Which spans are recorded.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Sampling {
    /// Whether a span with a parent is recorded exactly if its parent is.
    pub parent_based: bool,
    /// The share of the other spans that is recorded, from 0 to 1.
    pub share: f64,
}

/// A format for trace contexts in headers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Propagator {
    /// W3C Trace Context: `traceparent` and `tracestate`.
    TraceContext,
    /// W3C Baggage: `baggage`.
    Baggage,
}

/// The names of the variables of one signal, and its path over HTTP.
struct Signal {
    path: &'static str,
    exporter: &'static str,
    endpoint: &'static str,
    headers: &'static str,
    timeout: &'static str,
    protocol: &'static str,
    compression: &'static str,
    insecure: &'static str,
    ca: &'static str,
    cert: &'static str,
    key: &'static str,
}

const TRACES: Signal = Signal {
    path: "/v1/traces",
    exporter: "OTEL_TRACES_EXPORTER",
    endpoint: "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT",
    headers: "OTEL_EXPORTER_OTLP_TRACES_HEADERS",
    timeout: "OTEL_EXPORTER_OTLP_TRACES_TIMEOUT",
    protocol: "OTEL_EXPORTER_OTLP_TRACES_PROTOCOL",
    compression: "OTEL_EXPORTER_OTLP_TRACES_COMPRESSION",
    insecure: "OTEL_EXPORTER_OTLP_TRACES_INSECURE",
    ca: "OTEL_EXPORTER_OTLP_TRACES_CERTIFICATE",
    cert: "OTEL_EXPORTER_OTLP_TRACES_CLIENT_CERTIFICATE",
    key: "OTEL_EXPORTER_OTLP_TRACES_CLIENT_KEY",
};
const METRICS: Signal = Signal {
    path: "/v1/metrics",
    exporter: "OTEL_METRICS_EXPORTER",
    endpoint: "OTEL_EXPORTER_OTLP_METRICS_ENDPOINT",
    headers: "OTEL_EXPORTER_OTLP_METRICS_HEADERS",
    timeout: "OTEL_EXPORTER_OTLP_METRICS_TIMEOUT",
    protocol: "OTEL_EXPORTER_OTLP_METRICS_PROTOCOL",
    compression: "OTEL_EXPORTER_OTLP_METRICS_COMPRESSION",
    insecure: "OTEL_EXPORTER_OTLP_METRICS_INSECURE",
    ca: "OTEL_EXPORTER_OTLP_METRICS_CERTIFICATE",
    cert: "OTEL_EXPORTER_OTLP_METRICS_CLIENT_CERTIFICATE",
    key: "OTEL_EXPORTER_OTLP_METRICS_CLIENT_KEY",
};
const LOGS: Signal = Signal {
    path: "/v1/logs",
    exporter: "OTEL_LOGS_EXPORTER",
    endpoint: "OTEL_EXPORTER_OTLP_LOGS_ENDPOINT",
    headers: "OTEL_EXPORTER_OTLP_LOGS_HEADERS",
    timeout: "OTEL_EXPORTER_OTLP_LOGS_TIMEOUT",
    protocol: "OTEL_EXPORTER_OTLP_LOGS_PROTOCOL",
    compression: "OTEL_EXPORTER_OTLP_LOGS_COMPRESSION",
    insecure: "OTEL_EXPORTER_OTLP_LOGS_INSECURE",
    ca: "OTEL_EXPORTER_OTLP_LOGS_CERTIFICATE",
    cert: "OTEL_EXPORTER_OTLP_LOGS_CLIENT_CERTIFICATE",
    key: "OTEL_EXPORTER_OTLP_LOGS_CLIENT_KEY",
};

const ENDPOINT: &str = "OTEL_EXPORTER_OTLP_ENDPOINT";
const CERT: &str = "OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE";
const KEY: &str = "OTEL_EXPORTER_OTLP_CLIENT_KEY";

impl Settings {
    /// Reads the variables through `get`. `service` is the default service name.
    pub fn read(service: &str, get: &dyn Fn(&str) -> Option<String>) -> (Settings, Vec<Warning>) {
        let mut vars = Variables::new(get);
        let disabled =
            one(&mut vars, "OTEL_SDK_DISABLED", &["true", "false"], "it is not disabled") == Some("true");
        let mut settings = Settings {
            resource: Vec::new(),
            traces: None,
            metrics: None,
            logs: None,
            propagators: Vec::new(),
        };
        if !disabled {
            settings.traces = traces(&mut vars);
            settings.metrics = metrics(&mut vars);
            settings.logs = logs(&mut vars);
        }
        // Without an export, these variables have no effect, so no warnings about them are needed.
        if settings.exports() {
            settings.resource = resource(&mut vars, service);
            settings.propagators = propagators(&mut vars);
        }
        (settings, vars.into_warnings())
    }

    /// Whether anything is exported.
    pub fn exports(&self) -> bool {
        self.traces.is_some() || self.metrics.is_some() || self.logs.is_some()
    }
}

/// Reads a variable that has no version for single signals and accepts only these words.
fn one(vars: &mut Variables<'_>, name: &str, words: &[&'static str], used: &str) -> Option<&'static str> {
    vars.word([name, name], words, used)
}

fn traces(vars: &mut Variables<'_>) -> Option<Traces> {
    let target = target(vars, &TRACES)?;
    Some(Traces {
        target,
        batching: batching(
            vars,
            [
                "OTEL_BSP_SCHEDULE_DELAY",
                "OTEL_BSP_EXPORT_TIMEOUT",
                "OTEL_BSP_MAX_QUEUE_SIZE",
                "OTEL_BSP_MAX_EXPORT_BATCH_SIZE",
            ],
            DEFAULT_SPAN_DELAY_MS,
        ),
        sampling: sampling(vars),
    })
}

fn logs(vars: &mut Variables<'_>) -> Option<Logs> {
    let target = target(vars, &LOGS)?;
    Some(Logs {
        target,
        batching: batching(
            vars,
            [
                "OTEL_BLRP_SCHEDULE_DELAY",
                "OTEL_BLRP_EXPORT_TIMEOUT",
                "OTEL_BLRP_MAX_QUEUE_SIZE",
                "OTEL_BLRP_MAX_EXPORT_BATCH_SIZE",
            ],
            DEFAULT_LOG_DELAY_MS,
        ),
    })
}

fn metrics(vars: &mut Variables<'_>) -> Option<Metrics> {
    let target = target(vars, &METRICS)?;
    one(vars, "OTEL_EXPORTER_OTLP_METRICS_TEMPORALITY_PREFERENCE", &["cumulative"], "cumulative");
    Some(Metrics {
        target,
        interval: millis(vars, ["OTEL_METRIC_EXPORT_INTERVAL"; 2], DEFAULT_METRIC_INTERVAL_MS),
        timeout: millis(vars, ["OTEL_METRIC_EXPORT_TIMEOUT"; 2], DEFAULT_EXPORT_TIMEOUT_MS),
    })
}

/// The collector of a signal. `None` if the signal is not exported.
fn target(vars: &mut Variables<'_>, signal: &Signal) -> Option<Target> {
    let exporter = one(vars, signal.exporter, &["otlp", "none"], "the same as if it were not set");
    let named = vars.first([signal.endpoint, ENDPOINT]);
    match (exporter, &named) {
        (Some("none"), _) | (None, None) => return None,
        _ => {}
    }
    let is_http = is_http(vars, [signal.protocol, "OTEL_EXPORTER_OTLP_PROTOCOL"]);
    let default = if is_http { DEFAULT_HTTP_ENDPOINT } else { DEFAULT_GRPC_ENDPOINT };
    let (name, value) = named.unwrap_or((ENDPOINT, default.to_owned()));
    // An endpoint without a scheme means TLS, unless this variable says otherwise.
    let insecure = !value.contains("://")
        && vars.word([signal.insecure, "OTEL_EXPORTER_OTLP_INSECURE"], &["true", "false"], "false")
            == Some("true");
    let endpoint = match endpoint(&value, insecure) {
        Ok(endpoint) => endpoint,
        Err(expected) => {
            // The part before an `@` may contain a password.
            let shown = value.rsplit_once('@').map_or(value.as_str(), |(_, host)| host);
            vars.warn(name, shown, expected, "nothing is exported");
            return None;
        }
    };
    // The endpoint of one signal is the whole URL. That of all signals is its beginning.
    let http_path = is_http.then(|| {
        let query = endpoint.query().map(|query| format!("?{query}")).unwrap_or_default();
        match name {
            ENDPOINT => format!("{}{}{query}", endpoint.path().trim_end_matches('/'), signal.path),
            _ => format!("{}{query}", endpoint.path()),
        }
    });
    vars.word([signal.compression, "OTEL_EXPORTER_OTLP_COMPRESSION"], &["none"], "none");
    let tls = (endpoint.scheme_str() == Some("https")).then(|| collector_tls(vars, signal));
    Some(Target {
        endpoint,
        http_path,
        tls,
        headers: headers(vars, [signal.headers, "OTEL_EXPORTER_OTLP_HEADERS"]),
        timeout: millis(vars, [signal.timeout, "OTEL_EXPORTER_OTLP_TIMEOUT"], DEFAULT_TIMEOUT_MS),
    })
}

/// Whether the protocol is HTTP. Collectors accept protobuf on the same port as JSON.
fn is_http(vars: &mut Variables<'_>, names: [&str; 2]) -> bool {
    let is_http = vars.first(names).is_some_and(|(_, value)| value.to_ascii_lowercase().starts_with("http"));
    vars.word(names, &["grpc", "http/protobuf"], if is_http { "http/protobuf" } else { "grpc" });
    is_http
}

/// The files for an encrypted connection. A certificate without its key, or a key alone, is not used.
fn collector_tls(vars: &mut Variables<'_>, signal: &Signal) -> CollectorTls {
    let ca_file = vars.first([signal.ca, "OTEL_EXPORTER_OTLP_CERTIFICATE"]).map(|(_, path)| path.into());
    let identity = match (vars.first([signal.cert, CERT]), vars.first([signal.key, KEY])) {
        (Some((_, cert)), Some((_, key))) => Some((cert.into(), key.into())),
        (Some((name, value)), None) | (None, Some((name, value))) => {
            vars.warn(name, &value, &format!("both {CERT} and {KEY}"), "no client certificate");
            None
        }
        (None, None) => None,
    };
    CollectorTls { ca_file, identity }
}

/// Parses `http://host:port` and `https://host:port`. `host:port` alone means https, unless it is `insecure`.
/// The error describes the expected form.
fn endpoint(value: &str, insecure: bool) -> Result<Uri, &'static str> {
    const EXPECTED: &str = "http://HOST:PORT or https://HOST:PORT";
    let with_scheme = match (value.contains("://"), insecure) {
        (true, _) => value.to_owned(),
        (false, true) => format!("http://{value}"),
        (false, false) => format!("https://{value}"),
    };
    let uri: Uri = with_scheme.parse().map_err(|_| EXPECTED)?;
    if uri.authority().is_some_and(|authority| authority.as_str().contains('@')) {
        return Err("an address without a user; credentials go into OTEL_EXPORTER_OTLP_HEADERS");
    }
    match uri.scheme_str() {
        Some("http" | "https") if uri.host().is_some_and(|host| !host.is_empty()) => Ok(uri),
        _ => Err(EXPECTED),
    }
}

fn headers(vars: &mut Variables<'_>, names: [&str; 2]) -> MetadataMap {
    let mut headers = MetadataMap::new();
    let Some((name, value)) = vars.first(names) else { return headers };
    let (pairs, mut wrong) = pairs(&value);
    for (key, value) in pairs {
        let parsed = MetadataKey::<Ascii>::from_bytes(key.to_ascii_lowercase().as_bytes())
            .ok()
            .zip(MetadataValue::<Ascii>::try_from(&value).ok());
        match parsed {
            Some((key, value)) => _ = headers.insert(key, value),
            None => _ = wrong.get_or_insert(key),
        }
    }
    if let Some(wrong) = wrong {
        // Header values are often passwords, so the warning names the wrong entry without its value.
        vars.warn(name, &wrong, "NAME=VALUE,NAME=VALUE", "the others");
    }
    headers
}

fn millis(vars: &mut Variables<'_>, names: [&str; 2], default: u64) -> Duration {
    Duration::from_millis(vars.number(names, default, 1..=MAX_MS))
}

/// `names` are the variables for delay, timeout, queue length and batch size.
fn batching(vars: &mut Variables<'_>, names: [&str; 4], delay: u64) -> Batching {
    let [delay_name, timeout_name, queue_name, batch_name] = names;
    let queue = vars.number([queue_name; 2], DEFAULT_QUEUE, 1..=MAX_QUEUE);
    let batch = vars.number([batch_name; 2], DEFAULT_BATCH.min(queue), 1..=queue);
    let whole = |number| usize::try_from(number).expect("at most 100,000");
    Batching {
        delay: millis(vars, [delay_name; 2], delay),
        timeout: millis(vars, [timeout_name; 2], DEFAULT_EXPORT_TIMEOUT_MS),
        queue: whole(queue),
        batch: whole(batch),
    }
}

fn sampling(vars: &mut Variables<'_>) -> Sampling {
    const WORDS: [&str; 6] = [
        "always_on",
        "always_off",
        "traceidratio",
        "parentbased_always_on",
        "parentbased_always_off",
        "parentbased_traceidratio",
    ];
    let word = one(vars, "OTEL_TRACES_SAMPLER", &WORDS, "parentbased_always_on");
    let word = word.unwrap_or("parentbased_always_on");
    let root = word.strip_prefix("parentbased_");
    let share = match root.unwrap_or(word) {
        "always_off" => 0.0,
        "traceidratio" => vars.share("OTEL_TRACES_SAMPLER_ARG", 1.0),
        _ => 1.0,
    };
    Sampling { parent_based: root.is_some(), share }
}

fn resource(vars: &mut Variables<'_>, service: &str) -> Vec<(String, String)> {
    const NAME: &str = "OTEL_RESOURCE_ATTRIBUTES";
    const SERVICE: &str = "service.name";
    let given = vars.text(NAME).unwrap_or_default();
    let (mut resource, wrong) = pairs(&given);
    if wrong.is_some() {
        // OpenTelemetry requires to ignore all attributes if one is invalid, because an incomplete
        // description is misleading.
        vars.warn(NAME, &given, "NAME=VALUE,NAME=VALUE, values percent-encoded", "none of it");
        resource.clear();
    }
    if let Some(name) = vars.text("OTEL_SERVICE_NAME") {
        resource.retain(|(key, _)| key != SERVICE);
        resource.push((SERVICE.to_owned(), name));
    }
    if resource.iter().all(|(key, _)| key != SERVICE) {
        resource.push((SERVICE.to_owned(), service.to_owned()));
    }
    resource
}

fn propagators(vars: &mut Variables<'_>) -> Vec<Propagator> {
    const NAME: &str = "OTEL_PROPAGATORS";
    let Some(value) = vars.text(NAME) else {
        return vec![Propagator::TraceContext, Propagator::Baggage];
    };
    let mut found = Vec::new();
    for word in value.split(',').map(str::trim) {
        let propagator = match word.to_ascii_lowercase().as_str() {
            "tracecontext" => Propagator::TraceContext,
            "baggage" => Propagator::Baggage,
            "none" | "" => continue,
            _ => {
                vars.warn(NAME, &value, "tracecontext, baggage or none", "what is known of it");
                continue;
            }
        };
        if !found.contains(&propagator) {
            found.push(propagator);
        }
    }
    found
}

#[cfg(test)]
mod tests;
