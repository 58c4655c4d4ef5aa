//! Mirrors: copies of another cluster's topics, with the same offsets (design/mirror.md).
//!
//! ```text
//!   every broker              copy ─────► fetches the batches of the partitions that it leads
//!   the elected broker        follow ───► topics, settings, group offsets, the features' state, schemas, access rules
//!   the called broker         promote ──► fences the source, waits for the copy, ends it
//!                                │
//!                             source ───► connections with Kafka's protocol, and with gRPC for the state
//!   a broker of the source    export ───► the features' state, access rules
//! ```
#![forbid(unsafe_code)]

mod admin;
mod chain;
mod copy;
mod describe;
mod export;
mod follow;
mod peer;
mod problem;
mod promote;
mod source;
mod spec;
mod status;
mod tasks;

pub use status::Figures;

use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;
use parking_lot::Mutex;
use status::Status;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use thalweg_cluster_logs::caller::{Access, Caller};
use thalweg_cluster_logs::{BrokerContext, CallFuture, LocalBroker, Logs};
use thalweg_cluster_tasks::ClusterTasks;
use thalweg_metadata::MetadataImage;
use thalweg_metadata::mirror::{Mirror, MirrorChange, MirrorCommand, TopicChange};
use thalweg_offset_import::OffsetImporter;
use thalweg_proto::internal::v1 as internal;
use thalweg_proto::{ApiError, v1};
use thalweg_runtime::Dialer;
pub use thalweg_schema_rules::{MirrorDifferences, SourceRegistry};
use thalweg_state_transfer::States;
use thalweg_types::config::Overrides;
use thalweg_types::feature_level::MIRRORED_STATE_LEVEL;
use thalweg_types::{ErrorCode, TopicId};
use tokio::sync::Semaphore;
use tokio::time::Instant;

/// The time limit of a change of the metadata, or of a call to a coordinator.
const CHANGE_TIME: Duration = Duration::from_secs(15);
/// The most topics that one command changes.
const TOPICS_PER_COMMAND: usize = 100;

/// The schema registry and the topic defaults of this cluster, as mirrors need them. Each call can be repeated.
pub trait Destination: Send + Sync {
    /// Makes the schema registry agree with the source's.
    fn copy_schemas<'a>(
        &'a self,
        caller: &'a Caller,
        source: SourceRegistry,
    ) -> CallFuture<'a, MirrorDifferences>;

    /// Keeps new schemas from getting the ids that a source may have used after its last copy.
    fn skip_uncopied_schema_ids<'a>(&'a self, caller: &'a Caller) -> CallFuture<'a, ()>;

    /// Adds this cluster's defaults to the settings of a new topic, and checks that the broker can serve them.
    fn complete_settings(&self, settings: &mut Overrides) -> Result<(), ApiError>;
}

/// The mirrors of one broker.
pub struct Mirrors {
    local: Arc<LocalBroker>,
    context: BrokerContext,
    logs: Arc<dyn Logs>,
    tasks: Arc<ClusterTasks>,
    offsets: Arc<OffsetImporter>,
    states: States,
    destination: Arc<dyn Destination>,
    dialer: Dialer,
    /// Limits the exports that run for other clusters' mirrors.
    exports: Semaphore,
    /// What this broker knows about the progress of each mirror.
    statuses: Mutex<BTreeMap<String, Arc<Status>>>,
}

/// Defines a method for each RPC of `MirrorService`, with the function that serves it.
macro_rules! calls {
    ($($name:ident($Request:ident) -> $Response:ident, $serve:path;)+) => {
        impl Mirrors {
            $(
                #[doc = concat!("Serves a [`v1::", stringify!($Request), "`].")]
                pub fn $name<'a>(&'a self, _: &'a Caller, request: v1::$Request) -> CallFuture<'a, v1::$Response> {
                    Box::pin($serve(self, request))
                }
            )+
        }
    };
}

calls! {
    create_mirror(CreateMirrorRequest) -> CreateMirrorResponse, admin::create;
    alter_mirror(AlterMirrorRequest) -> AlterMirrorResponse, admin::alter;
    describe_mirrors(DescribeMirrorsRequest) -> DescribeMirrorsResponse, describe::describe;
    promote_mirror(PromoteMirrorRequest) -> PromoteMirrorResponse, promote::promote;
    recopy_mirror_topic(RecopyMirrorTopicRequest) -> RecopyMirrorTopicResponse, admin::recopy;
    delete_mirror(DeleteMirrorRequest) -> DeleteMirrorResponse, admin::delete;
}

impl Mirrors {
    /// Creates the feature. Starts no task: see [`watch`](Self::watch).
    pub fn new(
        local: Arc<LocalBroker>,
        logs: Arc<dyn Logs>,
        tasks: Arc<ClusterTasks>,
        offsets: Arc<OffsetImporter>,
        states: States,
        destination: Arc<dyn Destination>,
        dialer: Dialer,
    ) -> Mirrors {
        let context = local.context.clone();
        Mirrors {
            local,
            context,
            logs,
            tasks,
            offsets,
            states,
            destination,
            dialer,
            exports: Semaphore::new(export::MAX_RUNNING),
            statuses: Mutex::default(),
        }
    }

    /// Does this broker's part of all mirrors, until the shutdown.
    pub fn watch(self: Arc<Self>) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            tokio::select! {
                () = tasks::run(&self) => {}
                () = self.context.shutdown.triggered() => {}
            }
        })
    }

    /// Waits until all unpromoted topics have the records that their sources have now.
    pub fn catch_up(&self, until: Instant) -> CallFuture<'_, ()> {
        Box::pin(follow::ends::catch_up(self, until))
    }

    /// Serves another broker's GetMirrorStatus.
    pub fn mirror_status(
        &self,
        request: &internal::GetMirrorStatusRequest,
    ) -> internal::GetMirrorStatusResponse {
        self.status(&request.name).map(|status| status.report()).unwrap_or_default()
    }

    /// Serves another broker's CloseMirrorPartitions.
    pub fn close_partitions(
        &self,
        request: internal::CloseMirrorPartitionsRequest,
    ) -> CallFuture<'_, internal::CloseMirrorPartitionsResponse> {
        Box::pin(promote::close_here(self, request))
    }

    /// Whether all servers can export and import the features' state for mirrors.
    pub fn carries_state(&self) -> bool {
        self.context.metadata.image().feature_level() >= MIRRORED_STATE_LEVEL
    }

    /// Serves the ExportState of another cluster's mirror.
    pub fn export_state(
        self: Arc<Self>,
        access: Access,
        request: internal::ExportStateRequest,
    ) -> BoxStream<'static, Result<internal::ExportStateResponse, ApiError>> {
        export::state(self, access, request)
    }

    /// Serves the ExportRules of another cluster's mirror.
    pub fn export_rules<'a>(
        &'a self,
        access: &'a Access,
        request: &'a internal::ExportRulesRequest,
    ) -> CallFuture<'a, internal::ExportRulesResponse> {
        Box::pin(export::rules(self, access, request))
    }

    /// The values for the metrics, by the name of the mirror.
    pub fn figures(&self) -> Vec<(String, Figures)> {
        let image = self.context.metadata.snapshot();
        let statuses = self.statuses.lock().clone();
        let with_figures = |(name, status): (String, Arc<Status>)| {
            let figures = status.figures(&image, &name);
            (name, figures)
        };
        statuses.into_iter().map(with_figures).collect()
    }

    fn status(&self, name: &str) -> Option<Arc<Status>> {
        self.statuses.lock().get(name).cloned()
    }

    /// Metadata that is at least as new as the controllers' was when this call began.
    async fn current_image(&self) -> Result<Arc<MetadataImage>, ApiError> {
        if !self.local.wait_for_current_metadata().await {
            let message = "the controllers do not confirm the metadata; retry";
            return Err(ApiError::new(ErrorCode::ControllerNotAvailable, message));
        }
        Ok(self.context.metadata.snapshot())
    }

    /// Changes a mirror, and waits until this broker's partitions have the change.
    async fn change(&self, mirror: &str, change: MirrorChange) -> Result<(), ApiError> {
        let command = MirrorCommand { mirror: mirror.to_owned(), change };
        let version = self.local.controller.change_mirror(command, CHANGE_TIME).await?;
        self.local.wait_applied(version.get(), Instant::now() + CHANGE_TIME).await
    }

    /// Changes topics of a mirror. After an error, some may be changed.
    async fn change_topics(
        &self,
        mirror: &str,
        changes: Vec<(TopicId, TopicChange)>,
    ) -> Result<(), ApiError> {
        for some in changes.chunks(TOPICS_PER_COMMAND) {
            self.change(mirror, MirrorChange::Topics(some.to_vec())).await?;
        }
        Ok(())
    }
}

/// The mirror with this name.
fn find<'a>(image: &'a MetadataImage, name: &str) -> Result<&'a Arc<Mirror>, ApiError> {
    image.mirrors().get(name).ok_or_else(|| {
        let known = Vec::from_iter(image.mirrors().keys().map(String::as_str)).join(", ");
        let others = if known.is_empty() { "none".to_owned() } else { known };
        ApiError::invalid("name", format!("there is no mirror with this name; the cluster has: {others}"))
    })
}

/// The caller for a call that this broker makes by itself.
fn own_caller() -> Caller {
    Caller::of_broker(Instant::now() + CHANGE_TIME)
}

/// A length as a field of a message.
fn count(len: usize) -> u32 {
    u32::try_from(len).unwrap_or(u32::MAX)
}
