//! Prepares the offsets of a commit for the coordinator, which knows nothing about the partitions' logs.

use crate::{Groups, epochs, log_ends};
use thalweg_cluster_logs::caller::Caller;
use thalweg_cluster_logs::logs::{FoundOffset, PartitionRef};
use thalweg_proto::{ApiError, v1};
use thalweg_types::Offset;

/// Where the offsets of a commit come from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Origin {
    /// The client has named them.
    Client,
    /// A broker has tracked them for a member. An offset with a leader epoch is the result of a read.
    Reads,
}

/// The results of the offsets that the broker has refused, each with its index in the request.
#[derive(Debug, Default)]
pub struct Refused(Vec<(usize, v1::CommitResult)>);

impl Refused {
    /// Whether no offset was refused.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Adds the results to those of the other offsets, in the order of the request.
    pub fn add_to(self, mut response: v1::CommitOffsetsResponse) -> v1::CommitOffsetsResponse {
        for (index, result) in self.0 {
            response.results.insert(index.min(response.results.len()), result);
        }
        response
    }
}

/// Removes the offsets that are beyond the end of their log, and gives a leader epoch to those that have none.
pub async fn prepare(
    groups: &Groups,
    caller: &Caller,
    offsets: &mut Vec<v1::OffsetToCommit>,
    origin: Origin,
) -> Refused {
    let is_enforced = log_ends::are_enforced_for(caller);
    let mut asked = Vec::new();
    let mut lookups = Vec::new();
    for (index, offset) in offsets.iter_mut().enumerate() {
        offset.leader_epoch = offset.leader_epoch.filter(|epoch| *epoch >= 0);
        let position = Offset(offset.offset);
        let needs_leader = offset.leader_epoch.is_none()
            || (is_enforced
                && origin == Origin::Client
                && !log_ends::is_within_local_log(groups, &offset.topic, offset.partition, position));
        if needs_leader
            && position >= Offset::ZERO
            && epochs::known_epoch(groups, &offset.topic, offset.partition).is_some()
            && let Ok(partition) =
                PartitionRef::from_fields(&offset.topic, &offset.topic_id, offset.partition)
        {
            asked.push((index, offset));
            lookups.push((partition, position));
        }
    }
    let ends = log_ends::look_up(groups, &lookups).await;

    let mut accepted = Vec::new();
    let mut refused = Refused::default();
    for ((index, offset), end) in asked.into_iter().zip(ends) {
        if is_enforced
            && let Some(end) = &end
            && let Err(error) = check(offset, end)
        {
            let topic = offset.topic.clone();
            let error = Some(error.to_proto());
            refused.0.push((index, v1::CommitResult { topic, partition: offset.partition, error }));
        } else {
            accepted.push((offset, end));
        }
    }
    epochs::add_missing(groups, caller, accepted).await;
    for (index, _) in refused.0.iter().rev() {
        offsets.remove(*index);
    }
    refused
}

/// An offset of an earlier epoch may be beyond the end, because an unclean election has removed its records. The
/// epoch then leads the next reader back to where the logs part.
fn check(offset: &v1::OffsetToCommit, end: &FoundOffset) -> Result<(), ApiError> {
    if offset.leader_epoch.is_some_and(|epoch| epoch < end.leader_epoch.get()) {
        return Ok(());
    }
    log_ends::check(Offset(offset.offset), end)
}
