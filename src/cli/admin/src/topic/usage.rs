//! `thalweg topic usage`: the sizes of topics, and their rates in one second.

use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use thalweg_cli_common::connect::refused;
use thalweg_cli_common::error::CliError;
use thalweg_cli_common::global::{Global, OutputFormat};
use thalweg_cli_common::output::{print_json, print_lines, table};
use thalweg_client::{Admin, proto};

/// The time between the two measurements.
const INTERVAL: Duration = Duration::from_secs(1);
/// The most topics in one request.
const MAX_TOPICS: usize = 1_000;

/// The usage of each topic on each broker, and when it was measured.
type Measured = BTreeMap<(String, i32), (proto::Usage, Instant)>;

/// The figures of one topic.
#[derive(Default)]
struct Figures {
    led_partitions: u32,
    /// Whether a partition has no leader that answers. The size is then not known.
    lacks_partitions: bool,
    log_bytes: u64,
    /// The size on the disks and in the object store.
    total_bytes: u64,
    offsets: u64,
    /// Whether the topic uses the object store, or has records there.
    uses_store: bool,
    remote_bytes: u64,
    upload_lag_bytes: u64,
    upload_lag_ms: u64,
    /// Records and bytes written, and records and bytes read.
    per_second: [f64; 4],
}

impl Figures {
    /// A sum over the partitions, unless it lacks some.
    fn known(&self, sum: u64) -> Option<u64> {
        (!self.lacks_partitions).then_some(sum)
    }
}

/// Shows these topics. Without names, shows all.
pub async fn run(global: &Global, admin: &Admin, names: &[String]) -> Result<(), CliError> {
    let topics = admin.describe_topics(names).await.map_err(|error| refused(error, None))?;
    let names = Vec::from_iter(topics.iter().map(|topic| topic.name.clone()));
    let before = measure(admin, &names).await?;
    tokio::time::sleep(INTERVAL).await;
    let mut figures: BTreeMap<String, Figures> =
        names.iter().map(|name| (name.clone(), Figures::default())).collect();
    for (key, (now, at)) in measure(admin, &names).await? {
        let sum = figures.entry(key.0.clone()).or_default();
        sum.led_partitions += now.led_partitions;
        sum.log_bytes += now.log_bytes;
        sum.total_bytes += now.total_bytes();
        sum.offsets += now.offsets;
        sum.remote_bytes += now.remote_bytes;
        sum.upload_lag_bytes += now.upload_lag_bytes;
        sum.upload_lag_ms = sum.upload_lag_ms.max(now.upload_lag_ms);
        let Some((earlier, since)) = before.get(&key) else { continue };
        let counters =
            |usage: &proto::Usage| [usage.records_in, usage.bytes_in, usage.records_out, usage.bytes_out];
        for (rate, (now, earlier)) in
            sum.per_second.iter_mut().zip(counters(&now).into_iter().zip(counters(earlier)))
        {
            *rate += now.saturating_sub(earlier) as f64 / (at - *since).as_secs_f64();
        }
    }
    for topic in &topics {
        let sum = figures.entry(topic.name.clone()).or_default();
        sum.lacks_partitions = (sum.led_partitions as usize) < topic.partitions.len();
        sum.uses_store = sum.remote_bytes > 0
            || topic.configs.get("remote.storage.enable").is_some_and(|value| value == "true");
        if sum.lacks_partitions {
            eprintln!(
                "note: some partitions of {} have no leader that answers, and are not counted",
                topic.name
            );
        }
    }
    match global.output {
        OutputFormat::Json => print_json(&figures.iter().map(to_json).collect()),
        OutputFormat::Text => print_lines(table(&to_rows(&figures))),
    }
}

/// The heading and the rows of the table. It has the object store's columns only if a topic uses the store.
fn to_rows(figures: &BTreeMap<String, Figures>) -> Vec<Vec<String>> {
    let has_store = figures.values().any(|sum| sum.uses_store);
    let mut head = vec!["TOPIC", "SIZE", "OFFSETS", "RECORDS IN/S", "MB IN/S", "RECORDS OUT/S", "MB OUT/S"];
    if has_store {
        head.extend(["REMOTE", "NOT UPLOADED", "UPLOAD LAG", "ON DISK"]);
    }
    let mut rows = vec![Vec::from_iter(head.into_iter().map(str::to_owned))];
    for topic in figures {
        let mut row = to_row(topic);
        if has_store {
            row.extend(store_cells(topic));
        }
        rows.push(row);
    }
    rows
}

async fn measure(admin: &Admin, names: &[String]) -> Result<Measured, CliError> {
    let mut measured = Measured::new();
    for some in names.chunks(MAX_TOPICS) {
        let brokers = admin.describe_usage(some).await.map_err(|error| refused(error, None))?;
        let at = Instant::now();
        for proto::BrokerUsage { broker_id, topics, .. } in brokers {
            measured.extend(topics.into_iter().map(|usage| ((usage.topic.clone(), broker_id), (usage, at))));
        }
    }
    Ok(measured)
}

fn to_json((name, figures): (&String, &Figures)) -> Value {
    let [records_in, bytes_in, records_out, bytes_out] = figures.per_second.map(|rate| rate.round() as u64);
    json!({
        "name": name,
        "log_bytes": figures.known(figures.log_bytes),
        "total_bytes": figures.known(figures.total_bytes),
        "offsets": figures.known(figures.offsets),
        "remote_bytes": figures.known(figures.remote_bytes),
        "upload_lag_bytes": figures.known(figures.upload_lag_bytes),
        "upload_lag_ms": figures.known(figures.upload_lag_ms),
        "records_in_per_second": records_in,
        "bytes_in_per_second": bytes_in,
        "records_out_per_second": records_out,
        "bytes_out_per_second": bytes_out,
    })
}

fn to_row((name, figures): (&String, &Figures)) -> Vec<String> {
    let [records_in, bytes_in, records_out, bytes_out] = figures.per_second;
    vec![
        name.clone(),
        figures.known(figures.total_bytes).map_or("unknown".to_owned(), megabytes),
        figures.known(figures.offsets).map_or("unknown".to_owned(), |offsets| offsets.to_string()),
        format!("{records_in:.0}"),
        format!("{:.2}", bytes_in / 1e6),
        format!("{records_out:.0}"),
        format!("{:.2}", bytes_out / 1e6),
    ]
}

fn megabytes(bytes: u64) -> String {
    format!("{:.1} MB", bytes as f64 / 1e6)
}

fn store_cells((_, figures): (&String, &Figures)) -> [String; 4] {
    let cell = |value: u64, divisor: f64, unit: &str| match figures.known(value) {
        _ if !figures.uses_store => "-".to_owned(),
        Some(value) => format!("{:.1} {unit}", value as f64 / divisor),
        None => "unknown".to_owned(),
    };
    [
        cell(figures.remote_bytes, 1e6, "MB"),
        cell(figures.upload_lag_bytes, 1e6, "MB"),
        cell(figures.upload_lag_ms, 1e3, "s"),
        figures.known(figures.log_bytes).map_or("unknown".to_owned(), megabytes),
    ]
}
