//! [`Sender`]: makes the calls of a write, so that an oversized record fails only the later records that depend on it.

use crate::error::HttpError;
use crate::upstream::Upstream;
use crate::write::Options;
use crate::written::{Batch, Written};
use bytes::Bytes;
use futures_util::{StreamExt, stream};
use http::StatusCode;
use std::collections::BTreeMap;
use thalweg_proto::v1;
use thalweg_proto::v1::produce_request::Payload;
use thalweg_proto::v1::producer_service_client::ProducerServiceClient;
use thalweg_types::message_id;

/// How many partitions that the lines name are written at the same time.
const CALLS_AT_ONCE: usize = 16;

/// The records of each partition, by their indexes in the request. `None`: the broker chooses the partitions.
pub(crate) type Calls = BTreeMap<Option<i32>, BTreeMap<usize, v1::Record>>;

/// Sends the records of one request.
#[derive(Clone)]
pub(crate) struct Sender<'a> {
    pub(crate) upstream: Upstream,
    pub(crate) topic: &'a str,
    pub(crate) options: &'a Options,
}

/// The result of one call.
struct CallResult {
    /// The index in the request of each of its records.
    indexes: Vec<usize>,
    response: Result<v1::ProduceResponse, HttpError>,
    /// The partition that the broker has chosen, if none of the records selects one.
    keyless: Option<i32>,
}

/// Records of which none may be stored after an earlier one has failed.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum OrderedGroup<'a> {
    /// Sending the failed record again would overwrite the newer value, or bring a deleted key back.
    Key(&'a Bytes),
    /// A partition recognises the repeat of a request with an id by [positions](message_id::IdPositions).
    Partition(i32),
}

/// Keeps the records of each [`OrderedGroup`] in order.
struct RecordOrder<'a> {
    /// The group of each record that has one, by the record's index in the request.
    groups: BTreeMap<usize, OrderedGroup<'a>>,
    /// The index of the first failed record of each group.
    first_failed: BTreeMap<OrderedGroup<'a>, usize>,
    /// The number of failures that `first_failed` covers.
    failure_count: usize,
    /// What the records of a group share, for errors.
    shared: &'static str,
}

impl<'a> RecordOrder<'a> {
    fn new(calls: &'a Calls, has_id: bool) -> RecordOrder<'a> {
        let mut groups = BTreeMap::new();
        for (partition, records) in calls {
            for (index, record) in records {
                let group = match (partition, &record.key) {
                    (Some(partition), _) if has_id => OrderedGroup::Partition(*partition),
                    (_, Some(key)) => OrderedGroup::Key(key),
                    (_, None) => continue,
                };
                groups.insert(*index, group);
            }
        }
        let shared = if has_id { "partition" } else { "key" };
        RecordOrder { groups, first_failed: BTreeMap::new(), failure_count: 0, shared }
    }

    /// Removes the records from `batch` that follow a failed record of their group, and adds them to the failures.
    /// All failures in `written` must be final.
    fn fail_successors(&mut self, batch: &mut Batch, written: &mut Written) {
        for index in written.failed_records_after(self.failure_count) {
            if let Some(&group) = self.groups.get(&index) {
                self.first_failed.entry(group).or_insert(index);
            }
        }
        let is_successor = |index: &mut usize| {
            let first_failed = self.groups.get(&*index).and_then(|group| self.first_failed.get(group));
            first_failed.is_some_and(|first| *first < *index)
        };
        let successors = Vec::from_iter(batch.indexes.extract_if(.., is_successor));
        if !successors.is_empty() {
            let message =
                format!("not written, because an earlier record with the same {} has failed", self.shared);
            let remedy = "send these records again, after that record or without it";
            written.add(successors, Err(HttpError::refused(StatusCode::FAILED_DEPENDENCY, message, remedy)));
        }
        self.failure_count = written.failure_count();
    }
}

impl Sender<'_> {
    /// Sends all records, and adds the results to `written`.
    pub(crate) async fn send_all(self, calls: Calls, written: &mut Written) {
        let mut first_calls = Vec::new();
        for records in calls.values() {
            let batch = Batch { indexes: records.keys().copied().collect(), partition: None };
            first_calls.push(self.clone().send(&calls, batch, None));
        }
        let mut results = stream::iter(first_calls).buffered(CALLS_AT_ONCE);
        while let Some(result) = results.next().await {
            written.add(result.indexes, result.response);
        }
        // A conditional write is stored whole or not at all.
        if !written.is_complete() && self.options.expected_offset.is_none() {
            self.isolate_oversized(&calls, written).await;
        }
    }

    /// Sends the records of each batch that was too large again in two halves, until only oversized records
    /// remain. Only the leader knows what fits, because it may compress. The records keep their order.
    async fn isolate_oversized(self, calls: &Calls, written: &mut Written) {
        let mut order = RecordOrder::new(calls, self.options.id.is_some());
        // The next call is the last one.
        let mut waiting = Vec::new();
        // The records without a key stay together, in the partition that the broker has chosen for the first ones.
        let mut keyless = None;
        loop {
            for mut first_half in written.take_oversized_batches() {
                let second_half = first_half.indexes.split_off(first_half.indexes.len() / 2);
                waiting.push(Batch { indexes: second_half, partition: first_half.partition });
                waiting.push(first_half);
            }
            let Some(mut batch) = waiting.pop() else { return };
            order.fail_successors(&mut batch, written);
            if batch.indexes.is_empty() {
                continue;
            }
            let result = self.clone().send(calls, batch, keyless).await;
            keyless = keyless.or(result.keyless);
            let earlier_failures = written.failure_count();
            written.add(result.indexes, result.response);
            if let Some(error) = written.retriable_error_after(earlier_failures) {
                // Later records must not overtake those that the client will send again.
                for batch in waiting.into_iter().chain(written.take_oversized_batches()) {
                    written.add(batch.indexes, Err(error.clone()));
                }
                return;
            }
        }
    }

    /// Sends records that belong to one of the `calls`. They go to `keyless` if nothing else selects their partition.
    async fn send(self, calls: &Calls, batch: Batch, keyless: Option<i32>) -> CallResult {
        let Batch { indexes, partition } = batch;
        let call = calls.iter().find(|(_, records)| records.contains_key(&indexes[0]));
        let (&named, records) = call.expect("each record belongs to a call");
        let records = Vec::from_iter(indexes.iter().map(|index| records[index].clone()));
        let named = named.or(partition);
        let is_keyless = named.is_none() && !records.iter().any(selects_partition);
        let request = v1::ProduceRequest {
            topic: self.topic.to_owned(),
            partition: if is_keyless { keyless } else { named },
            payload: Some(Payload::Records(v1::RecordSet { records })),
            delay: self.options.delay.clone(),
            expected_offset: self.options.expected_offset,
            write_id: self.options.write_id.clone(),
            ..Default::default()
        };
        match ProducerServiceClient::new(self.upstream).produce(request).await {
            Ok(response) => {
                let response = response.into_inner();
                let chosen = response.results.first().map(|result| result.partition);
                let keyless = if is_keyless { chosen } else { None };
                CallResult { indexes, response: Ok(response), keyless }
            }
            Err(status) => CallResult { indexes, response: Err(status.into()), keyless: None },
        }
    }
}

/// Whether the broker finds the record's partition by its key or its message id.
fn selects_partition(record: &v1::Record) -> bool {
    record.key.is_some() || message_id::requested(record.stored_headers()) != Ok(None)
}
