//! Share groups for administrators: descriptions, start offsets and settings.

use crate::access::authorized_operations;
use crate::cluster::{look_up, topic_id};
use crate::codes;
use crate::groups::for_each;
use crate::session::Call;
use kafka_wire::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse, DeleteShareGroupOffsetsRequest,
    DeleteShareGroupOffsetsResponse, DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse,
    ShareGroupDescribeRequest, ShareGroupDescribeResponse, alter_share_group_offsets_response as altered,
    delete_share_group_offsets_response as deleted, describe_share_group_offsets_response as offsets,
    share_group_describe_response as described,
};
use kafka_wire_core::Uuid;
use std::collections::{BTreeMap, BTreeSet};
use thalweg_proto::v1::reset_offsets_request::To;
use thalweg_proto::{ApiError, v1};
use thalweg_types::ErrorCode as E;
use thalweg_types::access::{Operation, Resource};
use thalweg_types::config::Overrides;
use thalweg_types::queue::settings::{FAIR_BY, FILTER, KEYS, Key, PRIORITY};

/// The most groups of one request for offsets.
const MAX_GROUPS: usize = 1_000;
/// The settings that change only if a request names them. They choose the jobs, and Kafka's tools do not know them.
const KEPT_SETTINGS: [&str; 3] = [FILTER, PRIORITY, FAIR_BY];

async fn description(call: &Call, group: &str) -> Result<v1::DescribeQueueResponse, ApiError> {
    call.operations
        .describe_queue(v1::DescribeQueueRequest { group_id: group.to_owned(), ..Default::default() })
        .await
}

/// The id and the number of partitions of each of these topics that exists.
async fn known_topics<'a>(
    call: &Call,
    names: impl Iterator<Item = &'a str>,
) -> BTreeMap<String, (Uuid, i32)> {
    let names = Vec::from_iter(BTreeSet::from_iter(names).into_iter().map(str::to_owned));
    let found =
        look_up(call, Some(&names)).await.unwrap_or_default().topics.into_iter().filter_map(|one| one.topic);
    found.map(|topic| (topic.name.clone(), (topic_id(&topic), topic.partitions.len() as i32))).collect()
}

pub(crate) async fn describe(call: &Call, request: ShareGroupDescribeRequest) -> ShareGroupDescribeResponse {
    let groups = for_each(request.group_ids, async |group_id| {
        let found = description(call, &group_id).await;
        let (error_code, error_message) = codes::of(&found, codes::of_group);
        let Ok(queue) = found else {
            return message!(described::DescribedGroup { group_id, error_code, error_message });
        };
        let topics =
            known_topics(call, queue.workers.iter().flat_map(|worker| &worker.topics).map(String::as_str))
                .await;
        let assigned = |name: &String| {
            let (topic_id, count) = *topics.get(name)?;
            Some(message!(described::TopicPartitions {
                topic_id,
                topic_name: name.as_str().into(),
                partitions: (0..count).collect()
            }))
        };
        let members = queue.workers.iter().map(|worker| {
            message!(described::Member {
                member_id: worker.worker_id.as_str().into(),
                member_epoch: worker.member_epoch,
                client_id: worker.client_id.as_str().into(),
                client_host: format!("/{}", worker.host).into(),
                subscribed_topic_names: worker.topics.iter().map(|name| name.as_str().into()).collect(),
                assignment: message!(described::Assignment {
                    topic_partitions: worker.topics.iter().filter_map(assigned).collect()
                }),
            })
        });
        let epoch = queue.workers.iter().map(|worker| worker.member_epoch).max().unwrap_or(0).max(1);
        message!(described::DescribedGroup {
            authorized_operations: authorized_operations(
                call,
                request.include_authorized_operations,
                Resource::group(&group_id)
            ),
            group_id,
            group_state: if queue.workers.is_empty() { "Empty" } else { "Stable" }.into(),
            group_epoch: epoch,
            assignment_epoch: epoch,
            assignor_name: "simple".into(),
            members: members.collect(),
        })
    });
    message!(ShareGroupDescribeResponse { groups: groups.await })
}

pub(crate) async fn describe_offsets(
    call: &Call,
    request: DescribeShareGroupOffsetsRequest,
) -> DescribeShareGroupOffsetsResponse {
    let (mut groups, mut seen) = (Vec::new(), BTreeSet::new());
    for wanted in request.groups.into_iter().filter(|wanted| seen.insert(wanted.group_id.to_string())) {
        let found = match description(call, &wanted.group_id).await {
            _ if groups.len() >= MAX_GROUPS => {
                Err(ApiError::invalid("groups", format!("name at most {MAX_GROUPS} groups")))
            }
            Err(error) if matches!(error.code, E::UnknownGroup | E::WrongGroupKind) => Ok(Default::default()),
            found => found,
        };
        let (error_code, error_message) = codes::of(&found, codes::of_group);
        let all = found.map(|queue| queue.partitions).unwrap_or_default();
        let named: Vec<(&str, Vec<i32>)> = match &wanted.topics {
            _ if error_code != codes::NONE => Vec::new(),
            Some(topics) => {
                topics.iter().map(|topic| (&*topic.topic_name, topic.partitions.clone())).collect()
            }
            None => {
                let topics = all.chunk_by(|one, other| one.topic == other.topic);
                topics.map(|some| (&*some[0].topic, some.iter().map(|one| one.partition).collect())).collect()
            }
        };
        let known = known_topics(call, named.iter().map(|(name, _)| *name)).await;
        let topics = named.iter().map(|(name, indexes)| {
            let (error_code, error_message) =
                codes::of(&call.check_topic(Operation::Describe, name), codes::of_topic);
            let partitions = indexes.iter().map(|index| {
                let found = all
                    .binary_search_by_key(&(*name, *index), |one| (&one.topic, one.partition))
                    .ok()
                    .map(|at| &all[at]);
                let found = found.filter(|one| one.start_offset.is_some());
                message!(offsets::DescribeShareGroupOffsetsResponsePartition {
                    partition_index: *index,
                    start_offset: found.and_then(|one| one.start_offset).unwrap_or(-1),
                    leader_epoch: 0,
                    lag: found
                        .filter(|one| one.log_end_offset.is_some())
                        .map_or(-1, |one| one.waiting + one.locked + one.retrying),
                    error_code,
                    error_message: error_message.clone(),
                })
            });
            let topic_id = known.get(*name).map_or(Uuid::ZERO, |(id, _)| *id);
            message!(offsets::DescribeShareGroupOffsetsResponseTopic {
                topic_name: (*name).into(),
                topic_id,
                partitions: partitions.collect()
            })
        });
        let topics = topics.collect();
        groups.push(message!(offsets::DescribeShareGroupOffsetsResponseGroup {
            group_id: wanted.group_id,
            topics,
            error_code,
            error_message
        }));
    }
    message!(DescribeShareGroupOffsetsResponse { groups })
}

pub(crate) async fn alter_offsets(
    call: &Call,
    request: AlterShareGroupOffsetsRequest,
) -> AlterShareGroupOffsetsResponse {
    let known = known_topics(call, request.topics.iter().map(|topic| &*topic.topic_name)).await;
    let check = |topic: &str, index: i32| {
        call.check_topic(Operation::Read, topic)?;
        let exists = known.get(topic).is_some_and(|(_, count)| (0..*count).contains(&index));
        if exists { Ok(()) } else { Err(ApiError::new(E::UnknownTopic, "there is no such partition")) }
    };
    let offsets = request.topics.iter().flat_map(|topic| {
        let possible =
            topic.partitions.iter().filter(|one| check(&topic.topic_name, one.partition_index).is_ok());
        possible.map(|one| v1::NewOffset {
            topic: topic.topic_name.to_string(),
            partition: one.partition_index,
            offset: one.start_offset.max(0),
        })
    });
    let (offsets, group_id) = (Vec::from_iter(offsets), request.group_id.to_string());
    let reset = match call.operations.check(Operation::Read, Resource::group(&group_id)) {
        Ok(()) if !offsets.is_empty() => {
            let (to, kind) = (Some(To::Offsets(v1::NewOffsets { offsets })), v1::GroupKind::Queue as i32);
            call.operations
                .reset_offsets(v1::ResetOffsetsRequest { group_id, to, kind, ..Default::default() })
                .await
        }
        checked => checked.map(|()| Default::default()),
    };
    let (error_code, error_message) = codes::of(&reset, codes::of_group);
    let Ok(reset) = reset else {
        return message!(AlterShareGroupOffsetsResponse { error_code, error_message });
    };
    let responses = request.topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|one| {
            let at =
                reset.results.binary_search_by_key(&(&*topic.topic_name, one.partition_index), |result| {
                    (&result.topic, result.partition)
                });
            let outcome = check(&topic.topic_name, one.partition_index)
                .and(codes::outcome(at.ok().and_then(|at| reset.results[at].error.as_ref())));
            let (error_code, error_message) = codes::of(&outcome, codes::of_topic);
            message!(altered::AlterShareGroupOffsetsResponsePartition {
                partition_index: one.partition_index,
                error_code,
                error_message
            })
        });
        let topic_id = known.get(&*topic.topic_name).map_or(Uuid::ZERO, |(id, _)| *id);
        message!(altered::AlterShareGroupOffsetsResponseTopic {
            topic_name: topic.topic_name.clone(),
            topic_id,
            partitions: partitions.collect()
        })
    });
    message!(AlterShareGroupOffsetsResponse { responses: responses.collect() })
}

pub(crate) async fn delete_offsets(
    call: &Call,
    request: DeleteShareGroupOffsetsRequest,
) -> DeleteShareGroupOffsetsResponse {
    let names = || request.topics.iter().map(|topic| &*topic.topic_name);
    let deleting = async {
        call.operations.check(Operation::Delete, Resource::group(&request.group_id))?;
        // The operation would also delete the offsets of a consumer group.
        let read = BTreeSet::from_iter(
            description(call, &request.group_id).await?.partitions.into_iter().map(|one| one.topic),
        );
        let possible =
            names().filter(|name| read.contains(*name) && call.check_topic(Operation::Read, name).is_ok());
        let topics = Vec::from_iter(
            possible.map(|name| v1::TopicPartitions { topic: name.to_owned(), ..Default::default() }),
        );
        if !topics.is_empty() {
            call.operations
                .delete_offsets(v1::DeleteOffsetsRequest { group_id: request.group_id.to_string(), topics })
                .await?;
        }
        Ok(read)
    };
    let read = deleting.await;
    let (error_code, error_message) = codes::of(&read, codes::of_group);
    let Ok(read) = read else {
        return message!(DeleteShareGroupOffsetsResponse { error_code, error_message });
    };
    let known = known_topics(call, names()).await;
    let responses = names().map(|name| {
        let is_read = read
            .contains(name)
            .then_some(())
            .ok_or_else(|| ApiError::new(E::UnknownTopic, "the group has no offsets of this topic"));
        let (error_code, error_message) =
            codes::of(&call.check_topic(Operation::Read, name).and(is_read), codes::of_topic);
        let topic_id =
            known.get(name).filter(|_| error_code == codes::NONE).map_or(Uuid::ZERO, |(id, _)| *id);
        message!(deleted::DeleteShareGroupOffsetsResponseTopic {
            topic_name: name.into(),
            topic_id,
            error_code,
            error_message
        })
    });
    message!(DeleteShareGroupOffsetsResponse { responses: responses.collect() })
}

/// The settings of a group, each with its value and whether it is set. A group that does not exist has the defaults, and
/// a consumer group has none.
pub(crate) async fn settings(
    call: &Call,
    group: &str,
) -> Result<Vec<(&'static Key, String, bool)>, ApiError> {
    let request =
        v1::DescribeQueueRequest { group_id: group.to_owned(), settings_only: true, ..Default::default() };
    match call.operations.describe_queue(request).await {
        Ok(queue) => Ok(queue
            .settings
            .into_iter()
            .filter_map(|one| Some((Key::find(&one.name).ok()?, one.value, one.is_overridden)))
            .collect()),
        Err(error) if error.code == E::UnknownGroup => {
            Ok(KEYS.iter().map(|key| (key, key.value(&Overrides::new(), true).to_owned(), false)).collect())
        }
        Err(error) if error.code == E::WrongGroupKind => Ok(Vec::new()),
        Err(error) => Err(error),
    }
}

/// Sets and resets settings of a group. With `resets_others`, all that are not set go back to their defaults,
/// except for [`KEPT_SETTINGS`].
pub(crate) async fn alter_settings(
    call: &Call,
    mut request: v1::ConfigureQueueRequest,
    resets_others: bool,
) -> Result<(), ApiError> {
    if resets_others {
        let others = KEYS.iter().filter(|key| !KEPT_SETTINGS.contains(&key.name));
        request.unset = others.map(|key| key.name.to_owned()).collect();
    }
    call.operations.configure_queue(request).await.map(drop)
}
