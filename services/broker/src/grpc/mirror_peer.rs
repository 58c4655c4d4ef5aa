//! `MirrorPeerService`: the calls between brokers about mirrors.

use std::sync::Arc;
use thalweg_mirror::Mirrors;
use thalweg_proto::internal::v1 as internal;
use thalweg_proto::internal::v1::mirror_peer_service_server::MirrorPeerService;
use tonic::{Request, Response, Status};

pub struct MirrorPeer(pub Arc<Mirrors>);

#[tonic::async_trait]
impl MirrorPeerService for MirrorPeer {
    async fn get_mirror_status(
        &self,
        request: Request<internal::GetMirrorStatusRequest>,
    ) -> Result<Response<internal::GetMirrorStatusResponse>, Status> {
        Ok(Response::new(self.0.mirror_status(request.get_ref())))
    }

    async fn close_mirror_partitions(
        &self,
        request: Request<internal::CloseMirrorPartitionsRequest>,
    ) -> Result<Response<internal::CloseMirrorPartitionsResponse>, Status> {
        Ok(Response::new(self.0.close_partitions(request.into_inner()).await?))
    }
}
