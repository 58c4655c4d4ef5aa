//! `thalweg-load scale`: measures the same operations with 1, 10 and 100 times as many topics. In a system that
//! scales, they cost the same each time.

mod beside;

use crate::args::ScaleBench;
use beside::{BesideData, Latencies, P99};
use futures_util::stream::{self, StreamExt, TryStreamExt};
use serde_json::{Value, json};
use std::time::{Duration, Instant};
use thalweg_cli_common::connect::{connect, refused};
use thalweg_cli_common::error::CliError;
use thalweg_cli_common::global::{Global, OutputFormat};
use thalweg_cli_common::output::{print_json, print_line, print_lines, table};
use thalweg_cli_records::bench::report::CpuMeter;
use thalweg_cli_records::bench::require_temporary;
use thalweg_client::{Admin, NewTopic};
use thalweg_runtime::config::HostPort;
use thalweg_types::access::{Operation, Resource};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// Number of topics that one call creates or deletes.
const PER_CALL: usize = 250;

/// The statistics for one number of topics.
struct Step {
    topics: usize,
    /// Topics created per second, for all topics of this step and for the last tenth of them.
    created: (f64, f64),
    deleted: Option<f64>,
    produce: Latencies,
    list: Duration,
    health: Duration,
    metrics: Option<Duration>,
    /// Resident memory of the brokers per topic, in KiB. Includes the partition's log.
    memory: f64,
}

/// Runs the steps on the cluster of `--bootstrap`. It should have no other load.
pub async fn run(global: &Global, args: &ScaleBench) -> Result<(), CliError> {
    let client = connect(global).await?;
    let admin = client.admin();
    let since_epoch = std::time::UNIX_EPOCH.elapsed().unwrap_or_default();
    let prefix = format!("bench-scale-{}", since_epoch.as_micros());
    for operation in [Operation::Write, Operation::Read] {
        require_temporary(&client, operation, Resource::topic(&prefix)).await?;
    }
    let empty = resident_bytes(&admin).await?;
    let mut steps: Vec<Step> = Vec::new();
    let mut names: Vec<String> = Vec::new();
    for step in 0..args.steps {
        let wanted = args.topics as usize * 10usize.pow(step);
        let new: Vec<String> = (names.len()..wanted).map(|number| format!("{prefix}-{number:07}")).collect();
        let created = create(&admin, args, &new).await?;
        names.extend(new);
        let listed = Instant::now();
        admin.list_topics().await.map_err(CliError::failed)?;
        let (list, asked) = (listed.elapsed(), Instant::now());
        admin.describe_cluster().await.map_err(CliError::failed)?;
        let health = asked.elapsed();
        let metrics = match &args.metrics {
            Some(endpoint) => Some(scrape(endpoint).await?),
            None => None,
        };
        let memory = (resident_bytes(&admin).await?.saturating_sub(empty)) as f64 / wanted as f64 / 1024.0;
        let produce = beside::measure(&client, args, &format!("{prefix}-extra-{wanted}")).await?;
        steps.push(Step { topics: wanted, created, deleted: None, produce, list, health, metrics, memory });
        if global.output == OutputFormat::Text {
            print_line(&format!("{wanted} topics are measured"))?;
        }
    }
    if !args.keep {
        // Delete in steps as well, the last topics first.
        for step in steps.iter_mut().rev() {
            let rest = names.split_off(step.topics / 10);
            step.deleted = Some(delete(&admin, args, &rest).await?);
        }
        delete(&admin, args, &names).await?;
    }
    match global.output {
        OutputFormat::Json => print_json(&steps.iter().map(Step::json).collect()),
        OutputFormat::Text => print_lines(table(&rows(&steps))),
    }
}

/// Creates topics with one partition each. Returns the rate of all, and that of the last tenth.
async fn create(admin: &Admin, args: &ScaleBench, names: &[String]) -> Result<(f64, f64), CliError> {
    let (begun, replication_factor) = (Instant::now(), args.replication_factor);
    let calls: Vec<_> = names
        .chunks(PER_CALL)
        .map(|names| {
            let topic =
                |name: &String| NewTopic::new(name).partitions(1).replication_factor(replication_factor);
            let (admin, topics) = (admin.clone(), names.iter().map(topic).collect::<Vec<_>>());
            async move {
                let count = topics.len();
                for topic in admin.create_topics(topics).await.map_err(|error| refused(error, None))? {
                    topic.map_err(|error| refused(error, None))?;
                }
                Ok::<_, CliError>((count, begun.elapsed()))
            }
        })
        .collect();
    let done: Vec<(usize, Duration)> =
        stream::iter(calls).buffer_unordered(args.callers as usize).try_collect().await?;
    // Calls that run at the same time also end together, so they count together.
    let last: Vec<_> =
        done.iter().rev().take(done.len().div_ceil(10).next_multiple_of(args.callers as usize)).collect();
    let before = done.len().checked_sub(last.len() + 1).map_or(Duration::ZERO, |before| done[before].1);
    let end = begun.elapsed();
    let last: usize = last.iter().map(|(count, _)| count).sum();
    let rate = |count: usize, took: Duration| count as f64 / took.as_secs_f64().max(f64::MIN_POSITIVE);
    Ok((rate(names.len(), end), rate(last, end.saturating_sub(before))))
}

/// Deletes topics. Returns the rate.
async fn delete(admin: &Admin, args: &ScaleBench, names: &[String]) -> Result<f64, CliError> {
    let begun = Instant::now();
    let calls: Vec<_> = names
        .chunks(PER_CALL)
        .map(|names| {
            let (admin, names) = (admin.clone(), names.to_vec());
            async move {
                for topic in
                    admin.delete_and_purge_topics(&names).await.map_err(|error| refused(error, None))?
                {
                    topic.map_err(|error| refused(error, None))?;
                }
                Ok::<_, CliError>(())
            }
        })
        .collect();
    stream::iter(calls).buffered(args.callers as usize).try_collect::<Vec<()>>().await?;
    Ok(names.len() as f64 / begun.elapsed().as_secs_f64())
}

async fn create_one(admin: &Admin, args: &ScaleBench, name: &str) -> Result<(), CliError> {
    let topic = NewTopic::new(name).partitions(1).replication_factor(args.replication_factor);
    admin.create_topic(topic).await.map(drop).map_err(|error| refused(error, Some(name)))
}

async fn resident_bytes(admin: &Admin) -> Result<u64, CliError> {
    Ok(CpuMeter::start(admin).await?.stop().await?.server_resident_bytes)
}

/// Reads the metrics of a server. Returns how long that took.
async fn scrape(endpoint: &HostPort) -> Result<Duration, CliError> {
    let begun = Instant::now();
    let failed = |error| CliError::failed(format_args!("{endpoint} does not return its metrics: {error}"));
    let mut stream = TcpStream::connect((endpoint.host.as_str(), endpoint.port)).await.map_err(failed)?;
    let request = format!("GET /metrics HTTP/1.1\r\nHost: {endpoint}\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).await.map_err(failed)?;
    let mut response = Vec::new();
    stream.read_to_end(&mut response).await.map_err(failed)?;
    if response.starts_with(b"HTTP/1.1 200") {
        return Ok(begun.elapsed());
    }
    Err(CliError::failed(format_args!("{endpoint} does not serve metrics")))
}

impl Step {
    fn json(&self) -> Value {
        let data = self.produce.beside_data.as_ref();
        json!({
            "topics": self.topics,
            "created_per_second": self.created.0,
            "created_per_second_at_the_end": self.created.1,
            "deleted_per_second": self.deleted,
            "produce_p99_us": self.produce.creation.alone,
            "produce_p99_us_while_topics_are_created": self.produce.creation.beside,
            "produce_p99_ratio_while_topics_are_created": self.produce.creation.ratio(),
            "created_per_second_one_by_one": self.produce.created,
            "produce_p99_us_beside_a_reader": data.map(|data| data.reader.beside),
            "produce_p99_ratio_beside_a_reader": data.map(|data| data.reader.ratio()),
            "reader_mb_per_second": data.map(|data| data.read / 1e6),
            "produce_p99_us_while_segments_are_deleted": data.map(|data| data.deletion.beside),
            "produce_p99_ratio_while_segments_are_deleted": data.map(|data| data.deletion.ratio()),
            "produce_p99_us_beside_compaction": data.map(|data| data.compaction.beside),
            "produce_p99_ratio_beside_compaction": data.map(|data| data.compaction.ratio()),
            "list_ms": self.list.as_secs_f64() * 1e3,
            "health_ms": self.health.as_secs_f64() * 1e3,
            "metrics_ms": self.metrics.map(|took| took.as_secs_f64() * 1e3),
            "kib_per_topic": self.memory,
        })
    }
}

/// One column for each step, so that the statistics of a line can be compared.
fn rows(steps: &[Step]) -> Vec<Vec<String>> {
    let row = |name: &str, statistic: &dyn Fn(&Step) -> String| {
        let statistics = steps.iter().map(statistic);
        std::iter::once(name.to_owned()).chain(statistics).collect::<Vec<_>>()
    };
    let millis = |took: Duration| format!("{:.1}", took.as_secs_f64() * 1e3);
    let beside = |name: &str, statistic: &dyn Fn(&BesideData) -> String| {
        row(name, &|step| step.produce.beside_data.as_ref().map_or("-".to_owned(), statistic))
    };
    let p99 = |p99: P99| format!("{:.2} ({:.2}x)", p99.beside / 1e3, p99.ratio());
    vec![
        row("topics", &|step| step.topics.to_string()),
        row("created per second", &|step| format!("{:.0}", step.created.0)),
        row("  the last tenth", &|step| format!("{:.0}", step.created.1)),
        row("deleted per second", &|step| step.deleted.map_or("-".to_owned(), |rate| format!("{rate:.0}"))),
        row("produce p99, ms", &|step| format!("{:.2}", step.produce.creation.alone / 1e3)),
        row("  while topics are created", &|step| p99(step.produce.creation)),
        row("    one by one, per second", &|step| format!("{:.0}", step.produce.created)),
        beside("  beside a reader", &|data| p99(data.reader)),
        beside("    which reads GB/s", &|data| format!("{:.2}", data.read / 1e9)),
        beside("  while segments are deleted", &|data| p99(data.deletion)),
        beside("  beside compaction", &|data| p99(data.compaction)),
        row("topic list, ms", &|step| millis(step.list)),
        row("cluster health, ms", &|step| millis(step.health)),
        row("metrics, ms", &|step| step.metrics.map_or("-".to_owned(), millis)),
        row("KiB per topic", &|step| format!("{:.1}", step.memory)),
    ]
}
