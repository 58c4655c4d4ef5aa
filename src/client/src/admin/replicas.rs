//! Raises the replication factor of topics.

use super::{Admin, admin};
use crate::{ClientError, proto};

impl Admin {
    /// Adds replicas to each partition of these topics that has fewer than `min_replicas`. An empty slice selects all
    /// topics. The cluster chooses the brokers, and writes continue meanwhile.
    ///
    /// Returns the number of partitions that get more replicas. [`list_reassignments`](Admin::list_reassignments) shows
    /// the progress.
    pub async fn add_replicas(&self, topics: &[String], min_replicas: u32) -> Result<u32, ClientError> {
        let request = proto::ReassignPartitionsRequest {
            add_replicas: Some(proto::AddReplicas { topics: topics.to_vec(), min_replicas }),
            ..Default::default()
        };
        let answer = self.client.call(|channel| {
            let request = request.clone();
            async move { admin(channel).reassign_partitions(request).await }
        });
        Ok(answer.await?.extended_partitions)
    }
}
