//! `TransactionMarkerService`: lets coordinators end transactions in the partitions that this broker leads.

use super::deadline;
use crate::transaction::Transactions;
use crate::transaction::markers;
use std::sync::Arc;
use thalweg_proto::internal::v1 as internal;
use thalweg_proto::internal::v1::transaction_marker_service_server::TransactionMarkerService;
use tonic::{Request, Response, Status};

pub struct TransactionMarker(pub Arc<Transactions>);

#[tonic::async_trait]
impl TransactionMarkerService for TransactionMarker {
    async fn write_markers(
        &self,
        request: Request<internal::WriteMarkersRequest>,
    ) -> Result<Response<internal::WriteMarkersResponse>, Status> {
        let deadline = deadline(request.extensions());
        Ok(Response::new(markers::write(&self.0, request.into_inner(), deadline).await?))
    }
}
