//! The queue of commits of one stream. Only one call is under way at a time, so that no commit overtakes
//! another. Waiting commits are merged into one call.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use thalweg_proto::{ApiError, v1};
use thalweg_types::group::{MemberEpoch, Partitions};

/// The most offsets in one call.
const MAX_OFFSETS: usize = 10_000;
/// The most commits that may wait. Beyond it the client's next commands are not read.
const MAX_WAITING: usize = 256;

/// An entry of the queue.
#[derive(Debug)]
pub enum Queued {
    /// A commit of the client, or an automatic one, which has the number 0.
    Commit {
        /// The client's number for the commit.
        id: u64,
        /// The member's epoch when the commit was requested. The commit must not count for a later
        /// membership.
        epoch: MemberEpoch,
        /// The offsets to commit. May be empty.
        offsets: Vec<v1::OffsetToCommit>,
        /// The partitions that have failed already.
        failures: Vec<v1::CommitResult>,
    },
    /// A commit of the client that failed as a whole.
    Rejected(v1::SubscribeCommitted),
    /// Give these partitions back when all earlier commits are durable.
    GiveBack(Partitions),
    /// Leave the group when all earlier commits are durable.
    Leave,
}

/// What to do next.
#[derive(Debug)]
pub enum Next {
    /// Send these offsets with this epoch, and pass the answer to `answered`.
    Call(MemberEpoch, Vec<v1::OffsetToCommit>),
    /// Send this answer to the client. There is nothing to commit.
    Answer(v1::SubscribeCommitted),
    /// Give these partitions back.
    GiveBack(Partitions),
    /// Leave the group.
    Leave,
}

/// A topic's name and a partition.
pub type Key = (String, i32);

#[derive(Debug)]
struct InFlight {
    id: u64,
    offsets: Vec<v1::OffsetToCommit>,
    failures: Vec<v1::CommitResult>,
}

/// The queue.
#[derive(Debug, Default)]
pub struct CommitQueue {
    queue: VecDeque<Queued>,
    offsets: usize,
    // The commits in the call that is under way.
    in_flight: Vec<InFlight>,
}

impl CommitQueue {
    /// Whether the client's next command may be read.
    pub fn has_room(&self) -> bool {
        self.queue.len() < MAX_WAITING && self.offsets < MAX_OFFSETS
    }

    /// Whether an automatic commit is waiting or under way.
    pub fn has_automatic(&self) -> bool {
        self.in_flight.iter().any(|commit| commit.id == 0)
            || self.queue.iter().any(|item| matches!(item, Queued::Commit { id: 0, .. }))
    }

    /// Adds an entry at the end.
    pub fn push(&mut self, item: Queued) {
        if let Queued::Commit { offsets, .. } = &item {
            self.offsets += offsets.len();
        }
        self.queue.push_back(item);
    }

    /// What to do next. `None` while a call is under way, or if the queue is empty.
    pub fn next(&mut self) -> Option<Next> {
        if !self.in_flight.is_empty() {
            return None;
        }
        match self.queue.front()? {
            Queued::GiveBack(_) | Queued::Leave | Queued::Rejected(_) => {}
            Queued::Commit { offsets, .. } if offsets.is_empty() => {}
            Queued::Commit { epoch, .. } => {
                let epoch = *epoch;
                return Some(Next::Call(epoch, self.merge_commits(epoch)));
            }
        }
        Some(match self.queue.pop_front()? {
            Queued::GiveBack(partitions) => Next::GiveBack(partitions),
            Queued::Leave => Next::Leave,
            Queued::Rejected(answer) => Next::Answer(answer),
            Queued::Commit { id, failures, .. } => {
                Next::Answer(v1::SubscribeCommitted { commit_id: id, failures, error: None })
            }
        })
    }

    /// The member has lost these partitions. Waiting commits for them fail, and the client gets the failures
    /// in order. The partitions are also removed from queue entries that give partitions back, because the
    /// member may have got them again before such an entry is handled.
    pub fn fail_lost(&mut self, partitions: &Partitions, lost: &BTreeSet<Key>, error: &v1::Error) {
        for item in &mut self.queue {
            let (offsets, failures) = match item {
                Queued::Commit { offsets, failures, .. } => (offsets, failures),
                Queued::GiveBack(given) => {
                    given.retain(|at| !partitions.contains(at));
                    continue;
                }
                Queued::Rejected(_) | Queued::Leave => continue,
            };
            let before = offsets.len();
            offsets.retain(|offset| {
                let key = (offset.topic.clone(), offset.partition);
                let keeps = !lost.contains(&key);
                if !keeps {
                    failures.push(failure(key, error));
                }
                keeps
            });
            self.offsets -= before - offsets.len();
        }
    }

    /// Merges the waiting commits that have the same epoch into one call. If two commits have the same
    /// partition, the later one counts.
    fn merge_commits(&mut self, with: MemberEpoch) -> Vec<v1::OffsetToCommit> {
        let mut call: BTreeMap<Key, v1::OffsetToCommit> = BTreeMap::new();
        while let Some(Queued::Commit { epoch, offsets, .. }) = self.queue.front() {
            if *epoch != with || (!call.is_empty() && call.len() + offsets.len() > MAX_OFFSETS) {
                break;
            }
            let Some(Queued::Commit { id, offsets, failures, .. }) = self.queue.pop_front() else { break };
            self.offsets -= offsets.len();
            call.extend(
                offsets.iter().map(|offset| ((offset.topic.clone(), offset.partition), offset.clone())),
            );
            self.in_flight.push(InFlight { id, offsets, failures });
        }
        call.into_values().collect()
    }

    /// Takes the answer to a call. Returns the offsets that are durable, and the answers for the client. An
    /// automatic commit gets an answer only if it failed.
    pub fn answered(
        &mut self,
        outcome: Result<v1::CommitOffsetsResponse, ApiError>,
    ) -> (Vec<(Key, i64)>, Vec<v1::SubscribeCommitted>) {
        let call_error = outcome.as_ref().err().map(ApiError::to_proto);
        let results = outcome.map(|answer| answer.results).unwrap_or_default();
        let failed: BTreeMap<Key, v1::Error> = results
            .into_iter()
            .filter_map(|result| Some(((result.topic, result.partition), result.error?)))
            .collect();
        let mut durable = BTreeMap::new();
        let mut answers = Vec::new();
        for InFlight { id, offsets, mut failures } in self.in_flight.drain(..) {
            for offset in offsets {
                let key = (offset.topic, offset.partition);
                match failed.get(&key) {
                    _ if call_error.is_some() => {}
                    None => drop(durable.insert(key, offset.offset)),
                    Some(error) => failures.push(failure(key, error)),
                }
            }
            if id != 0 || call_error.is_some() || !failures.is_empty() {
                answers.push(v1::SubscribeCommitted { commit_id: id, failures, error: call_error.clone() });
            }
        }
        (durable.into_iter().collect(), answers)
    }
}

/// The result of a commit that failed for one partition.
pub fn failure(key: Key, error: &v1::Error) -> v1::CommitResult {
    let (topic, partition) = key;
    v1::CommitResult { topic, partition, error: Some(error.clone()) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use thalweg_types::{ErrorCode, PartitionId, TopicId, TopicIdPartition};

    fn offset(partition: i32, offset: i64) -> v1::OffsetToCommit {
        v1::OffsetToCommit { topic: "t".into(), partition, offset, ..Default::default() }
    }

    fn commit(id: u64, offsets: &[(i32, i64)]) -> Queued {
        at_epoch(1, id, offsets)
    }

    fn at_epoch(epoch: i32, id: u64, offsets: &[(i32, i64)]) -> Queued {
        let offsets = offsets.iter().map(|(p, o)| offset(*p, *o)).collect();
        Queued::Commit { id, epoch: MemberEpoch(epoch), offsets, failures: Vec::new() }
    }

    #[test]
    fn waiting_commits_are_merged_and_answered_separately() {
        let mut commits = CommitQueue::default();
        commits.push(commit(1, &[(0, 5)]));
        let Some(Next::Call(_, first)) = commits.next() else { panic!() };
        assert_eq!(first, [offset(0, 5)]);
        commits.push(commit(2, &[(0, 6), (1, 1)]));
        commits.push(commit(3, &[(0, 7)]));
        commits.push(Queued::GiveBack(Partitions::new()));
        commits.push(commit(4, &[]));
        assert!(commits.next().is_none(), "one call at a time");
        let (durable, answers) = commits.answered(Ok(v1::CommitOffsetsResponse::default()));
        assert_eq!((durable, answers.len()), (vec![(("t".into(), 0), 5)], 1));
        let Some(Next::Call(_, second)) = commits.next() else { panic!() };
        assert_eq!(second, [offset(0, 7), offset(1, 1)], "the later commit counts");
        let stale = ApiError::new(ErrorCode::StaleMemberEpoch, "not yours").to_proto();
        let result = |partition, error| v1::CommitResult { topic: "t".into(), partition, error };
        let results = vec![result(0, None), result(1, Some(stale))];
        let (durable, answers) = commits.answered(Ok(v1::CommitOffsetsResponse { results }));
        assert_eq!(durable, [(("t".into(), 0), 7)]);
        assert_eq!((answers[0].commit_id, answers[0].failures.len()), (2, 1));
        assert_eq!((answers[1].commit_id, answers[1].failures.len()), (3, 0));
        assert!(matches!(commits.next(), Some(Next::GiveBack(_))), "after the earlier commits");
        assert!(matches!(commits.next(), Some(Next::Answer(answer)) if answer.commit_id == 4));
        assert!(commits.next().is_none());
    }

    #[test]
    fn a_commit_keeps_the_epoch_of_its_request() {
        let mut commits = CommitQueue::default();
        commits.push(at_epoch(4, 1, &[(0, 5)]));
        commits.push(at_epoch(4, 2, &[(1, 5)]));
        commits.push(at_epoch(6, 3, &[(0, 6)]));
        let Some(Next::Call(epoch, offsets)) = commits.next() else { panic!() };
        assert_eq!((epoch, offsets.len()), (MemberEpoch(4), 2));
        assert_eq!(commits.answered(Ok(v1::CommitOffsetsResponse::default())).1.len(), 2);
        assert!(matches!(commits.next(), Some(Next::Call(MemberEpoch(6), offsets)) if offsets.len() == 1));
    }

    #[test]
    fn waiting_commits_for_a_lost_partition_fail_in_order() {
        let mut commits = CommitQueue::default();
        commits.push(commit(1, &[(0, 5), (1, 5)]));
        commits.push(commit(2, &[(0, 6)]));
        let lost = ApiError::new(ErrorCode::UnknownMember, "put out").to_proto();
        let none = Partitions::new();
        commits.fail_lost(&none, &BTreeSet::from([("t".to_owned(), 0)]), &lost);
        let Some(Next::Call(_, offsets)) = commits.next() else { panic!() };
        assert_eq!(offsets, [offset(1, 5)], "the other partition is committed");
        let (durable, answers) = commits.answered(Ok(v1::CommitOffsetsResponse::default()));
        assert_eq!((durable, answers.len()), (vec![(("t".into(), 1), 5)], 2));
        assert!(answers.iter().all(|answer| answer.failures == [failure(("t".into(), 0), &lost)]));
        commits.push(commit(3, &[(0, 7)]));
        commits.fail_lost(&none, &BTreeSet::from([("t".to_owned(), 0)]), &lost);
        let Some(Next::Answer(answer)) = commits.next() else { panic!() };
        assert_eq!((answer.commit_id, answer.failures.len()), (3, 1));
        assert!(commits.next().is_none() && commits.has_room());
    }

    #[test]
    fn lost_partitions_are_not_given_back_later() {
        let at = |partition| TopicIdPartition { topic: TopicId([1; 16]), partition: PartitionId(partition) };
        let mut commits = CommitQueue::default();
        commits.push(commit(0, &[(0, 5)]));
        commits.push(Queued::GiveBack(Partitions::from([at(0), at(1)])));
        assert!(matches!(commits.next(), Some(Next::Call(..))), "the call is under way");
        let lost = ApiError::new(ErrorCode::UnknownMember, "put out").to_proto();
        commits.fail_lost(&Partitions::from([at(0)]), &BTreeSet::from([("t".to_owned(), 0)]), &lost);
        commits.answered(Err(ApiError::new(ErrorCode::UnknownMember, "gone")));
        assert!(matches!(commits.next(), Some(Next::GiveBack(given)) if given == Partitions::from([at(1)])));
    }

    #[test]
    fn an_automatic_commit_is_answered_only_if_it_failed() {
        let mut commits = CommitQueue::default();
        commits.push(commit(0, &[(0, 5)]));
        assert!(commits.has_automatic());
        assert!(matches!(commits.next(), Some(Next::Call(..))));
        assert!(commits.has_automatic());
        assert_eq!(commits.answered(Ok(v1::CommitOffsetsResponse::default())).1, []);
        commits.push(commit(0, &[(0, 5)]));
        assert!(matches!(commits.next(), Some(Next::Call(..))));
        let (durable, answers) = commits.answered(Err(ApiError::new(ErrorCode::UnknownMember, "gone")));
        assert_eq!((durable.len(), answers.len()), (0, 1));
        assert!(answers[0].error.is_some() && !commits.has_automatic());
    }
}
