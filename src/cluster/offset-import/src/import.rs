//! Commits, resets and deletes the offsets of groups.

use crate::{
    CHANGE_TIME, OFFSETS_PER_REQUEST, OffsetImporter, OutputPresent, PARALLEL_GROUPS, caller, first_refusal,
};
use futures_util::{StreamExt, stream};
use thalweg_proto::internal::v1::MirroredOffsets;
use thalweg_proto::v1::reset_offsets_request::To;
use thalweg_proto::{ApiError, v1};
use thalweg_types::ErrorCode;

/// The offsets to import for one group or queue.
#[derive(Debug, Clone)]
pub struct GroupOffsets {
    /// The id of the group or queue.
    pub id: String,
    /// Whether it is a queue.
    pub is_queue: bool,
    /// The offsets, with the names and ids that their topics have in this cluster.
    pub offsets: Vec<v1::OffsetToCommit>,
}

impl OffsetImporter {
    /// Commits the offsets in the mirrored topics that are at this stage, and returns the result of each group, in
    /// order. A failing group delays no other. After an error, some of its offsets may be committed.
    ///
    /// A repeated import never undoes progress: a group that runs or has come further in this cluster fails with
    /// `GROUP_NOT_EMPTY` or `OFFSET_CONFLICT`.
    pub async fn import(
        &self,
        groups: &[GroupOffsets],
        stage: MirroredOffsets,
        _: OutputPresent,
    ) -> Vec<Result<(), ApiError>> {
        let imports = Vec::from_iter(groups.iter().map(|group| self.import_group(group, stage)));
        stream::iter(imports).buffered(PARALLEL_GROUPS).collect().await
    }

    async fn import_group(&self, group: &GroupOffsets, stage: MirroredOffsets) -> Result<(), ApiError> {
        if group.is_queue {
            return self.move_mirrored_queue(group, stage).await;
        }
        let mut result = Ok(());
        for some in group.offsets.chunks(OFFSETS_PER_REQUEST) {
            let request = v1::CommitOffsetsRequest {
                group_id: group.id.clone(),
                offsets: some.to_vec(),
                ..Default::default()
            };
            let response = self.groups.commit_offsets(&caller(CHANGE_TIME), request, stage).await?;
            result = result.and(first_refusal(response.results.into_iter().map(|result| result.error)));
        }
        result
    }

    /// Moves a group without members or a queue without workers, and creates it if necessary.
    pub async fn reset(
        &self,
        id: &str,
        kind: v1::GroupKind,
        offsets: &[v1::NewOffset],
    ) -> Result<(), ApiError> {
        for some in offsets.chunks(OFFSETS_PER_REQUEST) {
            let request = v1::ResetOffsetsRequest {
                group_id: id.to_owned(),
                kind: kind.into(),
                to: Some(To::Offsets(v1::NewOffsets { offsets: some.to_vec() })),
                ..Default::default()
            };
            let response = self.groups.reset_offsets(&caller(CHANGE_TIME), request).await?;
            first_refusal(response.results.into_iter().map(|result| result.error))?;
        }
        Ok(())
    }

    /// Deletes a group's offsets in these partitions. A topic without partitions stands for all of them. Offsets
    /// and groups that do not exist count as deleted. It fails for a topic that a member of the group reads.
    pub async fn delete(&self, id: &str, topics: &[v1::TopicPartitions]) -> Result<(), ApiError> {
        for some in topics.chunks(OFFSETS_PER_REQUEST) {
            let request = v1::DeleteOffsetsRequest { group_id: id.to_owned(), topics: some.to_vec() };
            match self.groups.delete_offsets(&caller(CHANGE_TIME), request).await {
                Ok(response) => first_refusal(response.results.into_iter().map(|result| result.error))?,
                Err(error) if error.code == ErrorCode::UnknownGroup => break,
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }
}
