//! The state that a feature keeps in the object store itself, because no upload may be ahead of it.

use std::collections::BTreeMap;
use std::sync::OnceLock;
use thalweg_cluster_logs::caller::Caller;
use thalweg_cluster_logs::local::partitions::BrokerTier;

/// The folders of the object store from which topics are restored.
#[derive(Clone, Copy)]
pub struct StoredCut<'a> {
    /// This broker's object store.
    pub tier: &'a BrokerTier,
    /// The old names of the restored topics, by the id of the cluster that has saved them.
    pub topics: &'a BTreeMap<String, Vec<String>>,
    /// Whether the restore does without this state. The export then has only what keeps the records from being
    /// misread, and does not fail if the saved state is damaged.
    pub is_left_out: bool,
}

/// A user whose permissions limit an import, and who is told what it has left out.
pub struct Requester {
    /// The permissions and the time limit.
    pub caller: Caller,
    /// Set by the import of schemas, also in a check.
    pub schemas: OnceLock<RestoredSchemas>,
}

impl Requester {
    /// A requester for one import.
    pub fn new(caller: Caller) -> Requester {
        Requester { caller, schemas: OnceLock::new() }
    }
}

/// The result of an import of schemas.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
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
