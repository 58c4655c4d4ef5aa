//! Checks whether a follower may follow: the first message of its stream, and each partition that it names.

use crate::engine::{Engine, check_epoch};
use crate::errors::unknown_topic;
use crate::replicas::{FollowersLog, Lookup, Partition};
use std::sync::Arc;
use std::time::Duration;
use thalweg_log::producer_state::DeletedDelivery;
use thalweg_metadata::command::BrokerRef;
use thalweg_proto::ApiError;
use thalweg_proto::internal::v1 as internal;
use thalweg_proto::internal::v1::partition_end::Reason;
use thalweg_types::planted::safeguards_disabled;
use thalweg_types::replication::ReplicaProgress;
use thalweg_types::tier::TierState;
use thalweg_types::{BrokerEpoch, BrokerId, ErrorCode, LeaderEpoch, Offset, PartitionId, TopicId};
use tokio::time::Instant;

/// How long a stream or a partition may wait until this broker's metadata is as new as the follower's.
pub const METADATA_TIMEOUT: Duration = Duration::from_secs(5);

/// The longest reason that is stored for a paused replica, in characters.
const MAX_REASON: usize = 300;

/// Checks the first message of a stream, and returns the follower. Waits for newer metadata if this broker
/// does not know the follower's registration yet.
pub async fn hello(engine: &Engine, hello: &internal::ReplicateHello) -> Result<BrokerRef, ApiError> {
    let who = BrokerRef { id: BrokerId(hello.follower_id), epoch: BrokerEpoch(hello.follower_epoch) };
    let me = engine.me;
    if engine.metadata.image().cluster_id().is_none_or(|ours| *ours.0 != *hello.cluster_id) {
        return Err(ApiError::new(
            ErrorCode::InconsistentClusterId,
            "the follower belongs to another cluster",
        ));
    }
    if hello.leader_id != me.get() || who.id == me {
        let message = format!(
            "this is broker {me}; broker {} meant to reach broker {}",
            hello.follower_id, hello.leader_id
        );
        return Err(ApiError::invalid("hello.leader_id", message));
    }
    let deadline = Instant::now() + METADATA_TIMEOUT;
    let mut versions = engine.metadata.watch();
    loop {
        match engine.metadata.image().broker(who.id).map(|broker| broker.epoch) {
            Some(known) if known == who.epoch => return Ok(who),
            Some(known) if known > who.epoch => {
                let message = format!("broker {} has registered again, with epoch {known}", who.id);
                return Err(ApiError::new(ErrorCode::StaleBrokerEpoch, message));
            }
            _ => {}
        }
        tokio::select! {
            changed = versions.changed() => if changed.is_err() { return Err(crate::errors::shutting_down()) },
            () = tokio::time::sleep_until(deadline) => {
                let message = format!("broker {} is not known here with epoch {} yet", who.id, who.epoch);
                return Err(ApiError::new(ErrorCode::LeaderNotAvailable, message));
            }
        }
    }
}

/// A partition that the follower may follow.
#[derive(Debug)]
pub struct Admitted {
    /// The partition.
    pub partition: Arc<Partition>,
    /// The epoch in which this broker leads it.
    pub leader_epoch: LeaderEpoch,
    /// The first offset to send.
    pub from: Offset,
    /// Whether the ISR should be checked, because the follower may join it.
    pub may_join: bool,
}

/// The answer to a follower that names a partition.
#[derive(Debug)]
pub enum FollowAnswer {
    /// It may follow.
    Follow(Admitted),
    /// The replica takes no records. The ISR should be checked.
    Paused(Arc<Partition>),
    /// It may not follow, for this reason.
    End(internal::PartitionEnd),
    /// The follower's metadata is newer than this broker's. Check again when newer metadata has come. The
    /// error is the answer if that takes too long.
    NotYet(ApiError),
}

/// Checks a partition: whether this broker leads it in the follower's epoch, and whether the follower's log
/// is a prefix of the leader's (KIP-101, KIP-279). If it is, the follower's position counts from now on.
pub fn follow(engine: &Engine, who: BrokerRef, wanted: &internal::FollowPartition) -> FollowAnswer {
    let Ok(topic_id) = <[u8; 16]>::try_from(&wanted.topic_id[..]).map(TopicId) else {
        return refused(&ApiError::invalid("follow.topic_id", "a topic's id has 16 bytes"));
    };
    let partition = match find(engine, topic_id, wanted) {
        Ok(partition) => partition,
        Err(answer) => return answer,
    };
    let leader_epoch = LeaderEpoch(wanted.leader_epoch);
    let role = partition.role();
    if let Err(error) = check_epoch(Some(wanted.leader_epoch), role.leader_epoch) {
        return match error.code {
            ErrorCode::UnknownLeaderEpoch => FollowAnswer::NotYet(error),
            _ => refused(&error),
        };
    }
    if partition.leading().is_none() {
        let tp = partition.topic_partition();
        return refused(&engine.not_led_here(tp.topic.as_str(), tp.partition.get()));
    }
    if !role.replicas.contains(&who.id) {
        let message = format!("broker {} is not known here as a replica yet", who.id);
        return FollowAnswer::NotYet(ApiError::new(ErrorCode::UnknownLeaderEpoch, message));
    }
    drop(role);
    let committed = Offset(wanted.high_watermark.unwrap_or(0));
    let follower = FollowersLog { committed, end: (LeaderEpoch(wanted.last_epoch), Offset(wanted.offset)) };
    let may_lack = partition.may_lack(&follower);
    // This check would hide the effect of some planted bugs.
    if may_lack && !safeguards_disabled() {
        let is_incomplete = engine.replicas.resign_if_incomplete(&partition, &follower);
        let is_incomplete = is_incomplete.unwrap_or_else(|error| {
            tracing::error!(partition = %partition.topic_partition(), %error, "the log lacks records of a follower");
            true
        });
        if is_incomplete {
            // This log has lost the records, for example because its disk was replaced by an older copy. If
            // the follower were admitted, it would truncate them too.
            let tp = partition.topic_partition();
            return refused(&engine.not_led_here(tp.topic.as_str(), tp.partition.get()));
        }
    }
    if !wanted.paused.is_empty() {
        let why: String = wanted.paused.chars().take(MAX_REASON).collect();
        return match partition.follower_paused(who, leader_epoch, &why) {
            Some(()) => FollowAnswer::Paused(partition),
            None => replaced(),
        };
    }
    if let Some(reason) = divergence(&partition, wanted) {
        return FollowAnswer::End(end_of(&partition, reason));
    }
    let from = Offset(wanted.offset);
    let at = ReplicaProgress { log_end: from, flushed: Offset(wanted.flushed) };
    partition.follower_stored_start(who, leader_epoch, wanted.stable_log_start.map(Offset));
    match partition.follow(who, leader_epoch, at) {
        Some(may_join) => FollowAnswer::Follow(Admitted { partition, leader_epoch, from, may_join }),
        None => replaced(),
    }
}

/// The role has changed meanwhile, or a newer incarnation has replaced the follower.
fn replaced() -> FollowAnswer {
    refused(&ApiError::new(ErrorCode::NotLeader, "the leader or the follower has changed"))
}

fn find(
    engine: &Engine,
    topic_id: TopicId,
    wanted: &internal::FollowPartition,
) -> Result<Arc<Partition>, FollowAnswer> {
    let image = engine.metadata.image();
    let Some(topic) = image.topic_by_id(topic_id) else {
        let error = unknown_topic(&topic_id.to_string());
        // The topic may have been created just now.
        return Err(FollowAnswer::NotYet(error));
    };
    match engine.replicas.find(topic.name.as_str(), PartitionId(wanted.partition)) {
        Lookup::Found(partition) if partition.topic_id() == topic_id => Ok(partition),
        Lookup::Failed(error) => Err(refused(&error)),
        Lookup::Found(_) | Lookup::NotFound => {
            let error = engine.not_led_here(topic.name.as_str(), wanted.partition);
            // The partition is being opened, or belongs to metadata that this broker does not have yet.
            let epoch =
                topic.partition(PartitionId(wanted.partition)).map_or(-1, |state| state.leader_epoch.get());
            let soon = error.code == ErrorCode::LeaderNotAvailable || epoch < wanted.leader_epoch;
            Err(if soon { FollowAnswer::NotYet(error) } else { refused(&error) })
        }
    }
}

/// Why the follower's log is not a prefix of the leader's. `None` if it is one.
fn divergence(partition: &Partition, wanted: &internal::FollowPartition) -> Option<Reason> {
    let log = partition.log();
    let offset = Offset(wanted.offset);
    let last_epoch = LeaderEpoch(wanted.last_epoch);
    // Read the end before the epochs, because both only grow.
    let end = log.log_end_offset();
    if let Some(reason) = start_in_tier(partition, offset, last_epoch) {
        return Some(reason);
    }
    if offset < log.log_start_offset() || (last_epoch < LeaderEpoch(0) && offset > end) {
        return Some(out_of_range(partition, offset));
    }
    // An empty log cannot differ.
    if last_epoch < LeaderEpoch(0) {
        return None;
    }
    match log.epoch_end_offset(last_epoch) {
        Some((epoch, end)) if epoch == last_epoch && end >= offset => None,
        Some((epoch, end)) => {
            Some(Reason::Diverging(internal::DivergingEpoch { epoch: epoch.get(), end_offset: end.get() }))
        }
        // The last epoch of the follower's log is above all epochs that the leader knows, or the leader knows
        // none.
        None => Some(Reason::Diverging(internal::DivergingEpoch {
            epoch: log.latest_epoch().unwrap_or(LeaderEpoch::NONE).get(),
            end_offset: end.get().min(offset.get()),
        })),
    }
}

/// The answer to a follower that must begin its log at the end of the object store. `None` if it need not.
fn start_in_tier(partition: &Partition, offset: Offset, last_epoch: LeaderEpoch) -> Option<Reason> {
    let local_start = partition.log().log_start_offset();
    let tier = partition.tier_state().filter(TierState::may_have_records)?;
    if tier.is_outdated || tier.end < local_start {
        let wait = ApiError::new(
            ErrorCode::OffsetNotAvailable,
            "the leader is looking for its old records in the object store",
        );
        return (offset < local_start).then(|| Reason::Error(wait.to_proto().into()));
    }
    let must_start = if last_epoch < LeaderEpoch(0) {
        offset < tier.end
    } else {
        // The epochs on this disk do not show whether older records of the follower are those in the store.
        let is_older =
            partition.log().epochs().entries().first().is_some_and(|first| last_epoch < first.epoch);
        let is_known = local_start <= tier.start || (tier.end, tier.last_epoch) == (local_start, last_epoch);
        offset < local_start || (is_older && !is_known)
    };
    must_start.then_some(Reason::UploadedEnd(tier.end.get()))
}

/// The answer to a follower whose next offset is not in the leader's log.
pub fn out_of_range(partition: &Partition, requested: Offset) -> Reason {
    if let Some(reason) = start_in_tier(partition, requested, LeaderEpoch::NONE) {
        return reason;
    }
    Reason::OutOfRange(thalweg_proto::internal::OffsetRange {
        requested: requested.get(),
        log_start_offset: partition.log().log_start_offset().get(),
        high_watermark: partition.log().high_watermark().get(),
        parted_at: None,
    })
}

/// The end of a partition's slot, with all that the follower needs to repair its log.
pub fn end_of(partition: &Partition, reason: Reason) -> internal::PartitionEnd {
    let delivery = match &reason {
        Reason::OutOfRange(range) => partition.log().delivery_below(Offset(range.log_start_offset)),
        Reason::UploadedEnd(end) => partition.log().delivery_below(Offset(*end)),
        _ => None,
    };
    let deleted_delivery = delivery.map(DeletedDelivery::encode).unwrap_or_default().into();
    let message_ids_end = partition.log().message_ids_end().get();
    internal::PartitionEnd { reason: Some(reason), deleted_delivery, message_ids_end }
}

/// The end of a slot with an error.
pub fn end_with(error: &ApiError) -> internal::PartitionEnd {
    internal::PartitionEnd { reason: Some(Reason::Error(error.to_proto().into())), ..Default::default() }
}

/// The answer that ends a slot with an error.
pub fn refused(error: &ApiError) -> FollowAnswer {
    FollowAnswer::End(end_with(error))
}
