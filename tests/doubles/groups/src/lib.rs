//! [`MemoryGroups`]: the committed offsets of groups in memory, for tests that have no coordinator.
#![forbid(unsafe_code)]

mod state;

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::future::ready;
use thalweg_cluster_logs::CallFuture;
use thalweg_cluster_logs::caller::Caller;
use thalweg_offset_import::GroupStore;
use thalweg_proto::internal::v1::MirroredOffsets;
use thalweg_proto::{ApiError, v1};
use thalweg_types::ErrorCode;

/// The offsets of one group, by topic and partition.
type Offsets = BTreeMap<(String, i32), i64>;

/// Groups without members. They take every offset. There are no queues.
#[derive(Default)]
pub struct MemoryGroups {
    groups: Mutex<BTreeMap<String, Offsets>>,
    failures: Mutex<BTreeMap<String, ApiError>>,
}

impl MemoryGroups {
    /// Commits an offset.
    pub fn set(&self, group: &str, topic: &str, partition: i32, offset: i64) {
        self.groups.lock().entry(group.to_owned()).or_default().insert((topic.to_owned(), partition), offset);
    }

    /// The committed offset, if there is one.
    pub fn get(&self, group: &str, topic: &str, partition: i32) -> Option<i64> {
        self.groups.lock().get(group)?.get(&(topic.to_owned(), partition)).copied()
    }

    /// Deletes a group.
    pub fn remove(&self, group: &str) {
        self.groups.lock().remove(group);
    }

    /// Lets all calls about a group fail, and the exports of its shard, until [`repair`](Self::repair).
    pub fn fail(&self, group: &str, error: ApiError) {
        self.failures.lock().insert(group.to_owned(), error);
    }

    /// Ends all failures.
    pub fn repair(&self) {
        self.failures.lock().clear();
    }

    fn serve<'a, T: Send + 'a>(
        &self,
        group: &str,
        respond: impl FnOnce() -> Result<T, ApiError>,
    ) -> CallFuture<'a, T> {
        let failure = self.failures.lock().get(group).cloned();
        Box::pin(ready(failure.map_or_else(respond, Err)))
    }
}

fn is_selected(topics: &[v1::TopicPartitions], (topic, partition): &(String, i32)) -> bool {
    topics
        .iter()
        .any(|one| one.topic == *topic && (one.partitions.is_empty() || one.partitions.contains(partition)))
}

fn unknown_group() -> ApiError {
    ApiError::new(ErrorCode::UnknownGroup, "there is no such group")
}

impl GroupStore for MemoryGroups {
    fn list_groups<'a>(
        &'a self,
        _: &'a Caller,
        _: v1::ListGroupsRequest,
    ) -> CallFuture<'a, v1::ListGroupsResponse> {
        let listed = |id: &String| v1::ListedGroup { group_id: id.clone(), ..Default::default() };
        let groups = self.groups.lock().keys().map(listed).collect();
        Box::pin(ready(Ok(v1::ListGroupsResponse { groups, ..Default::default() })))
    }

    fn fetch_offsets<'a>(
        &'a self,
        _: &'a Caller,
        request: v1::FetchOffsetsRequest,
    ) -> CallFuture<'a, v1::FetchOffsetsResponse> {
        self.serve(&request.group_id, || {
            let mut offsets = self.groups.lock().get(&request.group_id).cloned().unwrap_or_default();
            offsets.retain(|at, _| request.topics.is_empty() || is_selected(&request.topics, at));
            let committed = |((topic, partition), offset)| v1::CommittedOffset {
                topic,
                partition,
                offset,
                ..Default::default()
            };
            Ok(v1::FetchOffsetsResponse { offsets: offsets.into_iter().map(committed).collect() })
        })
    }

    fn commit_offsets<'a>(
        &'a self,
        _: &'a Caller,
        request: v1::CommitOffsetsRequest,
        _: MirroredOffsets,
    ) -> CallFuture<'a, v1::CommitOffsetsResponse> {
        self.serve(&request.group_id, || {
            for one in &request.offsets {
                self.set(&request.group_id, &one.topic, one.partition, one.offset);
            }
            Ok(v1::CommitOffsetsResponse::default())
        })
    }

    fn reset_offsets<'a>(
        &'a self,
        _: &'a Caller,
        _: v1::ResetOffsetsRequest,
    ) -> CallFuture<'a, v1::ResetOffsetsResponse> {
        Box::pin(ready(Err(ApiError::new(ErrorCode::Unsupported, "groups in memory cannot be reset"))))
    }

    fn delete_offsets<'a>(
        &'a self,
        _: &'a Caller,
        request: v1::DeleteOffsetsRequest,
    ) -> CallFuture<'a, v1::DeleteOffsetsResponse> {
        self.serve(&request.group_id, || {
            let mut groups = self.groups.lock();
            let offsets = groups.get_mut(&request.group_id).ok_or_else(unknown_group)?;
            offsets.retain(|at, _| !is_selected(&request.topics, at));
            Ok(v1::DeleteOffsetsResponse::default())
        })
    }

    fn describe_queue<'a>(
        &'a self,
        _: &'a Caller,
        _: v1::DescribeQueueRequest,
    ) -> CallFuture<'a, v1::DescribeQueueResponse> {
        Box::pin(ready(Err(unknown_group())))
    }
}
