//! The broker's heartbeats. They run on a session with the leading controller. While there is no session,
//! single calls go to any controller.

use super::link::ControllerLink;
use super::load;
use super::registration::{BrokerIdentity, OnDuplicateId, RegisterError, register};
use std::sync::Arc;
use std::time::Duration;
use thalweg_controller_client::{ClusterClock, Controllers, Repeat, SessionEvent, timed};
use thalweg_partition::problems::{ProblemKind, Problems};
use thalweg_partition::replicas::ReplicaManager;
use thalweg_proto::ApiError;
use thalweg_proto::internal::v1 as internal;
use thalweg_proto::internal::v1::controller_service_client::ControllerServiceClient;
use thalweg_runtime::Shutdown;
use thalweg_types::backoff::Backoff;
use thalweg_types::{ErrorCode, MetadataVersion};
use tokio::sync::watch;
use tokio::time::Instant;
use tonic::transport::Channel;

/// The time between two heartbeats while the broker waits for permission to stop.
const STOPPING_INTERVAL: Duration = Duration::from_millis(50);

/// How long a single heartbeat may take, over all controllers, before the broker tries to open a session
/// again.
const SINGLE_TIMEOUT: Duration = Duration::from_secs(2);

/// The controllers' last answer about this broker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BrokerStatus {
    /// Whether the broker is fenced. A broker starts fenced.
    pub fenced: bool,
    /// Whether the broker may stop.
    pub may_shutdown: bool,
}

/// Connects the rest of the broker to its heartbeats.
#[derive(Debug, Clone)]
pub struct HeartbeatHandle {
    /// Set to `true` to ask the controllers for permission to stop.
    pub stop: watch::Sender<bool>,
    /// The controllers' last answer.
    pub status: watch::Receiver<BrokerStatus>,
}

type Session =
    thalweg_controller_client::Session<internal::BrokerSessionRequest, internal::BrokerSessionResponse>;

/// The state that the heartbeats report to the controllers.
#[derive(Debug, Clone)]
pub struct HealthSources {
    /// The problems of this broker.
    pub problems: Arc<Problems>,
    /// The replicas, with their disks and the leaders that they cannot reach.
    pub replicas: Arc<ReplicaManager>,
    /// The times in which this broker stood still.
    pub stalls: Arc<crate::stalls::Stalls>,
}

/// Sends heartbeats, and registers the broker again if the controllers forgot it.
#[derive(Debug)]
pub struct Heartbeats {
    link: Arc<ControllerLink>,
    identity: BrokerIdentity,
    applied: watch::Receiver<MetadataVersion>,
    health: HealthSources,
    // The latest measurement. A session sends each one once.
    load: watch::Receiver<Option<internal::LoadReport>>,
    stop: watch::Receiver<bool>,
    status: watch::Sender<BrokerStatus>,
    // The pauses between heartbeats while the broker is fenced.
    fenced_backoff: Backoff,
    last_answer: Instant,
    is_silence_logged: bool,
    clock: Arc<ClusterClock>,
}

impl Heartbeats {
    /// Creates the heartbeats of `identity`. `applied` is the metadata version that the partitions here have
    /// applied.
    pub fn new(
        link: Arc<ControllerLink>,
        identity: BrokerIdentity,
        applied: watch::Receiver<MetadataVersion>,
        health: HealthSources,
        clock: Arc<ClusterClock>,
    ) -> (Heartbeats, HeartbeatHandle) {
        let (stop, stop_receiver) = watch::channel(false);
        let (status, status_receiver) = watch::channel(BrokerStatus { fenced: true, may_shutdown: false });
        let intervals = link.intervals();
        let fenced_backoff = Backoff::new(intervals.retry_first, intervals.heartbeat);
        let beats = Heartbeats {
            link,
            identity,
            applied,
            health,
            load: watch::channel(None).1,
            stop: stop_receiver,
            status,
            fenced_backoff,
            last_answer: Instant::now(),
            is_silence_logged: false,
            clock,
        };
        (beats, HeartbeatHandle { stop, status: status_receiver })
    }

    /// Sends heartbeats until the shutdown. If the controllers no longer know the registration, the broker
    /// registers again. If another process took over the broker's id, this returns an error, which ends the
    /// broker.
    pub async fn run(mut self, shutdown: Shutdown) -> Result<(), RegisterError> {
        let reports = watch::Sender::new(None);
        self.load = reports.subscribe();
        let replicas = Arc::clone(&self.health.replicas);
        // Heartbeats never wait for a measurement, which reads from the disks.
        let measuring =
            load::measure(self.identity.node_id, replicas, self.link.intervals().heartbeat / 2, reports);
        tokio::select! {
            biased;
            () = shutdown.triggered() => Ok(()),
            () = measuring => Ok(()),
            ended = self.run_sessions() => ended,
        }
    }

    async fn run_sessions(&mut self) -> Result<(), RegisterError> {
        let mut backoff = self.link.intervals().backoff();
        loop {
            let error = match self.open().await {
                Ok(mut session) => {
                    let error = self.run_session(&mut session).await;
                    if session.was_answered() {
                        backoff.reset();
                    }
                    match error.code {
                        ErrorCode::BrokerNotRegistered | ErrorCode::StaleBrokerEpoch => Some(error),
                        // Much of the session timeout has passed, and the next session may fail in the same
                        // way. So first send a single heartbeat through any controller that answers.
                        _ => {
                            tracing::debug!(broker = %self.identity.node_id, %error, "the session ended");
                            self.send_single().await.err()
                        }
                    }
                }
                // Any controller forwards the heartbeat to the leading one.
                Err(error) => {
                    tracing::debug!(broker = %self.identity.node_id, %error, "no session with the leading controller");
                    self.send_single().await.err()
                }
            };
            if let Some(error) = error {
                if matches!(error.code, ErrorCode::BrokerNotRegistered | ErrorCode::StaleBrokerEpoch) {
                    self.register_again(&error).await?;
                    continue;
                }
                self.warn_if_silent(&error);
            }
            let stopping = *self.stop.borrow_and_update();
            tokio::select! {
                () = tokio::time::sleep(backoff.next_pause(rand::random())) => {}
                // A request to stop is sent without a pause.
                Ok(()) = self.stop.changed(), if !stopping => {}
            }
        }
    }

    /// Sends heartbeats on a session until it ends. Returns the error.
    async fn run_session(&mut self, session: &mut Session) -> ApiError {
        let answer_within = self.link.intervals().heartbeat_answer;
        let mut next = Instant::now();
        loop {
            let stopping = *self.stop.borrow_and_update();
            tokio::select! {
                event = session.next(next, answer_within) => match event {
                    Ok(SessionEvent::Answer { answer, sent, is_first }) => {
                        if is_first {
                            tracing::debug!(broker = %self.identity.node_id, controller = %session.controller, "session open");
                        }
                        if let Some(sent) = sent {
                            self.clock.heard(answer.controller_time_ms, sent);
                        }
                        if let Some(heartbeat) = answer.heartbeat {
                            let sent = sent.unwrap_or_else(Instant::now);
                            next = Instant::now() + self.handle_answer(heartbeat, sent);
                        }
                    }
                    Ok(SessionEvent::HeartbeatDue) => session.beat(self.beat()),
                    Err(error) => return error,
                },
                changed = self.stop.changed(), if !stopping => {
                    // If the sender is gone, nobody can ask to stop any more.
                    if changed.is_err() {
                        std::future::pending::<()>().await;
                    }
                    session.beat(self.beat());
                }
            }
        }
    }

    async fn open(&mut self) -> Result<Session, ApiError> {
        let open = |mut client: ControllerServiceClient<Channel>, beats| async move {
            client.broker_session(beats).await
        };
        // This may be another controller, which has no report yet.
        self.load.mark_changed();
        let first = self.beat();
        Session::open(self.link.controllers(), first, open).await
    }

    fn beat(&mut self) -> internal::BrokerSessionRequest {
        let unreachable = self.health.replicas.unreachable().lasting(Instant::now());
        let latest = self.load.borrow_and_update();
        let load = if latest.has_changed() { latest.clone() } else { None };
        drop(latest);
        let report = internal::BrokerReport {
            has_full_disk: self.health.problems.count(ProblemKind::FullDisk) > 0,
            unreachable_broker_ids: unreachable.iter().map(|id| id.get()).collect(),
            load,
            stalled_ms: self.health.stalls.recent_ms(Instant::now()),
        };
        internal::BrokerSessionRequest { heartbeat: Some(self.heartbeat()), report: Some(report) }
    }

    async fn send_single(&mut self) -> Result<(), ApiError> {
        let within = SINGLE_TIMEOUT.min(self.link.intervals().heartbeat_answer);
        let (heartbeat, sent) = (self.heartbeat(), Instant::now());
        let answer = self
            .link
            .controllers()
            .call(Repeat::Safe, within, |target| {
                let mut client = Controllers::client(&target.channel);
                let request = timed(heartbeat, within);
                async move { Ok(client.broker_heartbeat(request).await?.into_inner()) }
            })
            .await?;
        self.clock.heard(answer.controller_time_ms, sent);
        self.handle_answer(answer, sent);
        Ok(())
    }

    fn heartbeat(&self) -> internal::BrokerHeartbeatRequest {
        internal::BrokerHeartbeatRequest {
            broker_id: self.identity.node_id.get(),
            // Heartbeats start after the registration, so there is an epoch.
            broker_epoch: self.link.epoch().map_or(-1, |epoch| epoch.get()),
            metadata_version: self.applied.borrow().get(),
            want_shutdown: *self.stop.borrow(),
            feature_levels: Some(internal::FeatureLevels::SUPPORTED),
        }
    }

    /// Handles an answer. Returns the pause before the next heartbeat.
    fn handle_answer(&mut self, answer: internal::BrokerHeartbeatResponse, sent: Instant) -> Duration {
        let status = BrokerStatus { fenced: answer.fenced, may_shutdown: answer.may_shutdown };
        self.last_answer = Instant::now();
        self.is_silence_logged = false;
        self.link.answered(answer.fenced, sent);
        let before = self.status.send_replace(status);
        if before.fenced != status.fenced {
            tracing::info!(broker = %self.identity.node_id, fenced = status.fenced, "the controllers changed the state of this broker");
        }
        let intervals = self.link.intervals();
        if *self.stop.borrow() {
            return STOPPING_INTERVAL;
        }
        if !status.fenced {
            self.fenced_backoff.reset();
            return intervals.heartbeat;
        }
        // The controllers wait until the metadata is applied here. They unfence the broker after a heartbeat
        // that reports this.
        self.fenced_backoff.next_pause(rand::random())
    }

    async fn register_again(&mut self, error: &ApiError) -> Result<(), RegisterError> {
        tracing::warn!(broker = %self.identity.node_id, %error, "registering again");
        // This process has lost no data since its last registration.
        self.identity.clean_shutdown_epoch = self.link.epoch();
        // The first registration has already reported this.
        self.identity.damaged = false;
        let within = self.link.intervals().start;
        register(&self.link, &self.identity, within, OnDuplicateId::GiveUp).await?;
        Ok(())
    }

    fn warn_if_silent(&mut self, error: &ApiError) {
        tracing::debug!(broker = %self.identity.node_id, %error, "heartbeat not answered");
        if !self.is_silence_logged && self.last_answer.elapsed() > self.link.intervals().session {
            self.is_silence_logged = true;
            tracing::warn!(
                broker = %self.identity.node_id, %error,
                "no controller answered a heartbeat for a whole session timeout: the controllers may have fenced this broker"
            );
        }
    }
}
