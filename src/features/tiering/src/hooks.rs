//! The trait through which the schema registry takes part in backups and restores.

use std::collections::BTreeMap;
use thalweg_cluster_logs::CallFuture;
use thalweg_cluster_logs::caller::Caller;
use thalweg_cluster_logs::local::partitions::BrokerTier;

/// The backup of the schema registry.
pub trait SchemaBackup: Send + Sync {
    /// Saves all schemas that were registered before this call in the object store, and checks the copies there.
    fn save<'a>(&'a self, tier: &'a BrokerTier) -> CallFuture<'a, ()>;

    /// Keeps new schemas from getting the ids that the cluster with the id `owner` has used.
    fn reserve_ids<'a>(
        &'a self,
        caller: &'a Caller,
        tier: &'a BrokerTier,
        owner: &'a str,
    ) -> CallFuture<'a, ()>;

    /// Adds the schemas that clusters have saved to the registry. `sources` has the old names of the restored
    /// topics for each cluster's id. Leaves out the subjects that the caller may not change. If one of them
    /// belongs to such a topic, it fails and adds nothing. A dry run has the same result, and changes nothing.
    fn restore<'a>(
        &'a self,
        caller: &'a Caller,
        tier: &'a BrokerTier,
        sources: &'a BTreeMap<String, Vec<String>>,
        is_dry_run: bool,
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
