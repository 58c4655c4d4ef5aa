//! Reads a follower's messages. This is a task of its own, so that positions move the high watermark even
//! while the response waits for the transport.

use super::admission::{self, Admitted, FollowAnswer, METADATA_TIMEOUT};
use super::feed::{FeedCommand, FollowerStream, must_follow_again};
use crate::engine::Engine;
use crate::replicas::Partition;
use futures_util::{Stream, StreamExt};
use std::collections::HashMap;
use std::sync::Arc;
use thalweg_metadata::command::BrokerRef;
use thalweg_proto::ApiError;
use thalweg_proto::internal::v1 as internal;
use thalweg_types::limits::MAX_PARTITIONS;
use thalweg_types::replication::ReplicaProgress;
use thalweg_types::{LeaderEpoch, Offset, PartitionId, TopicId};
use tokio::time::Instant;
use tonic::Status;

/// Reads messages until the follower disconnects, and sends commands to the feed.
pub async fn listen<S>(engine: Arc<Engine>, stream: Arc<FollowerStream>, messages: S)
where
    S: Stream<Item = Result<internal::ReplicateRequest, Status>> + Send + Unpin,
{
    let over = Inbound::run(engine, &stream, messages).await;
    if let Err(status) = &over {
        tracing::debug!(%status, "a follower's stream ends");
    }
    stream.command(FeedCommand::Over(over));
}

struct Inbound<'a> {
    engine: Arc<Engine>,
    stream: &'a FollowerStream,
    who: BrokerRef,
    // The partition and leader epoch of each slot in use.
    slots: HashMap<u32, (Arc<Partition>, LeaderEpoch)>,
    by_partition: HashMap<(TopicId, PartitionId), u32>,
    last_slot: Option<u32>,
    // Partitions that wait for newer metadata on this broker.
    waiting: Vec<WaitingPartition>,
}

struct WaitingPartition {
    wanted: internal::FollowPartition,
    until: Instant,
    error: ApiError,
}

impl Inbound<'_> {
    async fn run<S>(engine: Arc<Engine>, stream: &FollowerStream, mut messages: S) -> Result<(), Status>
    where
        S: Stream<Item = Result<internal::ReplicateRequest, Status>> + Send + Unpin,
    {
        let Some(mut message) = messages.next().await.transpose()? else { return Ok(()) };
        let Some(hello) = message.hello.take() else {
            return Err(ApiError::invalid("hello", "the first message must have it").to_status());
        };
        let who = admission::hello(&engine, &hello).await.map_err(|error| {
            tracing::warn!(follower = hello.follower_id, %error, "a follower was refused");
            error.to_status()
        })?;
        let mut applied = engine.replicas.watch();
        let mut inbound = Inbound {
            engine,
            stream,
            who,
            slots: HashMap::new(),
            by_partition: HashMap::new(),
            last_slot: None,
            waiting: Vec::new(),
        };
        loop {
            inbound.handle(message)?;
            message = loop {
                let first = inbound.waiting.iter().map(|waiting| waiting.until).min();
                tokio::select! {
                    biased;
                    message = messages.next() => match message.transpose()? {
                        Some(message) => break message,
                        None => return Ok(()),
                    },
                    _ = applied.changed(), if first.is_some() => inbound.retry_waiting(),
                    () = tokio::time::sleep_until(first.unwrap_or_else(Instant::now)), if first.is_some() => {
                        inbound.retry_waiting();
                    }
                }
            };
        }
    }

    fn handle(&mut self, message: internal::ReplicateRequest) -> Result<(), Status> {
        let invalid = |field, text: &str| Err(ApiError::invalid(field, text).to_status());
        if message.hello.is_some() {
            return invalid("hello", "only the first message may have it");
        }
        for slot in message.unfollow {
            self.unfollow(slot);
        }
        for wanted in message.follow {
            if self.last_slot.is_some_and(|last| wanted.slot <= last) {
                return invalid("follow.slot", "slots must increase");
            }
            self.last_slot = Some(wanted.slot);
            if self.slots.len() + self.waiting.len() >= MAX_PARTITIONS {
                return invalid("follow", "more partitions than a cluster has");
            }
            self.follow(wanted, Instant::now() + METADATA_TIMEOUT);
        }
        for at in message.positions {
            self.position(&at);
        }
        self.stream.grant(message.credit_bytes);
        if message.ping > 0 {
            self.engine.replicas.pinged_by(self.who);
            self.stream.command(FeedCommand::Ping(message.ping));
        }
        Ok(())
    }

    fn follow(&mut self, wanted: internal::FollowPartition, until: Instant) {
        match admission::follow(&self.engine, self.who, &wanted) {
            FollowAnswer::Follow(admitted) => self.admit(wanted.slot, admitted),
            FollowAnswer::Paused(partition) => self.engine.isr_checks.request(&partition),
            FollowAnswer::End(end) => self.stream.command(FeedCommand::End(wanted.slot, end)),
            FollowAnswer::NotYet(error) => self.waiting.push(WaitingPartition { wanted, until, error }),
        }
    }

    fn admit(&mut self, slot: u32, admitted: Admitted) {
        let Admitted { partition, leader_epoch, from, may_join } = admitted;
        let key = (partition.topic_id(), partition.topic_partition().partition);
        if let Some(before) = self.by_partition.insert(key, slot) {
            self.slots.remove(&before);
            self.stream.command(FeedCommand::Unfollow(before));
        }
        if may_join {
            self.engine.isr_checks.request(&partition);
        }
        self.slots.insert(slot, (Arc::clone(&partition), leader_epoch));
        self.stream.command(FeedCommand::Follow { slot, who: self.who, partition, leader_epoch, from });
    }

    fn unfollow(&mut self, slot: u32) {
        // Keep a paused replica: its slot ends at once, but the ISR must still be checked.
        self.waiting.retain(|waiting| waiting.wanted.slot != slot || !waiting.wanted.paused.is_empty());
        if let Some((partition, _)) = self.slots.remove(&slot) {
            self.by_partition.remove(&(partition.topic_id(), partition.topic_partition().partition));
            self.stream.command(FeedCommand::Unfollow(slot));
        }
    }

    fn position(&mut self, at: &internal::FollowerPosition) {
        // The follower may still report positions for a slot that has ended.
        let Some((partition, leader_epoch)) = self.slots.get(&at.slot) else { return };
        if let Some(start) = at.stable_log_start {
            partition.follower_stored_start(self.who, *leader_epoch, Some(Offset(start)));
        }
        let progress = ReplicaProgress { log_end: Offset(at.log_end), flushed: Offset(at.flushed) };
        match partition.position(self.who, *leader_epoch, progress) {
            Some(true) => self.engine.isr_checks.request(partition),
            Some(false) => {}
            // The follower was removed and added again without noticing. Its positions count only after it
            // follows again.
            None => {
                self.unfollow(at.slot);
                self.stream.command(FeedCommand::End(at.slot, must_follow_again()));
            }
        }
    }

    /// Checks the waiting partitions again, and refuses those that have waited too long.
    fn retry_waiting(&mut self) {
        let now = Instant::now();
        for WaitingPartition { wanted, until, error } in std::mem::take(&mut self.waiting) {
            if now >= until {
                self.stream.command(FeedCommand::End(wanted.slot, admission::end_with(&error)));
            } else {
                self.follow(wanted, until);
            }
        }
    }
}
