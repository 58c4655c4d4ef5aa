//! The handle through which the services propose commands and read the metadata. Cheap to clone.

use crate::config::PROPOSE_TIMEOUT;
use crate::disk::Disk;
use crate::state_machine::Published;
use bytes::Bytes;
use std::sync::Arc;
use thalweg_metadata::{Command, MetadataImage, Response, codec, dry_run};
use thalweg_proto::ApiError;
use thalweg_raft::{Membership, MembershipChange, Progress, Queued, RaftError, RaftHandle, RaftStatus};
use thalweg_types::{ErrorCode, MetadataVersion, Refusal};
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

/// The Raft node's answer to a command.
pub type Outcome = Result<Response, Refusal>;

/// The result of a proposed command: the version of the image that contains it, and the answer.
pub type ProposeResult = Result<(MetadataVersion, Response), ApiError>;

/// The Raft group and its metadata image.
#[derive(Clone)]
pub struct Quorum {
    raft: RaftHandle<Outcome>,
    published: Arc<Published>,
    disk: Arc<Disk>,
}

impl Quorum {
    /// `disk` holds the group's store.
    pub fn new(raft: RaftHandle<Outcome>, published: Arc<Published>, disk: Disk) -> Quorum {
        Quorum { raft, published, disk: Arc::new(disk) }
    }

    /// Proposes a command and waits until it is applied. Returns the version of the image that contains it.
    ///
    /// Errors: `STORAGE_ERROR` if the disk is nearly full, and `CONTROLLER_NOT_AVAILABLE` if the level in
    /// force does not have the command. In both cases the command does not reach the group.
    pub async fn propose(&self, command: &Command) -> ProposeResult {
        self.disk.check(command, Instant::now())?;
        // A voter with an older version could not decode the command.
        command.check_level(self.published.image().feature_level())?;
        let encoded = codec::encode_command(command);
        let bytes = encoded.map_err(|error| ApiError::new(ErrorCode::InvalidRequest, error.to_string()))?;
        let late = || {
            let message =
                "the controllers did not agree in time; the change may still happen: look before you retry";
            ApiError::new(ErrorCode::RequestTimedOut, message)
        };
        let begun = Instant::now();
        let applied =
            timeout(PROPOSE_TIMEOUT, self.raft.propose(Bytes::from(bytes))).await.map_err(|_| late())?;
        let (index, outcome) = applied.map_err(|error| unavailable(&error))?;
        self.published.counters.commits.record(begun.elapsed());
        Ok((MetadataVersion(index), outcome?))
    }

    /// The answer that the command would get. Changes nothing.
    pub async fn validate(&self, command: &Command) -> Result<Response, ApiError> {
        dry_run(&*self.current_image().await?, command).map(|(response, _)| response).map_err(ApiError::from)
    }

    /// Waits until the image contains everything that was committed before the call. This also holds on a
    /// follower, and right after an election.
    ///
    /// Errors: `CONTROLLER_NOT_AVAILABLE`, at once if no leader is known.
    pub async fn current_image(&self) -> Result<Arc<MetadataImage>, ApiError> {
        if self.raft.status().borrow().leader.is_none() {
            return Err(no_leader());
        }
        let read = timeout(PROPOSE_TIMEOUT, self.raft.read_index()).await;
        let late = |_| {
            ApiError::new(
                ErrorCode::ControllerNotAvailable,
                "no quorum of controllers answered in time; try again",
            )
        };
        read.map_err(late)?.map_err(|error| unavailable(&error))?;
        Ok(self.published.image())
    }

    /// The published image and its command feed.
    pub fn published(&self) -> &Arc<Published> {
        &self.published
    }

    /// The state of the group as this node sees it.
    pub fn status(&self) -> watch::Receiver<RaftStatus> {
        self.raft.status()
    }

    /// The requests and messages that wait for the Raft node.
    pub fn queued(&self) -> Queued {
        self.raft.queued()
    }

    /// The disk that holds the Raft store.
    pub fn disk(&self) -> &Disk {
        &self.disk
    }

    /// Whether this node leads and its image contains everything that was committed before.
    pub fn is_serving(&self) -> bool {
        self.raft.status().borrow().serving
    }

    /// Changes the members of the group.
    ///
    /// Errors: `INVALID_VOTERS` if the change is not possible, or while another change is in progress.
    pub async fn change_membership(&self, change: MembershipChange) -> Result<Membership, ApiError> {
        let changed = timeout(PROPOSE_TIMEOUT, self.raft.change_membership(change)).await;
        let late = |_| {
            let message =
                "the controllers did not agree in time; the change may still happen: look before you retry";
            ApiError::new(ErrorCode::RequestTimedOut, message)
        };
        changed.map_err(late)?.map_err(|error| match error {
            RaftError::MembershipChangeRefused { .. } | RaftError::MembershipChangeInProgress => {
                ApiError::new(ErrorCode::InvalidVoters, error.to_string())
            }
            other => unavailable(&other),
        })
    }

    /// The replication progress of each member. Only the leader knows it.
    pub async fn progress(&self) -> Result<Vec<Progress>, ApiError> {
        self.raft.progress().await.map_err(|error| unavailable(&error))
    }

    /// Starts to hand leadership to another voter. Returns `false` if no other voter answers.
    pub async fn hand_over(&self) -> bool {
        self.raft.hand_over().await.unwrap_or_else(|error| {
            tracing::debug!(%error, "could not hand leadership over");
            false
        })
    }

    /// Stops the Raft node.
    pub fn shutdown(&self) {
        self.raft.shutdown();
    }
}

/// The error while no controller leads.
pub fn no_leader() -> ApiError {
    let message = "no controller leads at the moment; try again";
    ApiError::new(ErrorCode::ControllerNotAvailable, message)
}

fn unavailable(error: &RaftError) -> ApiError {
    let code = match error {
        // The caller can retry with any controller. For callers, `NOT_LEADER` is about partitions.
        RaftError::NotLeader { .. } => ErrorCode::ControllerNotAvailable,
        other => other.code(),
    };
    ApiError::new(code, error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use thalweg_types::{NodeId, Retriable};

    #[test]
    fn a_call_to_the_wrong_controller_is_retriable() {
        let error = unavailable(&RaftError::NotLeader { leader: Some(NodeId(2)) });
        assert_eq!((error.code, error.retriable()), (ErrorCode::ControllerNotAvailable, Retriable::Yes));
        assert_eq!(unavailable(&RaftError::OutcomeUnknown).code, ErrorCode::RequestTimedOut);
    }
}
