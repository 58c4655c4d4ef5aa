//! Completes a log that lacks its end, before this broker leads from it. The end is copied from the replica
//! that has the most records.
//!
//! Meanwhile this broker is the elected leader but serves no requests, and followers must try again later.
//! Otherwise they would truncate their logs to what is left here.

use super::cut_records;
use super::other_replicas::{self, CHUNK_BYTES};
use crate::engine::Engine;
use crate::problems::ProblemKind;
use crate::replicas::Partition;
use crate::replication::follower;
use crate::tier::{continues_tier, start_at_tier};
use crate::{deleted_ids, errors};
use futures_util::future::join_all;
use std::sync::Arc;
use std::time::Duration;
use thalweg_log::producer_state::DeletedDelivery;
use thalweg_log::{Log, ReadError, StoredId};
use thalweg_proto::ApiError;
use thalweg_proto::internal::v1 as internal;
use thalweg_runtime::blocking;
use thalweg_types::{BrokerId, LeaderEpoch, Offset};
use tokio::time::Instant;

/// How long to wait for replicas that do not answer, if it is not known that records are missing.
const WAIT_WITHOUT_EVIDENCE: Duration = Duration::from_secs(20);

/// How often the log's end may be copied from another replica. After that, this broker leads with what it
/// has. Two replicas may have different committed records at the same offsets, and would otherwise be copied
/// in turn. Records that are replaced are set aside.
const MAX_COPIES: usize = 8;

/// Where a log ends. A later epoch means more records. In the same epoch, the longer log has more.
type End = (LeaderEpoch, Offset);

/// Completes a log if it lacks its end. Returns whether the log is complete. `begun` is the time of the first
/// attempt.
pub async fn complete(engine: &Arc<Engine>, partition: &Arc<Partition>, begun: Instant) -> bool {
    let (me, log) = (engine.me, partition.log());
    if log.may_lead() {
        return true;
    }
    let subject = partition.topic_partition().to_string();
    let role = Arc::clone(&partition.role());
    if role.leader != me {
        // This broker copies from the leader as every follower does. In the ISR, its log is complete.
        let is_in_sync = role.leader != BrokerId::NONE && role.isr.contains(&me);
        if is_in_sync {
            log.set_complete();
            engine.problems.clear(ProblemKind::WaitingPartition, &subject);
        }
        return is_in_sync;
    }
    let epoch = role.leader_epoch;
    let mut copies = 0;
    let tier = partition.tier_state();
    loop {
        if let Some(tier) = tier.filter(|tier| !continues_tier(log, tier))
            && let Err(error) = start_at_tier(
                Arc::clone(&engine.replicas),
                Arc::clone(partition),
                epoch,
                tier.end,
                None,
                None,
            )
            .await
        {
            tracing::debug!(partition = %subject, %error, "the log cannot begin at the end of the object store yet");
            let message = format!(
                "{subject} has no leader: broker {me} lacks records that are in the object store, and cannot use the store"
            );
            engine.problems.set(
                ProblemKind::WaitingPartition,
                &subject,
                message,
                "see docs/runbooks/object-store.md",
            );
            return false;
        }
        let own = end_of(log);
        let others = other_replicas::others(engine, partition);
        let ask = |id: BrokerId| async move {
            let (from, none) = (own.1, None);
            (id, other_replicas::read(engine, partition, id, from, none, 0).await)
        };
        let answers = join_all(others.into_iter().map(ask)).await;
        let ahead = answers.iter().filter_map(|(id, answer)| {
            let answer = answer.as_ref().ok()?;
            let end = (LeaderEpoch(answer.last_epoch), Offset(answer.log_end_offset));
            // A log without records has no last epoch, wherever it ends.
            let has_more = match own.0 {
                LeaderEpoch::NONE => end.1 > own.1 && tier.is_none_or(|tier| end.0 >= tier.last_epoch),
                _ => end > own,
            };
            let is_past_deletion = tier.is_none() && has_deleted_lost_end(log, answer);
            (has_more || is_past_deletion || lacks_committed(log, answer)).then_some((end, *id))
        });
        if let Some((end, id)) = ahead.max().filter(|_| copies < MAX_COPIES) {
            copies += 1;
            tracing::warn!(
                partition = %subject, broker = %id, from = %own.1, to = %end.1,
                "records are missing here that another replica has; they are copied before this broker leads"
            );
            if let Err(error) = copy_end(engine, partition, id, end, epoch).await {
                tracing::warn!(partition = %subject, broker = %id, %error, "the missing records could not be copied yet");
                return false;
            }
            // Without progress, the next round would do the same again.
            if end_of(log) == own {
                return false;
            }
            continue;
        }
        let silent: Vec<BrokerId> =
            answers.iter().filter(|(_, answer)| answer.is_err()).map(|(id, _)| *id).collect();
        let is_known_lost = log.known_end() > log.log_end_offset();
        let may_lack_more = !partition.resigned_for_uncommitted() && begun.elapsed() < WAIT_WITHOUT_EVIDENCE;
        if !silent.is_empty() && (is_known_lost || may_lack_more) {
            report_waiting(engine, partition, &silent);
            return false;
        }
        let answered: Vec<BrokerId> =
            answers.iter().map(|(id, _)| *id).filter(|id| !silent.contains(id)).collect();
        if let Err(error) = cut_records::append_again(engine, partition, epoch, &answered).await {
            let message =
                format!("{subject} has no leader, because its log cannot be completed after damage: {error}");
            let remedy = "if the disk is full, free space; the broker tries again by itself";
            engine.problems.set(ProblemKind::WaitingPartition, &subject, message, remedy);
            return false;
        }
        if let Some((id, other)) = source_of_ids(&answers)
            && let Err(error) = deleted_ids::restore(engine, partition, id, other, epoch).await
        {
            tracing::warn!(partition = %subject, broker = %id, %error, "the message ids could not be copied yet");
            return false;
        }
        if log.known_end() > log.log_end_offset() {
            report_loss(engine, partition);
        }
        engine.problems.clear(ProblemKind::WaitingPartition, &subject);
        return match engine.replicas.lead_after_repair(partition, epoch) {
            Ok(leads) => leads,
            Err(error) => {
                tracing::error!(partition = %subject, %error, "this broker cannot lead the partition yet");
                false
            }
        };
    }
}

/// Of the replicas with message ids, the one with the most committed records.
fn source_of_ids(
    answers: &[(BrokerId, Result<internal::ReadReplicaResponse, ApiError>)],
) -> Option<(BrokerId, &internal::ReadReplicaResponse)> {
    let answered = answers.iter().filter_map(|(id, answer)| Some((*id, answer.as_ref().ok()?)));
    answered.filter(|(_, answer)| answer.message_ids_end > 0).max_by_key(|(_, answer)| answer.high_watermark)
}

/// Reports records at the log's end that no replica has. New records get their offsets.
fn report_loss(engine: &Engine, partition: &Partition) {
    let (subject, log) = (partition.topic_partition().to_string(), partition.log());
    let (from, committed) = (log.log_end_offset(), log.recovery_report().committed);
    tracing::error!(partition = %subject, %from, to = %log.known_end(), "no replica has these records any more");
    if from < committed {
        let last = committed.get() - 1;
        let message = format!(
            "the records {from} to {last} of {subject} are lost on all replicas; new records get their offsets"
        );
        let remedy = "see docs/runbooks/damaged-data.md; a restart of this broker ends this report";
        engine.problems.set(ProblemKind::DamagedData, &format!("end of {subject}"), message, remedy);
    }
}

fn report_waiting(engine: &Engine, partition: &Partition, silent: &[BrokerId]) {
    let subject = partition.topic_partition().to_string();
    let names: Vec<String> = silent.iter().map(ToString::to_string).collect();
    let (names, me) = (names.join(", "), engine.me);
    let message = format!(
        "{subject} waits for the replicas on broker {names}: records may be missing on broker {me}, which is to lead, and they may have them"
    );
    let tp = partition.topic_partition();
    let remedy = format!(
        "start broker {names}; if they are lost for ever, continue without their records: thalweg topic reassign {} --partition {} --replicas {me}",
        tp.topic, tp.partition
    );
    engine.problems.set(ProblemKind::WaitingPartition, &subject, message, remedy);
}

/// Whether the other replica has committed records at offsets where this log has later records that were
/// never committed.
fn lacks_committed(log: &Log, other: &internal::ReadReplicaResponse) -> bool {
    let same = log.epoch_end_offset(LeaderEpoch(other.last_epoch));
    same.is_some_and(|(_, end)| Offset(other.high_watermark) > end && log.high_watermark() <= end)
}

/// Whether the other replica is empty, and has deleted records that this log is known to have lost. This log must then
/// start where that one does, or its followers would stay ahead of it.
fn has_deleted_lost_end(log: &Log, other: &internal::ReadReplicaResponse) -> bool {
    let start = Offset(other.log_start_offset);
    LeaderEpoch(other.last_epoch) == LeaderEpoch::NONE
        && log.log_end_offset() < start
        && start <= log.known_end()
}

fn end_of(log: &Log) -> End {
    let at = log.position();
    (at.last_epoch.unwrap_or(LeaderEpoch::NONE), at.log_end)
}

/// Makes this log equal to the other replica's, from where the two differ.
async fn copy_end(
    engine: &Arc<Engine>,
    partition: &Arc<Partition>,
    id: BrokerId,
    other_end: End,
    epoch: LeaderEpoch,
) -> Result<(), String> {
    loop {
        let (last_epoch, from) = end_of(partition.log());
        // An empty log that starts after this one's end has no epoch to compare with.
        let starts_over = other_end.0 == LeaderEpoch::NONE && from < other_end.1;
        let known = (last_epoch > LeaderEpoch::NONE && !starts_over).then_some(last_epoch);
        let answer = other_replicas::read(engine, partition, id, from, known, CHUNK_BYTES).await;
        let answer = answer.map_err(|error| error.to_string())?;
        let ids = skipped_ids(engine, partition, id, &answer).await.map_err(|error| error.to_string())?;
        let (engine, partition, now) = (Arc::clone(engine), Arc::clone(partition), engine.clock.steady());
        let taken = blocking::run(move || {
            if let Some(at) = &answer.diverging {
                let leaders = (LeaderEpoch(at.epoch), Offset(at.end_offset));
                engine.replicas.keep_committed(&partition, leaders).map_err(|error| error.to_string())?;
            }
            apply_answer(partition.log(), &answer, ids, epoch, now)
        })
        .await
        .map_err(|error| error.to_string())?;
        if !taken? {
            return Ok(());
        }
    }
}

/// Prepares the log for the message ids of an answer. Returns those that it misses if it must start over.
async fn skipped_ids(
    engine: &Engine,
    partition: &Partition,
    id: BrokerId,
    answer: &internal::ReadReplicaResponse,
) -> Result<Vec<StoredId>, ApiError> {
    let log = partition.log();
    log.expect_message_ids(Offset(answer.message_ids_end)).map_err(|error| errors::of_storage(&error))?;
    let start = Offset(answer.log_start_offset);
    if log.log_end_offset() >= start {
        return Ok(Vec::new());
    }
    deleted_ids::fetch(&other_replicas::OtherReplica::on(engine, id)?, partition, start).await
}

/// Applies one answer. Returns whether there may be more records.
fn apply_answer(
    log: &Log,
    answer: &internal::ReadReplicaResponse,
    skipped_ids: Vec<StoredId>,
    epoch: LeaderEpoch,
    now: thalweg_types::Timestamp,
) -> Result<bool, String> {
    let to_text = |error: ReadError| error.to_string();
    let before = log.position();
    if let Some(at) = &answer.diverging {
        log.truncate_by_epoch((LeaderEpoch(at.epoch), Offset(at.end_offset)), epoch).map_err(to_text)?;
        return Ok(log.position() != before);
    }
    let start = Offset(answer.log_start_offset);
    if before.log_end < start {
        let delivery = DeletedDelivery::decode(&answer.deleted_delivery);
        log.with_deleted_ids(skipped_ids, epoch, || log.start_after_delivery(start, delivery, epoch))
            .map_err(to_text)?;
        return Ok(true);
    }
    if answer.record_batches.is_empty() {
        return Ok(false);
    }
    let batches = std::slice::from_ref(&answer.record_batches);
    follower::append(log, epoch, batches, now.into(), now).map_err(|error| error.to_string())?;
    Ok(log.log_end_offset() < Offset(answer.log_end_offset))
}
