//! [`TaskPeers`]: asks other brokers about their tasks.

use futures_util::future::BoxFuture;
use std::time::Duration;
use thalweg_cluster_logs::LocalBroker;
use thalweg_proto::internal::v1::task_peer_service_client::TaskPeerServiceClient;
use thalweg_proto::internal::v1::{DescribeTaskRequest, DescribeTaskResponse};
use thalweg_types::BrokerId;
use tokio::time::Instant;

/// The time limit of one call.
const CALL_TIME: Duration = Duration::from_secs(2);

/// The other brokers of the cluster.
pub trait TaskPeers: Send + Sync {
    /// Returns the result of [`ClusterTasks::describe`](crate::ClusterTasks::describe) on another broker, within a
    /// few seconds. `None` if the broker is unreachable, or does not serve the call.
    fn describe_task(&self, broker: BrokerId, name: &str) -> BoxFuture<'_, Option<DescribeTaskResponse>>;
}

impl TaskPeers for LocalBroker {
    fn describe_task(&self, broker: BrokerId, name: &str) -> BoxFuture<'_, Option<DescribeTaskResponse>> {
        let request = DescribeTaskRequest { name: name.to_owned() };
        let call = |channel, request| async move {
            TaskPeerServiceClient::new(channel).describe_task(request).await
        };
        Box::pin(async move { self.peers.call(broker, Instant::now() + CALL_TIME, request, call).await.ok() })
    }
}
