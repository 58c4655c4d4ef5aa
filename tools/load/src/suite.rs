//! `thalweg-load suite`: runs the measurements of produce, fetch and latency, and compares them with the limits of the
//! machine.

mod cases;
mod replicated;
pub mod transactions;

use crate::args::{SuiteBench, UnaryBench};
use crate::detailed_report::{DetailedReport, Details};
use crate::limits::{self, Limits};
use crate::unary;
use cases::{Case, Cases};
use serde_json::{Value, json};
use thalweg_cli_args::bench::{Common, FetchBench, LatencyBench, ProduceBench};
use thalweg_cli_common::connect::connect;
use thalweg_cli_common::error::CliError;
use thalweg_cli_common::global::{Global, OutputFormat};
use thalweg_cli_common::output::{print_json, print_line};
use thalweg_cli_records::bench::report::{Percentiles, Report};
use thalweg_cli_records::bench::{BenchTopic, fetch, latency, produce};
use thalweg_client::{Acks, Client};

struct Suite<'a> {
    global: &'a Global,
    client: Client,
    seconds: f64,
    replication_factor: i32,
    partitions: i32,
    idle_partitions: i32,
    before_each: Option<&'a str>,
    results: Vec<Value>,
}

/// Runs all benchmarks against the brokers of `--bootstrap`. The brokers should have no other load.
pub async fn run(global: &Global, args: &SuiteBench) -> Result<(), CliError> {
    let client = connect(global).await?;
    let dir = args.limits.scratch_dir.clone();
    let mut suite = Suite {
        global,
        client,
        seconds: args.seconds,
        replication_factor: args.replication_factor,
        partitions: args.partitions,
        idle_partitions: args.idle_partitions,
        before_each: args.before_each.as_deref(),
        results: Vec::new(),
    };
    suite.prepare().await?;
    let limits = tokio::task::spawn_blocking(move || limits::measure(&dir))
        .await
        .map_err(|error| CliError::failed(format_args!("the measurement of limits died: {error}")))??;
    if global.output == OutputFormat::Text {
        print_line(&limits.text())?;
    }
    match args.replication_factor {
        1 => suite.run(&Cases::standard(), &limits).await?,
        _ => suite.run_replicated(&Cases::standard(), &limits).await?,
    }
    if global.output == OutputFormat::Json {
        print_json(&json!({"limits": limits.json(), "cases": suite.results}))?;
    }
    Ok(())
}

impl Suite<'_> {
    async fn run(&mut self, cases: &Cases, limits: &Limits) -> Result<(), CliError> {
        let loopback_mb = limits.loopback_gb * 1_000.0;
        // Do not count the first run: on some machines, writing to new pages takes ten times as long.
        self.produce("warm-up", &cases.produce_cached, Acks::Leader).await?;
        let cached =
            self.produce("produce 1 KiB, acks=1, cached", &cases.produce_cached, Acks::Leader).await?;
        self.ratio("loopback TCP", cached.mb_per_second() / loopback_mb, 0.20)?;
        let small = self.produce("produce 100 B, acks=1, cached", &cases.produce_small, Acks::Leader).await?;
        self.ratio("3 M records/s", small.records_per_second() / 3e6, 1.0)?;
        let synced = self.produce("produce 1 KiB, acks=all, fsync", &cases.produce_synced, Acks::All).await?;
        self.ratio("cached produce", synced.mb_per_second() / cached.mb_per_second(), 0.5)?;

        let grouped = self
            .latency("64 appends of 4 KiB in flight, acks=all, fsync", &cases.in_flight, Acks::All)
            .await?;
        let ratio = grouped.records_per_second() / limits.grouped_appends;
        self.ratio("bare grouped write+fdatasync", ratio, 0.6)?;
        let p50 = |latency: Option<Percentiles>| latency.map_or(0.0, |l| l.p50);
        self.at_most("p50 to fdatasync's p50", p50(grouped.latency) / limits.fdatasync_p50_us, 3.0)?;

        let single = self
            .latency("1,000/s of 1 KiB, one at a time, acks=1, cached", &cases.single_cached, Acks::Leader)
            .await?;
        self.at_most("p50 us", p50(single.latency), 120.0)?;
        self.at_most("p99 us", single.latency.map_or(0.0, |l| l.p99), 400.0)?;
        self.at_most("p99 us to a waiting reader", single.end_to_end.map_or(0.0, |l| l.p99), 1000.0)?;

        let fetched = self.fetch(&cases.fetch).await?;
        self.ratio("loopback TCP", fetched.mb_per_second() / loopback_mb, 0.35)?;

        let case = &cases.unary.arguments;
        let args = UnaryBench { common: self.scaled(&case.common), acks: Acks::Leader, ..*case };
        let plain = unary::run(self.global, &self.client, &args).await?;
        let ratio = plain
            .details
            .iter()
            .find(|(name, _)| *name == "ratio_to_empty_calls")
            .map_or(0.0, |(_, ratio)| *ratio);
        self.show("plain records, unary, 64 callers", plain.report, plain.details)?;
        self.ratio("empty unary call", ratio, 0.6)
    }

    /// Runs the command of `--before-each`.
    async fn prepare(&self) -> Result<(), CliError> {
        let Some(command) = self.before_each else { return Ok(()) };
        let status = tokio::process::Command::new("sh").arg("-c").arg(command).status().await;
        match status {
            Ok(status) if status.success() => Ok(()),
            Ok(status) => {
                Err(CliError::failed(format_args!("--before-each {command:?} ended with {status}")))
            }
            Err(error) => {
                Err(CliError::failed(format_args!("--before-each {command:?} cannot run: {error}")))
            }
        }
    }

    /// Gives a case the partitions, replicas and duration of this run. A replicated topic needs two in-sync
    /// replicas, as in usual comparisons.
    fn scaled(&self, case: &Common) -> Common {
        let two_in_sync = (self.replication_factor > 1).then(|| "min.insync.replicas=2".to_owned());
        Common {
            partitions: self.partitions,
            replication_factor: self.replication_factor,
            configs: case.configs.iter().cloned().chain(two_in_sync).collect(),
            seconds: Some(self.seconds),
            ..case.clone()
        }
    }

    async fn produce(
        &mut self,
        name: &str,
        case: &Case<ProduceBench>,
        acks: Acks,
    ) -> Result<Report, CliError> {
        let args = ProduceBench { common: self.scaled(&case.arguments.common), acks, ..case.arguments };
        self.prepare().await?;
        let report = produce::run(&self.client, &args).await?;
        self.show(name, report, Details::new())?;
        Ok(report)
    }

    async fn latency(
        &mut self,
        name: &str,
        case: &Case<LatencyBench>,
        acks: Acks,
    ) -> Result<Report, CliError> {
        let args = LatencyBench { common: self.scaled(&case.arguments.common), acks, ..case.arguments };
        self.prepare().await?;
        let report = latency::run(&self.client, &args).await?;
        self.show(name, report, Details::new())?;
        Ok(report)
    }

    async fn fetch(&mut self, case: &Case<FetchBench>) -> Result<Report, CliError> {
        let common =
            Common { seconds: None, records: case.stored_records, ..self.scaled(&case.arguments.common) };
        let mut args = FetchBench { common, ..case.arguments };
        self.prepare().await?;
        let topic = BenchTopic::open(&self.client, &args.common).await?;
        fetch::measure(&self.client, &args, &topic).await?;
        // Read the new records again and again for the duration of the benchmark.
        args.common.records = None;
        args.common.seconds = Some(self.seconds);
        let report = fetch::measure(&self.client, &args, &topic).await;
        topic.close().await?;
        let report = report?;
        self.show("fetch 1 KiB, encoded batches, page cache", report, Details::new())?;
        Ok(report)
    }

    fn show(&mut self, name: &str, report: Report, details: Details) -> Result<(), CliError> {
        let report = DetailedReport { report, details };
        let mut value = report.json();
        value["name"] = json!(name);
        value["ratios"] = json!([]);
        self.results.push(value);
        if self.global.output == OutputFormat::Text {
            print_line(&format!("\n{name}"))?;
            report.print(self.global)?;
        }
        Ok(())
    }

    fn ratio(&mut self, to: &str, ratio: f64, at_least: f64) -> Result<(), CliError> {
        self.verdict(to, ratio, at_least, ratio >= at_least, "at least")
    }

    fn at_most(&mut self, to: &str, figure: f64, at_most: f64) -> Result<(), CliError> {
        self.verdict(to, figure, at_most, figure <= at_most, "at most")
    }

    fn verdict(
        &mut self,
        to: &str,
        figure: f64,
        goal: f64,
        reached: bool,
        word: &str,
    ) -> Result<(), CliError> {
        let verdict = json!({"to": to, "figure": figure, "goal": goal, "kind": word, "reached": reached});
        if let Some(ratios) = self.results.last_mut().and_then(|case| case["ratios"].as_array_mut()) {
            ratios.push(verdict);
        }
        if self.global.output == OutputFormat::Text {
            let mark = if reached { "reached" } else { "MISSED" };
            print_line(&format!("  => {to}: {figure:.2} ({word} {goal}: {mark})"))?;
        }
        Ok(())
    }
}
