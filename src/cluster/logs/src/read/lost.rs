//! Tells readers of the records that the object store has lost, and that were given up.

use std::ops::Range;
use thalweg_partition::replicas::Partition;
use thalweg_proto::v1;
use thalweg_types::Offset;

/// The notices for a reader that has passed these offsets.
pub fn lost_records(partition: &Partition, passed: Range<Offset>) -> Vec<v1::SkippedRecords> {
    let at = partition.topic_partition();
    let notice = |gap: Range<Offset>| v1::SkippedRecords {
        topic: at.topic.to_string(),
        partition: at.partition.get(),
        first_offset: gap.start.get(),
        next_offset: gap.end.get(),
    };
    partition.lost_offsets(passed).into_iter().map(notice).collect()
}

/// Joins the notices of one chunk of a stream. The reader gets no record between them.
pub fn join_notices(notices: impl IntoIterator<Item = v1::SkippedRecords>) -> Option<v1::SkippedRecords> {
    notices.into_iter().reduce(|first, next| v1::SkippedRecords { next_offset: next.next_offset, ..first })
}
