//! The requests of one ProduceStream that wait until their partition has joined a transaction.
//!
//! ```text
//!   request ─► has its partition joined? ── yes ──────────────────────────────► append
//!                      │ no                                                       ▲
//!                      ▼                                                          │ in order
//!              queue of the partition ─► one call for all waiting partitions ─► joined
//! ```
//!
//! Later requests for the same partition wait behind the first one, so that they are appended in order.
//! Requests for other partitions do not wait.

use super::admission::{self, Validated};
use super::join_span::JoinSpan;
use super::weight;
use crate::hooks::EarlyMarkers;
use crate::produce::Writes;
use crate::transaction::Transaction;
use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use opentelemetry::trace::SpanContext;
use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::Arc;
use thalweg_proto::{ApiError, v1};
use tokio::time::Instant;

/// With this many partitions, a call is sent even if the stream has more requests to read.
const MAX_PARTITIONS_A_CALL: usize = 1_000;
/// After this many bytes, reading the next request probably takes longer than a call.
const LARGE_REQUESTS: usize = 64 << 10;

/// A topic and a partition.
pub type Key = (String, i32);

/// A request that waits.
#[derive(Debug)]
pub struct Waiting {
    /// The number of the request on its stream.
    pub number: u64,
    /// The request.
    pub request: v1::ProduceRequest,
    /// The proof of its validation.
    pub validated: Validated,
    /// The transaction of the request.
    pub transaction: Transaction,
    /// The trace context of the request.
    pub caller: Option<SpanContext>,
    /// When the client's time for the request is over.
    pub until: Instant,
}

/// The end of a call to the coordinator.
#[derive(Debug)]
pub enum Answered {
    /// These partitions have joined the transaction, or the coordinator has refused them. With the markers of
    /// the previous transaction that were appended.
    Joined(Transaction, Vec<Key>, Result<EarlyMarkers, ApiError>),
    /// Why the request with this number was refused.
    Explained(u64, ApiError),
}

/// The waiting requests.
#[derive(Default)]
pub struct JoinQueue {
    // A partition is here as long as the first of its requests waits for a call.
    by_partition: HashMap<Key, VecDeque<Waiting>>,
    // The partitions of the next call of each transaction, and when the first of their requests must be
    // answered.
    next: BTreeMap<Transaction, (Vec<Key>, Instant)>,
    partitions: usize,
    // The size of the first requests of these partitions.
    bytes: usize,
    // The transaction of the last call, and the number of partitions in all of its calls.
    last: Option<(Transaction, usize)>,
    calls: FuturesUnordered<BoxFuture<'static, Answered>>,
}

impl JoinQueue {
    /// Whether no request waits.
    pub fn is_empty(&self) -> bool {
        self.by_partition.is_empty() && self.calls.is_empty()
    }

    /// Whether earlier requests wait for a partition that this request may write to.
    pub fn is_ahead(&self, request: &v1::ProduceRequest) -> bool {
        match request.partition {
            _ if self.by_partition.is_empty() => false,
            Some(partition) => self.by_partition.contains_key(&(request.topic.clone(), partition)),
            None => self.by_partition.keys().any(|(topic, _)| *topic == request.topic),
        }
    }

    /// Adds a request. If it is the first one of its partition, the partition is in the next call.
    pub fn push(&mut self, waiting: Waiting) {
        let key = (waiting.request.topic.clone(), waiting.request.partition.unwrap_or(-1));
        let queue = self.by_partition.entry(key.clone()).or_default();
        if queue.is_empty() {
            let until = waiting.until;
            let (keys, earliest) =
                self.next.entry(waiting.transaction.clone()).or_insert_with(|| (Vec::new(), until));
            keys.push(key);
            *earliest = until.min(*earliest);
            self.partitions += 1;
            self.bytes += weight(&waiting.request);
        }
        queue.push_back(waiting);
    }

    /// Whether partitions wait for the next call.
    pub fn has_next_call(&self) -> bool {
        self.partitions > 0
    }

    /// Whether the next call should not wait for more partitions.
    ///
    /// A transaction probably has as many partitions as the last one. They should be in one call, because
    /// only then does the answer bring the markers of the last transaction.
    pub fn is_next_call_full(&self) -> bool {
        let is_complete = self.last.as_ref().is_some_and(|(_, partitions)| self.partitions >= *partitions);
        self.partitions >= MAX_PARTITIONS_A_CALL || (is_complete && self.bytes >= LARGE_REQUESTS)
    }

    /// Takes the partitions of the next call of each transaction, and when it must be answered.
    fn take_next_calls(&mut self) -> BTreeMap<Transaction, (Vec<Key>, Instant)> {
        self.partitions = 0;
        self.bytes = 0;
        for (transaction, (keys, _)) in &self.next {
            match &mut self.last {
                Some((last, partitions)) if last == transaction => *partitions += keys.len(),
                last => *last = Some((transaction.clone(), keys.len())),
            }
        }
        std::mem::take(&mut self.next)
    }

    /// Sends a call for all partitions that wait for one.
    pub fn send(&mut self, writes: &Arc<Writes>) {
        for (transaction, (keys, until)) in self.take_next_calls() {
            let writes = Arc::clone(writes);
            let first = |key: &Key| self.by_partition.get(key).and_then(VecDeque::front);
            let span = |key: &Key| JoinSpan::begin(&writes.local, first(key)?.caller.as_ref(), &key.0, key.1);
            let spans: Vec<JoinSpan> = keys.iter().filter_map(span).collect();
            self.calls.push(Box::pin(async move {
                let partitions: Vec<_> =
                    keys.iter().map(|(topic, partition)| (topic.as_str(), *partition)).collect();
                let outcome = admission::join(&writes, &transaction, &partitions, until).await;
                spans.into_iter().for_each(|span| span.end(&outcome));
                Answered::Joined(transaction, keys, outcome)
            }));
        }
    }

    /// Asks the coordinator why a partition refused a request.
    pub fn explain(
        &mut self,
        writes: &Arc<Writes>,
        number: u64,
        transaction: Transaction,
        key: Key,
        error: ApiError,
        until: Instant,
    ) {
        let writes = Arc::clone(writes);
        self.calls.push(Box::pin(async move {
            let (topic, partition) = key;
            let reason = admission::explain(&writes, &transaction, &topic, partition, error, until).await;
            Answered::Explained(number, reason)
        }));
    }

    /// The end of the next call. Waits for ever if there is none. Cancel safe.
    pub async fn answered(&mut self) -> Answered {
        match self.calls.next().await {
            Some(answered) => answered,
            None => std::future::pending().await,
        }
    }

    /// Takes the first request that waits for a partition.
    pub fn pop(&mut self, key: &Key) -> Option<Waiting> {
        let waiting = self.by_partition.get_mut(key).and_then(VecDeque::pop_front);
        if waiting.is_none() {
            self.by_partition.remove(key);
        }
        waiting
    }

    /// Puts back a request that was taken. Its partition must join another transaction, and is in the next
    /// call.
    pub fn put_back(&mut self, waiting: Waiting) {
        let key = (waiting.request.topic.clone(), waiting.request.partition.unwrap_or(-1));
        let behind = self.by_partition.remove(&key).unwrap_or_default();
        self.push(waiting);
        self.by_partition.entry(key).or_default().extend(behind);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use thalweg_types::transaction::TransactionalId;
    use thalweg_types::{ProducerEpoch, ProducerId};

    /// Adds the first request of a partition. Returns whether the call is sent at once.
    fn push(queue: &mut JoinQueue, epoch: i16, partition: i32, bytes: usize) -> bool {
        let payload = Some(v1::produce_request::Payload::RecordBatch(vec![0; bytes].into()));
        let request = v1::ProduceRequest { partition: Some(partition), payload, ..Default::default() };
        let id = TransactionalId::new("a").unwrap();
        let transaction =
            Transaction { id, producer_id: ProducerId(1), producer_epoch: ProducerEpoch(epoch) };
        queue.push(Waiting {
            number: 0,
            request,
            validated: Validated::NO_USER_RECORDS,
            transaction,
            caller: None,
            until: Instant::now(),
        });
        queue.is_next_call_full()
    }

    fn answer(queue: &mut JoinQueue) {
        for key in queue.take_next_calls().into_values().flat_map(|(keys, _)| keys) {
            while queue.pop(&key).is_some() {}
        }
    }

    #[test]
    fn a_call_for_large_requests_waits_only_for_as_many_partitions_as_the_last_transaction_had() {
        let mut queue = JoinQueue::default();
        assert!(!push(&mut queue, 0, 0, LARGE_REQUESTS), "nothing is known about the first transaction");
        answer(&mut queue);
        push(&mut queue, 0, 1, LARGE_REQUESTS);
        answer(&mut queue);

        assert_eq!([0, 1].map(|partition| push(&mut queue, 1, partition, LARGE_REQUESTS)), [false, true]);
        answer(&mut queue);
        assert_eq!([0, 1].map(|partition| push(&mut queue, 2, partition, 100)), [false, false]);
    }
}
