//! Coordinators for unit tests. Services never import each other, so a test provides the replies.

use crate::{CallOutcome, Coordinators, ListCall, Repeat, ShardReplies, Subject};
use futures_util::future::BoxFuture;
use std::sync::Arc;
use thalweg_cluster_logs::caller::Caller;
use thalweg_cluster_logs::{BrokerContext, CallFuture};
use thalweg_proto::ApiError;
use thalweg_proto::internal::v1::group_call::Call;
use thalweg_proto::internal::v1::group_reply::Reply;

/// One coordinator with one shard, which serves each call with `reply`.
pub fn from_fn(
    context: BrokerContext,
    reply: impl Fn(Call) -> Result<Reply, ApiError> + Send + Sync + 'static,
) -> Arc<dyn Coordinators> {
    Arc::new(FromFn { context, reply })
}

struct FromFn<F> {
    context: BrokerContext,
    reply: F,
}

impl<F: Fn(Call) -> Result<Reply, ApiError> + Send + Sync> Coordinators for FromFn<F> {
    fn context(&self) -> &BrokerContext {
        &self.context
    }

    fn call<'a>(
        &'a self,
        _: &'a Caller,
        _: Subject<'a>,
        call: Call,
        _: Repeat,
    ) -> BoxFuture<'a, CallOutcome> {
        Box::pin(async move {
            let result = (self.reply)(call).map(|reply| (reply, self.context.answers.charge(0)));
            CallOutcome { result, may_have_run: false }
        })
    }

    fn list<'a>(
        &'a self,
        _: &'a Caller,
        _: &'a str,
        _: bool,
        call: ListCall<'a>,
    ) -> CallFuture<'a, ShardReplies> {
        Box::pin(async move {
            let replies = vec![(self.reply)(call(vec![0]))?];
            Ok(ShardReplies { replies, missing_shards: Vec::new(), charge: self.context.answers.charge(0) })
        })
    }
}
