//! Queues for administrators: settings, descriptions, resets and deletions.

use super::{Context, QueueEntry, records_of, topic_name};
use crate::shard::timers::Timer;
use crate::shard::{CallId, ClientOfCall, ImageTopics, Now, Output, Rules, Shard, wire};
use thalweg_metadata::OffsetsWait;
use thalweg_proto::internal::v1::QueueReply;
use thalweg_proto::internal::v1::group_reply::Reply;
use thalweg_proto::v1;
use thalweg_queue_rules::{Queue, QueueValue, TenantSummary};
use thalweg_types::feature_level::QUEUE_SELECTION_LEVEL;
use thalweg_types::group::GroupId;
use thalweg_types::queue::NO_TENANT;
use thalweg_types::queue::settings::{KEYS, Settings};
use thalweg_types::{ErrorCode, PartitionId, Refusal, TopicId, TopicIdPartition, TopicName};

/// The most tenants in a description.
const MAX_DESCRIBED_TENANTS: usize = 10;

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
        let description = v1::DescribeQueueResponse { settings: settings(&value), ..Default::default() };
        let added = self.check_added_topics(&request.topics, &value, cx)?;
        check_level(&value, cx)?;
        let mut reply = QueueReply { description: Some(description), ..QueueReply::default() };
        if request.validate_only {
            queue.map_or_else(|| self.check_new_queue(), |_| Ok(()))?;
        } else {
            self.open_queue(&[], client, cx)?;
            self.with_queue(cx, |entry, time| {
                entry.queue.configure(value, time);
                entry.must_write = true;
            });
            // After the settings, which decide where the queue starts.
            self.open_queue(&added, client, cx)?;
            if request.names_filter() {
                reply.filter_starts = filter_starts(&self.known_queue(cx.id)?.queue);
            }
        }
        Ok(reply)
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

    /// The topics that may be set aside, and whose jobs the queue keeps for their return.
    fn set_aside_topics<'a>(&self, queue: &'a Queue, topics: &dyn ImageTopics) -> Vec<&'a TopicName> {
        let mut names = Vec::from_iter(queue.value().topics.keys());
        names.retain(|name| self.may_be_set_aside(name, topics));
        // A queue can also name a topic that has never existed.
        if !names.is_empty() && queue.served().len() == queue.partition_count() {
            names.clear();
        }
        names
    }

    /// The caller adds the coordinator, the log ends, the records that are not scanned yet, and the tenants' names.
    pub(super) fn describe_queue(
        &self,
        request: &v1::DescribeQueueRequest,
        cx: &Context<'_>,
    ) -> Result<QueueReply, Refusal> {
        let QueueEntry { queue, workers, .. } = self.known_queue(cx.id)?;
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
                accepted_total: Some(summary.totals.accepted),
                retried_total: Some(summary.totals.retried),
                expired_total: Some(summary.totals.expired),
                oldest_age_ms: summary
                    .oldest
                    .filter(|at| at.as_millis() >= 0)
                    .map(|at| cx.now.wall.millis_since(at).max(0)),
                problem: summary.problem.unwrap_or_default(),
                scanned_offset: summary.scanned,
                log_end_offset: None,
                skipped_total: Some(summary.totals.skipped),
                priority: rank_of(queue, &topic),
                is_lookahead_full: summary.is_lookahead_full,
            })
        }));
        // The first partition of each topic for which the shard has had no room.
        let names = queue.value().topics.keys().filter(|name| !self.awaits_saved_state(name, cx.topics));
        for (name, (topic, count)) in names.filter_map(|name| Some((name, cx.topics.topic(name)?))) {
            let is_left_out = |index: &i32| {
                queue.name_of(TopicIdPartition { topic, partition: PartitionId(*index) }).is_none()
            };
            partitions.extend((0..count).find(is_left_out).map(|partition| {
                v1::QueuePartition {
                    topic: name.to_string(),
                    partition,
                    priority: rank_of(queue, name),
                    problem:
                        "the queue's shard has no room for this partition and the later ones; delete a queue"
                            .to_owned(),
                    ..Default::default()
                }
            }));
        }
        partitions.extend(self.set_aside_topics(queue, cx.topics).into_iter().map(|name| {
            v1::QueuePartition {
                topic: name.to_string(),
                priority: rank_of(queue, name),
                problem: "the topic may be set aside: thalweg cluster set-aside".to_owned(),
                ..Default::default()
            }
        }));
        partitions.sort_by(|one, other| (&one.topic, one.partition).cmp(&(&other.topic, other.partition)));
        let description = v1::DescribeQueueResponse {
            group_id: cx.id.to_string(),
            settings: settings(queue.value()),
            workers: workers.describe(queue, cx.now.mono),
            partitions,
            coordinator_id: 0,
            backlog: None,
            is_paused: queue.settings().is_paused,
            tenants: if request.with_tenants { largest_tenants(queue) } else { Vec::new() },
        };
        Ok(QueueReply { description: Some(description), ..QueueReply::default() })
    }

    /// The queues for a list of groups. A queue counts for the restored copy of its topic too, so that retention
    /// keeps its jobs there.
    pub(in crate::shard) fn listed_queues(
        &self,
        topic: &str,
        topics: &dyn ImageTopics,
        now: Now,
    ) -> impl Iterator<Item = v1::ListedGroup> {
        let id = topics.image().topic(topic).map(|topic| topic.id);
        let of_topic = self.queues.all.iter().filter(move |(_, QueueEntry { queue, .. })| {
            topic.is_empty()
                || queue.value().topics.contains_key(topic)
                || id.is_some_and(|id| queue.has_state_of(id))
        });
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
        if let Some(entry) = self.queues.all.get(cx.id) {
            // The dead-letter topic of such a partition takes no writes either, until it is promoted.
            check_no_uncopied(&entry.queue, |at| !follows_another_log(at.topic, cx.topics))?;
            check_no_workers(entry, cx.now)?;
        }
        let (mut names, mut offsets) = (Vec::new(), Vec::new());
        for one in &request.offsets {
            let name = topic_name(&one.topic)?;
            if self.awaits_saved_state(&name, cx.topics) {
                return Err(OffsetsWait::Restore.refusal());
            }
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
        if let Some(entry) = self.queues.all.get(cx.id) {
            let own = offsets.iter().filter(|(at, _)| !follows_another_log(at.topic, cx.topics));
            check_no_dead_records(&entry.queue, own.copied())?;
        }
        self.open_queue(&names, client, cx)?;
        self.in_queue(cx, |entry, time| {
            entry.must_write = true;
            offsets.iter().for_each(|(at, offset)| entry.queue.reset(*at, *offset, time));
            Ok(QueueReply::default())
        })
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
        let forget = |entry: &mut QueueEntry, time| {
            if request.topics.iter().any(|topic| !topic.partitions.is_empty()) {
                let message = "the group is a queue, which forgets only whole topics; name no partitions";
                return Err(Refusal::field(ErrorCode::WrongGroupKind, "topics", message));
            }
            check_empty(entry, now)?;
            let names =
                request.topics.iter().map(|topic| topic_name(&topic.topic)).collect::<Result<Vec<_>, _>>()?;
            let ids = Vec::from_iter(names.iter().filter_map(|name| topics.topic(name)).map(|(id, _)| id));
            let forgotten = entry.queue.partitions().filter(|at| ids.contains(&at.topic));
            check_no_dead_records(&entry.queue, forgotten.map(|at| (at, 0)))?;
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
            self.respond_for_queue(&id, call, reply, out);
        }
    }

    /// Deletes a queue without workers.
    pub(in crate::shard) fn delete_queue(
        &mut self,
        id: &GroupId,
        now: Now,
        out: &mut Output,
    ) -> Result<(), Refusal> {
        let entry = self.known_queue(id)?;
        check_empty(entry, now)?;
        check_no_dead_records(&entry.queue, entry.queue.partitions().map(|at| (at, 0)))?;
        let Some(entry) = self.queues.all.remove(id) else { return Ok(()) };
        for call in entry.waiters.keys() {
            self.queues.waiting.remove(call);
            out.replies.push((*call, Ok(Reply::Queue(Box::default()))));
        }
        self.queues.sizes.replace(entry.sizes, Default::default(), &mut self.queues.budget_use);
        self.queues.timers.retain(|(_, other)| other != id);
        self.timers.set(Timer::Queue(id.clone()), entry.check_at, None);
        self.queues.deletions.extend(records_of(id, entry.queue.into_deletion()));
        out.writes.push((self.replies.next_write(), Vec::new()));
        Ok(())
    }
}

/// Checks that a queue may forget its state.
fn check_empty(entry: &QueueEntry, now: Now) -> Result<(), Refusal> {
    check_no_uncopied(&entry.queue, |_| true)?;
    check_no_workers(entry, now)
}

fn check_no_uncopied(queue: &Queue, is_meant: impl Fn(TopicIdPartition) -> bool) -> Result<(), Refusal> {
    let Some(topic) = &queue.settings().dead_letter_topic else { return Ok(()) };
    let partitions = queue.served().into_iter().map(|(_, at)| at).filter(|at| is_meant(*at));
    if partitions.filter_map(|at| queue.summary(at)).any(|one| one.counts.uncopied > 0) {
        let message =
            format!("dead records wait for their copy to {topic}; repair that topic, or discard them");
        return Err(Refusal::field(ErrorCode::GroupNotEmpty, "group_id", message));
    }
    Ok(())
}

fn check_no_workers(entry: &QueueEntry, now: Now) -> Result<(), Refusal> {
    match entry.workers.count(now.mono).max(entry.idle_workers()) {
        0 => Ok(()),
        count => Err(Refusal::field(
            ErrorCode::GroupNotEmpty,
            "group_id",
            format!("the queue has workers ({count}); stop them first"),
        )),
    }
}

/// Checks that all servers apply the settings.
fn check_level(value: &QueueValue, cx: &Context<'_>) -> Result<(), Refusal> {
    if cx.topics.image().feature_level() >= QUEUE_SELECTION_LEVEL {
        return Ok(());
    }
    let Some(name) = Settings::of(&value.overrides, value.is_from_kafka).selection_in_use() else {
        return Ok(());
    };
    let message =
        format!("{name} needs feature level {QUEUE_SELECTION_LEVEL}; finish the cluster's upgrade first");
    Err(Refusal::field(ErrorCode::Unsupported, name, message))
}

fn filter_starts(queue: &Queue) -> Vec<v1::QueueFilterStart> {
    let start_in = |(topic, at): (TopicName, TopicIdPartition)| {
        let summary = queue.summary(at).filter(|summary| summary.start.is_some())?;
        let partition = at.partition.get();
        Some(v1::QueueFilterStart { topic: topic.to_string(), partition, offset: summary.filter_start })
    };
    queue.served().into_iter().filter_map(start_in).collect()
}

/// The priority of a topic as users see it: from 1 on, or 0 if the queue has no priorities.
fn rank_of(queue: &Queue, topic: &TopicName) -> u32 {
    let priority = &queue.settings().priority;
    if priority.topics().is_empty() { 0 } else { priority.level_of(topic) as u32 + 1 }
}

fn largest_tenants(queue: &Queue) -> Vec<v1::QueueTenant> {
    let described = |one: TenantSummary| {
        Some(v1::QueueTenant {
            name: None,
            is_unnamed: one.tenant == NO_TENANT,
            waiting: one.counts.ready,
            locked: one.counts.locked,
            retrying: one.counts.paused,
            topic: queue.name_of(one.example.at)?.to_string(),
            partition: one.example.at.partition.get(),
            offset: one.example.offset,
        })
    };
    queue.largest_tenants(MAX_DESCRIBED_TENANTS).into_iter().filter_map(described).collect()
}

/// Whether a mirror decides what a topic has, and where its queues are.
fn follows_another_log(id: TopicId, topics: &dyn ImageTopics) -> bool {
    topics.image().topic_by_id(id).is_some_and(|topic| topic.is_read_only())
}

/// Checks that these partitions have no dead records that only the queue knows, each from an offset on.
fn check_no_dead_records(
    queue: &Queue,
    forgotten: impl Iterator<Item = (TopicIdPartition, i64)>,
) -> Result<(), Refusal> {
    let mut listed = 0;
    let mut of_absent_topics = 0;
    for (at, from) in forgotten {
        match queue.name_of(at) {
            Some(_) => listed += queue.kept_dead(at, from),
            None => of_absent_topics += queue.kept_dead(at, from),
        }
    }
    let message = if listed > 0 {
        format!(
            "the queue would forget dead records without a dead letter ({listed}); send them back first with \
             `thalweg queue retry QUEUE`, or give them up with `thalweg queue discard QUEUE --all`"
        )
    } else if of_absent_topics > 0 {
        format!(
            "the queue would forget dead records of a topic that was deleted or set aside, or of a restored copy \
             ({of_absent_topics}); they can be listed and retried only if the queue reads that topic; give them up with \
             `thalweg queue discard QUEUE --all`"
        )
    } else {
        return Ok(());
    };
    Err(Refusal::field(ErrorCode::GroupNotEmpty, "group_id", message))
}

fn settings(value: &QueueValue) -> Vec<v1::QueueSetting> {
    Vec::from_iter(KEYS.iter().map(|key| v1::QueueSetting {
        name: key.name.to_owned(),
        value: key.value(&value.overrides, value.is_from_kafka).to_owned(),
        is_overridden: value.overrides.contains_key(key.name),
        doc: key.doc.to_owned(),
    }))
}
