//! Decides who may write to the internal topics: only the coordinator that holds the partition's lease.
//!
//! Coordinators write through the internal port, and send the lease epoch with the batch or the call. This
//! broker refuses a former lease holder as soon as it knows the next epoch, either from the metadata or from
//! the new holder's first write.
//!
//! That first write also fences the former holder in the log itself, on every replica, because it has a newer
//! producer epoch. There is one exception: if the partition's producer epochs were used up, the new holder
//! writes with another producer id, and the log does not fence the former one.

use crate::caller::{Access, CallOrigin, Caller};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use thalweg_controller_client::MetadataStore;
use thalweg_proto::{ApiError, v1};
use thalweg_types::internal_topics::is_reserved;
use thalweg_types::planted::{Bug, planted};
use thalweg_types::{ErrorCode, LeaseEpoch, PartitionId, TopicId, TopicPartition};

/// The newest lease epoch that a write came with, for each partition. The metadata can be older. There is one
/// entry for each partition of an internal topic.
#[derive(Debug, Default)]
pub struct SeenLeases(Mutex<BTreeMap<(TopicId, PartitionId), LeaseEpoch>>);

impl SeenLeases {
    /// Records a write with lease `epoch`, and returns the newest known epoch of the partition. `known` is
    /// the epoch in this broker's metadata.
    fn newest(
        &self,
        topic: TopicId,
        partition: PartitionId,
        epoch: LeaseEpoch,
        known: LeaseEpoch,
    ) -> LeaseEpoch {
        let mut seen = self.0.lock();
        let newest = seen.entry((topic, partition)).or_insert(known);
        *newest = (*newest).max(epoch).max(known);
        *newest
    }
}

/// The sender of a request.
#[derive(Debug, Clone)]
pub enum Writer {
    /// A client with these rights, or a broker that forwards a client's request.
    Client(Access),
    /// A coordinator that holds a lease with this epoch.
    Coordinator(LeaseEpoch),
}

impl Writer {
    /// The writer that a caller is.
    pub fn of(caller: &Caller) -> Writer {
        match caller.source {
            CallOrigin::Server { lease: Some(epoch) } => Writer::Coordinator(epoch),
            _ => Writer::Client(caller.access.clone()),
        }
    }
}

/// Checks that only the holder of a partition's lease writes to an internal topic.
///
/// Errors: `POLICY_VIOLATION`; `STALE_COORDINATOR_EPOCH` if another coordinator holds the lease by now.
pub fn check_owner(
    metadata: &MetadataStore,
    leases: &SeenLeases,
    writer: &Writer,
    request: &v1::ProduceRequest,
) -> Result<(), ApiError> {
    let topic = request.topic.as_str();
    // No other topic has an owner.
    if !is_reserved(topic) {
        return Ok(());
    }
    let image = metadata.image();
    let Some(found) = image.topic(topic).filter(|topic| topic.internal) else { return Ok(()) };
    let (Writer::Coordinator(epoch), Some(partition)) = (writer, request.partition) else {
        return Err(internal_topic(topic));
    };
    let at = TopicPartition { topic: found.name.clone(), partition: PartitionId(partition) };
    // A partition without a lease does not exist. The caller finds that out and returns the right error.
    let Some(lease) = image.lease(&at) else { return Ok(()) };
    // An epoch newer than this broker's metadata is valid.
    let newest = leases.newest(found.id, at.partition, *epoch, lease.epoch);
    if *epoch < newest && !planted(Bug::UnfencedOwner) {
        let message =
            format!("lease {epoch} of {topic}-{partition} has ended; the current lease is {newest}");
        return Err(ApiError::new(ErrorCode::StaleCoordinatorEpoch, message));
    }
    Ok(())
}

/// Refuses a client's write to an internal topic.
pub fn refuse_internal(metadata: &MetadataStore, topic: &str) -> Result<(), ApiError> {
    let is_internal = is_reserved(topic) && metadata.image().topic(topic).is_some_and(|topic| topic.internal);
    if is_internal { Err(internal_topic(topic)) } else { Ok(()) }
}

fn internal_topic(topic: &str) -> ApiError {
    let message = format!("topic \"{topic}\" is internal; only coordinators write to it");
    ApiError::new(ErrorCode::PolicyViolation, message).with_field("topic")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_newer_lease_fences_the_older_one_before_the_metadata_has_it() {
        let seen = SeenLeases::default();
        let topic = TopicId([1; 16]);
        let known = LeaseEpoch(5);
        assert_eq!(seen.newest(topic, PartitionId(0), LeaseEpoch(5), known), LeaseEpoch(5));
        assert_eq!(seen.newest(topic, PartitionId(0), LeaseEpoch(6), known), LeaseEpoch(6), "its write");
        assert_eq!(
            seen.newest(topic, PartitionId(0), LeaseEpoch(5), known),
            LeaseEpoch(6),
            "the former owner's write"
        );
        assert_eq!(
            seen.newest(topic, PartitionId(1), LeaseEpoch(5), known),
            LeaseEpoch(5),
            "another partition"
        );
        assert_eq!(
            seen.newest(topic, PartitionId(0), LeaseEpoch(6), LeaseEpoch(8)),
            LeaseEpoch(8),
            "the metadata went ahead"
        );
    }
}
