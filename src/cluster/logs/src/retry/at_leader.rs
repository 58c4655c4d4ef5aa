//! Sends a call to the leader of one partition.

use super::{Leader, Next, Retryable, Route};
use crate::local::LocalBroker;
use crate::peers::failure::{PeerError, interrupted, without_routing};
use futures_util::future::BoxFuture;
use thalweg_proto::ApiError;
use thalweg_types::ErrorCode;
use tokio::time::Instant;

/// The destination of a call, and the rules for its retries.
#[derive(Debug, Clone, Copy)]
pub struct LeaderCall<'a> {
    /// The topic's name.
    pub topic: &'a str,
    /// The topic's id. Empty stands for any topic with this name.
    pub topic_id: &'a [u8],
    /// The partition whose leader serves the call.
    pub partition: i32,
    /// Whether the call may be sent again if its outcome is unknown.
    pub is_idempotent: bool,
    /// Classifies the error of a partition that does not exist or cannot be opened. With
    /// [`PeerError::Rejected`], the call fails at once.
    pub if_invalid: fn(ApiError) -> PeerError,
    /// When to give up.
    pub until: Instant,
}

/// Makes one attempt at a leader.
type SendOnce<'a, T> = dyn Fn(Leader) -> BoxFuture<'a, Result<T, PeerError>> + Send + Sync + 'a;

impl LocalBroker {
    /// Calls `send` with the partition's leader. Retries while no leader has done anything. An idempotent
    /// call is also retried if its leader changes or stops.
    ///
    /// If any attempt may have had its effect, the error says so: see [`ApiError::maybe_written`].
    pub fn at_leader<'a, T: Send + 'static>(
        &'a self,
        call: LeaderCall<'a>,
        send: impl Fn(Leader) -> BoxFuture<'a, Result<T, PeerError>> + Send + Sync + 'a,
    ) -> crate::CallFuture<'a, T> {
        let mut attempts = AtLeader { local: self, call, send: Box::new(send), uncertain: None };
        Box::pin(async move { self.retry(call.until, &mut attempts).await })
    }
}

struct AtLeader<'a, T> {
    local: &'a LocalBroker,
    call: LeaderCall<'a>,
    send: Box<SendOnce<'a, T>>,
    /// The error of an earlier attempt that may have had its effect.
    uncertain: Option<ApiError>,
}

impl<T: Send + 'static> Retryable for AtLeader<'_, T> {
    type Output = Result<T, ApiError>;

    fn attempt(&mut self) -> BoxFuture<'_, Next<Self::Output>> {
        Box::pin(async move {
            let LeaderCall { topic, topic_id, partition, if_invalid, .. } = self.call;
            let outcome = match self.local.route_by_id(topic, topic_id, partition) {
                Route::Local => (self.send)(Leader::Local).await,
                Route::Remote(leader) => (self.send)(Leader::Remote(leader)).await,
                Route::NoLeader(error) => Err(PeerError::NotDone(error)),
                Route::Invalid(error) => Err(if_invalid(error)),
            };
            match outcome {
                Ok(response) => Next::Done(Ok(response)),
                Err(failure) => self.after_failure(failure),
            }
        })
    }
}

impl<T> AtLeader<'_, T> {
    fn after_failure(&mut self, failure: PeerError) -> Next<Result<T, ApiError>> {
        let LeaderCall { is_idempotent, until, .. } = self.call;
        let (error, may_retry) = match failure {
            PeerError::NotDone(error) => (without_routing(error), true),
            PeerError::Unknown(error) if Instant::now() < until => (interrupted(error), is_idempotent),
            PeerError::Unknown(error) | PeerError::Rejected(error) => {
                let is_interrupted = error.code == ErrorCode::NotLeader;
                (without_routing(error), is_interrupted && is_idempotent)
            }
        };
        // Only these errors tell what has become of an earlier attempt.
        let is_certain = matches!(error.code, ErrorCode::DuplicateSequence | ErrorCode::OffsetConflict)
            && !error.may_fit_later();
        let reported = match &self.uncertain {
            Some(earlier) if !is_certain => earlier.clone(),
            _ => error.clone(),
        };
        if error.maybe_written() {
            self.uncertain = Some(error);
        }
        if may_retry { Next::Retry(Err(reported)) } else { Next::Done(Err(reported)) }
    }
}
