//! Counts the records in the answers to clients.

use super::Operations;
use crate::access::{CallOrigin, Caller};
use std::any::Any;
use std::slice;
use std::sync::Arc;
use thalweg_cluster_logs::LocalBroker;
use thalweg_cluster_logs::local::deliveries::Volume;
use thalweg_proto::internal::v1::LockedRecords;
use thalweg_proto::v1::partition_data::Data;
use thalweg_proto::{ApiError, item_errors, v1};
use thalweg_types::stored_read::{StoredAnswer, TopicKey};

impl Operations {
    /// Counts the records that a front end has sent from [`Operations::uncounted_tail`].
    pub fn count_sent<'a>(&self, topic: &str, records: impl Iterator<Item = &'a v1::Record>) {
        let counter = DeliveryCounter(Some(Arc::clone(&self.local)));
        counter.add(topic, || records.map(|record| Volume::of_records(slice::from_ref(record))).sum());
    }
}

/// Counts what one caller gets. Nothing counts for another server: it counts what it passes on.
pub(super) struct DeliveryCounter(Option<Arc<LocalBroker>>);

impl DeliveryCounter {
    pub(super) fn new(local: &Arc<LocalBroker>, caller: &Caller) -> DeliveryCounter {
        DeliveryCounter((caller.source == CallOrigin::Client).then(|| Arc::clone(local)))
    }

    /// The counter for a response that may have failed items. Nothing counts if the caller gets an error instead.
    pub(super) fn for_response(
        local: &Arc<LocalBroker>,
        caller: &Caller,
        response: &dyn Any,
    ) -> DeliveryCounter {
        if caller.fails_on_any_error && item_errors::fails_call(response) {
            return DeliveryCounter(None);
        }
        DeliveryCounter::new(local, caller)
    }

    fn add(&self, topic: &str, volume: impl FnOnce() -> Volume) {
        let Some(local) = &self.0 else { return };
        let image = local.engine.metadata.image();
        if let Some(topic) = image.topic(topic) {
            local.deliveries.add(&image, topic.id, volume());
        }
    }

    pub(super) fn records(&self, topic: &str, records: &[v1::Record]) {
        self.add(topic, || Volume::of_records(records));
    }

    pub(super) fn partitions(&self, partitions: &[v1::PartitionData]) {
        for partition in partitions {
            match &partition.data {
                Some(Data::Records(set)) => self.records(&partition.topic, &set.records),
                Some(Data::RecordBatches(batches)) => {
                    self.add(&partition.topic, || Volume::of_batches(batches))
                }
                None => {}
            }
        }
    }

    pub(super) fn jobs(&self, deliveries: &[v1::Delivery]) {
        for delivery in deliveries {
            self.records(&delivery.topic, &delivery.records);
        }
    }

    pub(super) fn matches(&self, topic: &str, results: &[v1::SearchResult]) {
        let matches = results.iter().flat_map(|result| &result.records);
        self.add(topic, || matches.map(|found| Volume::of_records(found.record.as_slice())).sum());
    }

    /// A share consumer gets whole batches, but only the locked records are its own.
    pub(super) fn locked(&self, locked: &LockedRecords, batches: &[u8]) {
        let records = locked.ranges.iter().map(|range| range.end_offset.abs_diff(range.offset)).sum();
        if let Some(partition) = &locked.partition {
            self.add(&partition.topic, || Volume { records, bytes: batches.len() as u64 });
        }
    }

    pub(super) fn stored(&self, answer: &StoredAnswer<ApiError>) {
        let Some(local) = &self.0 else { return };
        for ((topic, _), result) in &answer.partitions {
            let pieces = result.iter().flat_map(|stored| &stored.batches);
            let volume: Volume = pieces.map(|batches| Volume::of_batches(batches)).sum();
            match topic {
                _ if volume.bytes == 0 => {}
                TopicKey::Name(name) => self.add(name, || volume),
                TopicKey::Id(id) => local.deliveries.add(&local.engine.metadata.image(), *id, volume),
            }
        }
    }
}
