//! `QueueLogService`: scans partitions and copies dead records for the coordinators.

use super::deadline;
use std::sync::Arc;
use thalweg_proto::internal::v1 as internal;
use thalweg_proto::internal::v1::queue_log_service_server::QueueLogService;
use thalweg_queues::Queues;
use tonic::{Request, Response, Status};

pub struct QueueLog {
    pub queues: Arc<Queues>,
}

#[tonic::async_trait]
impl QueueLogService for QueueLog {
    async fn scan(
        &self,
        request: Request<internal::ScanRequest>,
    ) -> Result<Response<internal::ScanResponse>, Status> {
        let deadline = deadline(request.extensions());
        Ok(Response::new(self.queues.scan(request.into_inner(), deadline).await?))
    }

    async fn copy_dead_letters(
        &self,
        request: Request<internal::CopyDeadLettersRequest>,
    ) -> Result<Response<internal::CopyDeadLettersResponse>, Status> {
        let deadline = deadline(request.extensions());
        Ok(Response::new(self.queues.copy_dead_letters(request.into_inner(), deadline).await?))
    }
}
