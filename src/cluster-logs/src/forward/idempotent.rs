//! Forwards the plain records of an idempotent producer to the leader of their partition.

use super::one_pass::Converted;
use crate::ClusterLogs;
use crate::produce::records::{self, Target};
use crate::produce::request::ProduceOptions;
use crate::produce::topic_settings;
use thalweg_core::PartitionId;
use thalweg_core::batch::BatchHeader;
use thalweg_proto::v1::produce_request::Payload;
use thalweg_proto::{ApiError, v1};

/// Whether the leader writes the request once, however often it arrives.
pub fn is_idempotent(request: &v1::ProduceRequest) -> bool {
    match &request.payload {
        Some(Payload::RecordBatch(batch)) => {
            BatchHeader::parse(batch).is_ok_and(|header| header.producer_id.is_some())
        }
        _ => request.producer.is_some() || !request.write_id.is_empty(),
    }
}

/// Encodes the records of an idempotent request. `None` for other requests, which stay as they are.
///
/// A leader of an older version ignores the field `producer`, and would write a repeated request twice. It
/// understands a batch, which contains the same values.
pub fn encode(logs: &ClusterLogs, request: &mut v1::ProduceRequest) -> Result<Option<Converted>, ApiError> {
    let (Some(_), Some(partition), Some(Payload::Records(set))) =
        (request.producer, request.partition, &request.payload)
    else {
        return Ok(None);
    };
    records::check(&set.records)?;
    let options = ProduceOptions::of(request)?;
    let target = Target::Partition(PartitionId(partition));
    let codec =
        topic_settings(&logs.local.engine.metadata, &request.topic).and_then(|settings| settings.compression);
    let encoded = records::encode(&set.records, target, &options, codec, logs.local.engine.clock.now());
    let converted = Converted::with_positions(encoded.places.len() as u32);
    request.payload = encoded.groups.into_iter().next().map(|group| Payload::RecordBatch(group.batch));
    request.producer = None;
    Ok(Some(converted))
}
