//! `MirrorSourceService`, on a connection whose mirror has sent BeginGrpc.

use super::KafkaPort;
use super::connection::End;
use super::login::Login;
use crate::access::{Access, ClientAccess};
use crate::operations::Operations;
use futures_util::stream::BoxStream;
use futures_util::{StreamExt, TryStreamExt};
use std::sync::Arc;
use thalweg_proto::internal::v1 as internal;
use thalweg_proto::internal::v1::mirror_source_service_server::{
    MirrorSourceService, MirrorSourceServiceServer,
};
use thalweg_runtime::net::BoxedIo;
use thalweg_runtime::server::continue_with_grpc;
use tonic::{Request, Response, Status};

/// Serves the rest of a connection with the permissions of its login.
pub async fn serve(port: &KafkaPort, io: BoxedIo, mut login: Login<'_>) -> End {
    let access = match login.access().await {
        Ok(access) => access,
        Err(error) => return error.into(),
    };
    let service =
        MirrorSourceServiceServer::new(MirrorSource { operations: Arc::clone(&port.operations), access });
    tokio::select! {
        () = continue_with_grpc(io, &port.server, service) => End::Closed,
        end = login.ended() => end,
        () = port.shutdown.triggered() => End::Closed,
    }
}

struct MirrorSource {
    operations: Arc<Operations>,
    access: Access,
}

#[tonic::async_trait]
impl MirrorSourceService for MirrorSource {
    type ExportStateStream = BoxStream<'static, Result<internal::ExportStateResponse, Status>>;

    async fn export_state(
        &self,
        request: Request<internal::ExportStateRequest>,
    ) -> Result<Response<Self::ExportStateStream>, Status> {
        let access = self.access.for_call(format_args!("kafka/ExportState"));
        let parts = self.operations.export_state(access, request.into_inner());
        Ok(Response::new(parts.map_err(Status::from).boxed()))
    }

    async fn export_rules(
        &self,
        request: Request<internal::ExportRulesRequest>,
    ) -> Result<Response<internal::ExportRulesResponse>, Status> {
        let access = self.access.for_call(format_args!("kafka/ExportRules"));
        Ok(Response::new(self.operations.export_rules(&access, request.get_ref()).await?))
    }
}
