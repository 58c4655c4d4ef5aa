//! Calls about one transactional id, and how its state changes.

use super::call::{End, IdCall, Marked};
use super::entry::{EarlyTransaction, timeout};
use super::marker_order::{MarkerOrder, to_message};
use super::trace::TracedStep;
use super::{AfterWrite, TransactionShard, concurrent};
use crate::shard::{CallId, Now, Rules, WriteId};
use std::time::Duration;
use thalweg_proto::internal::v1 as internal;
use thalweg_proto::internal::v1::group_reply::Reply;
use thalweg_proto::v1;
use thalweg_transaction_rules::{
    Decision, EpochChange, Join, ProducerIdentity, TransactionMetadata, TransactionPartitions,
    TransactionResponse, TransactionState, requests,
};
use thalweg_types::internal_topics::OFFSETS_TOPIC;
use thalweg_types::planted::{Bug, planted};
use thalweg_types::transaction::{Outcome, TransactionalId};
use thalweg_types::{ErrorCode, Refusal, TopicName, TopicPartition};

/// How long the record waits that a transaction is complete. If the next transaction begins before that, the
/// record is not needed.
const COMPLETE_WRITE_DELAY: Duration = Duration::from_millis(50);

impl TransactionShard {
    pub(super) fn handle_id(&mut self, id: &TransactionalId, call_id: CallId, call: IdCall, now: Now) {
        match &call {
            IdCall::Join(Join { who, .. })
            | IdCall::Verify(Join { who, .. })
            | IdCall::End(End { who, .. }) => self.assume_begun(id, Some(*who), now),
            IdCall::Report(who, _) => self.assume_begun(id, *who, now),
            IdCall::Init(_) | IdCall::Abort => self.assume_begun(id, None, now),
            IdCall::Describe => {}
        }
        if let IdCall::Join(join) = &call
            && let Some(previous) = self.join_without_write(id, join, now)
        {
            let reply = internal::JoinTransactionReply { previous, ..self.joined(id) };
            return self.reply(id, call_id, Ok(Reply::JoinTransaction(reply)), now);
        }
        if let IdCall::End(end) = &call {
            self.note_leader_markers(id, end, now);
        }
        self.abort_if_recreated(id, &call, now);
        let known = self.ids.get(id).and_then(|entry| entry.state.as_ref());
        if let IdCall::End(End { who, outcome: Outcome::Commit, needs_all_writes: true, .. }) = &call
            && let Some(cause) = requests::missing_write(known, *who)
        {
            let reply = Reply::RefusedWrites(internal::RefusedWrites { cause });
            return self.reply(id, call_id, Ok(reply), now);
        }
        let decided = match &call {
            IdCall::Init(init) => requests::init_producer(known, *init, now.wall),
            IdCall::Join(join) => requests::join(known, join, self.max_record_partitions, now.wall),
            IdCall::Verify(join) => requests::verify(known, join, self.max_record_partitions, now.wall),
            IdCall::Report(who, report) => {
                // A full shard remembers only that there are refused writes.
                let free = self.config.max_partition_bytes.saturating_sub(self.partition_bytes);
                let room = free + known.map_or(0, TransactionMetadata::partition_bytes);
                requests::report(known, *who, report, room.min(self.max_record_partitions), now.wall)
            }
            IdCall::End(End { who, outcome, fresh, open_after: Some(open_after), .. }) => {
                requests::end_in_epoch(known, *who, *outcome, *fresh, (*open_after, self.lease), now.wall)
            }
            IdCall::End(End { who, outcome: Outcome::Commit, fresh, rules: Rules::Kafka, .. }) => {
                requests::commit_open(known, *who, *fresh, now.wall)
            }
            IdCall::End(End { who, outcome, fresh, .. }) => {
                requests::end(known, *who, *outcome, *fresh, now.wall)
            }
            IdCall::Abort => requests::abort(known, now.wall),
            IdCall::Describe => return self.describe(id, call_id, now),
        };
        let decided = decided.and_then(|decision| self.check_room(id, decision));
        let Decision { next, response } = match decided {
            Ok(decision) => decision,
            Err(refusal) => return self.reply(id, call_id, Err(refusal), now),
        };
        if let Some(next) = next {
            if let IdCall::End(end) = &call {
                self.allow_marker_delay(id, end, &next);
            }
            self.store(id, next, now);
            self.trace(id, &call, now);
        }
        match response {
            TransactionResponse::Producer(identity) => {
                let reply = reply(&call, identity, self.joined(id));
                self.reply(id, call_id, Ok(reply), now);
            }
            TransactionResponse::WhenComplete => self.hold(id, call_id, call, now),
        }
    }

    /// The response to a join: which markers have come before the id's open transaction.
    fn joined(&self, id: &TransactionalId) -> internal::JoinTransactionReply {
        let state = self.ids.get(id).and_then(|entry| entry.state.as_ref());
        internal::JoinTransactionReply {
            previous: None,
            last_marker: state.map_or(self.lease.get(), |state| state.last_marker(self.lease)),
            began_after: state.and_then(TransactionMetadata::began_after),
        }
    }

    /// Opens the transaction that the previous owner of the shard may have begun without a write, in all
    /// partitions that can be part of it. With `who`, only if that is its identity.
    ///
    /// Until then the transaction has no timeout, so that a producer that was only idle can go on.
    pub(super) fn assume_begun(&mut self, id: &TransactionalId, who: Option<ProducerIdentity>, now: Now) {
        let Some(entry) = self.ids.get_mut(id).filter(|entry| entry.may_have_begun) else { return };
        let Some(state) = entry.state.as_ref().filter(|state| who.is_none() || who == state.current()) else {
            return;
        };
        entry.may_have_begun = false;
        if let Some(partitions) = entry.inherited.clone() {
            let next = TransactionMetadata {
                state: TransactionState::Ongoing,
                partitions,
                started_at: now.wall,
                ..state.clone()
            };
            self.store(id, next, now);
        } else {
            entry.early =
                Some(EarlyTransaction { partitions: state.partitions.clone(), started_at: now.wall });
        }
    }

    /// Aborts the transaction of a join or a commit if one of its topics was deleted and created again. The call
    /// is then refused with that cause.
    fn abort_if_recreated(&mut self, id: &TransactionalId, call: &IdCall, now: Now) {
        let Some(state) = self.ids.get(id).and_then(|entry| entry.state.as_ref()) else { return };
        let aborted = match call {
            IdCall::Join(join) | IdCall::Verify(join) => {
                state.abort_if_recreated(join.who, &join.topic_ids, now.wall)
            }
            // Older metadata may still have an earlier topic.
            IdCall::End(End { who, outcome: Outcome::Commit, .. })
                if self.image.version() >= state.metadata_version =>
            {
                let id_now = |name: &TopicName| Some((name.clone(), self.image.topic(name.as_str())?.id));
                state.abort_if_recreated(
                    *who,
                    &state.partitions.keys().filter_map(id_now).collect(),
                    now.wall,
                )
            }
            _ => None,
        };
        if let Some(next) = aborted {
            self.store(id, next, now);
        }
    }

    /// Refuses a change for which the shard has no room.
    fn check_room(&self, id: &TransactionalId, decision: Decision) -> Result<Decision, Refusal> {
        let Some(next) = &decision.next else { return Ok(decision) };
        let full = |what: &str, most: usize| {
            let message =
                format!("this part of the coordinator has {most} {what}, the most it can have; retry later");
            Err(Refusal::new(ErrorCode::Throttled, message))
        };
        let config = &self.config;
        let Some(entry) = self.ids.get(id) else {
            return if self.ids.len() < config.max_ids {
                Ok(decision)
            } else {
                full("transactional ids", config.max_ids)
            };
        };
        if next.state != TransactionState::Ongoing {
            return Ok(decision);
        }
        if entry.open_since().is_none() && self.open.len() >= config.max_open {
            return full("open transactions", config.max_open);
        }
        let bytes = self.partition_bytes + next.partition_bytes() - entry.partition_bytes();
        if bytes > config.max_partition_bytes {
            return full("bytes of transactions' partitions", config.max_partition_bytes);
        }
        Ok(decision)
    }

    /// Lets partitions join the next transaction without a write. This is possible if the log's last record
    /// of the id is the decision about the previous transaction, which had these partitions too: a new owner
    /// of the shard then assumes that they have joined. Returns the marker of the previous transaction if the
    /// partitions still need it. `None`: the join must be decided as usual.
    fn join_without_write(
        &mut self,
        id: &TransactionalId,
        join: &Join,
        now: Now,
    ) -> Option<Option<internal::TransactionMarker>> {
        let entry = self.ids.get(id)?;
        let state = entry.state.as_ref()?;
        let is_decided = state.state.decided().is_some();
        let inherited = if is_decided { &state.partitions } else { entry.inherited.as_ref()? };
        let has_room = entry.open_since().is_some() || self.open.len() < self.config.max_open;
        if state.current() != Some(join.who)
            || state.next_producer_id.is_some()
            || join.metadata_version > state.metadata_version
            || state.keeps_epoch()
            || !join.is_in(inherited)
            || state.other_topic(&join.topic_ids).is_some()
            || !has_room
        {
            return None;
        }
        if !is_decided {
            let mut next = state.clone();
            if next.state != TransactionState::Ongoing {
                (next.state, next.started_at) = (TransactionState::Ongoing, now.wall);
            }
            add(&mut next.partitions, &join.partitions);
            self.set_state(id, next, now);
            self.set_write_at(id, None);
            return Some(None);
        }
        // If another partition cannot take its marker, the next transaction could not end. It would hold back
        // the readers of these partitions.
        let joins = |at: &TopicPartition| {
            // The pending offsets of a group are not in the log of the partition's leader.
            at.topic.as_str() != OFFSETS_TOPIC
                && join.partitions.get(&at.topic).is_some_and(|joined| joined.contains(&at.partition))
        };
        if !entry.unmarked.iter().all(joins) {
            return None;
        }
        // A leader with older metadata may write the marker to a deleted topic of this name, and report it as
        // written.
        if !entry.unmarked.is_empty() && join.metadata_version < state.metadata_version {
            return None;
        }
        let previous = (!entry.unmarked.is_empty()).then_some(to_message(&state.marker(self.lease)?));
        let entry = self.ids.get_mut(id)?;
        let early = entry.early.get_or_insert_with(|| EarlyTransaction {
            partitions: TransactionPartitions::new(),
            started_at: now.wall,
        });
        add(&mut early.partitions, &join.partitions);
        Some(previous)
    }

    /// Changes the state of an id. The change is written with the next write.
    pub(super) fn store(&mut self, id: &TransactionalId, next: TransactionMetadata, now: Now) {
        let before = self.ids.get(id).and_then(|entry| entry.state.as_ref());
        let next = next.numbered(self.lease).with_marker_history(before);
        let is_decided = next.state.decided().is_some();
        match next.state.decided() {
            None => {}
            Some(Outcome::Commit) => self.counts.commits += 1,
            Some(Outcome::Abort) => {
                self.counts.aborts += 1;
                self.counts.timeouts +=
                    u64::from(next.change == EpochChange::TimedOut && !next.keeps_epoch());
            }
        }
        self.set_state(id, next, now);
        let write = self.write_state(id);
        if is_decided {
            self.await_markers(id, now);
            let write = if planted(Bug::MarkerBeforeDecision) { self.durable } else { write };
            self.after(write, AfterWrite::SendMarkers(id.clone()), now);
        }
    }

    /// Lets the next write include the state of an id.
    pub(super) fn write_state(&mut self, id: &TransactionalId) -> WriteId {
        let write = self.next_write();
        self.set_write_at(id, None);
        self.set_inherited(id, None);
        if let Some(entry) = self.ids.get_mut(id) {
            (entry.last_write, entry.may_have_begun) = (write, false);
        }
        self.changed.insert(id.clone());
        write
    }

    fn set_inherited(&mut self, id: &TransactionalId, partitions: Option<TransactionPartitions>) {
        let Some(entry) = self.ids.get_mut(id) else { return };
        self.partition_bytes -= entry.partition_bytes();
        entry.inherited = partitions;
        self.partition_bytes += entry.partition_bytes();
    }

    fn set_write_at(&mut self, id: &TransactionalId, at: Option<Duration>) {
        let Some(entry) = self.ids.get_mut(id) else { return };
        if let Some(before) = std::mem::replace(&mut entry.write_at, at) {
            self.unwritten.remove(&(before, id.clone()));
        }
        self.unwritten.extend(at.map(|at| (at, id.clone())));
    }

    /// Changes the state of an id in memory.
    fn set_state(&mut self, id: &TransactionalId, next: TransactionMetadata, now: Now) {
        let entry = self.ids.entry(id.clone()).or_default();
        self.partition_bytes -= entry.partition_bytes();
        let was_open = entry.open_since();
        let times_out_at = now.mono.saturating_add(timeout(&next));
        entry.state = Some(next);
        self.partition_bytes += entry.partition_bytes();
        let is_open = entry.open_since();
        if was_open != is_open {
            if let (Some(since), Some(at)) = (was_open, entry.times_out_at.take()) {
                self.open.remove(&(since, id.clone()));
                self.timeouts.remove(&(at, id.clone()));
            }
            if let Some(since) = is_open {
                entry.times_out_at = Some(times_out_at);
                self.open.insert((since, id.clone()));
                self.timeouts.insert((times_out_at, id.clone()));
            }
        }
    }

    /// Begins the spans of a traced transaction that was decided just now.
    fn trace(&mut self, id: &TransactionalId, call: &IdCall, now: Now) {
        let IdCall::End(End { who, outcome, trace_context: Some(context), .. }) = call else { return };
        let Some(entry) = self.ids.get_mut(id).filter(|entry| !entry.unmarked.is_empty()) else { return };
        let decision = TracedStep {
            context: context.clone(),
            id: id.clone(),
            producer: *who,
            outcome: *outcome,
            partitions: None,
            time: now.mono,
        };
        entry.traced = Some(TracedStep { partitions: Some(entry.unmarked.len()), ..decision.clone() });
        let write = entry.last_write;
        self.after(write, AfterWrite::Traced(decision), now);
    }

    /// Holds a call until every partition has the marker of the id's decided transaction.
    fn hold(&mut self, id: &TransactionalId, call_id: CallId, call: IdCall, now: Now) {
        if self.end_marker_delay(id) {
            self.send_markers(id, now);
        }
        if self.held.len() >= self.config.max_held {
            self.replies.push((call_id, Err(concurrent())));
            return;
        }
        self.held.insert(call_id, id.clone());
        self.ids.entry(id.clone()).or_default().held.push_back((call_id, call));
    }

    /// Remembers which partitions need the marker of the id's decided transaction.
    pub(super) fn await_markers(&mut self, id: &TransactionalId, now: Now) {
        let Some(entry) = self.ids.get_mut(id) else { return };
        let partitions = entry.state.iter().flat_map(TransactionMetadata::each_partition).collect();
        self.unmarked -= std::mem::replace(&mut entry.unmarked, partitions).len();
        self.unmarked += entry.unmarked.len();
        entry.decided_at = now.mono;
    }

    /// Sends the markers of the id's decided transaction. Its outcome is durable.
    pub(super) fn send_markers(&mut self, id: &TransactionalId, now: Now) {
        let Some(entry) = self.ids.get(id) else { return };
        let Some(state) = &entry.state else { return };
        let Some(marker) = state.marker(self.lease) else { return };
        if entry.unmarked.is_empty() {
            return self.complete(id, now);
        }
        self.orders.push(MarkerOrder {
            shard: self.at,
            lease: self.lease,
            id: id.clone(),
            marker,
            partitions: entry.unmarked.iter().cloned().collect(),
            metadata_version: state.metadata_version,
        });
    }

    /// Handles what became of a marker. News of an earlier transaction changes nothing.
    pub(super) fn marked(&mut self, marked: Marked, now: Now) {
        let Some(entry) = self.ids.get_mut(&marked.id) else { return };
        let state = entry.state.as_ref().filter(|state| state.producer == marked.producer);
        let marker = state.and_then(|state| state.marker(self.lease));
        let is_current = marker.is_some_and(|marker| marker.number() == marked.number);
        if !is_current || !entry.unmarked.contains(&marked.at) {
            return;
        }
        if marked.is_refused {
            // If another coordinator owns the shard by now, this write is refused, and the shard ends.
            self.refused.push(marked);
            self.proof = Some(self.next_write());
            return;
        }
        entry.unmarked.remove(&marked.at);
        self.unmarked -= 1;
        if entry.unmarked.is_empty() {
            self.complete(&marked.id, now);
        }
    }

    /// Every partition has its marker. Calls of the next transaction can go on.
    fn complete(&mut self, id: &TransactionalId, now: Now) {
        self.end_marker_delay(id);
        let Some(entry) = self.ids.get_mut(id) else { return };
        let Some(state) = &entry.state else { return };
        let Some(next) = state.complete(now.wall) else { return };
        self.counts.completions.push(now.mono.saturating_sub(entry.decided_at));
        self.traced.extend(entry.traced.take().map(|step| step.ended(now.mono)));
        let (held, early) = (std::mem::take(&mut entry.held), entry.early.take());
        if state.next_producer_id.is_some() || state.current().is_none() {
            self.store(id, next, now);
        } else if state.keeps_epoch() {
            // The next transaction needs a write: a new owner of the shard would send these markers into it.
            self.set_state(id, next, now);
            self.set_write_at(id, Some(now.mono.saturating_add(COMPLETE_WRITE_DELAY)));
        } else {
            let inherited = state.partitions.clone();
            // If the next transaction may have begun, the log must go on saying so.
            let is_idle = early.is_none() && !entry.may_have_begun;
            let next = match early {
                Some(EarlyTransaction { partitions, started_at }) => {
                    TransactionMetadata { state: TransactionState::Ongoing, partitions, started_at, ..next }
                }
                None => next,
            };
            self.set_state(id, next, now);
            self.set_inherited(id, Some(inherited));
            // Producers often begin their next transaction at once.
            self.set_write_at(id, is_idle.then(|| now.mono.saturating_add(COMPLETE_WRITE_DELAY)));
        }
        for (call_id, call) in held {
            self.held.remove(&call_id);
            self.handle_id(id, call_id, call, now);
        }
    }
}

fn add(to: &mut TransactionPartitions, more: &TransactionPartitions) {
    for (topic, partitions) in more {
        to.entry(topic.clone()).or_default().extend(partitions);
    }
}

fn reply(call: &IdCall, identity: ProducerIdentity, joined: internal::JoinTransactionReply) -> Reply {
    let producer_id = identity.id.get();
    let producer_epoch = identity.epoch.get().into();
    match call {
        IdCall::Init(_) => Reply::InitProducer(v1::InitProducerResponse { producer_id, producer_epoch }),
        IdCall::End(_) => Reply::EndTransaction(v1::EndTransactionResponse { producer_id, producer_epoch }),
        IdCall::Join(_) | IdCall::Verify(_) => Reply::JoinTransaction(joined),
        IdCall::Report(..) => Reply::ReportWrites(internal::ReportWritesReply {}),
        IdCall::Abort | IdCall::Describe => Reply::AbortTransaction(v1::AbortTransactionResponse {}),
    }
}
