//! The members of a queue. They are kept only in memory: they own no partitions, and their locks do not depend on
//! them. Each member with Kafka's protocol is assigned all partitions of its topics.

use super::{Context, topic_name, unknown_queue};
use crate::shard::apply::millis;
use crate::shard::{ClientOfCall, ImageTopics, Rules, Shard};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use thalweg_group_rules::target::topics_hash;
use thalweg_proto::internal::v1::{QueueHeartbeat, QueueReply};
use thalweg_proto::v1;
use thalweg_queue_rules::Queue;
use thalweg_types::access::{OWNED_BY_OTHER, Reader};
use thalweg_types::queue::Holder;
use thalweg_types::{ErrorCode, Refusal, TopicId, TopicName};

/// So many topics of a worker count like one more worker.
const TOPICS_OF_ONE_WEIGHT: usize = 8;
/// The most topics of a worker in a description.
const MAX_DESCRIBED_TOPICS: usize = 100;

/// The workers of one queue.
#[derive(Debug, Default)]
pub(super) struct Workers {
    all: BTreeMap<String, Worker>,
    weight: usize,
}

#[derive(Debug)]
struct Worker {
    client_id: String,
    host: Arc<str>,
    /// Nobody else may act as this worker.
    owner: Option<Reader>,
    topics: Vec<TopicName>,
    /// With Kafka's protocol: the member's epoch. It grows when the assignment changes.
    epoch: i32,
    assignment_hash: Option<u64>,
    expires_at: Duration,
}

impl Worker {
    fn weight(&self) -> usize {
        1 + self.topics.len() / TOPICS_OF_ONE_WEIGHT
    }

    fn assignment(&self, topics: &dyn ImageTopics) -> BTreeMap<TopicId, i32> {
        self.topics.iter().filter_map(|name| topics.topic(name)).collect()
    }
}

impl Workers {
    /// How much of the shard's limit on members the workers use.
    pub(super) fn weight(&self) -> usize {
        self.weight
    }

    /// The number of workers whose session has not expired.
    pub(super) fn count(&self, now: Duration) -> usize {
        self.all.values().filter(|worker| worker.expires_at > now).count()
    }

    /// The topics of each worker.
    pub(super) fn topics(&self) -> impl Iterator<Item = &[TopicName]> {
        self.all.values().map(|worker| worker.topics.as_slice())
    }

    /// Whether there is such a worker. Errors: it belongs to another user.
    pub(super) fn has(&self, id: &str, client: &ClientOfCall) -> Result<bool, Refusal> {
        match self.all.get(id).zip(client.reader.as_ref()) {
            Some((worker, reader)) if !reader.may_act_for(worker.owner.as_ref()) => {
                Err(Refusal::field(ErrorCode::UnknownMember, "member_id", OWNED_BY_OTHER))
            }
            _ => Ok(self.all.contains_key(id)),
        }
    }

    pub(super) fn remove(&mut self, id: &str) {
        self.take(id);
    }

    pub(super) fn expire(&mut self, now: Duration) {
        self.all.retain(|_, worker| worker.expires_at > now);
        self.weight = self.all.values().map(Worker::weight).sum();
    }

    pub(super) fn describe(&self, queue: &Queue, now: Duration) -> Vec<v1::QueueWorker> {
        let alive = self.all.iter().filter(|(_, worker)| worker.expires_at > now);
        Vec::from_iter(alive.map(|(id, worker)| v1::QueueWorker {
            worker_id: id.clone(),
            client_id: worker.client_id.clone(),
            host: worker.host.to_string(),
            topics: worker.topics.iter().take(MAX_DESCRIBED_TOPICS).map(ToString::to_string).collect(),
            locked: queue.locked_for(Holder::new(id, 0).worker),
            member_epoch: worker.epoch,
        }))
    }

    fn take(&mut self, id: &str) -> Option<Worker> {
        self.all.remove(id).inspect(|worker| self.weight -= worker.weight())
    }
}

impl Shard {
    pub(super) fn queue_heartbeat(
        &mut self,
        request: QueueHeartbeat,
        client: &ClientOfCall,
        cx: &mut Context<'_>,
    ) -> Result<QueueReply, Refusal> {
        let names = request.topics.iter().map(|name| topic_name(name)).collect::<Result<Vec<_>, _>>()?;
        let (topics, now, is_from_kafka) = (cx.topics, cx.now.mono, client.rules == Rules::Kafka);
        self.queues.all.get(cx.id).map(|entry| entry.workers.has(&request.worker_id, client)).transpose()?;
        self.check_worker(&request, is_from_kafka, cx)?;
        self.open_queue(&names, client, cx)?;
        self.in_queue(cx, |entry, _| {
            let (settings, before) = (entry.queue.settings(), entry.workers.take(&request.worker_id));
            let (epoch, known_hash) = before
                .as_ref()
                .map_or((request.member_epoch, None), |known| (known.epoch, known.assignment_hash));
            let mut worker = Worker {
                client_id: request.client_id,
                host: Arc::clone(&client.host),
                owner: before.as_ref().map_or(&client.reader, |known| &known.owner).clone(),
                topics: before.filter(|_| !request.has_topics).map_or(names, |known| known.topics),
                epoch,
                assignment_hash: None,
                expires_at: now + settings.session_timeout,
            };
            let heartbeat = is_from_kafka.then(|| {
                let assignment = worker.assignment(topics);
                worker.assignment_hash = Some(topics_hash(&assignment));
                // Stay within one epoch of the member, which may not have got the last response.
                if worker.assignment_hash != known_hash
                    && (request.member_epoch == epoch || request.member_epoch == 0)
                {
                    worker.epoch = epoch.saturating_add(1);
                }
                let whole = |(id, count): (TopicId, i32)| v1::TopicPartitions {
                    topic_id: id.0.to_vec().into(),
                    partitions: (0..count).collect(),
                    ..Default::default()
                };
                v1::HeartbeatResponse {
                    member_epoch: worker.epoch,
                    heartbeat_interval_ms: millis(settings.heartbeat_interval),
                    assignment: (worker.epoch != request.member_epoch).then(|| v1::AssignedPartitions {
                        topics: assignment.into_iter().map(whole).collect(),
                    }),
                    ..Default::default()
                }
            });
            entry.workers.weight += worker.weight();
            entry.workers.all.insert(request.worker_id, worker);
            Ok(QueueReply { heartbeat, ..QueueReply::default() })
        })
    }

    /// Checks that a worker may join or stay.
    fn check_worker(
        &self,
        request: &QueueHeartbeat,
        is_from_kafka: bool,
        cx: &Context<'_>,
    ) -> Result<(), Refusal> {
        let (entry, epoch) = (self.queues.all.get(cx.id), request.member_epoch);
        let stays = is_from_kafka && epoch > 0;
        if let Some(known) = entry.and_then(|entry| entry.workers.all.get(&request.worker_id)) {
            if stays && !(known.epoch - 1..=known.epoch).contains(&epoch) {
                let message = format!("the member's epoch is {}, and not {epoch}; join again", known.epoch);
                return Err(Refusal::field(ErrorCode::FencedMemberEpoch, "member_epoch", message));
            }
            if request.topics.len() <= known.topics.len() {
                return Ok(());
            }
        } else if stays {
            // A member of the former owner need not join again.
            let is_recent = entry
                .is_some_and(|entry| cx.now.mono < self.started + entry.queue.settings().session_timeout);
            if !is_recent || !request.has_topics {
                return Err(if entry.is_some() { unknown_member() } else { unknown_queue(cx.id) });
            }
        }
        let (of_queue, of_shard) = (self.config.max_group_size, self.config.max_members);
        if entry.is_some_and(|entry| entry.workers.all.len() >= of_queue)
            || self.queues.sizes.workers >= of_shard
        {
            let message =
                format!("a queue has at most {of_queue} workers, and the queues of a shard {of_shard}");
            return Err(Refusal::field(ErrorCode::Throttled, "member_id", message));
        }
        Ok(())
    }
}

pub(super) fn unknown_member() -> Refusal {
    Refusal::field(ErrorCode::UnknownMember, "member_id", "the queue has no such member; join again")
}
