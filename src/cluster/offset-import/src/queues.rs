//! Moves a queue to the offsets that a mirror has copied.

use crate::{CHANGE_TIME, GroupOffsets, OffsetImporter, caller};
use std::collections::BTreeMap;
use thalweg_proto::internal::v1::MirroredOffsets;
use thalweg_proto::{ApiError, v1};
use thalweg_types::ErrorCode;

impl OffsetImporter {
    /// The partitions of a queue. Empty if there is no such queue.
    pub async fn queue_partitions(&self, id: &str) -> Result<Vec<v1::QueuePartition>, ApiError> {
        let request = v1::DescribeQueueRequest { group_id: id.to_owned(), ..Default::default() };
        match self.groups.describe_queue(&caller(CHANGE_TIME), request).await {
            Ok(queue) => Ok(queue.partitions),
            Err(error) if error.code == ErrorCode::UnknownGroup => Ok(Vec::new()),
            Err(error) => Err(error),
        }
    }

    /// Moves a queue, except in the partitions where its workers in this cluster have come at least as far.
    pub(crate) async fn move_mirrored_queue(
        &self,
        queue: &GroupOffsets,
        stage: MirroredOffsets,
    ) -> Result<(), ApiError> {
        let image = self.local.context.metadata.snapshot();
        let mut reached = BTreeMap::new();
        for own in self.queue_partitions(&queue.id).await? {
            let has_worked = own.accepted_total.unwrap_or(0) > 0 || own.dead_total > 0;
            // A former primary has worked before its failback. Its successor may since have retried or reset jobs.
            let origin = image.topic(&own.topic).and_then(|topic| topic.unpromoted_mirror());
            let was_primary = origin.is_some_and(|origin| origin.fork.is_some());
            if has_worked
                && !was_primary
                && let Some(start) = own.start_offset
            {
                reached.insert((own.topic, own.partition), start);
            }
        }
        let mut due = Vec::new();
        let mut is_ahead = false;
        for v1::OffsetToCommit { topic, partition, offset, .. } in queue.offsets.iter().cloned() {
            let is_final = stage == MirroredOffsets::Final;
            let is_accepted =
                image.topic(&topic).is_some_and(|topic| topic.takes_mirrored(is_final).is_some());
            match reached.get(&(topic.clone(), partition)) {
                Some(start) if *start >= offset => is_ahead |= *start > offset,
                _ if is_accepted => due.push(v1::NewOffset { topic, partition, offset }),
                _ => {}
            }
        }
        self.reset(&queue.id, v1::GroupKind::Queue, &due).await?;
        if stage == MirroredOffsets::Final && is_ahead {
            return Err(ApiError::new(ErrorCode::OffsetConflict, "the queue has come further here"));
        }
        Ok(())
    }
}
