//! The operations on batches as they are stored, for clients that call the leader of each partition themselves.

use super::Operations;
use crate::access::Caller;
use crate::byte_budget::Charge;
use crate::local::acks::{timed_out, wait_for_acks};
use crate::produce::batch;
use crate::read::ahead::ReadAhead;
use crate::read::stored;
use bytes::Bytes;
use std::sync::Arc;
use thalweg_core::access::{Operation, Resource};
use thalweg_core::stored_read::StoredFetch;
use thalweg_core::{LeaderEpoch, Offset, TopicPartition};
use thalweg_partition::append::{Acks, Progress, Write};
use thalweg_partition::engine::check_epoch;
use thalweg_partition::{DirState, errors};
use thalweg_proto::ApiError;
use thalweg_runtime::blocking;
use tokio::time::Instant;

impl Operations {
    /// Waits until the broker has room for more writes that are not acknowledged.
    pub async fn room_for_writes(&self) {
        self.local.in_flight.room().await;
    }

    /// Appends a batch outside of transactions. Keep the charge until the write is acknowledged.
    pub fn append(
        &self,
        caller: &Caller,
        topic: &str,
        partition: i32,
        batch: Bytes,
        acks: Acks,
    ) -> Result<(Write, Charge), ApiError> {
        let writes = &self.writes;
        let charge = writes.in_flight.charge(batch.len());
        Ok((batch::append(writes, &caller.access, topic, partition, batch, acks)?, charge))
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

    /// Reads batches with their markers. Each partition has its own result. Keep the charge as long as they.
    pub async fn fetch_stored(
        &self,
        caller: &Caller,
        request: StoredFetch,
        ahead: &ReadAhead,
    ) -> (stored::Results, Charge) {
        stored::fetch(&self.local, &caller.access, request, ahead).await
    }

    /// Reads what the last [`fetch_stored`](Self::fetch_stored) with `ahead` expects to be asked for next.
    pub fn read_ahead(&self, ahead: &ReadAhead) {
        ahead.fill(&self.local);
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
        // The log knows an epoch only from its first record on, but ListOffsets names it earlier.
        let without_records =
            (0..=own.get()).contains(&epoch.get()).then(|| (epoch, found.log().log_end_offset()));
        let end = found.log().epoch_end_offset(epoch).or(without_records);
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
