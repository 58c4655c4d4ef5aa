//! `GroupLogService`: lets coordinators append to the partitions of `__consumer_offsets` and
//! `__transaction_state`.

use super::messages::Messages;
use super::method_override::{self, MethodOverride};
use std::sync::Arc;
use thalweg_cluster_logs::stream::MessageStream;
use thalweg_cluster_logs::{ClusterLogs, Logs};
use thalweg_proto::internal::v1 as internal;
use thalweg_proto::internal::v1::group_log_service_server::{GroupLogService, GroupLogServiceServer};
use thalweg_runtime::byte_budget::ByteBudget;
use tonic::{Request, Response, Status, Streaming};

/// The service's only method.
const PATH: &str = "/thalweg.internal.v1.GroupLogService/Append";

/// The handler of the generated server.
pub struct GroupLog(Arc<ClusterLogs>);

/// The service for the internal port. Incomplete requests count against `budget`.
pub fn service(
    logs: &Arc<ClusterLogs>,
    budget: &Arc<ByteBudget>,
) -> MethodOverride<GroupLogServiceServer<GroupLog>> {
    let max_message_bytes = logs.context().config.limits.max_request_bytes;
    let inner =
        GroupLogServiceServer::new(GroupLog(Arc::clone(logs))).max_decoding_message_size(max_message_bytes);
    let logs = Arc::clone(logs);
    let budget = Arc::clone(budget);
    MethodOverride::new(inner, PATH, move |request| {
        let inbound = Box::pin(Messages::new(request.into_body(), &budget, max_message_bytes));
        method_override::respond(logs.coordinator_appends(inbound))
    })
}

#[tonic::async_trait]
impl GroupLogService for GroupLog {
    type AppendStream = MessageStream<internal::AppendResponse>;

    async fn append(
        &self,
        request: Request<Streaming<internal::AppendRequest>>,
    ) -> Result<Response<MessageStream<internal::AppendResponse>>, Status> {
        Ok(Response::new(self.0.coordinator_appends(Box::pin(request.into_inner()))))
    }
}
