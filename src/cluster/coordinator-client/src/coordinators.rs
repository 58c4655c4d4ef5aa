//! [`Coordinators`]: the interface through which features call the coordinators.

use crate::{Answer, Repeat, Subject, unexpected_reply};
use futures_util::future::BoxFuture;
use thalweg_cluster_logs::caller::Caller;
use thalweg_cluster_logs::{BrokerContext, CallFuture};
use thalweg_proto::ApiError;
use thalweg_proto::internal::v1 as internal;
use thalweg_proto::internal::v1::group_call::Call;
use thalweg_proto::internal::v1::group_reply::Reply;
use thalweg_proto::internal::v1::queue_call::Step;
use thalweg_runtime::byte_budget::Charge;
use thalweg_types::group::GroupId;

/// The coordinators of a cluster.
pub trait Coordinators: Send + Sync {
    /// The broker that makes the calls.
    fn context(&self) -> &BrokerContext;

    /// Sends a call to the coordinator of the subject's shard. Retries while the shard moves, until the
    /// caller's time is over. The error is then `COORDINATOR_NOT_AVAILABLE`.
    fn call<'a>(
        &'a self,
        caller: &'a Caller,
        subject: Subject<'a>,
        call: Call,
        repeat: Repeat,
    ) -> BoxFuture<'a, CallOutcome>;

    /// Asks every coordinator about the shards of `topic` that it serves. The replies cover all shards, or
    /// the call fails. With `allow_partial`, some shards may be missing. If a shard moves meanwhile, two
    /// replies can cover it.
    ///
    /// Errors: `COORDINATOR_NOT_AVAILABLE`, and those of the coordinators.
    fn list<'a>(
        &'a self,
        caller: &'a Caller,
        topic: &'a str,
        allow_partial: bool,
        call: ListCall<'a>,
    ) -> CallFuture<'a, ShardReplies>;
}

/// Builds the call for some shards.
pub type ListCall<'a> = &'a (dyn Fn(Vec<i32>) -> Call + Sync);

/// The result of [`Coordinators::call`].
#[derive(Debug)]
pub struct CallOutcome {
    /// The result of the last attempt.
    pub result: Result<Answer, ApiError>,
    /// Whether an attempt that has failed may have been executed.
    pub may_have_run: bool,
}

/// The result of [`Coordinators::list`].
#[derive(Debug)]
pub struct ShardReplies {
    /// The replies, in no order.
    pub replies: Vec<Reply>,
    /// The shards that no reply covers.
    pub missing_shards: Vec<i32>,
    /// The memory of the replies. Keep it as long as their content.
    pub charge: Charge,
}

impl dyn Coordinators {
    /// Like [`Coordinators::call`], for callers that only need the result.
    pub async fn ask(
        &self,
        caller: &Caller,
        subject: Subject<'_>,
        call: Call,
        repeat: Repeat,
    ) -> Result<Answer, ApiError> {
        self.call(caller, subject, call, repeat).await.result
    }

    /// Takes a step in a queue. Keep the charge as long as the answer.
    pub async fn queue_step(
        &self,
        caller: &Caller,
        group: &GroupId,
        step: Step,
    ) -> Result<(internal::QueueReply, Charge), ApiError> {
        // Records that were done or have died again since the first attempt would be delivered once more.
        let repeat = if matches!(step, Step::Reset(_) | Step::RetryDead(_) | Step::DiscardDead(_)) {
            Repeat::Never
        } else {
            Repeat::Safe
        };
        let call = Call::Queue(internal::QueueCall {
            group_id: group.to_string(),
            earlier_attempts: 0,
            step: Some(step),
        });
        match self.ask(caller, Subject::Group(group), call, repeat).await? {
            (Reply::Queue(answer), charge) => Ok((*answer, charge)),
            _ => Err(unexpected_reply()),
        }
    }
}
