//! Adds controllers to the Raft group and removes them.
//!
//! ```text
//!   add:     probe ─▶ store its address ─▶ add as learner ─▶ wait until it has the log ─▶ make it a voter
//!   remove:  if it leads, hand leadership over ─▶ remove the member ─▶ remove its address
//! ```

use crate::peers::Peers;
use crate::quorum::Quorum;
use crate::router::was_not_sent;
use std::collections::BTreeSet;
use std::error::Error;
use std::sync::Arc;
use std::time::Duration;
use thalweg_metadata::Command;
use thalweg_metadata::command::PutController;
use thalweg_proto::internal::v1::DescribeQuorumRequest;
use thalweg_proto::internal::v1::controller_service_client::ControllerServiceClient;
use thalweg_proto::{ApiError, v1};
use thalweg_raft::{MembershipChange, Progress};
use thalweg_runtime::Dialer;
use thalweg_types::limits::MAX_CONTROLLERS;
use thalweg_types::{Endpoint, ErrorCode, NodeId};
use tokio::sync::{Mutex, TryLockError};
use tokio::time::{Instant, sleep};
use tonic::{Code, Status};

/// How many log entries a learner may be behind when it becomes a voter. From then on it counts for the
/// quorum.
const CAUGHT_UP_WITHIN: u64 = 100;
/// How often the state is checked while waiting.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// How long a change waits for another change.
const OTHER_CHANGE_WAIT: Duration = Duration::from_secs(2);
/// How long a new controller may take to answer the first call. A controller that does not answer in time may
/// still receive the log.
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);
/// How long to wait for voters to answer a heartbeat. A new leader has no answers yet, and the activity flags
/// are reset from time to time.
const HEARTBEAT_WAIT: Duration = Duration::from_secs(2);
/// How long a leader that is to be removed waits for its successor.
const HAND_OVER: Duration = Duration::from_secs(3);

/// Changes the voters, one change at a time.
#[derive(Clone)]
pub struct Voters {
    quorum: Quorum,
    peers: Arc<Peers>,
    catch_up: Duration,
    dialer: Dialer,
    /// Locked while the members and their addresses in the metadata change together.
    changing: Arc<Mutex<()>>,
    /// The change that the holder of the lock is making.
    requested: Arc<parking_lot::Mutex<Option<VoterChange>>>,
}

/// A requested change of the voters.
#[derive(Debug, Clone, PartialEq, Eq)]
enum VoterChange {
    Add(NodeId, Endpoint),
    Remove(NodeId),
}

/// Holds the lock for a requested change.
struct ChangeGuard<'a> {
    requested: &'a parking_lot::Mutex<Option<VoterChange>>,
    _changing: tokio::sync::MutexGuard<'a, ()>,
}

impl Drop for ChangeGuard<'_> {
    fn drop(&mut self) {
        *self.requested.lock() = None;
    }
}

impl Voters {
    /// Changes the members of this group. `catch_up`: how long a new member may take to receive the log.
    pub fn new(quorum: Quorum, peers: Arc<Peers>, catch_up: Duration, dialer: Dialer) -> Voters {
        Voters { quorum, peers, catch_up, dialer, changing: Arc::default(), requested: Arc::default() }
    }

    /// Takes the lock that every change of members or their addresses needs. Fails if another change is in
    /// progress.
    pub fn try_lock_changes(&self) -> Result<tokio::sync::MutexGuard<'_, ()>, TryLockError> {
        self.changing.try_lock()
    }

    /// Takes the same lock, and waits for short changes.
    ///
    /// Errors: `INVALID_VOTERS` if another change takes too long.
    pub async fn lock_changes(&self) -> Result<tokio::sync::MutexGuard<'_, ()>, ApiError> {
        self.lock_changes_within(OTHER_CHANGE_WAIT).await
    }

    /// Takes the same lock for the change `wanted`. If this same change is already in progress, waits until
    /// it ends: the caller has probably lost the answer to its first attempt and tries again.
    async fn begin_change(&self, wanted: VoterChange) -> Result<ChangeGuard<'_>, ApiError> {
        let asked = || self.requested.lock();
        let is_under_way = asked().as_ref() == Some(&wanted);
        let limit = if is_under_way { self.catch_up + OTHER_CHANGE_WAIT } else { OTHER_CHANGE_WAIT };
        let changing = self.lock_changes_within(limit).await?;
        *asked() = Some(wanted);
        Ok(ChangeGuard { requested: &self.requested, _changing: changing })
    }

    async fn lock_changes_within(
        &self,
        limit: Duration,
    ) -> Result<tokio::sync::MutexGuard<'_, ()>, ApiError> {
        let waited = tokio::time::timeout(limit, self.changing.lock()).await;
        waited.map_err(|_| {
            let message = "another change of the voters is under way; try again after it";
            ApiError::new(ErrorCode::InvalidVoters, message)
        })
    }

    /// Adds a voter. Returns when the controller is a voter.
    pub async fn add(&self, request: v1::AddVoterRequest) -> Result<v1::AddVoterResponse, ApiError> {
        let id = node_id(request.node_id)?;
        let endpoint: Endpoint = request
            .endpoint
            .parse()
            .map_err(|error| ApiError::invalid("endpoint", format!("{:?}: {error}", request.endpoint)))?;
        let _guard = self.begin_change(VoterChange::Add(id, endpoint.clone())).await?;
        let image = self.quorum.current_image().await?;
        let (voters, learners) = self.members();
        if let Some((other, _)) = image.controllers().find(|(other, at)| **at == endpoint && *other != id) {
            let message = format!("controller {other} is at {endpoint}");
            return Err(ApiError::new(ErrorCode::InvalidVoters, message).with_field("endpoint"));
        }
        if voters.contains(&id) {
            if image.controllers().any(|(known, at)| known == id && *at == endpoint) {
                return Ok(v1::AddVoterResponse { voters: ids(&voters) });
            }
            let message = format!("controller {id} is a voter already; an id is never used again");
            return Err(ApiError::new(ErrorCode::InvalidVoters, message).with_field("node_id"));
        }
        if voters.len() + learners.len() >= MAX_CONTROLLERS && !learners.contains(&id) {
            let message = format!("a cluster has at most {MAX_CONTROLLERS} controllers");
            return Err(ApiError::new(ErrorCode::InvalidVoters, message));
        }
        self.probe(id, &endpoint).await?;
        self.quorum
            .propose(&Command::PutController(PutController { id, endpoint: endpoint.clone() }))
            .await?;
        if !learners.contains(&id) {
            self.quorum.change_membership(MembershipChange::AddLearner(id)).await?;
        }
        if let Err(error) = self.catch_up(id, &endpoint).await {
            // Undo the attempt.
            let removed = self.quorum.change_membership(MembershipChange::Remove(id)).await;
            let forgotten = self.quorum.propose(&Command::RemoveController(id)).await;
            if let Some(error) = removed.err().or(forgotten.err()) {
                tracing::warn!(controller = %id, %error, "could not remove a learner that did not catch up");
            }
            return Err(error);
        }
        let members = self.quorum.change_membership(MembershipChange::AddVoter(id)).await?;
        tracing::info!(controller = %id, %endpoint, "voter added");
        Ok(v1::AddVoterResponse { voters: ids(&members.voters) })
    }

    /// Fails at once if the controller is certainly not at that address: nothing listens there, or another
    /// process does. Other problems may be temporary.
    async fn probe(&self, id: NodeId, endpoint: &Endpoint) -> Result<(), ApiError> {
        let absent = |why: String| {
            let message = format!(
                "{why}; start controller {id} there first, with an empty folder and told to join (--join), or correct the address"
            );
            Err(ApiError::new(ErrorCode::InvalidVoters, message).with_field("endpoint"))
        };
        let channel = match self.dialer.channel(&endpoint.to_string()) {
            Ok(channel) => channel,
            Err(error) => return absent(error.to_string()),
        };
        let mut client = ControllerServiceClient::new(channel);
        let asked = client.describe_quorum(DescribeQuorumRequest::default());
        match tokio::time::timeout(PROBE_TIMEOUT, asked).await {
            Ok(Ok(answer)) if answer.get_ref().node_id != id.get() => {
                absent(format!("controller {} is at {endpoint}", answer.get_ref().node_id))
            }
            Ok(Err(status)) if was_not_sent(&status) => {
                absent(format!("nothing can be reached at {endpoint} ({})", root_cause(&status)))
            }
            Ok(Err(status)) if status.code() == Code::Unimplemented => {
                absent(format!("what listens at {endpoint} is no controller"))
            }
            _ => Ok(()),
        }
    }

    /// The Raft group.
    pub fn quorum(&self) -> &Quorum {
        &self.quorum
    }

    /// The addresses of the controllers.
    pub fn peers(&self) -> &Arc<Peers> {
        &self.peers
    }

    /// The voters that do not answer this controller, as far as it knows: their process is gone, or they did
    /// not answer the last check. Does not wait. Call it on the leader.
    pub fn known_silent(&self) -> Vec<NodeId> {
        let counters = &self.quorum.published().counters;
        let (mut voters, _) = self.members();
        voters.retain(|id| {
            *id != self.peers.node_id()
                && (!self.peers.is_connected(*id) || counters.is_silent(*id) == Some(true))
        });
        voters
    }

    /// Sends all voters a heartbeat and returns those that do not answer within two seconds. Earlier answers
    /// do not count.
    ///
    /// Errors: `CONTROLLER_NOT_AVAILABLE` if this controller does not lead.
    pub async fn find_silent(&self) -> Result<Vec<NodeId>, ApiError> {
        let deadline = Instant::now() + HEARTBEAT_WAIT;
        let before = self.quorum.progress().await?;
        // A linearizable read sends all voters a heartbeat at once. Its result does not matter here.
        _ = tokio::time::timeout_at(deadline, self.quorum.current_image()).await;
        loop {
            let (voters, _) = self.members();
            let silent = silent(&before, &self.quorum.progress().await?, &voters, self.peers.node_id());
            if silent.is_empty() || Instant::now() >= deadline {
                return Ok(silent);
            }
            sleep(CHECK_INTERVAL).await;
        }
    }

    /// Waits until a learner has received the log.
    async fn catch_up(&self, id: NodeId, endpoint: &Endpoint) -> Result<(), ApiError> {
        let deadline = Instant::now() + self.catch_up;
        loop {
            let last = self.quorum.status().borrow().commit;
            let progress = self.quorum.progress().await?;
            if let Some(levels) = self.peers.levels(id) {
                let level = self.quorum.published().image().feature_level();
                levels.admit(&format!("controller {id}"), level)?;
            }
            // A learner counts as active at first even if it never answered, and a short log is quickly
            // within the limit. So check `matched` too.
            let caught_up = |member: &Progress| {
                member.id == id
                    && member.active
                    && member.matched > 0
                    && member.matched.saturating_add(CAUGHT_UP_WITHIN) >= last
            };
            if progress.iter().any(caught_up) {
                return Ok(());
            }
            if Instant::now() >= deadline {
                let message = format!(
                    "controller {id} did not get the log from the leader in {} s; is it running at {endpoint}, with an empty \
                     folder and told to join?",
                    self.catch_up.as_secs()
                );
                return Err(ApiError::new(ErrorCode::InvalidVoters, message));
            }
            sleep(CHECK_INTERVAL).await;
        }
    }

    /// Removes a voter or learner.
    pub async fn remove(&self, request: v1::RemoveVoterRequest) -> Result<v1::RemoveVoterResponse, ApiError> {
        let id = node_id(request.node_id)?;
        let _guard = self.begin_change(VoterChange::Remove(id)).await?;
        self.quorum.current_image().await?;
        let (voters, learners) = self.members();
        if !voters.contains(&id) && !learners.contains(&id) {
            let message = format!("controller {id} is no voter");
            return Err(ApiError::new(ErrorCode::InvalidVoters, message).with_field("node_id"));
        }
        if voters == [id] {
            let message = format!("controller {id} is the last voter; without it there is no cluster");
            return Err(ApiError::new(ErrorCode::InvalidVoters, message).with_field("node_id"));
        }
        if self.quorum.status().borrow().node_id == id {
            // `hand_over_if_leading` was called before, but no voter took over.
            let message = format!("controller {id} leads and no other voter has taken over; try again");
            return Err(ApiError::new(ErrorCode::ControllerNotAvailable, message));
        }
        if voters.contains(&id) {
            self.check_rest(&voters, id).await?;
        }
        let members = self.quorum.change_membership(MembershipChange::Remove(id)).await?;
        self.quorum.propose(&Command::RemoveController(id)).await?;
        tracing::info!(controller = %id, "voter removed");
        Ok(v1::RemoveVoterResponse { voters: ids(&members.voters) })
    }

    /// Checks that enough of the remaining voters are alive. Waits until they had time to answer.
    async fn check_rest(&self, voters: &[NodeId], leaves: NodeId) -> Result<(), ApiError> {
        let deadline = Instant::now() + HEARTBEAT_WAIT;
        loop {
            match check_rest(&self.quorum.progress().await?, voters, leaves) {
                Err(_) if Instant::now() < deadline => sleep(CHECK_INTERVAL).await,
                checked => return checked,
            }
        }
    }

    /// If this controller leads and is the one to be removed, hands leadership over and waits for a
    /// successor. Returns whether another controller leads.
    pub async fn hand_over_if_leading(&self, id: u64) -> bool {
        let mut status = self.quorum.status();
        let leads = {
            let status = status.borrow();
            status.serving && status.node_id.get() == id && status.voters.len() > 1
        };
        if !leads {
            return false;
        }
        if !self.quorum.hand_over().await {
            return false;
        }
        let successor = status.wait_for(|status| {
            !status.serving && status.leader.is_some_and(|leader| leader != status.node_id)
        });
        // Without a successor, this controller answers the call and says why it failed.
        tokio::time::timeout(HAND_OVER, successor).await.is_ok()
    }

    fn members(&self) -> (Vec<NodeId>, Vec<NodeId>) {
        let status = self.quorum.status();
        let status = status.borrow();
        (status.voters.clone(), status.learners.clone())
    }
}

/// The voters except `own` that sent nothing between `before` and `now`.
fn silent(before: &[Progress], now: &[Progress], voters: &[NodeId], own: NodeId) -> Vec<NodeId> {
    let heard =
        |of: &[Progress], id| of.iter().find(|member| member.id == id).map_or(0, |member| member.heard);
    let is_silent = |id: &NodeId| *id != own && heard(now, *id) <= heard(before, *id);
    voters.iter().copied().filter(is_silent).collect()
}

/// Checks that the remaining voters have a quorum. Without a quorum, the group could never commit anything
/// again.
fn check_rest(progress: &[Progress], voters: &[NodeId], leaves: NodeId) -> Result<(), ApiError> {
    let rest: BTreeSet<NodeId> = voters.iter().copied().filter(|id| *id != leaves).collect();
    let alive = progress.iter().filter(|member| member.active && rest.contains(&member.id)).count();
    let quorum = rest.len() / 2 + 1;
    if alive >= quorum {
        return Ok(());
    }
    let message = format!(
        "without controller {leaves} only {alive} of {} voters would be alive, fewer than the {quorum} that must agree; bring \
         the others back first, or remove those that are gone",
        rest.len()
    );
    Err(ApiError::new(ErrorCode::InvalidVoters, message).with_field("node_id"))
}

/// The root cause of an error, for example "Connection refused".
fn root_cause(status: &Status) -> String {
    let mut cause: &dyn Error = status;
    while let Some(source) = cause.source() {
        cause = source;
    }
    cause.to_string()
}

fn node_id(id: u64) -> Result<NodeId, ApiError> {
    if id == 0 {
        return Err(ApiError::invalid("node_id", "a controller's id is 1 or more"));
    }
    Ok(NodeId(id))
}

fn ids(nodes: &[NodeId]) -> Vec<u64> {
    nodes.iter().map(|id| id.get()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_answers_after_the_question_count() {
        let member = |id, heard| Progress { id: NodeId(id), matched: 0, active: true, heard };
        let before = [member(1, 0), member(2, 7), member(3, 9)];
        let three = [1, 2, 3].map(NodeId);
        assert_eq!(silent(&before, &before, &three, NodeId(1)), [2, 3].map(NodeId));
        let now = [member(1, 0), member(2, 8), member(3, 9), member(4, 0)];
        assert_eq!(silent(&before, &now, &three, NodeId(1)), [NodeId(3)]);
        // Voter 4 was added between the two looks. Learners do not count.
        assert_eq!(silent(&before, &now, &[1, 2, 4].map(NodeId), NodeId(1)), [NodeId(4)]);
        assert_eq!(silent(&before, &now, &[1, 2].map(NodeId), NodeId(1)), []);
    }

    #[test]
    fn a_removal_never_breaks_the_quorum() {
        let member = |id, active| Progress { id: NodeId(id), matched: 0, active, heard: 0 };
        let three = [1, 2, 3].map(NodeId);
        let one_gone = [member(1, true), member(2, true), member(3, false)];
        assert!(check_rest(&one_gone, &three, NodeId(3)).is_ok(), "the dead one may go");
        let refused = check_rest(&one_gone, &three, NodeId(2)).unwrap_err();
        assert_eq!(refused.code, ErrorCode::InvalidVoters);
        let all = [member(1, true), member(2, true), member(3, true)];
        assert!(check_rest(&all, &three, NodeId(2)).is_ok());
        let two = [1, 2].map(NodeId);
        assert!(check_rest(&[member(1, true), member(2, false)], &two, NodeId(2)).is_ok());
    }
}
