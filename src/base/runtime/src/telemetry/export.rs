//! [`Export`]: the export tasks, one for each signal, built from the settings.

use std::sync::Arc;
use std::time::Duration;

use opentelemetry_proto::tonic::resource::v1::Resource;
use opentelemetry_sdk::trace::SdkTracerProvider;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use super::counts::{Counts, Reason, Signal};
use super::log_export::LogLayer;
use super::otlp_exporter::{Collector, OtlpExporter, Payload};
use super::queue::Queue;
use super::settings::{Batching, Logs, Metrics, Settings, Target, Traces};
use super::{ServiceInfo, log_export, metrics, spans, wire};
use crate::observe::Registry;
use crate::{Shutdown, SystemClock};

/// All export tasks. They end when this value is dropped. [`end`](Export::end) lets them export the rest
/// first.
#[derive(Debug)]
pub(super) struct Export {
    closing: Shutdown,
    tasks: JoinSet<()>,
    tracer_provider: Option<SdkTracerProvider>,
}

/// What the export tasks share.
struct ExportBuilder {
    resource: Resource,
    counts: Arc<Counts>,
    closing: Shutdown,
    collectors: Vec<Arc<Collector>>,
}

impl Export {
    /// Starts the export tasks. The returned layer belongs into the log's subscriber; it exists only if the
    /// log is exported. `registry` is the source of the exported metrics, and also gets the metrics of the
    /// export itself.
    pub(super) fn begin(
        settings: &Settings,
        about: ServiceInfo,
        registry: Option<&Registry>,
    ) -> (Export, Option<LogLayer>) {
        let counts = Arc::new(Counts::default());
        if let Some(registry) = registry {
            registry.add_process(Arc::clone(&counts) as _);
        }
        let closing = Shutdown::new();
        let resource = wire::resource(&resource_attributes(&settings.resource, about));
        let mut builder =
            ExportBuilder { resource, counts, closing: closing.clone(), collectors: Vec::new() };
        let mut tasks = JoinSet::new();
        let tracer_provider = settings.traces.as_ref().map(|traces| builder.traces(traces, &mut tasks));
        let lines = settings.logs.as_ref().map(|logs| builder.logs(logs, &mut tasks));
        if let Some((metrics, registry)) = settings.metrics.as_ref().zip(registry) {
            builder.metrics(metrics, registry.clone(), &mut tasks);
        }
        (Export { closing, tasks, tracer_provider }, lines)
    }

    /// The tracer provider, if spans are exported.
    pub(super) fn tracer_provider(&self) -> Option<&SdkTracerProvider> {
        self.tracer_provider.as_ref()
    }

    /// Exports the remaining data, for at most `deadline`.
    pub(super) async fn end(mut self, deadline: Duration) {
        self.closing.trigger();
        let finished = async { while self.tasks.join_next().await.is_some() {} };
        if timeout(deadline, finished).await.is_err() {
            tracing::warn!(?deadline, "some telemetry was not exported before the process ended");
        }
    }
}

/// The resource attributes from the environment variables, and defaults for the missing ones.
fn resource_attributes(given: &[(String, String)], about: ServiceInfo) -> Vec<(String, String)> {
    let mut resource_attributes = given.to_vec();
    let own = [
        ("service.version", about.version),
        ("service.instance.id", crate::process::process_id()),
        ("telemetry.sdk.language", "rust"),
        ("telemetry.sdk.name", "opentelemetry"),
    ];
    for (key, value) in own {
        if resource_attributes.iter().all(|(known, _)| known != key) {
            resource_attributes.push((key.to_owned(), value.to_owned()));
        }
    }
    resource_attributes
}

impl ExportBuilder {
    /// An exporter for one signal. Signals with the same endpoint and certificates share a connection, and
    /// its log messages about failures.
    fn exporter(&mut self, signal: Signal, target: &Target) -> OtlpExporter {
        let known = self.collectors.iter().find(|known| known.is_of(target)).cloned();
        let collector = known.unwrap_or_else(|| {
            let new = Collector::new(target);
            self.collectors.push(Arc::clone(&new));
            new
        });
        OtlpExporter::new(collector, signal, target, Arc::clone(&self.counts), self.closing.clone())
    }

    fn traces(&mut self, settings: &Traces, tasks: &mut JoinSet<()>) -> SdkTracerProvider {
        let exporter = self.exporter(Signal::Traces, &settings.target);
        let queue = self.queue(Signal::Traces, settings.batching, exporter, spans::request, tasks);
        spans::provider(settings.sampling, queue)
    }

    fn logs(&mut self, settings: &Logs, tasks: &mut JoinSet<()>) -> LogLayer {
        let exporter = self.exporter(Signal::Logs, &settings.target);
        LogLayer(self.queue(Signal::Logs, settings.batching, exporter, log_export::request, tasks))
    }

    /// Makes a queue, and starts the task that exports its items.
    fn queue<T: Send + 'static, P: Payload>(
        &self,
        signal: Signal,
        batching: Batching,
        mut exporter: OtlpExporter,
        request: fn(Vec<T>, &Resource) -> P,
        tasks: &mut JoinSet<()>,
    ) -> Arc<Queue<T>> {
        let queue = Queue::new(signal, batching, Arc::clone(&self.counts));
        let (resource, closing) = (self.resource.clone(), self.closing.clone());
        let waiting = Arc::clone(&queue);
        tasks.spawn(async move {
            while let Some(batch) = waiting.next(&closing).await {
                let items = batch.len() as u64;
                exporter.export(request(batch, &resource), items, batching.timeout).await;
            }
        });
        queue
    }

    fn metrics(&mut self, settings: &Metrics, registry: Registry, tasks: &mut JoinSet<()>) {
        let mut exporter = self.exporter(Signal::Metrics, &settings.target);
        let (resource, closing, counts) =
            (self.resource.clone(), self.closing.clone(), Arc::clone(&self.counts));
        let (interval, limit) = (settings.interval, settings.timeout);
        let start = nanos();
        tasks.spawn(async move {
            loop {
                tokio::select! {
                    () = sleep(interval) => {}
                    () = closing.triggered() => {}
                }
                let last = closing.is_triggered();
                let until = Instant::now() + limit;
                let window = metrics::Window { start, now: nanos() };
                for (request, series) in metrics::requests(registry.gather(), window, &resource) {
                    let items = series as u64;
                    if Instant::now() >= until || exporter.is_delayed() {
                        counts.dropped(Signal::Metrics, Reason::Undelivered, items);
                        continue;
                    }
                    // Failed metrics are not retried, because the next export contains newer values.
                    exporter.export(request, items, Duration::ZERO).await;
                }
                if last {
                    return;
                }
            }
        });
    }
}

fn nanos() -> u64 {
    u64::try_from(SystemClock.now_nanos()).unwrap_or(0)
}
