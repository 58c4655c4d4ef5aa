//! [`GroupStore`]: the calls about groups and queues that the importer makes.

use thalweg_cluster_logs::CallFuture;
use thalweg_cluster_logs::caller::Caller;
use thalweg_proto::internal::v1::MirroredOffsets;
use thalweg_proto::v1;

/// The groups and queues of this cluster.
///
/// Each call goes to the group's coordinator, and is retried until the caller's deadline while the coordinator
/// changes. A change is durable when its call returns. After an error, it may or may not have been made.
pub trait GroupStore: Send + Sync {
    /// Serves ListGroups.
    fn list_groups<'a>(
        &'a self,
        caller: &'a Caller,
        request: v1::ListGroupsRequest,
    ) -> CallFuture<'a, v1::ListGroupsResponse>;

    /// Serves FetchOffsets.
    fn fetch_offsets<'a>(
        &'a self,
        caller: &'a Caller,
        request: v1::FetchOffsetsRequest,
    ) -> CallFuture<'a, v1::FetchOffsetsResponse>;

    /// Commits the offsets in the mirrored topics that are at this stage.
    fn commit_offsets<'a>(
        &'a self,
        caller: &'a Caller,
        request: v1::CommitOffsetsRequest,
        stage: MirroredOffsets,
    ) -> CallFuture<'a, v1::CommitOffsetsResponse>;

    /// Serves ResetOffsets.
    fn reset_offsets<'a>(
        &'a self,
        caller: &'a Caller,
        request: v1::ResetOffsetsRequest,
    ) -> CallFuture<'a, v1::ResetOffsetsResponse>;

    /// Serves DeleteOffsets.
    fn delete_offsets<'a>(
        &'a self,
        caller: &'a Caller,
        request: v1::DeleteOffsetsRequest,
    ) -> CallFuture<'a, v1::DeleteOffsetsResponse>;

    /// Serves DescribeQueue.
    fn describe_queue<'a>(
        &'a self,
        caller: &'a Caller,
        request: v1::DescribeQueueRequest,
    ) -> CallFuture<'a, v1::DescribeQueueResponse>;
}
