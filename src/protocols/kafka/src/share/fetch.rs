//! ShareFetch and ShareAcknowledge. An acknowledgement names no lock: it applies to the locks of its session.

use super::sessions::{self, CLOSE, Key, OPEN, Partition};
use crate::codes;
use crate::session::Call;
use futures_util::future::join;
use kafka_wire::share_fetch_response::{
    AcquiredRecords, LeaderIdAndEpoch, PartitionData, ShareFetchableTopicResponse,
};
use kafka_wire::{
    ShareAcknowledgeRequest, ShareAcknowledgeResponse, ShareFetchRequest, ShareFetchResponse,
    share_acknowledge_response as acknowledged,
};
use kafka_wire_core::{StrBytes, Uuid};
use std::collections::BTreeMap;
use thalweg_proto::internal::v1::leave_queue::Locks;
use thalweg_proto::internal::v1::queue_call::Step;
use thalweg_proto::internal::v1::{LeaveQueue, LockRecords, SettleRecords};
use thalweg_proto::{ApiError, v1};
use thalweg_types::access::{Operation, Resource};
use thalweg_types::queue::{Holder, MAX_RECORDS};
use thalweg_types::{ErrorCode as E, Retriable, TopicId};

// The types of acknowledgements.
const GAP: i8 = 0;
const RELEASE: i8 = 2;
const REJECT: i8 = 3;
const RENEW: i8 = 4;

/// The acquire mode in which `max_records` is exact. Otherwise a member gets the rest of its last batch too.
const RECORD_LIMIT: i8 = 1;

/// The most runs of equal acknowledgements in one request.
const MAX_SETTLEMENTS: usize = 3 * MAX_RECORDS as usize;
/// The longest id of a member, in bytes. Kafka's clients use a UUID.
const MAX_MEMBER_ID_BYTES: usize = 36;
/// The duration of locks in an answer for which the coordinator was not asked, in milliseconds.
const DEFAULT_LOCK_MS: i32 = 30_000;

/// The acknowledgements of one partition: first offset, last offset and types of each batch.
type Acknowledged<'a> = (Partition, Vec<(i64, i64, &'a [i8])>);
/// A code and its text.
type Failure = (i16, Option<StrBytes>);

/// The acknowledgements in the topics of either request.
macro_rules! acknowledged {
    ($request:ident) => {
        Vec::<Acknowledged<'_>>::from_iter($request.topics.iter().flat_map(|topic| {
            topic.partitions.iter().filter(|one| !one.acknowledgement_batches.is_empty()).map(|one| {
                let batches = one.acknowledgement_batches.iter();
                let batches = batches
                    .map(|batch| (batch.first_offset, batch.last_offset, &batch.acknowledge_types[..]));
                ((topic.topic_id.to_bytes(), one.partition_index), batches.collect())
            })
        }))
    };
}

pub(crate) async fn fetch(call: &Call, request: ShareFetchRequest) -> ShareFetchResponse {
    let (acknowledged, epoch) = (acknowledged!(request), request.share_session_epoch);
    let named = request.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|one| (topic.topic_id.to_bytes(), one.partition_index))
    });
    let forgotten = request
        .forgotten_topics_data
        .iter()
        .flat_map(|topic| topic.partitions.iter().map(|index| (topic.topic_id.to_bytes(), *index)));
    let (named, forgotten) = (Vec::from_iter(named), Vec::from_iter(forgotten));
    let wants_records =
        [request.max_bytes, request.min_bytes, request.max_records, request.max_wait_ms] != [0; 4];
    let begun = member(call, request.group_id.as_ref(), request.member_id.as_ref()).and_then(|key| {
        if (epoch == OPEN && !acknowledged.is_empty()) || (request.is_renew_ack && wants_records) {
            return Err(codes::INVALID_REQUEST);
        }
        Ok((sessions::step(call, &key, epoch, &named, &forgotten)?, key.0))
    });
    let (session, group) = match begun {
        Ok(begun) => begun,
        Err(error_code) => return message!(ShareFetchResponse { error_code }),
    };

    let mut answers = BTreeMap::<Partition, PartitionData>::new();
    let fetched =
        if request.is_renew_ack || request.max_records <= 0 { &[][..] } else { &session.partitions };
    let topics = readable(call, fetched, |at, (error_code, error_message)| {
        (answer(&mut answers, at).error_code, answer(&mut answers, at).error_message) =
            (error_code, error_message);
    });
    let wanted = LockRecords {
        holder: Some(session.holder.into()),
        topics,
        max_records: request.max_records.unsigned_abs(),
        max_bytes: request.max_bytes.max(1).unsigned_abs(),
        max_wait_ms: if answers.is_empty() { request.max_wait_ms.max(0).unsigned_abs() } else { 0 },
        whole_batches: request.share_acquire_mode != RECORD_LIMIT,
        ..Default::default()
    };
    let locking = async {
        match wanted.topics.is_empty() {
            true => Ok((0, Vec::new())),
            false => call.operations.share_fetch(&group, wanted).await,
        }
    };
    // The acknowledgements and the new locks usually share one write.
    let settling =
        settle(call, &group, session.holder, &acknowledged, (request.is_renew_ack, session.closed.is_some()));
    // A release that is repeated must not find its record locked again.
    let has_release =
        acknowledged.iter().flat_map(|(_, batches)| batches).any(|(.., kinds)| kinds.contains(&RELEASE));
    let ((settled_lock_ms, settled), locked) =
        if has_release { (settling.await, locking.await) } else { join(settling, locking).await };
    let (lock_ms, locked) = locked.unwrap_or_else(|error| {
        // The member asks again after an error that may pass.
        for at in fetched.iter().filter(|_| error.retriable() == Retriable::No) {
            (answer(&mut answers, *at).error_code, answer(&mut answers, *at).error_message) =
                (code_of_fetch(&error), codes::message(&error));
        }
        (0, Vec::new())
    });
    for (locked, batches) in locked {
        let Some(at) = locked.partition.and_then(|at| Some((at.topic_id[..].try_into().ok()?, at.partition)))
        else {
            continue;
        };
        answer(&mut answers, at).records = batches;
        answer(&mut answers, at).acquired_records = Vec::from_iter(locked.ranges.iter().map(|range| {
            message!(AcquiredRecords {
                first_offset: range.offset,
                last_offset: range.end_offset - 1,
                delivery_count: range.delivery_count as i16
            })
        }));
    }
    for (at, (code, message)) in settled {
        (
            answer(&mut answers, at).acknowledge_error_code,
            answer(&mut answers, at).acknowledge_error_message,
        ) = (code, message);
    }
    named.iter().filter(|_| epoch != CLOSE).for_each(|at| _ = answer(&mut answers, *at));
    let responses = by_topic(answers)
        .map(|(topic_id, partitions)| message!(ShareFetchableTopicResponse { topic_id, partitions }));
    message!(ShareFetchResponse {
        acquisition_lock_timeout_ms: lock_timeout(lock_ms.max(settled_lock_ms)),
        responses: responses.collect()
    })
}

pub(crate) async fn acknowledge(call: &Call, request: ShareAcknowledgeRequest) -> ShareAcknowledgeResponse {
    let begun = member(call, request.group_id.as_ref(), request.member_id.as_ref()).and_then(|key| {
        match request.share_session_epoch {
            OPEN => Err(codes::INVALID_SHARE_SESSION_EPOCH),
            epoch => Ok((sessions::step(call, &key, epoch, &[], &[])?, key.0)),
        }
    });
    let (session, group) = match begun {
        Ok(begun) => begun,
        Err(error_code) => return message!(ShareAcknowledgeResponse { error_code }),
    };
    let (lock_ms, settled) = settle(
        call,
        &group,
        session.holder,
        &acknowledged!(request),
        (request.is_renew_ack, session.closed.is_some()),
    )
    .await;
    let answers = settled.into_iter().map(|(at, (error_code, error_message))| {
        let current_leader = message!(acknowledged::LeaderIdAndEpoch { leader_id: -1, leader_epoch: -1 });
        (
            at,
            message!(acknowledged::PartitionData {
                partition_index: at.1,
                error_code,
                error_message,
                current_leader
            }),
        )
    });
    let responses = by_topic(answers).map(|(topic_id, partitions)| {
        message!(acknowledged::ShareAcknowledgeTopicResponse { topic_id, partitions })
    });
    message!(ShareAcknowledgeResponse {
        acquisition_lock_timeout_ms: lock_timeout(lock_ms),
        responses: responses.collect()
    })
}

/// The answer for a partition. It is added if necessary.
fn answer(answers: &mut BTreeMap<Partition, PartitionData>, at: Partition) -> &mut PartitionData {
    // Without a leader, a client that gets an error asks for the metadata.
    let current_leader = message!(LeaderIdAndEpoch { leader_id: -1, leader_epoch: -1 });
    answers.entry(at).or_insert_with(|| message!(PartitionData { partition_index: at.1, current_leader }))
}

fn by_topic<T>(answers: impl IntoIterator<Item = (Partition, T)>) -> impl Iterator<Item = (Uuid, Vec<T>)> {
    let mut topics = BTreeMap::<[u8; 16], Vec<T>>::new();
    answers.into_iter().for_each(|((topic, _), answer)| topics.entry(topic).or_default().push(answer));
    topics.into_iter().map(|(topic, answers)| (Uuid::from_bytes(topic), answers))
}

fn lock_timeout(ms: u32) -> i32 {
    i32::try_from(ms).ok().filter(|ms| *ms > 0).unwrap_or(DEFAULT_LOCK_MS)
}

/// The group and the member of a request, if the caller may use the group.
fn member(call: &Call, group: Option<&StrBytes>, member: Option<&StrBytes>) -> Result<Key, i16> {
    let group =
        group.filter(|id| !id.is_empty() && i16::try_from(id.len()).is_ok()).ok_or(codes::INVALID_REQUEST)?;
    call.operations
        .check(Operation::Read, Resource::group(group))
        .map_err(|error| codes::of_group(&error))?;
    let member =
        member.filter(|id| (1..=MAX_MEMBER_ID_BYTES).contains(&id.len())).ok_or(codes::INVALID_REQUEST)?;
    Ok((group.to_string(), member.to_string()))
}

/// The name of a topic that the caller may read.
fn name_to_read(call: &Call, id: [u8; 16]) -> Result<String, Failure> {
    let name = call.operations.topic_name(TopicId(id)).ok_or((codes::UNKNOWN_TOPIC_ID, None))?;
    // The error's text would name the topic.
    call.check_topic(Operation::Read, &name).map_err(|error| (codes::of_read(&error), None))?;
    Ok(name)
}

/// The partitions that this broker leads and the caller may read. Calls `refuse` for the others.
fn readable(
    call: &Call,
    partitions: &[Partition],
    mut refuse: impl FnMut(Partition, Failure),
) -> Vec<v1::TopicPartitions> {
    let mut topics = Vec::new();
    for of_topic in partitions.chunk_by(|one, other| one.0 == other.0) {
        let (name, mut partitions) = (name_to_read(call, of_topic[0].0), Vec::new());
        for at in of_topic {
            match name.as_ref().map(|name| call.operations.check_leader(name, at.1)) {
                Ok(Ok(())) => partitions.push(at.1),
                Ok(Err(error)) => refuse(*at, (codes::of_read(&error), None)),
                Err(failure) => refuse(*at, failure.clone()),
            }
        }
        topics.extend(name.ok().filter(|_| !partitions.is_empty()).map(|topic| v1::TopicPartitions {
            topic,
            partitions,
            ..Default::default()
        }));
    }
    topics
}

/// Applies acknowledgements. With `closes`, then releases the session's other records. Returns the duration of locks, or 0,
/// and the result of each partition.
async fn settle(
    call: &Call,
    group: &str,
    holder: Holder,
    acknowledged: &[Acknowledged<'_>],
    (may_renew, closes): (bool, bool),
) -> (u32, BTreeMap<Partition, Failure>) {
    let (mut results, mut settlements, mut origins) = (BTreeMap::new(), Vec::new(), Vec::new());
    for (at, batches) in acknowledged {
        let checked = name_to_read(call, at.0).and_then(|topic| {
            let runs =
                runs(batches, may_renew).filter(|runs| settlements.len() + runs.len() <= MAX_SETTLEMENTS);
            Ok((
                topic,
                runs.ok_or((codes::INVALID_REQUEST, Some("the acknowledgements are not valid".into())))?,
            ))
        });
        results.insert(*at, checked.as_ref().err().cloned().unwrap_or_default());
        let Ok((topic, runs)) = checked else { continue };
        for (offset, last, kind) in runs {
            let outcome = match kind {
                RELEASE => v1::Outcome::Release,
                REJECT => v1::Outcome::Reject,
                RENEW => v1::Outcome::Renew,
                _ => v1::Outcome::Accept,
            };
            let (topic, last_offset) = (topic.clone(), Some(last));
            settlements.push(v1::Settlement {
                topic,
                partition: at.1,
                offset,
                last_offset,
                outcome: outcome as i32,
                ..Default::default()
            });
            origins.push((*at, kind));
        }
    }
    let mut lock_ms = 0;
    if !settlements.is_empty() {
        let step =
            Step::Settle(SettleRecords { settlements, holder: Some(holder.into()), ..Default::default() });
        let failures = match call.operations.share_step(group.to_owned(), step).await {
            Ok(reply) => {
                lock_ms = reply.lock_ms;
                Vec::from_iter(reply.failures.iter().filter_map(|one| {
                    Some((origins.get(one.index as usize)?, ApiError::from_proto(one.error.as_ref()?)))
                }))
            }
            Err(error) => origins.iter().map(|origin| (origin, error.clone())).collect(),
        };
        // The queue knows the gaps already.
        for ((at, _), error) in
            failures.iter().filter(|((_, kind), error)| *kind != GAP || error.code != E::LockLost)
        {
            results.insert(*at, (code_of_acknowledgement(error), codes::message(error)));
        }
    }
    if closes {
        let leave = LeaveQueue { worker_id: String::new(), locks: Some(Locks::Closed(holder.into())) };
        // If this fails, the locks expire.
        let _ = call.operations.share_step(group.to_owned(), Step::Leave(leave)).await;
    }
    (lock_ms, results)
}

/// The first offset, last offset and type of each run of equal acknowledgements. `None` if they are not valid.
fn runs(batches: &[(i64, i64, &[i8])], may_renew: bool) -> Option<Vec<(i64, i64, i8)>> {
    let mut runs = Vec::<(i64, i64, i8)>::new();
    for &(first, last, kinds) in batches {
        let is_in_order =
            0 <= first && first <= last && runs.last().is_none_or(|(_, before, _)| *before < first);
        let has_types = is_in_order && (kinds.len() == 1 || kinds.len() as u64 == last.abs_diff(first) + 1);
        (has_types
            && kinds.iter().all(|kind| (GAP..=REJECT).contains(kind) || (*kind == RENEW && may_renew)))
        .then_some(())?;
        let mut offset = first;
        for same in kinds.chunk_by(|one, other| one == other) {
            let end = if kinds.len() == 1 { last } else { offset + (same.len() as i64 - 1) };
            runs.push((offset, end, same[0]));
            offset = end.saturating_add(1);
        }
    }
    Some(runs)
}

fn code_of_fetch(error: &ApiError) -> i16 {
    match error.code {
        E::UnknownGroup | E::WrongGroupKind => codes::UNKNOWN_SERVER_ERROR,
        _ => codes::of_read(error),
    }
}

fn code_of_acknowledgement(error: &ApiError) -> i16 {
    match error.code {
        E::LockLost | E::UnknownGroup | E::WrongGroupKind => codes::INVALID_RECORD_STATE,
        E::InvalidRequest if error.field.as_deref() == Some("outcome") => codes::INVALID_RECORD_STATE,
        E::InvalidRequest => codes::INVALID_REQUEST,
        _ if error.retriable() != Retriable::No => codes::REQUEST_TIMED_OUT,
        _ => codes::of_read(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn acknowledgements_become_runs_unless_they_overlap_or_have_wrong_types() {
        assert_eq!(
            runs(&[(0, 9, &[1]), (10, 13, &[1, 2, 2, 0])], false),
            Some(vec![(0, 9, 1), (10, 10, 1), (11, 12, 2), (13, 13, 0)])
        );
        assert_eq!(runs(&[(0, i64::MAX, &[RENEW])], true), Some(vec![(0, i64::MAX, RENEW)]));
        let wrong: [&[(i64, i64, &[i8])]; 6] = [
            &[(0, 1, &[1]), (1, 2, &[1])],
            &[(2, 1, &[1])],
            &[(0, 2, &[1, 1])],
            &[(0, 0, &[])],
            &[(0, 0, &[RENEW])],
            &[(-1, 0, &[1])],
        ];
        assert_eq!(wrong.map(|batches| runs(batches, false)), [const { None }; 6]);
    }
}
