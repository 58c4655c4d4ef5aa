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

    /// Keeps new schemas from getting the ids that the cluster with the id `owner` has used.
    fn reserve_ids<'a>(
        &'a self,
        caller: &'a Caller,
        tier: &'a BrokerTier,
        owner: &'a str,
    ) -> CallFuture<'a, ()>;

    /// Fails if [`restore`](Self::restore) would be refused. Changes nothing.
    fn check_restore<'a>(
        &'a self,
        caller: &'a Caller,
        tier: &'a BrokerTier,
        owner: &'a str,
        topic: &'a str,
    ) -> CallFuture<'a, ()>;

    /// Adds the schemas that the cluster with the id `owner` has saved to the registry. Leaves out the
    /// subjects that the caller may not change. If one of them belongs to `topic`, it fails and adds nothing.
    fn restore<'a>(
        &'a self,
        caller: &'a Caller,
        tier: &'a BrokerTier,
        owner: &'a str,
        topic: &'a str,
    ) -> CallFuture<'a, RestoredSchemas>;
}

/// The result of [`SchemaBackup::restore`].
#[derive(Debug, Clone, Default)]
pub struct RestoredSchemas {
    /// The number of schemas that were new.
    pub added_schemas: usize,
    /// The number of subjects that were left out.
    pub skipped_subjects: usize,
    /// The settings of the whole registry as text, if they were left out.
    pub skipped_settings: Option<String>,
    /// Ids that may have named different schemas in the two clusters.
    pub ambiguous_ids: Vec<i32>,
}
