//! SkipLostSegment: lets the leader of a partition give up one lost segment.

use crate::Tiering;
use futures_util::FutureExt;
use thalweg_cluster_logs::CallFuture;
use thalweg_cluster_logs::caller::{CallOrigin, Caller};
use thalweg_cluster_logs::peers::failure::PeerError;
use thalweg_cluster_logs::retry::{Leader, LeaderCall};
use thalweg_proto::v1::admin_service_client::AdminServiceClient;
use thalweg_proto::{ApiError, v1};
use thalweg_types::Offset;
use tokio::time::Instant;

impl Tiering {
    /// Serves SkipLostSegment. A client's call is forwarded to the leader.
    pub fn skip_lost_segment<'a>(
        &'a self,
        caller: &'a Caller,
        request: v1::SkipLostSegmentRequest,
    ) -> CallFuture<'a, v1::SkipLostSegmentResponse> {
        Box::pin(async move {
            if matches!(caller.source, CallOrigin::Server { .. }) {
                return self.skip_here(&request).await;
            }
            let until = self.local.until(caller.deadline);
            let call = LeaderCall {
                topic: &request.topic,
                topic_id: &[],
                partition: request.partition,
                is_idempotent: true,
                if_invalid: PeerError::Rejected,
                until,
            };
            self.local.at_leader(call, |leader| self.skip_at(leader, request.clone(), until).boxed()).await
        })
    }

    async fn skip_at(
        &self,
        leader: Leader,
        request: v1::SkipLostSegmentRequest,
        until: Instant,
    ) -> Result<v1::SkipLostSegmentResponse, PeerError> {
        let Leader::Remote(leader) = leader else {
            return self.skip_here(&request).await.map_err(PeerError::of_error);
        };
        let call = |channel, request| async move {
            AdminServiceClient::new(channel).skip_lost_segment(request).await
        };
        self.local.peers.call(leader, until, request, call).await
    }

    async fn skip_here(
        &self,
        request: &v1::SkipLostSegmentRequest,
    ) -> Result<v1::SkipLostSegmentResponse, ApiError> {
        let partition = self.local.partitions.led(&request.topic, request.partition)?;
        let gap = thalweg_partition::tier::skip_lost_segment(&partition, Offset(request.offset)).await?;
        Ok(v1::SkipLostSegmentResponse { first_offset: gap.start.get(), next_offset: gap.end.get() })
    }
}
