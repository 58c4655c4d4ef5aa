//! The requests of one ProduceStream that wait until their partition has joined a transaction.
//!
//! ```text
//!   request ─► has its partition joined? ── yes ──────────────────────────────► append
//!                      │ no                                                       ▲
//!                      ▼                                                          │ in order
//!              queue of the partition ─► one call for all waiting partitions ─► joined
//! ```
//!
//! Later requests for the same partition wait behind the first one, so that they are appended in order. Requests
//! for other partitions do not wait.

use crate::coordinator::Caller;
use crate::node::Node;
use crate::transaction::join::{Transaction, explain, join};
use crate::transaction::join_span::JoinSpan;
use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use opentelemetry::trace::SpanContext;
use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::Arc;
use thalweg_partition::append::Write;
use thalweg_proto::{ApiError, v1};
use tokio::time::Instant;

/// With this many partitions, a call is sent even if the stream has more requests to read.
const MAX_PARTITIONS_A_CALL: usize = 1_000;

/// A topic and a partition.
pub type Key = (String, i32);

/// A request that waits.
#[derive(Debug)]
pub struct Waiting {
    /// The number of the request on its stream.
    pub number: u64,
    /// The request.
    pub request: v1::ProduceRequest,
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
    /// These partitions have joined the transaction, or the coordinator has refused them. With the markers of the
    /// previous transaction that were appended.
    Joined(Transaction, Vec<Key>, Result<Vec<Write>, ApiError>),
    /// Why the request with this number was refused.
    Explained(u64, ApiError),
}

/// The waiting requests.
#[derive(Default)]
pub struct JoinQueue {
    // A partition is here as long as the first of its requests waits for a call.
    by_partition: HashMap<Key, VecDeque<Waiting>>,
    // The partitions of the next call of each transaction, and when the first of their requests must be answered.
    next: BTreeMap<Transaction, (Vec<Key>, Instant)>,
    partitions: usize,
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
        }
        queue.push_back(waiting);
    }

    /// Whether partitions wait for the next call.
    pub fn has_next_call(&self) -> bool {
        self.partitions > 0
    }

    /// Whether the next call should not wait for more partitions.
    pub fn is_next_call_full(&self) -> bool {
        self.partitions >= MAX_PARTITIONS_A_CALL
    }

    /// Sends a call for all partitions that wait for one.
    pub fn send(&mut self, node: &Arc<Node>) {
        self.partitions = 0;
        for (transaction, (keys, until)) in std::mem::take(&mut self.next) {
            let node = Arc::clone(node);
            let first = |key: &Key| self.by_partition.get(key).and_then(VecDeque::front);
            let span = |key: &Key| JoinSpan::begin(&node, first(key)?.caller.as_ref(), &key.0, key.1);
            let spans: Vec<JoinSpan> = keys.iter().filter_map(span).collect();
            self.calls.push(Box::pin(async move {
                let partitions = keys.iter().map(|(topic, partition)| (topic.as_str(), *partition));
                let outcome = join(&node, &Caller::of_broker(until), &transaction, partitions).await;
                spans.into_iter().for_each(|span| span.end(&outcome));
                Answered::Joined(transaction, keys, outcome)
            }));
        }
    }

    /// Asks the coordinator why a partition refused a request.
    pub fn explain(
        &mut self,
        node: &Arc<Node>,
        number: u64,
        of: (Transaction, Key, Instant),
        error: ApiError,
    ) {
        let (node, (transaction, (topic, partition), until)) = (Arc::clone(node), of);
        self.calls.push(Box::pin(async move {
            let caller = Caller::of_broker(until);
            Answered::Explained(
                number,
                explain(&node, &caller, &transaction, (&topic, partition), error).await,
            )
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

    /// Puts back a request that was taken. Its partition must join another transaction, and is in the next call.
    pub fn put_back(&mut self, waiting: Waiting) {
        let key = (waiting.request.topic.clone(), waiting.request.partition.unwrap_or(-1));
        let behind = self.by_partition.remove(&key).unwrap_or_default();
        self.push(waiting);
        self.by_partition.entry(key).or_default().extend(behind);
    }
}
