//! Rolling restarts: all processes of a cluster are restarted one after the other, as Kubernetes does it,
//! while producers and a consumer group run. One test keeps the version, the other upgrades from the last
//! release.
//!
//! | variable | what it does |
//! |---|---|
//! | `THALWEG_ROLL_ROUNDS` | number of restarts of each process, by default 1 |
//! | `THALWEG_OLD_BINARY` | path of the last release: `tools/build-release COMMIT` prints one |

mod features;
mod kafka;
mod load;
mod old_clients;
mod old_level;
mod readers;
mod times;
mod tls;

use crate::harness::{Cli, Cluster, Server, Setup, Store, eventually, program_under_test, released_program};
use crate::tiered;
use load::Load;
use readers::Readers;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use thalweg_proto::v1::OffsetSpec;
use times::Times;

const TOPIC: &str = "rolled";
const PARTITIONS: u32 = 6;
/// The highest feature level of the program under test.
const NEWEST: u64 = 20;
/// Kubernetes' grace period for brokers, as docs/guides/upgrade.md recommends.
const BROKER_GRACE: Duration = Duration::from_secs(60);
/// The grace period for all other processes.
const GRACE: Duration = Duration::from_secs(30);
/// Time limit until the cluster is healthy after a restart, even on a slow machine, in milliseconds.
const WHOLE_AGAIN_MS: &str = "90000";
/// Duration of the load before the first restart and after the last one.
const CALM: Duration = Duration::from_secs(3);

fn rounds() -> u32 {
    match std::env::var("THALWEG_ROLL_ROUNDS") {
        Ok(rounds) => rounds.parse().expect("THALWEG_ROLL_ROUNDS is a number"),
        Err(_) => 1,
    }
}

#[derive(Debug, Clone, Copy)]
enum Process {
    Controller(u64),
    Broker(i32),
    Coordinator(i32),
}

/// Returns the order of the restarts: controllers with the leader last, then brokers, then coordinators.
fn order(cluster: &Cluster) -> Vec<Process> {
    let leader = cluster.leading_controller();
    let mut controllers = cluster.controller_ids();
    controllers.sort_by_key(|id| *id == leader);
    let brokers = cluster.broker_ids().into_iter().map(Process::Broker);
    let coordinators = cluster.coordinator_ids().into_iter().map(Process::Coordinator);
    controllers.into_iter().map(Process::Controller).chain(brokers).chain(coordinators).collect()
}

fn server_of(cluster: &mut Cluster, process: Process) -> &mut Server {
    match process {
        Process::Controller(id) => cluster.controller(id),
        Process::Broker(id) => cluster.broker(id),
        Process::Coordinator(id) => cluster.coordinator(id),
    }
}

/// Stops a process, starts it again, and waits until the cluster is healthy. `program` replaces the process's
/// program.
fn restart(cluster: &mut Cluster, process: Process, program: Option<&Path>) {
    let begun = Instant::now();
    let grace = if matches!(process, Process::Broker(_)) { BROKER_GRACE } else { GRACE };
    let server = server_of(cluster, process);
    server.stop_within(grace);
    let stopped = begun.elapsed();
    if let Some(program) = program {
        server.set_program(Some(program.to_owned()));
    }
    server.start();
    server.await_health();
    let ready = begun.elapsed();
    cluster.cli(&["cluster", "health", "--timeout-ms", WHOLE_AGAIN_MS]).run().ok();
    println!(
        "{process:?}: stopped after {stopped:.2?}, ready after {ready:.2?}, all in sync after {:.2?}",
        begun.elapsed()
    );
}

fn start(program: Option<PathBuf>) -> Cluster {
    Cluster::start_with(Setup { program, ..setup() })
}

fn setup() -> Setup {
    Setup {
        coordinators: 2,
        controller_flags: vec!["--offsets-topic-partitions", "8"],
        metrics: true,
        ..Setup::default()
    }
}

/// Stops the load, and compares the written records with the stored ones and with those that the group has
/// read.
fn check(cluster: &Cluster, load: Load, readers: Readers) -> Times {
    let written = load.finish();
    let stored = cluster.read_all(TOPIC);
    written.check(&stored);
    let given = readers.finish(written.count());
    given.check(&stored);
    println!(
        "{} records written, each stored once and in order; the group was given {} twice; the longest time without a record was {:.2?}",
        written.count(),
        given.doubled(),
        given.longest_gap(),
    );
    given.assert_none_doubled();
    written.times()
}

#[test]
#[ignore = "slow"]
fn a_rolling_restart_loses_and_duplicates_nothing() {
    let mut cluster = start(None);
    cluster.create_topic(TOPIC, PARTITIONS, &[]);
    let readers = Readers::start(&cluster);
    let mut load = Load::start(&cluster.bootstrap());
    std::thread::sleep(CALM);
    load.begin("the roll");
    for round in 1..=rounds() {
        println!("round {round} of {}", rounds());
        for process in order(&cluster) {
            restart(&mut cluster, process, None);
        }
    }
    load.begin("after it");
    std::thread::sleep(CALM);
    let times = check(&cluster, load, readers);
    println!("{times}");
}

#[test]
#[ignore = "needs a released version in THALWEG_OLD_BINARY"]
fn a_rolling_upgrade_loses_and_duplicates_nothing() {
    let old = released_program();
    let new = program_under_test();
    let mut cluster = start(Some(old.clone()));
    cluster.create_topic(TOPIC, PARTITIONS, &[]);
    let readers = Readers::start(&cluster);
    let mut load = Load::start(&cluster.bootstrap());
    std::thread::sleep(CALM);
    load.begin("the upgrade");
    let before = level(&cluster);
    features::import_schema(&cluster, 10);
    for process in order(&cluster) {
        restart(&mut cluster, process, Some(&new));
        if before < NEWEST && matches!(process, Process::Broker(3)) {
            // The coordinators are the last processes that do not support the new level.
            let refused = cluster.cli(&["cluster", "features", "upgrade"]).run();
            assert_eq!(refused.code, 1, "{}", refused.text());
            for expected in ["coordinator 1 supports level", "coordinator 2 supports level"] {
                assert!(refused.stderr.contains(expected), "{}", refused.stderr);
            }
        }
        if matches!(process, Process::Broker(3)) {
            features::use_transactions(&cluster, "with-old-coordinators");
        }
    }
    assert_eq!(level(&cluster), before, "the level is unchanged");
    if before < NEWEST {
        let would = cluster.cli(&["cluster", "features", "upgrade", "--dry-run"]).run().ok();
        let expected = format!("can be raised from {before} to {NEWEST}");
        assert!(would.text().contains(&expected), "{}", would.text());
        assert_eq!(level(&cluster), before, "a dry run changes nothing");
    }
    features::use_all(&cluster, "at-the-old-level");
    features::import_schema(&cluster, 20);
    cluster.cli(&["cluster", "features", "upgrade"]).run().ok();
    assert_eq!(level(&cluster), NEWEST);
    load.begin("after it");
    features::use_all(&cluster, "at-the-new-level");
    old_clients::work(&cluster, &old);

    for process in [Process::Coordinator(1), Process::Broker(1)] {
        if before < NEWEST {
            // Versions without the new level are refused, with an error that explains it.
            let server = server_of(&mut cluster, process);
            server.stop_within(BROKER_GRACE);
            server.set_program(Some(old.clone()));
            server.spawn();
            // Some versions stop at once, others only after some time.
            let expected = format!("is at feature level {NEWEST}");
            eventually("an old version is refused", || {
                server.stderr_tail().contains(&expected).then_some(())
            });
            server.kill();
            server.set_program(Some(new.clone()));
            server.start();
            cluster.cli(&["cluster", "health", "--timeout-ms", WHOLE_AGAIN_MS]).run().ok();
        } else {
            // The level has not changed, so the older version can return.
            restart(&mut cluster, process, Some(&old));
            restart(&mut cluster, process, Some(&new));
        }
    }
    let lowered = cluster.cli(&["cluster", "features", "upgrade", "--level", "1"]).run();
    assert_eq!(lowered.code, 1);
    assert!(lowered.stderr.contains("never lowered"), "{}", lowered.stderr);

    // The next restart of each broker also gives it an object store. Then the old records move there.
    let store = Store::folder();
    cluster.broker_ids().into_iter().for_each(|id| cluster.broker(id).set_variables(store.variables()));
    kafka::gets_the_port(&mut cluster);
    tiered::alter(&cluster, TOPIC, &tiered::AT_ONCE);
    for partition in 0..PARTITIONS.cast_signed() {
        eventually("the old records have left the disk", || {
            (tiered::offset(cluster.endpoint(1), TOPIC, partition, OffsetSpec::EarliestLocal)? > 0)
                .then_some(())
        });
    }

    // Restart everything once more, with the new level in the controllers' storage.
    for id in cluster.controller_ids() {
        restart(&mut cluster, Process::Controller(id), None);
    }
    assert_eq!(level(&cluster), NEWEST);
    let times = check(&cluster, load, readers);
    println!("{times}");
}

/// Waits until all processes have reported their levels, and returns the cluster's feature level.
fn level(cluster: &Cluster) -> u64 {
    let begun = Instant::now();
    loop {
        let output = cluster.cli(&["cluster", "features", "-o", "json"]).run().ok();
        let features: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
        let processes = features["processes"].as_array().unwrap();
        assert_eq!(processes.len(), 8, "{features}");
        if processes.iter().all(|one| one["max_level"].is_number()) {
            return features["level"].as_u64().unwrap();
        }
        // A new leading controller knows all processes after one heartbeat.
        assert!(begun.elapsed() < Duration::from_secs(30), "{features}");
        std::thread::sleep(Duration::from_millis(200));
    }
}

#[test]
fn a_new_cluster_has_the_newest_feature_level() {
    let cluster = start(None);
    assert_eq!(level(&cluster), NEWEST);
    let text = cluster.cli(&["cluster", "features"]).run().ok().text();
    assert!(text.starts_with(&format!("FeatureLevel: {NEWEST}\tNewest: {NEWEST}\n")), "{text}");
    for process in ["controller 3", "broker 1", "coordinator 2"] {
        let line = text
            .lines()
            .find(|line| line.starts_with(process))
            .unwrap_or_else(|| panic!("{process}: {text}"));
        let expected = format!("1-{NEWEST} alive");
        assert_eq!(line.split_whitespace().skip(2).collect::<Vec<_>>().join(" "), expected, "{text}");
    }
    let again = cluster.cli(&["cluster", "features", "upgrade"]).run().ok().text();
    assert_eq!(again.trim(), format!("the feature level is {NEWEST} already"));
    let json = cluster.cli(&["cluster", "features", "upgrade", "--dry-run", "-o", "json"]).run().ok();
    let json: serde_json::Value = serde_json::from_slice(&json.stdout).unwrap();
    assert_eq!(json, serde_json::json!({"level": NEWEST, "previous_level": NEWEST, "dry_run": true}));
    for (level, why) in [(1, "never lowered"), (NEWEST + 1, "install a newer version first")] {
        let refused = cluster.cli(&["cluster", "features", "upgrade", "--level", &level.to_string()]).run();
        assert_eq!(refused.code, 1, "{}", refused.stderr);
        assert!(refused.stderr.contains(why) && refused.stderr.contains("hint: "), "{}", refused.stderr);
    }
    let nonsense = Cli::new(&["cluster", "features", "upgrade", "--level", "0"]).run();
    assert_eq!(nonsense.code, 2, "{}", nonsense.stderr);
}
