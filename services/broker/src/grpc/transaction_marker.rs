//! `TransactionMarkerService`: lets other servers end transactions in the partitions that this broker leads.

use super::deadline;
use std::sync::Arc;
use thalweg_proto::internal::v1 as internal;
use thalweg_proto::internal::v1::transaction_marker_service_server::TransactionMarkerService;
use thalweg_transactions::Transactions;
use tonic::{Request, Response, Status};

pub struct TransactionMarker(pub Arc<Transactions>);

#[tonic::async_trait]
impl TransactionMarkerService for TransactionMarker {
    async fn write_markers(
        &self,
        request: Request<internal::WriteMarkersRequest>,
    ) -> Result<Response<internal::WriteMarkersResponse>, Status> {
        let deadline = deadline(request.extensions());
        Ok(Response::new(self.0.serve_write_markers(request.into_inner(), deadline).await?))
    }
}
