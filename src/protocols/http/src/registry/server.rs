//! `/v1/metadata`: the cluster's id and the server's version.

use super::RegistryError;
use crate::upstream::Upstream;
use serde_json::{Value, json};
use thalweg_proto::v1;
use thalweg_proto::v1::cluster_service_client::ClusterServiceClient;

pub(super) async fn id(upstream: Upstream) -> Result<Value, RegistryError> {
    let clusters =
        json!({"kafka-cluster": cluster_id(upstream).await?, "schema-registry-cluster": "schema-registry"});
    Ok(json!({"id": "", "scope": {"path": [], "clusters": clusters}}))
}

pub(super) async fn version(upstream: Upstream) -> Result<Value, RegistryError> {
    // The call checks the caller's credential.
    cluster_id(upstream).await?;
    Ok(json!({"version": env!("CARGO_PKG_VERSION"), "commitId": ""}))
}

async fn cluster_id(upstream: Upstream) -> Result<String, RegistryError> {
    let cluster = ClusterServiceClient::new(upstream).describe_cluster(v1::DescribeClusterRequest {}).await?;
    Ok(cluster.into_inner().cluster_id)
}
