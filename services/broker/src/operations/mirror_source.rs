//! The operations with which another cluster's mirror reads this cluster's state. The feature checks the permissions,
//! because only an export shows which groups and queues it has.

use super::Operations;
use crate::access::Access;
use futures_util::stream::BoxStream;
use std::sync::Arc;
use thalweg_proto::ApiError;
use thalweg_proto::internal::v1::{
    ExportRulesRequest, ExportRulesResponse, ExportStateRequest, ExportStateResponse,
};

impl Operations {
    /// Whether all servers can export their state to a mirror.
    pub fn serves_mirrored_state(&self) -> bool {
        self.mirrors.carries_state()
    }

    /// Serves ExportState.
    pub fn export_state(
        &self,
        access: Access,
        request: ExportStateRequest,
    ) -> BoxStream<'static, Result<ExportStateResponse, ApiError>> {
        Arc::clone(&self.mirrors).export_state(access, request)
    }

    /// Serves ExportRules.
    pub async fn export_rules(
        &self,
        access: &Access,
        request: &ExportRulesRequest,
    ) -> Result<ExportRulesResponse, ApiError> {
        self.mirrors.export_rules(access, request).await
    }
}
