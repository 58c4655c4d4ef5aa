//! Consumer groups: list, describe and delete groups, and read or change their committed offsets.

use super::Admin;
use crate::client::MAX_CONTROL_MESSAGE;
use crate::consumer::{OffsetAndMetadata, ToCommit, by_topic, fetch_committed, to_proto};
use crate::proto::group_service_client::GroupServiceClient;
use crate::trace::Traced;
use crate::{ClientError, CommitError, proto};
use std::collections::BTreeMap;
use thalweg_proto::ApiError;
use thalweg_types::TopicPartition;

impl Admin {
    /// Lists the groups of the cluster, sorted by id. With `states`, only groups in one of these states; an
    /// empty slice selects all groups.
    pub async fn list_groups(
        &self,
        states: &[proto::GroupState],
    ) -> Result<Vec<proto::ListedGroup>, ClientError> {
        Ok(self.ask_for_groups(states, false, "").await?.groups)
    }

    /// Like [`list_groups`](Self::list_groups), but does not fail if partitions of `__consumer_offsets` have
    /// no leader. `missing_shards` names the partitions whose groups are missing.
    pub async fn list_available_groups(
        &self,
        states: &[proto::GroupState],
    ) -> Result<proto::ListGroupsResponse, ClientError> {
        self.ask_for_groups(states, true, "").await
    }

    /// Like [`list_available_groups`](Self::list_available_groups), for the groups that have a committed offset or
    /// an assigned partition of this topic.
    pub async fn list_groups_of_topic(
        &self,
        topic: &str,
        states: &[proto::GroupState],
    ) -> Result<proto::ListGroupsResponse, ClientError> {
        self.ask_for_groups(states, true, topic).await
    }

    async fn ask_for_groups(
        &self,
        states: &[proto::GroupState],
        allow_partial: bool,
        topic: &str,
    ) -> Result<proto::ListGroupsResponse, ClientError> {
        let states = states.iter().map(|state| (*state).into()).collect();
        let request =
            proto::ListGroupsRequest { states, allow_partial, topic: topic.to_owned(), ..Default::default() };
        self.client
            .call(|channel| {
                let request = request.clone();
                async move { groups(channel).list_groups(request).await }
            })
            .await
    }

    /// Describes 1 to 1,000 groups. Returns one result for each id, in the order of `ids`: a description or
    /// an error.
    pub async fn describe_groups(&self, ids: &[String]) -> Result<Vec<proto::GroupResult>, ClientError> {
        let request = proto::DescribeGroupsRequest { group_ids: ids.to_vec() };
        let answer = self
            .client
            .call(|channel| {
                let request = request.clone();
                async move { groups(channel).describe_groups(request).await }
            })
            .await?;
        Ok(answer.groups)
    }

    /// Describes one group: members, partitions, committed offsets and lag. Fails with `UNKNOWN_GROUP` if the
    /// group does not exist.
    pub async fn describe_group(&self, id: &str) -> Result<proto::GroupDescription, ClientError> {
        let result = self.describe_groups(&[id.to_owned()]).await?.into_iter().next();
        let result = result.ok_or(ClientError::Protocol("an answer has no result"))?;
        match (result.group, result.error) {
            (_, Some(error)) => Err(ApiError::from_proto(&error).into()),
            (Some(group), None) => Ok(group),
            (None, None) => Err(ClientError::Protocol("a group has neither a description nor an error")),
        }
    }

    /// Lets a group without members skip the records that fail a filter, and creates the group if necessary. An empty
    /// filter lets all records pass. Returns the committed offsets, from which the filter applies.
    ///
    /// A group with a filter refuses a [`Consumer`](crate::Consumer), which fetches whole batches.
    pub async fn set_group_filter(
        &self,
        id: &str,
        filter: &str,
    ) -> Result<Vec<proto::CommittedOffset>, ClientError> {
        let request =
            &proto::ConfigureGroupRequest { group_id: id.to_owned(), filter: Some(filter.to_owned()) };
        let configure = |channel| async move { groups(channel).configure_group(request.clone()).await };
        Ok(self.client.call(configure).await?.offsets)
    }

    /// Deletes 1 to 1,000 groups with their committed offsets. Returns one result for each id, in the order
    /// of `ids`.
    pub async fn delete_groups(&self, ids: &[String]) -> Result<Vec<proto::GroupResult>, ClientError> {
        let request = proto::DeleteGroupsRequest { group_ids: ids.to_vec() };
        let answer = self
            .client
            .call(|channel| {
                let request = request.clone();
                async move { groups(channel).delete_groups(request).await }
            })
            .await?;
        Ok(answer.results)
    }

    /// Deletes a group with its committed offsets. Fails with `UNKNOWN_GROUP`, or with `GROUP_NOT_EMPTY`
    /// while the group has members.
    pub async fn delete_group(&self, id: &str) -> Result<(), ClientError> {
        super::only(self.delete_groups(&[id.to_owned()]).await?, |result| result.error)
    }

    /// Deletes committed offsets of a group. The group must have no members. A topic without partitions
    /// selects all its partitions. Returns one result for each partition that was named or had an offset.
    pub async fn delete_offsets(
        &self,
        group: &str,
        topics: Vec<proto::TopicPartitions>,
    ) -> Result<Vec<proto::CommitResult>, ClientError> {
        let request = proto::DeleteOffsetsRequest { group_id: group.to_owned(), topics };
        let answer = self
            .client
            .call(|channel| {
                let request = request.clone();
                async move { groups(channel).delete_offsets(request).await }
            })
            .await?;
        Ok(answer.results)
    }

    /// Resets the committed offsets of a group, or only shows the new offsets. The group must have no
    /// members.
    pub async fn reset_offsets(
        &self,
        request: proto::ResetOffsetsRequest,
    ) -> Result<Vec<proto::ResetResult>, ClientError> {
        let answer = self
            .client
            .call(|channel| {
                let request = request.clone();
                async move { groups(channel).reset_offsets(request).await }
            })
            .await?;
        Ok(answer.results)
    }

    /// Commits offsets for a group that has no members, for example for a program that assigns its partitions
    /// itself.
    pub async fn commit_offsets(
        &self,
        group: &str,
        offsets: &[(TopicPartition, OffsetAndMetadata)],
    ) -> Result<(), CommitError> {
        let offset = |(at, what): &(TopicPartition, OffsetAndMetadata)| {
            to_proto(at, &ToCommit { topic_id: None, what: what.clone() })
        };
        let request = proto::CommitOffsetsRequest {
            group_id: group.to_owned(),
            offsets: offsets.iter().map(offset).collect(),
            ..Default::default()
        };
        let answer = self
            .client
            .call(|channel| {
                let request = request.clone();
                async move { groups(channel).commit_offsets(request).await }
            })
            .await?;
        if answer.results.len() != offsets.len() {
            return Err(ClientError::Protocol("a commit has another number of results").into());
        }
        let failures = offsets
            .iter()
            .zip(answer.results)
            .filter_map(|((at, _), result)| Some((at.clone(), ApiError::from_proto(&result.error?))));
        let failures: Vec<_> = failures.collect();
        if failures.is_empty() { Ok(()) } else { Err(CommitError::Partitions(failures)) }
    }

    /// Returns the group's committed offsets of these partitions. An empty slice selects all partitions with
    /// an offset.
    pub async fn committed_offsets(
        &self,
        group: &str,
        partitions: &[TopicPartition],
    ) -> Result<BTreeMap<TopicPartition, OffsetAndMetadata>, ClientError> {
        let request = proto::FetchOffsetsRequest {
            group_id: group.to_owned(),
            topics: by_topic(partitions.iter().map(|at| (at, None))),
            ..Default::default()
        };
        fetch_committed(&self.client, request).await
    }
}

fn groups(channel: Traced) -> GroupServiceClient<Traced> {
    GroupServiceClient::new(channel).max_decoding_message_size(MAX_CONTROL_MESSAGE)
}
