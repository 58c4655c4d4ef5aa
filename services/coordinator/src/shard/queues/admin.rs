//! Queues for administrators: settings, descriptions, resets and deletions.

use super::{Context, Entry, records_of, topic_name};
use crate::shard::timers::Timer;
use crate::shard::{CallId, ClientOfCall, ImageTopics, Now, Output, Rules, Shard, wire};
use thalweg_core::group::GroupId;
use thalweg_core::group::assignor::TopicIdPartition;
use thalweg_core::metadata::command::Refusal;
use thalweg_core::metadata::features::JOB_CONTROL_LEVEL;
use thalweg_core::queue::settings::{JOB_TIMEOUT, KEYS, PAUSED, Settings};
use thalweg_core::queue::{Queue, QueueValue};
use thalweg_core::{ErrorCode, PartitionId, TopicId, TopicName};
use thalweg_proto::internal::v1::group_reply::Reply;
use thalweg_proto::internal::v1::{QueueReply, RestoreOffsets};
use thalweg_proto::v1;

impl Shard {
    pub(super) fn configure_queue(
        &mut self,
        request: &v1::ConfigureQueueRequest,
        client: &ClientOfCall,
        cx: &mut Context<'_>,
    ) -> Result<QueueReply, Refusal> {
        let new = Queue::new(client.rules == Rules::Kafka);
        let queue = self.queues.all.get(cx.id).map(|entry| &entry.queue);
        let value = queue.unwrap_or(&new).configured(&request.set, &request.unset, client.reader.as_ref())?;
        check_level_of_settings(&value, cx.topics.image().feature_level())?;
        let description = v1::DescribeQueueResponse { settings: settings(&value), ..Default::default() };
        let added = self.check_added_topics(&request.topics, &value, cx)?;
        if request.validate_only {
            queue.map_or_else(|| self.check_new_queue(cx.topics), |_| Ok(()))?;
        } else {
            self.open_queue(&[], client, cx)?;
            self.with_queue(cx, |entry, time| {
                entry.queue.configure(value, time);
                entry.must_write = true;
            });
            // After the settings, which decide where the queue starts.
            self.open_queue(&added, client, cx)?;
        }
        Ok(QueueReply { description: Some(description), ..QueueReply::default() })
    }

    /// Checks that a queue with this value can read further topics, so that a refusal changes nothing.
    fn check_added_topics(
        &self,
        names: &[String],
        value: &QueueValue,
        cx: &Context<'_>,
    ) -> Result<Vec<TopicName>, Refusal> {
        let names = names.iter().map(|name| topic_name(name)).collect::<Result<Vec<_>, _>>()?;
        let mut trial = Queue::default();
        trial.configure(value.clone(), Default::default());
        trial.subscribe(names.iter(), cx.topics, self.queues.partition_room(), Default::default())?;
        Ok(names)
    }

    /// Tells a broker which records retention must keep. The reply must wait until the state is durable.
    pub(super) fn needed_offsets(&self, topic_id: &[u8], cx: &Context<'_>) -> Result<QueueReply, Refusal> {
        let Ok(topic_id) = topic_id.try_into().map(TopicId) else {
            return Err(Refusal::new(ErrorCode::InvalidRequest, "a topic's id has 16 bytes"));
        };
        let needed = self.known_queue(cx.id)?.queue.needed_offsets(topic_id);
        let needed_offsets = needed.map(|(partition, offset)| (partition.get(), offset.get())).collect();
        Ok(QueueReply { needed_offsets, ..QueueReply::default() })
    }

    /// The caller adds the coordinator, the log ends, and the records that are not scanned yet.
    pub(super) fn describe_queue(&self, cx: &Context<'_>) -> Result<QueueReply, Refusal> {
        let Entry { queue, workers, .. } = self.known_queue(cx.id)?;
        let has_topic = queue.settings().dead_letter_topic.is_some();
        let mut partitions = Vec::from_iter(queue.served().into_iter().filter_map(|(topic, at)| {
            let summary = queue.summary(at)?;
            Some(v1::QueuePartition {
                topic: topic.to_string(),
                partition: at.partition.get(),
                start_offset: summary.start,
                waiting: summary.counts.ready,
                locked: summary.counts.locked,
                retrying: summary.counts.paused,
                dead: summary.counts.copied + summary.counts.uncopied,
                uncopied: if has_topic { summary.counts.uncopied } else { 0 },
                dead_total: summary.dead_total,
                accepted_total: summary.totals.map(|totals| totals.accepted),
                retried_total: summary.totals.map(|totals| totals.retried),
                expired_total: summary.totals.map(|totals| totals.expired),
                oldest_age_ms: summary
                    .oldest
                    .filter(|at| at.as_millis() >= 0)
                    .map(|at| cx.now.wall.millis_since(at).max(0)),
                problem: summary.problem.unwrap_or_default(),
                scanned_offset: summary.scanned,
                log_end_offset: None,
            })
        }));
        // The first partition of each topic for which the shard has had no room.
        for (name, (topic, count)) in
            queue.value().topics.keys().filter_map(|name| Some((name, cx.topics.topic(name)?)))
        {
            let is_left_out = |index: &i32| {
                queue.name_of(TopicIdPartition { topic, partition: PartitionId(*index) }).is_none()
            };
            partitions.extend((0..count).find(is_left_out).map(|partition| {
                v1::QueuePartition {
                    topic: name.to_string(),
                    partition,
                    problem:
                        "the queue's shard has no room for this partition and the later ones; delete a queue"
                            .to_owned(),
                    ..Default::default()
                }
            }));
        }
        partitions.sort_by(|one, other| (&one.topic, one.partition).cmp(&(&other.topic, other.partition)));
        let description = v1::DescribeQueueResponse {
            group_id: cx.id.to_string(),
            settings: settings(queue.value()),
            workers: workers.describe(queue, cx.now.mono),
            partitions,
            coordinator_id: 0,
            backlog: None,
            is_paused: queue.settings().is_paused,
        };
        Ok(QueueReply { description: Some(description), ..QueueReply::default() })
    }

    /// The queues for a list of groups.
    pub(in crate::shard) fn listed_queues(
        &self,
        topic: &str,
        now: Now,
    ) -> impl Iterator<Item = v1::ListedGroup> {
        let of_topic = self
            .queues
            .all
            .iter()
            .filter(move |(_, entry)| topic.is_empty() || entry.queue.value().topics.contains_key(topic));
        of_topic.map(move |(id, entry)| {
            let members = u32::try_from(entry.workers.count(now.mono)).unwrap_or(u32::MAX);
            let state = if members > 0 { v1::GroupState::Stable } else { v1::GroupState::Empty };
            v1::ListedGroup {
                group_id: id.to_string(),
                state: state as i32,
                members,
                kind: v1::GroupKind::Queue as i32,
                ..Default::default()
            }
        })
    }

    pub(super) fn reset_queue(
        &mut self,
        request: &v1::NewOffsets,
        client: &ClientOfCall,
        cx: &mut Context<'_>,
    ) -> Result<QueueReply, Refusal> {
        self.queues.all.get(cx.id).map_or(Ok(()), |entry| check_empty(entry, cx.now))?;
        let (mut names, mut offsets) = (Vec::new(), Vec::new());
        for one in &request.offsets {
            let name = topic_name(&one.topic)?;
            let topic = cx.topics.topic(&name).filter(|(_, count)| (0..*count).contains(&one.partition));
            let unknown = || {
                Refusal::new(
                    ErrorCode::UnknownTopic,
                    format!("topic {name} has no partition {}", one.partition),
                )
            };
            offsets.push((
                TopicIdPartition {
                    topic: topic.ok_or_else(unknown)?.0,
                    partition: PartitionId(one.partition),
                },
                one.offset.max(0),
            ));
            names.push(name);
        }
        self.open_queue(&names, client, cx)?;
        self.in_queue(cx, |entry, time| {
            entry.must_write = true;
            offsets.iter().for_each(|(at, offset)| entry.queue.reset(*at, *offset, time));
            Ok(QueueReply::default())
        })
    }

    /// Lets a queue continue at its saved offsets in topics that are being restored, also if it has workers. It
    /// ignores other topics, so a late or repeated call never moves it back.
    pub(in crate::shard) fn restore_queue_offsets(
        &mut self,
        call: CallId,
        request: &RestoreOffsets,
        topics: &dyn ImageTopics,
        now: Now,
        out: &mut Output,
    ) {
        let id = match self.check_restore(request, topics) {
            Ok(id) => id,
            Err(refusal) => return out.replies.push((call, Err(refusal))),
        };
        let reset = |entry: &mut Entry, time| {
            for saved in &request.offsets {
                let Some(topic) = topics.image().topic(&saved.topic).filter(|topic| topic.is_restoring())
                else {
                    continue;
                };
                let at = TopicIdPartition { topic: topic.id, partition: PartitionId(saved.partition) };
                if !entry.queue.value().topics.contains_key(&topic.name) {
                    return Err(Refusal::new(
                        ErrorCode::PolicyViolation,
                        "the queue does not read this topic",
                    ));
                }
                if entry.queue.name_of(at).is_none() {
                    return Err(Refusal::new(
                        ErrorCode::CoordinatorNotAvailable,
                        "the queue has not opened the topic",
                    ));
                }
                entry.queue.reset(at, saved.offset.max(0), time);
                entry.must_write = true;
            }
            Ok(Reply::CommitOffsets(v1::CommitOffsetsResponse::default()))
        };
        let reply = self.with_queue(&mut Context { id: &id, topics, now, out }, reset);
        let unknown = || Err(Refusal::new(ErrorCode::PolicyViolation, "this cluster has no such queue"));
        self.answer_for_queue(&id, call, reply.unwrap_or_else(unknown), out);
    }

    /// Lets a queue forget topics.
    pub(in crate::shard) fn delete_queue_offsets(
        &mut self,
        call: CallId,
        request: &v1::DeleteOffsetsRequest,
        topics: &dyn ImageTopics,
        now: Now,
        out: &mut Output,
    ) {
        let Ok(id) = wire::group_id(&request.group_id) else { return };
        let forget = |entry: &mut Entry, time| {
            if request.topics.iter().any(|topic| !topic.partitions.is_empty()) {
                let message = "the group is a queue, which forgets only whole topics; name no partitions";
                return Err(Refusal::field(ErrorCode::WrongGroupKind, "topics", message));
            }
            check_empty(entry, now)?;
            let names =
                request.topics.iter().map(|topic| topic_name(&topic.topic)).collect::<Result<Vec<_>, _>>()?;
            let mut results = Vec::new();
            for (topic, at) in entry.queue.served().into_iter().filter(|(topic, _)| names.contains(topic)) {
                results.push(v1::CommitResult {
                    topic: topic.to_string(),
                    partition: at.partition.get(),
                    error: None,
                });
            }
            names.iter().for_each(|name| {
                entry.queue.forget_topic(topics.topic(name).map(|(id, _)| id), Some(name), time)
            });
            entry.must_write = true;
            Ok(Reply::DeleteOffsets(v1::DeleteOffsetsResponse { results }))
        };
        if let Some(reply) = self.with_queue(&mut Context { id: &id, topics, now, out }, forget) {
            self.answer_for_queue(&id, call, reply, out);
        }
    }

    /// Deletes a queue without workers.
    pub(in crate::shard) fn delete_queue(
        &mut self,
        id: &GroupId,
        now: Now,
        out: &mut Output,
    ) -> Result<(), Refusal> {
        check_empty(self.known_queue(id)?, now)?;
        let Some(entry) = self.queues.all.remove(id) else { return Ok(()) };
        for call in entry.waiters.keys() {
            self.queues.waiting.remove(call);
            out.replies.push((*call, Ok(Reply::Queue(Box::default()))));
        }
        self.queues.sizes.replace(entry.sizes, Default::default());
        self.queues.timers.retain(|(_, other)| other != id);
        self.timers.set(Timer::Queue(id.clone()), entry.check_at, None);
        self.queues.deletions.extend(records_of(id, entry.queue.into_deletion()));
        out.writes.push((self.replies.next_write(), Vec::new()));
        Ok(())
    }
}

/// Refuses the settings that an older coordinator would ignore after a failover.
fn check_level_of_settings(value: &QueueValue, level: u16) -> Result<(), Refusal> {
    let settings = Settings::of(&value.overrides, value.is_from_kafka);
    for (name, is_used) in [(PAUSED, settings.is_paused), (JOB_TIMEOUT, settings.job_timeout.is_some())] {
        if is_used && level < JOB_CONTROL_LEVEL {
            let message = format!(
                "{name} needs feature level {JOB_CONTROL_LEVEL}; raise it with: thalweg cluster features upgrade"
            );
            return Err(Refusal::field(ErrorCode::IncompatibleFeatureLevel, name, message));
        }
    }
    Ok(())
}

/// Checks that a queue may forget its state.
fn check_empty(entry: &Entry, now: Now) -> Result<(), Refusal> {
    let queue = &entry.queue;
    let uncopied =
        queue.served().into_iter().filter_map(|(_, at)| queue.summary(at)).any(|one| one.counts.uncopied > 0);
    if let Some(topic) = queue.settings().dead_letter_topic.as_ref().filter(|_| uncopied) {
        let message = format!(
            "dead records wait for their copy to {topic}; repair that topic, or unset it to drop them"
        );
        return Err(Refusal::field(ErrorCode::GroupNotEmpty, "group_id", message));
    }
    match entry.workers.count(now.mono).max(entry.idle_workers()) {
        0 => Ok(()),
        count => Err(Refusal::field(
            ErrorCode::GroupNotEmpty,
            "group_id",
            format!("the queue has workers ({count}); stop them first"),
        )),
    }
}

fn settings(value: &QueueValue) -> Vec<v1::QueueSetting> {
    Vec::from_iter(KEYS.iter().map(|key| v1::QueueSetting {
        name: key.name.to_owned(),
        value: key.value(&value.overrides, value.is_from_kafka).to_owned(),
        is_overridden: value.overrides.contains_key(key.name),
        doc: key.doc.to_owned(),
    }))
}
