//! Registers a broker's process with the controllers, by means of the client library's [`Registration`].

use super::link::ControllerLink;
use std::time::Duration;
use thalweg_controller_client::{Registration, timed};
use thalweg_proto::ApiError;
use thalweg_proto::internal::v1 as internal;
use thalweg_types::{BrokerEpoch, BrokerId, ClusterId, ErrorCode, MetadataVersion, Retriable};
use tokio::time::Instant;

/// What a broker registers with. Most of it stays the same for the life of the process.
#[derive(Debug, Clone)]
pub struct BrokerIdentity {
    /// The broker's id.
    pub node_id: BrokerId,
    /// The cluster that the data directories belong to.
    pub cluster_id: ClusterId,
    /// A random id of this process.
    pub incarnation: [u8; 16],
    /// The endpoint for clients.
    pub endpoint: String,
    /// The endpoint for other services.
    pub internal_endpoint: String,
    /// The broker's rack or zone.
    pub rack: Option<String>,
    /// The ids of its log directories.
    pub log_directory_ids: Vec<String>,
    /// The registration epoch under which the logs were last closed cleanly.
    pub clean_shutdown_epoch: Option<BrokerEpoch>,
    /// Whether a disk lost records that were flushed.
    pub damaged: bool,
    /// Whether the broker refuses clients without a credential and rights.
    pub requires_access: bool,
    /// The `host:port` of each port for Kafka's protocol.
    pub kafka_endpoints: Vec<String>,
}

/// What to do if another process has the broker's id.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OnDuplicateId {
    /// Wait for a while. The other process may be an earlier process of this broker that the controllers
    /// still count as alive.
    WaitForPredecessor,
    /// Give up. This process had the id, and another one took it over.
    GiveUp,
}

/// Why the registration failed.
#[derive(Debug, thiserror::Error)]
#[error("the controllers refused to register this broker: {0}")]
pub struct RegisterError(#[from] pub ApiError);

/// Registers the broker. Retries for up to `within` if a retry can help. Returns the metadata version that
/// contains the registration.
pub async fn register(
    link: &ControllerLink,
    identity: &BrokerIdentity,
    within: Duration,
    on_duplicate_id: OnDuplicateId,
) -> Result<MetadataVersion, RegisterError> {
    let predecessor_until = match on_duplicate_id {
        OnDuplicateId::WaitForPredecessor => Instant::now() + link.intervals().predecessor,
        OnDuplicateId::GiveUp => Instant::now(),
    };
    let may_retry = |error: &ApiError, next| match error.code {
        ErrorCode::DuplicateBrokerId => next < predecessor_until,
        _ => error.retriable() != Retriable::No,
    };
    let who = format!("broker {}", identity.node_id);
    let registration = Registration { who, cluster_id: &identity.cluster_id.0, within };
    let registered = registration
        .run(link.controllers(), may_retry, |mut client, limit| {
            let request = timed(identity.request(), limit);
            async move {
                let answer = client.register_broker(request).await?.into_inner();
                Ok((answer.cluster_id.clone(), answer))
            }
        })
        .await?;
    let epoch = BrokerEpoch(registered.broker_epoch);
    link.set_epoch(epoch);
    tracing::info!(broker = %identity.node_id, %epoch, cluster = %identity.cluster_id, "registered");
    Ok(MetadataVersion(registered.metadata_version))
}

impl BrokerIdentity {
    fn request(&self) -> internal::RegisterBrokerRequest {
        internal::RegisterBrokerRequest {
            broker_id: self.node_id.get(),
            cluster_id: self.cluster_id.0.to_string(),
            incarnation_id: self.incarnation.to_vec().into(),
            endpoint: self.endpoint.clone(),
            internal_endpoint: self.internal_endpoint.clone(),
            rack: self.rack.clone().unwrap_or_default(),
            log_directory_ids: self.log_directory_ids.clone(),
            clean_shutdown_epoch: self.clean_shutdown_epoch.map(BrokerEpoch::get),
            damaged: self.damaged,
            feature_levels: Some(internal::FeatureLevels::SUPPORTED),
            requires_access: self.requires_access,
            kafka_endpoints: self.kafka_endpoints.clone(),
        }
    }
}
