//! Commits, resets and deletes the offsets of groups.

use crate::{
    CHANGE_TIME, OFFSETS_PER_REQUEST, OffsetImporter, OutputPresent, PARALLEL_GROUPS, caller, first_refusal,
};
use futures_util::{StreamExt, stream};
use std::collections::BTreeSet;
use thalweg_proto::internal::v1::MirroredOffsets;
use thalweg_proto::v1::reset_offsets_request::To;
use thalweg_proto::{ApiError, v1};
use thalweg_types::ErrorCode;

/// The offsets to import for one group or queue.
#[derive(Debug, Clone)]
pub struct GroupOffsets {
    /// The id of the group or queue.
    pub id: String,
    /// Whether it is a queue. Only a mirror imports the offsets of queues.
    pub is_queue: bool,
    /// The offsets, with the names and ids that their topics have in this cluster.
    pub offsets: Vec<v1::OffsetToCommit>,
}

/// The rule that decides which imported offsets replace those of this cluster. Under each rule, a repeated import
/// never undoes the progress that a group has made here.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ImportRule {
    /// Only the offsets for which a group waits during a restore, also if the group has members.
    Awaited,
    /// Only the offsets of groups that have no others in these topics. It fails for a group with members.
    IfUnread,
    /// The offsets in mirrored topics that are at this stage. It fails with `GROUP_NOT_EMPTY` or `OFFSET_CONFLICT`
    /// for a group that runs or has come further in this cluster.
    Mirrored(MirroredOffsets),
}

impl OffsetImporter {
    /// Commits the offsets, and returns the result of each group, in order. A failing group delays no other. After
    /// an error, some of its offsets may be committed.
    pub async fn import(
        &self,
        groups: &[GroupOffsets],
        rule: ImportRule,
        _: OutputPresent,
    ) -> Vec<Result<(), ApiError>> {
        let imports = Vec::from_iter(groups.iter().map(|group| self.import_group(group, rule)));
        stream::iter(imports).buffered(PARALLEL_GROUPS).collect().await
    }

    async fn import_group(&self, group: &GroupOffsets, rule: ImportRule) -> Result<(), ApiError> {
        match rule {
            ImportRule::Mirrored(stage) if group.is_queue => {
                return self.move_mirrored_queue(group, stage).await;
            }
            ImportRule::IfUnread if !self.is_unread(group).await? => return Ok(()),
            _ => {}
        }
        let mut result = Ok(());
        for some in group.offsets.chunks(OFFSETS_PER_REQUEST) {
            let request = v1::CommitOffsetsRequest {
                group_id: group.id.clone(),
                offsets: some.to_vec(),
                ..Default::default()
            };
            let response = self.groups.commit_offsets(&caller(CHANGE_TIME), request, rule).await?;
            result = result.and(first_refusal(response.results.into_iter().map(|result| result.error)));
        }
        result
    }

    /// Whether the group lacks some of the imported offsets, and has no others in their topics. It has a part of
    /// them after an import that has failed.
    async fn is_unread(&self, group: &GroupOffsets) -> Result<bool, ApiError> {
        let topics = BTreeSet::from_iter(group.offsets.iter().map(|one| one.topic.clone()));
        let whole = |topic: String| v1::TopicPartitions { topic, ..Default::default() };
        let request = v1::FetchOffsetsRequest {
            group_id: group.id.clone(),
            topics: topics.into_iter().map(whole).collect(),
            require_stable: Some(true),
            ..Default::default()
        };
        let present = self.groups.fetch_offsets(&caller(CHANGE_TIME), request).await?.offsets;
        let imported =
            BTreeSet::from_iter(group.offsets.iter().map(|one| (&one.topic, one.partition, one.offset)));
        let are_all_imported =
            present.iter().all(|one| imported.contains(&(&one.topic, one.partition, one.offset)));
        Ok(are_all_imported && present.len() < imported.len())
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
