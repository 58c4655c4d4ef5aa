//! Runs the tasks that one broker does for the whole cluster (design/tasks.md).
//!
//! ```text
//!   the elected broker   ClusterTask::run ─► the task's work ─► end_attempt
//!   every broker         ClusterTask::run ─► DescribeTask at the elected broker ─► monitor ─► health
//! ```
//! The election is no lock. Brokers get the metadata at different times, so two of them can run a task for a
//! moment. The work of a task must be safe then, and it must be safe to cancel at any `await`.
#![forbid(unsafe_code)]

mod election;
mod monitor;
mod peers;
mod task;

pub use election::{elected, run_while, wait_for_image};
pub use peers::TaskPeers;
pub use task::{ClusterTask, ClusterTasks, is_task_subject};

use std::collections::BTreeMap;
use std::time::Duration;
use thalweg_cluster_logs::problems::ProblemKind;

/// The tolerance of a task that has no schedule from which it could be derived.
pub const DEFAULT_TOLERANCE: Duration = Duration::from_secs(15 * 60);

/// The value in [`TaskSpec::settings`] of a flag that a broker does not have.
pub const NOT_SET: &str = "not set";

/// The description of a cluster-wide task.
#[derive(Debug, Clone)]
pub struct TaskSpec {
    /// The task's name in calls between brokers and in the subjects of its problems. It must never change.
    pub name: String,
    /// The kind of the task's problems.
    pub kind: ProblemKind,
    /// The start of the message for an overdue task. It says what the delay means for the user.
    pub consequence: String,
    /// The remedy for an overdue task.
    pub remedy: &'static str,
    /// The time after which a delay, or a difference between the settings of brokers, is a problem.
    pub tolerance: Duration,
    /// This broker's values of the flags that all brokers need alike. Only flags that both brokers list are
    /// compared. The values appear in health reports, so they must not contain secrets.
    pub settings: BTreeMap<String, String>,
}

/// The cluster's need for a task, according to one broker's metadata and settings.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Demand {
    /// The task does not run.
    Idle,
    /// The task runs, and is never overdue.
    OnRequest,
    /// The task runs, and is overdue if no attempt ends within the tolerance. It reports failed attempts itself.
    Continuous,
    /// The task runs, and is overdue if its last success is older than the tolerance.
    Scheduled {
        /// The age of the last success, which the task stores in the metadata. `None` if there was none.
        success_age: Option<Duration>,
    },
}
