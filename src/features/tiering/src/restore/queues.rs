//! Decides which saved queues return, and checks their filters.

use super::Restore;
use super::plan::RestorePlan;
use super::topic::TopicPlan;
use crate::saved_state::PlannedQueue;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use thalweg_proto::ApiError;
use thalweg_state_transfer::{ChosenReaders, Mode, QueueOutline, StateKind};
use thalweg_types::ErrorCode;
use thalweg_types::access::{Operation, Resource};

/// The most queues that a refusal names.
const MAX_NAMED_QUEUES: usize = 20;

impl Restore<'_> {
    /// Of a planned group and a queue with the same id, the one from the time of the offsets returns. Fails if a queue
    /// cannot take its state, or would return paused without consent.
    pub(super) async fn plan_queues(
        &self,
        plan: &mut RestorePlan,
        queues: &BTreeMap<String, PlannedQueue>,
    ) -> Result<(), ApiError> {
        let mut without_filter = Vec::new();
        for (id, queue) in queues {
            if plan.topics.iter().any(|topic| had_group(topic, id)) {
                plan.not_restored.push(format!("the queue {id}, because a restored group has its id"));
                continue;
            }
            let mut has_later_group = false;
            for topic in &mut plan.topics {
                has_later_group |= topic.offsets.groups.remove(id).is_some();
            }
            if has_later_group {
                plan.not_restored.push(later_group(id));
            }
            plan.warnings.extend(queue.warning(id));
            if queue.lacks_earlier_filter() && without_filter.len() < MAX_NAMED_QUEUES {
                without_filter.push(id.as_str());
            }
        }
        let conflicts = self.find_conflicts(&plan.topics, queues).await?;
        if self.may_skip_records {
            for (id, conflict) in conflicts {
                plan.warnings.push(format!(
                    "the queue {id} keeps its settings, and is paused until you run `thalweg queue resume`: {conflict}"
                ));
            }
            return Ok(());
        }
        // One consent covers both causes, so the refusal names both.
        let mut causes = Vec::new();
        if !without_filter.is_empty() {
            causes.push(format!(
                "these queues must begin again, but would skip the jobs that they have run with an earlier filter: {}; \
                 --newest-offsets lets all groups and queues keep their last progress",
                without_filter.join(", ")
            ));
        }
        for (id, conflict) in conflicts.iter().take(MAX_NAMED_QUEUES) {
            causes.push(format!("the queue {id} cannot get its state: {conflict}"));
        }
        if causes.is_empty() {
            return Ok(());
        }
        let message = format!(
            "{}; or pass --allow-missing to restore such queues paused, and then choose their filters",
            causes.join("; ")
        );
        Err(ApiError::new(ErrorCode::PolicyViolation, message))
    }

    /// Checks that the queues can take their state. Returns those whose settings in this cluster do not fit it, each
    /// with the difference.
    async fn find_conflicts(
        &self,
        topics: &[TopicPlan],
        queues: &BTreeMap<String, PlannedQueue>,
    ) -> Result<BTreeMap<String, String>, ApiError> {
        let readers = RestoredQueues::new(self, topics);
        self.state_import(topics, false, &readers, Mode::Check).run(StateKind::Queues).await?;
        let found = std::mem::take(&mut *readers.conflicts.lock());
        let mut conflicts = BTreeMap::new();
        for ((id, is_ahead), conflict) in found {
            // A queue that resumes from the covered state ignores its later settings.
            if !is_ahead || !queues.get(&id).is_some_and(PlannedQueue::resumes) {
                conflicts.entry(id).or_insert(conflict);
            }
        }
        Ok(conflicts)
    }
}

/// Whether a group read the topic at the time of the planned offsets.
pub(super) fn had_group(topic: &TopicPlan, id: &str) -> bool {
    topic.offsets.groups.get(id).is_some_and(|group| group.saved_at.is_some() || topic.offsets.is_unchecked)
}

/// Names a group that does not return, because a queue had its id before.
pub(super) fn later_group(id: &str) -> String {
    format!("the later group {id}, unless you delete the restored queue with its id, and repeat the restore")
}

/// Chooses the queues that the caller may read.
impl ChosenReaders for Restore<'_> {
    fn has_queue(&self, queue: &QueueOutline) -> Result<bool, ApiError> {
        let Restore { caller, request, .. } = self;
        let id = queue.id.as_str();
        if request.skip_denied_groups {
            return Ok(caller.access.may(Operation::Read, Resource::group(id)));
        }
        let checked =
            caller.access.check_unnamed(Operation::Read, Resource::group(id), "a queue of the topic");
        checked.map(|()| true).map_err(|error| error.with_field("skip_denied_groups"))
    }
}

/// Chooses the queues that the caller may read, and whose ids no planned group has.
pub(super) struct RestoredQueues<'a> {
    restore: &'a Restore<'a>,
    topics: &'a [TopicPlan],
    /// The differences that a check has found, by the queue's id and by whether the saved state is ahead.
    conflicts: Mutex<BTreeMap<(String, bool), String>>,
}

impl<'a> RestoredQueues<'a> {
    pub fn new(restore: &'a Restore<'a>, topics: &'a [TopicPlan]) -> RestoredQueues<'a> {
        RestoredQueues { restore, topics, conflicts: Mutex::default() }
    }
}

impl ChosenReaders for RestoredQueues<'_> {
    fn has_queue(&self, queue: &QueueOutline) -> Result<bool, ApiError> {
        let is_group = self.topics.iter().any(|topic| topic.offsets.groups.contains_key(&queue.id));
        Ok(self.restore.has_queue(queue)? && !is_group)
    }

    fn accepts_pause(&self, queue: &QueueOutline, conflict: &str) -> bool {
        self.conflicts.lock().insert((queue.id.clone(), queue.is_ahead), conflict.to_owned());
        true
    }
}
