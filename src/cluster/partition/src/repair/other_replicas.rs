//! Reads the logs of other replicas of a partition.

use crate::connections::Purpose;
use crate::engine::Engine;
use crate::errors::leader_unreachable;
use crate::replicas::Partition;
use std::sync::Arc;
use std::time::Duration;
use thalweg_proto::ApiError;
use thalweg_proto::internal::v1 as internal;
use thalweg_proto::internal::v1::replication_service_client::ReplicationServiceClient;
use thalweg_types::{BrokerId, LeaderEpoch, Offset};
use tonic::Request;
use tonic::transport::Channel;

/// How long a replica may take to answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);
/// How many bytes of batches to request at once.
pub const CHUNK_BYTES: u32 = 2 << 20;

/// The other replicas of a partition, the leader first.
pub fn others(engine: &Engine, partition: &Partition) -> Vec<BrokerId> {
    let (me, role) = (engine.me, partition.role());
    let mut others: Vec<BrokerId> = role.replicas.iter().copied().filter(|id| *id != me).collect();
    others.sort_by_key(|id| *id != role.leader);
    others
}

/// Reads another replica's log from `offset` on. `last_epoch` is the leader epoch of the record before
/// `offset`. The replica uses it to check that both logs are equal up to there; `None` skips this check. With
/// `max_bytes` 0, the replica only reports the state of its log.
pub async fn read(
    engine: &Arc<Engine>,
    partition: &Partition,
    id: BrokerId,
    offset: Offset,
    last_epoch: Option<LeaderEpoch>,
    max_bytes: u32,
) -> Result<internal::ReadReplicaResponse, ApiError> {
    let request = internal::ReadReplicaRequest {
        offset: offset.get(),
        last_epoch: last_epoch.unwrap_or(LeaderEpoch::NONE).get(),
        max_bytes,
        ..Default::default()
    };
    OtherReplica::on(engine, id)?.ask(partition, request).await
}

/// Reads another replica's log from `offset` on, with what an upload needs to know about its transactions.
pub async fn read_for_upload(
    engine: &Arc<Engine>,
    partition: &Partition,
    id: BrokerId,
    offset: Offset,
) -> Result<internal::ReadReplicaResponse, ApiError> {
    let request = internal::ReadReplicaRequest {
        offset: offset.get(),
        last_epoch: LeaderEpoch::NONE.get(),
        max_bytes: u32::MAX,
        is_for_upload: true,
        ..Default::default()
    };
    OtherReplica::on(engine, id)?.ask(partition, request).await
}

/// A connection to the broker of another replica.
#[derive(Debug, Clone)]
pub struct OtherReplica {
    pub broker: BrokerId,
    pub cluster_id: String,
    pub channel: Channel,
}

impl OtherReplica {
    /// Uses the shared connection to a broker.
    pub fn on(engine: &Engine, broker: BrokerId) -> Result<OtherReplica, ApiError> {
        let cluster_id = engine.metadata.image().cluster_id().map(ToString::to_string).unwrap_or_default();
        let channel = engine.connections.channel(&engine.metadata, broker, Purpose::Calls)?;
        Ok(OtherReplica { broker, cluster_id, channel })
    }

    /// Names the cluster and the partition in a request, and sends it.
    pub async fn ask(
        &self,
        partition: &Partition,
        request: internal::ReadReplicaRequest,
    ) -> Result<internal::ReadReplicaResponse, ApiError> {
        let id = self.broker;
        let request = internal::ReadReplicaRequest {
            cluster_id: self.cluster_id.clone(),
            topic_id: partition.topic_id().0.to_vec().into(),
            partition: partition.topic_partition().partition.get(),
            ..request
        };
        let mut client = ReplicationServiceClient::new(self.channel.clone())
            .max_decoding_message_size(super::serve::MAX_ANSWER_BYTES);
        let mut request = Request::new(request);
        request.set_timeout(ANSWER_TIMEOUT);
        match tokio::time::timeout(ANSWER_TIMEOUT, client.read_replica(request)).await {
            Ok(Ok(answer)) => Ok(answer.into_inner()),
            Ok(Err(status)) => {
                Err(ApiError::from_status(&status)
                    .unwrap_or_else(|| leader_unreachable(id, status.message())))
            }
            Err(_) => Err(leader_unreachable(id, "no answer in time")),
        }
    }
}
