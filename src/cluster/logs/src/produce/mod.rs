//! Writes to the partitions that this broker leads. All of them pass through [`admission`].

mod ack_flush;
pub mod admission;
mod appender;
pub mod batch;
mod conflict;
mod delay_headers;
pub mod delayed;
pub mod fence;
pub mod group_log;
mod join_queue;
mod join_span;
pub mod partial;
mod parts;
pub mod records;
pub mod request;
pub mod shared_epoch;
pub mod stream;
pub mod stream_commit;
mod transactional;
pub mod unary;

pub use parts::Writes;

use ack_flush::{FLUSH_ACKS_AFTER_BYTES, yield_to_transport};
use appender::{Appender, ValidRequest};
use rand::RngExt;
use rand::seq::IteratorRandom;
use records::PartitionChoice;
use request::{Acks, ProduceOptions};
use std::time::Duration;
use thalweg_controller_client::MetadataStore;
use thalweg_partition::Engine;
use thalweg_partition::append::{Progress, Write};
use thalweg_partition::topic_settings::TopicSettings;
use thalweg_proto::{ApiError, v1};
use thalweg_types::message_id::Repeat;
use thalweg_types::{BrokerId, Offset, PartitionId};

/// A request of which at least one part was appended.
#[derive(Debug)]
pub struct AppendedRequest {
    /// Which acks the answer needs.
    pub acks: Acks,
    /// How long to wait for these acks.
    pub timeout: Duration,
    parts: Vec<Part>,
    // For each plain record: the index of its part, and its offset relative to the part's first record.
    places: Vec<(u32, i32)>,
    // For each plain record: its id if a header has delayed it. Empty for requests without such records.
    delay_ids: Vec<String>,
}

#[derive(Debug)]
enum Part {
    Written(Write),
    Refused { partition: PartitionId, error: ApiError },
}

/// Where records go that name no partition. Those without a key go to a random partition that has a leader,
/// if any has.
///
/// Errors: `UNKNOWN_TOPIC`.
pub fn target(engine: &Engine, topic: &str) -> Result<PartitionChoice, ApiError> {
    let image = engine.metadata.image();
    let found = image.topic(topic).filter(|found| !found.partitions.is_empty());
    let found = found.ok_or_else(|| engine.not_led_here(topic, 0))?;
    let count = found.partitions.len() as u32;
    let random = PartitionId(rand::rng().random_range(0..count) as i32);
    if found.partition(random).is_some_and(|partition| partition.leader != BrokerId::NONE) {
        return Ok(PartitionChoice::ByKey { count, keyless: random });
    }
    let led = found.partitions().filter(|(_, partition)| partition.leader != BrokerId::NONE);
    Ok(PartitionChoice::ByKey {
        count,
        keyless: led.choose(&mut rand::rng()).map_or(random, |(index, _)| index),
    })
}

/// The bytes of all keys, values and headers, or of the encoded batch.
fn payload_bytes(request: &v1::ProduceRequest) -> usize {
    match &request.payload {
        Some(v1::produce_request::Payload::RecordBatch(bytes)) => bytes.len(),
        Some(v1::produce_request::Payload::Records(set)) => set.records.iter().map(record_bytes).sum(),
        None => 0,
    }
}

/// The bytes of a record's key, value and headers.
fn record_bytes(record: &v1::Record) -> usize {
    record.key.as_ref().map_or(0, bytes::Bytes::len)
        + record.value.as_ref().map_or(0, bytes::Bytes::len)
        + record.headers.iter().map(v1::Header::payload_bytes).sum::<usize>()
}

/// How much memory a request counts for: its payload, or the size of its decoded records if that is larger.
/// The second also covers the positions of the records, which are kept until the answer is sent.
pub fn weight(request: &v1::ProduceRequest) -> usize {
    let decoded = match &request.payload {
        Some(v1::produce_request::Payload::Records(set)) => {
            set.records.len() * std::mem::size_of::<v1::Record>()
        }
        _ => 0,
    };
    payload_bytes(request).max(decoded)
}

impl ProduceOptions {
    fn appended(&self, parts: Vec<Part>, places: Vec<(u32, i32)>) -> AppendedRequest {
        AppendedRequest { acks: self.acks, timeout: self.timeout, parts, places, delay_ids: Vec::new() }
    }
}

// === impl AppendedRequest ===

impl AppendedRequest {
    /// The writes that still wait for acks.
    pub fn waiting(&self) -> impl Iterator<Item = &Write> {
        self.parts.iter().filter_map(|part| match part {
            Part::Written(write) if write.is_waiting(self.acks) => Some(write),
            _ => None,
        })
    }

    /// The error of the first partition that has refused its records.
    fn first_refusal(&self) -> Option<&ApiError> {
        self.parts.iter().find_map(|part| match part {
            Part::Refused { error, .. } => Some(error),
            Part::Written(_) => None,
        })
    }

    /// Whether no write waits for acks any more.
    pub fn is_settled(&self) -> bool {
        self.waiting().next().is_none()
    }

    /// Builds the answer from the current state. Writes that still wait for acks get the error `unsettled`. A
    /// request for one partition fails as a whole. For several, [`partial::conclude`] decides.
    pub fn answer(self, unsettled: impl Fn() -> ApiError) -> Result<v1::ProduceResponse, ApiError> {
        let is_single = self.parts.len() == 1;
        let mut results = Vec::with_capacity(self.parts.len());
        let mut written = Vec::with_capacity(if self.places.is_empty() { 0 } else { self.parts.len() });
        for part in &self.parts {
            let (partition, outcome) = match part {
                Part::Refused { partition, error } => (*partition, Err(error.clone())),
                Part::Written(write) => {
                    let outcome = match write.progress(self.acks) {
                        Progress::Done => Ok(write),
                        Progress::Waiting => Err(unsettled()),
                        Progress::Failed(error) => Err(error),
                    };
                    (write.partition.topic_partition().partition, outcome)
                }
            };
            match outcome {
                Ok(write) => {
                    results.push(result_of(write, self.acks));
                    written.push((partition, Some(write)));
                }
                Err(error) if is_single => return Err(error),
                Err(error) => {
                    results.push(partial::failed_result(partition.get(), &error));
                    written.push((partition, None));
                }
            }
        }
        let mut positions = match self.acks {
            Acks::None => Vec::new(),
            _ => self
                .places
                .iter()
                .map(|(part, delta)| {
                    let (partition, write) = written[*part as usize];
                    let index = delta.unsigned_abs();
                    v1::RecordPosition {
                        partition: partition.get(),
                        offset: write.map_or(Offset::NONE, |write| write.offset_of(index)).get(),
                        repeat: write.is_some_and(|write| Repeat::find(&write.repeats, index).is_some()),
                    }
                })
                .collect(),
        };
        for (position, id) in positions.iter_mut().zip(&self.delay_ids) {
            if !id.is_empty() {
                position.offset = Offset::NONE.get();
            }
        }
        let response = v1::ProduceResponse { results, positions, delay_ids: self.delay_ids };
        if is_single || self.acks == Acks::None {
            return Ok(response);
        }
        partial::conclude(response)
    }
}

/// The result of one write. It has offsets only if the caller asked for acks.
fn result_of(write: &Write, acks: Acks) -> v1::ProduceResult {
    let wants_acks = acks != Acks::None;
    let (base_offset, last_offset) = write.reported_offsets();
    let repeats = if wants_acks { write.repeats.iter() } else { [].iter() };
    v1::ProduceResult {
        partition: write.partition.topic_partition().partition.get(),
        base_offset: if wants_acks { base_offset.get() } else { Offset::NONE.get() },
        last_offset: if wants_acks { last_offset.get() } else { Offset::NONE.get() },
        log_append_time_ms: if wants_acks { write.log_append_time.as_millis() } else { -1 },
        log_start_offset: write.log_start.get(),
        duplicate: wants_acks && write.duplicate,
        durability: write.durability(acks).map(|(replicas, fsynced)| v1::Durability {
            replicas: i32::try_from(replicas).unwrap_or(i32::MAX),
            fsynced,
            leader_epoch: write.leader_epoch.get(),
        }),
        error: None,
        delay_id_prefix: String::new(),
        repeats: repeats
            .map(|repeat| v1::Repeat { index: repeat.index, offset: repeat.first.get() })
            .collect(),
    }
}

/// The settings that a topic's batches are checked against; `None` if the topic does not exist.
pub fn topic_settings(metadata: &MetadataStore, topic: &str) -> Option<TopicSettings> {
    metadata.image().topic(topic).map(|topic| TopicSettings::from(&*topic.config))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_counts_for_the_memory_that_it_needs() {
        let records = |record: v1::Record, count| {
            let records = v1::RecordSet { records: vec![record; count] };
            let payload = Some(v1::produce_request::Payload::Records(records));
            weight(&v1::ProduceRequest { payload, ..Default::default() })
        };
        assert!(records(v1::Record::default(), 1000) >= 1000 * std::mem::size_of::<(u32, i32)>());
        let large = v1::Record { value: Some(vec![0; 10_000].into()), ..Default::default() };
        assert_eq!(records(large, 3), 30_000);
        let payload = Some(v1::produce_request::Payload::RecordBatch(vec![0; 100].into()));
        assert_eq!(weight(&v1::ProduceRequest { payload, ..Default::default() }), 100);
    }
}
