//! `thalweg-load group heartbeats`: measures the load of many idle members.

use super::member::Member;
use super::servers::ProcessMeter;
use super::{create_topic, delete_groups, group_name, stubs};
use crate::args::HeartbeatsBench;
use crate::detailed_report::DetailedReport;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};
use thalweg_cli_common::connect::refused;
use thalweg_cli_common::error::CliError;
use thalweg_cli_common::global::Global;
use thalweg_cli_records::bench::report::{CpuMeter, Report, Samples};
use thalweg_client::Client;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

/// Time to wait after the last join, until the groups are stable.
const SETTLE: Duration = Duration::from_secs(5);
/// Maximum number of members that join at the same time.
const MAX_CONCURRENT_JOINS: usize = 2_000;

/// State that all members share.
struct Shared {
    joined: AtomicU64,
    beats: AtomicU64,
    stop: AtomicBool,
    /// Limits concurrent joins, because this benchmark is about idle members.
    joining: Semaphore,
    hold: Duration,
}

/// Runs the benchmark.
pub async fn run(
    global: &Global,
    client: &Client,
    args: &HeartbeatsBench,
) -> Result<DetailedReport, CliError> {
    let topic = create_topic(client, args.partitions, args.replication_factor).await?;
    let report = measure(global, client, args, &topic).await;
    client.admin().delete_and_purge_topic(&topic).await.map_err(|error| refused(error, Some(&topic)))?;
    report
}

async fn measure(
    global: &Global,
    client: &Client,
    args: &HeartbeatsBench,
    topic: &str,
) -> Result<DetailedReport, CliError> {
    let admin = client.admin();
    let stubs = stubs(global, client, args.members)?;
    let name = group_name(client, "heartbeats").await?;
    let groups: Vec<String> = (0..args.groups).map(|index| format!("{name}-{index}")).collect();
    let shared = Arc::new(Shared {
        joined: AtomicU64::new(0),
        beats: AtomicU64::new(0),
        stop: AtomicBool::new(false),
        joining: Semaphore::new(MAX_CONCURRENT_JOINS),
        hold: Duration::from_millis(args.interval_ms),
    });
    let mut tasks = JoinSet::new();
    let begun = Instant::now();
    for index in 0..args.members {
        let group = &groups[index % groups.len()];
        let member = Member::new(
            stubs[index % stubs.len()].clone(),
            group,
            format!("member-{index:06}"),
            topic,
            Duration::from_secs(45),
        );
        tasks.spawn(run_member(member, Arc::clone(&shared)));
    }
    while shared.joined.load(Ordering::Relaxed) < args.members as u64 {
        check_members(&mut tasks)?;
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    let joined = begun.elapsed();
    tokio::time::sleep(SETTLE).await;

    let watched = ProcessMeter::start(&args.pids)?;
    let meter = CpuMeter::start(&admin).await?;
    let before = shared.beats.load(Ordering::Relaxed);
    tokio::time::sleep(Duration::from_secs_f64(args.seconds)).await;
    let beats = shared.beats.load(Ordering::Relaxed) - before;
    let usage = meter.stop().await?;
    let used = watched.map(ProcessMeter::stop).transpose()?;
    check_members(&mut tasks)?;

    shared.stop.store(true, Ordering::Relaxed);
    while let Some(ended) = tasks.join_next().await {
        ended.map_err(|died| CliError::failed(format_args!("a member panicked: {died}")))??;
    }
    delete_groups(&admin, &groups).await?;
    let mut details = vec![
        ("members", args.members as f64),
        ("groups", args.groups as f64),
        ("all_joined_after_seconds", joined.as_secs_f64()),
        ("heartbeats_per_second", beats as f64 / usage.seconds),
        ("broker_cores", usage.server / usage.seconds),
    ];
    if let Some(used) = used {
        details.push(("coordinator_cores", used.cores));
        details.push(("coordinator_resident_mb", used.resident_bytes as f64 / 1e6));
    }
    let report = Report {
        case: "heartbeats",
        records: 0,
        bytes: 0,
        usage,
        latency: Samples::default().percentiles(),
        end_to_end: None,
    };
    Ok(DetailedReport { report, details })
}

async fn run_member(mut member: Member, shared: Arc<Shared>) -> Result<(), CliError> {
    {
        let _turn = shared.joining.acquire().await.map_err(CliError::failed)?;
        member.heartbeat(Duration::ZERO).await?;
    }
    shared.joined.fetch_add(1, Ordering::Relaxed);
    while !shared.stop.load(Ordering::Relaxed) {
        member.heartbeat(shared.hold).await?;
        shared.beats.fetch_add(1, Ordering::Relaxed);
    }
    member.leave().await
}

fn check_members(tasks: &mut JoinSet<Result<(), CliError>>) -> Result<(), CliError> {
    match tasks.try_join_next() {
        None => Ok(()),
        Some(Ok(Err(error))) => Err(error),
        Some(Ok(Ok(()))) => Err(CliError::failed("a member stopped too early")),
        Some(Err(died)) => Err(CliError::failed(format_args!("a member panicked: {died}"))),
    }
}
