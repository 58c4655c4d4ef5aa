//! `DelayShardService`: the calls between brokers for delayed records.

use super::deadline;
use std::sync::Arc;
use thalweg_cluster_logs::api::DEFAULT_TIMEOUT;
use thalweg_delays::Delays;
use thalweg_proto::ApiError;
use thalweg_proto::internal::v1 as internal;
use thalweg_proto::internal::v1::delay_shard_service_server::DelayShardService;
use thalweg_runtime::byte_budget::{ByteBudget, Charge};
use thalweg_types::ErrorCode;
use tokio::time::Instant;
use tonic::{Request, Response, Status};

pub struct DelayShard {
    pub delays: Arc<Delays>,
    /// The memory of writes that wait for their acknowledgement.
    pub in_flight: Arc<ByteBudget>,
}

impl DelayShard {
    fn charge(&self, batch: &[u8]) -> Result<Charge, ApiError> {
        let message = "the memory limit for unacknowledged records is reached; retry after a pause";
        self.in_flight.try_charge(batch.len()).ok_or_else(|| ApiError::new(ErrorCode::Throttled, message))
    }
}

fn until<T>(request: &Request<T>) -> Instant {
    deadline(request.extensions()).unwrap_or_else(|| Instant::now() + DEFAULT_TIMEOUT)
}

#[tonic::async_trait]
impl DelayShardService for DelayShard {
    async fn store_delayed(
        &self,
        request: Request<internal::StoreDelayedRequest>,
    ) -> Result<Response<internal::StoreDelayedResponse>, Status> {
        let (until, _charge) = (until(&request), self.charge(&request.get_ref().batch)?);
        Ok(Response::new(self.delays.store_in_shard(request.into_inner(), until).await?))
    }

    async fn describe_shard(
        &self,
        request: Request<internal::DescribeShardRequest>,
    ) -> Result<Response<internal::DescribeShardResponse>, Status> {
        Ok(Response::new(self.delays.describe_shard(request.into_inner()).await?))
    }

    async fn list_shard(
        &self,
        request: Request<internal::ListShardRequest>,
    ) -> Result<Response<internal::ListShardResponse>, Status> {
        Ok(Response::new(self.delays.list_shard(request.into_inner()).await?))
    }

    async fn cancel_in_shard(
        &self,
        request: Request<internal::CancelInShardRequest>,
    ) -> Result<Response<internal::CancelInShardResponse>, Status> {
        let until = until(&request);
        Ok(Response::new(self.delays.cancel_in_shard(request.into_inner(), until).await?))
    }

    async fn reschedule_in_shard(
        &self,
        request: Request<internal::RescheduleInShardRequest>,
    ) -> Result<Response<internal::RescheduleInShardResponse>, Status> {
        let until = until(&request);
        Ok(Response::new(self.delays.reschedule_in_shard(request.into_inner(), until).await?))
    }

    async fn import_in_shard(
        &self,
        request: Request<internal::ImportInShardRequest>,
    ) -> Result<Response<internal::ImportInShardResponse>, Status> {
        let until = until(&request);
        let _charge = self.charge(&request.get_ref().batch)?;
        Ok(Response::new(self.delays.import_in_shard(request.into_inner(), until).await?))
    }

    async fn append_due(
        &self,
        request: Request<internal::AppendDueRequest>,
    ) -> Result<Response<internal::AppendDueResponse>, Status> {
        // It is not refused, so that producers cannot hold due records back. Each shard has only a few deliveries.
        let (until, _charge) = (until(&request), self.in_flight.charge(request.get_ref().batch.len()));
        Ok(Response::new(self.delays.append_due(request.into_inner(), until).await?))
    }
}
