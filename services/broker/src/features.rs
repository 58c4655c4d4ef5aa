//! [`Features`]: builds the logs and the features, and connects them.
//!
//! Features never import each other. One that needs another declares a trait, and this file implements it.

use crate::access::{AccessControl, owned};
use crate::config::BrokerConfig;
use std::sync::Arc;
use thalweg_backup::{BackupSettings, Backups, MirrorSources};
use thalweg_cluster_logs::caller::Caller;
use thalweg_cluster_logs::hooks::WriteHooks;
use thalweg_cluster_logs::selection::Selector;
use thalweg_cluster_logs::{CallFuture, ClusterLogs, LocalBroker};
use thalweg_cluster_tasks::ClusterTasks;
use thalweg_coordinator_client::CoordinatorClient;
use thalweg_delays::{DelayedState, Delays};
use thalweg_groups::Groups;
use thalweg_mirror::{Destination, MirrorDifferences, Mirrors, SourceRegistry};
use thalweg_offset_import::{GroupStore, OffsetImporter};
use thalweg_proto::internal::v1::MirroredOffsets;
use thalweg_proto::{ApiError, v1};
use thalweg_queues::{HeldRetention, Queues};
use thalweg_runtime::byte_budget::Charge;
use thalweg_runtime::{Dialer, Supervisor};
use thalweg_schemas::Schemas;
use thalweg_search::{DecodingSearch, Matches, SchemaDecoder, Searches};
use thalweg_state_transfer::{DenyRules, StateKind, States, TopicState};
use thalweg_tiering::{Tiering, TieringSettings};
use thalweg_transactions::{ProducerOwners, Transactions};
use thalweg_types::ProducerId;
use thalweg_types::access::Principal;
use thalweg_types::batch::BatchError;
use thalweg_types::config::Overrides;
use tokio::time::Instant;

/// The cluster's logs, and the features on top of them.
#[derive(Clone)]
pub struct Features {
    /// The logs of all partitions.
    pub logs: Arc<ClusterLogs>,
    /// The tasks that one broker runs for the whole cluster.
    pub tasks: Arc<ClusterTasks>,
    /// Transactions and producer ids.
    pub transactions: Arc<Transactions>,
    /// The schema registry.
    pub schemas: Arc<Schemas>,
    /// Delayed records.
    pub delays: Arc<Delays>,
    /// Consumer groups.
    pub groups: Arc<Groups>,
    /// Queues.
    pub queues: Arc<Queues>,
    /// Retention that waits for queues.
    pub held_retention: Arc<HeldRetention>,
    /// Searches for records.
    pub searches: Arc<Searches>,
    /// The parts of tiered storage that concern more than one partition.
    pub tiering: Arc<Tiering>,
    /// Restore points and restores.
    pub backups: Arc<Backups>,
    /// Copies of other clusters.
    pub mirrors: Arc<Mirrors>,
}

impl Features {
    /// Builds all of them. Starts no task.
    pub fn new(
        config: &BrokerConfig,
        local: &Arc<LocalBroker>,
        access: Arc<AccessControl>,
        dialer: Dialer,
        backups: BackupSettings,
        supervisor: &Supervisor,
    ) -> Features {
        let coordinators = Arc::new(CoordinatorClient::new(local, dialer.clone()));

        // These take part in writes, so they exist before the logs.
        let transactions = Arc::new(Transactions::new(local.clone(), coordinators.clone(), access));
        let schemas = Arc::new(Schemas::new(local.clone(), coordinators.clone()));
        let delays = Arc::new(Delays::new(local.clone(), transactions.clone(), supervisor));
        let hooks = WriteHooks {
            validator: schemas.clone(),
            transactions: transactions.clone(),
            delays: delays.clone(),
        };
        let logs =
            Arc::new(ClusterLogs::new(local.clone(), hooks).with_selector(Selector::new(schemas.clone())));

        let groups =
            Arc::new(Groups::new(local.clone(), logs.clone(), coordinators.clone(), transactions.clone()));
        let held_retention = Arc::new(HeldRetention::new(local.clone(), coordinators.clone()));
        let queues = Arc::new(Queues::new(logs.clone(), coordinators, logs.selector().clone()));
        let registry = Arc::new(RegistryAdapter(schemas.clone()));
        let searches = Arc::new(Searches::new(local.clone(), logs.clone(), registry));

        let tasks = Arc::new(ClusterTasks::of(local));
        let group_store = Arc::new(GroupsAdapter { groups: groups.clone(), queues: queues.clone() });
        let offsets = Arc::new(OffsetImporter::new(local.clone(), logs.clone(), group_store));
        let states = States::new(|kind| -> Arc<dyn TopicState> {
            match kind {
                StateKind::DenyRules => Arc::new(DenyRules(local.clone())),
                StateKind::Schemas => schemas.clone(),
                StateKind::Groups => groups.clone(),
                StateKind::Queues => queues.clone(),
                StateKind::DelayedRecords => Arc::new(DelayedState(delays.clone())),
            }
        });
        let settings =
            TieringSettings { location: config.store.location.clone(), is_default: config.store.is_default };
        let tiering =
            Arc::new(Tiering::new(local.clone(), logs.clone(), states.clone(), tasks.clone(), settings));
        let destination = Arc::new(MirrorAdapter { schemas: schemas.clone(), tiering: tiering.clone() });
        let mirrors = Arc::new(Mirrors::new(
            local.clone(),
            logs.clone(),
            tasks.clone(),
            offsets,
            states.clone(),
            destination,
            dialer,
        ));
        let sources = Arc::new(SourcesAdapter(mirrors.clone()));
        let backups = Arc::new(Backups::new(local.clone(), tasks.clone(), states, sources, backups));
        Features {
            logs,
            tasks,
            transactions,
            schemas,
            delays,
            groups,
            queues,
            held_retention,
            searches,
            tiering,
            backups,
            mirrors,
        }
    }
}

impl ProducerOwners for AccessControl {
    fn is_enforced(&self) -> bool {
        self.is_on()
    }

    fn bind(&self, unused: ProducerId, owner: Option<&Principal>) -> ProducerId {
        self.owners_key().map_or(unused, |key| owned(&key, owner, unused))
    }
}

/// The schema registry, as search uses it.
struct RegistryAdapter(Arc<Schemas>);

impl SchemaDecoder for RegistryAdapter {
    fn has_registry(&self) -> bool {
        self.0.exists()
    }

    fn run<'a>(
        &'a self,
        caller: &'a Caller,
        search: DecodingSearch,
    ) -> CallFuture<'a, Result<Matches, BatchError>> {
        self.0.with_decoder(caller, search)
    }
}

/// Groups and queues, as the importer of offsets uses them.
struct GroupsAdapter {
    groups: Arc<Groups>,
    queues: Arc<Queues>,
}

impl GroupStore for GroupsAdapter {
    fn commit_offsets<'a>(
        &'a self,
        caller: &'a Caller,
        request: v1::CommitOffsetsRequest,
        stage: MirroredOffsets,
    ) -> CallFuture<'a, v1::CommitOffsetsResponse> {
        self.groups.mirror_offsets(caller, request, stage)
    }

    fn list_groups<'a>(
        &'a self,
        caller: &'a Caller,
        request: v1::ListGroupsRequest,
    ) -> CallFuture<'a, v1::ListGroupsResponse> {
        without_charge(self.groups.list_groups(caller, request))
    }

    fn fetch_offsets<'a>(
        &'a self,
        caller: &'a Caller,
        request: v1::FetchOffsetsRequest,
    ) -> CallFuture<'a, v1::FetchOffsetsResponse> {
        without_charge(self.groups.fetch_offsets(caller, request))
    }

    fn describe_queue<'a>(
        &'a self,
        caller: &'a Caller,
        request: v1::DescribeQueueRequest,
    ) -> CallFuture<'a, v1::DescribeQueueResponse> {
        without_charge(self.queues.describe_queue(caller, request))
    }

    fn reset_offsets<'a>(
        &'a self,
        caller: &'a Caller,
        request: v1::ResetOffsetsRequest,
    ) -> CallFuture<'a, v1::ResetOffsetsResponse> {
        without_charge(self.groups.reset_offsets(caller, request))
    }

    fn delete_offsets<'a>(
        &'a self,
        caller: &'a Caller,
        request: v1::DeleteOffsetsRequest,
    ) -> CallFuture<'a, v1::DeleteOffsetsResponse> {
        without_charge(self.groups.delete_offsets(caller, request))
    }
}

/// The registry and tiering, as mirrors use them.
struct MirrorAdapter {
    schemas: Arc<Schemas>,
    tiering: Arc<Tiering>,
}

impl Destination for MirrorAdapter {
    fn copy_schemas<'a>(
        &'a self,
        caller: &'a Caller,
        source: SourceRegistry,
    ) -> CallFuture<'a, MirrorDifferences> {
        self.schemas.mirror(caller, source)
    }

    fn skip_uncopied_schema_ids<'a>(&'a self, caller: &'a Caller) -> CallFuture<'a, ()> {
        self.schemas.skip_uncopied_ids(caller)
    }

    fn complete_settings(&self, settings: &mut Overrides) -> Result<(), ApiError> {
        self.tiering.apply_default(settings)
    }
}

/// Mirrors, as backups use them.
struct SourcesAdapter(Arc<Mirrors>);

impl MirrorSources for SourcesAdapter {
    fn catch_up(&self, until: Instant) -> CallFuture<'_, ()> {
        self.0.catch_up(until)
    }
}

/// Releases the memory budget of a response that is not sent to a client.
fn without_charge<'a, T: 'a>(call: CallFuture<'a, (T, Charge)>) -> CallFuture<'a, T> {
    Box::pin(async move { call.await.map(|(response, _)| response) })
}
