//! Decides which saved queues return, and checks their filters.

use super::Restore;
use super::plan::RestorePlan;
use super::topic::TopicPlan;
use thalweg_proto::ApiError;
use thalweg_state_transfer::{ChosenReaders, Mode, QueueOutline};
use thalweg_types::ErrorCode;
use thalweg_types::access::{Operation, Resource};

/// The most queues that a refusal names.
const MAX_NAMED_QUEUES: usize = 20;

impl Restore<'_> {
    /// Of a group and a queue that had the same id at different times, the one from the time of the offsets returns.
    /// Fails if a queue would skip jobs that it must run again.
    pub(super) async fn plan_queues(&self, plan: &mut RestorePlan) -> Result<(), ApiError> {
        let queues = self.state_import(&plan.topics, false, self, Mode::Check).plan_queues().await?;
        let mut refused = Vec::new();
        for (id, queue) in queues {
            if plan.topics.iter().any(|topic| had_group(topic, &id)) {
                plan.not_restored.push(format!("the queue {id}, because a restored group has its id"));
                continue;
            }
            let mut has_later_group = false;
            for topic in &mut plan.topics {
                has_later_group |= topic.offsets.groups.remove(&id).is_some();
            }
            if has_later_group {
                plan.not_restored.push(format!(
                    "the later group {id}, unless you delete the restored queue with its id, and repeat the restore"
                ));
            }
            plan.warnings.extend(queue.warning(&id));
            if queue.lacks_earlier_filter() && refused.len() < MAX_NAMED_QUEUES {
                refused.push(id);
            }
        }
        if refused.is_empty() || self.request.allow_missing {
            return Ok(());
        }
        let message = format!(
            "these queues must begin again, but would skip the jobs that they have run with an earlier filter: {}; \
             pass --allow-missing to restore them paused, and then choose their filters; or let all groups and queues \
             keep their last progress with --newest-offsets",
            refused.join(", ")
        );
        Err(ApiError::new(ErrorCode::PolicyViolation, message))
    }
}

/// Whether a group read the topic at the time of the planned offsets.
fn had_group(topic: &TopicPlan, id: &str) -> bool {
    topic.offsets.groups.get(id).is_some_and(|group| group.saved_at.is_some() || topic.offsets.is_unchecked)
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
    pub restore: &'a Restore<'a>,
    pub topics: &'a [TopicPlan],
}

impl ChosenReaders for RestoredQueues<'_> {
    fn has_queue(&self, queue: &QueueOutline) -> Result<bool, ApiError> {
        let is_group = self.topics.iter().any(|topic| topic.offsets.groups.contains_key(&queue.id));
        Ok(self.restore.has_queue(queue)? && !is_group)
    }
}
