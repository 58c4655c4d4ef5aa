//! Registers this coordinator with the controllers and sends heartbeats that keep the registration.
//!
//! ```text
//!   register ─► session (one heartbeat per second) ─► stream breaks: open another one to the leader
//!                   │ fenced or removed: register again and get shards under new epochs
//!                   └ another process has this id: stop
//! ```

use crate::config::CoordinatorIntervals;
use std::sync::Arc;
use std::time::Duration;
use thalweg_controller_client::{
    ClusterClock, Controllers, MetadataStore, Registration, Session, SessionEvent, timed,
};
use thalweg_proto::ApiError;
use thalweg_proto::internal::v1 as internal;
use thalweg_proto::internal::v1::controller_service_client::ControllerServiceClient;
use thalweg_runtime::Shutdown;
use thalweg_types::{CoordinatorEpoch, CoordinatorId, ErrorCode, MetadataVersion, Retriable};
use tokio::sync::watch;
use tokio::time::Instant;
use tonic::transport::Channel;

/// Interval between heartbeats while the coordinator waits for permission to stop.
const STOPPING_HEARTBEAT_INTERVAL: Duration = Duration::from_millis(50);

/// What a coordinator registers with.
#[derive(Debug, Clone)]
pub struct Identity {
    /// The coordinator's id.
    pub id: CoordinatorId,
    /// The cluster that it belongs to.
    pub cluster_id: String,
    /// A random id of this run. With another one, the cluster treats the coordinator as a new process.
    pub incarnation: [u8; 16],
    /// The address at which brokers reach the coordinator.
    pub endpoint: String,
    /// The coordinator's rack or zone.
    pub rack: Option<String>,
}

/// Why a coordinator is not registered.
#[derive(Debug, thiserror::Error)]
pub enum RegisterError {
    /// The cluster refused the registration.
    #[error("the cluster does not take this coordinator: {0}")]
    Refused(ApiError),
    /// Another process has registered with the same id.
    #[error("another process took the place of coordinator {0}; give each coordinator an id of its own")]
    Replaced(CoordinatorId),
}

/// The state of the registration, shared with the other parts of the coordinator.
#[derive(Debug)]
pub struct Membership {
    /// The coordinator's id.
    pub id: CoordinatorId,
    /// The epoch of the registration; `None` before the first.
    pub epoch: watch::Sender<Option<CoordinatorEpoch>>,
    /// Set to `true` to ask the cluster for permission to stop.
    pub stop: watch::Sender<bool>,
    /// Whether the cluster allows the coordinator to stop.
    pub may_shutdown: watch::Sender<bool>,
    /// When the last heartbeat that a controller acknowledged was sent.
    last_heartbeat: watch::Sender<Instant>,
}

impl Membership {
    /// Not registered yet.
    pub fn new(id: CoordinatorId) -> Membership {
        Membership {
            id,
            epoch: watch::Sender::new(None),
            stop: watch::Sender::new(false),
            may_shutdown: watch::Sender::new(false),
            last_heartbeat: watch::Sender::new(Instant::now()),
        }
    }

    /// Whether the session may have expired, so that other coordinators may have the shards.
    pub fn may_be_fenced(&self, session: Duration) -> bool {
        self.last_heartbeat.borrow().elapsed() >= session
    }
}

/// Registers the coordinator. Retries for `within` while that can help. Returns the metadata version that
/// contains the registration.
pub async fn register(
    controllers: &Controllers,
    who: &Identity,
    membership: &Membership,
    within: Duration,
) -> Result<MetadataVersion, RegisterError> {
    let registration =
        Registration { who: format!("coordinator {}", who.id), cluster_id: &who.cluster_id, within };
    let may_retry = |error: &ApiError, _| error.retriable() != Retriable::No;
    let (registered, sent) = registration
        .run(controllers, may_retry, |mut client, limit| {
            let (request, sent) = (timed(who.request(), limit), Instant::now());
            async move {
                let response = client.register_coordinator(request).await?.into_inner();
                Ok((response.cluster_id.clone(), (response, sent)))
            }
        })
        .await
        .map_err(RegisterError::Refused)?;
    let epoch = CoordinatorEpoch(registered.coordinator_epoch);
    membership.last_heartbeat.send_replace(sent);
    membership.epoch.send_replace(Some(epoch));
    tracing::info!(coordinator = %who.id, %epoch, cluster = %who.cluster_id, "registered");
    Ok(MetadataVersion(registered.metadata_version))
}

impl Identity {
    fn request(&self) -> internal::RegisterCoordinatorRequest {
        internal::RegisterCoordinatorRequest {
            coordinator_id: self.id.get(),
            cluster_id: self.cluster_id.clone(),
            incarnation_id: self.incarnation.to_vec().into(),
            endpoint: self.endpoint.clone(),
            rack: self.rack.clone().unwrap_or_default(),
            feature_levels: Some(internal::FeatureLevels::SUPPORTED),
        }
    }
}

type HeartbeatSession = Session<internal::CoordinatorSessionRequest, internal::CoordinatorSessionResponse>;

/// How a session ended.
enum SessionEnd {
    /// The stream broke, or the controller does not lead any more.
    Broke { got_response: bool },
    /// The cluster has fenced this incarnation.
    Fenced,
    /// The cluster does not know this epoch.
    Unknown,
}

/// Sends heartbeats and keeps the coordinator registered.
#[derive(Debug)]
pub struct Heartbeats {
    controllers: Arc<Controllers>,
    metadata: Arc<MetadataStore>,
    membership: Arc<Membership>,
    intervals: CoordinatorIntervals,
    who: Identity,
    stop: watch::Receiver<bool>,
    clock: Arc<ClusterClock>,
    is_clock_wrong: bool,
}

impl Heartbeats {
    /// `who` must already be registered.
    pub fn new(
        controllers: Arc<Controllers>,
        metadata: Arc<MetadataStore>,
        membership: Arc<Membership>,
        intervals: CoordinatorIntervals,
        who: Identity,
        clock: Arc<ClusterClock>,
    ) -> Heartbeats {
        let stop = membership.stop.subscribe();
        Heartbeats { controllers, metadata, membership, intervals, who, stop, clock, is_clock_wrong: false }
    }

    /// Sends heartbeats until the shutdown. Registers again if the cluster has fenced or removed the
    /// coordinator. Returns an error if another process has taken its id.
    pub async fn run(mut self, shutdown: Shutdown) -> Result<(), RegisterError> {
        tokio::select! {
            ended = self.keep_registered() => ended,
            () = shutdown.triggered() => Ok(()),
        }
    }

    async fn keep_registered(&mut self) -> Result<(), RegisterError> {
        let mut backoff = self.intervals.backoff();
        loop {
            let ended = match self.open().await {
                Ok(session) => self.run_session(session).await,
                Err(error) => self.classify(&error, false),
            };
            match ended {
                SessionEnd::Broke { got_response: true } => backoff.reset(),
                SessionEnd::Broke { got_response: false } => {}
                SessionEnd::Fenced => self.register_again("the cluster fenced this coordinator").await?,
                SessionEnd::Unknown => {
                    if self.is_replaced() {
                        return Err(RegisterError::Replaced(self.who.id));
                    }
                    // The cluster allowed the coordinator to stop, but the response was lost. The coordinator
                    // has no shards any more.
                    if *self.stop.borrow() && self.is_forgotten() {
                        self.membership.may_shutdown.send_replace(true);
                        return std::future::pending().await;
                    }
                    if self.is_forgotten() {
                        self.register_again("the cluster does not know this coordinator any more").await?;
                    }
                }
            }
            tokio::time::sleep(backoff.next_pause(rand::random())).await;
        }
    }

    async fn open(&self) -> Result<HeartbeatSession, ApiError> {
        let open = |mut client: ControllerServiceClient<Channel>, beats| async move {
            client.coordinator_session(beats).await
        };
        Session::open(&self.controllers, self.heartbeat(), open).await
    }

    fn heartbeat(&self) -> internal::CoordinatorSessionRequest {
        internal::CoordinatorSessionRequest {
            coordinator_id: self.who.id.get(),
            coordinator_epoch: self.epoch().map_or(-1, CoordinatorEpoch::get),
            want_shutdown: *self.stop.borrow(),
            feature_levels: Some(internal::FeatureLevels::SUPPORTED),
        }
    }

    fn epoch(&self) -> Option<CoordinatorEpoch> {
        *self.membership.epoch.borrow()
    }

    async fn run_session(&mut self, mut session: HeartbeatSession) -> SessionEnd {
        let (mut next, mut last_sent) = (Instant::now(), Instant::now());
        loop {
            let stopping = *self.stop.borrow_and_update();
            tokio::select! {
                event = session.next(next, self.intervals.heartbeat_timeout) => match event {
                    Ok(SessionEvent::Answer { answer: response, sent, is_first }) => {
                        if is_first {
                            tracing::debug!(coordinator = %self.who.id, controller = %session.controller, "session open");
                        }
                        if let Some(sent) = sent {
                            last_sent = sent;
                            self.clock.heard(response.controller_time_ms, sent);
                            self.check_clock();
                        }
                        self.membership.last_heartbeat.send_replace(last_sent);
                        if response.fenced {
                            return SessionEnd::Fenced;
                        }
                        self.membership.may_shutdown.send_replace(response.may_shutdown && stopping);
                        let pause = if stopping { STOPPING_HEARTBEAT_INTERVAL } else { self.intervals.heartbeat };
                        next = Instant::now() + pause;
                    }
                    Ok(SessionEvent::HeartbeatDue) => session.beat(self.heartbeat()),
                    Err(error) => return self.classify(&error, session.was_answered()),
                },
                Ok(()) = self.stop.changed(), if !stopping => session.beat(self.heartbeat()),
            }
        }
    }

    /// Logs a warning when this machine's clock becomes wrong.
    fn check_clock(&mut self) {
        let is_wrong = self.clock.difference().is_some_and(|found| found.is_wrong());
        if is_wrong && !std::mem::replace(&mut self.is_clock_wrong, is_wrong) {
            let ahead_ms = self.clock.difference().map(|found| found.ahead_ms);
            tracing::warn!(coordinator = %self.who.id, ahead_ms, "this machine's clock differs from the leading controller's");
        }
        self.is_clock_wrong = is_wrong;
    }

    fn classify(&self, error: &ApiError, got_response: bool) -> SessionEnd {
        tracing::debug!(coordinator = %self.who.id, %error, "no session with the leading controller");
        match error.code {
            ErrorCode::StaleCoordinatorEpoch => SessionEnd::Unknown,
            _ => SessionEnd::Broke { got_response },
        }
    }

    /// Whether the metadata contains a later registration of another process under this id.
    fn is_replaced(&self) -> bool {
        let image = self.metadata.image();
        image.coordinator(self.who.id).is_some_and(|registered| {
            registered.incarnation != self.who.incarnation
                && self.epoch().is_some_and(|own| registered.epoch > own)
        })
    }

    /// Whether the metadata contains no valid registration of this process. If it does contain one, the local
    /// metadata may be outdated. Then try another session first.
    fn is_forgotten(&self) -> bool {
        let image = self.metadata.image();
        image
            .coordinator(self.who.id)
            .is_none_or(|registered| registered.fenced || Some(registered.epoch) != self.epoch())
    }

    async fn register_again(&self, why: &str) -> Result<(), RegisterError> {
        tracing::warn!(coordinator = %self.who.id, reason = why, "registering again");
        loop {
            match register(&self.controllers, &self.who, &self.membership, self.intervals.start).await {
                // No controller responded for a long time. They will be back, so keep trying.
                Err(RegisterError::Refused(error)) if error.retriable() != Retriable::No => {
                    tracing::warn!(coordinator = %self.who.id, %error, "could not register again; retrying");
                }
                done => return done.map(drop),
            }
        }
    }
}
