//! Handles coordinators' heartbeats on the leading controller.

use crate::process_kind::Coordinators;
use crate::quorum::{Quorum, no_leader};
use crate::session_stream::HeartbeatHandler;
use crate::session_tracker::SessionTracker;
use thalweg_metadata::command::CoordinatorRef;
use thalweg_metadata::{Command, CoordinatorRegistration, MetadataImage};
use thalweg_proto::ApiError;
use thalweg_proto::internal::v1::{CoordinatorSessionRequest, CoordinatorSessionResponse};
use thalweg_runtime::SystemClock;
use thalweg_types::{CoordinatorEpoch, CoordinatorId, ErrorCode, Retriable};

/// Handles coordinators' heartbeats.
#[derive(Clone)]
pub struct CoordinatorHeartbeats {
    tracker: SessionTracker<Coordinators>,
}

impl CoordinatorHeartbeats {
    /// Handles the heartbeats of the coordinators in `tracker`.
    pub fn new(tracker: SessionTracker<Coordinators>) -> CoordinatorHeartbeats {
        CoordinatorHeartbeats { tracker }
    }

    fn quorum(&self) -> &Quorum {
        self.tracker.quorum()
    }
}

/// The registration of the process that sent the heartbeat.
///
/// Errors: `STALE_COORDINATOR_EPOCH` if the id is registered under another epoch, or not at all.
fn current<'a>(
    image: &'a MetadataImage,
    heartbeat: &CoordinatorSessionRequest,
) -> Result<&'a CoordinatorRegistration, ApiError> {
    let (id, epoch) = CoordinatorHeartbeats::sender(heartbeat);
    let stale = |message: String| {
        ApiError::new(ErrorCode::StaleCoordinatorEpoch, message).with_field("coordinator_epoch")
    };
    match image.coordinator(id) {
        Some(known) if known.epoch == epoch => Ok(known),
        Some(known) => Err(stale(format!(
            "coordinator {id} is registered under epoch {}, not {epoch}: another process goes by this id",
            known.epoch
        ))),
        None => Err(stale(format!("coordinator {id} is not registered; register again"))),
    }
}

fn has_shards(image: &MetadataImage, id: CoordinatorId) -> bool {
    image.leases().any(|(_, lease)| lease.coordinator == Some(id))
}

impl HeartbeatHandler for CoordinatorHeartbeats {
    type Kind = Coordinators;
    type Request = CoordinatorSessionRequest;
    type Response = CoordinatorSessionResponse;
    type Heartbeat = CoordinatorSessionRequest;
    type Answer = CoordinatorSessionResponse;

    fn tracker(&self) -> &SessionTracker<Coordinators> {
        &self.tracker
    }

    fn heartbeat(request: CoordinatorSessionRequest) -> Result<CoordinatorSessionRequest, ApiError> {
        Ok(request)
    }

    fn response(answer: CoordinatorSessionResponse) -> CoordinatorSessionResponse {
        CoordinatorSessionResponse { controller_time_ms: Some(SystemClock.now_millis()), ..answer }
    }

    fn sender(heartbeat: &CoordinatorSessionRequest) -> (CoordinatorId, CoordinatorEpoch) {
        (CoordinatorId(heartbeat.coordinator_id), CoordinatorEpoch(heartbeat.coordinator_epoch))
    }

    fn is_stopping(heartbeat: &CoordinatorSessionRequest) -> bool {
        heartbeat.want_shutdown
    }

    fn is_pending(_: &CoordinatorSessionRequest, _: &CoordinatorSessionResponse) -> bool {
        // A coordinator must learn at once that it may stop, that it is fenced, or that another process has
        // its id.
        true
    }

    async fn take(
        &self,
        heartbeat: CoordinatorSessionRequest,
    ) -> Result<CoordinatorSessionResponse, ApiError> {
        if !self.quorum().is_serving() {
            return Err(no_leader());
        }
        let image = self.quorum().published().image();
        let known = current(&image, &heartbeat)?;
        let (id, epoch) = CoordinatorHeartbeats::sender(&heartbeat);
        self.tracker.renew((id, epoch), heartbeat.feature_levels, image.feature_level())?;
        // A fenced coordinator has no shards to give away.
        if heartbeat.want_shutdown && !known.in_controlled_shutdown && !known.fenced {
            let command = Command::BeginCoordinatorShutdown(CoordinatorRef { id, epoch });
            match self.quorum().propose(&command).await {
                Ok(_) => {
                    tracing::info!(coordinator = %id, %epoch, "coordinator is stopping; its shards have moved")
                }
                Err(error) if error.retriable() == Retriable::No => return Err(error),
                Err(error) => {
                    tracing::warn!(coordinator = %id, %error, "could not move the shards of a stopping coordinator yet");
                }
            }
        }
        self.answer(&heartbeat)
    }

    /// The coordinator was allowed to stop and has stopped, so it is removed from the metadata. If this
    /// fails, it is fenced when its session expires, and removed then.
    async fn after_shutdown(&self, heartbeat: CoordinatorSessionRequest, answer: CoordinatorSessionResponse) {
        let (id, epoch) = CoordinatorHeartbeats::sender(&heartbeat);
        let command = Command::UnregisterCoordinator(CoordinatorRef { id, epoch });
        if !answer.may_shutdown {
            return;
        }
        match self.quorum().propose(&command).await {
            Ok(_) => tracing::info!(coordinator = %id, %epoch, "coordinator left"),
            Err(error) => {
                tracing::debug!(coordinator = %id, %error, "could not remove the stopped coordinator yet")
            }
        }
    }

    fn answer(&self, heartbeat: &CoordinatorSessionRequest) -> Result<CoordinatorSessionResponse, ApiError> {
        let image = self.quorum().published().image();
        let known = current(&image, heartbeat)?;
        Ok(CoordinatorSessionResponse {
            fenced: known.fenced,
            may_shutdown: heartbeat.want_shutdown && !has_shards(&image, known.id),
            // Set when the answer is sent. Answers are compared without the time.
            controller_time_ms: None,
        })
    }
}
