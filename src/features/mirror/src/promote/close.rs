//! A leader's part of a promotion: it ends the open transactions, and reports where its copy ends.

use crate::Mirrors;
use futures_util::{StreamExt, stream};
use std::sync::Arc;
use std::time::Duration;
use thalweg_cluster_logs::local::partitions::Partition;
use thalweg_metadata::mirror::Phase;
use thalweg_partition::{ReadBound, copy};
use thalweg_proto::internal::v1::{
    CloseMirrorPartitionsRequest, CloseMirrorPartitionsResponse, ClosedMirrorPartition,
};
use thalweg_proto::{ApiError, v1};
use thalweg_runtime::blocking;
use thalweg_types::batch::placed;
use thalweg_types::transaction::{EndMarker, Outcome};
use thalweg_types::{LeaderEpoch, Offset, ProducerEpoch, TopicId};
use tokio::time::{Instant, timeout_at};

/// How long a call waits for the metadata and the replicas.
const WAIT_TIME: Duration = Duration::from_secs(3);
/// How many partitions are closed at the same time.
const PARALLEL_PARTITIONS: usize = 256;
/// The size of one read of markers.
const READ_BYTES: usize = 1 << 20;

/// Serves CloseMirrorPartitions. A partition that cannot be closed in time is left out.
pub async fn close_here(
    mirrors: &Mirrors,
    request: CloseMirrorPartitionsRequest,
) -> Result<CloseMirrorPartitionsResponse, ApiError> {
    let until = Instant::now() + WAIT_TIME;
    mirrors.local.wait_applied(request.metadata_version, until).await?;
    let image = mirrors.context.metadata.snapshot();
    let ids = request.topic_ids.iter().filter_map(|id| id[..].try_into().ok().map(TopicId));
    let mut closings = Vec::new();
    for topic in ids.filter_map(|id| image.topic_by_id(id)) {
        let Some(Phase::Promoting { epoch, .. }) = topic.mirror.as_ref().map(|origin| &origin.phase) else {
            continue;
        };
        for (index, _) in topic.partitions().filter(|(_, state)| state.leader == mirrors.context.me) {
            if let Some(partition) = mirrors.local.partitions.find(topic.name.as_str(), index) {
                closings.push(timeout_at(until, close_one(mirrors, partition, *epoch, request.abort)));
            }
        }
    }
    let results = stream::iter(closings).buffer_unordered(PARALLEL_PARTITIONS).collect::<Vec<_>>().await;
    Ok(CloseMirrorPartitionsResponse { partitions: results.into_iter().flatten().flatten().collect() })
}

/// All copied batches have an epoch below `promotion_epoch`, and the markers of the promotion have none.
async fn close_one(
    mirrors: &Mirrors,
    partition: Arc<Partition>,
    promotion_epoch: LeaderEpoch,
    abort: bool,
) -> Option<ClosedMirrorPartition> {
    let epoch = partition.leading().filter(|role| role.settings.is_mirror)?.leader_epoch;
    if epoch < promotion_epoch {
        return None;
    }
    if abort {
        abort_open(mirrors, &partition, epoch).await.ok()?;
    }
    let log = partition.log();
    let log_end = log.log_end_offset();
    copy::wait_committed(&partition, epoch, log_end).await.ok()?;
    let first_own = log.epochs().entries().iter().find(|entry| entry.epoch >= promotion_epoch).copied();
    let end = first_own.map_or(log_end, |entry| entry.start);
    Some(ClosedMirrorPartition {
        topic_id: partition.topic_id().0.to_vec().into(),
        partition: partition.topic_partition().partition.get(),
        leader_epoch: epoch.get(),
        end: end.get(),
        last_epoch: partition
            .epoch_of_record(end.advance(-1))
            .filter(|_| end > partition.log_start())
            .map_or(-1, LeaderEpoch::get),
        aborted: if abort { aborted_since(&partition, end, log_end).await? } else { Vec::new() },
    })
}

async fn abort_open(
    mirrors: &Mirrors,
    partition: &Arc<Partition>,
    epoch: LeaderEpoch,
) -> Result<(), ApiError> {
    let end = partition.log().log_end_offset();
    let mut markers = Vec::new();
    for (place, producer) in (0..).zip(partition.log().open_transactions()) {
        let marker = EndMarker {
            producer_id: producer.producer_id,
            // The higher epoch fences the producer, if it comes to this cluster.
            producer_epoch: ProducerEpoch(producer.producer_epoch.get().saturating_add(1)),
            outcome: Outcome::Abort,
            coordinator_epoch: producer.coordinator_epoch,
            keeps_epoch: false,
            began_after: None,
        };
        markers.push(placed(&marker.encode(mirrors.context.clock.now()), end.advance(place), epoch));
        tracing::warn!(partition = %partition.topic_partition(), producer = %marker.producer_id, "a promotion aborts a transaction");
    }
    if markers.is_empty() {
        return Ok(());
    }
    mirrors.local.partitions.append_copies(partition, epoch, markers, 0).await
}

/// The transactions that the markers from `from` to `end` have aborted. They are read from the log, because an
/// earlier leader may have written them.
async fn aborted_since(
    partition: &Partition,
    from: Offset,
    end: Offset,
) -> Option<Vec<v1::AbortedMirrorTransaction>> {
    let index = partition.topic_partition().partition.get();
    let mut aborted = Vec::new();
    let mut at = from.max(partition.log().log_start_offset());
    while at < end {
        let log = Arc::clone(partition.log());
        let read = blocking::run(move || log.read(at, READ_BYTES, ReadBound::StoredStable, true))
            .await
            .ok()?
            .ok()?;
        if read.next_offset <= at {
            return None;
        }
        let ended_here = read.aborted.iter().filter(|one| (at..read.next_offset).contains(&one.last_offset));
        aborted.extend(ended_here.map(|one| v1::AbortedMirrorTransaction {
            partition: index,
            producer_id: one.producer_id.get(),
            first_offset: one.first_offset.get(),
        }));
        at = read.next_offset;
    }
    Some(aborted)
}
