//! Stops a controller whose metadata is not part of its group's history.
//!
//! If a majority of the controllers is restored from an older copy, the others have committed commands that
//! the group has never seen. Raft cannot detect this: to the leader, such a controller seems to have the
//! whole log. Without this check, brokers would use the lost metadata.

use crate::quorum::Quorum;
use crate::router::{Route, Router};
use std::time::Duration;
use thalweg_metadata::Position;
use thalweg_proto::internal::v1::controller_service_client::ControllerServiceClient;
use thalweg_proto::internal::v1::{DescribeQuorumRequest, LeadershipEnd};
use thalweg_raft::RaftStatus;
use thalweg_runtime::Shutdown;
use thalweg_types::NodeId;
use tonic::{Request, Status};

/// Pause before a leader is asked again.
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// This controller's metadata is not part of its group's history.
#[derive(Debug, thiserror::Error)]
#[error(
    "controller {node_id} has metadata that its group does not have: the other controllers were restored from an older copy; remove this \
     one (thalweg cluster remove-voter {node_id}) and add it again, empty, under a new id"
)]
pub struct OtherHistory {
    node_id: NodeId,
}

/// Asks each new leader whether its metadata continues the metadata that this controller has applied. Returns
/// an error if it does not.
///
/// Lost entries may still be in this controller's log, not applied, when it finds a leader. If a restored
/// controller was elected in the same term as the lost leader, Raft takes them for the group's, and applies
/// them later. So the leader is asked until this controller has applied the log that it started with.
pub async fn check_metadata_history(
    quorum: Quorum,
    router: Router,
    shutdown: Shutdown,
) -> Result<(), OtherHistory> {
    let mut status = quorum.status();
    let mut asked = None;
    loop {
        let now = status.borrow_and_update().clone();
        let follows = follows(&now);
        let mut pause = None;
        if follows.is_some() && follows != asked {
            match is_other_history(&quorum, &router).await {
                Ok(true) => return Err(OtherHistory { node_id: now.node_id }),
                Ok(false) if now.applied >= now.log_end_at_start => asked = follows,
                Ok(false) => pause = Some(RETRY_PAUSE),
                Err(error) => {
                    tracing::debug!(%error, "the leader did not say whether it continues this controller's metadata");
                    pause = Some(RETRY_PAUSE);
                }
            }
        }
        tokio::select! {
            () = shutdown.triggered() => return Ok(()),
            () = tokio::time::sleep(pause.unwrap_or_default()), if pause.is_some() => {}
            changed = status.changed(), if pause.is_none() => if changed.is_err() {
                // The Raft node has ended. Its own task reports why.
                shutdown.triggered().await;
                return Ok(());
            },
        }
    }
}

/// The leader and term that this controller follows. `None` until all entries that are known to be committed
/// are applied.
fn follows(status: &RaftStatus) -> Option<(NodeId, u64)> {
    let leader = status.leader.filter(|leader| *leader != status.node_id)?;
    (status.applied >= status.commit).then_some((leader, status.term))
}

async fn is_other_history(quorum: &Quorum, router: &Router) -> Result<bool, Status> {
    let image = quorum.published().image();
    let known = image.position();
    let end_of = |end: Position| {
        let id = end.leadership?;
        Some(LeadershipEnd { leadership_id: id.0.to_vec().into(), last_version: end.version.get() })
    };
    let request = DescribeQuorumRequest {
        current: true,
        known_version: known.version.get(),
        known_leadership_id: known.leadership.map(|id| id.0.to_vec().into()).unwrap_or_default(),
        known_leaderships: image.positions().filter_map(end_of).collect(),
        ..Default::default()
    };
    match router.route(Request::new(request)).await? {
        Route::Here(_) => Ok(false),
        Route::There(leader, channel, request) => {
            let mut client = ControllerServiceClient::new(channel);
            let answer = router.answer(leader, client.describe_quorum(request)).await?;
            Ok(answer.into_inner().other_history)
        }
    }
}
