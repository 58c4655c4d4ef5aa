//! Calls to the controllers on behalf of a client.

use super::link::ControllerLink;
use std::ops::Range;
use std::time::Duration;
use thalweg_controller_client::{Controllers, Repeat, timed};
use thalweg_proto::access::change_to_proto;
use thalweg_proto::internal::v1 as internal;
use thalweg_proto::{ApiError, v1};
use thalweg_types::access::AccessChange;
use thalweg_types::{BrokerId, ErrorCode, MetadataVersion};

macro_rules! forwarded {
    ($( $(#[$doc:meta])* $name:ident($request:ident) -> $response:ident; )*) => {
        $(
            $(#[$doc])*
            pub async fn $name(&self, request: v1::$request, within: Duration) -> Result<v1::$response, ApiError> {
                self.controllers().call(Repeat::IfRefused, within, |target| {
                    let mut client = Controllers::admin(&target.channel);
                    let request = timed(request.clone(), within);
                    async move { Ok(client.$name(request).await?.into_inner()) }
                })
                .await
            }
        )*
    };
}

impl ControllerLink {
    forwarded! {
        /// Creates topics.
        create_topics(CreateTopicsRequest) -> CreateTopicsResponse;
        /// Deletes topics.
        delete_topics(DeleteTopicsRequest) -> DeleteTopicsResponse;
        /// Brings a deleted topic back.
        undelete_topic(UndeleteTopicRequest) -> UndeleteTopicResponse;
        /// Ends the grace period of a deleted topic.
        purge_deleted_topic(PurgeDeletedTopicRequest) -> PurgeDeletedTopicResponse;
        /// Adds partitions to a topic.
        create_partitions(CreatePartitionsRequest) -> CreatePartitionsResponse;
        /// Changes a topic's configuration.
        alter_configs(AlterConfigsRequest) -> AlterConfigsResponse;
        /// Moves leaderships to other replicas.
        elect_leaders(ElectLeadersRequest) -> ElectLeadersResponse;
        /// Changes the replicas of partitions.
        reassign_partitions(ReassignPartitionsRequest) -> ReassignPartitionsResponse;
        /// Moves all replicas and leaderships away from a broker.
        drain_broker(DrainBrokerRequest) -> DrainBrokerResponse;
        /// Describes the balancer.
        describe_balancer(DescribeBalancerRequest) -> DescribeBalancerResponse;
        /// Pauses, resumes or throttles the balancer.
        alter_balancer(AlterBalancerRequest) -> AlterBalancerResponse;
        /// Removes a broker from the metadata.
        unregister_broker(UnregisterBrokerRequest) -> UnregisterBrokerResponse;
        /// Removes a coordinator from the metadata.
        unregister_coordinator(UnregisterCoordinatorRequest) -> UnregisterCoordinatorResponse;
        /// Adds a controller to the Raft group.
        add_voter(AddVoterRequest) -> AddVoterResponse;
        /// Removes a controller from the Raft group.
        remove_voter(RemoveVoterRequest) -> RemoveVoterResponse;
        /// Describes the feature level of the cluster, and the levels that each process supports.
        describe_features(DescribeFeaturesRequest) -> DescribeFeaturesResponse;
        /// Lists the data that was set aside.
        list_set_aside(ListSetAsideRequest) -> ListSetAsideResponse;
        /// Restores topics from data that was set aside.
        restore_set_aside(RestoreSetAsideRequest) -> RestoreSetAsideResponse;
        /// Deletes data that was set aside.
        delete_set_aside(DeleteSetAsideRequest) -> DeleteSetAsideResponse;
        /// Raises the feature level.
        upgrade_features(UpgradeFeaturesRequest) -> UpgradeFeaturesResponse;
    }

    /// Changes the ISR of partitions that this broker leads. Makes a single attempt; the caller decides about
    /// the next one. If an attempt gets no answer, it may still be applied later, even if a later attempt was
    /// refused.
    pub async fn alter_partitions(
        &self,
        request: internal::AlterPartitionsRequest,
        within: Duration,
    ) -> Result<internal::AlterPartitionsResponse, ApiError> {
        self.controllers()
            .call(Repeat::Not, within, |target| {
                let mut client = Controllers::client(&target.channel);
                let request = timed(request.clone(), within);
                async move { Ok(client.alter_partitions(request).await?.into_inner()) }
            })
            .await
    }

    /// Reports the data on this broker that the metadata does not list.
    pub async fn report_data(
        &self,
        request: internal::ReportDataRequest,
        within: Duration,
    ) -> Result<internal::ReportDataResponse, ApiError> {
        self.controllers()
            .call(Repeat::Safe, within, |target| {
                let mut client = Controllers::client(&target.channel);
                let request = timed(request.clone(), within);
                async move { Ok(client.report_data(request).await?.into_inner()) }
            })
            .await
    }

    /// Asks the controllers to elect other leaders for partitions that this broker leads and cannot serve. A
    /// partition keeps its leader if no other replica can lead it.
    pub async fn hand_over_partitions(
        &self,
        request: internal::HandOverPartitionsRequest,
        within: Duration,
    ) -> Result<internal::HandOverPartitionsResponse, ApiError> {
        self.controllers()
            .call(Repeat::Safe, within, |target| {
                let mut client = Controllers::client(&target.channel);
                let request = timed(request.clone(), within);
                async move { Ok(client.hand_over_partitions(request).await?.into_inner()) }
            })
            .await
    }

    /// Describes the Raft group as the preferred controller sees it, including the voters that do not answer
    /// the leading controller.
    pub async fn describe_quorum(
        &self,
        within: Duration,
    ) -> Result<internal::DescribeQuorumResponse, ApiError> {
        self.controllers()
            .call(Repeat::Safe, within, |target| {
                let mut client = Controllers::client(&target.channel);
                let request = internal::DescribeQuorumRequest { silent_voters: true, ..Default::default() };
                let request = timed(request, within);
                async move { Ok(client.describe_quorum(request).await?.into_inner()) }
            })
            .await
    }

    /// Creates the internal topic for transactions if it does not exist. Returns a version of the metadata
    /// that has the topic.
    pub async fn create_transactions_topic(&self, within: Duration) -> Result<MetadataVersion, ApiError> {
        let answer = self
            .controllers()
            .call(Repeat::Safe, within, |target| {
                let mut client = Controllers::client(&target.channel);
                let request = timed(internal::CreateTransactionsTopicRequest {}, within);
                async move { Ok(client.create_transactions_topic(request).await?.into_inner()) }
            })
            .await?;
        Ok(MetadataVersion(answer.metadata_version))
    }

    /// The same for the topic of the schema registry.
    pub async fn create_schemas_topic(
        &self,
        is_forced: bool,
        within: Duration,
    ) -> Result<MetadataVersion, ApiError> {
        let answer = self
            .controllers()
            .call(Repeat::Safe, within, |target| {
                let mut client = Controllers::client(&target.channel);
                let request = timed(internal::CreateSchemasTopicRequest { is_forced }, within);
                async move { Ok(client.create_schemas_topic(request).await?.into_inner()) }
            })
            .await?;
        Ok(MetadataVersion(answer.metadata_version))
    }

    /// The same for the topic of delayed records.
    pub async fn create_delayed_topic(&self, within: Duration) -> Result<MetadataVersion, ApiError> {
        let answer = self
            .controllers()
            .call(Repeat::Safe, within, |target| {
                let mut client = Controllers::client(&target.channel);
                let request = timed(internal::CreateDelayedTopicRequest {}, within);
                async move { Ok(client.create_delayed_topic(request).await?.into_inner()) }
            })
            .await?;
        Ok(MetadataVersion(answer.metadata_version))
    }

    /// Changes access rules, roles and tokens. Returns a version of the metadata that holds the changes.
    pub async fn change_access(
        &self,
        changes: &[AccessChange],
        within: Duration,
    ) -> Result<MetadataVersion, ApiError> {
        let changes = changes.iter().map(change_to_proto).collect();
        let request = internal::ChangeAccessRequest { changes };
        let answer = self
            .controllers()
            .call(Repeat::IfRefused, within, |target| {
                let mut client = Controllers::client(&target.channel);
                let request = timed(request.clone(), within);
                async move { Ok(client.change_access(request).await?.into_inner()) }
            })
            .await?;
        Ok(MetadataVersion(answer.metadata_version))
    }

    /// Allocates a block of producer ids that no other broker gets.
    pub async fn allocate_producer_ids(
        &self,
        me: BrokerId,
        within: Duration,
    ) -> Result<Range<i64>, ApiError> {
        let not_registered =
            || ApiError::new(ErrorCode::ControllerNotAvailable, "the broker is not registered yet; retry");
        let epoch = self.epoch().ok_or_else(not_registered)?;
        let request = internal::AllocateProducerIdsRequest { broker_id: me.get(), broker_epoch: epoch.get() };
        // If an answer is lost, its block is never used. There are enough ids for that.
        let block = self
            .controllers()
            .call(Repeat::Safe, within, |target| {
                let mut client = Controllers::client(&target.channel);
                let request = timed(request, within);
                async move { Ok(client.allocate_producer_ids(request).await?.into_inner()) }
            })
            .await
            .map_err(|error| match error.code {
                // This concerns the broker. The client that waits for an id can retry.
                ErrorCode::BrokerNotRegistered | ErrorCode::StaleBrokerEpoch => not_registered(),
                _ => error,
            })?;
        Ok(block.first_id..block.first_id.saturating_add(block.count.max(0).into()))
    }
}
