//! Exports and imports the state of consumer groups: their offsets and their filters.

use crate::mirrored::MirroredGroups;
use crate::{Groups, call, filter};
use bytes::Bytes;
use futures_util::{StreamExt, stream};
use std::collections::{BTreeMap, BTreeSet};
use thalweg_cluster_logs::CallFuture;
use thalweg_coordinator_client::ids::Ids;
use thalweg_group_rules::records::GroupValue;
use thalweg_group_rules::{Change, CommittedOffset, Group, GroupRecord};
use thalweg_proto::internal::v1::MirroredOffsets;
use thalweg_proto::{ApiError, v1};
use thalweg_state_transfer::{
    Cut, Import, Mirrored, Mode, OpenTransaction, Parts, Replacement, SavedGroup, SavedOffset, StateRecord,
    TopicCopy, TopicState, caller, decode_part, encode_part, replay, shards,
};
use thalweg_types::group::GroupId;
use thalweg_types::internal_topics::OFFSETS_TOPIC;
use thalweg_types::transaction::{EndMarker, UNKNOWN_MARKER};
use thalweg_types::{ErrorCode, LeaderEpoch, Offset, PartitionId, ProducerEpoch, Timestamp, TopicName};

/// The most offsets in one call. With the longest metadata that Kafka allows, it has less than 4 MiB.
const OFFSETS_PER_CALL: usize = 100;
/// The number of calls in a part. They run at the same time.
const CALLS_PER_PART: usize = 32;

impl TopicState for Groups {
    fn export<'a>(&'a self, cut: &'a dyn Cut, topics: &'a [TopicCopy], parts: Parts) -> CallFuture<'a, ()> {
        Box::pin(async move {
            let topics = BTreeMap::from_iter(topics.iter().map(|topic| (&topic.source_name, topic)));
            for shard in shards(cut, OFFSETS_TOPIC) {
                let mut saved = Vec::new();
                for (id, group) in SavedShard::load(cut, shard).await?.groups {
                    let with = |offsets: &[SavedOffset]| SavedGroup {
                        id: id.to_string(),
                        filter: group.filter.clone(),
                        has_changed_filter: group.has_changed_filter,
                        offsets: offsets.to_vec(),
                    };
                    let offsets = offsets_in(&group, &topics);
                    if !offsets.is_empty() && cut.has_reader(id.as_str())? {
                        saved.extend(offsets.chunks(OFFSETS_PER_CALL).map(with));
                    } else if has_only_filter(&group) && cut.has_reader(id.as_str()).unwrap_or(false) {
                        saved.push(with(&[]));
                    }
                }
                for part in saved.chunks(CALLS_PER_PART) {
                    parts.send(encode_part(&part)).await;
                }
            }
            Ok(())
        })
    }

    fn import<'a>(&'a self, part: Bytes, import: Import<'a>) -> CallFuture<'a, ()> {
        Box::pin(async move {
            let saved: Vec<SavedGroup> = decode_part(&part)?;
            let imports = Vec::from_iter(saved.iter().map(|group| import_group(self, group, import)));
            // A group that fails keeps no other from its import.
            let results: Vec<_> = stream::iter(imports).buffer_unordered(CALLS_PER_PART).collect().await;
            results.into_iter().collect()
        })
    }

    fn replacement<'a>(
        &'a self,
        own: &'a dyn Cut,
        mirrored: Mirrored<'a>,
    ) -> CallFuture<'a, Option<Box<dyn Replacement + 'a>>> {
        Box::pin(async move { Ok(Some(Box::new(MirroredGroups::read(self, own, mirrored).await?) as _)) })
    }

    fn closing_records<'a>(
        &'a self,
        cut: &'a dyn Cut,
        shard: PartitionId,
    ) -> CallFuture<'a, Vec<StateRecord>> {
        Box::pin(async move {
            Ok(SavedShard::load(cut, shard).await?.closing.iter().map(GroupRecord::encode).collect())
        })
    }
}

async fn import_group(groups: &Groups, saved: &SavedGroup, import: Import<'_>) -> Result<(), ApiError> {
    let to_commit = |one: &SavedOffset| {
        let topic = import.topics.iter().find(|topic| topic.source_id == one.topic)?;
        Some(v1::OffsetToCommit {
            topic: topic.name.to_string(),
            topic_id: topic.id.0.to_vec().into(),
            partition: one.partition.get(),
            offset: one.offset.get(),
            metadata: one.metadata.clone(),
            leader_epoch: (one.leader_epoch != LeaderEpoch::NONE).then(|| one.leader_epoch.get()),
        })
    };
    let offsets = Vec::from_iter(saved.offsets.iter().filter_map(to_commit));
    let has_filter_to_import = saved.offsets.is_empty()
        && import.readers.is_some_and(|readers| readers.has_unstarted_group(&saved.id));
    if offsets.is_empty() && !has_filter_to_import {
        return Ok(());
    }
    let committed = match import.mode {
        Mode::Check => check(groups, saved, import.topics).await,
        Mode::Apply if offsets.is_empty() => restore(groups, saved, &[]).await.map(drop),
        Mode::Apply if import.is_in_use => commit_if_unread(groups, saved, &offsets).await,
        Mode::Apply => restore_all(groups, saved, &offsets).await,
    };
    committed.map_err(|error| {
        let cause = match error.code {
            ErrorCode::WrongGroupKind => "its id is a queue here; delete that queue",
            _ => error.message.as_str(),
        };
        let message = format!("the group {} cannot get its offsets: {cause}", saved.id);
        ApiError::new(error.code, message).with_field("without_groups")
    })
}

/// Checks that the id is free or that of a group, and that the group would read the topics with its saved filter.
async fn check(groups: &Groups, saved: &SavedGroup, topics: &[TopicCopy]) -> Result<(), ApiError> {
    let request = commit_request(&saved.id, &[]);
    drop(call::restore(groups, &caller(), request, None, MirroredOffsets::Unspecified).await?);
    // The group does not read a copy under another name until a consumer asks for that.
    let returns = |topic: &TopicCopy| {
        topic.name == topic.source_name && saved.offsets.iter().any(|one| one.topic == topic.source_id)
    };
    if !topics.iter().any(returns) {
        return Ok(());
    }
    let request = v1::ConfigureGroupRequest { group_id: saved.id.clone(), filter: None };
    let present = match groups.configure_group(&caller(), request).await {
        Ok((present, _)) => present,
        Err(error) if error.code == ErrorCode::UnknownGroup => return Ok(()),
        Err(error) => return Err(error),
    };
    let image = groups.context.metadata.snapshot();
    let is_in_use = |name: &str| image.topic(name).is_some_and(|topic| !topic.awaits_restored_offsets());
    if present.filter == saved.filter {
        return Ok(());
    }
    let (description, _) =
        call::describe(groups, &caller(), &Ids::STORED.group(&saved.id, "group_id")?).await?;
    let mut read = Vec::from_iter(present.offsets.iter().map(|one| &one.topic));
    for member in &description.members {
        read.extend(member.subscription.iter().flat_map(|subscription| &subscription.topics));
        read.extend(member.assigned.iter().map(|assigned| &assigned.topic));
    }
    if !read.into_iter().any(|name| is_in_use(name)) {
        return Ok(());
    }
    let message = format!(
        "it was saved with the filter {:?}, and reads other topics here with the filter {:?}; delete it, or give \
         it the saved one with `thalweg group configure`, which then applies to those topics too",
        saved.filter, present.filter
    );
    Err(ApiError::new(ErrorCode::PolicyViolation, message))
}

/// An offset that is refused keeps no other from its import.
async fn restore_all(
    groups: &Groups,
    saved: &SavedGroup,
    offsets: &[v1::OffsetToCommit],
) -> Result<(), ApiError> {
    let mut result = Ok(());
    for some in offsets.chunks(OFFSETS_PER_CALL) {
        let response = restore(groups, saved, some).await?;
        result = result.and(first_refusal(&response));
    }
    result
}

/// Commits those of the offsets for which the group waits, also if it has members.
async fn restore(
    groups: &Groups,
    saved: &SavedGroup,
    offsets: &[v1::OffsetToCommit],
) -> Result<v1::CommitOffsetsResponse, ApiError> {
    let request = commit_request(&saved.id, offsets);
    let filter = Some(saved.filter.clone());
    call::restore(groups, &caller(), request, filter, MirroredOffsets::Unspecified).await
}

/// Commits the offsets unless the group has others in their topics. It has a part of them after an import that has
/// failed. Fails for a group with members.
async fn commit_if_unread(
    groups: &Groups,
    saved: &SavedGroup,
    offsets: &[v1::OffsetToCommit],
) -> Result<(), ApiError> {
    let id = saved.id.as_str();
    let topics = BTreeSet::from_iter(offsets.iter().map(|one| one.topic.clone()));
    let whole = |topic: String| v1::TopicPartitions { topic, ..Default::default() };
    let request = v1::FetchOffsetsRequest {
        group_id: id.to_owned(),
        topics: topics.into_iter().map(whole).collect(),
        require_stable: Some(true),
        ..Default::default()
    };
    let (present, _) = groups.fetch_offsets(&caller(), request).await?;
    let imported = BTreeSet::from_iter(offsets.iter().map(|one| (&one.topic, one.partition, one.offset)));
    let is_imported = |one: &v1::CommittedOffset| imported.contains(&(&one.topic, one.partition, one.offset));
    if present.offsets.len() == imported.len() || !present.offsets.iter().all(is_imported) {
        return Ok(());
    }
    if !saved.filter.is_empty() {
        configure_if_new(groups, saved).await?;
    }
    let mut result = Ok(());
    for some in offsets.chunks(OFFSETS_PER_CALL) {
        let (response, _) = groups.commit_offsets(&caller(), commit_request(id, some)).await?;
        result = result.and(first_refusal(&response));
    }
    result
}

/// Gives a group its saved filter, unless it has a filter or offsets. Its present setting applies to all its topics.
async fn configure_if_new(groups: &Groups, saved: &SavedGroup) -> Result<(), ApiError> {
    let request = |filter| v1::ConfigureGroupRequest { group_id: saved.id.clone(), filter };
    let is_new = match groups.configure_group(&caller(), request(None)).await {
        Ok((present, _)) => present.filter.is_empty() && present.offsets.is_empty(),
        Err(error) if error.code == ErrorCode::UnknownGroup => true,
        Err(error) => return Err(error),
    };
    if is_new {
        drop(filter::store(groups, &caller(), request(Some(saved.filter.clone()))).await?);
    }
    Ok(())
}

fn commit_request(id: &str, offsets: &[v1::OffsetToCommit]) -> v1::CommitOffsetsRequest {
    v1::CommitOffsetsRequest { group_id: id.to_owned(), offsets: offsets.to_vec(), ..Default::default() }
}

fn first_refusal(response: &v1::CommitOffsetsResponse) -> Result<(), ApiError> {
    let refusal = response.results.iter().find_map(|result| result.error.as_ref());
    refusal.map_or(Ok(()), |error| Err(ApiError::from_proto(error)))
}

pub(crate) fn has_only_filter(group: &Group) -> bool {
    group.offsets.is_empty() && !group.filter.is_empty()
}

fn offsets_in(group: &Group, topics: &BTreeMap<&TopicName, &TopicCopy>) -> Vec<SavedOffset> {
    let mut offsets = Vec::new();
    for ((name, partition), committed) in &group.offsets {
        if let Some(topic) = topics.get(name)
            && usize::try_from(partition.get()).is_ok_and(|index| index < topic.ends.len())
            && committed.is_of(topic.source_id)
            && committed.offset >= Offset::ZERO
        {
            offsets.push(SavedOffset {
                topic: topic.source_id,
                partition: *partition,
                offset: committed.offset,
                leader_epoch: committed.leader_epoch,
                metadata: committed.metadata.to_string(),
            });
        }
    }
    offsets
}

/// The groups in one shard of a cut, after their transactions have ended and their members are gone.
pub(crate) struct SavedShard {
    pub groups: BTreeMap<GroupId, Group>,
    /// The records that lead from the saved log to this state.
    closing: Vec<GroupRecord>,
}

impl SavedShard {
    pub async fn load(cut: &dyn Cut, shard: PartitionId) -> Result<SavedShard, ApiError> {
        let mut groups = BTreeMap::<GroupId, Group>::new();
        let apply = |key: &[u8], value: Option<&[u8]>| {
            let GroupRecord { group, change } = GroupRecord::decode(key, value)?;
            groups.entry(group).or_default().replay(&change);
            Ok(())
        };
        replay(cut, OFFSETS_TOPIC, shard, apply).await?;
        groups.values_mut().for_each(Group::replayed);
        groups.retain(|_, group| !group.is_empty());

        let mut closing = Vec::new();
        for (id, group) in &mut groups {
            let mut apply = |group: &mut Group, changes: Vec<Change>| {
                for change in changes {
                    group.replay(&change);
                    closing.push(GroupRecord { group: id.clone(), change });
                }
            };
            for open in open_transactions(group) {
                let marker = EndMarker {
                    producer_id: open.producer_id,
                    producer_epoch: ProducerEpoch(open.producer_epoch.get().saturating_add(1)),
                    outcome: cut.outcome(OFFSETS_TOPIC, shard, open).await?,
                    coordinator_epoch: 0,
                    keeps_epoch: false,
                    began_after: None,
                };
                apply(group, group.end_transaction(&marker));
            }
            apply(group, limited_offsets(group, cut));
            apply(group, without_members(group, cut.restored_at()));
        }
        Ok(SavedShard { groups, closing })
    }
}

/// The transactions that have offsets in the group, the earlier epoch of a producer first.
fn open_transactions(group: &Group) -> Vec<OpenTransaction> {
    let mut open = BTreeMap::new();
    // A superseded offset can belong to an earlier transaction of the same epoch. Its outcome does not matter.
    for (_, pending) in group.pending.iter() {
        let last_marker = open.entry((pending.producer_id, pending.producer_epoch)).or_insert(UNKNOWN_MARKER);
        if !pending.is_superseded {
            *last_marker = pending.last_marker.unwrap_or(UNKNOWN_MARKER);
        }
    }
    let transaction = |((producer_id, producer_epoch), last_marker)| OpenTransaction {
        producer_id,
        producer_epoch,
        last_marker,
    };
    open.into_iter().map(transaction).collect()
}

/// A group that has passed the end of an incomplete partition would skip its next records.
fn limited_offsets(group: &Group, cut: &dyn Cut) -> Vec<Change> {
    let mut changes = Vec::new();
    for ((name, index), offset) in &group.offsets {
        if let Some((topic, end)) = cut.early_end(name.as_str(), *index)
            && offset.is_of(topic)
            && offset.offset > end
        {
            let limited = CommittedOffset { offset: end, leader_epoch: LeaderEpoch::NONE, ..offset.clone() };
            changes.push(Change::Offset(name.clone(), *index, Some(limited)));
        }
    }
    changes
}

/// A member that is still running could commit a position beyond the restored end.
fn without_members(group: &Group, now: Timestamp) -> Vec<Change> {
    let mut changes = group.removal_changes(&Vec::from_iter(group.members.keys().cloned()), now);
    if group.classic.is_some() {
        changes.push(Change::Classic(None));
    }
    // The offsets of an old cut must not expire before their consumers have had time to start.
    if group.members.is_empty() {
        changes.push(Change::Group(Some(GroupValue { empty_since: Some(now), ..group.value() })));
    }
    changes
}
