//! `AdminService`: sends changes to the controllers and waits until they are applied here. Answers queries
//! from this broker's metadata.

use super::{Listener, deadline};
use crate::access::Access;
use crate::node::Node;
use crate::read::list_offsets;
use crate::{describe, forward, reassignments};
use std::sync::Arc;
use std::time::Duration;
use thalweg_core::access::{Operation, Resource};
use thalweg_core::{ErrorCode, MetadataVersion};
use thalweg_partition::errors::unknown_topic;
use thalweg_proto::{ApiError, v1};
use tokio::time::Instant;
use tonic::{Request, Response, Status};

pub struct Admin {
    pub node: Arc<Node>,
    pub listener: Listener,
}

impl Admin {
    fn until<T>(&self, request: &Request<T>) -> Instant {
        self.node.until(deadline(request))
    }

    /// Waits until the partitions on this broker have applied that metadata version, so that the caller can
    /// use the change here at once.
    async fn wait_applied(&self, version: u64, until: Instant) -> Result<(), ApiError> {
        let mut versions = self.node.engine.replicas.watch();
        let wanted = MetadataVersion(version);
        let applied = tokio::select! {
            applied = versions.wait_for(|applied| *applied >= wanted) => applied.is_ok(),
            () = tokio::time::sleep_until(until) => false,
            () = self.node.engine.shutdown.triggered() => return Err(thalweg_partition::errors::shutting_down()),
        };
        if applied {
            return Ok(());
        }
        Err(ApiError::new(
            ErrorCode::RequestTimedOut,
            "the change was made, but this broker has not applied it in time; check the result before you retry",
        ))
    }

    /// Delays the answer to a change of many topics while producers have to wait for a processor.
    async fn pause_after_topics(&self, count: usize, until: Instant) {
        let pause = self.node.engine.bulk_reads.reserve_topics(count);
        if !pause.is_zero() {
            tokio::time::sleep(pause.min(time_left(until) / 2)).await;
        }
    }
}

fn time_left(until: Instant) -> Duration {
    until.saturating_duration_since(Instant::now())
}

impl Admin {
    pub async fn create_topics(
        &self,
        request: Request<v1::CreateTopicsRequest>,
    ) -> Result<Response<v1::CreateTopicsResponse>, Status> {
        let until = self.until(&request);
        let request = request.into_inner();
        let check_only = request.validate_only;
        let mut answer = self.node.controller.create_topics(request, time_left(until)).await?;
        if !check_only {
            self.wait_applied(answer.metadata_version, until).await?;
            self.pause_after_topics(answer.results.len(), until).await;
            // Describe the topics as they are at this moment: the leaders may have been elected after the
            // controller's answer.
            let image = self.node.engine.metadata.image();
            for result in &mut answer.results {
                if result.error.is_none()
                    && let Some(topic) = image.topic(&result.name)
                {
                    result.topic = Some(describe::topic(topic));
                }
            }
        }
        Ok(Response::new(answer))
    }

    pub async fn delete_topics(
        &self,
        request: Request<v1::DeleteTopicsRequest>,
    ) -> Result<Response<v1::DeleteTopicsResponse>, Status> {
        let until = self.until(&request);
        let request = request.into_inner();
        let check_only = request.validate_only;
        let answer = self.node.controller.delete_topics(request, time_left(until)).await?;
        if !check_only {
            self.wait_applied(answer.metadata_version, until).await?;
            self.pause_after_topics(answer.results.len(), until).await;
        }
        Ok(Response::new(answer))
    }

    pub async fn list_topics(
        &self,
        request: Request<v1::ListTopicsRequest>,
    ) -> Result<Response<v1::ListTopicsResponse>, Status> {
        let access = Access::of(request.extensions());
        let may_see = |topic: &str| access.may(Operation::Describe, Resource::topic(topic));
        Ok(Response::new(describe::list(&self.node.engine.metadata.image(), request.get_ref(), may_see)?))
    }

    pub async fn describe_topics(
        &self,
        request: Request<v1::DescribeTopicsRequest>,
    ) -> Result<Response<v1::DescribeTopicsResponse>, Status> {
        let names = request.into_inner().names;
        let image = self.node.engine.metadata.image();
        if let [name] = names.as_slice()
            && image.topic(name).is_none()
        {
            return Err(unknown_topic(name).into());
        }
        Ok(Response::new(v1::DescribeTopicsResponse { results: describe::topics(&image, &names)? }))
    }

    pub async fn create_partitions(
        &self,
        request: Request<v1::CreatePartitionsRequest>,
    ) -> Result<Response<v1::CreatePartitionsResponse>, Status> {
        let until = self.until(&request);
        let request = request.into_inner();
        let check_only = request.validate_only;
        let mut answer = self.node.controller.create_partitions(request, time_left(until)).await?;
        if !check_only {
            self.wait_applied(answer.metadata_version, until).await?;
            if let Some(topic) = &mut answer.topic
                && let Some(now) = self.node.engine.metadata.image().topic(&topic.name)
            {
                *topic = describe::topic(now);
            }
        }
        Ok(Response::new(answer))
    }

    pub async fn describe_configs(
        &self,
        request: Request<v1::DescribeConfigsRequest>,
    ) -> Result<Response<v1::DescribeConfigsResponse>, Status> {
        Ok(Response::new(describe::configs(&self.node.engine.metadata.image(), &request.get_ref().topic)?))
    }

    pub async fn alter_configs(
        &self,
        request: Request<v1::AlterConfigsRequest>,
    ) -> Result<Response<v1::AlterConfigsResponse>, Status> {
        let until = self.until(&request);
        let request = request.into_inner();
        let check_only = request.validate_only;
        let answer = self.node.controller.alter_configs(request, time_left(until)).await?;
        if !check_only {
            self.wait_applied(answer.metadata_version, until).await?;
        }
        Ok(Response::new(answer))
    }

    pub async fn delete_records(
        &self,
        request: Request<v1::DeleteRecordsRequest>,
    ) -> Result<Response<v1::DeleteRecordsResponse>, Status> {
        let until = self.until(&request);
        let (node, request) = (Arc::clone(&self.node), request.into_inner());
        let answer = match self.listener {
            Listener::Public => forward::scatter::delete_records(node, request, until).await?,
            Listener::Internal => list_offsets::delete_records(node, request).await?,
        };
        Ok(Response::new(answer))
    }

    pub async fn elect_leaders(
        &self,
        request: Request<v1::ElectLeadersRequest>,
    ) -> Result<Response<v1::ElectLeadersResponse>, Status> {
        let until = self.until(&request);
        let answer = self.node.controller.elect_leaders(request.into_inner(), time_left(until)).await?;
        self.wait_applied(answer.metadata_version, until).await?;
        Ok(Response::new(answer))
    }

    pub async fn reassign_partitions(
        &self,
        request: Request<v1::ReassignPartitionsRequest>,
    ) -> Result<Response<v1::ReassignPartitionsResponse>, Status> {
        let until = self.until(&request);
        let request = request.into_inner();
        let check_only = request.validate_only;
        let answer = self.node.controller.reassign_partitions(request, time_left(until)).await?;
        if !check_only {
            self.wait_applied(answer.metadata_version, until).await?;
        }
        Ok(Response::new(answer))
    }

    pub async fn list_reassignments(
        &self,
        request: Request<v1::ListReassignmentsRequest>,
    ) -> Result<Response<v1::ListReassignmentsResponse>, Status> {
        let until = self.until(&request);
        let (node, request) = (Arc::clone(&self.node), request.into_inner());
        let answer = match self.listener {
            Listener::Public => reassignments::list(node, &request, until).await?,
            Listener::Internal => reassignments::list_led_here(&node, &request)?,
        };
        Ok(Response::new(answer))
    }

    pub async fn drain_broker(
        &self,
        request: Request<v1::DrainBrokerRequest>,
    ) -> Result<Response<v1::DrainBrokerResponse>, Status> {
        let until = self.until(&request);
        let answer = self.node.controller.drain_broker(request.into_inner(), time_left(until)).await?;
        self.wait_applied(answer.metadata_version, until).await?;
        Ok(Response::new(answer))
    }

    pub async fn unregister_broker(
        &self,
        request: Request<v1::UnregisterBrokerRequest>,
    ) -> Result<Response<v1::UnregisterBrokerResponse>, Status> {
        let until = self.until(&request);
        let answer = self.node.controller.unregister_broker(request.into_inner(), time_left(until)).await?;
        self.wait_applied(answer.metadata_version, until).await?;
        Ok(Response::new(answer))
    }

    pub async fn unregister_coordinator(
        &self,
        request: Request<v1::UnregisterCoordinatorRequest>,
    ) -> Result<Response<v1::UnregisterCoordinatorResponse>, Status> {
        let until = self.until(&request);
        let answer =
            self.node.controller.unregister_coordinator(request.into_inner(), time_left(until)).await?;
        self.wait_applied(answer.metadata_version, until).await?;
        Ok(Response::new(answer))
    }

    pub async fn add_voter(
        &self,
        request: Request<v1::AddVoterRequest>,
    ) -> Result<Response<v1::AddVoterResponse>, Status> {
        let until = self.until(&request);
        Ok(Response::new(self.node.controller.add_voter(request.into_inner(), time_left(until)).await?))
    }

    pub async fn remove_voter(
        &self,
        request: Request<v1::RemoveVoterRequest>,
    ) -> Result<Response<v1::RemoveVoterResponse>, Status> {
        let until = self.until(&request);
        Ok(Response::new(self.node.controller.remove_voter(request.into_inner(), time_left(until)).await?))
    }

    pub async fn list_set_aside(
        &self,
        request: Request<v1::ListSetAsideRequest>,
    ) -> Result<Response<v1::ListSetAsideResponse>, Status> {
        let until = self.until(&request);
        Ok(Response::new(self.node.controller.list_set_aside(request.into_inner(), time_left(until)).await?))
    }

    pub async fn restore_set_aside(
        &self,
        request: Request<v1::RestoreSetAsideRequest>,
    ) -> Result<Response<v1::RestoreSetAsideResponse>, Status> {
        let until = self.until(&request);
        let answer = self.node.controller.restore_set_aside(request.into_inner(), time_left(until)).await?;
        self.wait_applied(answer.metadata_version, until).await?;
        Ok(Response::new(answer))
    }

    pub async fn delete_set_aside(
        &self,
        request: Request<v1::DeleteSetAsideRequest>,
    ) -> Result<Response<v1::DeleteSetAsideResponse>, Status> {
        let until = self.until(&request);
        Ok(Response::new(
            self.node.controller.delete_set_aside(request.into_inner(), time_left(until)).await?,
        ))
    }

    pub async fn describe_features(
        &self,
        request: Request<v1::DescribeFeaturesRequest>,
    ) -> Result<Response<v1::DescribeFeaturesResponse>, Status> {
        let until = self.until(&request);
        Ok(Response::new(
            self.node.controller.describe_features(request.into_inner(), time_left(until)).await?,
        ))
    }

    pub async fn upgrade_features(
        &self,
        request: Request<v1::UpgradeFeaturesRequest>,
    ) -> Result<Response<v1::UpgradeFeaturesResponse>, Status> {
        let until = self.until(&request);
        let answer = self.node.controller.upgrade_features(request.into_inner(), time_left(until)).await?;
        // The version is 0 if the upgrade was only checked.
        self.wait_applied(answer.metadata_version, until).await?;
        Ok(Response::new(answer))
    }
}
