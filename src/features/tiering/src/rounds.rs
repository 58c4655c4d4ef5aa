//! [`Rounds`]: the checks of the cluster's folder, which the background tasks follow.

use crate::histories::Users;
use std::fmt::Display;
use std::sync::Arc;
use thalweg_cluster_logs::local::partitions::{BrokerTier, Work};
use thalweg_metadata::MetadataImage;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

/// The result of one check of the cluster's folder.
#[derive(Clone)]
pub struct Round {
    pub begun: Instant,
    /// The metadata that the check has used. The controllers have just confirmed it.
    pub image: Arc<MetadataImage>,
    /// `None` if the check has failed.
    pub users: Option<Users>,
}

impl Round {
    /// Whether saved state may be replaced. Otherwise it may belong to another user of the folder.
    pub fn may_replace(&self) -> bool {
        matches!(self.users, Some(Users::OnlyThis | Users::NotKnownYet))
    }

    /// Whether a checkpoint may be added. It replaces nothing, but a restore prefers it to earlier ones.
    pub fn may_add_checkpoint(&self) -> bool {
        self.users.is_some_and(|users| users != Users::Others)
    }
}

/// Passes each round to the background tasks.
#[derive(Default)]
pub struct Rounds {
    /// `None` before the first round.
    latest: watch::Sender<Option<Round>>,
    retry: Notify,
}

impl Rounds {
    /// Starts the tasks that are due.
    pub fn publish(&self, round: Round) {
        self.latest.send_replace(Some(round));
    }

    /// Waits until a task has failed, and so needs an early round.
    pub async fn retry_requested(&self) {
        self.retry.notified().await;
    }

    /// A schedule that begins with the next round.
    pub fn schedule<'a>(&'a self, tier: &'a BrokerTier, work: Work) -> RoundSchedule<'a> {
        RoundSchedule { tier, work, rounds: self.latest.subscribe(), retry: &self.retry, due: None }
    }
}

/// The schedule of one kind of work: once in a long interval, and after a failure in the next round.
pub struct RoundSchedule<'a> {
    tier: &'a BrokerTier,
    work: Work,
    rounds: watch::Receiver<Option<Round>>,
    retry: &'a Notify,
    /// Earlier rounds are left out.
    due: Option<Instant>,
}

impl RoundSchedule<'_> {
    /// Waits for a new round in which the work is due.
    pub async fn next(&mut self) -> Round {
        loop {
            self.rounds.changed().await.expect("a schedule borrows the sender");
            if let Some(round) = self.rounds.borrow_and_update().clone()
                && self.due.is_none_or(|due| round.begun >= due)
            {
                self.due = Some(round.begun + self.tier.long_interval());
                return round;
            }
        }
    }

    /// Reports the result of the work.
    pub fn finish(&mut self, result: &Result<(), impl Display>) {
        self.tier.report(self.work, "", result);
        // A round that has begun meanwhile may be out of date.
        self.rounds.mark_unchanged();
        if result.is_err() {
            self.due = None;
            self.retry.notify_one();
        }
    }
}
