//! The telemetry of a process: its log, and the export of spans, metrics and log lines over OTLP.
//!
//! ```text
//!   events ──► filter ─┬─► lines on stderr
//!                      └─► LogLayer ──► Queue ─┐
//!   spans, of RPCs and below ─────────► Queue ─┼─► OtlpExporter ──► Collector (gRPC or HTTP)
//!   Registry::gather, by the clock ────────────┘
//! ```
//!
//! Telemetry is exported only if the standard `OTEL_*` variables ask for it. Otherwise there is no export
//! task, no tracer and no log layer. The export never blocks the service: its queues are bounded, and what
//! does not fit is dropped and counted.

mod collector_tls;
mod counts;
mod export;
mod http_transport;
mod log;
mod log_export;
mod metrics;
mod otlp_exporter;
mod outage_log;
mod queue;
mod retry;
pub mod settings;
mod spans;
mod variables;
mod wire;

use std::sync::OnceLock;
use std::time::Duration;

use opentelemetry::global;
use opentelemetry::propagation::{TextMapCompositePropagator, TextMapPropagator};
use opentelemetry::trace::TracerProvider;
use opentelemetry_sdk::propagation::{BaggagePropagator, TraceContextPropagator};
use opentelemetry_sdk::trace::SdkTracer;

use crate::observe::Registry;
pub use collector_tls::CollectorTls;
pub use counts::FAMILIES;
use export::Export;
pub use log::{DEFAULT_LOG_FILTER, LogError, LogFormat, LogHandle, init_logging};
use settings::{Propagator, Settings, Warning};

/// The time limit for exporting the rest when the process ends.
pub const FLUSH_DEADLINE: Duration = Duration::from_secs(3);

/// The log filter of commands that are not servers. It shows only problems with telemetry.
const COMMAND_LOG_FILTER: &str = "off,thalweg_runtime::telemetry=warn";

/// The tracer of the gRPC servers. Empty if no spans are exported.
static SERVER_TRACER: OnceLock<SdkTracer> = OnceLock::new();

/// How telemetry names the process.
#[derive(Clone, Copy, Debug)]
pub struct ServiceInfo {
    /// The default of `service.name`, such as `thalweg-broker`. The `OTEL_*` variables can override it.
    pub service: &'static str,
    /// The program's version.
    pub version: &'static str,
}

/// The telemetry of a process. Call [`end`](Telemetry::end) before the process ends. Otherwise the data that
/// is not exported yet is lost.
#[derive(Debug)]
pub struct Telemetry {
    export: Option<Export>,
}

impl Telemetry {
    /// Sets up a server's log, and the exports that the environment asks for. Call it once in a process,
    /// inside a tokio runtime. `format` and `filter` work as in [`init_logging`].
    pub fn of_server(
        about: ServiceInfo,
        format: LogFormat,
        filter: &str,
        registry: &Registry,
    ) -> Result<(Telemetry, LogHandle), LogError> {
        let (settings, warnings) = Settings::read(about.service, &environment);
        let (export, lines) = begin(&settings, about, Some(registry));
        let log = log::install(format, filter, lines)?;
        install(&settings, export.as_ref());
        log_settings(&settings, &warnings);
        Ok((Telemetry { export }, log))
    }

    /// Sets up the export of spans for a command that ends by itself, if the environment asks for it. Such a
    /// command has no log. Only problems with telemetry are written to stderr.
    pub fn of_command(about: ServiceInfo) -> Telemetry {
        let (mut settings, warnings) = Settings::read(about.service, &environment);
        (settings.metrics, settings.logs) = (None, None);
        let (export, _) = begin(&settings, about, None);
        if export.is_some() || !warnings.is_empty() {
            // If this fails, a log is already installed, which serves as well.
            _ = init_logging(LogFormat::Text, COMMAND_LOG_FILTER);
            install(&settings, export.as_ref());
            log_settings(&settings, &warnings);
        }
        Telemetry { export }
    }

    /// Exports the remaining data, within [`FLUSH_DEADLINE`].
    pub async fn end(self) {
        if let Some(export) = self.export {
            export.end(FLUSH_DEADLINE).await;
        }
    }
}

/// The tracer of the gRPC servers, if spans are exported.
pub(crate) fn server_tracer() -> Option<SdkTracer> {
    SERVER_TRACER.get().cloned()
}

fn environment(name: &str) -> Option<String> {
    std::env::var_os(name).map(|value| value.to_string_lossy().into_owned())
}

fn begin(
    settings: &Settings,
    about: ServiceInfo,
    registry: Option<&Registry>,
) -> (Option<Export>, Option<log_export::LogLayer>) {
    if !settings.exports() {
        return (None, None);
    }
    let (export, lines) = Export::begin(settings, about, registry);
    (Some(export), lines)
}

/// Installs the tracer globally, so that all code that uses the OpenTelemetry API can make spans.
fn install(settings: &Settings, export: Option<&Export>) {
    let Some(provider) = export.and_then(Export::tracer_provider) else { return };
    _ = SERVER_TRACER.set(provider.tracer("thalweg-runtime"));
    global::set_tracer_provider(provider.clone());
    global::set_text_map_propagator(propagator(&settings.propagators));
}

fn propagator(propagators: &[Propagator]) -> TextMapCompositePropagator {
    let each = propagators.iter().map(|propagator| -> Box<dyn TextMapPropagator + Send + Sync> {
        match propagator {
            Propagator::TraceContext => Box::new(TraceContextPropagator::new()),
            Propagator::Baggage => Box::new(BaggagePropagator::new()),
        }
    });
    TextMapCompositePropagator::new(each.collect())
}

fn log_settings(settings: &Settings, warnings: &[Warning]) {
    for Warning { variable, value, expected, used } in warnings {
        tracing::warn!(variable, value, expected, used, "an OpenTelemetry variable cannot be used");
    }
    let endpoint = |target: Option<&settings::Target>| target.map(|target| target.endpoint.to_string());
    if settings.exports() {
        tracing::info!(
            traces = endpoint(settings.traces.as_ref().map(|traces| &traces.target)),
            metrics = endpoint(settings.metrics.as_ref().map(|metrics| &metrics.target)),
            logs = endpoint(settings.logs.as_ref().map(|logs| &logs.target)),
            "exporting telemetry"
        );
    }
}

#[cfg(test)]
mod tests;
