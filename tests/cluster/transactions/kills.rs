//! The programs of `examples/` that read a topic and write to two others in transactions. They and the
//! servers are killed at random. Every result must count exactly once, in order.
//!
//! | variable | what it does |
//! |---|---|
//! | `THALWEG_TRANSACTION_KILLS` | number of kills, by default 3 |

use crate::harness::{Cluster, ContinuousProducer, Pace, Random, await_group, eventually};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

const SOURCE: &str = "orders";
const RESULTS: [&str; 2] = ["invoices", "audit"];
const PARTITIONS: u32 = 3;
/// Default of `THALWEG_TRANSACTION_KILLS`.
const KILLS: u64 = 3;
/// Maximum time that a killed process is away, in milliseconds. It can return before or after its session
/// expires.
const GONE_MS: u64 = 12_000;
/// A wait after which something is wrong.
const LONG: Duration = Duration::from_secs(60);
/// Records to process between two kills.
const BETWEEN: usize = 200;

fn kills() -> u64 {
    match std::env::var("THALWEG_TRANSACTION_KILLS") {
        Ok(kills) => kills.parse().expect("THALWEG_TRANSACTION_KILLS is a number"),
        Err(_) => KILLS,
    }
}

#[test]
#[ignore = "slow"]
fn results_count_once_whatever_is_killed() {
    survive_kills(|cluster| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_exactly-once"));
        command.args([&cluster.bootstrap(), "billing", SOURCE]).args(RESULTS);
        command
    });
}

/// The same with a client that has only the stubs generated from the protos.
#[test]
#[ignore = "needs Python: examples/python/run.sh --build"]
fn results_count_once_with_unary_calls_from_python() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../examples/python");
    assert!(
        folder.join("gen/thalweg/v1/transaction_pb2.py").exists(),
        "run `examples/python/run.sh --build` first"
    );
    survive_kills(|cluster| {
        let mut command = Command::new(folder.join(".venv/bin/python"));
        command
            .arg("stubs/exactly_once.py")
            .arg(cluster.endpoint(1))
            .args(["--name", "billing", "--topic", SOURCE, "--to"]);
        command.args(RESULTS).args(["--partitions", &PARTITIONS.to_string()]);
        command.current_dir(&folder).env("PYTHONPATH", "gen");
        command
    });
}

/// A process to kill.
#[derive(Debug, Clone, Copy)]
enum Victim {
    Controller(u64),
    Broker(i32),
    Coordinator(i32),
    Program,
}

/// The program under test. If it ends by itself, it is started again, as by a cluster manager.
struct Program {
    command: Command,
    log: PathBuf,
    running: Option<Child>,
    /// How often it has ended by itself.
    ended: usize,
}

impl Program {
    fn new(command: Command, log: PathBuf) -> Program {
        let mut program = Program { command, log, running: None, ended: 0 };
        program.start();
        program
    }

    fn start(&mut self) {
        let log = std::fs::OpenOptions::new().create(true).append(true).open(&self.log).unwrap();
        self.command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log);
        self.running =
            Some(self.command.spawn().unwrap_or_else(|error| panic!("{:?}: {error}", self.command)));
    }

    fn restart_if_it_ended(&mut self) {
        if self.running.as_mut().is_some_and(|child| child.try_wait().unwrap().is_some()) {
            self.ended += 1;
            self.start();
        }
    }

    fn kill(&mut self) {
        if let Some(mut child) = self.running.take() {
            drop(child.kill());
            drop(child.wait());
        }
    }
}

impl Drop for Program {
    fn drop(&mut self) {
        self.kill();
        if std::thread::panicking() {
            let text = std::fs::read_to_string(&self.log).unwrap_or_default();
            let lines: Vec<&str> = text.lines().collect();
            eprintln!("--- last lines of the program: {:#?}", &lines[lines.len().saturating_sub(30)..]);
        }
    }
}

fn survive_kills(command: impl Fn(&Cluster) -> Command) {
    let mut cluster = Cluster::with_groups();
    let mut random = Random::from_env("THALWEG_KILL_SEED");
    for topic in [SOURCE].iter().chain(&RESULTS) {
        cluster.create_topic(topic, PARTITIONS, &[]);
    }
    let home = tempfile::tempdir().unwrap();
    let bootstrap = cluster.bootstrap();
    let producer = ContinuousProducer::start(&bootstrap, None, SOURCE, PARTITIONS, "order", Pace::EVEN);
    let mut program = Program::new(command(&cluster), home.path().join("log"));
    for round in 0..kills() {
        await_progress(&cluster, &mut program);
        let victim = match (round, random.below(8)) {
            // A short run kills the program, a coordinator and a broker. The fourth kill hits a controller.
            (0, _) | (4.., 0 | 1) => Victim::Program,
            (1, _) | (4.., 2 | 3) => Victim::Coordinator(random.choose(&cluster.coordinator_ids())),
            (2, _) | (4.., 4..=6) => Victim::Broker(random.choose(&cluster.broker_ids())),
            _ => Victim::Controller(random.choose(&cluster.controller_ids())),
        };
        let gone = Duration::from_millis(random.below(GONE_MS));
        println!("kill {round}: {victim:?} for {gone:.2?}");
        match victim {
            Victim::Program => program.kill(),
            Victim::Controller(id) => cluster.controller(id).kill(),
            Victim::Broker(id) => cluster.broker(id).kill(),
            Victim::Coordinator(id) => cluster.coordinator(id).kill(),
        }
        std::thread::sleep(gone);
        match victim {
            Victim::Program => program.start(),
            Victim::Controller(id) => drop(cluster.controller(id).start()),
            Victim::Broker(id) => drop(cluster.broker(id).start()),
            Victim::Coordinator(id) => drop(cluster.coordinator(id).start()),
        }
    }
    await_progress(&cluster, &mut program);
    let sent = producer.finish(false);
    let source = committed(&cluster, SOURCE);
    assert_eq!(source.values().map(Vec::len).sum::<usize>(), sent.acks());
    let expected: BTreeMap<i32, Vec<String>> = source
        .into_iter()
        .map(|(partition, values)| {
            (partition, values.into_iter().map(|value| format!("processed {value}")).collect())
        })
        .collect();
    for topic in RESULTS {
        let found = await_results(&format!("{topic} has all results"), &cluster, &mut program, || {
            let found = committed(&cluster, topic);
            (found.values().map(Vec::len).sum::<usize>() >= sent.acks()).then_some(found)
        });
        compare(topic, &expected, &found);
    }
    program.kill();
    // The source has no markers, so a partition's end is the number of its records.
    await_group(&bootstrap, "billing", "at the end of the source", |group| {
        let found = group["partitions"].as_array().unwrap();
        expected.iter().all(|(partition, values)| {
            let end = values.len();
            found.iter().any(|one| {
                one["partition"] == *partition && one["current_offset"] == end && one["log_end_offset"] == end
            })
        })
    });
    // Nothing is processed again later.
    for topic in RESULTS {
        compare(topic, &expected, &committed(&cluster, topic));
    }
    println!("{} records, each processed once; the program ended {} times", sent.acks(), program.ended);
}

/// Waits until further results are committed. It reads only new records: reading all of them takes longer
/// each time.
fn await_progress(cluster: &Cluster, program: &mut Program) {
    let (most, mut seen) = (BETWEEN.to_string(), 0);
    let consume = ["consume", RESULTS[0], "--isolation", "read_committed", "--timeout-ms", "3000"];
    await_results("further records are processed", cluster, program, || {
        seen += cluster.cli(&consume).args(["--max-records", &most]).run().ok().text().lines().count();
        (seen >= BETWEEN).then_some(())
    });
}

/// Waits for results. Prints what the cluster says about the program if they take long.
fn await_results<T>(
    what: &str,
    cluster: &Cluster,
    program: &mut Program,
    mut look: impl FnMut() -> Option<T>,
) -> T {
    let (begin, mut is_reported) = (Instant::now(), false);
    eventually(what, || {
        program.restart_if_it_ended();
        if begin.elapsed() > LONG && !is_reported {
            is_reported = true;
            for command in [["transaction", "describe"], ["group", "describe"]] {
                let told = cluster.cli(&command).args(["billing"]).run();
                println!("{command:?}: {}", told.text());
            }
        }
        look()
    })
}

/// Returns the values that readers with `read_committed` get from each partition.
fn committed(cluster: &Cluster, topic: &str) -> BTreeMap<i32, Vec<String>> {
    let consume = ["consume", topic, "--from-beginning", "--until-end", "--isolation", "read_committed"];
    let output = cluster.cli(&consume).args(["-o", "json"]).run().ok();
    let mut values: BTreeMap<i32, Vec<String>> = BTreeMap::new();
    for line in output.text().lines() {
        let record: serde_json::Value = serde_json::from_str(line).unwrap();
        let partition = i32::try_from(record["partition"].as_i64().unwrap()).unwrap();
        values.entry(partition).or_default().push(record["value"].as_str().unwrap().to_owned());
    }
    values
}

/// Fails with the first difference only: the values are long.
#[track_caller]
fn compare(topic: &str, expected: &BTreeMap<i32, Vec<String>>, found: &BTreeMap<i32, Vec<String>>) {
    let short = |value: Option<&String>| value.map(|value| value.trim_end_matches('x').to_owned());
    for (partition, expected) in expected {
        let found = found.get(partition).map(Vec::as_slice).unwrap_or_default();
        for nth in 0..expected.len().max(found.len()) {
            let (found, expected) = (short(found.get(nth)), short(expected.get(nth)));
            assert_eq!(found, expected, "{topic}, partition {partition}, result {nth}");
        }
    }
}
