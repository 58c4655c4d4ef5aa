//! [`ClusterTask`]: runs a task's work on the elected broker, and reports the task's health on every broker.

use crate::monitor::{Monitor, Verdict};
use crate::{Demand, TaskPeers, TaskSpec, elected, run_while};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;
use thalweg_cluster_logs::{BrokerContext, LocalBroker};
use thalweg_metadata::MetadataImage;
use thalweg_proto::internal::v1::DescribeTaskResponse;
use tokio::time::{Instant, sleep};

/// How often a task's health is checked within its tolerance.
const CHECKS_PER_TOLERANCE: u32 = 15;
/// The longest time between two checks.
const MAX_CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// The start of the subjects of all problems that this crate reports.
const SUBJECT_PREFIX: &str = "task: ";
/// The remedy for different settings.
const SETTINGS_REMEDY: &str = "start all brokers with the same value (docs/runbooks/cluster-tasks.md)";

/// Whether a [`ClusterTask`] sets and clears the problem with this subject. A feature that clears all problems of
/// its kind must spare these.
pub fn is_task_subject(subject: &str) -> bool {
    subject.starts_with(SUBJECT_PREFIX)
}

/// The cluster-wide tasks that one broker knows.
pub struct ClusterTasks {
    context: BrokerContext,
    peers: Arc<dyn TaskPeers>,
    states: Mutex<BTreeMap<String, Arc<Mutex<TaskState>>>>,
}

/// The state of a task on this broker.
#[derive(Default)]
struct TaskState {
    settings: BTreeMap<String, String>,
    /// When the work began, or its last attempt ended. `None` while this broker does not run it.
    active_at: Option<Instant>,
    /// The error of the last attempt.
    failure: Option<String>,
    is_overdue: bool,
}

/// One cluster-wide task. Dropping it removes the task and its problems from this broker.
pub struct ClusterTask<'a> {
    tasks: &'a ClusterTasks,
    spec: TaskSpec,
    state: Arc<Mutex<TaskState>>,
}

impl ClusterTasks {
    /// The tasks of a broker.
    pub fn of(local: &Arc<LocalBroker>) -> ClusterTasks {
        ClusterTasks::new(local.context.clone(), local.clone())
    }

    /// The tasks of a broker that reaches the others through `peers`.
    pub fn new(context: BrokerContext, peers: Arc<dyn TaskPeers>) -> ClusterTasks {
        ClusterTasks { context, peers, states: Mutex::default() }
    }

    /// Adds a task, or replaces the one with the same name. Every broker must add and [run](ClusterTask::run) it.
    pub fn add(&self, spec: TaskSpec) -> ClusterTask<'_> {
        let state = Arc::new(Mutex::new(TaskState { settings: spec.settings.clone(), ..Default::default() }));
        self.states.lock().insert(spec.name.clone(), Arc::clone(&state));
        ClusterTask { tasks: self, spec, state }
    }

    /// Serves another broker's DescribeTask.
    pub fn describe(&self, name: &str) -> DescribeTaskResponse {
        let Some(state) = self.states.lock().get(name).cloned() else { return Default::default() };
        let state = state.lock();
        DescribeTaskResponse {
            settings: state.settings.clone(),
            idle_ms: state.active_at.map(|at| u64::try_from(at.elapsed().as_millis()).unwrap_or(u64::MAX)),
            failure: state.failure.clone().unwrap_or_default(),
            is_overdue: state.is_overdue,
        }
    }
}

impl ClusterTask<'_> {
    /// Starts `work` whenever this broker is elected and the task has a demand. When either ends, it cancels the
    /// work and calls `on_stop`. Meanwhile it reports the task's health, whichever broker is elected. Never returns.
    ///
    /// The work must call [`end_attempt`](Self::end_attempt) after each attempt, or use [`repeat`](Self::repeat).
    pub async fn run<F: Future<Output = ()>>(
        &self,
        demand: impl Fn(&MetadataImage) -> Demand,
        work: impl Fn() -> F,
        on_stop: impl Fn(),
    ) {
        let context = &self.tasks.context;
        let is_own =
            |image: &MetadataImage| elected(image) == Some(context.me) && demand(image) != Demand::Idle;
        let start = || {
            self.set_activity(Some(Instant::now()), None);
            work()
        };
        let stop = || {
            self.set_activity(None, None);
            on_stop();
        };
        tokio::join!(run_while(context, is_own, start, stop), self.watch(&demand));
    }

    /// Records the result of an attempt.
    pub fn end_attempt(&self, result: &Result<(), impl Display>) {
        self.set_activity(Some(Instant::now()), result.as_ref().err().map(ToString::to_string));
    }

    /// Makes attempts for ever. It waits for `pause` after a success, and for `retry_pause` after a failure.
    pub async fn repeat<E: Display, F: Future<Output = Result<(), E>>>(
        &self,
        pause: Duration,
        retry_pause: Duration,
        mut attempt: impl FnMut() -> F,
    ) {
        loop {
            let result = attempt().await.map_err(|error| error.to_string());
            self.end_attempt(&result);
            sleep(if result.is_ok() { pause } else { retry_pause }).await;
        }
    }

    fn set_activity(&self, active_at: Option<Instant>, failure: Option<String>) {
        let mut state = self.state.lock();
        state.active_at = active_at;
        state.failure = failure;
    }

    async fn watch(&self, demand: impl Fn(&MetadataImage) -> Demand) {
        let ClusterTasks { context, peers, .. } = self.tasks;
        let mut monitor = Monitor::new(&self.spec, context.me);
        loop {
            sleep((self.spec.tolerance / CHECKS_PER_TOLERANCE).min(MAX_CHECK_INTERVAL)).await;
            let image = context.metadata.snapshot();
            let Some(elected) = elected(&image) else { continue };
            let status = if elected == context.me {
                Some(self.tasks.describe(&self.spec.name))
            } else if demand(&image) == Demand::Idle && self.spec.settings.is_empty() {
                None
            } else {
                peers.describe_task(elected, &self.spec.name).await
            };
            // The task may have succeeded during the call.
            let demand = demand(&context.metadata.snapshot());
            self.report(monitor.check(demand, elected, status.as_ref(), Instant::now()));
        }
    }

    fn report(&self, verdict: Verdict) {
        self.state.lock().is_overdue = verdict.overdue.is_some();
        let TaskSpec { name, kind, remedy, .. } = &self.spec;
        let problems = &self.tasks.context.problems;
        for (subject, message, remedy) in [
            (format!("{SUBJECT_PREFIX}{name}"), verdict.overdue, *remedy),
            (format!("{SUBJECT_PREFIX}{name} (settings)"), verdict.disagreement, SETTINGS_REMEDY),
        ] {
            match message {
                Some(message) => problems.set(*kind, &subject, message, remedy),
                None => problems.clear(*kind, &subject),
            }
        }
    }
}

impl Drop for ClusterTask<'_> {
    fn drop(&mut self) {
        self.report(Verdict::default());
        self.tasks.states.lock().retain(|_, state| !Arc::ptr_eq(state, &self.state));
    }
}
