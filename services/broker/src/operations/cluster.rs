//! Describes the cluster and this broker.

use super::describe;
use crate::access::{Access, Caller, filter_metadata};
use crate::controller::ControllerLink;
use crate::health::durability::TopicsAtRisk;
use crate::health::warnings::SecurityWarnings;
use crate::health::{balancer, problems};
use futures_util::{StreamExt, future, stream};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use thalweg_cluster_logs::local::{LocalBroker, time_left};
use thalweg_cluster_logs::stream::{MessageStream, Stopping};
use thalweg_metadata::MetadataImage;
use thalweg_partition::errors;
use thalweg_proto::internal::v1 as internal;
use thalweg_proto::internal::v1::replication_service_client::ReplicationServiceClient;
use thalweg_proto::{ApiError, v1};
use thalweg_runtime::blocking;
use thalweg_runtime::process::{process_id, process_stats};
use thalweg_types::access::{Operation, Resource};
use thalweg_types::{BrokerId, MetadataVersion};
use tokio::sync::watch;
use tokio::time::Instant;
use tonic::Status;

/// How long DescribeCluster waits for servers that may be down. This is short because every client describes the
/// cluster when it connects, and tries another broker if it gets no answer within one or two seconds.
const SHORT_WAIT: Duration = Duration::from_millis(500);
/// How long it waits for controllers that answered the latest heartbeat. They may have died since, and a client gives up
/// connecting after five seconds.
const CONTROLLER_WAIT: Duration = Duration::from_secs(3);
/// How many brokers are asked at the same time.
const MAX_CONCURRENT_CALLS: usize = 32;

/// The operations that describe the cluster.
pub struct Cluster {
    pub(super) local: Arc<LocalBroker>,
    pub(super) controller: Arc<ControllerLink>,
    pub(super) warnings: Arc<SecurityWarnings>,
    pub(super) topics_at_risk: TopicsAtRisk,
    pub(super) backups: Arc<thalweg_backup::Backups>,
}

impl Cluster {
    pub async fn describe_cluster(
        &self,
        caller: &Caller,
        _: v1::DescribeClusterRequest,
    ) -> Result<v1::DescribeClusterResponse, ApiError> {
        let local = &self.local;
        let within = local.config.intervals.controller_call;
        let within = caller.deadline.map_or(within, |deadline| within.min(time_left(deadline)));
        let mut answer = describe::cluster(&local.engine.metadata.image());
        answer.durability_warnings = self.durability_warnings(&caller.access);
        answer.backup = Some(self.backups.status());
        // Both calls can wait for processes that no longer run, so they run concurrently.
        let problems = problems(local, &self.warnings, Instant::now() + within.min(SHORT_WAIT));
        let within = within.min(if self.controller.is_confirmed() { CONTROLLER_WAIT } else { SHORT_WAIT });
        let (quorum, problems) = tokio::join!(self.controller.describe_quorum(within), problems);
        (answer.problems, answer.security_warnings) = problems;
        answer.problems.extend(crate::stalls::slow_broker_problems(&local.engine.metadata.image()));
        answer.problems.sort_by_key(|problem| problem.broker_id);
        if caller.access.may(Operation::Describe, Resource::CLUSTER) {
            answer.security_warnings.extend(self.warnings.of_rules());
        }
        match quorum {
            Ok(quorum) => {
                answer.controllers = describe::controllers(&local.engine.metadata.image(), &quorum);
                answer.controller_leader_id = quorum.leader_id;
                answer.controller_term = quorum.term;
                let needed = quorum.offsets_topic_replication_factor;
                answer.groups_wait = describe::groups_wait(&local.engine.metadata.image(), needed);
                balancer::add_obstacles(&mut answer, quorum.balancer_obstacles);
            }
            // Brokers work without controllers, so this call does too.
            Err(error) => tracing::warn!(%error, "the controllers could not be reached"),
        }
        Ok(answer)
    }

    fn durability_warnings(&self, access: &Access) -> Vec<v1::DurabilityWarning> {
        if !access.may(Operation::Describe, Resource::CLUSTER) {
            return Vec::new();
        }
        let image = self.local.engine.metadata.image();
        let may_see = |name: &str| {
            access.may(Operation::Describe, Resource::topic(name))
                || image.topic(name).is_some_and(|topic| topic.internal)
        };
        self.topics_at_risk.warnings(&image, may_see)
    }

    pub async fn describe_broker(
        &self,
        _: &Caller,
        _: v1::DescribeBrokerRequest,
    ) -> Result<v1::DescribeBrokerResponse, ApiError> {
        let local = Arc::clone(&self.local);
        // Runs on a blocking thread, because it queries the file systems.
        let answer = blocking::run(move || describe_this_broker(&local))
            .await
            .map_err(|error| errors::internal("the broker could not be described", error))?;
        Ok(answer)
    }

    pub async fn describe_usage(
        &self,
        caller: &Caller,
        request: v1::DescribeUsageRequest,
    ) -> Result<v1::DescribeUsageResponse, ApiError> {
        super::usage::of_cluster(&self.local, caller, request).await
    }

    pub async fn metadata(
        &self,
        caller: &Caller,
        request: v1::MetadataRequest,
    ) -> Result<v1::MetadataResponse, ApiError> {
        let mut answer = metadata(&self.local, &self.local.engine.metadata.image(), &request.topics)?;
        filter_metadata(&caller.access, &mut answer, !request.topics.is_empty());
        Ok(answer)
    }

    pub fn watch_metadata(
        &self,
        caller: &Caller,
        request: v1::WatchMetadataRequest,
    ) -> Result<MessageStream<v1::WatchMetadataResponse>, ApiError> {
        let (are_named, topics) = (!request.topics.is_empty(), request.topics);
        // Refuse an invalid request at once.
        describe::metadata(&self.local.engine.metadata.image(), &topics)?;
        let watching = MetadataWatch {
            // Follows the version that the partitions here have applied, so that this broker already serves
            // what it announces.
            versions: self.local.engine.replicas.watch(),
            stopping: Stopping::of(&self.local.engine),
            local: Arc::clone(&self.local),
            topics,
            last: None,
            seen: None,
            done: false,
        };
        let stream = stream::unfold(watching, |mut watching| async move {
            let message = watching.next().await?;
            Some((message.map_err(Status::from), watching))
        });
        Ok(visible_changes(Box::pin(stream), caller.access.clone(), are_named))
    }
}

/// Removes from a metadata watch what the caller may not see.
fn visible_changes(
    answers: MessageStream<v1::WatchMetadataResponse>,
    access: Access,
    are_named: bool,
) -> MessageStream<v1::WatchMetadataResponse> {
    if matches!(access, Access::Unlimited) {
        return answers;
    }
    // A change that the caller may not see must not cause a message.
    let mut last = None;
    Box::pin(answers.filter_map(move |answer| {
        let seen = answer.map(|mut answer| {
            let metadata = answer.metadata.as_mut()?;
            filter_metadata(&access, metadata, are_named);
            let shown = v1::MetadataResponse { version: 0, ..metadata.clone() };
            let is_new = last.as_ref() != Some(&shown);
            last = Some(shown);
            is_new.then_some(answer)
        });
        future::ready(seen.transpose())
    }))
}

/// Describes the brokers and these topics.
fn metadata(
    local: &LocalBroker,
    image: &MetadataImage,
    topics: &[String],
) -> Result<v1::MetadataResponse, ApiError> {
    let maybe_outdated = !local.controller.is_confirmed();
    let mut answer = v1::MetadataResponse { maybe_outdated, ..describe::metadata(image, topics)? };
    describe::explain_missing(&local.engine, &mut answer.topics);
    Ok(answer)
}

/// The problems and the security warnings of this broker and of the others that answer until `until`.
async fn problems(
    local: &LocalBroker,
    own: &SecurityWarnings,
    until: Instant,
) -> (Vec<v1::Problem>, Vec<String>) {
    let me = local.config.node_id;
    let image = local.engine.metadata.snapshot();
    let is_asked = |id: BrokerId| id != me && !local.engine.replicas.unreachable().contains(id);
    let others =
        image.brokers().filter(|broker| is_asked(broker.id) && !broker.fenced).map(|broker| broker.id);
    let ask = |id| {
        let call = |channel, request| async move {
            ReplicationServiceClient::new(channel).describe_problems(request).await
        };
        let asked = local.peers.call(id, until, internal::DescribeProblemsRequest {}, call);
        async move { asked.await.unwrap_or_default() }
    };
    let others: Vec<_> = stream::iter(others.collect::<Vec<_>>())
        .map(ask)
        .buffer_unordered(MAX_CONCURRENT_CALLS)
        .collect()
        .await;
    let mut problems = problems::to_proto(&local.engine.problems, me);
    let mut warnings = BTreeSet::from_iter(own.of_broker().into_iter().chain(own.of_other_servers()));
    for other in others {
        problems.extend(other.problems);
        warnings.extend(other.security_warnings);
    }
    problems.sort_by(|a, b| (a.broker_id, a.kind, &a.subject).cmp(&(b.broker_id, b.kind, &b.subject)));
    (problems, warnings.into_iter().collect())
}

/// Describes this broker. Blocks, because it queries the file systems.
pub fn describe_this_broker(local: &LocalBroker) -> v1::DescribeBrokerResponse {
    let stats = process_stats();
    let directories = local.engine.replicas.logs().dir_states().into_iter().map(|dir| v1::LogDirectory {
        path: dir.path.display().to_string(),
        id: dir.id.to_string(),
        partition_count: u32::try_from(dir.logs).unwrap_or(u32::MAX),
        log_bytes: dir.log_bytes,
        available_bytes: dir.available_bytes.unwrap_or(0),
        capacity_bytes: dir.capacity_bytes.unwrap_or(0),
        failure: dir.failed.unwrap_or_default(),
    });
    v1::DescribeBrokerResponse {
        id: local.config.node_id.get(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        uptime_ms: u64::try_from(stats.uptime.as_millis()).unwrap_or(u64::MAX),
        cpu_seconds: stats.cpu_seconds,
        resident_bytes: stats.resident_bytes.unwrap_or(0),
        in_flight_bytes: local.in_flight.used() as u64,
        partition_count: u32::try_from(local.engine.replicas.len()).unwrap_or(u32::MAX),
        log_directories: directories.collect(),
        process_id: process_id().to_owned(),
        problems: problems::to_proto(&local.engine.problems, local.config.node_id),
    }
}

struct MetadataWatch {
    local: Arc<LocalBroker>,
    versions: watch::Receiver<MetadataVersion>,
    topics: Vec<String>,
    last: Option<v1::MetadataResponse>,
    /// The image that was last compared.
    seen: Option<Arc<MetadataImage>>,
    stopping: Stopping,
    done: bool,
}

impl MetadataWatch {
    async fn next(&mut self) -> Option<Result<v1::WatchMetadataResponse, ApiError>> {
        if self.done {
            return None;
        }
        loop {
            if self.last.is_some() {
                tokio::select! {
                    changed = self.versions.changed() => changed.ok()?,
                    () = self.stopping.wait() => {
                        self.done = true;
                        return Some(Err(errors::shutting_down()));
                    }
                }
            }
            let image = self.local.engine.metadata.snapshot();
            if self.seen.as_ref().is_some_and(|seen| is_unchanged(seen, &image, &self.topics)) {
                continue;
            }
            let now = match metadata(&self.local, &image, &self.topics) {
                Ok(now) => now,
                Err(error) => {
                    self.done = true;
                    return Some(Err(error));
                }
            };
            self.seen = Some(image);
            // Skip changes that do not concern the brokers or the watched topics.
            let same = |last: &v1::MetadataResponse| last.brokers == now.brokers && last.topics == now.topics;
            if !self.last.as_ref().is_some_and(same) {
                self.last = Some(now.clone());
                return Some(Ok(v1::WatchMetadataResponse { metadata: Some(now) }));
            }
        }
    }
}

/// Whether the brokers and these topics are unchanged between two images. It compares pointers instead of
/// descriptions, because it runs for each of thousands of clients after each change of the metadata.
fn is_unchanged(before: &MetadataImage, now: &MetadataImage, topics: &[String]) -> bool {
    let same_topic = |name: &String| match (before.topic(name), now.topic(name)) {
        (Some(before), Some(now)) => Arc::ptr_eq(before, now),
        (before, now) => before.is_none() && now.is_none(),
    };
    !topics.is_empty()
        && before.brokers().len() == now.brokers().len()
        && before.brokers().zip(now.brokers()).all(|(before, now)| Arc::ptr_eq(before, now))
        && topics.iter().all(same_topic)
}
