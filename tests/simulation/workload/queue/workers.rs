//! Workers with unary calls, with the SDK and with Kafka's protocol. During the faults they also release, reject,
//! snooze and renew records, settle them late, and die.

use super::{QueuePlan, RETRY, queued};
use crate::checker::Delivered;
use crate::dice::Dice;
use crate::run_state::{Phase, RunState};
use crate::workload::api::{Api, deadline};
use crate::workload::{connect, kafka};
use kafka_wire::share_acknowledge_request::{AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch};
use kafka_wire::share_fetch_request::{FetchPartition, FetchTopic};
use kafka_wire::{MetadataRequest, ShareAcknowledgeRequest, ShareFetchRequest};
use std::rc::Rc;
use std::time::Duration;
use thalweg_client::proto::{self, Outcome};
use thalweg_client::{Job, JobError, WorkerConfig};
use thalweg_tests::kafka_message;
use thalweg_types::batch::BatchIter;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

/// How long a worker exists.
const LIFE: (Duration, Duration) = (Duration::from_secs(5), Duration::from_secs(40));
/// How long a call waits for records, in milliseconds.
const WAIT_MS: u32 = 1_000;
/// The queue's duration of locks.
const LOCK: Duration = Duration::from_secs(6);
/// The queue's job timeout.
const JOB_TIMEOUT: Duration = Duration::from_secs(15);
/// The duration of a snooze, in milliseconds.
const SNOOZE_MS: u32 = 900;

struct Worker {
    run_state: Rc<RunState>,
    plan: QueuePlan,
    dice: Dice,
}

/// Runs one worker after another until the end of the run.
pub(super) async fn work(
    run_state: Rc<RunState>,
    bootstrap: Vec<String>,
    kafka: Option<Vec<String>>,
    plan: QueuePlan,
) {
    let mut worker = Worker { dice: run_state.dice(), run_state, plan };
    worker.run_state.reached(Phase::Faults).await;
    let api = Api::new(&bootstrap, worker.dice.next() as usize);
    while worker.run_state.phase() < Phase::Done {
        let until = Instant::now() + worker.dice.time(LIFE.0, LIFE.1);
        match (worker.dice.below(4), &kafka) {
            (0, _) if worker.has_faults() => worker.with_sdk(&bootstrap, until).await,
            (1, Some(brokers)) if worker.has_faults() => {
                drop(timeout_at(until, worker.with_kafka(brokers)).await)
            }
            _ => {
                while Instant::now() < until && worker.run_state.phase() < Phase::Done {
                    worker.with_unary_calls(&api).await;
                }
            }
        }
    }
}

impl Worker {
    fn has_faults(&self) -> bool {
        self.run_state.phase() == Phase::Faults
    }

    /// What to do with a record. `None`: nothing, as if the worker had died.
    fn choose(&mut self) -> Option<Outcome> {
        match self.dice.below(if self.has_faults() { 100 } else { 1 }) {
            ..85 => Some(Outcome::Accept),
            85..95 => Some(Outcome::Release),
            95..97 => Some(Outcome::Reject),
            _ => None,
        }
    }

    /// Like [`choose`](Self::choose), for a worker that can snooze.
    fn choose_or_snooze(&mut self) -> Option<Outcome> {
        if self.has_faults() && self.dice.chance(4) { Some(Outcome::Snooze) } else { self.choose() }
    }

    /// Records a delivery whose lock was made after `asked` and lasts for `lock`. Returns its index.
    fn note(
        &self,
        (topic, partition): (&str, i32),
        record: &proto::Record,
        count: u32,
        (asked, lock): (Duration, Duration),
    ) -> usize {
        let deliveries = &mut self.run_state.queues.borrow_mut().deliveries;
        deliveries.push(Delivered {
            record: queued(self.plan.name, topic, partition, record),
            key: record.key.as_ref().filter(|_| self.plan.is_ordered).map(|key| key.to_vec()),
            count,
            asked,
            at: self.run_state.now(),
            held_until: asked + lock.min(JOB_TIMEOUT),
            is_accepted: false,
            is_snoozed: false,
            acknowledged: None,
        });
        deliveries.len() - 1
    }

    fn change(&self, index: usize, change: impl FnOnce(&mut Delivered, Duration)) {
        change(&mut self.run_state.queues.borrow_mut().deliveries[index], self.run_state.now());
    }

    /// Records that a settlement other than a renewal is about to be sent.
    fn settling(&self, index: usize, outcome: Outcome) {
        self.change(index, |one, now| {
            one.held_until = one.held_until.min(now);
            one.is_accepted = outcome == Outcome::Accept;
            one.is_snoozed = outcome == Outcome::Snooze;
        });
    }

    async fn with_unary_calls(&mut self, api: &Api) {
        let is_slow = self.has_faults() && self.dice.chance(15);
        let (asked, lock) =
            (self.run_state.now(), if is_slow && self.dice.chance(80) { 3 * LOCK } else { LOCK });
        // The broker reads the records of a large request before their locks are durable.
        let is_small = self.has_faults() && self.dice.chance(85);
        let request = proto::ReceiveRequest {
            decoding: None,
            group_id: self.plan.name.to_owned(),
            topics: self.plan.topics.clone(),
            max_records: Some(if is_small { self.dice.between(1, 60) as u32 } else { 500 }),
            max_wait_ms: Some(WAIT_MS),
            lock_ms: Some(lock.as_millis() as u32),
            max_bytes: None,
        };
        let Ok(answer) = api.within(Duration::ZERO, api.queues().receive(deadline(request))).await else {
            return sleep(RETRY).await;
        };
        let mut held = Vec::new();
        for proto::Delivery { topic, partition, records, lock_id, delivery_count, .. } in answer.deliveries {
            for record in records {
                let settlement = proto::Settlement {
                    topic: topic.clone(),
                    partition,
                    offset: record.offset,
                    lock_id,
                    ..Default::default()
                };
                held.push((
                    self.note((&topic, partition), &record, delivery_count, (asked, lock)),
                    settlement,
                ));
            }
        }
        if is_slow && !held.is_empty() {
            // A short lock can expire before its renewal.
            sleep(self.dice.time(Duration::ZERO, LOCK * 3 / 2)).await;
            let (sent, renewals) = (
                self.run_state.now(),
                held.iter().map(|(index, one)| (*index, one.clone(), Outcome::Renew)).collect(),
            );
            for (index, _) in self.settle(api, renewals).await {
                self.change(index, |one, _| one.held_until = (sent + lock).min(asked + JOB_TIMEOUT));
            }
            sleep(self.dice.time(Duration::ZERO, LOCK)).await;
        }
        if self.has_faults() && !held.is_empty() && self.dice.chance(2) {
            // The locks expire, and other workers may get the records meanwhile.
            sleep(self.dice.time(LOCK, 2 * LOCK)).await;
        }
        let outcomes = Vec::from_iter(
            held.into_iter().filter_map(|(index, one)| Some((index, one, self.choose_or_snooze()?))),
        );
        outcomes.iter().for_each(|(index, _, outcome)| self.settling(*index, *outcome));
        for (index, _) in
            self.settle(api, outcomes).await.into_iter().filter(|(_, outcome)| *outcome == Outcome::Accept)
        {
            self.change(index, |one, now| one.acknowledged = Some(now));
        }
    }

    /// Returns the settlements that have worked.
    async fn settle(
        &self,
        api: &Api,
        outcomes: Vec<(usize, proto::Settlement, Outcome)>,
    ) -> Vec<(usize, Outcome)> {
        if outcomes.is_empty() {
            return Vec::new();
        }
        let settlements = outcomes.iter().map(|(_, one, outcome)| proto::Settlement {
            outcome: *outcome as i32,
            duration_ms: (*outcome == Outcome::Snooze).then_some(SNOOZE_MS),
            ..one.clone()
        });
        let request =
            proto::SettleRequest { group_id: self.plan.name.to_owned(), settlements: settlements.collect() };
        let Ok(answer) = api.within(Duration::ZERO, api.queues().settle(deadline(request))).await else {
            return Vec::new();
        };
        let worked = (0..)
            .zip(outcomes)
            .filter(|(place, _)| answer.failures.iter().all(|failure| failure.index != *place));
        worked.map(|(_, (index, _, outcome))| (index, outcome)).collect()
    }

    /// The SDK does not tell when it has asked, or what is answered. Half of these workers are killed.
    async fn with_sdk(&mut self, bootstrap: &[String], until: Instant) {
        let (started, is_killed) = (self.run_state.now(), self.dice.chance(50));
        let config = WorkerConfig::new(self.plan.name, self.plan.topics.clone())
            .concurrency(self.dice.between(1, 30) as usize);
        let worker = connect(bootstrap).await.worker(config);
        let handler = |job: Job| {
            let index = self.note(
                (&job.topic, job.partition.get()),
                &job.record,
                job.delivery_count,
                (started, Duration::ZERO),
            );
            let (outcome, time) = (self.choose(), self.dice.time(Duration::ZERO, Duration::from_millis(300)));
            self.settling(index, outcome.unwrap_or(Outcome::Accept));
            async move {
                // A job that takes longer than its lock.
                sleep(if outcome.is_none() { 2 * LOCK } else { time }).await;
                match outcome {
                    Some(Outcome::Release) => Err(JobError::failed("by chance")),
                    Some(Outcome::Reject) => Err(JobError::reject("by chance")),
                    _ => Ok(()),
                }
            }
        };
        let ended = match is_killed {
            true => timeout_at(until, worker.run(handler)).await.unwrap_or(Ok(())),
            false => worker.run_until(sleep_until(until), handler).await,
        };
        if let Err(error) = ended {
            tracing::info!(target: "thalweg_simulation", %error, "a worker has ended");
            sleep(RETRY).await;
        }
    }

    /// Fetches one partition in one share session after another. Does not end.
    async fn with_kafka(&mut self, brokers: &[String]) {
        let mut client = kafka::Client::new(&self.run_state, brokers);
        loop {
            self.share_session(&mut client).await;
            client.disconnect();
        }
    }

    async fn share_session(&mut self, client: &mut kafka::Client) -> Option<()> {
        let (topic, member) =
            (self.dice.pick(&self.plan.topics).clone(), format!("member-{}", self.run_state.session()));
        let metadata = client.call(12, &kafka_message!(MetadataRequest { topics: None })).await?;
        let topic_id = metadata.topics.iter().find(|one| one.name.as_deref() == Some(&topic))?.topic_id;
        client.find_leader(&topic, 0).await?;
        let (group_id, member_id) = (Some(self.plan.name.into()), Some(member.as_str().into()));
        for epoch in (0..20).step_by(2) {
            let topics = vec![kafka_message!(FetchTopic {
                topic_id: topic_id,
                partitions: vec![FetchPartition::default()]
            })];
            let (asked, max_records) = (self.run_state.now(), self.dice.between(1, 60) as i32);
            let request = kafka_message!(ShareFetchRequest {
                group_id: group_id.clone(),
                member_id: member_id.clone(),
                share_session_epoch: epoch,
                max_wait_ms: WAIT_MS as i32,
                max_records: max_records,
                share_acquire_mode: i8::from(self.dice.chance(50)),
                topics: topics,
            });
            let data = client
                .call(2, &request)
                .await?
                .responses
                .pop()?
                .partitions
                .pop()
                .filter(|data| data.error_code == 0)?;
            let (mut accepted, mut batches) = (Vec::new(), Vec::new());
            // The locks end with the connection, unless the queue keeps the order of keys.
            let lock = if self.plan.is_ordered { LOCK } else { Duration::ZERO };
            for record in records(&data.records) {
                let Some(range) = data
                    .acquired_records
                    .iter()
                    .find(|range| (range.first_offset..=range.last_offset).contains(&record.offset))
                else {
                    continue;
                };
                let index = self.note((&topic, 0), &record, range.delivery_count as u32, (asked, lock));
                let Some(outcome) = self.choose() else { continue };
                self.settling(index, outcome);
                accepted.extend((outcome == Outcome::Accept).then_some(index));
                // These three outcomes have Kafka's numbers.
                let (offset, types) = (record.offset, vec![outcome as i8]);
                batches.push(kafka_message!(AcknowledgementBatch {
                    first_offset: offset,
                    last_offset: offset,
                    acknowledge_types: types
                }));
            }
            let partitions = vec![kafka_message!(AcknowledgePartition { acknowledgement_batches: batches })];
            let request = kafka_message!(ShareAcknowledgeRequest {
                group_id: group_id.clone(),
                member_id: member_id.clone(),
                share_session_epoch: epoch + 1,
                topics: vec![kafka_message!(AcknowledgeTopic { topic_id: topic_id, partitions: partitions })],
            });
            let answer = client.call(2, &request).await.filter(|answer| answer.error_code == 0)?;
            if answer.responses.iter().flat_map(|topic| &topic.partitions).all(|one| one.error_code == 0) {
                accepted
                    .into_iter()
                    .for_each(|index| self.change(index, |one, now| one.acknowledged = Some(now)));
            }
        }
        Some(())
    }
}

/// The offsets, keys and values in batches.
fn records(batches: &[u8]) -> Vec<proto::Record> {
    let (mut all, mut scratch) = (Vec::new(), Vec::new());
    for batch in BatchIter::new(batches).map(|batch| batch.expect("the batches are whole")) {
        for record in batch
            .records(&mut scratch, 1 << 20)
            .expect("the batch is valid")
            .map(|record| record.expect("the record is valid"))
        {
            let copy = |bytes: Option<&[u8]>| bytes.map(|bytes| bytes.to_vec().into());
            all.push(proto::Record {
                offset: record.offset.get(),
                key: copy(record.key),
                value: copy(record.value),
                ..Default::default()
            });
        }
    }
    all
}
