//! Decides whether the cut of a standby has whole transactions.
//!
//! Each partition is copied by itself. So one can have a transaction's commit while another lacks its records, and
//! only the source knows which partitions these are. A cut is whole if the standby then catches up with its sources,
//! and has had no open transaction and no transactional write in all that time.

use super::cut::Cut;
use crate::{Backups, peer};
use futures_util::future::try_join_all;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;
use thalweg_cluster_logs::LocalPartitions;
use thalweg_cluster_logs::api::stable_hash;
use thalweg_types::BrokerId;
use tokio::time::Instant;

/// How long a cut waits for the mirrors.
const CATCH_UP_TIME: Duration = Duration::from_secs(3);

/// The transactional producers in the mirrored partitions that a broker leads.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct MirroredTransactions {
    has_ended: bool,
    has_open: bool,
    /// Changes with each of their batches and markers.
    digest: u64,
}

impl MirroredTransactions {
    /// The transactions in the partitions that this broker leads.
    pub fn here(partitions: &LocalPartitions) -> MirroredTransactions {
        let mut all = MirroredTransactions::default();
        for partition in partitions.all_led().iter().filter(|partition| partition.role().settings.is_mirror) {
            for producer in partition.log().producers(false, usize::MAX) {
                let has_ended = producer.coordinator_epoch >= 0;
                let is_open = producer.current_txn_first_offset.is_some();
                if !has_ended && !is_open {
                    continue;
                }
                let numbers = [
                    partition.topic_partition().partition.get().into(),
                    producer.producer_id.get(),
                    producer.producer_epoch.get().into(),
                    producer.last_timestamp.as_millis(),
                    producer.batches.back().map_or(-1, |batch| batch.last_offset.get()),
                ];
                all.digest ^=
                    stable_hash(&[&partition.topic_id().0, numbers.map(i64::to_be_bytes).as_flattened()]);
                all.has_ended |= has_ended;
                all.has_open |= is_open;
            }
        }
        all
    }
}

/// Checks that the mirrored partitions of a cut have no part of a transaction. An error says why the point is partial.
pub async fn check_whole(backups: &Backups, cut: &Cut) -> Result<(), String> {
    if cut.after.topics().all(|topic| topic.unpromoted_mirror().is_none()) {
        return Ok(());
    }
    let torn = |cause: &str| format!("it may have a part of a mirrored transaction: {cause}");
    // Without any commit, a restore aborts each transaction in all its partitions.
    let after_cut = ask(backups, cut).await.map_err(|cause| torn(&cause))?;
    if !after_cut.values().any(|one| one.has_ended) {
        return Ok(());
    }
    backups.sources.catch_up(Instant::now() + CATCH_UP_TIME).await.map_err(|error| torn(&error.message))?;
    let caught_up = ask(backups, cut).await.map_err(|cause| torn(&cause))?;
    let is_quiet = |(broker, now): (&BrokerId, &MirroredTransactions)| {
        !now.has_open && cut.states.get(broker).is_some_and(|before| before.mirrored == *now)
    };
    if caught_up.iter().all(is_quiet) { Ok(()) } else { Err(torn("the source has transactions in progress")) }
}

async fn ask(backups: &Backups, cut: &Cut) -> Result<BTreeMap<BrokerId, MirroredTransactions>, String> {
    let ask_one = |broker: BrokerId| async move {
        peer::ping(backups, broker, cut.after.version()).await.map(|state| (broker, state.mirrored))
    };
    let states = try_join_all(cut.brokers.iter().copied().map(ask_one)).await;
    Ok(states.map_err(|error| error.message)?.into_iter().collect())
}
