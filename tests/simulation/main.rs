//! Runs a whole cluster in one deterministic process: with simulated network, disks, clocks and random
//! numbers, with faults from a seed, and with a checker for anomalies.
//!
//! ```text
//!   plan (seed) ──► cluster: controllers, brokers, clients on a simulated network
//!                     ▲ nemesis (fault injector): kills, power cuts, network splits, slow links, full and
//!                     │ failing disks, and the faults of kinds.rs
//!                     └─► history ──► heal, drain ──► checker ──► anomalies
//! ```
//! To repeat a run, set its seed: `THALWEG_SIM_SEED=7 cargo test -p thalweg-tests --test simulation one_run
//! -- --nocapture`. `THALWEG_SIM_SHOW=info` (or debug, trace) also prints the log of the services.
//! `THALWEG_SIM_FAULTS=flipped-bit,old-copy` enables exactly these kinds of [`kinds::FaultKind`], except in
//! the tests of planted bugs. With `THALWEG_SIM_TRANSACTIONS=1` every seed has transactions, not only every
//! second. With `THALWEG_SIM_TIER=1` every seed has an object store, with `THALWEG_SIM_QUEUES=1` queues, and with
//! `THALWEG_SIM_BACKUPS=1` restore points. With `THALWEG_SIM_MIRROR=1` every seed runs two clusters with a
//! mirror instead (`mirror_run.rs`).

// `determinism.rs` replaces functions of the C library with Linux system calls.
#![cfg(target_os = "linux")]

mod bug_search;
mod checker;
mod child;
mod cluster;
mod credentials;
mod determinism;
mod dice;
mod drill;
mod kinds;
mod mirror_run;
mod nemesis;
mod net;
mod plan;
mod planted;
mod run;
mod run_state;
mod trace;
mod workload;

use kinds::FaultKind;
use plan::{Outcome, Plan, Profile, Takeover};
use std::env;
use std::time::{Duration, Instant};
use tracing::level_filters::LevelFilter;

// The allocator of the released program. With that of the C library, a run takes longer.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Seeds of the fixed set, which has at least two simulated hours and 600 faults.
const SET: std::ops::RangeInclusive<u64> = 1..=24;
/// The environment variable that gives every seed two clusters and a mirror.
const MIRROR: &str = "THALWEG_SIM_MIRROR";

/// Runs one plan: the plan of a parent process, the seed in `THALWEG_SIM_SEED` (with faults for
/// `THALWEG_SIM_SECONDS`), or a short default.
#[test]
fn one_run() {
    if let Ok(text) = env::var(child::PLAN) {
        let plan = Plan::decode(&text).expect("a parent process writes valid plans");
        child::report(&run::run(&plan, LevelFilter::OFF));
        return;
    }
    let number = |name| env::var(name).ok().map(|text| text.parse().expect("a number"));
    let mut plan = plan_of_set(number("THALWEG_SIM_SEED").unwrap_or(1));
    plan.faults_for = match (number("THALWEG_SIM_SECONDS"), env::var("THALWEG_SIM_SEED")) {
        (Some(seconds), _) => Duration::from_secs(seconds),
        (None, Ok(_)) => plan.faults_for,
        (None, Err(_)) => Duration::from_secs(5),
    };
    if let Ok(name) = env::var("THALWEG_SIM_PROFILE") {
        let names =
            "mixed, blackouts, volumes, coordinators, files, restores, replaced, catch-up or balancing";
        plan = plan.with_profile(Profile::named(&name).expect(names));
    }
    plan.brokers = number("THALWEG_SIM_BROKERS").map_or(plan.brokers, |brokers| brokers as usize);
    plan.controllers = number("THALWEG_SIM_CONTROLLERS").map_or(plan.controllers, |number| number as usize);
    plan.planted = env::var("THALWEG_SIM_PLANTED").ok();
    if let Some(name) = &plan.planted {
        plan.safeguards_disabled = planted::stored_plan(planted::bug_named(name)).safeguards_disabled;
    }
    let show = env::var("THALWEG_SIM_SHOW").map_or(LevelFilter::OFF, |text| text.parse().expect("a level"));
    let begun = determinism::real_now();
    let outcome = run::run(&plan, show);
    describe(&plan, &outcome);
    println!(
        "{:.1} s of real time, digest {:016x}",
        (determinism::real_now() - begun).as_secs_f64(),
        outcome.digest
    );
    assert_eq!(outcome.anomalies, [""; 0], "seed {}", plan.seed);
}

/// Returns the plan of a seed. Its kinds of faults are those of `THALWEG_SIM_FAULTS`, or all.
fn plan_of_set(seed: u64) -> Plan {
    let named = env::var("THALWEG_SIM_FAULTS").ok();
    let named = named.map(|names| FaultKind::list(&names).expect("names from kinds.rs, or none"));
    let plan = Plan::of_set(seed, named.unwrap_or_else(|| FaultKind::ALL.to_vec()));
    let is_set = |name| env::var_os(name).is_some();
    let plan = Plan {
        transactions: plan.transactions || is_set("THALWEG_SIM_TRANSACTIONS"),
        queues: plan.queues || is_set("THALWEG_SIM_QUEUES"),
        schemas: plan.schemas || is_set("THALWEG_SIM_SCHEMAS"),
        delays: plan.delays || is_set("THALWEG_SIM_DELAYS"),
        tier: plan.tier || is_set("THALWEG_SIM_TIER"),
        backups: plan.backups || is_set("THALWEG_SIM_BACKUPS"),
        ..plan
    };
    if is_set(MIRROR) { plan.with_mirror() } else { plan }
}

/// Runs these seeds with a shorter phase of faults than usual. None may show an anomaly.
fn run_briefly(seeds: impl IntoIterator<Item = u64>, faults_for: Duration) {
    let mut plans = seeds.into_iter().map(|seed| Plan { faults_for, ..plan_of_set(seed) });
    let mut broken = Vec::new();
    child::run_all(
        || plans.next(),
        |plan, outcome| {
            describe(&plan, &outcome);
            if !outcome.anomalies.is_empty()
                || outcome.faults == 0
                || outcome.acknowledged == 0
                || (plan.queues && outcome.deliveries == 0)
                || (plan.schemas && outcome.schemas < 5)
                || (plan.delays && outcome.delayed.min(outcome.conditions) < 5)
                || (plan.backups && outcome.restores == 0)
            {
                broken.push(plan.seed);
            }
        },
    );
    let seconds = faults_for.as_secs();
    assert_eq!(broken, [0; 0], "repeat these seeds with `THALWEG_SIM_SECONDS={seconds} just replay SEED`");
}

/// Seed 2 has groups and transactions, and seed 5 has power cuts.
#[test]
#[ignore = "slow"]
fn a_few_seeds_show_no_anomaly() {
    run_briefly([2, 5], Duration::from_secs(20));
}

#[test]
#[ignore = "slow"]
fn producers_that_outlive_their_cluster_lose_nothing_in_the_next_one() {
    let (profile, groups, transactions) = (Profile::Replaced, false, false);
    let outcome = child::run(&Plan { profile, groups, transactions, ..Plan::new(1) });
    assert_eq!(outcome.anomalies, [""; 0]);
    assert!(outcome.acknowledged >= 30, "{outcome:?}");
}

#[test]
#[ignore = "slow"]
fn a_follower_that_restarts_while_it_catches_up_misses_no_deletion() {
    let plan = Plan { profile: Profile::CatchUp, groups: false, transactions: false, ..Plan::new(1) };
    assert_eq!(child::run(&plan).anomalies, [""; 0]);
}

/// Runs a seed of this profile. Each has its own test, and so its own processor and time limit.
fn run_profile(profile: Profile, seed: u64) {
    assert_eq!(Plan::of_set(seed, FaultKind::ALL.to_vec()).profile, profile);
    run_briefly([seed], Duration::from_secs(50));
}

#[test]
#[ignore = "slow"]
fn restored_controllers_show_no_anomaly() {
    run_profile(Profile::Restores, 4);
}

#[test]
#[ignore = "slow"]
fn empty_disks_show_no_anomaly() {
    run_profile(Profile::Volumes, 6);
}

#[test]
#[ignore = "slow"]
fn damaged_files_show_no_anomaly() {
    run_profile(Profile::Files, 7);
}

#[test]
#[ignore = "slow"]
fn failing_coordinators_show_no_anomaly() {
    run_profile(Profile::Coordinators, 9);
}

#[test]
#[ignore = "slow"]
fn moving_replicas_show_no_anomaly() {
    run_profile(Profile::Balancing, 8);
}

/// Runs two clusters with a seed that has this takeover.
fn run_mirror(takeover: Takeover, seed: u64) {
    let plan = Plan { faults_for: Duration::from_secs(40), ..plan_of_set(seed).with_mirror() };
    assert_eq!(plan.mirror, Some(takeover));
    let outcome = child::run(&plan);
    describe(&plan, &outcome);
    assert_eq!(
        outcome.anomalies, [""; 0],
        "repeat with `{MIRROR}=1 THALWEG_SIM_SECONDS=40 just replay {seed}`"
    );
    assert!(outcome.faults > 0 && outcome.transactions > 0 && outcome.commits > 0, "{outcome:?}");
}

#[test]
#[ignore = "slow"]
fn a_planned_promotion_of_a_mirror_shows_no_anomaly() {
    run_mirror(Takeover::Planned, 2);
}

#[test]
#[ignore = "slow"]
fn a_failover_and_a_failback_show_no_anomaly() {
    run_mirror(Takeover::Forced, 3);
}

/// This seed has restored controllers.
#[test]
#[ignore = "slow"]
fn a_repaired_mirror_shows_no_anomaly() {
    run_mirror(Takeover::AfterRepairs, 4);
}

/// The same seed must give the same run, including every network segment and log line.
#[test]
#[ignore = "long: needs a release build"]
fn a_seed_can_be_replayed() {
    let plan = |seed| Plan {
        faults_for: Duration::from_secs(40),
        trace_network: true,
        queues: true,
        schemas: true,
        delays: true,
        backups: true,
        ..Plan::new(seed)
    };
    let (once, again, other) = (child::run(&plan(1)), child::run(&plan(1)), child::run(&plan(2)));
    assert!(once.events > 1_000, "the trace is empty: {once:?}");
    assert_eq!(once, again);
    assert_ne!(once.digest, other.digest);
}

/// Runs many seeds, which must show no anomaly: for `THALWEG_SIM_MINUTES` of real time, or the fixed set.
#[test]
#[ignore = "long: needs a release build"]
fn no_seed_shows_an_anomaly() {
    let minutes = env::var("THALWEG_SIM_MINUTES").ok().map(|text| text.parse().expect("a number of minutes"));
    let first = env::var("THALWEG_SIM_FIRST_SEED").map_or(*SET.start(), |text| text.parse().expect("a seed"));
    let end = minutes.map(|minutes: u64| Instant::now() + Duration::from_secs(minutes * 60));
    let mut seeds = first..;
    let next = || {
        let more = end.map_or_else(|| SET.contains(&seeds.start), |end| Instant::now() < end);
        if more { seeds.next().map(plan_of_set) } else { None }
    };
    let mut total = Outcome::default();
    let mut broken = Vec::new();
    child::run_all(next, |plan, outcome| {
        describe(&plan, &outcome);
        total.simulated += outcome.simulated;
        total.faults += outcome.faults;
        total.sent += outcome.sent;
        total.acknowledged += outcome.acknowledged;
        total.read += outcome.read;
        total.commits += outcome.commits;
        total.transactions += outcome.transactions;
        total.deliveries += outcome.deliveries;
        total.schemas += outcome.schemas;
        total.delayed += outcome.delayed;
        total.conditions += outcome.conditions;
        total.restores += outcome.restores;
        if !outcome.anomalies.is_empty() {
            broken.push(plan.seed);
            total.anomalies.extend(outcome.anomalies);
        }
    });
    println!(
        "in all: {:.2} simulated hours, {} faults, {} records sent, {} acknowledged as durable, {} read, {} offsets and {} transactions \
         committed, {} deliveries, {} schemas, {} delayed records, {} conditional writes, {} restores, {} anomalies",
        total.simulated.as_secs_f64() / 3600.0,
        total.faults,
        total.sent,
        total.acknowledged,
        total.read,
        total.commits,
        total.transactions,
        total.deliveries,
        total.schemas,
        total.delayed,
        total.conditions,
        total.restores,
        total.anomalies.len()
    );
    assert_eq!(broken, [0; 0], "these seeds show anomalies");
    assert!(total.simulated >= Duration::from_secs(7_200) && total.faults >= 600, "the set is too small");
    assert!(total.transactions > 0, "no transaction was committed");
    if env::var_os(MIRROR).is_some() {
        // These runs have none of the workloads below.
        return;
    }
    assert!(total.deliveries > 0, "no queue has delivered a record");
    assert!(total.schemas > 0, "no schema was registered");
    assert!(total.restores > 0, "no restore point was restored");
    assert!(
        total.delayed > 0 && total.conditions > 0,
        "no record was delayed, or no conditional write has won"
    );
}

fn describe(plan: &Plan, outcome: &Outcome) {
    println!(
        "seed {}: {} simulated seconds, {} faults, {} records sent, {} acknowledged as durable, {} read, {} offsets and {} transactions \
         committed, {} deliveries, {} schemas, {} delayed records, {} conditional writes, {} restores, {} anomalies",
        plan.seed,
        outcome.simulated.as_secs(),
        outcome.faults,
        outcome.sent,
        outcome.acknowledged,
        outcome.read,
        outcome.commits,
        outcome.transactions,
        outcome.deliveries,
        outcome.schemas,
        outcome.delayed,
        outcome.conditions,
        outcome.restores,
        outcome.anomalies.len()
    );
    for anomaly in outcome.anomalies.iter().take(20) {
        println!("    {anomaly}");
    }
}
