//! Restore points, and restores from them. Only super users may make these calls.

use super::Admin;
use crate::client::MAX_CONTROL_MESSAGE;
use crate::proto::backup_service_client::BackupServiceClient;
use crate::trace::Traced;
use crate::{ClientError, proto};
use std::time::Duration;
use thalweg_proto::ApiError;
use thalweg_types::ErrorCode;
use tokio::time::Instant;
use tonic::{Response, Status};

/// The time limit of a call that reads many restore points.
const SEARCH_TIME: Duration = Duration::from_secs(300);

fn backups(channel: Traced) -> BackupServiceClient<Traced> {
    BackupServiceClient::new(channel).max_decoding_message_size(MAX_CONTROL_MESSAGE)
}

impl Admin {
    /// Takes a restore point, and waits until it is in the store. The response has the point, which may be partial.
    /// `on_progress` is told the uploaded bytes about once a second.
    pub async fn create_restore_point(
        &self,
        on_progress: impl FnMut(u64),
    ) -> Result<proto::CreateRestorePointResponse, ClientError> {
        self.take_point(false, on_progress).await
    }

    /// Like [`create_restore_point`](Self::create_restore_point), but gives up the lost records that the newest point
    /// names. The points that have them can then expire.
    pub async fn accept_backup_losses(
        &self,
        on_progress: impl FnMut(u64),
    ) -> Result<proto::CreateRestorePointResponse, ClientError> {
        self.take_point(true, on_progress).await
    }

    async fn take_point(
        &self,
        accept_losses: bool,
        mut on_progress: impl FnMut(u64),
    ) -> Result<proto::CreateRestorePointResponse, ClientError> {
        let mut ticket = 0;
        loop {
            let request = proto::CreateRestorePointRequest { ticket, accept_losses };
            let call = |channel| async move { backups(channel).create_restore_point(request).await };
            let response = self.client.call(call).await?;
            if response.point.is_some() {
                return Ok(response);
            }
            on_progress(response.uploaded_bytes);
            ticket = response.ticket;
        }
    }

    /// Lists restore points, the newest first.
    pub async fn list_restore_points(
        &self,
        request: &proto::ListRestorePointsRequest,
    ) -> Result<proto::ListRestorePointsResponse, ClientError> {
        let call = |channel| async move { backups(channel).list_restore_points(request.clone()).await };
        self.search(call).await
    }

    /// Begins a restore, or joins the same one. [`describe_restore`](Self::describe_restore) tells when it has ended.
    pub async fn restore_backup(
        &self,
        request: &proto::RestoreBackupRequest,
    ) -> Result<proto::RestoreBackupResponse, ClientError> {
        let call = |channel| async move { backups(channel).restore_backup(request.clone()).await };
        self.search(call).await
    }

    /// Describes the restore in progress, or else the last one.
    pub async fn describe_restore(&self) -> Result<proto::DescribeRestoreResponse, ClientError> {
        let call = |channel| async move {
            backups(channel).describe_restore(proto::DescribeRestoreRequest {}).await
        };
        self.client.call(call).await
    }

    /// Ends the restore in progress, and deletes its unfinished topics.
    pub async fn cancel_restore(&self) -> Result<(), ClientError> {
        let call =
            |channel| async move { backups(channel).cancel_restore(proto::CancelRestoreRequest {}).await };
        self.client.call(call).await.map(drop)
    }

    /// Makes a call that can read many restore points. A store that is down fails it after the usual time limit.
    async fn search<T, F, Fut>(&self, call: F) -> Result<T, ClientError>
    where
        T: Send + 'static,
        F: Fn(Traced) -> Fut + Send + Sync,
        Fut: Future<Output = Result<Response<T>, Status>> + Send,
    {
        let retry_until = Instant::now() + self.client.config().request_timeout;
        let call = &call;
        let attempt = |channel| async move {
            let status = match call(channel).await {
                Ok(response) => return Ok(response.map(Ok)),
                Err(status) => status,
            };
            match ApiError::from_status(&status) {
                Some(error) if error.code == ErrorCode::StorageError && Instant::now() >= retry_until => {
                    Ok(Response::new(Err(error)))
                }
                _ => Err(status),
            }
        };
        Ok(self.client.call_within(SEARCH_TIME, attempt).await??)
    }
}
