//! Answers another replica that has lost records and copies them from this one.

use crate::engine::Engine;
use crate::errors;
use crate::errors::unknown_topic;
use crate::replicas::Lookup;
use std::sync::Arc;
use thalweg_log::producer_state::DeletedDelivery;
use thalweg_log::{Log, ReadBound, StoredId};
use thalweg_proto::ApiError;
use thalweg_proto::internal::v1 as internal;
use thalweg_runtime::blocking;
use thalweg_types::{ErrorCode, LeaderEpoch, Offset, PartitionId, TopicId};

/// The most bytes of batches in one answer. A single batch may be larger.
const MAX_BYTES: u32 = 4 << 20;
/// The largest answer, in bytes: one batch of the largest size that a topic may allow, and the fields around
/// it.
pub const MAX_ANSWER_BYTES: usize = 128 << 20;

/// Serves one call. Any replica answers, also one that does not lead the partition.
///
/// Errors: `INCONSISTENT_CLUSTER_ID`, `UNKNOWN_TOPIC`, `LEADER_NOT_AVAILABLE` while the replica is being
/// opened, `STORAGE_ERROR`.
pub async fn read_replica(
    engine: &Arc<Engine>,
    request: internal::ReadReplicaRequest,
) -> Result<internal::ReadReplicaResponse, ApiError> {
    let image = engine.metadata.image();
    if image.cluster_id().is_none_or(|ours| *ours.0 != *request.cluster_id) {
        return Err(ApiError::new(ErrorCode::InconsistentClusterId, "the caller belongs to another cluster"));
    }
    let Ok(topic_id) = <[u8; 16]>::try_from(&request.topic_id[..]).map(TopicId) else {
        return Err(ApiError::invalid("topic_id", "a topic's id has 16 bytes"));
    };
    let topic = image.topic_by_id(topic_id).ok_or_else(|| unknown_topic(&topic_id.to_string()))?;
    let partition = match engine.replicas.find(topic.name.as_str(), PartitionId(request.partition)) {
        Lookup::Found(partition) if partition.topic_id() == topic_id => partition,
        Lookup::Failed(error) => return Err(error),
        Lookup::Found(_) | Lookup::NotFound => {
            let message = format!("{}-{} is not open on this broker", topic.name, request.partition);
            return Err(ApiError::new(ErrorCode::LeaderNotAvailable, message));
        }
    };
    let log = Arc::clone(partition.log());
    let answered = blocking::run(move || answer(&log, &request));
    answered.await.map_err(|error| errors::internal("a replica could not be read", error))?
}

fn answer(
    log: &Log,
    request: &internal::ReadReplicaRequest,
) -> Result<internal::ReadReplicaResponse, ApiError> {
    let at = log.position();
    let mut answer = internal::ReadReplicaResponse {
        log_start_offset: at.log_start.get(),
        log_end_offset: at.log_end.get(),
        last_epoch: at.last_epoch.unwrap_or(LeaderEpoch::NONE).get(),
        high_watermark: log.high_watermark().get(),
        next_offset: request.offset,
        message_ids_end: log.message_ids_end().get(),
        ..Default::default()
    };
    if request.message_ids_before > request.offset.max(0) {
        let page = log.read_message_ids(Offset(request.offset)..Offset(request.message_ids_before));
        let page = page.map_err(|error| errors::of_storage(&error))?;
        answer.message_ids = StoredId::encode_all(&page.ids);
        answer.next_offset = page.next.get();
        return Ok(answer);
    }
    let (offset, last_epoch) = (Offset(request.offset), LeaderEpoch(request.last_epoch));
    if last_epoch > LeaderEpoch::NONE {
        match log.epoch_end_offset(last_epoch) {
            Some((epoch, end)) if epoch == last_epoch && end >= offset => {}
            Some((epoch, end)) => {
                let (epoch, end_offset) = (epoch.get(), end.get());
                answer.diverging = Some(internal::DivergingEpoch { epoch, end_offset });
                return Ok(answer);
            }
            // The caller's last epoch is above all epochs that are known here. An empty log knows none.
            None => {
                let known = at.last_epoch.map(|epoch| (epoch, at.log_end.min(offset)));
                let (epoch, end) = known.unwrap_or((LeaderEpoch::NONE, at.log_start));
                let (epoch, end_offset) = (epoch.get(), end.get());
                answer.diverging = Some(internal::DivergingEpoch { epoch, end_offset });
                return Ok(answer);
            }
        }
    }
    if offset < at.log_start {
        let delivery = log.delivery_below(at.log_start);
        answer.deleted_delivery = delivery.map(DeletedDelivery::encode).unwrap_or_default().into();
        return Ok(answer);
    }
    if request.max_bytes == 0 {
        return Ok(answer);
    }
    if offset >= at.log_end {
        // A recovery may have cut off these records, because an earlier batch was damaged. `next_offset`
        // stays, because the log does not have them.
        answer.record_batches = log.read_cut(offset).map_err(|error| errors::of_storage(&error))?.into();
        return Ok(answer);
    }
    let max_bytes = request.max_bytes.min(MAX_BYTES) as usize;
    let bound = if request.is_for_upload { ReadBound::StoredStable } else { ReadBound::LogEnd };
    let read = log.read(offset, max_bytes, bound, true);
    let read = read.map_err(|error| errors::of_read(&error, log.high_watermark()))?;
    answer.next_offset = read.next_offset.get();
    answer.last_stable_offset = read.last_stable_offset.get();
    answer.aborted = thalweg_object_store::encode_aborted(&read.aborted).into();
    answer.record_batches = read.data;
    // The read may have found newer records.
    answer.message_ids_end = log.message_ids_end().get();
    Ok(answer)
}
