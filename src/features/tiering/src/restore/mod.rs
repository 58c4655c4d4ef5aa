//! Creates topics from the object store.
//!
//! ```text
//!   select ──► plan ──► check the objects ──► manifests ──► schemas ──► topics ──► state and offsets
//!   └────────── changes nothing ──────────┘   └───────────── each step can be repeated ────────────┘
//! ```
//! A restore runs as a job in one broker, which stores nothing about it. The id of a restored topic names its
//! source, so the same request at any broker finds what is done and does the rest.

mod execute;
mod groups;
mod jobs;
mod lineage;
mod plan;
mod queues;
mod records;
mod report;
mod select;
mod state;
mod topic;

pub(crate) use jobs::Jobs;

use crate::Tiering;
use jobs::{Job, Progress};
use std::sync::Arc;
use std::time::Duration;
use thalweg_cluster_logs::CallFuture;
use thalweg_cluster_logs::caller::Caller;
use thalweg_cluster_logs::local::partitions::BrokerTier;
use thalweg_metadata::MetadataImage;
use thalweg_proto::v1::{RestoreStoredTopicsRequest as Request, RestoreStoredTopicsResponse as Response};
use thalweg_proto::{ApiError, v1};
use thalweg_types::{ErrorCode, TopicId};
use tokio::time::{Instant, timeout};

/// How long a call waits for the end of its job before it returns the progress.
const POLL_TIME: Duration = Duration::from_secs(5);
/// The most topics in each list of a request.
const MAX_NAMED_TOPICS: usize = 1_000;

impl Tiering {
    /// Serves RestoreStoredTopics.
    pub fn restore_stored_topics<'a>(
        self: &'a Arc<Self>,
        caller: &'a Caller,
        request: Request,
    ) -> CallFuture<'a, Response> {
        Box::pin(async move {
            let may_skip_records = request.allow_missing;
            let mut job = self.restore_job(caller, request, may_skip_records).await?;
            // A client that misses its deadline asks another broker, which would start a second job.
            let now = Instant::now();
            let wait = caller.cap(now + POLL_TIME * 2).saturating_duration_since(now) / 2;
            let response = match timeout(wait, job.outcome()).await {
                Ok(outcome) => outcome?,
                Err(_) => Response { progress: Some(job.progress()), ..Default::default() },
            };
            Ok(Response { job_id: job.id, ..response })
        })
    }

    /// Serves RestoreStoredTopic.
    pub fn restore_stored_topic<'a>(
        self: &'a Arc<Self>,
        caller: &'a Caller,
        request: v1::RestoreStoredTopicRequest,
    ) -> CallFuture<'a, v1::RestoreStoredTopicResponse> {
        Box::pin(async move {
            self.tier()?;
            let mut job = self.restore_job(caller, request_for_one(request)?, false).await?;
            let mut response = job.outcome().await?;
            match &response.error {
                Some(error) => Err(ApiError::from_proto(error)),
                None => Ok(response.topics.pop().unwrap_or_default()),
            }
        })
    }

    /// Finds the job of a request, or starts it.
    async fn restore_job(
        self: &Arc<Self>,
        caller: &Caller,
        request: Request,
        may_skip_records: bool,
    ) -> Result<Job, ApiError> {
        self.tier()?;
        validate(&request)?;
        let start = |request, progress| {
            let caller = Caller { deadline: None, ..caller.clone() };
            tokio::spawn(Arc::clone(self).run_restore(caller, request, may_skip_records, progress));
        };
        self.restores.find_or_start(caller.access.owner(), request, start).await
    }

    /// Runs a job until it ends, or the broker stops.
    async fn run_restore(
        self: Arc<Self>,
        caller: Caller,
        request: Request,
        may_skip_records: bool,
        progress: Progress,
    ) {
        let Ok(tier) = self.tier() else { return };
        let restore = Restore { tiering: &self, tier, caller, request, may_skip_records, progress };
        let outcome = tokio::select! {
            biased;
            () = self.local.context.shutdown.triggered() => return,
            outcome = restore.run() => outcome,
        };
        restore.progress.end(match outcome {
            // Clients would retry many errors of a call at other brokers, and so start the job again.
            Err(error) if error.code != ErrorCode::PermissionDenied => {
                Ok(Response { error: Some(error.to_proto()), ..Default::default() })
            }
            outcome => outcome,
        });
    }
}

/// One run of a restore.
struct Restore<'a> {
    tiering: &'a Tiering,
    tier: &'a BrokerTier,
    caller: Caller,
    request: Request,
    /// Whether the caller accepts groups and queues that return with a later filter or state, and so can skip records.
    may_skip_records: bool,
    progress: Progress,
}

impl Restore<'_> {
    async fn run(&self) -> Result<Response, ApiError> {
        let mut plan = self.plan().await?;
        let mut error = plan.first_refusal().cloned();
        if error.is_none() && !self.request.validate_only {
            error = self.execute(&mut plan).await.err();
            if let Some(error) = &error {
                tracing::warn!(%error, "a restore from the object store has stopped; repeat it");
            }
        }
        Ok(Response { error: error.map(|error| error.to_proto()), ..report::of(plan) })
    }

    /// The metadata, with all topics that earlier runs have created.
    async fn current_image(&self) -> Result<Arc<MetadataImage>, ApiError> {
        let local = &self.tiering.local;
        if !local.wait_for_current_metadata().await {
            let message = "the controllers do not confirm the metadata";
            return Err(ApiError::new(ErrorCode::ControllerNotAvailable, message));
        }
        Ok(local.context.metadata.snapshot())
    }
}

fn validate(request: &Request) -> Result<(), ApiError> {
    if request.all != request.topics.is_empty() {
        return Err(ApiError::invalid("topics", "either name topics, or set `all`"));
    }
    if !request.all && !request.except_topics.is_empty() {
        return Err(ApiError::invalid("except_topics", "needs `all`"));
    }
    if request.topics.len().max(request.except_topics.len()) > MAX_NAMED_TOPICS {
        return Err(ApiError::invalid("topics", format!("name at most {MAX_NAMED_TOPICS} topics")));
    }
    if !request.name.is_empty() && request.topics.len() != 1 {
        return Err(ApiError::invalid("name", "a new name needs a single topic"));
    }
    if request.newest_offsets && request.offsets_before_ms.is_some() {
        return Err(ApiError::invalid("newest_offsets", "cannot be combined with offsets_before_ms"));
    }
    Ok(())
}

fn request_for_one(request: v1::RestoreStoredTopicRequest) -> Result<Request, ApiError> {
    let Ok(id) = request.topic_id.parse::<TopicId>() else {
        return Err(ApiError::invalid("topic_id", "a topic's id has 32 hexadecimal digits"));
    };
    if request.cluster_id.is_empty() {
        return Err(ApiError::invalid("cluster_id", "name a cluster's id"));
    }
    Ok(Request {
        topics: vec![id.to_string()],
        cluster_id: request.cluster_id,
        name: request.name,
        replication_factor: request.replication_factor,
        configs: request.configs,
        without_schemas: request.without_schemas,
        skip_denied_groups: request.skip_denied_groups,
        // The callers of this method expect such segments in the response.
        allow_missing: true,
        ..Default::default()
    })
}
