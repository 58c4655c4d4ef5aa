//! Creates, deletes and configures topics, and adds partitions.

use super::{broker_ids, check_count, existing_name, note};
use crate::balancer::Balancer;
use crate::config::ControllerConfig;
use crate::quorum::Quorum;
use futures_util::stream::{self, StreamExt};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use thalweg_controller_client::convert;
use thalweg_metadata::balancer_state::Shortage;
use thalweg_metadata::command::{
    AlterTopicConfig, CreatePartitions, CreateTopic, DeleteTopic, PlacementSpec, TopicRef,
};
use thalweg_metadata::deleted::{Deletion, GracePeriod};
use thalweg_metadata::{Command, MetadataImage, TopicImage};
use thalweg_proto::ApiError;
use thalweg_proto::v1::{self, ReplicaAssignment};
use thalweg_runtime::SystemClock;
use thalweg_types::config::expand_unit;
use thalweg_types::internal_topics::is_reserved;
use thalweg_types::{BrokerId, ErrorCode, MetadataVersion, Timestamp, TopicId, TopicIdPartition, TopicName};

/// Maximum number of topics in one request.
const MAX_TOPICS_PER_REQUEST: usize = 1_000;
/// Maximum number of characters in a request id.
const MAX_REQUEST_ID_LEN: usize = 64;

/// Changes of topics. Runs on the leader.
pub struct Topics {
    quorum: Quorum,
    balancer: Arc<Balancer>,
    default_partitions: i32,
    default_replication_factor: Option<i32>,
    deleted_topic_retention: Duration,
}

impl Topics {
    /// Changes the metadata of this group.
    pub fn new(quorum: Quorum, balancer: Arc<Balancer>, config: &ControllerConfig) -> Topics {
        Topics {
            quorum,
            balancer,
            default_partitions: config.default_partitions,
            default_replication_factor: config.default_replication_factor,
            deleted_topic_retention: config.deleted_topic_retention,
        }
    }

    /// Creates topics. Each topic succeeds or fails on its own.
    pub async fn create(
        &self,
        request: v1::CreateTopicsRequest,
    ) -> Result<v1::CreateTopicsResponse, ApiError> {
        check_count(request.topics.len(), MAX_TOPICS_PER_REQUEST, "topics")?;
        let single = request.topics.len() == 1;
        let has_choices = request.topics.iter().any(|topic| !topic.assignments.is_empty());
        let (mut results, mut metadata_version) = (Vec::with_capacity(request.topics.len()), 0);
        // The commands are proposed in the given order and share their syncs.
        let create = |topic| self.create_one(topic, request.validate_only);
        let mut created = stream::iter(request.topics).map(create).buffered(MAX_TOPICS_PER_REQUEST);
        while let Some((name, counts, outcome)) = created.next().await {
            let error = note(outcome, &mut metadata_version, single)?;
            let topic = if error.is_none() { self.topic(&name) } else { None };
            let (partition_count, replication_factor) = if error.is_none() { counts } else { (0, 0) };
            // The broker adds the warnings.
            let warnings = Vec::new();
            results.push(v1::CreateTopicResult {
                name,
                topic,
                error,
                partition_count,
                replication_factor,
                warnings,
            });
        }
        if has_choices {
            self.record_choices().await;
        }
        Ok(v1::CreateTopicsResponse { results, metadata_version })
    }

    async fn create_one(
        &self,
        topic: v1::NewTopic,
        validate_only: bool,
    ) -> (String, (i32, i32), Result<MetadataVersion, ApiError>) {
        let (name, request_id, counts) = (topic.name.clone(), topic.request_id.clone(), self.counts(&topic));
        let outcome = match self.create_command(topic) {
            Ok(command) => self.change(&command, validate_only).await,
            Err(error) => Err(error),
        };
        let outcome = match outcome {
            Err(error) if error.code == ErrorCode::TopicAlreadyExists => {
                // The answer to the caller's first attempt was lost.
                self.created_by(&name, &request_id).ok_or(error)
            }
            outcome => outcome,
        };
        (name, counts, outcome)
    }

    /// How many partitions a new topic gets, and how many replicas the first one.
    fn counts(&self, topic: &v1::NewTopic) -> (i32, i32) {
        let count = |len: usize| i32::try_from(len).unwrap_or(i32::MAX);
        match topic.assignments.first() {
            Some(first) => (count(topic.assignments.len()), count(first.broker_ids.len())),
            None => (
                topic.partitions.unwrap_or(self.default_partitions),
                topic
                    .replication_factor
                    .or(self.default_replication_factor)
                    .unwrap_or_else(|| count(self.quorum.published().image().default_replication_factor())),
            ),
        }
    }

    /// Deletes topics. Each topic succeeds or fails on its own.
    pub async fn delete(
        &self,
        request: v1::DeleteTopicsRequest,
    ) -> Result<v1::DeleteTopicsResponse, ApiError> {
        check_count(request.names.len(), MAX_TOPICS_PER_REQUEST, "names")?;
        let single = request.names.len() == 1;
        let (mut results, mut metadata_version) = (Vec::with_capacity(request.names.len()), 0);
        let delete = |name: String| async move {
            let outcome = match existing_name(&name) {
                Ok(topic) => {
                    let command = self.delete_command(topic, request.purge);
                    self.change(&command, request.validate_only).await
                }
                Err(error) => Err(error),
            };
            (name, outcome)
        };
        let before = self.quorum.published().image();
        let mut deleted = stream::iter(request.names).map(delete).buffered(MAX_TOPICS_PER_REQUEST);
        while let Some((name, outcome)) = deleted.next().await {
            let error = note(outcome, &mut metadata_version, single)?;
            results.push(v1::DeleteTopicResult { name, error });
        }
        log_early_purges(&before, &self.quorum.published().image());
        Ok(v1::DeleteTopicsResponse { results, metadata_version })
    }

    fn delete_command(&self, name: TopicName, purge: bool) -> Command {
        let retention_ms = i64::try_from(self.deleted_topic_retention.as_millis()).unwrap_or(i64::MAX);
        if purge || retention_ms == 0 {
            return Command::DeleteTopic(DeleteTopic { topic: TopicRef::Name(name) });
        }
        let start = Timestamp(SystemClock.now_millis());
        let grace = GracePeriod { start, end: start.saturating_add_millis(retention_ms) };
        Command::Deletion(Deletion::Begin { name, grace })
    }

    /// Adds partitions to a topic.
    pub async fn grow(
        &self,
        request: v1::CreatePartitionsRequest,
    ) -> Result<v1::CreatePartitionsResponse, ApiError> {
        let command = Command::CreatePartitions(CreatePartitions {
            name: existing_name(&request.topic)?,
            new_total: request.total_partitions,
            assignments: Some(assignments(request.assignments)).filter(|given| !given.is_empty()),
            seed: rand::random(),
        });
        let version = self.change(&command, request.validate_only).await?;
        if assigned_partitions(&command).is_some() {
            self.record_choices().await;
        }
        Ok(v1::CreatePartitionsResponse {
            topic: self.topic(&request.topic),
            metadata_version: version.get(),
            // The broker adds the warnings.
            warnings: Vec::new(),
        })
    }

    /// Changes a topic's configuration.
    pub async fn alter(
        &self,
        request: v1::AlterConfigsRequest,
    ) -> Result<v1::AlterConfigsResponse, ApiError> {
        let command = Command::AlterTopicConfig(AlterTopicConfig {
            name: existing_name(&request.topic)?,
            set: with_plain_numbers(request.set),
            remove: request.unset,
        });
        let version = self.change(&command, request.validate_only).await?;
        let configs = self.topic(&request.topic).map_or_else(BTreeMap::new, |topic| topic.configs);
        Ok(v1::AlterConfigsResponse { configs, metadata_version: version.get(), warnings: Vec::new() })
    }

    /// Proposes the command, or only validates it. Returns the metadata version that contains the change.
    async fn change(&self, command: &Command, validate_only: bool) -> Result<MetadataVersion, ApiError> {
        let full = assigned_full_broker(&self.quorum.published().image(), command);
        if let Some(broker) = full {
            // Other errors come first, because a repeated request must find the topic that it has created.
            self.quorum.validate(command).await?;
            let message =
                format!("broker {broker} has a full disk; choose another broker, or free space there");
            return Err(ApiError::new(ErrorCode::PolicyViolation, message).with_field("assignments"));
        }
        if validate_only {
            self.quorum.validate(command).await?;
            return Ok(self.quorum.published().image().version());
        }
        let (version, _) = self.quorum.propose(command).await?;
        let image = self.quorum.published().image();
        if let Some((name, replicas)) = assigned_partitions(command)
            && let Some(topic) = image.topic(name.as_str())
        {
            let new = topic.partitions().skip(topic.partitions.len().saturating_sub(replicas.len()));
            self.balancer
                .note_assigned(new.map(|(partition, _)| TopicIdPartition { topic: topic.id, partition }));
        }
        Ok(version)
    }

    async fn record_choices(&self) {
        self.balancer.record_choices(|command| async move { self.quorum.propose(&command).await }).await;
    }

    /// The metadata version, if this same request has already created the topic.
    fn created_by(&self, name: &str, request_id: &str) -> Option<MetadataVersion> {
        let image = self.quorum.published().image();
        let is_its = image.topic(name)?.id.0[..8] == mark_of(request_id)?;
        is_its.then(|| image.version())
    }

    fn topic(&self, name: &str) -> Option<v1::Topic> {
        let image = self.quorum.published().image();
        image.topic(name).map(|topic: &Arc<TopicImage>| convert::topic(topic))
    }

    fn create_command(&self, topic: v1::NewTopic) -> Result<Command, ApiError> {
        let name = topic_name(&topic.name)?;
        if is_reserved(name.as_str()) {
            let message = format!(
                "\"{name}\" is the cluster's own topic, which it creates itself; choose another name"
            );
            return Err(ApiError::new(ErrorCode::InvalidTopicName, message).with_field("name"));
        }
        if !topic.assignments.is_empty() && (topic.partitions.is_some() || topic.replication_factor.is_some())
        {
            let message = "give either assignments or partitions and replication_factor, not both";
            return Err(ApiError::invalid("assignments", message));
        }
        if topic.request_id.chars().count() > MAX_REQUEST_ID_LEN {
            let message = format!("a request's id has at most {MAX_REQUEST_ID_LEN} characters");
            return Err(ApiError::invalid("request_id", message));
        }
        let mut id: [u8; 16] = rand::random();
        if let Some(mark) = mark_of(&topic.request_id) {
            id[..8].copy_from_slice(&mark);
        }
        let placement = if topic.assignments.is_empty() {
            let (partitions, replication_factor) = self.counts(&topic);
            PlacementSpec::Counts { partitions, replication_factor }
        } else {
            PlacementSpec::Explicit(assignments(topic.assignments))
        };
        Ok(Command::CreateTopic(CreateTopic {
            // Only the controller itself creates internal topics.
            internal: false,
            id: TopicId(id),
            placement,
            overrides: with_plain_numbers(topic.configs),
            seed: rand::random(),
            name,
        }))
    }
}

/// The topic, and the replicas of its new partitions, if the user has chosen them.
fn assigned_partitions(command: &Command) -> Option<(&TopicName, &[Vec<BrokerId>])> {
    match command {
        Command::CreateTopic(CreateTopic { name, placement: PlacementSpec::Explicit(replicas), .. })
        | Command::CreatePartitions(CreatePartitions { name, assignments: Some(replicas), .. }) => {
            Some((name, replicas.as_slice()))
        }
        _ => None,
    }
}

/// A broker with a full disk that the user has chosen for a new partition.
fn assigned_full_broker(image: &MetadataImage, command: &Command) -> Option<BrokerId> {
    let (_, replicas) = assigned_partitions(command)?;
    let is_full = |id: &BrokerId| image.balancer().short_of_space.get(id) == Some(&Shortage::Full);
    replicas.iter().flatten().copied().find(is_full)
}

/// Logs the oldest deleted topics if newer deletions have pushed them out of the metadata.
fn log_early_purges(before: &MetadataImage, after: &MetadataImage) {
    let is_purged = |id| after.deleted_topic(id).is_none() && after.topic_by_id(id).is_none();
    for purged in before.deleted_topics().take_while(|deleted| is_purged(deleted.topic.id)) {
        tracing::warn!(topic = %purged.topic.name, "a deleted topic was purged to make room for newer deletions");
    }
}

/// The first half of a topic's id. It depends on the request id, so that a repeated request can detect that
/// it has already created the topic. `None` without a request id. The second half is always random, so that a
/// topic id is never reused, whatever the caller sends.
fn mark_of(request_id: &str) -> Option<[u8; 8]> {
    // FNV-1a, because it gives the same result in every version. Only requests for the same topic name are
    // compared.
    let hash = |hash: u64, byte: u8| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
    let marked = request_id.bytes().fold(0xcbf2_9ce4_8422_2325, hash);
    (!request_id.is_empty()).then(|| marked.to_be_bytes())
}

/// Converts values with units, such as `7d`, to the plain numbers that the metadata stores.
fn with_plain_numbers(configs: impl IntoIterator<Item = (String, String)>) -> BTreeMap<String, String> {
    let plain = |(key, value): (String, String)| {
        let value = expand_unit(&key, &value);
        (key, value)
    };
    configs.into_iter().map(plain).collect()
}

fn topic_name(name: &str) -> Result<TopicName, ApiError> {
    TopicName::new(name)
        .map_err(|error| ApiError::new(ErrorCode::InvalidTopicName, error.to_string()).with_field("name"))
}

fn assignments(assignments: Vec<ReplicaAssignment>) -> Vec<Vec<BrokerId>> {
    assignments.into_iter().map(|one| broker_ids(one.broker_ids)).collect()
}
