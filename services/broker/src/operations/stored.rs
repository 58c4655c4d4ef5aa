//! The operations on batches as they are stored, for clients that call the leader of each partition themselves.

use super::Operations;
use super::delivered::DeliveryCounter;
use crate::access::Caller;
use std::sync::Arc;
use std::time::Duration;
use thalweg_cluster_logs::Fetcher;
use thalweg_cluster_logs::api::topic_settings;
use thalweg_cluster_logs::local::acks::{timed_out, wait_for_acks};
use thalweg_partition::append::{Acks, Progress, Write, invalid_records};
use thalweg_partition::engine::check_epoch;
use thalweg_partition::replicas::Lookup;
use thalweg_partition::transaction::producers;
use thalweg_partition::{DirState, errors};
use thalweg_proto::{ApiError, v1};
use thalweg_runtime::blocking;
use thalweg_runtime::byte_budget::Charge;
use thalweg_transactions::producer_state;
use thalweg_types::access::{Operation, Resource};
use thalweg_types::stored_read::{StoredAnswer, StoredFetch};
use thalweg_types::topic_changes::SetAsideTopics;
use thalweg_types::transaction::BatchToWrite;
use thalweg_types::{LeaderEpoch, Offset, PartitionId, TopicId, TopicName, TopicPartition};
use tokio::time::Instant;

/// The longest wait in [`Operations::wait_until_readable`].
const READABLE_TIMEOUT: Duration = Duration::from_secs(5);

impl Operations {
    /// Waits until the broker has room for more writes that are not acknowledged, or not synced.
    pub async fn room_for_writes(&self) {
        self.local.engine.replicas.room_on_disks().await;
        self.local.in_flight.room().await;
    }

    /// Appends batches outside of transactions. Keep each charge until its write is acknowledged.
    pub async fn append(
        &self,
        caller: &Caller,
        batches: Vec<BatchToWrite<'_>>,
        acks: Acks,
    ) -> Vec<Result<(Write, Charge), ApiError>> {
        self.logs.append_batches(caller, batches, acks).await
    }

    /// The records for which a topic has refused a batch, each with its index and its error.
    pub fn invalid_records(&self, caller: &Caller, topic: &str, batch: &[u8]) -> Vec<(i32, ApiError)> {
        let (engine, max_bytes) = (&self.local.engine, self.local.config.limits.max_inflated_bytes);
        let settings = topic_settings(&engine.metadata, topic);
        let settings = settings.filter(|_| caller.access.may(Operation::Write, Resource::topic(topic)));
        settings.map_or_else(Vec::new, |settings| {
            invalid_records(batch, &settings, max_bytes, engine.clock.now())
        })
    }

    /// Waits until readers can see the present records of those partitions that only this broker has in sync. Kafka
    /// shows such a record when it acknowledges it with `acks=1`. Here it must be on the disk first.
    pub async fn wait_until_readable(&self, partitions: &[(&str, i32)]) {
        let led =
            partitions.iter().filter_map(|(topic, index)| self.local.engine.led_here(topic, *index).ok());
        let newest = Vec::from_iter(led.filter_map(|partition| Write::newest_if_alone(&partition)));
        let readable = async {
            for write in &newest {
                wait_for_acks(write, Acks::All).await;
            }
        };
        // With a slow disk, the caller gets what is there.
        let _ = tokio::time::timeout(READABLE_TIMEOUT, readable).await;
    }

    /// The name of the topic with this id. It must not reach a caller who may not see the topic.
    pub fn topic_name(&self, id: TopicId) -> Option<String> {
        self.local.engine.metadata.image().topic_by_id(id).map(|topic| topic.name.to_string())
    }

    /// The names of all topics. They must not reach a caller who may not see them.
    pub fn topic_names(&self) -> Vec<TopicName> {
        self.local.engine.metadata.image().topics().map(|topic| topic.name.clone()).collect()
    }

    /// The first offset of a partition, if this broker leads it.
    pub fn log_start(&self, caller: &Caller, topic: &str, partition: i32) -> Option<Offset> {
        let found = self.local.engine.led_here(topic, partition).ok()?;
        caller.access.may(Operation::Describe, Resource::topic(topic)).then(|| found.log_start())
    }

    /// The topics that are set aside. Their names must not reach a caller who may not see them.
    pub async fn set_aside_topics(&self) -> Arc<SetAsideTopics> {
        self.local.set_aside_topics().await
    }

    /// The leader epoch of the record at an offset, if this broker leads the partition and knows it.
    pub fn epoch_of_record(
        &self,
        caller: &Caller,
        (topic, partition): (&str, i32),
        offset: Offset,
    ) -> Option<LeaderEpoch> {
        let found = self.local.engine.led_here(topic, partition).ok();
        found
            .filter(|_| caller.access.may(Operation::Describe, Resource::topic(topic)))?
            .epoch_of_record(offset)
    }

    /// The leader epoch of the last copied record, if this broker leads the partition and it is a mirror. It must
    /// not reach a caller who may not see the topic.
    pub fn last_mirrored_epoch(&self, topic: &str, partition: i32) -> Option<LeaderEpoch> {
        let found = self.local.engine.led_here(topic, partition).ok()?;
        found.role().settings.is_mirror.then(|| found.log().latest_epoch().unwrap_or(LeaderEpoch::NONE))
    }

    /// The producers that this broker's replica of a partition knows, whether or not it leads.
    pub fn producers_of_replica(
        &self,
        caller: &Caller,
        topic: &str,
        partition: i32,
    ) -> Result<(Vec<v1::ProducerState>, Charge), ApiError> {
        caller.access.check(Operation::Read, Resource::topic(topic))?;
        let engine = &self.local.engine;
        let replica = match engine.replicas.find(topic, PartitionId(partition)) {
            Lookup::Found(replica) if engine.is_current(&replica) => replica,
            Lookup::Failed(error) => return Err(error),
            _ => return Err(engine.not_led_here(topic, partition)),
        };
        let producers =
            Vec::from_iter(producers(&replica, false, usize::MAX).into_iter().map(producer_state));
        let charge = self.local.answers.charge(size_of_val(&producers[..]));
        Ok((producers, charge))
    }

    /// Waits until the in-sync replicas have a write, at most until then.
    pub async fn replicated(&self, write: Write, until: Instant) -> Result<(), ApiError> {
        let unsettled = tokio::select! {
            biased;
            () = wait_for_acks(&write, Acks::All) => timed_out,
            () = tokio::time::sleep_until(until) => timed_out,
            () = self.local.engine.answers_due() => errors::shutting_down,
        };
        match write.progress(Acks::All) {
            Progress::Done => Ok(()),
            Progress::Waiting => Err(unsettled()),
            Progress::Failed(error) => Err(error),
        }
    }

    /// Reads batches with their markers, as [`Fetcher::fetch`] does.
    pub async fn fetch_stored(
        &self,
        caller: &Caller,
        request: StoredFetch,
        fetcher: &Fetcher,
    ) -> Option<(StoredAnswer<ApiError>, Charge)> {
        let (answer, charge) = fetcher.fetch(&self.local, caller, request).await?;
        DeliveryCounter::new(&self.local, caller).stored(&answer);
        Some((answer, charge))
    }

    /// Does the background work of a connection's reads. Never returns.
    pub async fn run_fetcher(&self, fetcher: &Fetcher) {
        fetcher.run(&self.local).await;
    }

    /// The newest leader epoch of a partition that is not above `epoch`, and the offset at which it ends.
    /// `current` is the epoch in which the caller believes this broker to lead.
    pub fn epoch_end(
        &self,
        caller: &Caller,
        (topic, partition): (&str, i32),
        current: Option<i32>,
        epoch: LeaderEpoch,
    ) -> Result<Option<(LeaderEpoch, Offset)>, ApiError> {
        caller.access.check(Operation::Describe, Resource::topic(topic))?;
        let engine = &self.local.engine;
        let found = engine.led_here(topic, partition)?;
        let own = found.role().leader_epoch;
        check_epoch(current, own)?;
        found.check_epoch_known(epoch)?;
        // The log knows an epoch only from its first record on, but ListOffsets names it earlier.
        let without_records =
            (0..=own.get()).contains(&epoch.get()).then(|| (epoch, found.log().log_end_offset()));
        let end = found.epoch_end_offset(epoch).or(without_records);
        match found.leading() {
            Some(role) if role.leader_epoch == own => Ok(end),
            _ => Err(engine.not_led_here(topic, partition)),
        }
    }

    /// The data directories, each with its partitions and their bytes.
    pub async fn log_directories(
        &self,
        caller: &Caller,
    ) -> Result<Vec<(DirState, Vec<(TopicPartition, u64)>)>, ApiError> {
        caller.access.check(Operation::Describe, Resource::CLUSTER)?;
        let manager = Arc::clone(self.local.engine.replicas.logs());
        let access = caller.access.clone();
        let describe = move || {
            let mut logs = manager.logs();
            logs.retain(|log| {
                access.may(Operation::Describe, Resource::topic(log.topic_partition().topic.as_str()))
            });
            let with_logs = |directory: DirState| {
                let own = logs.iter().filter(|log| log.data_dir() == directory.path);
                let sizes = own.map(|log| (log.topic_partition().clone(), log.size_bytes())).collect();
                (directory, sizes)
            };
            manager.dir_states().into_iter().map(with_logs).collect()
        };
        blocking::run(describe)
            .await
            .map_err(|error| errors::internal("the directories could not be described", error))
    }
}
