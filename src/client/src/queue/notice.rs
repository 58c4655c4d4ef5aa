//! [`WorkerNotice`]: the problems after which a worker continues.

use crate::ClientError;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;
use thalweg_types::queue::MAX_PAUSE;
use thalweg_types::{Offset, PartitionId};

/// An event that a worker's operator should know of. See [`Worker::on_notice`](super::Worker::on_notice).
#[derive(Debug)]
#[non_exhaustive]
pub enum WorkerNotice {
    /// The worker cannot reach its queue, and tries again. The notice is repeated at growing intervals.
    Unreachable(ClientError),
    /// The worker has reached its queue after [`Unreachable`](Self::Unreachable).
    Reconnected,
    /// The topic with this name does not exist yet.
    MissingTopic(String),
    /// The waiting records cannot be read from a disk or the object store.
    Unreadable(ClientError),
    /// The worker could not run for this long, so it has renewed its locks late.
    Stalled(Duration),
    /// A running job has lost its lock.
    LockLost(JobPosition),
    /// A running job has reached the queue's job timeout.
    TimedOut(JobPosition),
    /// The queue has refused the outcome of a job.
    NotSettled(JobPosition, ClientError),
    /// A handler has asked for a pause above the limit, and gets the limit.
    PauseShortened(JobPosition),
}

/// The place of a job's record.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct JobPosition {
    /// The topic.
    pub topic: Arc<str>,
    /// The partition.
    pub partition: PartitionId,
    /// The offset.
    pub offset: Offset,
}

impl fmt::Display for JobPosition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{} at offset {}", self.topic, self.partition, self.offset)
    }
}

impl fmt::Display for WorkerNotice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            // A whole status has several lines of causes.
            Self::Unreachable(ClientError::Transport(status)) => {
                write!(f, "the worker cannot reach its queue: {}", status.message())
            }
            Self::Unreachable(error) => {
                write!(f, "the worker cannot reach its queue: {error}")
            }
            Self::Reconnected => f.write_str("the worker has reached its queue again"),
            Self::MissingTopic(topic) => write!(f, "topic {topic} does not exist; waiting for it"),
            Self::Unreadable(error) => write!(f, "records of a queue cannot be read; retrying: {error}"),
            Self::Stalled(time) => write!(
                f,
                "locks are renewed {time:.1?} late: the process was suspended, or a handler blocks its thread"
            ),
            Self::LockLost(job) => write!(
                f,
                "{job} has lost its lock: the record is not locked for this worker any more, and may run twice"
            ),
            Self::TimedOut(job) => write!(f, "{job}: the job has timed out"),
            Self::NotSettled(job, error) => {
                write!(f, "{job} could not be settled, and may run twice: {error}")
            }
            Self::PauseShortened(job) => {
                write!(
                    f,
                    "{job}: the pause is shortened to the limit of {} hours",
                    MAX_PAUSE.as_secs() / 3_600
                )
            }
        }
    }
}
