//! Turns a [`RestorePlan`] into the response for the caller.

use super::Response;
use super::plan::RestorePlan;
use super::topic::{Stage, TopicPlan};
use crate::count;
use thalweg_proto::{ApiError, v1};
use thalweg_types::Timestamp;

/// The most segments in each list of a partition.
const MAX_LISTED: usize = 100;
/// The state of a cluster that the object store never has.
const NEVER_SAVED: [&str; 5] = [
    "records that were not uploaded, which can be parts of the last transactions",
    "topics without remote.storage.enable, such as compacted ones",
    "groups and queues that had not begun to read a restored topic, with their filters and settings",
    "the state of producers, so a repeated write is not recognised, not even by its write_id",
    "users, tokens, rules that allow access, roles and quotas",
];

/// The response for a plan, whether it was carried out or not.
pub(super) fn of(plan: RestorePlan) -> Response {
    let RestorePlan { topics, schemas, shared_folders, warnings, mut not_restored } = plan;
    if topics.iter().all(TopicPlan::is_own) {
        not_restored.clear();
    } else {
        not_restored.extend(NEVER_SAVED.map(str::to_owned));
    }
    let describe = |one: &TopicPlan| topic(one, shared_folders.contains(&one.source.owner));
    let mut topics = Vec::from_iter(topics.iter().map(describe));
    if let Some(first) = topics.first_mut() {
        first.schema_count = count(schemas.added_schemas).unsigned_abs();
        first.skipped_subject_count = count(schemas.skipped_subjects).unsigned_abs();
        first.ambiguous_schema_ids = schemas.ambiguous_ids;
        first.skipped_registry_settings = schemas.skipped_settings.unwrap_or_default();
    }
    Response { topics, warnings, not_restored, ..Default::default() }
}

fn topic(plan: &TopicPlan, is_folder_shared: bool) -> v1::RestoreStoredTopicResponse {
    let state = match plan.stage {
        Stage::Planned => v1::RestoreState::Planned,
        Stage::Created | Stage::Resumed => v1::RestoreState::Unfinished,
        Stage::Restored => v1::RestoreState::Restored,
        Stage::Finished => v1::RestoreState::RestoredBefore,
    };
    let groups = groups(plan);
    let mut warnings = plan.warnings.clone();
    if plan.offsets.is_unchecked && !groups.is_empty() {
        let warning = "its groups can be ahead of their restored output, also if they use transactions";
        warnings.push(warning.to_owned());
    }
    if plan.offsets.lacks_earlier_offsets && !groups.is_empty() {
        let warning =
            "the store has no offsets from before --offsets-before, so its groups begin at the first record";
        warnings.push(warning.to_owned());
    }
    v1::RestoreStoredTopicResponse {
        name: plan.name.to_string(),
        cluster_id: plan.source.owner.clone(),
        topic_id: plan.source.id.to_string(),
        state: state.into(),
        replication_factor: plan.replication_factor,
        partitions: (0..plan.partition_count).map(|index| partition(plan, index)).collect(),
        groups,
        saved_at_ms: plan.source.saved_at.as_millis(),
        is_folder_shared,
        skipped_group_count: count(plan.skipped_groups).unsigned_abs(),
        refusals: plan.refusals.iter().map(ApiError::to_proto).collect(),
        warnings,
        ..Default::default()
    }
}

fn partition(plan: &TopicPlan, index: usize) -> v1::RestoredPartition {
    let manifest = &plan.manifests[index];
    let findings = &plan.findings[index];
    let last_written = manifest.segments().last().map_or(Timestamp::NONE, |last| last.last_written);
    let gaps = manifest.segments().iter().filter(|segment| segment.is_gap());
    v1::RestoredPartition {
        partition: count(index),
        start_offset: manifest.start().get(),
        end_offset: manifest.end().get(),
        known_end_offset: plan.source.saved.ends.get(index).copied().flatten().unwrap_or(-1),
        last_written_ms: last_written.as_millis(),
        missing_segments: findings.unreadable_segments.iter().take(MAX_LISTED).map(|at| at.get()).collect(),
        skipped_segments: gaps.take(MAX_LISTED).map(|gap| gap.id.base.get()).collect(),
        expired_offset_count: findings.expired_offsets,
    }
}

fn groups(plan: &TopicPlan) -> Vec<v1::RestoredGroup> {
    let groups = plan.offsets.groups.iter().map(|(id, planned)| v1::RestoredGroup {
        group_id: id.clone(),
        partitions_ahead: planned.partitions_ahead,
        repeated_offset_count: planned.repeated,
        saved_at_ms: planned.saved_at.map(Timestamp::as_millis),
        error: plan.failed_groups.get(id).map(ApiError::to_proto),
    });
    groups.collect()
}
