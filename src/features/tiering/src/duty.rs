//! [`Duty`]: regular work that follows the check of the cluster's folder, and fails by itself.

use std::fmt::Display;
use std::sync::Arc;
use thalweg_core::BrokerId;
use thalweg_core::metadata::MetadataImage;
use thalweg_partition::tier::{BrokerTier, Work};
use thalweg_tier::histories::Users;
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

/// Passes each round to the duties.
#[derive(Default)]
pub struct Rounds {
    /// `None` while no topic uses the object store.
    latest: watch::Sender<Option<Round>>,
    retry: Notify,
}

impl Rounds {
    /// Starts the duties that are due. `None` suspends all duties.
    pub fn publish(&self, round: Option<Round>) {
        self.latest.send_replace(round);
    }

    /// Waits until a duty has failed, and so needs an early round.
    pub async fn retry_requested(&self) {
        self.retry.notified().await;
    }

    /// A duty of every broker.
    pub fn duty<'a>(&'a self, tier: &'a BrokerTier, work: Work) -> Duty<'a> {
        Duty { tier, work, rounds: self.latest.subscribe(), retry: &self.retry, if_first: None, due: None }
    }
}

/// The schedule of one kind of work: once in a long interval, and after a failure in the next round.
pub struct Duty<'a> {
    tier: &'a BrokerTier,
    work: Work,
    rounds: watch::Receiver<Option<Round>>,
    retry: &'a Notify,
    /// This broker, if only the first active broker has the duty.
    if_first: Option<BrokerId>,
    /// Earlier rounds are left out.
    due: Option<Instant>,
}

impl Duty<'_> {
    /// Limits the duty to the time in which `me` is the first active broker.
    pub fn if_first(self, me: BrokerId) -> Self {
        Duty { if_first: Some(me), ..self }
    }

    /// Waits for a new round in which the work is due. Returns `None` if this broker does not have the duty
    /// in that round.
    pub async fn next(&mut self) -> Option<Round> {
        loop {
            self.rounds.changed().await.expect("a duty borrows the sender");
            let round = self.rounds.borrow_and_update().clone();
            let Some(round) = round.filter(|round| self.is_own(round)) else {
                self.due = None;
                self.tier.retain_failures(self.work, |_| false);
                return None;
            };
            if self.due.is_none_or(|due| round.begun >= due) {
                self.due = Some(round.begun + self.tier.long_interval());
                return Some(round);
            }
        }
    }

    fn is_own(&self, round: &Round) -> bool {
        self.if_first.is_none_or(|me| round.image.active_brokers().next().is_some_and(|first| first.id == me))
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
