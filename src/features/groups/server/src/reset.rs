//! ResetOffsets: computes new offsets for a group without members, and commits them unless the call is a dry
//! run.

use super::{call, check, epochs, log_ends};
use crate::Groups;
use crate::commit_check::Origin;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use thalweg_cluster_logs::Logs;
use thalweg_cluster_logs::caller::Caller;
use thalweg_cluster_logs::errors::offset_out_of_range;
use thalweg_cluster_logs::logs::{
    Deadlines, FoundOffset, Isolation, OffsetQuery, OffsetsRequest, PartitionRef,
};
use thalweg_coordinator_client::answer_budget;
use thalweg_coordinator_client::ids::Ids;
use thalweg_proto::internal::v1::queue_call::Step;
use thalweg_proto::v1::reset_offsets_request::To;
use thalweg_proto::{ApiError, v1};
use thalweg_runtime::byte_budget::Charge;
use thalweg_types::access::{Operation, Resource};
use thalweg_types::group::GroupId;
use thalweg_types::{ErrorCode, Offset, PartitionId, Timestamp};
use tonic_prost::prost::Message;

/// A topic's name and a partition.
type Key = (String, i32);
/// An offset of a partition, or the reason why it is not known.
type Found = Result<i64, ApiError>;

/// Serves one call. If the request names exactly one partition, its error is the error of the call. Keep the
/// charge as long as the answer.
pub async fn reset(
    groups: &Groups,
    caller: &Caller,
    request: v1::ResetOffsetsRequest,
) -> Result<(v1::ResetOffsetsResponse, Charge), ApiError> {
    let group = Ids::STORED.group(&request.group_id, "group_id")?;
    let to = request.to.as_ref().ok_or_else(|| {
        ApiError::invalid("to", "name a position, an offset, or the number of records to shift by")
    })?;
    check_target(to)?;
    let topics = match to {
        To::Offsets(_) if !request.topics.is_empty() => {
            return Err(ApiError::invalid("topics", "the offsets name their partitions; leave this empty"));
        }
        To::Offsets(new) => Vec::from_iter(new.offsets.iter().map(|one| v1::TopicPartitions {
            topic: one.topic.clone(),
            partitions: vec![one.partition],
            ..Default::default()
        })),
        _ => request.topics,
    };
    let topics = check::topics(groups, &caller.access, topics, "topics")?;
    for topic in &topics {
        caller.access.check(Operation::Read, Resource::topic(&topic.topic))?;
    }
    check::ids_fit_names(groups, &caller.access, &topics, "topics")?;
    let is_single = matches!(topics.as_slice(), [topic] if topic.partitions.len() == 1);
    let kind = v1::GroupKind::try_from(request.kind)
        .map_err(|_| ApiError::invalid("kind", "1 consumer group, 2 queue"))?;
    let is_queue = kind == v1::GroupKind::Queue
        || match check_empty(groups, caller, &group).await {
            Err(error) if error.code == ErrorCode::WrongGroupKind && kind == v1::GroupKind::Unspecified => {
                true
            }
            checked => checked.map(|()| false)?,
        };
    let mut stored = Vec::new();
    let mut before = if is_queue {
        queue_starts(groups, caller, &group).await?
    } else {
        stored = committed(groups, caller, &group, &topics).await?;
        stored.iter().map(|one| ((one.topic.clone(), one.partition), one.offset)).collect()
    };
    // Without named topics, only those that the caller may read are reset.
    let mut refusal = None;
    if topics.is_empty() {
        before.retain(|(topic, _), _| {
            let checked =
                caller.access.check_unnamed(Operation::Read, Resource::topic(topic), "a topic of the group");
            checked.map_err(|error| refusal = Some(error)).is_ok()
        });
    }
    let wanted = if topics.is_empty() {
        if before.is_empty() {
            refusal.map_or(Ok(()), Err)?;
            let message = format!("group \"{group}\" has committed nothing; name the topics to reset");
            return Err(ApiError::new(ErrorCode::UnknownGroup, message).with_field("group_id"));
        }
        before.keys().cloned().collect()
    } else {
        partitions(groups, &topics)?
    };
    if wanted.len() > check::MAX_PARTITIONS {
        let message =
            format!("these topics have more than {} partitions; name fewer topics", check::MAX_PARTITIONS);
        return Err(ApiError::invalid("topics", message));
    }
    let mut charge = answer_budget::charge_results(&groups.context.answers, wanted.len())?;
    let mut diverged = HashMap::new();
    if let To::ShiftBy(_) = to {
        // `wanted` is sorted.
        stored.retain(|one| wanted.binary_search(&(one.topic.clone(), one.partition)).is_ok());
        let until = Deadlines::of_listing(wanted.len(), caller.until()).find_leaders;
        diverged = epochs::find_diverged(groups, &stored, until).await?;
    }
    let mut results = targets(groups, caller, wanted, &before, &diverged, to).await?;
    match (request.dry_run, is_queue) {
        (true, _) => {}
        (false, true) => reset_queue(groups, caller, &group, &results).await?,
        (false, false) => commit(groups, caller, &group, &mut results).await?,
    }
    match results.as_slice() {
        [v1::ResetResult { error: Some(error), .. }] if is_single => Err(ApiError::from_proto(error)),
        _ => {
            let answer = v1::ResetOffsetsResponse { results };
            charge.grow(answer.encoded_len());
            Ok((answer, charge))
        }
    }
}

fn check_target(to: &To) -> Result<(), ApiError> {
    match to {
        To::Offset(offset) if *offset < 0 => Err(ApiError::invalid("offset", "an offset must be 0 or more")),
        To::Offsets(new) if new.offsets.is_empty() || new.offsets.iter().any(|one| one.offset < 0) => {
            Err(ApiError::invalid("offsets", "name at least one offset, and none below 0"))
        }
        To::Position(position)
            if matches!(v1::OffsetSpec::try_from(position.spec), Err(_) | Ok(v1::OffsetSpec::NextRecord)) =>
        {
            Err(ApiError::invalid("position.spec", format!("{} is not a valid offset spec", position.spec)))
        }
        _ => Ok(()),
    }
}

/// Checks that the group has no members. The commit would be refused otherwise, and a dry run must not
/// promise what cannot be done.
async fn check_empty(groups: &Groups, caller: &Caller, group: &GroupId) -> Result<(), ApiError> {
    match call::describe(groups, caller, group).await {
        Ok((found, _)) if found.members.is_empty() => Ok(()),
        Ok((found, _)) => {
            let message = match found.members.len() {
                1 => "the group has 1 member; stop it before you reset the group's offsets".to_owned(),
                members => format!("the group has {members} members; stop them before you reset its offsets"),
            };
            Err(ApiError::new(ErrorCode::GroupNotEmpty, message).with_field("group_id"))
        }
        // A group that does not exist yet may get its first offsets.
        Err(error) if error.code == ErrorCode::UnknownGroup => Ok(()),
        Err(error) => Err(error),
    }
}

/// The first unsettled offset in each partition of a queue. Fails if the queue has workers.
async fn queue_starts(
    groups: &Groups,
    caller: &Caller,
    group: &GroupId,
) -> Result<BTreeMap<Key, i64>, ApiError> {
    let queue = match groups.coordinators.queue_step(caller, group, Step::Describe(Default::default())).await
    {
        Err(error) if error.code == ErrorCode::UnknownGroup => return Ok(BTreeMap::new()),
        described => described?.0.description.unwrap_or_default(),
    };
    if !queue.workers.is_empty() {
        let message = match queue.workers.len() {
            1 => "the queue has 1 worker; stop it before you reset the queue".to_owned(),
            workers => format!("the queue has {workers} workers; stop them before you reset it"),
        };
        return Err(ApiError::new(ErrorCode::GroupNotEmpty, message).with_field("group_id"));
    }
    Ok(queue
        .partitions
        .into_iter()
        .filter_map(|one| Some(((one.topic, one.partition), one.start_offset?)))
        .collect())
}

async fn reset_queue(
    groups: &Groups,
    caller: &Caller,
    group: &GroupId,
    results: &[v1::ResetResult],
) -> Result<(), ApiError> {
    let possible = results.iter().filter(|result| result.error.is_none());
    let offsets = Vec::from_iter(possible.map(|result| v1::NewOffset {
        topic: result.topic.clone(),
        partition: result.partition,
        offset: result.after,
    }));
    if !offsets.is_empty() {
        groups.coordinators.queue_step(caller, group, Step::Reset(v1::NewOffsets { offsets })).await?;
    }
    Ok(())
}

async fn committed(
    groups: &Groups,
    caller: &Caller,
    group: &GroupId,
    topics: &[v1::TopicPartitions],
) -> Result<Vec<v1::CommittedOffset>, ApiError> {
    // A topic without partitions stands for all of its partitions. The coordinator cannot be asked for that,
    // so read all offsets of the group.
    let whole = topics.iter().any(|topic| topic.partitions.is_empty());
    let request = v1::FetchOffsetsRequest {
        group_id: group.to_string(),
        topics: if whole { Vec::new() } else { topics.to_vec() },
        ..Default::default()
    };
    let (answer, _charge) = call::fetch_offsets(groups, caller, group, request).await?;
    Ok(answer.offsets)
}

/// All partitions that the request names, in the order of topic and partition.
fn partitions(groups: &Groups, topics: &[v1::TopicPartitions]) -> Result<Vec<Key>, ApiError> {
    let image = groups.context.metadata.image();
    let mut wanted = BTreeSet::new();
    for topic in topics {
        let found =
            image.topic(&topic.topic).ok_or_else(|| groups.local.partitions.unknown_topic(&topic.topic))?;
        if topic.partitions.is_empty() {
            wanted.extend(found.partitions().map(|(index, _)| (topic.topic.clone(), index.get())));
        }
        for partition in &topic.partitions {
            if found.partition(PartitionId(*partition)).is_none() {
                return Err(groups.local.partitions.not_led(&topic.topic, *partition));
            }
            wanted.insert((topic.topic.clone(), *partition));
        }
    }
    Ok(wanted.into_iter().collect())
}

/// The new offset of each partition, within its log. A position is not after the start of an open
/// transaction: the group would get only the rest of that transaction. A shift starts at the offset in `diverged`,
/// if there is one, because the group would continue there.
async fn targets(
    groups: &Groups,
    caller: &Caller,
    wanted: Vec<Key>,
    before: &BTreeMap<Key, i64>,
    diverged: &HashMap<Key, Result<Offset, ApiError>>,
    to: &To,
) -> Result<Vec<v1::ResetResult>, ApiError> {
    let look = |query| look_up(groups, caller, &wanted, query, Isolation::ReadUncommitted);
    let (first, last) = tokio::try_join!(look(OffsetQuery::Earliest), look(OffsetQuery::Latest))?;
    // After the end was looked up. So only an open transaction makes this offset lower than the end.
    let stable = look_up(groups, caller, &wanted, OffsetQuery::Latest, Isolation::ReadCommitted).await?;
    let found = match to {
        To::Position(position) => match v1::OffsetSpec::try_from(position.spec) {
            Ok(v1::OffsetSpec::Earliest) => first.clone(),
            Ok(v1::OffsetSpec::Timestamp) => {
                look(OffsetQuery::AtTime(Timestamp(position.timestamp_ms))).await?
            }
            Ok(v1::OffsetSpec::MaxTimestamp) => look(OffsetQuery::MaxTimestamp).await?,
            _ => last.clone(),
        },
        To::Offset(offset) => vec![Ok(*offset); wanted.len()],
        To::Offsets(new) => {
            let by_key = new.offsets.iter().map(|one| ((one.topic.clone(), one.partition), Ok(one.offset)));
            // `wanted` has the same keys, in the same order.
            BTreeMap::from_iter(by_key).into_values().collect()
        }
        To::ShiftBy(by) => {
            let shifted = |key: &Key| -> Found {
                match before.get(key) {
                    Some(offset) => {
                        let from = diverged.get(key).cloned().unwrap_or(Ok(Offset(*offset)))?;
                        // Stay at 0 or above: -1 would mean that there is no offset.
                        Ok(from.get().saturating_add(*by).max(0))
                    }
                    None => {
                        let message =
                            "there is no committed offset to shift from; reset it to a position first";
                        Err(ApiError::invalid("shift_by", message))
                    }
                }
            };
            wanted.iter().map(shifted).collect()
        }
    };
    let is_exact = matches!(to, To::Offset(_) | To::Offsets(_)) && log_ends::are_enforced_for(caller);
    let mut results = Vec::with_capacity(wanted.len());
    let bounds = first.into_iter().zip(last).zip(stable);
    for ((key, found), ((first, last), stable)) in wanted.iter().zip(found).zip(bounds) {
        let stable = stable.and_then(|stable| Ok(stable.max(first.clone()?)));
        let found = match (found, &first, &last) {
            (Ok(offset), Ok(first), Ok(last)) if is_exact && offset > *last => {
                Err(offset_out_of_range(Offset(offset), Offset(*first), Offset(*last)))
            }
            (found, ..) => found,
        };
        let mut open_transaction_offset = None;
        let after = clamp(found, first, last).and_then(|after| {
            let stable = stable?;
            open_transaction_offset = (stable < after).then_some(stable);
            Ok(if matches!(to, To::Position(_)) { after.min(stable) } else { after })
        });
        let (topic, partition) = key.clone();
        results.push(v1::ResetResult {
            topic,
            partition,
            before: before.get(key).copied(),
            after: *after.as_ref().unwrap_or(&-1),
            error: after.err().map(|error| error.to_proto()),
            open_transaction_offset,
        });
    }
    Ok(results)
}

/// Moves an offset into the log. A negative offset means that no record is that late, so it becomes the end
/// of the log.
fn clamp(found: Found, first: Found, last: Found) -> Found {
    let found = found?;
    let first = first?;
    let last = last?;
    Ok(if found < 0 { last } else { found.clamp(first.min(last), last) })
}

/// Looks up one offset in each partition. It is -1 if a lookup by time finds no record.
async fn look_up(
    groups: &Groups,
    caller: &Caller,
    wanted: &[Key],
    query: OffsetQuery,
    isolation: Isolation,
) -> Result<Vec<Found>, ApiError> {
    let partitions =
        wanted.iter().map(|(topic, index)| PartitionRef::named(topic, PartitionId(*index))).collect();
    let deadlines = Deadlines::of_listing(wanted.len(), caller.until());
    let results = groups.logs.offsets(OffsetsRequest { partitions, query, isolation, deadlines }).await?;
    let offset = |found: FoundOffset| found.offset.unwrap_or(Offset::NONE).get();
    Ok(results.into_iter().map(|result| result.map(offset)).collect())
}

async fn commit(
    groups: &Groups,
    caller: &Caller,
    group: &GroupId,
    results: &mut [v1::ResetResult],
) -> Result<(), ApiError> {
    let image = groups.context.metadata.snapshot();
    let possible: Vec<usize> = (0..results.len()).filter(|at| results[*at].error.is_none()).collect();
    if possible.is_empty() {
        return Ok(());
    }
    let offset = |at: &usize| {
        let result = &results[*at];
        let topic = image.topic(&result.topic);
        v1::OffsetToCommit {
            topic: result.topic.clone(),
            partition: result.partition,
            offset: result.after,
            topic_id: topic.map(|topic| topic.id.0.to_vec().into()).unwrap_or_default(),
            ..Default::default()
        }
    };
    let request = v1::CommitOffsetsRequest {
        group_id: group.to_string(),
        offsets: possible.iter().map(offset).collect(),
        ..Default::default()
    };
    let answer = call::commit(groups, caller, group, request, Origin::Client).await?;
    for (at, committed) in possible.into_iter().zip(answer.results) {
        results[at].error = committed.error;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn offsets_outside_the_log_go_to_its_nearest_end() {
        let at = |found| clamp(Ok(found), Ok(10), Ok(20)).unwrap();
        assert_eq!([at(5), at(10), at(15), at(20), at(25), at(-1)], [10, 10, 15, 20, 20, 20]);
        let gone = || Err(ApiError::new(ErrorCode::UnknownTopic, "gone"));
        assert!(clamp(Ok(5), gone(), Ok(20)).is_err() && clamp(gone(), Ok(1), Ok(20)).is_err());
    }
}
