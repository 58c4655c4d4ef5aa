//! The spans of traced transactions. The shard is pure, so it says how long a step took when the step is
//! over, and the spans are made afterwards.
//!
//! ```text
//!   caller's span ──┬──► commit transaction (until the outcome is durable)
//!                   └──► write markers (until every partition has its marker)
//! ```

use std::time::{Duration, SystemTime};
use thalweg_proto::v1;
use thalweg_trace::opentelemetry::KeyValue;
use thalweg_trace::opentelemetry::trace::{Span, SpanBuilder};
use thalweg_trace::{Tracing, parse, remote};
use thalweg_transaction_rules::ProducerIdentity;
use thalweg_types::transaction::{Outcome, TransactionalId};

/// A step of a traced transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct TracedStep {
    /// The span that the step belongs to.
    pub(super) context: v1::TraceContext,
    /// The transactional id.
    pub(super) id: TransactionalId,
    /// The producer's identity in the transaction.
    pub(super) producer: ProducerIdentity,
    /// How the transaction ends.
    pub(super) outcome: Outcome,
    /// The number of partitions with markers. `None`: the step is the decision.
    pub(super) partitions: Option<usize>,
    /// When the step began, and then how long it took. As [`Now::mono`](crate::shard::Now::mono).
    pub(super) time: Duration,
}

impl TracedStep {
    /// The step that ends at this time.
    pub(super) fn ended(self, now: Duration) -> TracedStep {
        TracedStep { time: now.saturating_sub(self.time), ..self }
    }

    /// Makes the span of a step that has ended a moment ago.
    pub(super) fn export(self, tracing: &Tracing) {
        let TracedStep { context, id, producer, outcome, partitions, time } = self;
        let Some(parent) = parse(&context.traceparent, &context.tracestate) else { return };
        let name = match (partitions, outcome) {
            (Some(_), _) => "write markers",
            (None, Outcome::Commit) => "commit transaction",
            (None, Outcome::Abort) => "abort transaction",
        };
        let end = SystemTime::now();
        let builder = SpanBuilder::from_name(name).with_start_time(end.checked_sub(time).unwrap_or(end));
        let Some(mut span) = tracing.start(builder, &remote(parent)) else { return };
        span.set_attributes([
            KeyValue::new("thalweg.transactional_id", id.to_string()),
            KeyValue::new("thalweg.producer_id", producer.id.get()),
            KeyValue::new("thalweg.producer_epoch", i64::from(producer.epoch.get())),
        ]);
        if let Some(partitions) = partitions {
            span.set_attribute(KeyValue::new(
                "thalweg.partitions",
                i64::try_from(partitions).unwrap_or(i64::MAX),
            ));
        }
        span.end_with_timestamp(end);
    }
}
