//! Logs in memory, for the tests of features. They need no ports, threads or files.
//!
//! - [`MemoryLogs`] is for features that only use [`Logs`].
//! - [`MemoryBroker`] is for features that need a [`LocalBroker`](thalweg_cluster_logs::LocalBroker).
//! - [`contract`] checks that both behave as `Logs` promises.
//!
//! Their clocks begin at [`START_TIME`] and follow tokio's, so tests can pause the time. The functions that
//! prepare a test panic if they fail.
#![forbid(unsafe_code)]

pub mod contract;
mod controllers;
mod memory_broker;
mod memory_log;
mod memory_logs;
mod stubs;

pub use controllers::{BROKER_ID, MemoryControllers, START_TIME};
pub use memory_broker::MemoryBroker;
pub use memory_logs::MemoryLogs;
pub use stubs::{client, client_denied, no_hooks};

use bytes::Bytes;
use std::ops::Range;
use thalweg_cluster_logs::logs::{AppendRequest, Logs, NewRecords, PartitionRef, ReadBatches, ReadRequest};
use thalweg_proto::v1;
use thalweg_types::batch::{BatchBuilder, BatchIter, ProducerStamp};
use thalweg_types::compression::Compression;
use thalweg_types::{Offset, PartitionId, ProducerEpoch, ProducerId, Sequence};

/// More bytes than any test writes.
const ALL_BYTES: usize = 32 << 20;

/// Plain records with these values, without keys and timestamps.
pub fn records(values: &[&str]) -> Vec<v1::Record> {
    let record = |value: &&str| v1::Record {
        value: Some(Bytes::copy_from_slice(value.as_bytes())),
        ..Default::default()
    };
    values.iter().map(record).collect()
}

/// A batch with these values, without keys and a producer. Its timestamps are [`START_TIME`].
pub fn batch(values: &[&str]) -> Bytes {
    stamped_batch(values, ProducerStamp::NONE)
}

/// Like [`batch`], as the first batch of a transaction in producer epoch 0.
pub fn transactional_batch(producer_id: ProducerId, values: &[&str]) -> Bytes {
    let stamp = ProducerStamp {
        producer_id,
        producer_epoch: ProducerEpoch(0),
        base_sequence: Sequence(0),
        transactional: true,
    };
    stamped_batch(values, stamp)
}

fn stamped_batch(values: &[&str], stamp: ProducerStamp) -> Bytes {
    let mut builder = BatchBuilder::new(Compression::None, ALL_BYTES);
    for value in values {
        builder.append(START_TIME, None, Some(value.as_bytes()), &[]);
    }
    builder.finish(stamp)
}

/// The values of all records in the batches, as text.
pub fn values(read: &ReadBatches) -> Vec<String> {
    let mut values = Vec::new();
    let mut scratch = Vec::new();
    for batch in BatchIter::new(&read.bytes) {
        let batch = batch.expect("a read returns whole batches");
        for record in batch.records(&mut scratch, ALL_BYTES).expect("the batch is valid") {
            let value = record.expect("the record is valid").value.unwrap_or_default();
            values.push(String::from_utf8_lossy(value).into_owned());
        }
    }
    values
}

/// Appends [`records`] with these values, and returns their offsets.
pub async fn append_values(logs: &dyn Logs, topic: &str, index: i32, values: &[&str]) -> Range<Offset> {
    let request = AppendRequest {
        partition: PartitionRef::named(topic, PartitionId(index)),
        records: NewRecords::Plain(records(values)),
        deadline: None,
    };
    logs.append(request).await.expect("the partition accepts the records")
}

/// The [`values`] of a partition from offset 0 on, with `read_uncommitted`.
pub async fn read_values(logs: &dyn Logs, topic: &str, index: i32) -> Vec<String> {
    let request = ReadRequest::one(PartitionRef::named(topic, PartitionId(index)), Offset::ZERO, ALL_BYTES);
    let mut response = logs.read(request).await.expect("the request is valid");
    response.take_one().expect("the partition can be read").as_ref().map(values).unwrap_or_default()
}
