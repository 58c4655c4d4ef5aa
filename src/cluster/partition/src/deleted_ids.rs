//! Keeps the message ids of deleted records when a replica moves its log's start (design/writes.md).

use crate::Engine;
use crate::repair::other_replicas::OtherReplica;
use crate::replicas::Partition;
use std::error::Error;
use std::sync::Arc;
use thalweg_log::{Log, StoredId};
use thalweg_proto::ApiError;
use thalweg_proto::internal::v1::{ReadReplicaRequest, ReadReplicaResponse};
use thalweg_runtime::blocking;
use thalweg_types::{BrokerId, ErrorCode, LeaderEpoch, Offset};

/// Raises a log's start. If its ids must be saved first, that happens in the background.
/// `has_markers` says whether the log is known to have the marker of each transaction that had ended when the
/// leader's start moved.
pub(crate) fn raise_log_start(log: &Arc<Log>, mut to: Offset, has_markers: bool) {
    if !has_markers && log.message_ids_end() > log.log_start_offset() {
        // The ids of a transaction are only saved once its outcome has arrived.
        to = to.min(log.last_stable_offset());
    }
    if log.raise_log_start(to) {
        let log = Arc::clone(log);
        tokio::spawn(blocking::run(move || log.finish_raising_log_start()));
    }
}

/// Reads the ids below `start` from another replica, for a log that will begin there. They are bounded by the
/// leader's `--max-message-ids`.
pub(crate) async fn fetch(
    source: &OtherReplica,
    partition: &Partition,
    start: Offset,
) -> Result<Vec<StoredId>, ApiError> {
    let mut all = Vec::new();
    let before = start.min(partition.log().message_ids_end()).get();
    let mut offset = 0;
    while offset < before {
        let request = ReadReplicaRequest { offset, message_ids_before: before, ..Default::default() };
        let answer = source.ask(partition, request).await?;
        match StoredId::decode_all(&answer.message_ids) {
            Some(ids) if answer.next_offset > offset => all.extend(ids),
            _ => {
                return Err(ApiError::new(ErrorCode::StorageError, "a replica has sent damaged message ids"));
            }
        }
        offset = answer.next_offset;
    }
    Ok(all)
}

/// Copies the ids below the log's start from the replica on `broker`, whose state is `other`. A repaired log
/// needs this before it leads, because it may have begun at the end of the object store.
pub(crate) async fn restore(
    engine: &Engine,
    partition: &Partition,
    broker: BrokerId,
    other: &ReadReplicaResponse,
    epoch: LeaderEpoch,
) -> Result<(), Box<dyn Error + Send + Sync>> {
    let log = Arc::clone(partition.log());
    log.expect_message_ids(Offset(other.message_ids_end))?;
    let start = log.log_start_offset();
    let ids = fetch(&OtherReplica::on(engine, broker)?, partition, start).await?;
    if !ids.is_empty() {
        blocking::run(move || log.restore_deleted_ids(ids, epoch)).await??;
    }
    Ok(())
}
