//! `ClusterService`: describes the cluster and this broker.

use super::deadline;
use crate::describe;
use crate::message_stream::MessageStream;
use crate::node::Node;
use crate::problems;
use crate::stopping::Stopping;
use crate::warnings;
use futures_util::{StreamExt, stream};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use thalweg_core::metadata::MetadataImage;
use thalweg_core::{BrokerId, MetadataVersion};
use thalweg_partition::errors;
use thalweg_proto::internal::v1 as internal;
use thalweg_proto::internal::v1::replication_service_client::ReplicationServiceClient;
use thalweg_proto::{ApiError, v1};
use thalweg_runtime::blocking;
use thalweg_runtime::process::{process_id, process_stats};
use tokio::sync::watch;
use tokio::time::Instant;
use tonic::{Request, Response, Status};

/// How long the other brokers have to report their problems. This is short because every client describes the
/// cluster when it connects, and tries another broker if it gets no answer within one or two seconds.
const PROBLEMS_TIMEOUT: Duration = Duration::from_millis(500);
/// How many brokers are asked at the same time.
const MAX_CONCURRENT_CALLS: usize = 32;

pub struct Cluster(pub Arc<Node>);

impl Cluster {
    pub async fn describe_cluster(
        &self,
        request: Request<v1::DescribeClusterRequest>,
    ) -> Result<Response<v1::DescribeClusterResponse>, Status> {
        let node = &self.0;
        let within = node.config.intervals.controller_call;
        let left = |deadline: Instant| deadline.saturating_duration_since(Instant::now());
        let within = deadline(&request).map_or(within, |deadline| within.min(left(deadline)));
        let mut answer = describe::cluster(&node.engine.metadata.image());
        // Both calls can wait for processes that no longer run, so they run concurrently.
        let problems = problems(node, Instant::now() + within.min(PROBLEMS_TIMEOUT));
        let (quorum, problems) = tokio::join!(node.controller.describe_quorum(within), problems);
        (answer.problems, answer.security_warnings) = problems;
        match quorum {
            Ok(quorum) => {
                answer.controllers = describe::controllers(&node.engine.metadata.image(), &quorum);
                answer.controller_leader_id = quorum.leader_id;
                answer.controller_term = quorum.term;
                let needed = quorum.offsets_topic_replication_factor;
                answer.groups_wait = describe::groups_wait(&node.engine.metadata.image(), needed);
            }
            // Brokers work without controllers, so this call does too.
            Err(error) => tracing::warn!(%error, "the controllers could not be reached"),
        }
        Ok(Response::new(answer))
    }

    pub async fn describe_broker(
        &self,
        _: Request<v1::DescribeBrokerRequest>,
    ) -> Result<Response<v1::DescribeBrokerResponse>, Status> {
        let node = Arc::clone(&self.0);
        // Runs on a blocking thread, because it queries the file systems.
        let answer = blocking::run(move || broker(&node))
            .await
            .map_err(|error| errors::internal("the broker could not be described", error))?;
        Ok(Response::new(answer))
    }

    pub async fn metadata(
        &self,
        request: Request<v1::MetadataRequest>,
    ) -> Result<Response<v1::MetadataResponse>, Status> {
        Ok(Response::new(metadata(&self.0, &self.0.engine.metadata.image(), &request.get_ref().topics)?))
    }

    pub async fn watch_metadata(
        &self,
        request: Request<v1::WatchMetadataRequest>,
    ) -> Result<Response<MessageStream<v1::WatchMetadataResponse>>, Status> {
        let topics = request.into_inner().topics;
        // Refuse an invalid request at once.
        describe::metadata(&self.0.engine.metadata.image(), &topics)?;
        let watching = MetadataWatch {
            // Follows the version that the partitions here have applied, so that this broker already serves
            // what it announces.
            versions: self.0.engine.replicas.watch(),
            stopping: self.0.stopping(),
            node: Arc::clone(&self.0),
            topics,
            last: None,
            seen: None,
            done: false,
        };
        let stream = stream::unfold(watching, |mut watching| async move {
            let message = watching.next().await?;
            Some((message.map_err(Status::from), watching))
        });
        Ok(Response::new(Box::pin(stream)))
    }
}

/// Describes the brokers and these topics.
fn metadata(node: &Node, image: &MetadataImage, topics: &[String]) -> Result<v1::MetadataResponse, ApiError> {
    let maybe_outdated = !node.controller.is_confirmed();
    Ok(v1::MetadataResponse { maybe_outdated, ..describe::metadata(image, topics)? })
}

/// The problems and the security warnings of this broker and of the others that answer until `until`.
async fn problems(node: &Arc<Node>, until: Instant) -> (Vec<v1::Problem>, Vec<String>) {
    let me = node.config.node_id;
    let image = node.engine.metadata.snapshot();
    let is_asked = |id: BrokerId| id != me && !node.engine.replicas.unreachable().contains(id);
    let others =
        image.brokers().filter(|broker| is_asked(broker.id) && !broker.fenced).map(|broker| broker.id);
    let ask = |id| {
        let call = |channel, request| async move {
            // Brokers of an older version do not serve this call. Their problems are then missing from the
            // answer.
            ReplicationServiceClient::new(channel).describe_problems(request).await
        };
        let asked = node.peers.call(id, until, internal::DescribeProblemsRequest {}, call);
        async move { asked.await.unwrap_or_default() }
    };
    let others: Vec<_> = stream::iter(others.collect::<Vec<_>>())
        .map(ask)
        .buffer_unordered(MAX_CONCURRENT_CALLS)
        .collect()
        .await;
    let mut problems = problems::to_proto(&node.engine.problems, me);
    let mut warnings =
        BTreeSet::from_iter(warnings::of_broker(node).into_iter().chain(warnings::of_other_servers(node)));
    for other in others {
        problems.extend(other.problems);
        warnings.extend(other.security_warnings);
    }
    problems.sort_by(|a, b| (a.broker_id, a.kind, &a.subject).cmp(&(b.broker_id, b.kind, &b.subject)));
    (problems, warnings.into_iter().collect())
}

fn broker(node: &Node) -> v1::DescribeBrokerResponse {
    let stats = process_stats();
    let directories = node.engine.replicas.logs().dir_states().into_iter().map(|dir| v1::LogDirectory {
        path: dir.path.display().to_string(),
        id: dir.id.to_string(),
        partition_count: u32::try_from(dir.logs).unwrap_or(u32::MAX),
        log_bytes: dir.log_bytes,
        available_bytes: dir.available_bytes.unwrap_or(0),
        failure: dir.failed.unwrap_or_default(),
    });
    v1::DescribeBrokerResponse {
        id: node.config.node_id.get(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        uptime_ms: u64::try_from(stats.uptime.as_millis()).unwrap_or(u64::MAX),
        cpu_seconds: stats.cpu_seconds,
        resident_bytes: stats.resident_bytes.unwrap_or(0),
        in_flight_bytes: node.in_flight.used() as u64,
        partition_count: u32::try_from(node.engine.replicas.len()).unwrap_or(u32::MAX),
        log_directories: directories.collect(),
        process_id: process_id().to_owned(),
        problems: problems::to_proto(&node.engine.problems, node.config.node_id),
    }
}

struct MetadataWatch {
    node: Arc<Node>,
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
            let image = self.node.engine.metadata.snapshot();
            if self.seen.as_ref().is_some_and(|seen| is_unchanged(seen, &image, &self.topics)) {
                continue;
            }
            let now = match metadata(&self.node, &image, &self.topics) {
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
