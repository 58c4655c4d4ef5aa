//! Two brokers with the same metadata run one task.

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::future::{pending, ready};
use std::sync::Arc;
use std::time::Duration;
use thalweg_cluster_logs::BrokerContext;
use thalweg_cluster_logs::problems::{ProblemKind, Problems};
use thalweg_cluster_tasks::{ClusterTasks, Demand, TaskPeers, TaskSpec};
use thalweg_memory_logs::MemoryBroker;
use thalweg_metadata::Command;
use thalweg_metadata::command::{BrokerRef, RegisterBroker};
use thalweg_proto::internal::v1::DescribeTaskResponse;
use thalweg_types::{BrokerId, Endpoint};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

const PAUSE: Duration = Duration::from_secs(10);
const RETRY_PAUSE: Duration = Duration::from_secs(1);
const TOLERANCE: Duration = Duration::from_secs(60);
const NONE: [&str; 0] = [];

/// The result of each attempt.
#[derive(Clone, Copy, Default)]
enum Outcome {
    #[default]
    Succeeds,
    Fails,
    Hangs,
}

/// The state that the brokers have in common.
#[derive(Default)]
struct Shared {
    /// The brokers that serve DescribeTask.
    reachable: Mutex<BTreeMap<BrokerId, Arc<ClusterTasks>>>,
    /// The broker of each attempt.
    attempts: Mutex<Vec<i32>>,
    /// The broker of each run that was cancelled.
    stops: Mutex<Vec<i32>>,
    outcome: Mutex<Outcome>,
    last_success: Mutex<Option<Instant>>,
}

impl TaskPeers for Shared {
    fn describe_task(&self, broker: BrokerId, name: &str) -> BoxFuture<'_, Option<DescribeTaskResponse>> {
        Box::pin(ready(self.reachable.lock().get(&broker).map(|tasks| tasks.describe(name))))
    }
}

impl Shared {
    async fn attempt(&self, broker: i32) -> Result<(), &'static str> {
        self.attempts.lock().push(broker);
        let outcome = *self.outcome.lock();
        match outcome {
            Outcome::Succeeds => *self.last_success.lock() = Some(Instant::now()),
            Outcome::Fails => return Err("the store is down"),
            Outcome::Hangs => pending().await,
        }
        Ok(())
    }
}

fn continuous(_: &Shared) -> Demand {
    Demand::Continuous
}

fn scheduled(shared: &Shared) -> Demand {
    Demand::Scheduled { success_age: shared.last_success.lock().map(|at| at.elapsed()) }
}

fn idle(_: &Shared) -> Demand {
    Demand::Idle
}

struct Cluster {
    first: MemoryBroker,
    shared: Arc<Shared>,
}

/// A broker's part of the task. It ends when it is dropped.
struct Runner {
    problems: Arc<Problems>,
    running: JoinHandle<()>,
}

impl Cluster {
    /// Starts a cluster whose metadata has the active brokers 1 and 2.
    async fn start() -> Cluster {
        let first = MemoryBroker::start().await;
        let metadata = Arc::clone(&first.local().context.metadata);
        let id = BrokerId(2);
        let endpoint = Endpoint::new("second.invalid", 1).expect("the endpoint is valid");
        first.controllers().apply(Command::RegisterBroker(RegisterBroker {
            id,
            cluster_id: metadata.snapshot().cluster_id().cloned(),
            incarnation: [2; 16],
            endpoint: endpoint.clone(),
            internal_endpoint: endpoint,
            rack: None,
            log_dirs: vec!["second".to_owned()],
            clean_shutdown_epoch: None,
            damaged: false,
            requires_access: false,
            kafka_endpoints: Vec::new(),
        }));
        let epoch = metadata.snapshot().broker(id).expect("the broker is registered").epoch;
        first.controllers().apply(Command::UnfenceBroker(BrokerRef { id, epoch }));
        Cluster { first, shared: Arc::default() }
    }

    /// Runs the task on a broker with this value of `--store`.
    fn run(&self, id: i32, store: &str, demand: fn(&Shared) -> Demand) -> Runner {
        let problems = Arc::new(Problems::default());
        let context = BrokerContext {
            me: BrokerId(id),
            problems: Arc::clone(&problems),
            ..self.first.local().context.clone()
        };
        let shared = Arc::clone(&self.shared);
        let tasks = Arc::new(ClusterTasks::new(context, shared.clone()));
        shared.reachable.lock().insert(BrokerId(id), Arc::clone(&tasks));
        let spec = TaskSpec {
            name: "saving".to_owned(),
            kind: ProblemKind::Backup,
            consequence: "nothing is saved".to_owned(),
            remedy: "",
            tolerance: TOLERANCE,
            settings: [("--store".to_owned(), store.to_owned())].into(),
        };
        let running = tokio::spawn(async move {
            let task = tasks.add(spec);
            let work = || task.repeat(PAUSE, RETRY_PAUSE, || shared.attempt(id));
            task.run(|_| demand(&shared), work, || shared.stops.lock().push(id)).await;
        });
        Runner { problems, running }
    }

    fn set_outcome(&self, outcome: Outcome) {
        *self.shared.outcome.lock() = outcome;
    }

    /// The brokers of the attempts until so many seconds have passed.
    async fn attempts_in(&self, seconds: u64) -> Vec<i32> {
        sleep(Duration::from_secs(seconds)).await;
        std::mem::take(&mut *self.shared.attempts.lock())
    }
}

impl Runner {
    fn problems(&self) -> Vec<String> {
        self.problems.list(10).into_iter().map(|problem| problem.message).collect()
    }
}

impl Drop for Runner {
    fn drop(&mut self) {
        self.running.abort();
    }
}

#[tokio::test(start_paused = true)]
async fn the_lowest_active_broker_runs_the_task_and_another_takes_over() {
    let cluster = Cluster::start().await;
    let runners = [cluster.run(1, "a", continuous), cluster.run(2, "a", continuous)];
    assert_eq!(cluster.attempts_in(25).await, [1, 1, 1]);
    cluster.first.fence();
    assert_eq!(cluster.attempts_in(25).await, [2, 2, 2]);
    cluster.first.unfence();
    assert_eq!(cluster.attempts_in(95).await, [1; 10]);
    assert_eq!(*cluster.shared.stops.lock(), [1, 2]);
    assert!(runners.iter().all(|runner| runner.problems().is_empty()));
}

#[tokio::test(start_paused = true)]
async fn failed_attempts_are_retried_early_and_reported_once_until_a_success() {
    let cluster = Cluster::start().await;
    cluster.set_outcome(Outcome::Fails);
    let first = cluster.run(1, "a", scheduled);
    let second = cluster.run(2, "a", scheduled);
    assert!(cluster.attempts_in(30).await.len() >= 30);
    assert_eq!(first.problems(), NONE);
    sleep(TOLERANCE).await;
    assert_eq!(first.problems(), ["nothing is saved: the store is down"]);
    assert_eq!(second.problems(), NONE);

    cluster.set_outcome(Outcome::Succeeds);
    sleep(PAUSE).await;
    assert_eq!(first.problems(), NONE);
}

#[tokio::test(start_paused = true)]
async fn an_attempt_that_hangs_is_reported_and_a_takeover_cancels_it() {
    let cluster = Cluster::start().await;
    cluster.set_outcome(Outcome::Hangs);
    let first = cluster.run(1, "a", continuous);
    let _second = cluster.run(2, "a", continuous);
    assert_eq!(cluster.attempts_in(90).await, [1]);
    assert_eq!(first.problems(), ["nothing is saved: the attempt of broker 1 has not ended yet"]);

    cluster.set_outcome(Outcome::Succeeds);
    cluster.first.fence();
    assert_eq!(cluster.attempts_in(15).await, [2, 2]);
    assert_eq!(first.problems(), NONE);
    cluster.first.unfence();
    assert_eq!(cluster.attempts_in(5).await, [1]);
}

#[tokio::test(start_paused = true)]
async fn another_broker_reports_a_task_that_the_elected_one_does_not_run() {
    for demand in [continuous as fn(&Shared) -> Demand, scheduled] {
        let cluster = Cluster::start().await;
        let _first = cluster.run(1, "a", idle);
        let second = cluster.run(2, "a", demand);
        assert!(cluster.attempts_in(90).await.is_empty());
        assert_eq!(second.problems(), ["nothing is saved: broker 1 should run this task, but does not"]);
    }
}

#[tokio::test(start_paused = true)]
async fn different_settings_are_reported_if_they_outlast_a_rolling_restart() {
    let cluster = Cluster::start().await;
    let first = cluster.run(1, "a", continuous);
    let second = cluster.run(2, "b", continuous);
    sleep(TOLERANCE / 2).await;
    assert_eq!(second.problems(), NONE);
    sleep(TOLERANCE).await;
    let message = "brokers have different settings: --store is a on broker 1, and b on broker 2";
    assert_eq!(second.problems(), [message]);

    drop(first);
    let _first = cluster.run(1, "b", continuous);
    sleep(PAUSE).await;
    assert_eq!(second.problems(), NONE);
}

#[tokio::test(start_paused = true)]
async fn a_broker_that_does_not_describe_its_tasks_is_judged_only_by_their_stored_results() {
    let cluster = Cluster::start().await;
    let first = cluster.run(1, "a", scheduled);
    cluster.shared.reachable.lock().clear();
    let watchers = [cluster.run(2, "b", continuous), cluster.run(2, "b", scheduled)];
    assert_eq!(cluster.attempts_in(195).await, [1; 20]);
    assert!(watchers.iter().all(|watcher| watcher.problems().is_empty()));

    drop(first);
    sleep(TOLERANCE * 2).await;
    assert_eq!(watchers[0].problems(), NONE);
    let message = "nothing is saved: broker 1 should run this task, and does not report on it";
    assert_eq!(watchers[1].problems(), [message]);
}

#[tokio::test(start_paused = true)]
async fn the_first_attempt_after_a_downtime_has_time_to_end() {
    let cluster = Cluster::start().await;
    *cluster.shared.last_success.lock() = Some(Instant::now());
    sleep(TOLERANCE * 10).await;
    cluster.set_outcome(Outcome::Hangs);
    let runners = [cluster.run(1, "a", scheduled), cluster.run(2, "a", scheduled)];
    sleep(TOLERANCE / 4).await;
    assert!(runners.iter().all(|runner| runner.problems().is_empty()));
    sleep(TOLERANCE / 4).await;
    assert_eq!(runners[0].problems().len(), 1);
}
