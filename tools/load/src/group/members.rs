//! `thalweg-load group members`: many members join one group; then some leave one after the other.

use super::member::{AssignmentChange, Member};
use super::{create_topic, delete_groups, group_name, stubs};
use crate::args::MembersBench;
use crate::detailed_report::DetailedReport;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use thalweg_cli_common::connect::refused;
use thalweg_cli_common::error::CliError;
use thalweg_cli_common::global::Global;
use thalweg_cli_records::bench::report::{CpuMeter, Report, Samples};
use thalweg_client::{Admin, Client, proto};
use tokio::sync::watch;
use tokio::task::JoinSet;

/// Maximum time that the server holds a heartbeat.
const HOLD: Duration = Duration::from_secs(10);
/// After this time without a change, ask the coordinator whether the group is stable.
const QUIET: Duration = Duration::from_millis(300);
/// How often this is checked.
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// Time limit for a stable group.
const STABLE_TIMEOUT: Duration = Duration::from_secs(120);

/// The owner of each partition, as the members report it.
#[derive(Default)]
struct Ownership {
    owners: BTreeMap<i32, usize>,
    joined: usize,
    last_join: Option<Instant>,
    last_move: Option<Instant>,
    /// Number of partitions that members had to give up.
    given_up: u64,
}

type Shared = Arc<Mutex<Ownership>>;

fn with_ownership<T>(ownership: &Shared, at: impl FnOnce(&mut Ownership) -> T) -> T {
    at(&mut ownership.lock())
}

/// Runs the benchmark.
pub async fn run(global: &Global, client: &Client, args: &MembersBench) -> Result<DetailedReport, CliError> {
    let topic = create_topic(client, args.partitions, args.replication_factor).await?;
    let report = measure(global, client, args, &topic).await;
    client.admin().delete_and_purge_topic(&topic).await.map_err(|error| refused(error, Some(&topic)))?;
    report
}

async fn measure(
    global: &Global,
    client: &Client,
    args: &MembersBench,
    topic: &str,
) -> Result<DetailedReport, CliError> {
    let admin = client.admin();
    let stubs = stubs(global, client, args.members)?;
    let (group, ownership) = (group_name(client, "members").await?, Shared::default());
    let (leave, leaving) = watch::channel(None::<usize>);
    let partitions = args.partitions.unsigned_abs() as usize;
    let meter = CpuMeter::start(&admin).await?;
    let mut tasks = JoinSet::new();
    for index in 0..args.members {
        let id = format!("member-{index:06}");
        let member =
            Member::new(stubs[index % stubs.len()].clone(), &group, id, topic, Duration::from_secs(45));
        tasks.spawn(run_member(member, index, Arc::clone(&ownership), leaving.clone()));
    }
    let begun = Instant::now();
    until_stable(&admin, &group, &ownership, args.members, partitions, &mut tasks).await?;
    let (last_join, last_move) =
        with_ownership(&ownership, |ownership| (ownership.last_join, ownership.last_move));
    let last_join = last_join.unwrap_or(begun);
    let stable = last_move.unwrap_or(begun).saturating_duration_since(last_join);

    let (mut samples, mut disturbed) = (Samples::default(), 0);
    for nth in 0..args.leaves.min(args.members.saturating_sub(1)) {
        // Members leave in the order of their index, so this one has not left yet.
        let had = with_ownership(&ownership, |ownership| {
            ownership.given_up = 0;
            ownership
                .owners
                .iter()
                .filter(|(_, owner)| **owner == nth)
                .map(|(one, _)| *one)
                .collect::<Vec<_>>()
        });
        let begun = Instant::now();
        // The partitions have no owner from the moment the member leaves.
        with_ownership(&ownership, |ownership| ownership.owners.retain(|_, owner| *owner != nth));
        if leave.send(Some(nth)).is_err() {
            return Err(CliError::failed("all members have stopped"));
        }
        until_owned(&ownership, partitions, &mut tasks).await?;
        let last_move = with_ownership(&ownership, |ownership| ownership.last_move).unwrap_or(begun);
        if !had.is_empty() {
            samples.add(last_move.saturating_duration_since(begun));
        }
        tokio::time::sleep(QUIET).await;
        disturbed += with_ownership(&ownership, |ownership| ownership.given_up);
    }
    let usage = meter.stop().await?;
    let spread = with_ownership(&ownership, |ownership| {
        let mut counts: BTreeMap<usize, u64> = BTreeMap::new();
        ownership.owners.values().for_each(|owner| *counts.entry(*owner).or_default() += 1);
        (counts.values().min().copied().unwrap_or(0), counts.values().max().copied().unwrap_or(0))
    });
    // All other members leave too, because a group with members cannot be deleted.
    if leave.send(Some(usize::MAX)).is_ok() {
        while let Some(ended) = tasks.join_next().await {
            ended.map_err(|died| CliError::failed(format_args!("a member panicked: {died}")))??;
        }
    }
    delete_groups(&admin, &[group]).await?;
    let report = Report {
        case: "members",
        records: 0,
        bytes: 0,
        usage,
        latency: samples.percentiles(),
        end_to_end: None,
    };
    let details = vec![
        ("members", args.members as f64),
        ("partitions", f64::from(args.partitions)),
        ("all_joined_after_ms", last_join.saturating_duration_since(begun).as_secs_f64() * 1e3),
        ("stable_after_last_join_ms", stable.as_secs_f64() * 1e3),
        ("partitions_of_others_that_paused", disturbed as f64),
        ("fewest_partitions_of_a_member_with_any", spread.0 as f64),
        ("most_partitions_of_a_member", spread.1 as f64),
    ];
    Ok(DetailedReport { report, details })
}

/// Runs a member: it follows its assignment until it must leave.
async fn run_member(
    mut member: Member,
    index: usize,
    ownership: Shared,
    mut leaving: watch::Receiver<Option<usize>>,
) -> Result<(), CliError> {
    let note = |moved: AssignmentChange, joins: bool| {
        let now = Instant::now();
        with_ownership(&ownership, |ownership| {
            if joins {
                ownership.joined += 1;
                ownership.last_join = Some(now);
            }
            if !moved.gained.is_empty() || !moved.given_up.is_empty() {
                ownership.last_move = Some(now);
            }
            ownership.given_up += moved.given_up.len() as u64;
            for partition in moved.given_up {
                if ownership.owners.get(&partition) == Some(&index) {
                    ownership.owners.remove(&partition);
                }
            }
            ownership.owners.extend(moved.gained.into_iter().map(|partition| (partition, index)));
        });
    };
    note(member.heartbeat(Duration::ZERO).await?, true);
    loop {
        let told = |leaves: &Option<usize>| *leaves == Some(index) || *leaves == Some(usize::MAX);
        // Cancelling the pending heartbeat is safe.
        let moved = tokio::select! {
            moved = member.heartbeat(HOLD) => Some(moved?),
            told = leaving.wait_for(told) => { drop(told); None }
        };
        match moved {
            Some(moved) => note(moved, false),
            None => return member.leave().await,
        }
    }
}

async fn until_stable(
    admin: &Admin,
    group: &str,
    ownership: &Shared,
    members: usize,
    partitions: usize,
    tasks: &mut JoinSet<Result<(), CliError>>,
) -> Result<(), CliError> {
    let begun = Instant::now();
    loop {
        check_members(tasks)?;
        let quiet = with_ownership(ownership, |ownership| {
            ownership.joined == members
                && ownership.owners.len() == partitions
                && ownership.last_move.is_none_or(|last| last.elapsed() > QUIET)
        });
        if quiet {
            let found = admin.describe_group(group).await.map_err(|error| refused(error, None))?;
            if found.state() == proto::GroupState::Stable {
                return Ok(());
            }
        }
        if begun.elapsed() > STABLE_TIMEOUT {
            let (joined, owned) =
                with_ownership(ownership, |ownership| (ownership.joined, ownership.owners.len()));
            return Err(CliError::failed(format_args!(
                "not stable within {} s: {joined} of {members} members joined, {owned} of {partitions} partitions have an owner",
                STABLE_TIMEOUT.as_secs()
            )));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

async fn until_owned(
    ownership: &Shared,
    partitions: usize,
    tasks: &mut JoinSet<Result<(), CliError>>,
) -> Result<(), CliError> {
    let begun = Instant::now();
    while with_ownership(ownership, |ownership| ownership.owners.len()) < partitions {
        check_members(tasks)?;
        if begun.elapsed() > STABLE_TIMEOUT {
            return Err(CliError::failed("the partitions of a member that left got no new owner"));
        }
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    Ok(())
}

/// Returns the error of a member that has failed.
fn check_members(tasks: &mut JoinSet<Result<(), CliError>>) -> Result<(), CliError> {
    while let Some(ended) = tasks.try_join_next() {
        ended.map_err(|died| CliError::failed(format_args!("a member panicked: {died}")))??;
    }
    Ok(())
}
