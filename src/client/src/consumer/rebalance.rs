//! Handles partitions that the group assigns, revokes or takes away.

use super::commits::Offsets;
use super::error::{CommitError, ConsumerError};
use super::heartbeats::{AssignedPartition, Command, Notice};
use super::hooks::{OffsetAndMetadata, Rebalance};
use super::{Consumer, Member, Mode, Owned};
use std::collections::BTreeSet;
use std::time::Duration;
use thalweg_types::group::Partitions;
use thalweg_types::group::member::{Loss, Timeouts};
use thalweg_types::{Offset, TopicPartition};
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};

/// Extra time for the heartbeat task to report that the member has left, beyond the task's own limit.
const LEAVE_GRACE: Duration = Duration::from_secs(1);

/// The requests of a listener: offsets to commit, and start offsets.
type ListenerRequests = (Vec<(TopicPartition, OffsetAndMetadata)>, Vec<(TopicPartition, Offset)>);
type Answer = oneshot::Receiver<Result<(), CommitError>>;

/// A revocation in progress. Its stage is stored here, so that no step is lost when the application's call is
/// cancelled.
pub(super) struct Revocation {
    ids: Partitions,
    at: Vec<TopicPartition>,
    until: Instant,
    stage: Stage,
}

enum Stage {
    New,
    /// The offsets of processed records are being committed.
    Commits(Option<Answer>),
    /// The offsets that the listener named are being committed. For the application, the partitions are gone.
    Last(Option<Answer>),
}

impl Revocation {
    pub(super) fn contains(&self, at: &TopicPartition) -> bool {
        self.at.contains(at)
    }
}

impl Consumer {
    pub(super) fn handle_notice(&mut self, notice: Notice) {
        match notice {
            Notice::Assigned(given) => self.assigned(given),
            Notice::Revoke { ids, at, until } => {
                self.revoking.push_back(Revocation { ids, at, until, stage: Stage::New });
            }
            Notice::Lost { at, why } => self.lost(&at, &why),
            Notice::Left => {}
            Notice::Failed(refusal) => self.rejected = Some(refusal),
        }
    }

    fn assigned(&mut self, given: Vec<AssignedPartition>) {
        let mut new: BTreeSet<TopicPartition> = BTreeSet::new();
        for AssignedPartition { at, topic_id, since } in given {
            self.assignment.add(at.clone(), topic_id, Some(since));
            let owned = Owned { topic_id, since: Some(since), high_watermark: None, begin: None };
            self.owned.insert(at.clone(), owned);
            new.insert(at);
        }
        tracing::info!(group = self.identity.group_text(), partitions = new.len(), "partitions are assigned");
        let partitions: Vec<TopicPartition> = new.iter().cloned().collect();
        let (_, seeks) =
            self.call_listener(&partitions, |listener, rebalance| listener.on_assigned(rebalance));
        for (at, offset) in seeks {
            if offset >= Offset::ZERO {
                self.continue_at(&at, offset);
                new.remove(&at);
            }
        }
        let new = new.into_iter().filter_map(|at| Some((at.clone(), self.topic_id(&at)?)));
        self.start_offsets.search(new.collect());
    }

    fn lost(&mut self, partitions: &[TopicPartition], why: &Loss) {
        self.drop_without_revocation(partitions);
        self.revoking.retain_mut(|revocation| {
            revocation.at.retain(|at| !partitions.contains(at));
            !revocation.at.is_empty()
        });
        if *why == Loss::NotPolled {
            self.errors.push_back(ConsumerError::PollInterval { interval: self.config.max_poll_interval });
        }
    }

    /// Drops these partitions. The listener learns of those that the group had assigned.
    pub(super) fn drop_without_revocation(&mut self, partitions: &[TopicPartition]) {
        let is_from_group =
            |at: &&TopicPartition| self.owned.get(*at).is_some_and(|owned| owned.since.is_some());
        let lost: Vec<TopicPartition> = partitions.iter().filter(is_from_group).cloned().collect();
        partitions.iter().for_each(|at| self.drop_partition(at));
        if let Some(listener) = self.config.listener.as_ref().filter(|_| !lost.is_empty()) {
            listener.on_lost(&lost);
        }
    }

    /// Calls the listener's `on_revoked`, queues the commit that it asks for, and drops the partitions.
    ///
    /// They are dropped before the commit has ended, because the application's call may end earlier. If the
    /// application still saw them, it would keep their positions, and could commit them over those of the
    /// next owner.
    fn revoke(&mut self, partitions: &[TopicPartition]) -> Option<Answer> {
        let (commits, _) =
            self.call_listener(partitions, |listener, rebalance| listener.on_revoked(rebalance));
        let offsets = self.named_offsets(commits);
        let answer = (!offsets.is_empty()).then(|| self.submit_with_answer(offsets));
        partitions.iter().for_each(|at| self.drop_partition(at));
        answer
    }

    fn drop_partition(&mut self, at: &TopicPartition) {
        self.note_lost(at);
        self.start_offsets.forget(at);
        self.stop_reading(at);
        self.positions.remove(at);
        self.paused.remove(at);
        self.assignment.remove(at);
        self.owned.remove(at);
    }

    /// Calls the listener and returns its requests.
    fn call_listener(
        &self,
        partitions: &[TopicPartition],
        call: impl FnOnce(&dyn super::RebalanceListener, &mut Rebalance<'_>),
    ) -> ListenerRequests {
        let (commits, seeks) = (Vec::new(), Vec::new());
        let mut rebalance = Rebalance { partitions, positions: &self.positions, commits, seeks };
        if let Some(listener) = &self.config.listener
            && !partitions.is_empty()
        {
            call(&**listener, &mut rebalance);
        }
        (rebalance.commits, rebalance.seeks)
    }

    /// Carries out the next stage of the first revocation. Cancel safe.
    pub(super) async fn continue_revocation(&mut self) {
        let Some(revocation) = self.revoking.front_mut() else { return };
        let until = revocation.until;
        match &mut revocation.stage {
            Stage::New => {
                let at = revocation.at.clone();
                at.iter().for_each(|at| {
                    self.start_offsets.forget(at);
                    self.stop_reading(at);
                });
                let answer = self.commit_before_revocation(&at);
                self.set_stage(Stage::Commits(answer));
            }
            Stage::Commits(answer) => {
                self::wait(answer, until, self.identity.group_text()).await;
                let at = revocation.at.clone();
                let answer = self.revoke(&at);
                self.set_stage(Stage::Last(answer));
            }
            Stage::Last(answer) => {
                self::wait(answer, until, self.identity.group_text()).await;
                let Some(revocation) = self.revoking.pop_front() else { return };
                let (group, partitions) = (self.identity.group_text(), revocation.at.len());
                tracing::info!(group, partitions, "partitions are given back");
                if let Mode::Subscribed(member) = &self.mode {
                    // If the task has ended, its last notice holds the reason.
                    let _ = member.commands.send(Command::GaveBack(revocation.ids));
                }
            }
        }
    }

    fn set_stage(&mut self, stage: Stage) {
        if let Some(revocation) = self.revoking.front_mut() {
            revocation.stage = stage;
        }
    }

    fn commit_before_revocation(&self, partitions: &[TopicPartition]) -> Option<Answer> {
        let offsets = match self.config.enable_auto_commit {
            true => self.done_offsets(|at| partitions.contains(at)),
            false => Offsets::new(),
        };
        (!offsets.is_empty()).then(|| self.submit_with_answer(offsets))
    }

    /// Makes the last automatic commit for these partitions. Without offsets to commit, this still waits for
    /// the earlier commits.
    pub(super) async fn commit_last(&mut self, partitions: &[TopicPartition]) -> Result<(), CommitError> {
        if self.identity.group.is_none() {
            return Ok(());
        }
        let answer = self.commit_before_revocation(partitions);
        let answer = answer.unwrap_or_else(|| self.submit_with_answer(Offsets::new()));
        last_commit(answer, self.config.api_timeout).await
    }

    /// Gives back all partitions and leaves the group.
    pub(super) async fn leave(&mut self, for_now: bool) -> Result<(), ConsumerError> {
        self.shared.application_waits();
        self.mark_processed();
        if matches!(self.mode, Mode::Assigned) {
            return self.release_assigned().await;
        }
        let Mode::Subscribed(mut member) = std::mem::take(&mut self.mode) else { return Ok(()) };
        while let Ok(notice) = member.notices.try_recv() {
            self.handle_notice(notice);
        }
        self.apply_waiting_durable();
        self.revoking.clear();
        let partitions = self.assignment();
        partitions.iter().for_each(|at| self.stop_reading(at));
        let mut outcome = Ok(());
        if self.shared.epoch().is_some() {
            outcome = self.commit_last(&partitions).await;
            if let Some(answer) = self.revoke(&partitions) {
                outcome = outcome.and(last_commit(answer, self.config.api_timeout).await);
            }
        }
        leave_group(&mut member, for_now).await;
        self.forget_all();
        Ok(outcome?)
    }

    /// Drops all partitions and errors.
    pub(super) fn forget_all(&mut self) {
        self.drop_without_revocation(&self.assignment());
        self.revoking.clear();
        self.errors.clear();
        self.rejected = None;
    }
}

// These functions do not borrow the consumer. `Consumer` is not `Sync`, so a future that holds a reference to
// it would not be `Send`.

async fn last_commit(answer: Answer, within: Duration) -> Result<(), CommitError> {
    let limit = Instant::now() + within;
    match timeout_at(limit, answer).await {
        Ok(Ok(outcome)) => outcome,
        Ok(Err(_)) | Err(_) => Err(CommitError::NotMember),
    }
}

pub(super) async fn leave_group(member: &mut Member, for_now: bool) {
    let until = Instant::now() + Timeouts::default().leave + LEAVE_GRACE;
    // If the task has already ended, the member has left.
    let _ = member.commands.send(Command::Leave { for_now });
    loop {
        match timeout_at(until, member.notices.recv()).await {
            Ok(Some(Notice::Left | Notice::Failed(_)) | None) | Err(_) => return,
            Ok(Some(_)) => {}
        }
    }
}

/// Waits for a commit before a partition is given back, until the revocation's deadline.
async fn wait(answer: &mut Option<Answer>, until: Instant, group: &str) {
    let Some(waiting) = answer else { return };
    match timeout_at(until, waiting).await {
        Ok(Ok(Ok(()))) => {}
        Ok(Ok(Err(error))) => {
            tracing::warn!(group, %error, "the commit before a revocation failed; its records are given again");
        }
        Ok(Err(_)) | Err(_) => {
            tracing::warn!(
                group,
                "the commit before a revocation did not end in time; its records are given again"
            );
        }
    }
    *answer = None;
}
