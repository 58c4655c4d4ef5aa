//! A queue with default settings goes through a bad deployment, a poison job, rolling restarts and two
//! redrives. Each run of a job writes to a ledger, which must have exactly the expected runs.

use super::json_of;
use crate::harness::{Cluster, Server, eventually};
use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use tempfile::TempDir;

/// The default number of deliveries.
const DELIVERIES: usize = 5;
const WORKERS: usize = 2;
const POISON: &str = "poison";

/// The application. `$0` is the ledger, and `$1` the deployed version.
const HANDLER: &str = r#"
job=$(cat)
echo "$job begun" >> "$0"
sleep 0.2
case "$1 $job" in
    "broken "* | "good poison") echo "$job failed" >> "$0"; exit 1 ;;
    "strict poison") echo "$job rejected" >> "$0"; echo "no such customer" >&2; exit 65 ;;
    *) echo "$job done" >> "$0" ;;
esac
"#;

/// The lines of each job in the ledger.
type Ledger = BTreeMap<String, Vec<String>>;

struct Scenario {
    workers: Vec<Server>,
    cluster: Cluster,
    folder: TempDir,
    expected: Ledger,
}

impl Scenario {
    fn start() -> Scenario {
        let cluster = Cluster::with_groups();
        cluster.cli(&["topic", "create", "jobs", "--partitions", "3"]).run().ok();
        cluster.cli(&["topic", "create", "failed"]).run().ok();
        cluster.cli(&["queue", "configure", "q", "--dead-letter-topic", "failed"]).run().ok();
        Scenario { workers: Vec::new(), cluster, folder: TempDir::new().unwrap(), expected: Ledger::new() }
    }

    fn ledger_file(&self) -> PathBuf {
        self.folder.path().join("ledger")
    }

    fn ledger(&self) -> Ledger {
        let mut ledger = Ledger::new();
        for line in fs::read_to_string(self.ledger_file()).unwrap_or_default().lines() {
            let (job, event) = line.split_once(' ').unwrap();
            ledger.entry(job.to_owned()).or_default().push(event.to_owned());
        }
        ledger
    }

    /// Replaces the workers one after the other. The old ones get SIGTERM.
    fn deploy(&mut self, version: &str) {
        let bootstrap = self.cluster.bootstrap();
        let ledger = self.ledger_file();
        let work = ["--bootstrap", &bootstrap, "queue", "work", "q", "jobs", "--concurrency", "3", "--"];
        let command = ["sh", "-c", HANDLER, ledger.to_str().unwrap(), version];
        let args = Vec::from_iter(work.into_iter().chain(command).map(str::to_owned));
        for _ in 0..WORKERS {
            let mut worker =
                Server::new("worker", None, args.clone(), self.folder.path().join("workers.log"));
            worker.spawn();
            self.workers.push(worker);
            if self.workers.len() > WORKERS {
                self.workers.remove(0).stop();
            }
        }
    }

    fn send(&self, jobs: &[String]) {
        self.cluster.cli(&["produce", "jobs"]).input(jobs.join("\n")).run().ok();
    }

    /// Sends jobs that must run once, and returns when they have begun to run.
    fn keep_busy(&mut self, prefix: &str) {
        let jobs = jobs_named(prefix);
        self.send(&jobs);
        self.expect_runs(&jobs, 1, "done");
        eventually("a new job runs", || self.ledger().keys().any(|job| jobs.contains(job)).then_some(()));
    }

    fn expect_runs(&mut self, jobs: &[String], runs: usize, end: &str) {
        for job in jobs {
            let events = ["begun", end].repeat(runs).into_iter().map(str::to_owned);
            self.expected.entry(job.clone()).or_default().extend(events);
        }
    }

    fn restart_servers(&mut self) {
        for id in self.cluster.controller_ids() {
            self.keep_busy(&format!("controller{id}"));
            self.cluster.controller(id).stop();
            self.cluster.controller(id).start();
        }
        for id in self.cluster.broker_ids() {
            self.keep_busy(&format!("broker{id}"));
            self.cluster.broker(id).stop();
            self.cluster.broker(id).start();
            for topic in ["jobs", "failed", "__consumer_offsets"] {
                self.cluster.await_in_sync(topic);
            }
        }
        for id in self.cluster.coordinator_ids() {
            self.keep_busy(&format!("coordinator{id}"));
            self.cluster.coordinator(id).stop();
            self.cluster.coordinator(id).start();
        }
    }

    /// Waits until the queue is empty, and compares the ledger and the queue's figures with the expected runs.
    #[track_caller]
    fn check(&self, dead: usize) {
        let queue = eventually("the queue is empty", || {
            let queue = json_of(self.cluster.cli(&["queue", "describe", "q"]));
            (queue["backlog"] == 0 && queue["retrying"] == 0).then_some(queue)
        });
        assert_eq!(self.ledger(), self.expected);
        let done = self.expected.values().flatten().filter(|event| *event == "done").count();
        assert_eq!(queue["accepted_total"], done, "{queue}");
        assert_eq!(queue["dead"], dead, "{queue}");
        assert_eq!(queue["expired_total"], 0, "{queue}");
    }

    /// Waits until the dead-letter topic has so many letters, and sends them back.
    fn redrive(&self, letters: usize) {
        self.cluster.cli(&["consume", "failed", "--from-beginning", "-n", &letters.to_string()]).run().ok();
        self.cluster.cli(&["queue", "retry", "q", "--from-dead-letter-topic"]).run().ok();
    }
}

fn jobs_named(prefix: &str) -> Vec<String> {
    (0..12).map(|number| format!("{prefix}-{number}")).collect()
}

#[test]
#[ignore = "slow"]
fn a_job_runs_again_only_after_its_own_failure() {
    let mut scenario = Scenario::start();
    scenario.deploy("good");
    scenario.keep_busy("early");
    scenario.check(0);

    scenario.deploy("broken");
    let unlucky = jobs_named("unlucky");
    let poison = [POISON.to_owned()];
    for jobs in [&unlucky[..], &poison] {
        scenario.send(jobs);
        scenario.expect_runs(jobs, DELIVERIES, "failed");
    }
    scenario.check(unlucky.len() + 1);

    scenario.deploy("good");
    scenario.redrive(unlucky.len() + 1);
    scenario.expect_runs(&unlucky, 1, "done");
    scenario.expect_runs(&poison, DELIVERIES, "failed");
    scenario.restart_servers();
    scenario.keep_busy("deployment");
    scenario.deploy("good");
    scenario.check(1);

    scenario.deploy("strict");
    scenario.redrive(unlucky.len() + 2);
    scenario.expect_runs(&poison, 1, "rejected");
    scenario.check(1);
    let dead = scenario.cluster.cli(&["queue", "dead", "q"]).run().ok().text();
    assert!(dead.contains("no such customer"), "{dead}");
    assert_eq!(json_of(scenario.cluster.cli(&["queue", "list"])).as_array().unwrap().len(), 1);
}
