//! [`Groups`]: the calls about consumer groups.

use crate::member_streams::MemberStreams;
use crate::watches::Watches;
use crate::{call, classic, filter, in_transaction, list, member, options, poll, reset, subscribe};
use std::sync::Arc;
use thalweg_cluster_logs::caller::Caller;
use thalweg_cluster_logs::hooks::TransactionHook;
use thalweg_cluster_logs::stream::MessageStream;
use thalweg_cluster_logs::{BrokerContext, CallFuture, ClusterLogs, LocalBroker};
use thalweg_coordinator_client::Coordinators;
use thalweg_proto::internal::v1::MirroredOffsets;
use thalweg_proto::internal::v1::{ClassicCall, ClassicReply};
use thalweg_proto::v1;
use thalweg_runtime::byte_budget::Charge;

/// Serves the calls about consumer groups on one broker.
///
/// The broker checks a client's permissions for a request before these calls. If a call returns a [`Charge`],
/// keep it as long as the response.
pub struct Groups {
    pub(crate) context: BrokerContext,
    pub(crate) local: Arc<LocalBroker>,
    pub(crate) logs: Arc<ClusterLogs>,
    pub(crate) coordinators: Arc<dyn Coordinators>,
    pub(crate) transactions: Arc<dyn TransactionHook>,
    /// The members that have a Subscribe stream here.
    pub(crate) member_streams: MemberStreams,
    /// The watched partitions of members that poll.
    pub(crate) watches: Arc<Watches>,
}

impl Groups {
    /// Creates the feature. Starts no task.
    pub fn new(
        local: Arc<LocalBroker>,
        logs: Arc<ClusterLogs>,
        coordinators: Arc<dyn Coordinators>,
        transactions: Arc<dyn TransactionHook>,
    ) -> Groups {
        let watches = Watches::new(Arc::clone(&logs), Arc::clone(&local.session_memory));
        Groups {
            context: local.context.clone(),
            local,
            logs,
            coordinators,
            transactions,
            member_streams: MemberStreams::default(),
            watches: Arc::new(watches),
        }
    }

    /// Serves Join.
    pub fn join<'a>(
        &'a self,
        caller: &'a Caller,
        request: v1::JoinRequest,
    ) -> CallFuture<'a, v1::JoinResponse> {
        Box::pin(poll::join(self, caller, request))
    }

    /// Serves Poll.
    pub fn poll<'a>(
        &'a self,
        caller: &'a Caller,
        request: v1::PollRequest,
    ) -> CallFuture<'a, (v1::PollResponse, Charge)> {
        Box::pin(poll::poll(self, caller, request))
    }

    /// Serves Heartbeat.
    pub fn heartbeat<'a>(
        &'a self,
        caller: &'a Caller,
        request: v1::HeartbeatRequest,
    ) -> CallFuture<'a, v1::HeartbeatResponse> {
        Box::pin(member::heartbeat(self, caller, request))
    }

    /// Serves Leave.
    pub fn leave<'a>(
        &'a self,
        caller: &'a Caller,
        request: v1::LeaveRequest,
    ) -> CallFuture<'a, v1::LeaveResponse> {
        Box::pin(member::leave(self, caller, request))
    }

    /// Serves CommitOffsets.
    pub fn commit_offsets<'a>(
        &'a self,
        caller: &'a Caller,
        request: v1::CommitOffsetsRequest,
    ) -> CallFuture<'a, (v1::CommitOffsetsResponse, Charge)> {
        Box::pin(member::commit_at_once(self, caller, request))
    }

    /// Gives a group the offsets that a mirror has copied, unless it has moved to this cluster.
    pub fn mirror_offsets<'a>(
        &'a self,
        caller: &'a Caller,
        request: v1::CommitOffsetsRequest,
        stage: MirroredOffsets,
    ) -> CallFuture<'a, v1::CommitOffsetsResponse> {
        Box::pin(call::restore(self, caller, request, None, stage))
    }

    /// Serves FetchOffsets.
    pub fn fetch_offsets<'a>(
        &'a self,
        caller: &'a Caller,
        request: v1::FetchOffsetsRequest,
    ) -> CallFuture<'a, (v1::FetchOffsetsResponse, Charge)> {
        Box::pin(member::fetch_offsets(self, caller, request))
    }

    /// Serves ListGroups.
    pub fn list_groups<'a>(
        &'a self,
        caller: &'a Caller,
        request: v1::ListGroupsRequest,
    ) -> CallFuture<'a, (v1::ListGroupsResponse, Charge)> {
        Box::pin(list::list(self, caller, request))
    }

    /// Serves DescribeGroups.
    pub fn describe_groups<'a>(
        &'a self,
        caller: &'a Caller,
        request: v1::DescribeGroupsRequest,
    ) -> CallFuture<'a, (v1::DescribeGroupsResponse, Charge)> {
        Box::pin(list::describe(self, caller, request))
    }

    /// Serves DeleteGroups.
    pub fn delete_groups<'a>(
        &'a self,
        caller: &'a Caller,
        request: v1::DeleteGroupsRequest,
    ) -> CallFuture<'a, (v1::DeleteGroupsResponse, Charge)> {
        Box::pin(list::delete(self, caller, request))
    }

    /// Serves DeleteOffsets.
    pub fn delete_offsets<'a>(
        &'a self,
        caller: &'a Caller,
        request: v1::DeleteOffsetsRequest,
    ) -> CallFuture<'a, (v1::DeleteOffsetsResponse, Charge)> {
        Box::pin(list::delete_offsets(self, caller, request))
    }

    /// Serves ResetOffsets.
    pub fn reset_offsets<'a>(
        &'a self,
        caller: &'a Caller,
        request: v1::ResetOffsetsRequest,
    ) -> CallFuture<'a, (v1::ResetOffsetsResponse, Charge)> {
        Box::pin(reset::reset(self, caller, request))
    }

    /// Serves ConfigureGroup.
    pub fn configure_group<'a>(
        &'a self,
        caller: &'a Caller,
        request: v1::ConfigureGroupRequest,
    ) -> CallFuture<'a, (v1::ConfigureGroupResponse, Charge)> {
        Box::pin(filter::configure(self, caller, request))
    }

    /// Serves AddOffsets.
    pub fn add_offsets<'a>(
        &'a self,
        caller: &'a Caller,
        request: v1::AddOffsetsRequest,
    ) -> CallFuture<'a, (v1::AddOffsetsResponse, Charge)> {
        Box::pin(in_transaction::add(self, caller, request))
    }

    /// Like [`add_offsets`](Self::add_offsets), for a transaction that may end without a new epoch. With
    /// `only_verifies`, the producer must have added the group to the transaction.
    pub fn add_offsets_in_epoch<'a>(
        &'a self,
        caller: &'a Caller,
        request: v1::AddOffsetsRequest,
        only_verifies: bool,
    ) -> CallFuture<'a, (v1::AddOffsetsResponse, Charge)> {
        Box::pin(in_transaction::add_in_shared_epoch(self, caller, request, only_verifies))
    }

    /// Serves one request of a member that uses Kafka's classic protocol.
    pub fn classic_step<'a>(
        &'a self,
        caller: &'a Caller,
        request: ClassicCall,
    ) -> CallFuture<'a, (ClassicReply, Charge)> {
        Box::pin(classic::step(self, caller, request))
    }

    /// Serves Subscribe in a new task.
    pub fn subscribe(
        self: Arc<Self>,
        caller: Caller,
        inbound: MessageStream<v1::SubscribeRequest>,
    ) -> MessageStream<v1::SubscribeResponse> {
        subscribe::serve(self, caller, inbound)
    }

    /// The topics that a subscription names and that do not exist.
    pub fn missing_topics(&self, subscription: &v1::GroupSubscription) -> Vec<String> {
        options::missing_topics(self, subscription)
    }
}
