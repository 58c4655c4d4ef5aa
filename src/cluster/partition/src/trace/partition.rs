//! The traced batches of one partition that are not committed yet.

use super::open_spans::{End, OpenSpans};
use super::{Tracing, attributes};
use crate::replicas::{Partition, Role};
use opentelemetry::trace::{Span, SpanBuilder, Status, TraceContextExt};
use opentelemetry::{Context, KeyValue};
use parking_lot::Mutex;
use std::ops::Range;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::SystemTime;
use thalweg_log::Appended;
use thalweg_proto::internal::v1 as internal;
use thalweg_trace::to_wire;
use thalweg_types::{BrokerId, LeaderEpoch, Offset};

/// The most traced batches of one partition that may wait for their commit. A batch beyond this limit has
/// only its append span.
pub const MAX_WAITING: usize = 64;

/// The traced batches of one partition. While there are none, a check costs one atomic load.
#[derive(Debug, Default)]
pub struct Traces {
    tracing: Tracing,
    count: AtomicUsize,
    waiting: Mutex<Vec<OpenSpans<Context>>>,
}

/// An appended batch with its open spans.
#[derive(Debug)]
pub struct TracedBatch {
    pub(super) leader_epoch: LeaderEpoch,
    waiting: OpenSpans<Context>,
}

impl TracedBatch {
    /// Starts the spans `replicate` and `commit`. Both begin at the time of the append.
    pub(super) fn new(
        tracing: &Tracing,
        append: &Context,
        since: SystemTime,
        partition: &Partition,
        role: &Role,
        appended: &Appended,
    ) -> TracedBatch {
        let at = partition.topic_partition();
        let start = |operation: &'static str, more: Option<KeyValue>| {
            let builder = SpanBuilder::from_name(format!("{operation} {}", at.topic)).with_start_time(since);
            // If the tracer does not sample the span, an empty context stands for it.
            let Some(mut span) = tracing.start(builder, append) else { return Context::new() };
            span.set_attributes(attributes(operation, at, role.leader, role.leader_epoch).chain(more));
            span.set_attribute(KeyValue::new("thalweg.offset", appended.base_offset.get()));
            append.with_span(span)
        };
        let followers = role.isr.iter().filter(|id| **id != role.leader);
        let replicate = |id: &BrokerId| {
            let follower = KeyValue::new("thalweg.follower.id", i64::from(id.get()));
            (*id, start("replicate", Some(follower)))
        };
        let followers = followers.map(replicate).collect();
        let waiting = OpenSpans::new(appended.last_offset, start("commit", None), followers);
        TracedBatch { leader_epoch: role.leader_epoch, waiting }
    }

    /// The leader epoch of the append.
    pub fn leader_epoch(&self) -> LeaderEpoch {
        self.leader_epoch
    }
}

impl Traces {
    /// No traced batches yet.
    pub fn new(tracing: Tracing) -> Traces {
        Traces { tracing, ..Traces::default() }
    }

    /// The tracer.
    pub fn tracing(&self) -> &Tracing {
        &self.tracing
    }

    /// Whether any traced batch waits for its commit.
    #[inline]
    pub fn has_batches(&self) -> bool {
        self.count.load(Ordering::Relaxed) > 0
    }

    /// Adds a batch that waits for its commit.
    pub fn add(&self, batch: TracedBatch) {
        let mut waiting = self.waiting.lock();
        if waiting.len() < MAX_WAITING {
            waiting.push(batch.waiting);
            self.count.store(waiting.len(), Ordering::Relaxed);
        } else {
            drop(waiting);
            end_all([batch.waiting], "too many traced batches wait in this partition");
        }
    }

    /// Ends the spans that are due, after a follower's position or the high watermark has moved. `end_of`
    /// gives the offset below which a follower has everything.
    #[cold]
    pub fn update(&self, high_watermark: Offset, end_of: impl Fn(BrokerId) -> Option<Offset>) {
        let mut waiting = self.waiting.lock();
        waiting.retain_mut(|batch| !batch.update(high_watermark, &end_of, end_span));
        self.count.store(waiting.len(), Ordering::Relaxed);
    }

    /// Ends all spans with an error: this broker does not lead in that epoch any more, so it cannot see
    /// whether the batches are committed.
    pub fn end_leadership(&self) {
        if self.has_batches() {
            let all = std::mem::take(&mut *self.waiting.lock());
            self.count.store(0, Ordering::Relaxed);
            end_all(
                all,
                "the leader changed before the batch was committed; it may or may not have survived",
            );
        }
    }

    /// The trace contexts of the batches in the range `sent`, for the follower that gets them.
    pub fn trace_contexts(&self, follower: BrokerId, sent: Range<Offset>) -> Vec<internal::BatchTrace> {
        if !self.has_batches() {
            return Vec::new();
        }
        let waiting = self.waiting.lock();
        let sent = waiting.iter().filter(|batch| sent.contains(&batch.last()));
        sent.filter_map(|batch| {
            let span = batch.follower(follower)?.span().span_context().clone();
            let last_offset = batch.last().get();
            span.is_valid().then(|| internal::BatchTrace { last_offset, context: Some(to_wire(&span)) })
        })
        .collect()
    }
}

fn end_span(span: &Context, end: End) {
    let span = span.span();
    if end == End::LeftBehind {
        span.set_status(Status::error("the batch was committed without this follower"));
    }
    span.end();
}

fn end_all(batches: impl IntoIterator<Item = OpenSpans<Context>>, why: &'static str) {
    for context in batches.into_iter().flat_map(OpenSpans::into_spans) {
        let span = context.span();
        span.set_status(Status::error(why));
        span.end();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use thalweg_trace::{parse, remote};

    /// A batch that ends at offset `last`. Its spans are not recorded.
    fn batch(last: i64) -> TracedBatch {
        let span = |n: u64| {
            let told = format!("00-0af7651916cd43dd8448eb211c80319c-{n:016x}-01");
            remote(parse(&told, "").unwrap())
        };
        let number = last.unsigned_abs() * 10;
        let followers = vec![(BrokerId(2), span(number + 2)), (BrokerId(3), span(number + 3))];
        let waiting = OpenSpans::new(Offset(last), span(number + 9), followers);
        TracedBatch { leader_epoch: LeaderEpoch(1), waiting }
    }

    fn trace_contexts(traces: &Traces, follower: i32, sent: Range<i64>) -> Vec<(i64, String)> {
        let trace_contexts = traces.trace_contexts(BrokerId(follower), Offset(sent.start)..Offset(sent.end));
        let told = |trace: internal::BatchTrace| (trace.last_offset, trace.context.unwrap().traceparent);
        trace_contexts.into_iter().map(told).collect()
    }

    #[test]
    fn a_follower_gets_the_contexts_of_batches_that_it_lacks() {
        let traces = Traces::new(Tracing::off());
        assert!(!traces.has_batches() && trace_contexts(&traces, 2, 0..100).is_empty());
        traces.add(batch(4));
        traces.add(batch(9));
        let told = |n: u64| format!("00-0af7651916cd43dd8448eb211c80319c-{n:016x}-01");
        assert_eq!(trace_contexts(&traces, 2, 0..5), [(4, told(42))]);
        assert_eq!(trace_contexts(&traces, 3, 0..10), [(4, told(43)), (9, told(93))]);
        assert!(trace_contexts(&traces, 3, 5..9).is_empty(), "the range does not have the last record");
        assert!(trace_contexts(&traces, 4, 0..10).is_empty(), "another follower");
        traces.update(Offset(0), |id| (id == BrokerId(2)).then_some(Offset(5)));
        assert!(trace_contexts(&traces, 2, 0..5).is_empty());
        traces.update(Offset(5), |_| None);
        assert_eq!(trace_contexts(&traces, 3, 0..10), [(9, told(93))], "the first one is committed");
        traces.end_leadership();
        assert!(!traces.has_batches() && trace_contexts(&traces, 3, 0..10).is_empty());
    }

    #[test]
    fn the_number_of_waiting_batches_is_limited() {
        let traces = Traces::new(Tracing::off());
        (0..100).for_each(|last| traces.add(batch(last)));
        assert_eq!(trace_contexts(&traces, 2, 0..100).len(), MAX_WAITING);
        traces.update(Offset(100), |_| None);
        assert!(!traces.has_batches());
    }
}
