//! `thalweg-load group commits`: measures offset commits of one partition each, from many concurrent callers.

use super::subscribed_member::Member;
use super::{Stub, connection, delete_groups, group_name, stubs};
use crate::args::CommitsBench;
use crate::detailed_report::DetailedReport;
use crate::unary::{Call, call_all, empty_calls};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use thalweg_cli_args::bench::Until;
use thalweg_cli_common::error::CliError;
use thalweg_cli_common::global::Global;
use thalweg_cli_records::bench::BenchTopic;
use thalweg_cli_records::bench::report::{CpuMeter, Report};
use thalweg_client::{Client, proto};
use tokio::sync::{Mutex, watch};
use tonic::Status;

/// Duration of the warm-up of connections, leases and files.
const WARM_UP: Duration = Duration::from_secs(1);

/// Runs the benchmark.
pub async fn run(global: &Global, client: &Client, args: &CommitsBench) -> Result<DetailedReport, CliError> {
    if args.callers == 0 || args.callers > 4096 {
        return Err(CliError::usage("--callers must be between 1 and 4096"));
    }
    let topic = BenchTopic::open(client, &args.common).await?;
    let report = measure(global, client, args, &topic).await;
    topic.close().await?;
    report
}

async fn measure(
    global: &Global,
    client: &Client,
    args: &CommitsBench,
    topic: &BenchTopic,
) -> Result<DetailedReport, CliError> {
    let until = args.common.until()?;
    let empty_rate = empty_calls(&connection(global, &global.bootstrap[0])?, args.callers, until).await?;
    let admin = client.admin();
    let mut stubs = stubs(global, client, 1)?;
    while stubs.len() < args.connections {
        stubs.extend(self::stubs(global, client, 1)?);
    }
    let name = group_name(client, "commits").await?;
    let groups: Vec<String> =
        (0..args.groups.unwrap_or(args.callers).max(1)).map(|index| format!("{name}-{index}")).collect();
    let made = AtomicUsize::new(0);
    let make = || {
        let index = made.fetch_add(1, Ordering::Relaxed);
        Commit {
            stub: stubs[index % stubs.len()].clone(),
            request: proto::CommitOffsetsRequest {
                group_id: groups[index % groups.len()].clone(),
                offsets: vec![proto::OffsetToCommit {
                    topic: topic.name.clone(),
                    partition: (index % topic.partitions.max(1) as usize) as i32,
                    leader_epoch: Some(0),
                    ..Default::default()
                }],
                ..Default::default()
            },
        }
    };
    let members = if args.members { args.callers } else { 0 };
    let in_a_group = members.div_ceil(groups.len());
    if in_a_group > topic.partitions.max(1) as usize {
        let message = format_args!("{in_a_group} members of a group need --partitions {in_a_group} or more");
        return Err(CliError::usage(message));
    }
    let missing = watch::Sender::new(members);
    let joins = (0..members).map(|index| {
        Member::join(stubs[index % stubs.len()].clone(), &groups[index % groups.len()], &topic.name, &missing)
    });
    let members = futures_util::future::try_join_all(joins).await;
    let members = members.map_err(|status| CliError::failed(status.message()))?;
    let members: Vec<_> = members.into_iter().map(|member| Arc::new(Mutex::new(member))).collect();
    let member = || Arc::clone(&members[made.fetch_add(1, Ordering::Relaxed) % args.callers]);
    let run = async |until| {
        if args.members {
            call_all(args.callers, until, member).await
        } else {
            call_all(args.callers, until, make).await
        }
    };
    run(Until::Elapsed(WARM_UP)).await?;
    made.store(0, Ordering::Relaxed);
    let meter = CpuMeter::start(&admin).await?;
    let (commits, samples) = run(until).await?;
    let usage = meter.stop().await?;
    for member in members {
        if let Some(member) = Arc::into_inner(member) {
            member.into_inner().leave().await;
        }
    }
    delete_groups(&admin, &groups).await?;
    let rate = commits as f64 / usage.seconds;
    let report = Report {
        case: "commits",
        records: commits,
        bytes: 0,
        usage,
        latency: samples.percentiles(),
        end_to_end: None,
    };
    let details = vec![
        ("callers", args.callers as f64),
        ("groups", groups.len() as f64),
        ("commits_per_second", rate),
        ("empty_calls_per_second", empty_rate),
        ("ratio_to_empty_calls", rate / empty_rate),
    ];
    Ok(DetailedReport { report, details })
}

/// A unary commit of one caller. The offset is always 0, because the topic is empty. Each commit is written.
struct Commit {
    stub: Stub,
    request: proto::CommitOffsetsRequest,
}

impl Call for Commit {
    async fn call(&mut self) -> Result<(), Status> {
        let response = self.stub.commit_offsets(self.request.clone()).await?.into_inner();
        match response.results.into_iter().find_map(|result| result.error) {
            None => Ok(()),
            Some(error) => Err(Status::failed_precondition(error.message)),
        }
    }
}
