//! What `thalweg cluster health` says about the records that retention and compaction keep for readers.

use crate::readers::Listed;
use thalweg_cluster_logs::local::partitions::Partition;
use thalweg_types::group::GroupId;
use thalweg_types::internal_topics::OFFSETS_TOPIC;

/// A problem that a round has found.
pub struct Finding {
    pub subject: String,
    pub message: String,
    pub remedy: String,
}

/// What a partition keeps for a reader.
#[derive(Clone, Copy)]
pub enum Kept {
    ExpiredJobs,
    UncompactedJobs,
    Tombstones,
}

impl Kept {
    fn records(self) -> &'static str {
        match self {
            Kept::ExpiredJobs => "expired records",
            Kept::UncompactedJobs => "uncompacted records",
            Kept::Tombstones => "expired tombstones",
        }
    }

    fn reader(self) -> &'static str {
        match self {
            Kept::ExpiredJobs | Kept::UncompactedJobs => "queue",
            Kept::Tombstones => "group",
        }
    }

    /// What happens at the limit.
    fn loss(self) -> &'static str {
        match self {
            Kept::ExpiredJobs => "retention deletes unfinished jobs",
            Kept::UncompactedJobs => "compaction removes unfinished jobs",
            Kept::Tombstones => "the group misses deleted keys",
        }
    }

    fn remedy(self) -> &'static str {
        match self {
            Kept::ExpiredJobs | Kept::UncompactedJobs => {
                "add workers, retry or discard the queue's dead jobs, delete the queue if it is unused, or raise the limit"
            }
            Kept::Tombstones => {
                "run the group's consumers, delete the group if it is unused, or raise the limit; \
                 a group that has missed deleted keys must empty its copy, and read from the beginning"
            }
        }
    }

    /// Each partition can have a finding of each kind.
    fn subject(self, partition: &Partition) -> String {
        let name = partition.topic_partition();
        match self {
            Kept::ExpiredJobs => name.to_string(),
            Kept::UncompactedJobs => format!("compaction of {name}"),
            Kept::Tombstones => format!("tombstones of {name}"),
        }
    }
}

/// Whether so many kept bytes are worth a finding.
pub fn is_near_limit(bytes: u64, limit: u64) -> bool {
    bytes > limit / 2
}

impl Finding {
    /// Finds that the readers could not be listed.
    pub fn of_silence(subject: &str, consequence: &str, listed: &Listed) -> Option<Finding> {
        let error = listed.as_ref().err()?;
        Some(Finding {
            subject: subject.to_owned(),
            message: format!("{consequence}: {}", error.message),
            remedy: format!(
                "start a coordinator, and check that all partitions of {OFFSETS_TOPIC} have a leader; \
                 or lower a topic's retention.queues.max.bytes, which can delete unfinished jobs"
            ),
        })
    }

    /// Finds that a partition keeps more than half of its limit. Only its leader does.
    pub fn of_size(
        kept: Kept,
        partition: &Partition,
        reader: Option<&GroupId>,
        bytes: u64,
        limit: u64,
    ) -> Option<Finding> {
        if !is_near_limit(bytes, limit) || partition.leading().is_none() {
            return None;
        }
        let amount = if bytes >= limit {
            format!("have reached retention.queues.max.bytes, so {}", kept.loss())
        } else {
            "use more than half of retention.queues.max.bytes".to_owned()
        };
        let (holder, remedy) = match reader {
            Some(reader) => (format!("the {} {reader}", kept.reader()), kept.remedy()),
            None => (
                format!("{}s without a coordinator", kept.reader()),
                "start a coordinator, or raise the limit",
            ),
        };
        Some(Finding {
            subject: kept.subject(partition),
            message: format!("the {} that are kept for {holder} {amount}", kept.records()),
            remedy: remedy.to_owned(),
        })
    }
}
