//! Chooses the leader of a partition whose ISR is unknown, because the metadata was lost or was restored from
//! an older copy.
//!
//! Every committed record is on at least `min.insync.replicas` replicas, and every leader had all records
//! that were committed before its epoch. So if enough replicas have reported their logs, one of them has all
//! committed records: the one with the newest last leader epoch, and among equals the one with the longest
//! log. This is the same rule as in Raft. "Enough" means that the reporting replicas cannot all lack a
//! committed record: `replicas - min.insync.replicas + 1`.

use super::image::PartitionImage;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use thalweg_types::{BrokerId, LeaderEpoch, Offset};

/// The number of leader epochs that a recovery skips, because a replica that is down may know later epochs
/// than those that were reported.
pub const SKIPPED_EPOCHS: i32 = 1_000;

/// The state that a broker reports of its replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReplicaState {
    /// The broker has no log of the partition.
    Nothing,
    /// The end of the log.
    Log {
        /// The leader epoch of the last record; -1 if the log is empty.
        last_epoch: LeaderEpoch,
        /// The offset after the last record.
        log_end: Offset,
        /// The newest leader epoch of the partition that the broker knows, even if the log has no record of
        /// that epoch.
        newest_epoch: LeaderEpoch,
        /// Whether the disk has lost records. Other replicas may then have more records than this one has
        /// acknowledged.
        damaged: bool,
    },
}

/// What to do with a partition without an ISR.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Choice {
    /// Elect this replica with this leader epoch.
    Lead(BrokerId, LeaderEpoch),
    /// Wait for these brokers. They have not reported their logs, or the best replica's broker is not active
    /// yet.
    WaitFor(Vec<BrokerId>),
    /// No replica has a log, but another broker may have data of the partition.
    NoData,
}

/// Further input for the choice of a leader.
#[derive(Clone, Copy)]
pub struct ElectionConditions<'a> {
    /// `min.insync.replicas` of the partition, as computed by [`PartitionImage::min_insync`].
    pub min_insync: usize,
    /// Whether a broker may lead.
    pub active: &'a dyn Fn(BrokerId) -> bool,
    /// Whether it is certain that no broker has data of the partition. The partition then starts empty.
    pub is_new: bool,
    /// Whether an operator accepts the loss of records that only missing replicas have.
    pub unclean: bool,
}

/// Whether so many replicas have reported an intact log that one of them has all committed records.
pub fn has_enough_logs(
    partition: &PartitionImage,
    told: &BTreeMap<BrokerId, ReplicaState>,
    min_insync: usize,
) -> bool {
    let is_complete = |id: &BrokerId| matches!(told.get(id), Some(ReplicaState::Log { damaged: false, .. }));
    let complete = partition.settled_replicas().filter(is_complete).count();
    complete + min_insync > partition.settled_replicas().count()
}

/// Chooses the leader of a partition from the reports of its replicas.
pub fn choose(
    partition: &PartitionImage,
    told: &BTreeMap<BrokerId, ReplicaState>,
    circumstances: ElectionConditions<'_>,
) -> Choice {
    let ElectionConditions { min_insync, active, is_new, unclean } = circumstances;
    let silent: Vec<BrokerId> =
        partition.replicas.iter().copied().filter(|id| !told.contains_key(id)).collect();
    let enough = has_enough_logs(partition, told, min_insync);
    let known_epochs = told.values().map(|state| match state {
        ReplicaState::Nothing => LeaderEpoch(0),
        ReplicaState::Log { last_epoch, newest_epoch, .. } => *last_epoch.max(newest_epoch),
    });
    let newest = known_epochs.fold(partition.leader_epoch, LeaderEpoch::max);
    let epoch = LeaderEpoch(newest.get().saturating_add(SKIPPED_EPOCHS));

    let logs = partition.replicas.iter().enumerate().filter_map(|(place, id)| match told.get(id)? {
        ReplicaState::Log { last_epoch, log_end, .. } => Some((*last_epoch, *log_end, Reverse(place), *id)),
        ReplicaState::Nothing => None,
    });
    // A log without records has no last epoch. But all records before its end were committed.
    let empty = logs.clone().filter(|(last_epoch, ..)| *last_epoch == LeaderEpoch::NONE);
    let committed = empty.map(|(_, log_end, ..)| log_end).max();
    if let Some((.., best)) = logs.filter(|(_, log_end, ..)| Some(*log_end) >= committed).max() {
        return match silent.is_empty() || enough || unclean {
            true if active(best) => Choice::Lead(best, epoch),
            true => Choice::WaitFor(vec![best]),
            false => Choice::WaitFor(silent),
        };
    }
    if !silent.is_empty() && !unclean {
        return Choice::WaitFor(silent);
    }
    match partition.replicas.iter().find(|id| active(**id)) {
        Some(first) if is_new || unclean => Choice::Lead(*first, epoch),
        Some(_) => Choice::NoData,
        None => Choice::WaitFor(partition.replicas.clone()),
    }
}
