//! Handles brokers' heartbeats on the leading controller, from unary calls and from session streams.

use crate::balancer::Balancer;
use crate::process_kind::Brokers;
use crate::quorum::{Quorum, no_leader};
use crate::reports::Reports;
use crate::session_stream::HeartbeatHandler;
use crate::session_tracker::SessionTracker;
use std::sync::Arc;
use thalweg_metadata::Command;
use thalweg_metadata::command::BrokerRef;
use thalweg_proto::ApiError;
use thalweg_proto::internal::v1::{
    BrokerHeartbeatRequest, BrokerHeartbeatResponse, BrokerSessionRequest, BrokerSessionResponse,
};
use thalweg_runtime::SystemClock;
use thalweg_types::{BrokerEpoch, BrokerId, ErrorCode, Retriable};

/// How many metadata versions a broker may be behind and still count as caught up. The metadata may change
/// all the time.
const CAUGHT_UP_WITHIN: u64 = 100;

/// Handles brokers' heartbeats.
#[derive(Clone)]
pub struct BrokerHeartbeats {
    tracker: SessionTracker<Brokers>,
    reports: Reports,
    balancer: Arc<Balancer>,
}

impl BrokerHeartbeats {
    /// Handles the heartbeats of the brokers in `tracker`, and stores what they report in `reports` and `balancer`.
    pub fn new(
        tracker: SessionTracker<Brokers>,
        reports: Reports,
        balancer: Arc<Balancer>,
    ) -> BrokerHeartbeats {
        BrokerHeartbeats { tracker, reports, balancer }
    }

    /// The balancer that gets the brokers' loads.
    pub fn balancer(&self) -> &Balancer {
        &self.balancer
    }

    /// What the brokers report about themselves with their heartbeats.
    pub fn reports(&self) -> &Reports {
        &self.reports
    }

    fn quorum(&self) -> &Quorum {
        self.tracker.quorum()
    }

    /// Handles one heartbeat. If the broker asks to be unfenced or to shut down, the command is proposed. The
    /// answer says whether that has happened.
    ///
    /// Errors: `CONTROLLER_NOT_AVAILABLE`, `BROKER_NOT_REGISTERED`, `STALE_BROKER_EPOCH`,
    /// `INCOMPATIBLE_FEATURE_LEVEL`.
    pub async fn take(&self, request: BrokerHeartbeatRequest) -> Result<BrokerHeartbeatResponse, ApiError> {
        let (id, epoch) = BrokerHeartbeats::sender(&request);
        let broker = BrokerRef { id, epoch };
        if !self.quorum().is_serving() {
            return Err(no_leader());
        }
        let image = self.quorum().published().image();
        let Some(known) = image.broker(broker.id) else {
            let message = format!("broker {} is not registered; register again", broker.id);
            return Err(ApiError::new(ErrorCode::BrokerNotRegistered, message));
        };
        if known.epoch != broker.epoch {
            let message = format!(
                "broker {} is registered under epoch {}, not {}",
                broker.id, known.epoch, broker.epoch
            );
            return Err(ApiError::new(ErrorCode::StaleBrokerEpoch, message));
        }
        self.tracker.renew((id, epoch), request.feature_levels, image.feature_level())?;
        let caught_up = request.metadata_version.saturating_add(CAUGHT_UP_WITHIN) >= image.version().get();
        let command = if request.want_shutdown {
            // Propose again while the broker still leads partitions: another replica may have caught up
            // meanwhile.
            let again = known.in_controlled_shutdown && self.leads(broker.id);
            (!known.in_controlled_shutdown || again).then_some(Command::BeginControlledShutdown(broker))
        } else {
            (known.fenced && caught_up).then_some(Command::UnfenceBroker(broker))
        };
        if let Some(command) = command
            && let Err(error) = self.quorum().propose(&command).await
        {
            if error.retriable() == Retriable::No {
                return Err(error);
            }
            tracing::warn!(broker = %broker.id, %error, "could not yet do what a heartbeat asked for");
        }
        Ok(self.answer(&request))
    }

    /// The broker's state in the image.
    fn answer(&self, request: &BrokerHeartbeatRequest) -> BrokerHeartbeatResponse {
        let image = self.quorum().published().image();
        let id = BrokerId(request.broker_id);
        BrokerHeartbeatResponse {
            fenced: image.broker(id).is_none_or(|known| known.fenced),
            may_shutdown: request.want_shutdown && !self.leads(id),
            // Set when the answer is sent. Answers are compared without the time.
            controller_time_ms: None,
        }
    }

    /// Handles a heartbeat that is not part of a session.
    pub async fn take_single(
        &self,
        request: BrokerHeartbeatRequest,
    ) -> Result<BrokerHeartbeatResponse, ApiError> {
        let answer = self.take(request).await?;
        Ok(BrokerHeartbeatResponse { controller_time_ms: Some(SystemClock.now_millis()), ..answer })
    }

    /// Whether the broker leads a partition that another active member of the ISR could lead. Other
    /// partitions do not delay a shutdown.
    fn leads(&self, id: BrokerId) -> bool {
        let image = self.quorum().published().image();
        let could = |member: &BrokerId| {
            *member != id && image.broker(*member).is_some_and(|broker| broker.is_active())
        };
        let mut partitions = image.topics().flat_map(|topic| &topic.partitions);
        image.leaderships_of(id) > 0
            && partitions.any(|partition| partition.leader == id && partition.isr.iter().any(could))
    }
}

impl HeartbeatHandler for BrokerHeartbeats {
    type Kind = Brokers;
    type Request = BrokerSessionRequest;
    type Response = BrokerSessionResponse;
    type Heartbeat = BrokerHeartbeatRequest;
    type Answer = BrokerHeartbeatResponse;

    fn tracker(&self) -> &SessionTracker<Brokers> {
        &self.tracker
    }

    fn heartbeat(request: BrokerSessionRequest) -> Result<BrokerHeartbeatRequest, ApiError> {
        let missing = || ApiError::invalid("heartbeat", "a session's request has a heartbeat");
        request.heartbeat.ok_or_else(missing)
    }

    fn note(&self, request: &BrokerSessionRequest) {
        let (Some(heartbeat), Some(report)) = (&request.heartbeat, &request.report) else { return };
        let (id, epoch) = BrokerHeartbeats::sender(heartbeat);
        // Accept reports only from registered brokers, so that their number is bounded.
        let image = self.quorum().published().image();
        if image.broker(id).is_some_and(|known| known.epoch == epoch) {
            self.reports.note(id, epoch, report);
            if let Some(load) = &report.load {
                self.balancer.note_report(id, epoch, load);
            }
        }
    }

    async fn after_shutdown(&self, heartbeat: BrokerHeartbeatRequest, _: BrokerHeartbeatResponse) {
        let (id, epoch) = BrokerHeartbeats::sender(&heartbeat);
        crate::unregister::fence_if_drained(self.quorum(), BrokerRef { id, epoch }).await;
    }

    fn response(answer: BrokerHeartbeatResponse) -> BrokerSessionResponse {
        BrokerSessionResponse { heartbeat: Some(answer), controller_time_ms: Some(SystemClock.now_millis()) }
    }

    fn sender(heartbeat: &BrokerHeartbeatRequest) -> (BrokerId, BrokerEpoch) {
        (BrokerId(heartbeat.broker_id), BrokerEpoch(heartbeat.broker_epoch))
    }

    fn is_stopping(heartbeat: &BrokerHeartbeatRequest) -> bool {
        heartbeat.want_shutdown
    }

    fn is_pending(heartbeat: &BrokerHeartbeatRequest, answer: &BrokerHeartbeatResponse) -> bool {
        answer.fenced || (heartbeat.want_shutdown && !answer.may_shutdown)
    }

    fn take(
        &self,
        heartbeat: BrokerHeartbeatRequest,
    ) -> impl Future<Output = Result<BrokerHeartbeatResponse, ApiError>> + Send {
        BrokerHeartbeats::take(self, heartbeat)
    }

    fn answer(&self, heartbeat: &BrokerHeartbeatRequest) -> Result<BrokerHeartbeatResponse, ApiError> {
        Ok(BrokerHeartbeats::answer(self, heartbeat))
    }
}
