//! `TaskPeerService`: the calls between brokers about cluster-wide tasks.

use std::sync::Arc;
use thalweg_cluster_tasks::ClusterTasks;
use thalweg_proto::internal::v1 as internal;
use thalweg_proto::internal::v1::task_peer_service_server::TaskPeerService;
use tonic::{Request, Response, Status};

pub struct TaskPeer(pub Arc<ClusterTasks>);

#[tonic::async_trait]
impl TaskPeerService for TaskPeer {
    async fn describe_task(
        &self,
        request: Request<internal::DescribeTaskRequest>,
    ) -> Result<Response<internal::DescribeTaskResponse>, Status> {
        Ok(Response::new(self.0.describe(&request.get_ref().name)))
    }
}
