//! `GroupLogService`: lets coordinators append to the partitions of `__consumer_offsets` and
//! `__transaction_state`.

use super::messages::Messages;
use super::method_override::{self, MethodOverride};
use crate::byte_budget::ByteBudget;
use crate::produce::Writes;
use crate::produce::group_log;
use crate::stream::MessageStream;
use std::sync::Arc;
use thalweg_proto::internal::v1 as internal;
use thalweg_proto::internal::v1::group_log_service_server::{GroupLogService, GroupLogServiceServer};
use tonic::{Request, Response, Status, Streaming};

/// The service's only method.
const PATH: &str = "/thalweg.internal.v1.GroupLogService/Append";

/// The handler of the generated server.
pub struct GroupLog(Arc<Writes>);

/// The service for the internal port. Incomplete requests count against `budget`.
pub fn service(
    writes: &Arc<Writes>,
    budget: &Arc<ByteBudget>,
) -> MethodOverride<GroupLogServiceServer<GroupLog>> {
    let max_message_bytes = writes.config.limits.max_request_bytes;
    let inner =
        GroupLogServiceServer::new(GroupLog(Arc::clone(writes))).max_decoding_message_size(max_message_bytes);
    let (writes, budget) = (Arc::clone(writes), Arc::clone(budget));
    MethodOverride::new(inner, PATH, move |request| {
        let inbound = Box::pin(Messages::new(request.into_body(), &budget, max_message_bytes));
        method_override::respond(group_log::serve(Arc::clone(&writes), inbound))
    })
}

#[tonic::async_trait]
impl GroupLogService for GroupLog {
    type AppendStream = MessageStream<internal::AppendResponse>;

    async fn append(
        &self,
        request: Request<Streaming<internal::AppendRequest>>,
    ) -> Result<Response<MessageStream<internal::AppendResponse>>, Status> {
        Ok(Response::new(group_log::serve(Arc::clone(&self.0), Box::pin(request.into_inner()))))
    }
}
