//! [`Bookmark`]: where a read without a group resumes.

use std::collections::BTreeMap;
use thalweg_types::{LeaderEpoch, Offset, PartitionId, TopicId};

/// The positions of a reader in one topic. [`bookmark`](super::PartitionReader::bookmark) returns it, and
/// [`assign_bookmark`](super::PartitionReader::assign_bookmark) resumes there. Store all its parts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Bookmark {
    /// The topic's [id](crate::TopicMetadata::id).
    pub topic_id: TopicId,
    /// The next offset of each partition, and the leader epoch of the record before it. The epoch shows whether
    /// other records have replaced those that were read.
    pub positions: BTreeMap<PartitionId, (Offset, LeaderEpoch)>,
}
