//! Administration: sends changes to the controllers and waits until they are applied here. Answers queries
//! from this broker's metadata.

use super::growth::{self, Growth};
use super::{describe, reassignments};
use crate::access::{CallOrigin, Caller, Protocol};
use crate::controller::ControllerLink;
use crate::health::durability::{self, Durability};
use std::sync::Arc;
use std::time::Duration;
use thalweg_cluster_logs::local::{LocalBroker, time_left};
use thalweg_metadata::MetadataImage;
use thalweg_partition::errors::{set_aside_advice, unknown_topic};
use thalweg_proto::{ApiError, v1};
use thalweg_tiering::Tiering;
use thalweg_types::ErrorCode;
use thalweg_types::access::{Operation, Resource};
use thalweg_types::partitioner::PARTITION_COUNT_LEASE;
use tokio::time::Instant;

/// The time after which all producers use a new partition count: their lease, and half a second in which the other
/// brokers learn of the change.
const GROWTH_WAIT: Duration = PARTITION_COUNT_LEASE.saturating_add(Duration::from_millis(500));

/// The operations on topics, brokers and controllers.
pub struct Admin {
    pub(super) local: Arc<LocalBroker>,
    pub(super) controller: Arc<ControllerLink>,
    pub(super) tiering: Arc<Tiering>,
    pub(super) growth: Growth,
}

impl Admin {
    /// Delays the answer to a change of many topics while producers have to wait for a processor.
    async fn pause_after_topics(&self, count: usize, until: Instant) {
        let pause = self.local.engine.bulk_reads.reserve_topics(count);
        if !pause.is_zero() {
            tokio::time::sleep(pause.min(time_left(until) / 2)).await;
        }
    }

    /// Refuses the names of topics that are set aside. Many programs create their topics at each start, and would
    /// continue with an empty topic in place of the lost one.
    pub async fn create_topics(
        &self,
        caller: &Caller,
        mut request: v1::CreateTopicsRequest,
    ) -> Result<v1::CreateTopicsResponse, ApiError> {
        if !self.local.engine.metadata.image().was_recovered() {
            return self.create_free_topics(caller, request).await;
        }
        let set_aside = self.local.set_aside_topics().await;
        // The list can be a moment old. Meanwhile a topic may have been restored, and even deleted.
        let image = self.local.engine.metadata.snapshot();
        let is_set_aside = |name: &String| {
            let is_lost = |id| image.topic_by_id(id).is_none() && image.deleted_topic(id).is_none();
            image.topic(name).is_none() && set_aside.get(name).is_some_and(|topic| is_lost(topic.id))
        };
        let mut refused = Vec::new();
        for (index, v1::NewTopic { name, .. }) in request.topics.iter().enumerate() {
            if is_set_aside(name) {
                let error = ApiError::new(ErrorCode::TopicAlreadyExists, set_aside_advice(name));
                if request.topics.len() == 1 {
                    return Err(error);
                }
                let error = Some(error.to_proto());
                refused
                    .push((index, v1::CreateTopicResult { name: name.clone(), error, ..Default::default() }));
            }
        }
        for (index, _) in refused.iter().rev() {
            request.topics.remove(*index);
        }
        let mut answer = match request.topics.as_slice() {
            [] if !refused.is_empty() => v1::CreateTopicsResponse::default(),
            // The error of a single topic is that of its call.
            [v1::NewTopic { name, .. }] if !refused.is_empty() => {
                let name = name.clone();
                self.create_free_topics(caller, request).await.unwrap_or_else(|error| {
                    let result =
                        v1::CreateTopicResult { name, error: Some(error.to_proto()), ..Default::default() };
                    v1::CreateTopicsResponse { results: vec![result], ..Default::default() }
                })
            }
            _ => self.create_free_topics(caller, request).await?,
        };
        for (index, result) in refused {
            answer.results.insert(index.min(answer.results.len()), result);
        }
        Ok(answer)
    }

    async fn create_free_topics(
        &self,
        caller: &Caller,
        mut request: v1::CreateTopicsRequest,
    ) -> Result<v1::CreateTopicsResponse, ApiError> {
        request.topics.iter_mut().try_for_each(|topic| self.tiering.apply_default(&mut topic.configs))?;
        let until = self.local.until(caller.deadline);
        let check_only = request.validate_only;
        let mut answer = self.controller.create_topics(request.clone(), time_left(until)).await?;
        if !check_only {
            self.local.wait_applied(answer.metadata_version, until).await?;
            self.pause_after_topics(answer.results.len(), until).await;
        }
        let image = self.local.engine.metadata.image();
        for (result, wanted) in answer.results.iter_mut().zip(&request.topics) {
            if result.error.is_some() {
                continue;
            }
            result.warnings =
                Durability::of_new(&image, wanted, result.replication_factor).warnings(&result.name);
            // Describe the topics as they are at this moment: the leaders may have been elected after the
            // controller's answer.
            if !check_only && let Some(topic) = image.topic(&result.name) {
                result.topic =
                    Some(v1::Topic { warnings: result.warnings.clone(), ..describe::topic(topic) });
            }
        }
        if !check_only {
            durability::log(answer.results.iter().flat_map(|result| &result.warnings));
        }
        Ok(answer)
    }

    pub async fn delete_topics(
        &self,
        caller: &Caller,
        request: v1::DeleteTopicsRequest,
    ) -> Result<v1::DeleteTopicsResponse, ApiError> {
        let until = self.local.until(caller.deadline);
        let check_only = request.validate_only;
        let answer = self.controller.delete_topics(request, time_left(until)).await?;
        if !check_only {
            self.local.wait_applied(answer.metadata_version, until).await?;
            self.pause_after_topics(answer.results.len(), until).await;
        }
        Ok(answer)
    }

    pub async fn list_topics(
        &self,
        caller: &Caller,
        request: v1::ListTopicsRequest,
    ) -> Result<v1::ListTopicsResponse, ApiError> {
        let access = &caller.access;
        let may_see = |topic: &str| access.may(Operation::Describe, Resource::topic(topic));
        describe::list(&self.local.engine.metadata.image(), &request, may_see)
    }

    pub async fn describe_topics(
        &self,
        _: &Caller,
        request: v1::DescribeTopicsRequest,
    ) -> Result<v1::DescribeTopicsResponse, ApiError> {
        let names = request.names;
        let image = self.local.engine.metadata.image();
        if let [name] = names.as_slice()
            && image.topic(name).is_none()
        {
            return Err(self.local.engine.unknown_topic(name));
        }
        let mut results = describe::topics(&image, &names)?;
        describe::explain_missing(&self.local.engine, &mut results);
        for topic in results.iter_mut().filter_map(|result| result.topic.as_mut()) {
            add_warnings(&image, topic);
        }
        Ok(v1::DescribeTopicsResponse { results })
    }

    pub async fn create_partitions(
        &self,
        caller: &Caller,
        request: v1::CreatePartitionsRequest,
    ) -> Result<v1::CreatePartitionsResponse, ApiError> {
        let until = self.local.until(caller.deadline);
        let check_only = request.validate_only;
        // Kafka's protocol has no field for a consent or a warning, and its producers have no lease.
        let is_native = caller.protocol != Protocol::Kafka;
        let warnings = if is_native { self.check_growth(&request, until).await? } else { Vec::new() };
        let name = request.topic.clone();
        let mut answer = self.controller.create_partitions(request, time_left(until)).await?;
        answer.warnings = warnings;
        if !check_only {
            if !is_native || !answer.warnings.is_empty() {
                tracing::warn!(
                    topic = name,
                    "with new partitions, keys and message ids select other partitions"
                );
            }
            self.local.wait_applied(answer.metadata_version, until).await?;
            if is_native {
                tokio::time::sleep(GROWTH_WAIT).await;
            }
            if let Some(topic) = &mut answer.topic
                && let Some(now) = self.local.engine.metadata.image().topic(&topic.name)
            {
                *topic = describe::topic(now);
            }
        }
        if let Some(topic) = &mut answer.topic {
            add_warnings(&self.local.engine.metadata.image(), topic);
        }
        Ok(answer)
    }

    /// The guarantees that the new partitions break. Without `force`, any of them is an error.
    async fn check_growth(
        &self,
        request: &v1::CreatePartitionsRequest,
        until: Instant,
    ) -> Result<Vec<String>, ApiError> {
        if !request.validate_only && time_left(until) <= GROWTH_WAIT {
            let message =
                format!("adding partitions takes more than {GROWTH_WAIT:?}; give the call a later deadline");
            return Err(ApiError::new(ErrorCode::InvalidRequest, message));
        }
        // An invalid request gets its own error first.
        let trial = v1::CreatePartitionsRequest { validate_only: true, ..request.clone() };
        let valid = self.controller.create_partitions(trial, time_left(until)).await?;
        self.local.wait_applied(valid.metadata_version, until).await?;
        let image = self.local.engine.metadata.image();
        let topic = image.topic(&request.topic).ok_or_else(|| unknown_topic(&request.topic))?;
        // The change itself needs the rest of the time.
        let search_until = Instant::now() + time_left(until) / 4;
        let consequences = self.growth.consequences(topic, self.local.engine.clock.now(), search_until).await;
        if consequences.is_empty() || request.force {
            return Ok(consequences);
        }
        Err(growth::refusal(&request.topic, &consequences))
    }

    pub async fn describe_configs(
        &self,
        _: &Caller,
        request: v1::DescribeConfigsRequest,
    ) -> Result<v1::DescribeConfigsResponse, ApiError> {
        describe::configs(&self.local.engine.metadata.image(), &request.topic)
    }

    pub async fn alter_configs(
        &self,
        caller: &Caller,
        request: v1::AlterConfigsRequest,
    ) -> Result<v1::AlterConfigsResponse, ApiError> {
        self.tiering.check_settings(&request.set, "set")?;
        let until = self.local.until(caller.deadline);
        let check_only = request.validate_only;
        let mut answer = self.controller.alter_configs(request.clone(), time_left(until)).await?;
        if !check_only {
            self.local.wait_applied(answer.metadata_version, until).await?;
        }
        let image = self.local.engine.metadata.image();
        if let Some(topic) = image.topic(&request.topic) {
            answer.warnings = Durability::of(&image, topic).after(&request).warnings(&request.topic);
        }
        if !check_only {
            durability::log(answer.warnings.iter());
        }
        Ok(answer)
    }

    pub async fn elect_leaders(
        &self,
        caller: &Caller,
        request: v1::ElectLeadersRequest,
    ) -> Result<v1::ElectLeadersResponse, ApiError> {
        let until = self.local.until(caller.deadline);
        let answer = self.controller.elect_leaders(request, time_left(until)).await?;
        self.local.wait_applied(answer.metadata_version, until).await?;
        Ok(answer)
    }

    pub async fn reassign_partitions(
        &self,
        caller: &Caller,
        request: v1::ReassignPartitionsRequest,
    ) -> Result<v1::ReassignPartitionsResponse, ApiError> {
        let until = self.local.until(caller.deadline);
        let check_only = request.validate_only;
        let answer = self.controller.reassign_partitions(request, time_left(until)).await?;
        if !check_only {
            self.local.wait_applied(answer.metadata_version, until).await?;
        }
        Ok(answer)
    }

    pub async fn list_reassignments(
        &self,
        caller: &Caller,
        request: v1::ListReassignmentsRequest,
    ) -> Result<v1::ListReassignmentsResponse, ApiError> {
        let until = self.local.until(caller.deadline);
        let answer = match caller.source {
            CallOrigin::Client => reassignments::list(Arc::clone(&self.local), &request, until).await?,
            CallOrigin::Server { .. } => reassignments::list_led_here(&self.local, &request)?,
        };
        Ok(answer)
    }

    pub async fn drain_broker(
        &self,
        caller: &Caller,
        request: v1::DrainBrokerRequest,
    ) -> Result<v1::DrainBrokerResponse, ApiError> {
        let until = self.local.until(caller.deadline);
        let answer = self.controller.drain_broker(request, time_left(until)).await?;
        self.local.wait_applied(answer.metadata_version, until).await?;
        Ok(answer)
    }

    pub async fn describe_balancer(
        &self,
        caller: &Caller,
        request: v1::DescribeBalancerRequest,
    ) -> Result<v1::DescribeBalancerResponse, ApiError> {
        let until = self.local.until(caller.deadline);
        self.controller.describe_balancer(request, time_left(until)).await
    }

    pub async fn alter_balancer(
        &self,
        caller: &Caller,
        request: v1::AlterBalancerRequest,
    ) -> Result<v1::AlterBalancerResponse, ApiError> {
        let until = self.local.until(caller.deadline);
        let answer = self.controller.alter_balancer(request, time_left(until)).await?;
        self.local.wait_applied(answer.metadata_version, until).await?;
        Ok(answer)
    }

    pub async fn unregister_broker(
        &self,
        caller: &Caller,
        request: v1::UnregisterBrokerRequest,
    ) -> Result<v1::UnregisterBrokerResponse, ApiError> {
        let until = self.local.until(caller.deadline);
        let answer = self.controller.unregister_broker(request, time_left(until)).await?;
        self.local.wait_applied(answer.metadata_version, until).await?;
        Ok(answer)
    }

    pub async fn unregister_coordinator(
        &self,
        caller: &Caller,
        request: v1::UnregisterCoordinatorRequest,
    ) -> Result<v1::UnregisterCoordinatorResponse, ApiError> {
        let until = self.local.until(caller.deadline);
        let answer = self.controller.unregister_coordinator(request, time_left(until)).await?;
        self.local.wait_applied(answer.metadata_version, until).await?;
        Ok(answer)
    }

    pub async fn add_voter(
        &self,
        caller: &Caller,
        request: v1::AddVoterRequest,
    ) -> Result<v1::AddVoterResponse, ApiError> {
        let until = self.local.until(caller.deadline);
        self.controller.add_voter(request, time_left(until)).await
    }

    pub async fn remove_voter(
        &self,
        caller: &Caller,
        request: v1::RemoveVoterRequest,
    ) -> Result<v1::RemoveVoterResponse, ApiError> {
        let until = self.local.until(caller.deadline);
        self.controller.remove_voter(request, time_left(until)).await
    }

    pub async fn describe_features(
        &self,
        caller: &Caller,
        request: v1::DescribeFeaturesRequest,
    ) -> Result<v1::DescribeFeaturesResponse, ApiError> {
        let until = self.local.until(caller.deadline);
        self.controller.describe_features(request, time_left(until)).await
    }

    pub async fn upgrade_features(
        &self,
        caller: &Caller,
        request: v1::UpgradeFeaturesRequest,
    ) -> Result<v1::UpgradeFeaturesResponse, ApiError> {
        let until = self.local.until(caller.deadline);
        let answer = self.controller.upgrade_features(request, time_left(until)).await?;
        // The version is 0 if the upgrade was only checked.
        self.local.wait_applied(answer.metadata_version, until).await?;
        Ok(answer)
    }
}

/// Adds the warnings about a topic's durability to its description.
fn add_warnings(image: &MetadataImage, described: &mut v1::Topic) {
    if let Some(topic) = image.topic(&described.name) {
        described.warnings = Durability::of(image, topic).warnings(&described.name);
    }
}
