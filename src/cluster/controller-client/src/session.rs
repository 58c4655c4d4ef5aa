//! [`Session`]: a stream of heartbeats to the leading controller, on its own connection.

use super::link::{Controllers, Repeat, timed, unreachable};
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;
use thalweg_proto::ApiError;
use thalweg_proto::internal::v1 as internal;
use thalweg_proto::internal::v1::controller_service_client::ControllerServiceClient;
use thalweg_types::{ErrorCode, NodeId};
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Response, Status, Streaming};

/// The size of the queue of heartbeats. A heartbeat is sent only after the previous answer, except a request
/// to stop.
const QUEUE: usize = 4;

/// Time limit for finding the leader, before any heartbeat is sent.
const FIND_WITHIN: Duration = Duration::from_millis(500);

/// An open stream of heartbeats `Q` with answers `A`.
#[derive(Debug)]
pub struct Session<Q, A> {
    /// The address of the controller at the other end.
    pub controller: Arc<str>,
    controllers: Arc<Controllers>,
    beats: mpsc::Sender<Q>,
    answers: Streaming<A>,
    // When the heartbeat was sent that has no answer yet.
    waiting_since: Option<Instant>,
    was_answered: bool,
}

/// What happens on a session.
#[derive(Debug)]
pub enum SessionEvent<A> {
    /// The controller has sent a message.
    Answer {
        /// The message.
        answer: A,
        /// When the heartbeat was sent that this message answers. `None` if the controller sent it by itself:
        /// its transmission may have taken long.
        sent: Option<Instant>,
        /// Whether this is the session's first message.
        is_first: bool,
    },
    /// It is time for the next heartbeat.
    HeartbeatDue,
}

impl<Q, A> Session<Q, A> {
    /// Finds the leader and opens the stream with a first heartbeat. `method` makes the gRPC call.
    ///
    /// Fails with `CONTROLLER_NOT_AVAILABLE` if no leader is known or reached, and with the controller's own
    /// errors.
    pub async fn open<F>(
        controllers: &Arc<Controllers>,
        first: Q,
        method: impl FnOnce(ControllerServiceClient<Channel>, ReceiverStream<Q>) -> F,
    ) -> Result<Session<Q, A>, ApiError>
    where
        F: Future<Output = Result<Response<Streaming<A>>, Status>>,
    {
        let controller = leader(controllers).await?;
        let channel = controllers.own_channel(&controller)?;
        let (beats, queued) = mpsc::channel(QUEUE);
        // This cannot fail, because a new queue has room for the first message.
        let _ = beats.try_send(first);
        let opening = method(Controllers::client(&channel), ReceiverStream::new(queued));
        let opened = tokio::time::timeout(controllers.timing().session_answer, opening).await;
        let error = match opened {
            Ok(Ok(answers)) => {
                controllers.addresses().favour(&controller);
                let answers = answers.into_inner();
                let waiting_since = Some(Instant::now());
                let controllers = Arc::clone(controllers);
                let was_answered = false;
                return Ok(Session { controller, controllers, beats, answers, waiting_since, was_answered });
            }
            Ok(Err(status)) => failed(&controller, &status),
            Err(_) => unreachable(&controller, "no answer in time"),
        };
        // The controller that named this leader may be wrong, so another one is asked next time.
        controllers.addresses().turn_from(&controllers.addresses().favourite());
        Err(error)
    }

    /// Sends a heartbeat. If the stream is broken, [`next`](Session::next) returns the error.
    pub fn beat(&mut self, heartbeat: Q) {
        let _ = self.beats.try_send(heartbeat);
        // The answer to an earlier heartbeat counts from that heartbeat.
        self.waiting_since.get_or_insert_with(Instant::now);
    }

    /// Whether the controller has answered any heartbeat.
    pub fn was_answered(&self) -> bool {
        self.was_answered
    }

    /// Waits for the next event. `next_heartbeat` is the time of the next heartbeat, if the controller has
    /// answered the last one. Cancel safe.
    ///
    /// After an error the session has ended, and another controller is asked next time.
    pub async fn next(
        &mut self,
        next_heartbeat: Instant,
        answer_within: Duration,
    ) -> Result<SessionEvent<A>, ApiError> {
        let wake = self.waiting_since.map_or(next_heartbeat, |sent| sent + answer_within);
        let answer = tokio::select! {
            answer = self.answers.message() => match answer {
                Ok(Some(answer)) => Ok(answer),
                Ok(None) => Err(unreachable(&self.controller, "it ended the session")),
                Err(status) => Err(failed(&self.controller, &status)),
            },
            () = tokio::time::sleep_until(wake) => match self.waiting_since {
                Some(_) => Err(unreachable(&self.controller, "it does not answer heartbeats")),
                None => return Ok(SessionEvent::HeartbeatDue),
            },
        };
        match answer {
            Ok(answer) => {
                let is_first = !std::mem::replace(&mut self.was_answered, true);
                Ok(SessionEvent::Answer { answer, sent: self.waiting_since.take(), is_first })
            }
            Err(error) => {
                self.controllers.addresses().turn_from(&self.controller);
                Err(error)
            }
        }
    }
}

async fn leader(controllers: &Controllers) -> Result<Arc<str>, ApiError> {
    let within = FIND_WITHIN.min(controllers.timing().session_answer);
    controllers
        .call(Repeat::Safe, within, |target| {
            let mut client = Controllers::client(&target.channel);
            let request = timed(internal::DescribeQuorumRequest::default(), within);
            async move {
                let quorum = client.describe_quorum(request).await?.into_inner();
                if quorum.leader_id == 0 {
                    let message = "no controller leads at the moment; retry";
                    return Err(ApiError::new(ErrorCode::ControllerNotAvailable, message).to_status());
                }
                let named = Some(quorum.leader_endpoint).filter(|endpoint| !endpoint.is_empty());
                let known = || controllers.addresses().of(NodeId(quorum.leader_id));
                let named = named.map(Arc::from).or_else(known);
                // A controller that leads itself is used directly. A wrong controller refuses the session.
                Ok(named.filter(|_| quorum.leader_id != quorum.node_id).unwrap_or(target.address))
            }
        })
        .await
}

fn failed(controller: &str, status: &Status) -> ApiError {
    ApiError::from_status(status).unwrap_or_else(|| unreachable(controller, &status.to_string()))
}
