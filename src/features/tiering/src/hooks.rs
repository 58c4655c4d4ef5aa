//! The traits through which other features take part in backups and restores.

use thalweg_cluster_logs::CallFuture;
use thalweg_cluster_logs::caller::Caller;
use thalweg_partition::tier::BrokerTier;
use thalweg_proto::v1;
use thalweg_runtime::byte_budget::Charge;

/// The committed offsets of consumer groups.
pub trait GroupOffsets: Send + Sync {
    /// Serves ListGroups.
    fn list_groups<'a>(
        &'a self,
        caller: &'a Caller,
        request: v1::ListGroupsRequest,
    ) -> CallFuture<'a, (v1::ListGroupsResponse, Charge)>;

    /// Serves FetchOffsets.
    fn fetch_offsets<'a>(
        &'a self,
        caller: &'a Caller,
        request: v1::FetchOffsetsRequest,
    ) -> CallFuture<'a, (v1::FetchOffsetsResponse, Charge)>;

    /// Serves CommitOffsets.
    fn commit_offsets<'a>(
        &'a self,
        caller: &'a Caller,
        request: v1::CommitOffsetsRequest,
    ) -> CallFuture<'a, (v1::CommitOffsetsResponse, Charge)>;
}

/// The backup of the schema registry.
pub trait SchemaBackup: Send + Sync {
    /// Saves all schemas that were registered before this call in the object store.
    fn save<'a>(&'a self, tier: &'a BrokerTier) -> CallFuture<'a, ()>;

    /// Adds the schemas that the cluster with the id `owner` has saved to the registry. Returns how many were
    /// new.
    fn restore<'a>(
        &'a self,
        caller: &'a Caller,
        tier: &'a BrokerTier,
        owner: &'a str,
    ) -> CallFuture<'a, usize>;
}
