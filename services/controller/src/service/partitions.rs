//! Elects leaders and moves partitions.

use super::{broker_ids, check_count, existing_name, note, unexpected};
use crate::balancer::{Balancer, Cause, Move, View};
use crate::quorum::Quorum;
use crate::recovery::Recoveries;
use std::sync::Arc;
use thalweg_metadata::balance::{check_room, obstacle};
use thalweg_metadata::command::{ElectLeaders, PartitionMove, ReassignPartitions};
use thalweg_metadata::{Command, Response as Applied};
use thalweg_proto::{ApiError, v1};
use thalweg_types::limits::{MAX_ELECTIONS, MAX_PARTITION_CHANGES, MAX_REPLICATION_FACTOR};
use thalweg_types::{BrokerId, ErrorCode, MetadataVersion, PartitionId, TopicIdPartition, TopicPartition};

/// Maximum number of reassignments in one answer.
const MAX_REASSIGNMENTS_TOLD: usize = 10_000;

/// Changes of partitions. Runs on the leader.
pub struct Partitions {
    quorum: Quorum,
    recoveries: Recoveries,
    balancer: Arc<Balancer>,
}

impl Partitions {
    /// Changes the metadata of this group.
    pub fn new(quorum: Quorum, recoveries: Recoveries, balancer: Arc<Balancer>) -> Partitions {
        Partitions { quorum, recoveries, balancer }
    }

    /// Elects leaders for partitions.
    pub async fn elect(
        &self,
        request: v1::ElectLeadersRequest,
    ) -> Result<v1::ElectLeadersResponse, ApiError> {
        if request.partitions.len() > MAX_ELECTIONS {
            let message = format!("at most {MAX_ELECTIONS} partitions can be named; name none for all");
            return Err(ApiError::invalid("partitions", message));
        }
        let named = |at: v1::TopicPartition| {
            Ok(TopicPartition::new(existing_name(&at.topic)?, PartitionId(at.partition)))
        };
        let partitions = request.partitions.into_iter().map(named).collect::<Result<Vec<_>, ApiError>>()?;
        // For partitions without an ISR, choose the best replica that has reported, not any replica.
        let recovered = match request.unclean {
            true => self.recoveries.elect_unclean(&partitions).await?,
            false => Vec::new(),
        };
        let command = Command::ElectLeaders(ElectLeaders { partitions, unclean: request.unclean });
        let (version, Applied::Elected(mut elected)) = self.quorum.propose(&command).await? else {
            return Err(unexpected("an election"));
        };
        elected.extend(recovered);
        if request.unclean && !elected.is_empty() {
            tracing::warn!(partitions = elected.len(), "leaders elected that may lack records, as asked");
        }
        let told = |at: TopicPartition| v1::TopicPartition {
            topic: at.topic.to_string(),
            partition: at.partition.get(),
        };
        Ok(v1::ElectLeadersResponse {
            elected: elected.into_iter().map(told).collect(),
            metadata_version: version.get(),
        })
    }

    /// Changes the replicas of partitions. Each partition succeeds or fails on its own.
    pub async fn reassign(
        &self,
        request: v1::ReassignPartitionsRequest,
    ) -> Result<v1::ReassignPartitionsResponse, ApiError> {
        let _changing = self.balancer.lock_changes().await;
        if request.add_replicas.is_some() {
            return crate::add_replicas::add(&self.quorum, &self.balancer, request).await;
        }
        check_count(request.reassignments.len(), MAX_PARTITION_CHANGES, "reassignments")?;
        let single = request.reassignments.len() == 1;
        let mut parsed: Vec<_> = request.reassignments.iter().map(partition_move).collect();
        let (parsed, view) = self
            .balancer
            .with_view(move |view| {
                refuse_without_room(&view, &mut parsed);
                (parsed, view)
            })
            .await?;
        let moves: Vec<PartitionMove> = parsed.iter().flatten().cloned().collect();
        let outcomes: Vec<Option<ApiError>> = parsed.into_iter().map(Result::err).collect();
        let mut version = view.image.version();
        let mut applied = Vec::new();
        if !moves.is_empty() {
            let command = Command::ReassignPartitions(ReassignPartitions { moves: moves.clone() });
            let response = if request.validate_only {
                self.quorum.validate(&command).await?
            } else {
                let (applied_at, response) = self.quorum.propose(&command).await?;
                version = applied_at;
                response
            };
            let Applied::Moves(results) = response else { return Err(unexpected("a reassignment")) };
            applied = results;
        }
        if !request.validate_only {
            let accepted = moves.iter().zip(&applied).filter(|(_, result)| result.is_ok());
            accepted.for_each(|(one, _)| self.note_manual(&view, one));
            self.balancer.record_choices(|command| async move { self.quorum.propose(&command).await }).await;
        }
        let mut applied = applied.into_iter();
        let image = self.quorum.published().image();
        let obstacle = |one: &v1::PartitionReassignment| {
            obstacle(&image, image.topic(&one.topic)?.partition(PartitionId(one.partition))?)
        };
        let (mut results, mut metadata_version) = (Vec::with_capacity(outcomes.len()), 0);
        for (one, refused) in request.reassignments.into_iter().zip(outcomes) {
            let outcome: Result<MetadataVersion, ApiError> = match refused {
                Some(error) => Err(error),
                None => match applied.next() {
                    Some(Ok(())) => Ok(version),
                    Some(Err(refusal)) => Err(refusal.into()),
                    None => Err(unexpected("a reassignment")),
                },
            };
            let error = note(outcome, &mut metadata_version, single)?;
            let obstacle = if error.is_none() { obstacle(&one).unwrap_or_default() } else { String::new() };
            results.push(v1::ReassignResult { topic: one.topic, partition: one.partition, error, obstacle });
        }
        Ok(v1::ReassignPartitionsResponse { results, metadata_version, extended_partitions: 0 })
    }

    /// Tells the balancer of a user's move or cancellation, so that the balancer does not undo it.
    fn note_manual(&self, view: &View, one: &PartitionMove) {
        let Some(topic) = view.image.topic(one.partition.topic.as_str()) else { return };
        self.balancer
            .note_assigned([TopicIdPartition { topic: topic.id, partition: one.partition.partition }]);
        if let Some(to) = &one.replicas
            && let Some((at, change)) =
                Move::of(&view.image, &view.reports, &one.partition, to, Cause::Manual)
        {
            self.balancer.note_move(at, change);
        }
    }

    /// Lists the running reassignments.
    pub async fn reassignments(
        &self,
        request: v1::ListReassignmentsRequest,
    ) -> Result<v1::ListReassignmentsResponse, ApiError> {
        let image = self.quorum.current_image().await?;
        let asked =
            |name: &str| request.topics.is_empty() || request.topics.iter().any(|topic| topic == name);
        let ids = |brokers: &[BrokerId]| brokers.iter().map(|id| id.get()).collect();
        let after = (request.after_topic.as_str(), request.after_partition);
        let reassignments: Vec<_> = image
            .topics()
            .filter(|topic| asked(topic.name.as_str()))
            .flat_map(|topic| topic.partitions().map(move |(index, partition)| (topic, index, partition)))
            .filter(|(_, _, partition)| !partition.adding.is_empty() || !partition.removing.is_empty())
            .filter(|(topic, index, _)| (topic.name.as_str(), index.get()) > after)
            .take(MAX_REASSIGNMENTS_TOLD)
            .map(|(topic, index, partition)| v1::Reassignment {
                topic: topic.name.to_string(),
                partition: index.get(),
                replicas: ids(&partition.replicas),
                adding_replicas: ids(&partition.adding),
                removing_replicas: ids(&partition.removing),
                log_bytes: None,
                lag: None,
                obstacle: self.balancer.obstacle_of(&image, &TopicPartition::new(topic.name.clone(), index)),
            })
            .collect();
        Ok(v1::ListReassignmentsResponse {
            truncated: reassignments.len() == MAX_REASSIGNMENTS_TOLD,
            reassignments,
        })
    }
}

/// Replaces each move that would fill a disk with an error.
fn refuse_without_room(view: &View, parsed: &mut [Result<PartitionMove, ApiError>]) {
    let moves: Vec<PartitionMove> = parsed.iter().flatten().cloned().collect();
    let filled = check_room(&view.image, &view.loads, &moves, view.now);
    for (one, broker) in parsed.iter_mut().filter(|one| one.is_ok()).zip(filled) {
        if let Some(broker) = broker {
            let message = format!(
                "the partition would fill the disk of broker {broker}; choose another broker, or free space there"
            );
            *one = Err(ApiError::new(ErrorCode::PolicyViolation, message).with_field("replicas"));
        }
    }
}

fn partition_move(one: &v1::PartitionReassignment) -> Result<PartitionMove, ApiError> {
    if one.replicas.len() > MAX_REPLICATION_FACTOR {
        let message = format!("a partition has at most {MAX_REPLICATION_FACTOR} replicas");
        return Err(ApiError::invalid("replicas", message));
    }
    Ok(PartitionMove {
        partition: TopicPartition::new(existing_name(&one.topic)?, PartitionId(one.partition)),
        replicas: Some(broker_ids(one.replicas.clone())).filter(|replicas| !replicas.is_empty()),
    })
}
