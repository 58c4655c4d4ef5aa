//! Restores records from `.cut` files if no replica has them in its log. Crash recovery truncates a log at a
//! damaged batch and saves the later records in such a file. This module appends them again from the files of
//! all replicas.

use super::other_replicas::{self, CHUNK_BYTES};
use crate::engine::Engine;
use crate::replicas::Partition;
use bytes::Bytes;
use std::fmt::Display;
use std::sync::Arc;
use thalweg_log::{AppendError, Log};
use thalweg_runtime::blocking;
use thalweg_types::batch::BatchHeader;
use thalweg_types::{BrokerId, LeaderEpoch, Offset};

/// Appends the records that recoveries have cut off, up to the first one that no replica has. A partition
/// with a single replica continues after such records, and reports them as damaged. With more replicas that
/// would stop the followers. `answered` are the other replicas that can be asked.
pub async fn append_again(
    engine: &Arc<Engine>,
    partition: &Arc<Partition>,
    epoch: LeaderEpoch,
    answered: &[BrokerId],
) -> Result<(), String> {
    let (log, others) = (partition.log(), other_replicas::others(engine, partition));
    // The replica whose file gave the last batches.
    let mut source = None;
    let first = log.log_end_offset();
    loop {
        let (from, last_epoch) = (log.log_end_offset(), log.position().last_epoch);
        // The end of the log may come from another replica than the file. Within a leader epoch, all agree.
        let continues = |id: BrokerId, batches: &[u8]| {
            let epoch = BatchHeader::parse(batches).map(|first| first.leader_epoch).ok();
            others.is_empty() || source == Some(id) || epoch == last_epoch
        };
        let own = with_log(log, move |log| log.read_cut(from)).await?;
        let mut taken = None;
        if continues(engine.me, &own) && append(engine, log, own.into(), epoch).await? {
            taken = Some(engine.me);
        }
        if others.is_empty() && taken.is_none() && from < log.known_end() {
            let next = with_log(log, move |log| log.next_cut_offset(from)).await?;
            with_log(log, move |log| log.skip_lost(next.unwrap_or(log.known_end()), epoch)).await?;
        }
        for id in answered {
            // A log that lost records may not know how many.
            if taken.is_some() || !log.is_incomplete() {
                break;
            }
            let answer = other_replicas::read(engine, partition, *id, from, None, CHUNK_BYTES).await;
            let answer = answer.map_err(|error| error.to_string())?;
            // What is in the other replica's log was compared before, by its leader epochs.
            if answer.log_end_offset <= from.get()
                && continues(*id, &answer.record_batches)
                && append(engine, log, answer.record_batches, epoch).await?
            {
                taken = Some(*id);
            }
        }
        if log.log_end_offset() == from {
            // The cut files are not read again, so their records must be stable now.
            // An earlier attempt may have appended them.
            let has_gained = from > first || !log.recovery_report().cut_files.is_empty();
            let has_gap = others.is_empty() && log.recovery_report().lost_stable.is_some();
            return if has_gained || has_gap { with_log(log, Log::store_end).await } else { Ok(()) };
        }
        source = taken;
    }
}

/// Appends batches. Returns `false` if there are none, or if they do not continue the log.
async fn append(engine: &Engine, log: &Arc<Log>, batches: Bytes, epoch: LeaderEpoch) -> Result<bool, String> {
    if batches.is_empty() {
        return Ok(false);
    }
    let now = engine.clock.steady();
    with_log(log, move |log| match log.append_as_follower(&batches, epoch, now) {
        Ok(_) if log.message_ids_end() > Offset::ZERO => {
            log.expect_message_ids(log.log_end_offset())?;
            Ok(true)
        }
        Ok(_) => Ok(true),
        Err(error @ (AppendError::Storage(_) | AppendError::Fenced(_))) => Err(error),
        Err(_) => Ok(false),
    })
    .await
}

async fn with_log<T: Send + 'static, E: Display + Send + 'static>(
    log: &Arc<Log>,
    work: impl FnOnce(&Log) -> Result<T, E> + Send + 'static,
) -> Result<T, String> {
    let log = Arc::clone(log);
    let done = blocking::run(move || work(&log)).await.map_err(|error| error.to_string())?;
    done.map_err(|error| error.to_string())
}
