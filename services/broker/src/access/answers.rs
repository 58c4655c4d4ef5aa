//! Removes from answers what the caller may not see.

use super::Access;
use thalweg_group_rules::classic::ConsumerSubscription;
use thalweg_proto::internal::v1::{ClassicReply, QueueReply};
use thalweg_proto::{ApiError, v1};
use thalweg_types::access::Operation::{Describe, Read};
use thalweg_types::access::Resource;
use thalweg_types::group::CONSUMER_PROTOCOL_TYPE;
use thalweg_types::{ErrorCode, TopicName};

/// An answer that may contain more than the caller may see.
pub trait FilteredAnswer {
    /// Removes what the caller may not see.
    ///
    /// Errors: `ACCESS_CHANGED` or `PERMISSION_DENIED` if the answer cannot be shortened.
    fn filter(&mut self, _: &Access) -> Result<(), ApiError> {
        Ok(())
    }
}

/// The answers that contain only what the request has named, or nothing about single resources.
macro_rules! complete {
    ($($answer:ident),+ $(,)?) => { $( impl FilteredAnswer for v1::$answer {} )+ };
}

complete! {
    CreateTopicsResponse, DeleteTopicsResponse, CreatePartitionsResponse, DescribeConfigsResponse,
    UndeleteTopicResponse, PurgeDeletedTopicResponse,
    AlterConfigsResponse, DeleteRecordsResponse, ElectLeadersResponse, ReassignPartitionsResponse,
    ListReassignmentsResponse, DrainBrokerResponse, UnregisterBrokerResponse, UnregisterCoordinatorResponse,
    DescribeBalancerResponse, AlterBalancerResponse,
    AddVoterResponse, RemoveVoterResponse, ListSetAsideResponse, RestoreSetAsideResponse, DeleteSetAsideResponse,
    RestoreStoredTopicResponse, RestoreStoredTopicsResponse, ClaimStoreResponse, SkipLostSegmentResponse,
    DescribeFeaturesResponse, UpgradeFeaturesResponse, DescribeBrokerResponse, ProduceResponse,
    InitProducerResponse, ListOffsetsResponse, JoinResponse, HeartbeatResponse, LeaveResponse,
    DeleteGroupsResponse, AddOffsetsResponse, EndTransactionResponse, AbortTransactionResponse,
    ResolveTransactionResponse,
    DescribeProducersResponse, CreateTokenResponse, ListTokensResponse, DeleteTokenResponse, AddAccessRulesResponse,
    RemoveAccessRulesResponse, ListAccessRulesResponse, AlterRolesResponse, ListRolesResponse, CheckAccessResponse,
    DescribeCallerResponse, SetQuotaResponse, ListQuotasResponse, CreateUserResponse, ListUsersResponse,
    SetPasswordResponse, DeleteUserResponse, LogoutResponse, DescribeUsageResponse, SettleResponse,
    ConfigureQueueResponse, RetryDeadRecordsResponse, ListDelayedRecordsResponse, CancelDelayedRecordsResponse,
    RescheduleDelayedRecordsResponse,
    RedriveDeadLettersResponse, GetDeadRecordResponse, DiscardDeadRecordsResponse,
    CreateRestorePointResponse, ListRestorePointsResponse, RestoreBackupResponse, DescribeRestoreResponse, CancelRestoreResponse,
    CreateMirrorResponse, AlterMirrorResponse, DescribeMirrorsResponse, PromoteMirrorResponse, RecopyMirrorTopicResponse,
    DeleteMirrorResponse,
    // The operation leaves out what the caller may not see: that changes the pages, or depends on the request.
    MetadataResponse,
    ListTopicsResponse,
    ListGroupsResponse,
    SearchResponse,
    DescribeDelaysResponse,
    ListDeadRecordsResponse,
    RegisterSchemaResponse, FindSchemaResponse, CheckSchemaResponse, GetSchemaResponse, GetSchemaVersionResponse,
    ListSchemaVersionsResponse, DeleteSchemaVersionsResponse, DescribeSubjectResponse, ConfigureSubjectResponse,
    DecodeRecordsResponse, EncodeValuesResponse, DescribeRegistryResponse, ImportSchemasResponse,
}

impl FilteredAnswer for QueueReply {}

impl FilteredAnswer for ClassicReply {
    /// The leader gets the subscriptions of the other members. It cannot assign a topic that it may not see.
    fn filter(&mut self, access: &Access) -> Result<(), ApiError> {
        let are_consumers = self.protocol_type == CONSUMER_PROTOCOL_TYPE;
        for member in
            self.members.iter_mut().filter(|member| are_consumers && member.member_id != self.member_id)
        {
            let Some(mut wanted) = ConsumerSubscription::decode(&member.metadata) else { continue };
            let named = wanted.topics.len() + wanted.owned.len();
            wanted.topics.retain(|topic| may_describe(access, topic));
            wanted.owned.retain(|(topic, _)| may_describe(access, topic));
            if wanted.topics.len() + wanted.owned.len() < named {
                member.metadata = wanted.encode();
            }
        }
        Ok(())
    }
}

fn may_describe(access: &Access, topic: &str) -> bool {
    access.may(Describe, Resource::topic(topic))
}

fn retain_topics(access: &Access, topics: &mut Vec<v1::TopicPartitions>) {
    topics.retain(|topic| may_describe(access, &topic.topic));
}

impl FilteredAnswer for v1::DescribeClusterResponse {
    /// Every client reads the endpoints of the brokers here. The problems name topics and folders.
    fn filter(&mut self, access: &Access) -> Result<(), ApiError> {
        if !access.may(Describe, Resource::CLUSTER) {
            self.problems.clear();
            self.security_warnings.clear();
            self.balancer_obstacles.clear();
            self.backup = None;
        }
        Ok(())
    }
}

/// Removes topics that the caller may not see. Those that the request has named get the same error, whether
/// or not they exist.
fn filter_topics(access: &Access, topics: &mut Vec<v1::DescribeTopicResult>, are_named: bool) {
    if matches!(access, Access::Unlimited) {
        return;
    }
    if !are_named {
        topics.retain(|topic| may_describe(access, &topic.name));
        return;
    }
    // A name that no topic can have gets the same answer from everyone. Clients name one to ask for the
    // brokers alone.
    for topic in topics.iter_mut().filter(|topic| TopicName::new(&topic.name).is_ok()) {
        if let Err(error) = access.check(Describe, Resource::topic(&topic.name)) {
            (topic.topic, topic.error) = (None, Some(error.to_proto()));
        }
    }
}

/// Removes topics from an answer that describes the brokers too.
pub fn filter_metadata(access: &Access, answer: &mut v1::MetadataResponse, are_named: bool) {
    filter_topics(access, &mut answer.topics, are_named);
}

impl FilteredAnswer for v1::DescribeTopicsResponse {
    /// If the request has named topics, the caller may see them.
    fn filter(&mut self, access: &Access) -> Result<(), ApiError> {
        filter_topics(access, &mut self.results, false);
        Ok(())
    }
}

impl FilteredAnswer for v1::ListStoredTopicsResponse {
    /// A topic whose description is damaged has no name. It could be the caller's.
    fn filter(&mut self, access: &Access) -> Result<(), ApiError> {
        self.topics.retain(|topic| topic.error.is_some() || may_describe(access, &topic.name));
        Ok(())
    }
}

impl FilteredAnswer for v1::ListDeletedTopicsResponse {
    fn filter(&mut self, access: &Access) -> Result<(), ApiError> {
        self.topics.retain(|topic| may_describe(access, &topic.name));
        Ok(())
    }
}

impl FilteredAnswer for v1::DescribeGroupsResponse {
    fn filter(&mut self, access: &Access) -> Result<(), ApiError> {
        for group in self.groups.iter_mut().filter_map(|result| result.group.as_mut()) {
            let all = group.partitions.len() + group.uncommitted.len();
            group.partitions.retain(|partition| may_describe(access, &partition.topic));
            group.uncommitted.retain(|partitions| may_describe(access, &partitions.topic));
            group.has_hidden_topics = group.partitions.len() + group.uncommitted.len() < all;
            for member in &mut group.members {
                // The broker cannot tell which topics these bytes name.
                if access.reader().is_some_and(|reader| !reader.is_super_user) {
                    (member.classic_metadata, member.classic_assignment) = Default::default();
                }
                retain_topics(access, &mut member.assigned);
                retain_topics(access, &mut member.target);
                if let Some(wanted) = &mut member.subscription {
                    wanted.topics.retain(|topic| may_describe(access, topic));
                }
            }
        }
        Ok(())
    }
}

impl FilteredAnswer for v1::DescribeQueueResponse {
    fn filter(&mut self, access: &Access) -> Result<(), ApiError> {
        let all = self.partitions.len();
        self.partitions.retain(|partition| may_describe(access, &partition.topic));
        if self.partitions.len() < all {
            // The whole backlog would tell of hidden topics, and a part of it would mislead an autoscaler.
            self.backlog = None;
        }
        self.workers.iter_mut().for_each(|worker| worker.topics.retain(|topic| may_describe(access, topic)));
        Ok(())
    }
}

impl FilteredAnswer for v1::ReceiveResponse {
    /// The caller may have lost a right or its credential while the call waited for records.
    fn filter(&mut self, access: &Access) -> Result<(), ApiError> {
        access.check_topics(Read, self.deliveries.iter().map(|delivery| &delivery.topic))
    }
}

impl FilteredAnswer for v1::FetchOffsetsResponse {
    fn filter(&mut self, access: &Access) -> Result<(), ApiError> {
        self.offsets.retain(|offset| may_describe(access, &offset.topic));
        Ok(())
    }
}

impl FilteredAnswer for v1::ConfigureGroupResponse {
    fn filter(&mut self, access: &Access) -> Result<(), ApiError> {
        self.offsets.retain(|offset| may_describe(access, &offset.topic));
        Ok(())
    }
}

impl FilteredAnswer for v1::CommitOffsetsResponse {
    /// With a cursor, the answer names the topics.
    fn filter(&mut self, access: &Access) -> Result<(), ApiError> {
        self.results.retain(|result| may_describe(access, &result.topic));
        Ok(())
    }
}

impl FilteredAnswer for v1::DeleteOffsetsResponse {
    fn filter(&mut self, access: &Access) -> Result<(), ApiError> {
        self.results.retain(|result| may_describe(access, &result.topic));
        Ok(())
    }
}

impl FilteredAnswer for v1::ResetOffsetsResponse {
    fn filter(&mut self, access: &Access) -> Result<(), ApiError> {
        self.results.retain(|result| may_describe(access, &result.topic));
        Ok(())
    }
}

impl FilteredAnswer for v1::ListTransactionsResponse {
    fn filter(&mut self, access: &Access) -> Result<(), ApiError> {
        let may_see = |id: &str| access.may(Describe, Resource::transactional_id(id));
        self.transactions.retain(|transaction| may_see(&transaction.transactional_id));
        Ok(())
    }
}

impl FilteredAnswer for v1::DescribeTransactionsResponse {
    fn filter(&mut self, access: &Access) -> Result<(), ApiError> {
        for transaction in &mut self.transactions {
            retain_topics(access, &mut transaction.partitions);
        }
        Ok(())
    }
}

impl FilteredAnswer for v1::FetchResponse {
    /// The caller may have lost a right or its credential while the call waited for records.
    fn filter(&mut self, access: &Access) -> Result<(), ApiError> {
        access.check_topics(Read, self.partitions.iter().map(|data| &data.topic))
    }
}

impl FilteredAnswer for v1::PollResponse {
    fn filter(&mut self, access: &Access) -> Result<(), ApiError> {
        self.partitions.iter().try_for_each(|data| check_delivery(access, &data.topic))?;
        for topics in [&mut self.assigned, &mut self.revoking, &mut self.lost] {
            retain_topics(access, topics);
        }
        // A client can put any topic's id into its cursor.
        self.skipped.retain(|skipped| may_describe(access, &skipped.topic));
        Ok(())
    }
}

impl FilteredAnswer for v1::SubscribeResponse {
    fn filter(&mut self, access: &Access) -> Result<(), ApiError> {
        match &self.event {
            Some(v1::subscribe_response::Event::Records(data)) => check_delivery(access, &data.topic),
            _ => Ok(()),
        }
    }
}

/// Checks the topic of records that a group member gets. The coordinator assigns no partitions that the
/// member may not read, but it learns of changed rules a little later or earlier than this broker.
///
/// Errors: `ACCESS_CHANGED`. The client tries again, and by then the coordinator has assigned other
/// partitions.
fn check_delivery(access: &Access, topic: &str) -> Result<(), ApiError> {
    access.check(Read, Resource::topic(topic)).map_err(|error| match error.code {
        ErrorCode::PermissionDenied => {
            let message = "the caller's rights have changed; try again to get other partitions";
            ApiError::new(ErrorCode::AccessChanged, message)
        }
        _ => error,
    })
}
