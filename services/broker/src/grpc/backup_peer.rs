//! `BackupPeerService`: the calls between brokers for restore points and restores.

use std::sync::Arc;
use thalweg_backup::Backups;
use thalweg_proto::internal::v1 as internal;
use thalweg_proto::internal::v1::backup_peer_service_server::BackupPeerService;
use tonic::{Request, Response, Status};

pub struct BackupPeer(pub Arc<Backups>);

#[tonic::async_trait]
impl BackupPeerService for BackupPeer {
    async fn take_step(
        &self,
        request: Request<internal::TakeStepRequest>,
    ) -> Result<Response<internal::TakeStepResponse>, Status> {
        Ok(Response::new(self.0.take_step(request.into_inner()).await?))
    }
}
