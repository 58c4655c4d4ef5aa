//! [`CoordinatorClient`]: calls the coordinators over the network.

use crate::streams::CoordinatorStreams;
use crate::{CallOutcome, Coordinators, ListCall, Repeat, ShardReplies, Subject, all_shards, call};
use futures_util::future::BoxFuture;
use std::sync::Arc;
use thalweg_cluster_logs::caller::Caller;
use thalweg_cluster_logs::{BrokerContext, CallFuture, LocalBroker};
use thalweg_proto::internal::v1::group_call::Call;
use thalweg_runtime::Dialer;

/// One broker's connections to the coordinators.
pub struct CoordinatorClient {
    pub(crate) local: Arc<LocalBroker>,
    pub(crate) streams: CoordinatorStreams,
}

impl CoordinatorClient {
    /// Creates the client. It connects to a coordinator with the first call.
    pub fn new(local: &Arc<LocalBroker>, dialer: Dialer) -> CoordinatorClient {
        let context = &local.context;
        let streams = CoordinatorStreams::new(
            Arc::clone(&context.metadata),
            dialer,
            Arc::clone(&context.answers),
            context.shutdown.clone(),
        );
        CoordinatorClient { local: Arc::clone(local), streams }
    }
}

impl Coordinators for CoordinatorClient {
    fn context(&self) -> &BrokerContext {
        &self.local.context
    }

    fn call<'a>(
        &'a self,
        caller: &'a Caller,
        subject: Subject<'a>,
        call: Call,
        repeat: Repeat,
    ) -> BoxFuture<'a, CallOutcome> {
        Box::pin(call::send(self, caller, subject, call, repeat))
    }

    fn list<'a>(
        &'a self,
        caller: &'a Caller,
        topic: &'a str,
        allow_partial: bool,
        call: ListCall<'a>,
    ) -> CallFuture<'a, ShardReplies> {
        Box::pin(all_shards::list(self, caller, topic, allow_partial, call))
    }
}
