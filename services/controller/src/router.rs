//! Forwards calls to the leading controller. Clients can call any controller.

use crate::config::PROPOSE_TIMEOUT;
use crate::peers::Peers;
use crate::quorum::{Quorum, no_leader};
use parking_lot::Mutex;
use std::error::Error;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use thalweg_proto::ApiError;
use thalweg_raft::{RaftStatus, Role};
use thalweg_runtime::{Dialer, RequestDeadline};
use thalweg_types::{Endpoint, ErrorCode, NodeId};
use tonic::metadata::MetadataValue;
use tonic::transport::Channel;
use tonic::{Code, ConnectError, Request, Response, Status};

/// Metadata key that marks a forwarded call. Its value is the cluster id of the controller that forwarded it.
/// A forwarded call is not forwarded again, so two controllers that each believe the other leads cannot send
/// it back and forth. A controller of another cluster that has taken over the leader's address refuses the
/// call.
const FORWARDED: &str = "thalweg-forwarded";
/// How long a controller that receives a forwarded call waits until it knows that it leads.
const ELECTION_WAIT: Duration = Duration::from_millis(500);
/// Maximum size of a forwarded answer in bytes.
pub const MAX_ANSWER_BYTES: usize = 64 << 20;

/// Where a call is served.
pub enum Route<T> {
    /// On this controller, because it leads.
    Here(Request<T>),
    /// On the given controller. The request is ready to be sent there.
    There(NodeId, Channel, Request<T>),
}

/// Finds the leader for calls that only the leader can serve.
#[derive(Clone)]
pub struct Router {
    shared: Arc<Shared>,
}

struct Shared {
    quorum: Quorum,
    peers: Arc<Peers>,
    dialer: Dialer,
    leader: Mutex<Option<(NodeId, Endpoint, Channel)>>,
    /// Consecutive failed calls. The number selects the next of the leader's addresses.
    failures: AtomicUsize,
}

impl Router {
    /// `quorum` tells which controller leads.
    pub fn new(quorum: Quorum, peers: Arc<Peers>, dialer: Dialer) -> Router {
        let shared =
            Shared { quorum, peers, dialer, leader: Mutex::default(), failures: AtomicUsize::default() };
        Router { shared: Arc::new(shared) }
    }

    /// Refuses a call that a controller of another cluster has forwarded to the address of its leader.
    pub fn check_cluster<T>(&self, request: &Request<T>) -> Result<(), ApiError> {
        let theirs = request.metadata().get(FORWARDED).map(|cluster| cluster.to_str().unwrap_or_default());
        match (theirs.filter(|cluster| !cluster.is_empty()), self.shared.quorum.published().cluster_id()) {
            (Some(theirs), Some(ours)) if theirs != &*ours.0 => {
                let message =
                    format!("this controller is of cluster {ours}, not {theirs}; it leads nobody there");
                Err(ApiError::new(ErrorCode::ControllerNotAvailable, message))
            }
            _ => Ok(()),
        }
    }

    /// Decides where the call is served.
    ///
    /// Errors: `CONTROLLER_NOT_AVAILABLE` if no leader is known, or if the call was forwarded here and this
    /// controller does not lead.
    pub async fn route<T>(&self, request: Request<T>) -> Result<Route<T>, ApiError> {
        self.check_cluster(&request)?;
        let mut status = self.shared.quorum.status();
        let leads = |status: &RaftStatus| status.role == Role::Leader;
        if leads(&status.borrow()) {
            return Ok(Route::Here(request));
        }
        if request.metadata().contains_key(FORWARDED) {
            // Other controllers can learn of a new leader shortly before it publishes its own state.
            let elected = tokio::time::timeout(ELECTION_WAIT, status.wait_for(leads)).await;
            return if matches!(elected, Ok(Ok(_))) { Ok(Route::Here(request)) } else { Err(no_leader()) };
        }
        let leader = status.borrow().leader;
        let leader = leader.filter(|leader| *leader != self.shared.peers.node_id()).ok_or_else(no_leader)?;
        let channel = self.channel(leader)?;
        let timeout = request
            .extensions()
            .get::<RequestDeadline>()
            .map_or(PROPOSE_TIMEOUT, |deadline| deadline.remaining());
        let mut forwarded = Request::new(request.into_inner());
        // A cluster id consists of visible ASCII characters, so it is a valid value.
        let ours = self.shared.quorum.published().cluster_id().map(ToString::to_string);
        let cluster = MetadataValue::try_from(ours.unwrap_or_default());
        forwarded.metadata_mut().insert(FORWARDED, cluster.unwrap_or(MetadataValue::from_static("")));
        forwarded.set_timeout(timeout);
        Ok(Route::There(leader, channel, forwarded))
    }

    /// Allows that a forwarded call is forwarded once more. Used when this controller led at first and has
    /// then handed over.
    pub fn allow_again<T>(request: &mut Request<T>) {
        request.metadata_mut().remove(FORWARDED);
    }

    /// Waits for the leader's answer while that controller leads. If no answer comes, returns an error that
    /// says why.
    ///
    /// Callers repeat a call after `CONTROLLER_NOT_AVAILABLE`, even one that must not be executed twice. So
    /// this returns `CONTROLLER_NOT_AVAILABLE` only if the call was never sent, or if the leader itself
    /// answered with it.
    pub async fn answer<T>(
        &self,
        leader: NodeId,
        call: impl Future<Output = Result<Response<T>, Status>>,
    ) -> Result<Response<T>, Status> {
        let mut status = self.shared.quorum.status();
        let answer = tokio::select! {
            answer = call => answer,
            // A frozen machine does not answer, and its connection ends long after the election.
            _ = status.wait_for(|status| status.leader != Some(leader)) => {
                Err(Status::unavailable("it leads no more"))
            }
        };
        let shared = &self.shared;
        match answer {
            Ok(response) => {
                shared.failures.store(0, Ordering::Relaxed);
                Ok(Response::new(response.into_inner()))
            }
            Err(status) => {
                let failure = CallFailure::from(&status);
                if failure == CallFailure::Answered {
                    shared.failures.store(0, Ordering::Relaxed);
                } else if failure != CallFailure::TimedOut {
                    shared.failures.fetch_add(1, Ordering::Relaxed);
                    *shared.leader.lock() = None;
                }
                Err(failure.error(&status).to_status())
            }
        }
    }

    /// The connection to the leader. It is reused until the leader or its address changes.
    fn channel(&self, leader: NodeId) -> Result<Channel, ApiError> {
        let shared = &self.shared;
        let candidates = shared.peers.candidates(leader);
        let at = shared.failures.load(Ordering::Relaxed).checked_rem(candidates.len());
        let endpoint = at.and_then(|at| candidates.into_iter().nth(at)).ok_or_else(|| {
            let message = format!("the address of controller {leader}, which leads, is not known; try again");
            ApiError::new(ErrorCode::ControllerNotAvailable, message)
        })?;
        let mut kept = shared.leader.lock();
        if let Some((id, address, channel)) = &*kept
            && *id == leader
            && *address == endpoint
        {
            return Ok(channel.clone());
        }
        let channel = shared.dialer.channel(&endpoint.to_string()).map_err(|error| {
            ApiError::new(ErrorCode::ControllerNotAvailable, format!("controller {leader}: {error}"))
        })?;
        *kept = Some((leader, endpoint, channel.clone()));
        Ok(channel)
    }
}

/// How a call to the leader failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum CallFailure {
    /// The leader answered with an error.
    Answered,
    /// The leader never received the call.
    NotSent,
    /// The leader did not answer in time.
    TimedOut,
    /// The leader may have received the call, but no answer will come: the connection broke, or another
    /// controller leads.
    NoAnswer,
}

impl From<&Status> for CallFailure {
    fn from(status: &Status) -> CallFailure {
        let code = status.code();
        if ApiError::from_status(status).is_some() {
            CallFailure::Answered
        } else if was_not_sent(status) || code == Code::Unimplemented {
            CallFailure::NotSent
        } else if matches!(code, Code::DeadlineExceeded | Code::Cancelled) {
            CallFailure::TimedOut
        } else {
            CallFailure::NoAnswer
        }
    }
}

impl CallFailure {
    fn error(self, status: &Status) -> ApiError {
        let message = status.message();
        match (ApiError::from_status(status), self) {
            (Some(error), _) => error,
            (None, CallFailure::NotSent) => ApiError::new(
                ErrorCode::ControllerNotAvailable,
                format!("the leading controller cannot be reached ({message}); try again"),
            ),
            (None, CallFailure::TimedOut) => ApiError::new(
                ErrorCode::RequestTimedOut,
                "the leading controller did not answer in time; the change may still happen: look before you retry",
            ),
            (None, CallFailure::Answered | CallFailure::NoAnswer) => ApiError::new(
                ErrorCode::RequestTimedOut,
                format!(
                    "the leading controller gave no answer ({message}); the change may still happen: look before you retry"
                ),
            ),
        }
    }
}

/// Whether the call failed because there was no connection. Then the other side never received it.
pub fn was_not_sent(status: &Status) -> bool {
    let mut source = status.source();
    while let Some(error) = source {
        if error.is::<ConnectError>() {
            return true;
        }
        source = error.source();
    }
    false
}

/// Serves a call with `$here(request)` if this controller leads. Otherwise forwards it with the client's
/// method.
macro_rules! routed {
    ($router:expr, $request:expr, $client:ident :: $method:ident, $here:expr) => {
        match $router.route($request).await? {
            $crate::router::Route::Here(request) => match $here(request.into_inner()).await {
                Ok(response) => Ok(tonic::Response::new(response)),
                Err(error) => Err(tonic::Status::from(error)),
            },
            $crate::router::Route::There(leader, channel, request) => {
                let mut client = $client::new(channel)
                    .max_decoding_message_size($crate::router::MAX_ANSWER_BYTES)
                    .max_encoding_message_size($crate::router::MAX_ANSWER_BYTES);
                $router.answer(leader, client.$method(request)).await
            }
        }
    };
}
pub(crate) use routed;

#[cfg(test)]
mod tests {
    use super::*;

    /// The error code that the caller gets.
    fn told(status: &Status) -> ErrorCode {
        CallFailure::from(status).error(status).code
    }

    #[test]
    fn only_calls_that_were_not_sent_count_as_not_available() {
        let unsent = ConnectError(Box::new(std::io::Error::other("connection refused")));
        let mut unsent = Status::from_error(Box::new(unsent));
        assert_eq!(told(&unsent), ErrorCode::ControllerNotAvailable);
        unsent = no_leader().to_status();
        assert_eq!(told(&unsent), ErrorCode::ControllerNotAvailable, "its own word");
        let broken = std::io::Error::from(std::io::ErrorKind::BrokenPipe);
        for status in [
            Status::from_error(Box::new(broken)),
            Status::unavailable("it leads no more"),
            Status::unknown("h2 protocol error"),
            Status::deadline_exceeded("too late"),
            Status::cancelled("stopped"),
        ] {
            assert_eq!(told(&status), ErrorCode::RequestTimedOut, "{status}");
        }
        let refused = ApiError::new(ErrorCode::TopicAlreadyExists, "there").to_status();
        assert_eq!(told(&refused), ErrorCode::TopicAlreadyExists);
    }
}
